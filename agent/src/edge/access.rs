//! Permissions of HTTP clients.
//!
//! Every request passes [`admit`] before its endpoint is called, so that an endpoint without a requirement is closed to everyone
//! but administrators. [`ViewRights`] filter what an endpoint shows.

use std::collections::VecDeque;
use std::sync::Arc;

use access::launch::user_of;
use access::{Action, ActionKind, Level, Requirement, Subject, Visibility, decide};
use libactor::Node;
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use protocol::{ExecutorInfo, FrameworkInfo, Owner, Resource, TeamName};

use super::api::Api;
use super::containers::ContainerClient;
use super::error_response::ErrorResponse;
use super::policy::AgentPolicy;
use super::snapshot::Snapshot;
use super::tickets::RequestSender;
use crate::core::{CompletedExecutor, CompletedFramework, Framework};

/// Returns the sender of a request, or the holder of its ticket.
pub(super) fn subject(api: &Api, request: &HttpRequest) -> Subject {
    RequestSender::of(&api.policy, request).subject
}

/// Applies the policy to all endpoints of a node. `actor` is the name of the agent's actor.
pub(crate) fn protect(node: &Node, policy: AgentPolicy, actor: String) {
    node.authorize_http(move |request| admit(&policy, &actor, request).err().map(HttpResponse::from));
}

/// Checks that the sender of a request may use the endpoint.
fn admit(policy: &AgentPolicy, actor: &str, request: &HttpRequest) -> Result<(), ErrorResponse> {
    let route = request.path.strip_suffix(request.rest.as_str()).unwrap_or(&request.path);
    let sender = RequestSender::of(policy, request);
    sender.check_route(route, request.query.get("path").map(String::as_str).unwrap_or_default())?;
    check(policy, &sender.subject, requirement(actor, route, request))
}

/// Checks that a subject meets a requirement.
pub(crate) fn check(
    policy: &AgentPolicy,
    subject: &Subject,
    requirement: Requirement,
) -> Result<(), ErrorResponse> {
    if requirement == Requirement::Nothing {
        return Ok(());
    }
    requirement
        .check(&policy.current(subject)?, subject)
        .map_err(|text| ErrorResponse::new(StatusCode::FORBIDDEN, text))
}

/// Returns the requirement of the endpoint that serves a request.
fn requirement(actor: &str, route: &str, request: &HttpRequest) -> Requirement {
    match (request.actor.as_str(), route) {
        ("", route) => Requirement::of_node(route, !request.query.is_empty()),
        (::api::login::ACTOR, _) => Requirement::Nothing,
        (name, _) if name != actor => Requirement::Level(Level::Admin),
        // Executors have no level: the machine identifies them.
        (_, "/health" | "/version" | "/api/v1/executor") => Requirement::Nothing,
        // Executors can only make calls on containers, which have their own rules.
        (_, "/api/v1") if ContainerClient::indirect(request).is_some() => Requirement::Nothing,
        // The handlers decide by the team of the volume, also for the clients of a master.
        (_, route) if super::tickets::VOLUME_ROUTES.contains(&route) => {
            match ContainerClient::indirect(request) {
                Some(ContainerClient::Relayed(_)) => Requirement::Nothing,
                _ => Requirement::Level(Level::Viewer),
            }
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

/// View permissions of a subject.
#[derive(Clone, Debug)]
pub(crate) struct ViewRights(Visibility);

impl ViewRights {
    pub(super) fn new(policy: &AgentPolicy, subject: Subject) -> Result<Self, ErrorResponse> {
        Ok(Self(Visibility::new(&policy.current(&subject)?, &subject)))
    }

    fn is_restricted(&self, kinds: &[ActionKind]) -> bool {
        !self.0.subject().is_admin() && kinds.iter().any(|kind| self.0.policy().restrict(*kind))
    }

    pub(super) fn allows(&self, kind: ActionKind, object: &str, team: &TeamName) -> bool {
        decide(self.0.policy(), self.0.subject(), &Action::on(kind, object).in_team(team)).allowed
    }

    /// Returns whether the subject may see the flags of the agent.
    pub(crate) fn flags(&self) -> bool {
        decide(self.0.policy(), self.0.subject(), &Action::all(ActionKind::ViewFlags)).allowed
    }

    fn container(&self, framework: &FrameworkInfo, executor: &ExecutorInfo) -> bool {
        let user = user_of(executor.command.user.as_deref(), &framework.user);
        self.allows(ActionKind::ViewContainer, user, &Owner::of(&executor.labels, framework).team)
    }

    /// Returns the part of a snapshot whose containers the subject may see.
    pub(crate) fn containers(&self, snapshot: Arc<Snapshot>) -> Arc<Snapshot> {
        if !self.is_restricted(&[ActionKind::ViewContainer]) {
            return snapshot;
        }
        let mut visible = (*snapshot).clone();
        for framework in visible.frameworks.values_mut() {
            let info = &framework.info;
            framework.executors.retain(|_, executor| self.container(info, &executor.info));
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
        visible.frameworks.retain(|_, framework| {
            self.filter(framework);
            let is_empty = framework.tasks.is_empty()
                && framework.executors.is_empty()
                && framework.completed_executors.is_empty();
            !is_empty || self.0.framework(&framework.info)
        });
        for framework in &mut visible.completed_frameworks {
            let CompletedFramework { info, completed_executors } = &**framework;
            let completed_executors = self.completed(info, completed_executors);
            *framework = Arc::new(CompletedFramework { info: info.clone(), completed_executors });
        }
        visible.completed_frameworks.retain(|framework| {
            !framework.completed_executors.is_empty() || self.0.framework(&framework.info)
        });
        let info = &mut visible.config.info;
        let role = |resource: &Resource| {
            let mut roles = resource.reservations.iter().map(|reservation| reservation.role.as_str());
            roles.all(|role| self.allows(ActionKind::ViewRole, role, &TeamName::default()))
        };
        info.resources = info.resources.filtered(role);
        Arc::new(visible)
    }

    fn filter(&self, framework: &mut Framework) {
        let info = &framework.info;
        framework.tasks.retain(|_, task| self.0.task(info, task));
        framework.executors.retain(|_, executor| self.0.executor(info, &executor.info));
        for executor in framework.executors.values_mut() {
            executor
                .queued
                .retain(|work| work.containers().iter().all(|task| self.0.queued_task(info, task)));
            executor.completed_tasks.retain(|task| self.0.task(info, task));
        }
        framework.completed_executors = self.completed(info, &framework.completed_executors);
    }

    fn completed(
        &self,
        info: &FrameworkInfo,
        all: &VecDeque<Arc<CompletedExecutor>>,
    ) -> VecDeque<Arc<CompletedExecutor>> {
        let visible = all.iter().filter(|run| self.0.executor(info, &run.info));
        let without_tasks = |run: &Arc<CompletedExecutor>| {
            let mut run = (**run).clone();
            run.completed_tasks.retain(|task| self.0.task(info, task));
            Arc::new(run)
        };
        visible.map(without_tasks).collect()
    }
}

#[cfg(test)]
mod tests;
