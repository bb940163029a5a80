//! `/v2/apps` and `/v2/tasks`.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::CommandLine;
use api::job_file::JobId;
use jobs::core::{JobVersion, Refusal, Submission};
use jobs::http::DefaultUser;
use jobs::time::{format_time, parse_time};
use libactor::Time;
use libactor::http::{Method, StatusCode};
use protocol::{TaskId, TaskState};
use serde_json::{Value, json};

use super::app_file::modernize;
use super::deployments::ChangeSet;
use super::selector::LabelSelector;
use super::{Answered, Fault, ok, render, resolve};
use crate::json::{fields, items, merged, text};
use crate::{ApiCall, app_id, document};

pub(super) fn timestamp(text: &str) -> Result<Time, Fault> {
    let message = || format!("Invalid timestamp provided '{text}'. Expecting ISO-8601 datetime string.");
    parse_time(text).ok_or_else(|| Fault::new(StatusCode::UNPROCESSABLE_ENTITY, message()))
}

impl ApiCall<'_> {
    pub(super) fn apps(&mut self, path: &[&str]) -> Answered {
        match (&self.request.method, path) {
            (&Method::GET, []) => ok(json!({ "apps": self.list_apps("")? })),
            (&Method::POST, []) => self.create_app(),
            (&Method::PUT | &Method::PATCH, []) => {
                let Value::Array(apps) = self.body()? else {
                    return Err(Fault::invalid("/", "error.expected.jsarray"));
                };
                let mut names = BTreeSet::new();
                let mut put = Vec::new();
                for app in apps {
                    let name = self.key(&resolve("", text(&app["id"]))?);
                    // Each entry copies the whole description of its app.
                    if !names.insert(name.clone()) {
                        return Err(Fault::invalid("/", "the request names a job twice"));
                    }
                    put.push(self.changed_app(&name, app)?);
                }
                self.update(ChangeSet { put, ..ChangeSet::default() }, false)
            }
            (&Method::GET, [group @ .., "*"]) => ok(json!({ "*": self.list_apps(&group.join("/"))? })),
            (&Method::GET, [group @ .., "*", "tasks"]) => self.list_tasks(&group.join("/")),
            (&Method::GET, [id @ .., "tasks"]) => self.list_tasks(self.existing_app(id)?.base()),
            (&Method::GET, [id @ .., "versions"]) => {
                ok(json!({ "versions": self.version_times(&self.existing_app(id)?) }))
            }
            (&Method::GET, [id @ .., "versions", time]) => {
                ok(render::definition(self.version_at(&self.existing_app(id)?, time)?))
            }
            (&Method::GET, id) => ok(json!({ "app": self.app(&self.existing_app(id)?, true) })),
            (&Method::POST, [id @ .., "restart"]) => {
                let name = self.existing_app(id)?;
                self.caller.may_change(&name)?;
                let before = self.lock(std::slice::from_ref(&name), false)?;
                self.caller.jobs.restart(&name, &self.caller.requester)?;
                self.track(before).respond(false)
            }
            (&Method::DELETE, [id @ .., "tasks"]) => {
                let host = self.parameter("host").filter(|host| *host != "*");
                let tasks = self
                    .caller
                    .jobs
                    .tasks(&self.existing_app(id)?)
                    .filter(|task| host.is_none_or(|host| host == task.host));
                self.kill(&tasks.map(|task| task.id.clone()).collect(), |tasks| json!({ "tasks": tasks }))
            }
            (&Method::DELETE, [id @ .., "tasks", task]) => {
                if self.caller.jobs.tasks(&self.existing_app(id)?).all(|own| own.id.as_str() != *task) {
                    return Err(Fault::unknown(format!("Task '{task}' does not exist")));
                }
                self.kill(&[TaskId::from(*task)].into(), |tasks| json!({ "task": tasks.first() }))
            }
            (&Method::DELETE, id) => self
                .deploy(ChangeSet { delete: vec![self.existing_app(id)?], ..ChangeSet::default() }, true)?
                .respond(false),
            (&Method::PUT | &Method::PATCH, id) => {
                let name = self.key(&resolve("", &id.join("/"))?);
                let submission = self.changed_app(&name, self.body()?)?;
                self.update(submission.into(), !self.is_app(&name))
            }
            _ => Err(Fault::no_route()),
        }
    }

    fn existing_app(&self, id: &[&str]) -> Result<JobId, Fault> {
        let name = self.key(&id.join("/"));
        if self.is_app(&name) { Ok(name) } else { Err(Fault::missing("App", name.base())) }
    }

    fn list_apps(&self, group: &str) -> Result<Value, Fault> {
        let selector = LabelSelector::parse(self.parameter("label").unwrap_or_default());
        let selector = selector
            .ok_or_else(|| Fault::invalid("label", "expected a selector such as a==b, c in (x,y)"))?;
        let has = |parameter, text: &str| {
            self.parameter(parameter).is_none_or(|part| text.to_lowercase().contains(&part.to_lowercase()))
        };
        let is_wanted = |name: &JobId| {
            let spec = &self.caller.jobs.current(name).spec;
            let command = if let Some(CommandLine::Shell(text)) = &spec.task.command { text } else { "" };
            self.is_app(name)
                && has("id", &app_id(name))
                && has("cmd", command)
                && selector.matches(&spec.task.labels)
        };
        Ok(self.services(group).into_iter().filter(is_wanted).map(|name| self.app(&name, false)).collect())
    }

    fn create_app(&mut self) -> Answered {
        let submission = self.read_app(&modernize(self.body()?)?, "", "", DefaultUser::Submitter(None))?;
        let name = submission.spec.name.clone();
        if self.caller.jobs.is_active(&name) {
            return Err(Fault::conflict(format!("An app with id [{}] already exists.", app_id(&name))));
        }
        let response = self
            .deploy(submission.into(), false)?
            .respond_with(StatusCode::CREATED, Some(self.app(&name, true)))?;
        let list = self.request.path.trim_end_matches('/');
        Ok(response.with_header("location", &format!("/{}{list}{}", self.request.actor, app_id(&name))))
    }

    /// Returns an app after a PUT or PATCH, which by default change only the given fields.
    fn changed_app(&mut self, name: &JobId, body: Value) -> Result<Submission, Fault> {
        let body = modernize(body)?;
        let is_patch = self.request.method == Method::PATCH;
        if is_patch {
            self.existing_app(&[name.base()])?;
        }
        let has_only = |field: &str| {
            body.get(field).is_some() && fields(&body).all(|(other, _)| other == field || other == "id")
        };
        if has_only("version") {
            return Ok(self.version_at(&self.existing_app(&[name.base()])?, text(&body["version"]))?.into());
        }
        let mut base = json!({});
        let mut default_user = DefaultUser::Submitter(None);
        let is_partial = self.is_app(name) && (is_patch || self.switch("partialUpdate", true));
        // Clients also send whole apps as partial updates.
        let is_derived = is_partial && {
            let stored = document(&self.caller.jobs.current(name).origin);
            is_patch || fields(&stored).any(|(field, _)| field != "id" && body.get(field).is_none())
        };
        if is_partial {
            let current = self.caller.jobs.current(name);
            if let Some(instances) = body["instances"].as_u64().filter(|_| has_only("instances")) {
                return Ok(self.scaled(name, instances)?);
            }
            default_user = DefaultUser::Unchanged;
            base = merged(document(&current.origin), json!({ "instances": current.spec.size() }));
            match (body.get("cmd"), body["args"].get(0)) {
                (Some(_), None) => base["args"] = Value::Null,
                (None, Some(_)) => base["cmd"] = Value::Null,
                _ => {}
            }
        }
        let app = merged(merged(base, body), json!({ "id": name.base() }));
        Ok(Submission { is_derived, ..self.read_app(&app, "", "", default_user)? })
    }

    pub(super) fn scaled(&self, name: &JobId, instances: u64) -> Result<Submission, Refusal> {
        let mut submission = Submission::from(&**self.caller.jobs.current(name));
        submission.spec.scale_to(instances.try_into().unwrap_or(u32::MAX))?;
        Ok(submission)
    }

    /// Returns the versions of a service that the client may see, the newest first.
    pub(super) fn versions(&self, name: &JobId) -> impl Iterator<Item = &JobVersion> + use<'_> {
        let policy = self.caller.policy;
        let subject = &self.caller.subject;
        let all = self.caller.jobs.tables().versions.of(name).rev().map(|(_, version)| &**version);
        all.filter(move |version| {
            version.origin.framework() == "marathon" && jobs::http::may_view(policy, subject, version)
        })
    }

    pub(super) fn version_times(&self, name: &JobId) -> Value {
        // Earlier ones belong to a deleted service with the same name.
        let created = self.caller.jobs.tables().jobs[name].submitted_at - std::time::Duration::from_millis(1);
        self.versions(name)
            .filter(|version| version.at >= created)
            .map(|version| format_time(version.at))
            .collect()
    }

    pub(super) fn version_at(&self, name: &JobId, time: &str) -> Result<&JobVersion, Fault> {
        let at = timestamp(time)?;
        let missing = || Fault::unknown(format!("App '{}' does not exist in version {time}", app_id(name)));
        self.versions(name).find(|version| version.at == at).ok_or_else(missing)
    }

    pub(super) fn list_tasks(&self, group: &str) -> Answered {
        let wanted: BTreeSet<String> =
            crate::repeated(self.request, "status").map(str::to_ascii_uppercase).collect();
        let is_wanted =
            |state: TaskState| wanted.is_empty() || wanted.contains(&state.name()["TASK_".len()..]);
        let mut tasks = Vec::new();
        for name in self.services(group).iter().filter(|name| self.is_app(name)) {
            tasks.extend(
                self.caller
                    .jobs
                    .tasks(name)
                    .filter(|task| is_wanted(render::state(task)))
                    .map(|task| self.task(name, task)),
            );
        }
        ok(json!({ "tasks": tasks }))
    }

    pub(super) fn delete_tasks(&mut self) -> Answered {
        self.kill(
            &items(&self.body()?["ids"]).iter().map(|id| text(id).into()).collect(),
            |tasks| json!({ "tasks": tasks }),
        )
    }

    /// Kills tasks. Responds with the deployment if their services are scaled down too, and otherwise with
    /// `body` of the tasks.
    pub(super) fn kill(
        &mut self,
        ids: &BTreeSet<TaskId>,
        body: impl FnOnce(Vec<Value>) -> Value,
    ) -> Answered {
        let scale = self.switch("scale", false);
        let wipe = self.switch("wipe", false);
        if scale && wipe {
            return Err(Fault::new(
                StatusCode::BAD_REQUEST,
                "You cannot use scale and wipe at the same time.",
            ));
        }
        let mut killed = Vec::new();
        let mut remaining = BTreeMap::new();
        for id in ids {
            let task =
                self.caller.jobs.tables().task(id).filter(|(name, _)| self.is_app(name) || self.is_pod(name));
            let (name, task) =
                task.ok_or_else(|| Fault::new(StatusCode::BAD_REQUEST, format!("Invalid task id '{id}'.")))?;
            let spec = &self.caller.jobs.current(name).spec;
            self.caller.may_stop(name)?;
            self.caller.jobs.tables().check_readable(name)?;
            if wipe {
                self.caller.may_wipe(name)?;
            } else if scale && spec.task.has_data() {
                return Err(Fault::invalid(
                    "scale",
                    "instances with volumes are removed from the last one on: set 'instances'",
                ));
            }
            let instances = remaining.entry(name).or_insert(u64::from(spec.size()));
            *instances = instances.saturating_sub((!task.is_stopping()).into());
            killed.push(self.task(name, task));
        }
        let response = if scale {
            let put = remaining
                .into_iter()
                .map(|(name, instances)| self.scaled(name, instances))
                .collect::<Result<_, _>>()?;
            self.deploy(ChangeSet { put, ..ChangeSet::default() }, false)?.respond(false)
        } else {
            ok(body(killed))
        };
        for id in ids {
            self.caller.jobs.kill_task(id, wipe);
        }
        response
    }
}
