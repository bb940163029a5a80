//! Turns the scheduler's reports of tasks into changes of their containers, each of which occurs once.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use api::jobs::TaskReport;
use client::TaskSandbox;
use protocol::status::{COMMAND_NOT_STARTED, exit_message};
use protocol::{Reason, TaskId, TaskState};

use crate::arguments::old_names;
use crate::tasks::follower::TaskEnd;
use crate::tasks::lookup::{is_active, sandbox_path, short_state};

/// Number of ended containers that are remembered. A new leader reports all tasks that it retains again: at
/// most 1,000, with 65 containers each.
const MAX_ENDED: usize = 100_000;

/// The new state of a container.
#[derive(Clone, Debug)]
pub(super) struct ContainerChange {
    pub(super) sandbox: TaskSandbox,
    host: String,
    /// The cause of the end of the task, as `meseta status` shows it.
    cause: Option<String>,
    state: TaskState,
    reason: Option<Reason>,
    exit_status: Option<i32>,
    message: String,
    /// Present if the container writes nothing more.
    pub(super) end: Option<TaskEnd>,
}

impl ContainerChange {
    /// Returns the states of a task's own container and of its sidecars.
    fn of(report: &TaskReport) -> Vec<Self> {
        let is_pod = !report.sidecars.is_empty();
        let change = |id: &TaskId, state, reason, exit_status, message: &str| Self {
            sandbox: TaskSandbox {
                framework_id: report.framework_id.clone(),
                task_id: id.clone(),
                agent_id: report.agent_id.clone(),
                agent: Some(report.agent_address.clone()),
                path: sandbox_path(&report.framework_id, &report.id, is_pod.then_some(id)),
            },
            host: report.host.clone(),
            cause: report.cause.clone(),
            state,
            reason,
            exit_status,
            message: message.to_owned(),
            end: end_of(state, report.ended_at.is_some()),
        };
        let own = change(&report.id, report.state, report.reason, report.exit_status, &report.message);
        let sidecars = report.sidecars.iter().map(|one| {
            let change = change(&one.id, one.state, one.reason, one.exit_status, &one.message);
            // The main command has ended during this launch. `started` is no evidence, because it waits for readiness.
            let has_never_run =
                one.state == TaskState::Finished && one.message.ends_with(COMMAND_NOT_STARTED);
            if has_never_run { Self { end: Some(TaskEnd::BeforeStart), ..change } } else { change }
        });
        std::iter::once(own).chain(sidecars).collect()
    }

    /// Returns whether the container may have a sandbox on an agent that answers.
    pub(super) fn may_have_output(&self) -> bool {
        self.end.is_some() || !matches!(self.state, TaskState::Staging | TaskState::Unreachable)
    }

    /// Returns whether the user sees the change. Without `all_states`, these are only the problems.
    pub(super) fn is_shown(&self, all_states: bool) -> bool {
        let is_offer_rescinded = matches!(
            self.reason,
            Some(Reason::InvalidOffers | Reason::ResourcesUnknown | Reason::MasterDisconnected)
        );
        match self.state {
            // Agents report the progress of a pull in the messages of this state.
            TaskState::Staging => all_states && !self.message.is_empty(),
            TaskState::Starting | TaskState::Running | TaskState::Killing | TaskState::Finished => all_states,
            TaskState::Dropped | TaskState::Lost => !is_offer_rescinded,
            TaskState::Failed
            | TaskState::Killed
            | TaskState::Error
            | TaskState::Unreachable
            | TaskState::Gone
            | TaskState::GoneByOperator
            | TaskState::Unknown => true,
        }
    }

    /// Reports whether the change only repeats the exit status of the container's command.
    pub(super) fn is_plain_exit(&self) -> bool {
        self.reason.is_none()
            && self.state == TaskState::Failed
            && self.exit_status.is_some_and(|status| self.message == exit_message(status))
    }

    /// Reports whether the container is killed on request, and not because of a fault.
    pub(super) fn is_plain_kill(&self) -> bool {
        matches!(self.state, TaskState::Killing | TaskState::Killed) && self.reason.is_none()
    }
}

fn end_of(state: TaskState, has_task_ended: bool) -> Option<TaskEnd> {
    match state {
        TaskState::Finished => Some(TaskEnd::AfterStart),
        TaskState::Lost | TaskState::Gone | TaskState::GoneByOperator | TaskState::Unknown => {
            Some(TaskEnd::Lost)
        }
        // The scheduler has given the task up without a last update of this container.
        state if is_active(state) => has_task_ended.then_some(TaskEnd::Lost),
        _ => Some(TaskEnd::MaybeBeforeStart),
    }
}

impl fmt::Display for ContainerChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = &self.sandbox.task_id;
        // Scripts around `mesos-execute` search for the names that Mesos prints.
        if old_names::own_command().is_some() {
            write!(f, "{id} {} on {}", self.state, self.sandbox.agent_id)?;
            if let Some(reason) = self.reason {
                write!(f, " ({})", reason.name())?;
            }
        } else {
            let state = if self.state == TaskState::Staging { TaskState::Starting } else { self.state };
            write!(f, "{id} {} on {}", short_state(state), self.host)?;
            // The message of a killed task names only the signal.
            if let Some(cause) = self.cause.as_ref().filter(|_| state == TaskState::Killed) {
                write!(f, " ({cause})")?;
            }
        }
        if self.state == TaskState::Unreachable {
            f.write_str(": the host does not answer, but the task may still be running")?;
            f.write_str("; waiting for the host, interrupt to give up")?;
        } else if !self.message.is_empty() {
            write!(f, ": {}", self.message)?;
        }
        Ok(())
    }
}

/// The last known states of the containers of a job.
#[derive(Debug, Default)]
pub(super) struct ContainerStates {
    active: BTreeMap<TaskId, ContainerChange>,
    ended: BTreeSet<TaskId>,
    /// The elements of `ended`, the oldest first.
    order_of_ends: VecDeque<TaskId>,
    /// Number of tasks whose own container has ended.
    ended_tasks: u64,
}

impl ContainerStates {
    /// Records a report, and returns what is new in it.
    pub(super) fn update(&mut self, report: &TaskReport) -> Vec<ContainerChange> {
        let mut changes = ContainerChange::of(report);
        if let Some(start) = self.missed_start(report, &changes[0]) {
            changes.insert(0, start);
        }
        changes.retain(|change| self.is_new(change));
        for change in &changes {
            let id = change.sandbox.task_id.clone();
            if change.end.is_none() {
                self.active.insert(id, change.clone());
                continue;
            }
            self.active.remove(&id);
            self.ended_tasks += u64::from(id == report.id);
            self.ended.insert(id.clone());
            self.order_of_ends.push_back(id);
        }
        let excess = self.order_of_ends.len().saturating_sub(MAX_ENDED);
        for id in self.order_of_ends.drain(..excess) {
            self.ended.remove(&id);
        }
        changes
    }

    /// Returns the start of a task that has started and ended between two reports. The user sees the same states
    /// for a short task as for a long one.
    fn missed_start(&self, report: &TaskReport, own: &ContainerChange) -> Option<ContainerChange> {
        let known = self.active.get(&report.id).map(|known| known.state);
        let was_not_seen_running = matches!(known, None | Some(TaskState::Staging | TaskState::Starting));
        let is_missed = own.end.is_some() && report.started_at.is_some() && was_not_seen_running;
        is_missed.then(|| ContainerChange {
            sandbox: own.sandbox.clone(),
            host: own.host.clone(),
            cause: None,
            state: TaskState::Running,
            reason: None,
            exit_status: None,
            message: String::new(),
            end: None,
        })
    }

    fn is_new(&self, change: &ContainerChange) -> bool {
        let Some(known) = self.active.get(&change.sandbox.task_id) else {
            return !self.ended.contains(&change.sandbox.task_id);
        };
        if change.end.is_some() {
            return true;
        }
        if change.state == known.state {
            return change.state == TaskState::Staging && change.message != known.message;
        }
        // A new leader reports a running task as staging until it has reconciled the task.
        known.state.may_become(change.state)
    }

    pub(super) fn ended_tasks(&self) -> u64 {
        self.ended_tasks
    }

    /// Returns whether no task has been launched yet.
    pub(super) fn is_empty(&self) -> bool {
        self.active.is_empty() && self.ended.is_empty()
    }

    /// Returns whether containers are active, and all of them have this state.
    pub(super) fn are_all(&self, state: TaskState) -> bool {
        !self.active.is_empty() && self.active.values().all(|container| container.state == state)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn report(state: TaskState, sidecar: Option<TaskState>) -> TaskReport {
        let sidecars = sidecar
            .map(|state| json!({ "id": "t+s", "name": "s", "state": state.name(), "started": true, "message": "" }));
        let report = json!({
            "id": "t", "index": 0, "version": 1, "state": state.name(), "framework_id": "F", "agent_id": "A",
            "host": "h", "ports": [], "failed": false, "earlier": false, "message": "",
            "agent_address": "10.0.0.1:5051", "sidecars": Vec::from_iter(sidecars),
        });
        serde_json::from_value(report).unwrap()
    }

    #[test]
    fn task_that_has_run_between_two_reports_is_shown_as_running() {
        let mut states = ContainerStates::default();
        states.update(&report(TaskState::Starting, None));
        let ended = TaskReport { started_at: Some(1.0), ..report(TaskState::Failed, None) };
        let shown: Vec<_> = states.update(&ended).iter().map(|change| change.state).collect();
        assert_eq!(shown, [TaskState::Running, TaskState::Failed]);
        assert!(states.update(&ended).is_empty());
    }

    #[test]
    fn sidecar_that_has_finished_during_its_launch_has_no_output_to_miss() {
        let mut ended = report(TaskState::Finished, Some(TaskState::Finished));
        ended.sidecars[0].started = false;
        for (message, end) in
            [(&*exit_message(0), TaskEnd::AfterStart), (COMMAND_NOT_STARTED, TaskEnd::BeforeStart)]
        {
            ended.sidecars[0].message = format!("Task stopped. {message}");
            assert_eq!(ContainerChange::of(&ended)[1].end, Some(end));
        }
    }

    #[test]
    fn reports_that_a_new_leader_repeats_are_no_changes() {
        let mut states = ContainerStates::default();
        for (state, is_new) in [
            (TaskState::Running, true),
            (TaskState::Staging, false),
            (TaskState::Running, false),
            (TaskState::Unreachable, true),
            (TaskState::Running, true),
            (TaskState::Finished, true),
            (TaskState::Finished, false),
        ] {
            assert_eq!(states.update(&report(state, None)).len(), usize::from(is_new), "{state}");
        }
        assert_eq!(states.ended_tasks(), 1);
    }

    #[test]
    fn containers_of_a_pod_have_their_own_sandboxes_and_end_with_their_task() {
        let mut states = ContainerStates::default();
        let changes = states.update(&report(TaskState::Running, Some(TaskState::Running)));
        assert_eq!(changes[1].sandbox.path, "/frameworks/F/executors/t/runs/latest/tasks/t+s");
        assert!(states.are_all(TaskState::Running));
        let lost = TaskReport { ended_at: Some(1.0), ..report(TaskState::Gone, Some(TaskState::Running)) };
        let ends: Vec<_> = states.update(&lost).iter().map(|change| change.end).collect();
        assert_eq!(ends, [Some(TaskEnd::Lost); 2]);
        assert_eq!(states.ended_tasks(), 1);
    }
}
