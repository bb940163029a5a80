//! Status updates: reports of a task's state.

use std::num::NonZeroU16;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::conditions::LaunchFault;
use crate::container::{ResolvedImage, is_digest};
use crate::task::{StatusCause, TaskUsage};
use crate::{
    AgentId, Carried, CheckStatus, ExecutorId, FrameworkId, Label, TaskId, TaskState, UnixTime, Uuid, wire,
};

pub use crate::reason::Reason;

/// A report of a task's state. Source: Mesos `TaskStatus`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    /// The task whose state is reported.
    pub task_id: TaskId,
    /// The state that the task has entered.
    pub state: TaskState,
    /// An explanation for users.
    pub message: Option<String>,
    /// The component that reports the state.
    pub source: Source,
    /// The reason for the state, if it needs one.
    pub reason: Option<Reason>,
    /// Arbitrary data from the executor to the scheduler.
    pub data: Bytes,
    /// The agent that runs or ran the task.
    pub agent_id: Option<AgentId>,
    /// The executor that runs or ran the task.
    pub executor_id: Option<ExecutorId>,
    /// When the task entered the state, by the clock of `source`.
    pub timestamp: Option<UnixTime>,
    /// The ID of the update. The scheduler must acknowledge an update that has one; updates of the master and replies
    /// to reconciliation have none.
    pub uuid: Option<Uuid>,
    /// The last result of the task's health check, if it has one.
    pub healthy: Option<bool>,
    /// Labels for other tools. Meseta does not interpret them.
    pub labels: Vec<Label>,
    /// When the agent of the task became unreachable.
    pub unreachable_time: Option<UnixTime>,
    /// The exit status of the task's process, or 128 + the signal that killed it. Mesos has it only in `message`.
    pub exit_status: Option<i32>,
    /// Refines the `reason` of a terminal state. Not in Mesos.
    pub cause: Option<StatusCause>,
    /// The consumption of a task that has ended. The agent sets it. Not in Mesos.
    pub usage: Option<Box<TaskUsage>>,
    /// The builds that the containers of the task's executor run. The agent sets them. Not in Mesos.
    pub images: Vec<ResolvedImage>,
    /// The result of the task's check, the status of its container, and the resource limit that it exceeded.
    pub details: Option<Carried<wire::v1::TaskStatus>>,
    /// Refines the reason `ContainerLaunchFailed`. Only the agent sets it. Not in Mesos.
    #[serde(default)]
    pub launch_fault: Option<LaunchFault>,
    /// Time from the start of the command to `timestamp`, in milliseconds, if no earlier update has reported that start.
    /// Set only for a [plain batch task](crate::task::Execution::is_plain_batch). Not in Mesos.
    #[serde(default)]
    pub since_start_ms: Option<NonZeroU16>,
}

/// The end of the message about a task that was stopped before its command had started.
pub const COMMAND_NOT_STARTED: &str = "Command was not started";

/// Returns the message about a command that has exited, if there is nothing else to report. Source: Mesos.
pub fn exit_message(status: i32) -> String {
    format!("Command exited with status {status}")
}

impl TaskStatus {
    /// Creates a status with only these fields set.
    pub fn new(task_id: TaskId, state: TaskState, source: Source) -> Self {
        Self {
            task_id,
            state,
            message: None,
            source,
            reason: None,
            data: Bytes::new(),
            agent_id: None,
            executor_id: None,
            timestamp: None,
            uuid: None,
            healthy: None,
            labels: Vec::new(),
            unreachable_time: None,
            exit_status: None,
            cause: None,
            usage: None,
            images: Vec::new(),
            details: None,
            launch_fault: None,
            since_start_ms: None,
        }
    }

    /// Sets the reason and the message.
    #[must_use]
    pub fn because(mut self, reason: Reason, message: impl Into<String>) -> Self {
        self.reason = Some(reason);
        self.message = Some(message.into());
        self
    }

    /// States that the command has started this long before the status. The time is limited to between a millisecond
    /// and about a minute, so that the fact of the start is never lost.
    pub fn set_start(&mut self, since_start: Duration) {
        let millis = u16::try_from(since_start.as_millis()).unwrap_or(u16::MAX);
        self.since_start_ms = NonZeroU16::new(millis.max(1));
    }

    /// Returns the time since a start that no earlier update has reported.
    pub fn since_start(&self) -> Option<Duration> {
        self.since_start_ms.map(|millis| Duration::from_millis(millis.get().into()))
    }

    /// Returns the time of the start that this status carries, or else its own time.
    pub fn earliest_time(&self) -> Option<UnixTime> {
        let millis = self.since_start_ms.map_or(0, |millis| u64::from(millis.get()));
        self.timestamp.map(|time| UnixTime(time.0.saturating_sub(millis * 1_000_000)))
    }

    /// Reports whether the task runs, or has run without an update that said so.
    pub fn shows_start(&self) -> bool {
        self.state == TaskState::Running || self.since_start_ms.is_some()
    }

    /// Returns whether the task's check has passed, if this status reports on one. `statuses` are the HTTP statuses
    /// that pass; without any, 200 to 399 do.
    pub fn passes_check(&self, statuses: &[u32]) -> Option<bool> {
        let result = self.details.as_ref()?.read().check_status?;
        let is_good =
            |code| if statuses.is_empty() { (200..400).contains(&code) } else { statuses.contains(&code) };
        Some(
            result.http.and_then(|http| http.status_code).is_some_and(is_good)
                || result.command.is_some_and(|command| command.exit_code == Some(0))
                || result.tcp.is_some_and(|tcp| tcp.succeeded == Some(true)),
        )
    }

    /// Returns the reported images whose digests are well-formed.
    pub fn valid_images(&self) -> impl Iterator<Item = &ResolvedImage> {
        self.images.iter().filter(|image| is_digest(&image.digest))
    }

    /// Sets the last result of the task's check.
    #[must_use]
    pub fn with_check(mut self, status: CheckStatus) -> Self {
        let carried = self.details.as_ref().map(Carried::read).unwrap_or_default();
        let check_status = Some(status.to_wire());
        self.details = Carried::new(&wire::v1::TaskStatus { check_status, ..carried });
        self
    }
}

/// A status update on its way from an agent to a framework.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusUpdate {
    /// The framework of the task.
    pub framework_id: FrameworkId,
    /// The status. It has a UUID if it comes from an agent.
    pub status: TaskStatus,
    /// The latest state that the agent knows. Older updates may still wait for their acknowledgements.
    pub latest_state: TaskState,
}

/// The component that reports the state of a task. Source: Mesos `TaskStatus.Source`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Source {
    /// The master reports the state.
    Master,
    /// The agent reports the state.
    #[doc(alias = "SOURCE_SLAVE")]
    Agent,
    /// The executor reports the state.
    Executor,
}

impl Source {
    /// All sources, in the order of their numbers.
    pub const ALL: [Source; 3] = [Source::Master, Source::Agent, Source::Executor];

    /// Returns the number of the source in protobuf messages.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// Returns the source with this number.
    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|source| i32::from(source.number()) == number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_is_carried_however_long_ago_it_was() {
        let mut status = TaskStatus::new("t".into(), TaskState::Finished, Source::Executor);
        status.timestamp = Some(UnixTime(100_000_000_000));
        assert!(!status.shows_start());
        assert_eq!(status.earliest_time(), status.timestamp);
        for (actual_ms, carried_ms) in [(0, 1), (20, 20), (90_000, 65_535)] {
            status.set_start(Duration::from_millis(actual_ms));
            assert!(status.shows_start());
            assert_eq!(status.since_start(), Some(Duration::from_millis(carried_ms)));
            assert_eq!(status.earliest_time(), Some(UnixTime((100_000 - carried_ms) * 1_000_000)));
        }
    }

    #[test]
    fn sources_have_the_numbers_and_names_of_the_wire() {
        for (number, name) in [(0, "SOURCE_MASTER"), (1, "SOURCE_AGENT"), (2, "SOURCE_EXECUTOR")] {
            let source = Source::from_number(number).unwrap();
            assert_eq!(i32::from(source.number()), number);
            assert_eq!(format!("SOURCE_{source:?}").to_uppercase(), name);
        }
        assert_eq!(Source::from_number(3), None);
    }
}
