//! `GET /tasks/find`: selects tasks by names that people type, and describes them with their agents and frameworks.

use std::cmp::Reverse;

use libactor::http::HttpRequest;
use protocol::wire::v1;
use protocol::{Task, UnixTime};
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::{Map, Value, json};

use super::snapshot::{FrameworkView, Snapshot, TaskView};
use super::v0::list::List;
use super::v0::resources::Summary;
use super::v0::tasks::all_tasks;
use super::wire_json;

/// Label with the name of the job that a task belongs to.
const JOB_LABEL: &str = "meseta.job";

/// Parameters of a search.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskSearch {
    /// ID, job or name of tasks, or else the start of their IDs, which may be followed by `*`.
    name: Option<String>,
    /// ID or name of a framework.
    framework: Option<String>,
    /// ID of an agent, its short form or last part, or its host name.
    agent: Option<String>,
    /// Whether terminated tasks are included.
    all: bool,
    /// Maximum number of tasks in the response.
    limit: Option<usize>,
}

impl TaskSearch {
    /// Parses the query of a request.
    ///
    /// # Errors
    /// A parameter is unknown or invalid.
    pub(crate) fn of(request: &HttpRequest) -> Result<Self, String> {
        let mut search = Self::default();
        for (name, value) in &request.query {
            let invalid = || format!("Invalid value of the parameter '{name}'");
            match name.as_str() {
                "name" => search.name = Some(value.clone()),
                "framework" => search.framework = Some(value.clone()),
                "agent" => search.agent = Some(value.clone()),
                "all" => search.all = value.parse().map_err(|_| invalid())?,
                "limit" => search.limit = Some(value.parse().map_err(|_| invalid())?),
                _ => return Err(format!("Unknown parameter '{name}'")),
            }
        }
        Ok(search)
    }

    /// Returns the selected tasks, the newest first.
    fn select<'a>(&self, snapshot: &'a Snapshot) -> Vec<(&'a FrameworkView, &'a TaskView)> {
        let is_on_agent = |task: &Task, name: &str| {
            task.agent_id.is_named(name)
                || snapshot.agents.get(&task.agent_id).is_some_and(|agent| agent.info.hostname == name)
        };
        let mut tasks: Vec<_> = snapshot
            .all_frameworks()
            .filter(|one| {
                self.framework.as_ref().is_none_or(|name| one.id.as_str() == name || one.info.name == *name)
            })
            .flat_map(|framework| all_tasks(framework).map(move |view| (&**framework, view)))
            .filter(|(_, view)| self.agent.as_ref().is_none_or(|name| is_on_agent(&view.task, name)))
            .collect();
        // Terminated tasks count here: when `web-1` has ended, its name must not select `web-10`.
        if let Some(name) = self.name.as_deref() {
            let is_named =
                |task: &Task| task.task_id.as_str() == name || task.name == name || job(task) == Some(name);
            match tasks.iter().any(|(_, view)| is_named(&view.task)) {
                true => tasks.retain(|(_, view)| is_named(&view.task)),
                false => tasks
                    .retain(|(_, view)| view.task.task_id.as_str().starts_with(name.trim_end_matches('*'))),
            }
        }
        tasks.retain(|(_, view)| self.all || !view.task.state.is_terminal());
        tasks.sort_by_cached_key(|(_, view)| started_at(&view.task).map(Reverse));
        tasks
    }
}

fn job(task: &Task) -> Option<&str> {
    task.labels.iter().find(|label| label.key == JOB_LABEL)?.value.as_deref()
}

fn started_at(task: &Task) -> Option<UnixTime> {
    task.statuses.first()?.timestamp
}

/// Returns the container that the newest status of a task names.
pub(super) fn container_id(task: &Task) -> Option<v1::ContainerId> {
    task.statuses
        .iter()
        .rev()
        .find_map(|status| status.unread.as_ref()?.read().container_status?.container_id)
}

/// Returns the directory of a task within the sandbox of its executor. Source: Mesos, whose default executor links the sandboxes
/// of nested containers there.
pub(super) fn task_directory(task: &Task, container: Option<&v1::ContainerId>) -> String {
    match container.is_some_and(|container| container.parent.is_some()) {
        true => format!("/tasks/{}", task.task_id),
        false => String::new(),
    }
}

/// Content of the page.
pub(crate) struct FoundTasks<'a>(pub(crate) &'a Snapshot, pub(crate) &'a TaskSearch);

impl Serialize for FoundTasks<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(snapshot, search) = self;
        let tasks = search.select(snapshot);
        let shown = || tasks.iter().take(search.limit.unwrap_or(usize::MAX));
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("total", &tasks.len())?;
        map.serialize_entry(
            "tasks",
            &List(|| shown().map(|(framework, view)| describe(snapshot, framework, view))),
        )?;
        map.end()
    }
}

fn describe(snapshot: &Snapshot, framework: &FrameworkView, view: &TaskView) -> Value {
    let task = &*view.task;
    let (agent, status, container) =
        (snapshot.agents.get(&task.agent_id), task.statuses.last(), container_id(task));
    let labels: Map<_, _> = task.labels.iter().map(|label| (label.key.clone(), json!(label.value))).collect();
    let ended_at = status.filter(|status| status.state.is_terminal()).and_then(|status| status.timestamp);
    let directory = task_directory(task, container.as_ref());
    json!({
        "id": task.task_id,
        "name": task.name,
        "job": job(task),
        "state": task.state.name(),
        "exit_status": status.and_then(|status| status.exit_status),
        "healthy": status.and_then(|status| status.healthy),
        "message": status.and_then(|status| status.message.as_ref()),
        "reason": status.and_then(|status| status.reason).map(|reason| reason.name()),
        "started_at": started_at(task).map(|time| time.as_secs_f64()),
        "ended_at": ended_at.map(|time| time.as_secs_f64()),
        "framework_id": framework.id,
        "framework": framework.info.name,
        "role": view.role,
        "user": task.user.as_ref().unwrap_or(&framework.info.user),
        "agent_id": task.agent_id,
        "host": agent.map(|agent| &agent.info.hostname),
        "agent_address": agent.map(|agent| agent.pid.address().to_string()),
        "executor_id": task.executor_id,
        "container_id": container.as_ref().map(wire_json::message),
        "sandbox": format!("/frameworks/{}/executors/{}/runs/latest{directory}", framework.id, task.executor_id),
        "resources": Summary(&task.resources),
        "labels": labels,
    })
}
