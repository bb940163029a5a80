//! Responses that are created from a snapshot.
//!
//! In JSON, Mesos includes empty lists of tasks, executors and frameworks, unlike those of other messages. Clients rely
//! on that.

use std::collections::BTreeMap;

use libactor::Time;
use protocol::wire::v1::agent::call::Type;
use protocol::wire::v1::agent::{Response, response};
use protocol::wire::{self, Format, WireMessage, convert, v1};
use protocol::{ContainerId, Role, Task, TaskState};

use super::super::snapshot::{ExecutorRun, FrameworkView, Snapshot};
use super::super::statistics;

/// Returns a response that has only its type. That has the name of the call, but another number.
pub(super) fn empty(kind: Type) -> Response {
    Response {
        r#type: response::Type::from_str_name(kind.as_str_name()).map(Into::into),
        ..Default::default()
    }
}

/// Creates the response to GET_CONTAINERS.
pub(super) fn containers(
    snapshot: &Snapshot,
    measurements: &BTreeMap<ContainerId, statistics::Measurement>,
    further: Vec<response::get_containers::Container>,
    now: Time,
) -> Response {
    let containers = statistics::containers(snapshot, measurements, now);
    let container = |container: statistics::Container<'_>| {
        let run = &container.run;
        response::get_containers::Container {
            framework_id: Some(run.framework_id.into()),
            executor_id: Some((&run.info.executor_id).into()),
            executor_name: run.info.name.clone(),
            container_id: v1::ContainerId { value: run.container_id.to_string(), parent: None },
            container_status: Some(container.status),
            resource_statistics: Some(container.statistics),
        }
    };
    let containers = containers.into_iter().map(container).chain(further).collect();
    Response { get_containers: Some(response::GetContainers { containers }), ..empty(Type::GetContainers) }
}

/// Encodes the response to a call that needs only a snapshot.
pub(super) fn encode_snapshot_response(kind: Type, snapshot: &Snapshot, format: Format) -> Vec<u8> {
    let mut response = empty(kind);
    match kind {
        Type::GetTasks => response.get_tasks = Some(tasks(snapshot)),
        Type::GetExecutors => response.get_executors = Some(executors(snapshot)),
        Type::GetFrameworks => response.get_frameworks = Some(frameworks(snapshot)),
        Type::GetOperations => response.get_operations = Some(response::GetOperations::default()),
        Type::GetResourceProviders => {
            response.get_resource_providers = Some(response::GetResourceProviders::default())
        }
        Type::GetAgent => {
            let info = protocol::AgentInfo { id: snapshot.id.clone(), ..snapshot.config.info.clone() };
            let agent_info = Some(convert::agent_info_to_wire(&info, true));
            response.get_agent = Some(response::GetAgent { agent_info, ..Default::default() });
        }
        _ => {
            response.get_state = Some(response::GetState {
                get_tasks: Some(tasks(snapshot)),
                get_executors: Some(executors(snapshot)),
                get_frameworks: Some(frameworks(snapshot)),
            });
        }
    }
    match format {
        Format::Protobuf => wire::encode(format, &response),
        Format::Json => with_empty_lists(response.r#type(), &response),
    }
}

fn tasks(snapshot: &Snapshot) -> response::GetTasks {
    let mut all = response::GetTasks::default();
    for view in snapshot.framework_views().into_iter().chain(snapshot.completed_framework_views()) {
        let role = view.only_role();
        let to_wire = |task: &&Task| convert::task_to_wire(task, role, true);
        for run in view.runs.iter().chain(&view.completed_runs) {
            all.queued_tasks.extend(run.queued.iter().map(|info| {
                let task = Task::new(run.framework_id.clone(), info, TaskState::Staging);
                convert::task_to_wire(&task, info.allocated_to.as_ref().or(role), true)
            }));
            all.launched_tasks.extend(run.launched.iter().map(to_wire));
            all.terminated_tasks.extend(run.terminated.iter().map(to_wire));
            all.completed_tasks.extend(run.completed.iter().map(to_wire));
        }
    }
    all
}

fn executors(snapshot: &Snapshot) -> response::GetExecutors {
    let mut all = response::GetExecutors::default();
    for view in snapshot.framework_views().into_iter().chain(snapshot.completed_framework_views()) {
        let role = view.only_role();
        all.executors.extend(view.runs.iter().map(|run| executor(run, role)));
        all.completed_executors.extend(view.completed_runs.iter().map(|run| executor(run, role)));
    }
    all
}

fn executor(run: &ExecutorRun<'_>, role: Option<&Role>) -> response::get_executors::Executor {
    let mut executor_info = convert::executor_info_to_wire(run.info, run.role().or(role), true);
    executor_info.framework_id.get_or_insert_with(|| run.framework_id.into());
    let source = run.source();
    if executor_info.source.is_none() && !source.is_empty() {
        executor_info.source = Some(source);
    }
    response::get_executors::Executor { executor_info }
}

fn frameworks(snapshot: &Snapshot) -> response::GetFrameworks {
    let framework = |view: FrameworkView<'_>| response::get_frameworks::Framework {
        framework_info: convert::framework_info_to_wire(view.info),
    };
    response::GetFrameworks {
        frameworks: snapshot.framework_views().into_iter().map(framework).collect(),
        completed_frameworks: snapshot.completed_framework_views().into_iter().map(framework).collect(),
    }
}

/// Encodes a response as JSON, including its empty lists.
fn with_empty_lists(kind: response::Type, response: &Response) -> Vec<u8> {
    let state = response.get_state.as_ref();
    let tasks = response.get_tasks.as_ref().or(state.and_then(|state| state.get_tasks.as_ref()));
    let executors = response.get_executors.as_ref().or(state.and_then(|state| state.get_executors.as_ref()));
    let frameworks =
        response.get_frameworks.as_ref().or(state.and_then(|state| state.get_frameworks.as_ref()));
    let lists = [
        tasks.map(|all| ("get_tasks", task_lists(all))),
        executors.map(|all| ("get_executors", executor_lists(all))),
        frameworks.map(|all| ("get_frameworks", framework_lists(all))),
    ];
    let lists: Vec<(&str, String)> = lists.into_iter().flatten().collect();
    if lists.is_empty() {
        return wire::encode(Format::Json, response);
    }
    let kind = ("type", format!("\"{}\"", kind.as_str_name()));
    let response = match state {
        Some(_) => object(vec![kind, ("get_state", object(lists))]),
        None => object(std::iter::once(kind).chain(lists)),
    };
    response.into_bytes()
}

fn task_lists(all: &response::GetTasks) -> String {
    object([
        ("pending_tasks", list(&all.pending_tasks)),
        ("queued_tasks", list(&all.queued_tasks)),
        ("launched_tasks", list(&all.launched_tasks)),
        ("terminated_tasks", list(&all.terminated_tasks)),
        ("completed_tasks", list(&all.completed_tasks)),
    ])
}

fn executor_lists(all: &response::GetExecutors) -> String {
    let completed = list(&all.completed_executors);
    object([("executors", list(&all.executors)), ("completed_executors", completed)])
}

fn framework_lists(all: &response::GetFrameworks) -> String {
    let completed = list(&all.completed_frameworks);
    object([("frameworks", list(&all.frameworks)), ("completed_frameworks", completed)])
}

fn object<'a>(fields: impl IntoIterator<Item = (&'a str, String)>) -> String {
    let fields: Vec<String> = fields.into_iter().map(|(name, json)| format!("\"{name}\":{json}")).collect();
    format!("{{{}}}", fields.join(","))
}

fn list<M: WireMessage>(messages: &[M]) -> String {
    let mut json = Vec::new();
    wire::to_json_list(messages, &mut json);
    String::from_utf8_lossy(&json).into_owned()
}
