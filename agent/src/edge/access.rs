//! Permissions of HTTP clients.
//!
//! Every request passes [`reject`] before its endpoint is called, so that an endpoint without a requirement is closed to everyone
//! but administrators. [`ViewRights`] filter what an endpoint shows.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use access::launch::user_of;
use access::{AccessPolicy, Action, ActionKind, Level, Requirement, Subject, decide};
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use protocol::{ExecutorInfo, FrameworkInfo, Resource, Task, TaskInfo};

use super::api::Api;
use super::containers::ContainerClient;
use super::error_response::ErrorResponse;
use super::sandboxes::LOG_PATH;
use super::snapshot::Snapshot;
use crate::core::{CompletedExecutor, CompletedFramework, Framework};

/// Returns the sender of a request.
pub(crate) fn subject(request: &HttpRequest) -> Subject {
    Subject::new(request.identity.role(), request.identity.principal())
}

/// Returns the response to a request whose sender may not use the endpoint. `actor` is the name of the agent's actor.
pub(crate) fn reject(policy: &AccessPolicy, actor: &str, request: &HttpRequest) -> Option<HttpResponse> {
    check(policy, &subject(request), requirement(actor, request)).err().map(HttpResponse::from)
}

/// Checks that a subject meets a requirement.
pub(crate) fn check(
    policy: &AccessPolicy,
    subject: &Subject,
    requirement: Requirement,
) -> Result<(), ErrorResponse> {
    requirement.check(policy, subject).map_err(|text| ErrorResponse::new(StatusCode::FORBIDDEN, text))
}

/// Returns the requirement of the endpoint that serves a request.
fn requirement(actor: &str, request: &HttpRequest) -> Requirement {
    let route = request.path.strip_suffix(request.rest.as_str()).unwrap_or(&request.path);
    match (request.actor.as_str(), route) {
        ("", route) => Requirement::of_node(route, !request.query.is_empty()),
        (name, _) if name != actor => Requirement::Level(Level::Admin),
        // Executors have no level: the machine identifies them.
        (_, "/health" | "/version" | "/api/v1/executor") => Requirement::Nothing,
        // They can only make calls on containers, which have their own rules.
        (_, "/api/v1") if !matches!(ContainerClient::of(request), ContainerClient::Direct(_)) => {
            Requirement::Nothing
        }
        (_, "/flags") => Requirement::all(ActionKind::ViewFlags),
        (_, ::api::images::LIST) => Requirement::all(ActionKind::ViewContainer),
        (_, "/containers") => Requirement::endpoint("/containers"),
        (_, "/monitor/statistics" | "/monitor/statistics.json") => {
            Requirement::endpoint("/monitor/statistics")
        }
        (_, "/files/debug" | "/files/debug.json") => Requirement::endpoint("/files/debug"),
        // Filtered, or decided by the path or the call.
        (_, "/state" | "/state.json" | "/api/v1") => Requirement::Level(Level::Viewer),
        (_, route) if route.starts_with("/files/") => Requirement::Level(Level::Viewer),
        _ => Requirement::Level(Level::Admin),
    }
}

/// Checks that a subject may read a file: the log, or one in the sandbox of an executor.
pub(crate) async fn check_file(api: &Api, subject: &Subject, path: &str) -> Result<(), ErrorResponse> {
    let parts = parts(path);
    if parts == self::parts(LOG_PATH) {
        return check(&api.policy.current(), subject, Requirement::all(ActionKind::AccessMesosLog));
    }
    let mut users = Vec::new();
    if subject.level != Some(Level::Admin) && api.policy.current().restrict(ActionKind::AccessSandbox) {
        users = users_of_sandbox(&*api.snapshot().await?, &api.work_dir, &parts);
    }
    let objects = users.iter().map(|user| Some(user.as_str()));
    // Only who may read all sandboxes may try paths without a known owner.
    let objects = if users.is_empty() { vec![None] } else { objects.collect() };
    for object in objects {
        let decision = decide(
            &api.policy.current(),
            subject,
            &Action { kind: ActionKind::AccessSandbox, object, team: None },
        );
        if !decision.allowed {
            return Err(ErrorResponse::new(StatusCode::FORBIDDEN, decision.rejection(subject)));
        }
    }
    Ok(())
}

fn parts(path: &str) -> Vec<&str> {
    path.split('/').filter(|part| !matches!(*part, "" | ".")).collect()
}

/// Returns the users of the runs to whose sandboxes a path may lead. Empty if the path belongs to no known run.
fn users_of_sandbox(snapshot: &Snapshot, work_dir: &Path, path: &[&str]) -> Vec<String> {
    let work_dir = work_dir.to_string_lossy();
    let path = path.strip_prefix(parts(&work_dir).as_slice()).unwrap_or(path);
    let ([_, _, "frameworks", framework_id, "executors", executor_id, "runs", run, ..]
    | ["frameworks", framework_id, "executors", executor_id, "runs", run, ..]) = path
    else {
        return Vec::new();
    };
    let views = snapshot.framework_views().into_iter().chain(snapshot.completed_framework_views());
    let mut users = Vec::new();
    for view in views.filter(|view| view.id() == *framework_id) {
        let runs = view.runs.iter().chain(&view.completed_runs);
        let runs = runs.filter(|known| known.info.executor_id.as_str() == *executor_id);
        let runs = runs.filter(|known| *run == "latest" || known.container_id.as_str() == *run);
        users.extend(runs.map(|run| user_of(run.info.command.user.as_deref(), &view.info.user).to_owned()));
    }
    users
}

/// View permissions of a subject.
#[derive(Clone, Debug)]
pub(crate) struct ViewRights {
    policy: AccessPolicy,
    subject: Subject,
}

impl ViewRights {
    pub(crate) fn new(policy: &AccessPolicy, subject: Subject) -> Self {
        Self { policy: policy.clone(), subject }
    }

    fn is_restricted(&self, kinds: &[ActionKind]) -> bool {
        self.subject.level != Some(Level::Admin) && kinds.iter().any(|kind| self.policy.restrict(*kind))
    }

    pub(super) fn allows(&self, kind: ActionKind, object: &str) -> bool {
        decide(&self.policy, &self.subject, &Action::on(kind, object)).allowed
    }

    /// Returns whether the subject may see the flags of the agent.
    pub(crate) fn flags(&self) -> bool {
        decide(&self.policy, &self.subject, &Action::all(ActionKind::ViewFlags)).allowed
    }

    fn executor(&self, kind: ActionKind, framework: &FrameworkInfo, executor: &ExecutorInfo) -> bool {
        self.allows(kind, user_of(executor.command.user.as_deref(), &framework.user))
    }

    fn task(&self, framework: &FrameworkInfo, task: &Task) -> bool {
        self.allows(ActionKind::ViewTask, user_of(task.user.as_deref(), &framework.user))
    }

    fn queued_task(&self, framework: &FrameworkInfo, task: &TaskInfo) -> bool {
        let user = task.command.as_ref().and_then(|command| command.user.as_deref());
        self.allows(ActionKind::ViewTask, user_of(user, &framework.user))
    }

    /// Returns the part of a snapshot whose containers the subject may see.
    pub(crate) fn containers(&self, snapshot: Arc<Snapshot>) -> Arc<Snapshot> {
        if !self.is_restricted(&[ActionKind::ViewContainer]) {
            return snapshot;
        }
        let mut visible = (*snapshot).clone();
        for framework in visible.frameworks.values_mut() {
            let info = &framework.info;
            framework
                .executors
                .retain(|_, executor| self.executor(ActionKind::ViewContainer, info, &executor.info));
        }
        Arc::new(visible)
    }

    /// Returns the part of a snapshot that the subject may see.
    pub(crate) fn state(&self, snapshot: Arc<Snapshot>) -> Arc<Snapshot> {
        let kinds =
            [ActionKind::ViewFramework, ActionKind::ViewTask, ActionKind::ViewExecutor, ActionKind::ViewRole];
        if !self.is_restricted(&kinds) {
            return snapshot;
        }
        let mut visible = (*snapshot).clone();
        let sees = |info: &FrameworkInfo| self.allows(ActionKind::ViewFramework, user_of(None, &info.user));
        visible.frameworks.retain(|_, framework| sees(&framework.info));
        visible.frameworks.values_mut().for_each(|framework| self.filter(framework));
        visible.completed_frameworks.retain(|framework| sees(&framework.info));
        for framework in &mut visible.completed_frameworks {
            let CompletedFramework { info, completed_executors } = &**framework;
            let completed_executors = self.completed(info, completed_executors);
            *framework = Arc::new(CompletedFramework { info: info.clone(), completed_executors });
        }
        let info = &mut visible.config.info;
        let role = |resource: &Resource| {
            let mut roles = resource.reservations.iter().map(|reservation| reservation.role.as_str());
            roles.all(|role| self.allows(ActionKind::ViewRole, role))
        };
        info.resources = info.resources.filtered(role);
        Arc::new(visible)
    }

    fn filter(&self, framework: &mut Framework) {
        let info = &framework.info;
        framework.tasks.retain(|_, task| self.task(info, task));
        framework
            .executors
            .retain(|_, executor| self.executor(ActionKind::ViewExecutor, info, &executor.info));
        for executor in framework.executors.values_mut() {
            executor.queued.retain(|work| work.tasks().iter().all(|task| self.queued_task(info, task)));
            executor.completed_tasks.retain(|task| self.task(info, task));
        }
        framework.completed_executors = self.completed(info, &framework.completed_executors);
    }

    fn completed(
        &self,
        info: &FrameworkInfo,
        all: &VecDeque<Arc<CompletedExecutor>>,
    ) -> VecDeque<Arc<CompletedExecutor>> {
        let visible = all.iter().filter(|run| self.executor(ActionKind::ViewExecutor, info, &run.info));
        let without_tasks = |run: &Arc<CompletedExecutor>| {
            let mut run = (**run).clone();
            run.completed_tasks.retain(|task| self.task(info, task));
            Arc::new(run)
        };
        visible.map(without_tasks).collect()
    }
}

#[cfg(test)]
mod tests;
