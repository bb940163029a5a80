//! The endpoints below `/v2/pods`.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use jobs::core::Attempt;
use jobs::sidecar_id;
use jobs::time::format_time;
use libactor::http::{Method, StatusCode};
use serde_json::{Value, json};

use super::deployments::ChangeSet;
use super::{Answered, Fault, ok, render};
use crate::json::{items, text};
use crate::{ApiCall, app_id, document};

/// Number of ended instances in the status of a pod.
const TERMINATIONS: usize = 10;

impl ApiCall<'_> {
    pub(super) fn pods(&mut self, path: &str) -> Answered {
        let (name, view) = path.split_once("::").unwrap_or((path, ""));
        let name = &self.key(name.trim_end_matches('/'));
        let view = view.split_once('/').unwrap_or((view, ""));
        let all = || self.services("").into_iter().filter(|name| self.is_pod(name));
        match (&self.request.method, name.base(), view) {
            (&Method::GET | &Method::HEAD, "", ("", _)) => {
                ok(all().map(|name| render::definition(self.caller.jobs.current(&name))).collect())
            }
            (&Method::GET, "", ("status", _)) => ok(all().map(|name| self.pod_status(&name)).collect()),
            (&Method::POST, "", ("", _)) | (&Method::PUT, _, ("", _)) => self.put_pod(name.base()),
            _ if !self.is_pod(name) => Err(Fault::missing("Pod", name.base())),
            (&Method::GET, _, ("", _)) => ok(render::definition(self.caller.jobs.current(name))),
            (&Method::GET, _, ("status", _)) => ok(self.pod_status(name)),
            (&Method::GET, _, ("versions", "")) => ok(self.version_times(name)),
            (&Method::GET, _, ("versions", time)) => ok(render::definition(self.version_at(name, time)?)),
            (&Method::DELETE, _, ("", _)) => self
                .deploy(ChangeSet { delete: vec![name.clone()], ..ChangeSet::default() }, false)?
                .respond_with(StatusCode::ACCEPTED, None),
            (&Method::DELETE, _, ("instances", id)) => {
                let wanted = if id.is_empty() { self.body()? } else { json!([id]) };
                let wanted: BTreeSet<&str> = items(&wanted).iter().map(text).collect();
                let tasks = || self.caller.jobs.tasks(name).filter(|task| wanted.contains(task.id.as_str()));
                let ids = tasks().map(|task| task.id.clone()).collect();
                let mut shown = self.pod_instances(name, tasks());
                let missing = || Fault::unknown(format!("Task '{id}' does not exist"));
                let body = if id.is_empty() { shown.into() } else { shown.pop().ok_or_else(missing)? };
                self.kill(&ids, |_| body)
            }
            _ => Err(Fault::no_route()),
        }
    }

    /// Creates a pod, or replaces the one that the path names.
    fn put_pod(&mut self, in_path: &str) -> Answered {
        let submission = self.read_pod(&self.body()?)?;
        let key = submission.spec.name.clone();
        let name = key.base();
        let status = match in_path {
            "" if self.is_pod(&key) => {
                return Err(Fault::conflict(format!("A pod with id [/{name}] already exists.")));
            }
            "" => StatusCode::CREATED,
            _ if name == in_path => StatusCode::OK,
            _ => {
                return Err(Fault::new(
                    StatusCode::BAD_REQUEST,
                    format!("'/{in_path}' does not match definition's id ('/{name}')"),
                ));
            }
        };
        self.deploy(submission.into(), false)?
            .respond_with(status, Some(render::definition(self.caller.jobs.current(&key))))
    }

    fn pod_status(&self, name: &JobId) -> Value {
        let version = self.caller.jobs.current(name);
        let is_stable =
            self.caller.jobs.tasks(name).filter(|task| self.caller.jobs.job(name).is_ready(task)).count()
                == version.spec.size() as usize;
        let ended = self.caller.jobs.tables().ended.of(name).rev().take(TERMINATIONS).map(|(_, task)| {
            json!({
                "instanceID": task.id,
                "startedAt": format_time(task.launched_at),
                "terminatedAt": task.ended_at().map(format_time),
                "message": task.message,
                "containers": [],
            })
        });
        json!({
            "id": app_id(name),
            "spec": render::definition(version),
            "status": if is_stable { "STABLE" } else { "DEGRADED" },
            "statusSince": format_time(version.at),
            "message": self.caller.jobs.explainer().explain(name),
            "instances": self.pod_instances(name, self.caller.jobs.tasks(name)),
            "terminationHistory": ended.collect::<Value>(),
            "lastUpdated": format_time(self.caller.jobs.now()),
            "lastChanged": format_time(version.at),
        })
    }

    /// Describes instances. Parses the definition of each version once, because it can be large.
    fn pod_instances<'t>(&self, name: &JobId, tasks: impl Iterator<Item = &'t Attempt>) -> Vec<Value> {
        let mut definitions = BTreeMap::new();
        let describe = |task: &Attempt| {
            let origin = &self.caller.jobs.tables().version(name, task.version).origin;
            self.pod_instance(name, definitions.entry(task.version).or_insert_with(|| document(origin)), task)
        };
        tasks.map(describe).collect()
    }

    /// Describes an instance. All containers show the state of the first one, with which they start and end.
    fn pod_instance(&self, name: &JobId, pod: &Value, task: &Attempt) -> Value {
        let version = self.caller.jobs.tables().version(name, task.version);
        let mut ports = task.ports.iter();
        let since = format_time(task.started_at.unwrap_or(task.launched_at));
        let containers = items(&pod["containers"]).iter().enumerate().map(|(index, container)| {
            let endpoints = items(&container["endpoints"])
                .iter()
                .map(|endpoint| json!({ "name": endpoint["name"], "allocatedHostPort": ports.next() }));
            let id =
                if index == 0 { task.id.clone() } else { sidecar_id(&task.id, text(&container["name"])) };
            json!({
                "name": container["name"],
                "containerId": id,
                "status": render::state(task).name(),
                "statusSince": since,
                "endpoints": endpoints.collect::<Value>(),
                "resources": container["resources"],
            })
        });
        let status = match task.started_at {
            None => "STAGING",
            Some(_) if self.caller.jobs.job(name).is_ready(task) => "STABLE",
            Some(_) => "DEGRADED",
        };
        json!({
            "id": task.id,
            "status": status,
            "statusSince": since,
            "agentHostname": task.host,
            "agentId": task.agent_id,
            "conditions": [],
            "networks": [{ "addresses": [task.ip] }],
            "containers": containers.collect::<Value>(),
            "specReference": format!("/v2/pods{}::versions/{}", app_id(name), format_time(version.at)),
        })
    }
}
