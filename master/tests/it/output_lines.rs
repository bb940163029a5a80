//! Formats outputs of the master for golden scripts.

use api::explain::{OfferExplanation, OfferObstacle};
use libactor::{Pid, Time};
use master::core::Change;
use protocol::messages::{AgentEvent, Event};
use protocol::{AgentInfo, InverseOffer, ResourceChange, Source, TaskStatus, Unavailability};
use registry::{MachineId, MaintenanceWindow, Operation};

use crate::script::START;

pub(crate) fn event_lines(to: &Pid, event: Event) -> Vec<String> {
    let to = short(to);
    let line = match event {
        Event::Subscribed { framework_id, resubscribed, .. } => {
            format!("subscribed {framework_id}{}", if resubscribed { " again" } else { "" })
        }
        Event::Offers(offers) => {
            return offers
                .into_iter()
                .map(|offer| {
                    let executors: Vec<_> = offer.executor_ids.iter().map(ToString::to_string).collect();
                    let executors = if executors.is_empty() {
                        String::new()
                    } else {
                        format!(" executors={}", executors.join(","))
                    };
                    let what = format!("{} for {}: {}", offer.agent_id, offer.role, offer.resources);
                    let maintenance = offer.unavailability.map(|one| format!(" unavailable {}", period(one)));
                    let maintenance = maintenance.unwrap_or_default();
                    format!("{to} <- offer {} {what}{executors}{maintenance}", offer.id)
                })
                .collect();
        }
        Event::Rescind(id) => format!("rescind {id}"),
        Event::InverseOffers(offers) => {
            let line = |offer: InverseOffer| {
                let InverseOffer { id, agent_id, unavailability, resources, .. } = offer;
                format!("{to} <- inverse offer {id} {agent_id} {{{resources}}} {}", period(unavailability))
            };
            return offers.into_iter().map(line).collect();
        }
        Event::RescindInverseOffer(id) => format!("rescind inverse offer {id}"),
        Event::Update(status) => status_text(&status),
        Event::Message { agent_id, executor_id, data } => {
            format!("message {agent_id} {executor_id} {}", String::from_utf8_lossy(&data))
        }
        Event::Failure { agent_id, executor_id: None, .. } => format!("lost agent {agent_id}"),
        Event::Failure { agent_id, executor_id: Some(id), status } => {
            format!("lost executor {id} of {agent_id} status {}", status.unwrap_or_default())
        }
        Event::Error(text) => format!("error '{text}'"),
        Event::Heartbeat => "heartbeat".to_owned(),
        Event::OperationUpdate(status) => {
            let uuid = status.uuid.map(|uuid| format!(" u{}", uuid.0[15])).unwrap_or_default();
            format!("operation {} {:?}{uuid} '{}'", status.operation_id, status.state, status.message)
        }
    };
    vec![format!("{to} <- {line}")]
}

fn period(Unavailability { start, duration }: Unavailability) -> String {
    let duration = duration.map_or_else(String::new, |duration| format!(" for {duration:?}"));
    format!("from {}s{duration}", start.0 / 1_000_000_000)
}

fn status_text(status: &TaskStatus) -> String {
    let mut text = format!("{} {}", status.state, status.task_id);
    if let Some(agent_id) = &status.agent_id {
        text += &format!(" @{agent_id}");
    }
    if let Some(uuid) = &status.uuid {
        text += &format!(" u{}", uuid.0[15]);
    }
    if status.source == Source::Master {
        text += " by master";
    }
    if let Some(reason) = status.reason {
        text += &format!(" {}", reason.name());
    }
    if let Some(conflict) = protocol::planning::LaunchConflict::of(status) {
        text += &format!(" conflict={conflict:?}");
    }
    if let Some(message) = &status.message {
        text += &format!(" '{message}'");
    }
    if let Some(since) = status.unreachable_time {
        text += &format!(" since {}s", (Time::from_nanos(since.0)).since(Time::default() + START).as_secs());
    }
    text
}

pub(crate) fn explanation_lines(explanation: &OfferExplanation) -> Vec<String> {
    let cause = |cause: &OfferObstacle| {
        let seconds = cause.seconds.map(|seconds| format!(" {seconds}s")).unwrap_or_default();
        format!(
            "  {} for {}: {} {}{seconds} {}",
            explanation.framework_id, explanation.role, cause.agents, cause.cause, cause.text
        )
    };
    explanation.causes.iter().map(cause).collect()
}

pub(crate) fn agent_event_line(to: &Pid, event: AgentEvent) -> String {
    let text = match event {
        AgentEvent::Registered { agent_id, ping_timeout } => {
            format!("registered {agent_id} ping_timeout={}s", ping_timeout.as_secs())
        }
        AgentEvent::Reregistered { agent_id, reconcile, .. } => {
            let tasks: Vec<_> = reconcile.iter().map(|(owner, task)| format!(" {owner}/{task}")).collect();
            let reconcile =
                if tasks.is_empty() { String::new() } else { format!(" reconcile{}", tasks.concat()) };
            format!("reregistered {agent_id}{reconcile}")
        }
        AgentEvent::Ping { connected } => format!("ping connected={connected}"),
        AgentEvent::RunTask { framework, task, launch_executor } if !task.is_group() => {
            let task = task.into_containers().remove(0);
            let id = framework.id.map(|id| id.to_string()).unwrap_or_default();
            let mut text = format!("run {id}/{} {}", task.task_id, task.resources);
            if let Some(executor) = task.executor {
                let owner = executor.framework_id.map(|id| id.to_string()).unwrap_or_default();
                let new = if launch_executor { " new" } else { "" };
                text += &format!(" on{new} {owner}/{} {}", executor.executor_id, executor.resources);
            }
            text
        }
        AgentEvent::RunTask { framework, task, launch_executor } => {
            let executor = task.executor().expect("a group must have an executor");
            let id = framework.id.map(|id| id.to_string()).unwrap_or_default();
            let tasks: Vec<_> = task
                .containers()
                .iter()
                .map(|task| format!(" {} {}", task.task_id, task.resources))
                .collect();
            let new = if launch_executor { " new" } else { "" };
            format!("run group {id}:{} on{new} {}", tasks.concat(), executor.executor_id)
        }
        AgentEvent::KillTask { framework_id, task_id, kill_policy } => {
            let grace = kill_policy.map(|policy| format!(" grace={:?}", policy.grace()));
            format!("kill {framework_id}/{task_id}{}", grace.unwrap_or_default())
        }
        AgentEvent::Acknowledge { framework_id, task_id, uuid } => {
            format!("ack {framework_id}/{task_id} u{}", uuid.0[15])
        }
        AgentEvent::Message { framework_id, executor_id, data } => {
            format!("message {framework_id}/{executor_id} {}", String::from_utf8_lossy(&data))
        }
        AgentEvent::Drain { max_grace_period } => format!("drain {max_grace_period:?}"),
        AgentEvent::Reactivate => "reactivate".to_string(),
        AgentEvent::RestoreGpus => "restore gpus".to_string(),
        AgentEvent::ApplyOperation { operation } => {
            format!("apply u{} {}", operation.uuid.0[15], change_text(&operation.change))
        }
        AgentEvent::AcknowledgeOperation { uuid } => format!("ack operation u{}", uuid.0[15]),
        AgentEvent::ShutdownExecutor { framework_id, executor_id } => {
            format!("shutdown executor {framework_id}/{executor_id}")
        }
        AgentEvent::UpdateFramework { framework } => {
            let id = framework.id.map(|id| id.to_string()).unwrap_or_default();
            let checkpoint = if framework.checkpoint { " checkpoint" } else { "" };
            format!("update framework {id} user={}{checkpoint}", framework.user)
        }
        AgentEvent::ShutdownFramework { framework_id } => format!("shutdown framework {framework_id}"),
        AgentEvent::Shutdown { message } => format!("shutdown '{message}'"),
        AgentEvent::Stamp(_) => "stamp".to_owned(),
        AgentEvent::ReportLedger { .. } => "report ledger".to_owned(),
        AgentEvent::Directory { .. } => "directory".to_owned(),
        AgentEvent::Files { .. } => "files".to_owned(),
        AgentEvent::Rejected { message } => format!("rejected '{message}'"),
    };
    format!("{} <- {text}", to.name())
}

fn change_text(change: &ResourceChange) -> String {
    let kind = change.kind().name();
    match change {
        ResourceChange::Reserve { resources } | ResourceChange::Unreserve { resources } => {
            format!("{kind} {resources}")
        }
        ResourceChange::Create { volumes } | ResourceChange::Destroy { volumes } => {
            format!("{kind} {volumes}")
        }
        ResourceChange::Grow { volume, addition } => format!("{kind} {volume} by {addition}"),
        ResourceChange::Shrink { volume, subtract } => format!("{kind} {volume} by {subtract}"),
    }
}

/// Returns an actor's name, or a stream's ID.
pub(crate) fn short(pid: &Pid) -> &str {
    pid.stream_id().unwrap_or(pid.name())
}

/// Formats a change for event subscribers.
pub(crate) fn change_line(change: &Change) -> String {
    let text = match change {
        Change::FrameworkAdded(id) => format!("framework {id} added"),
        Change::FrameworkUpdated(id) => format!("framework {id} updated"),
        Change::FrameworkState(id) => format!("framework {id} state"),
        Change::FrameworkRemoved(info) => {
            format!("framework {} removed", info.id.as_ref().map(ToString::to_string).unwrap_or_default())
        }
        Change::FrameworkForgotten(id) => format!("framework {id} forgotten"),
        Change::FrameworkRestored(id) => format!("framework {id} restored"),
        Change::AgentAdded(id) => format!("agent {id} added"),
        Change::AgentUpdated(id) => format!("agent {id} updated"),
        Change::AgentRemoved(id) => format!("agent {id} removed"),
        Change::AgentMoved(id) => format!("agent {id} moved"),
        Change::TaskAdded(task) => {
            format!("task {}/{} added {}", task.framework_id, task.task_id, task.state)
        }
        Change::TaskUpdated { task, status } => {
            format!("task {}/{} {}: {}", task.framework_id, task.task_id, task.state, status_text(status))
        }
        Change::TaskMoved(framework_id, task_id) => format!("task {framework_id}/{task_id} moved"),
        Change::Executor(framework_id, agent_id) => format!("executors {framework_id} on {agent_id}"),
        Change::Offer(framework_id, agent_id, offer_id) => {
            format!("offer {offer_id} to {framework_id} of {agent_id}")
        }
        Change::Roles => "roles".to_owned(),
        Change::Maintenance => "maintenance".to_owned(),
    };
    format!("changed {text}")
}

fn machines(all: &[MachineId]) -> String {
    all.iter().map(|one| format!("{}/{}", one.hostname, one.ip)).collect::<Vec<_>>().join(",")
}

pub(crate) fn operation_line(operation: &Operation) -> String {
    let id = |agent: &AgentInfo| agent.id.as_ref().map(ToString::to_string).unwrap_or_default();
    match operation {
        Operation::AdmitAgent { agent, .. } => format!("apply admit {}", id(agent)),
        Operation::MarkAgentUnreachable { agent_id, .. } => format!("apply unreachable {agent_id}"),
        Operation::MarkAgentReachable { agent, .. } => format!("apply reachable {}", id(agent)),
        Operation::RemoveAgent { agent_id } => format!("apply remove {agent_id}"),
        Operation::MarkAgentGone { agent_id, .. } => format!("apply gone {agent_id}"),
        Operation::UpdateAgent { agent, .. } => format!("apply update {}", id(agent)),
        Operation::DeactivateAgent { agent_id } => format!("apply deactivate {agent_id}"),
        Operation::DrainAgent { agent_id, drain } => {
            let gone = if drain.mark_gone { " gone" } else { "" };
            format!("apply drain {agent_id} grace={:?}{gone}", drain.max_grace_period)
        }
        Operation::MarkAgentDrained { agent_id } => format!("apply drained {agent_id}"),
        Operation::ReactivateAgent { agent_id } => format!("apply reactivate {agent_id}"),
        Operation::Prune { unreachable, gone } => {
            format!("apply prune unreachable={unreachable:?} gone={gone:?}")
        }
        Operation::SubscribeFramework { framework, .. } => {
            format!("apply subscribe {}", framework.id.as_ref().map(ToString::to_string).unwrap_or_default())
        }
        Operation::DisconnectFramework { framework_id, since } => {
            let since = Time::from_nanos(since.0).since(Time::default() + START);
            format!("apply disconnect {framework_id} since {}s", since.as_secs())
        }
        Operation::RemoveFramework { framework_id, .. } => format!("apply over {framework_id}"),
        Operation::UpdateWeights { weights } => format!("apply weights {weights:?}"),
        Operation::UpdateSchedule { windows } => {
            let window = |window: &MaintenanceWindow| machines(&window.machines);
            format!("apply schedule {}", windows.iter().map(window).collect::<Vec<_>>().join(" "))
        }
        Operation::StartMaintenance { machines: all } => format!("apply down {}", machines(all)),
        Operation::StopMaintenance { machines: all } => format!("apply up {}", machines(all)),
        other => format!("apply {other:?}"),
    }
}
