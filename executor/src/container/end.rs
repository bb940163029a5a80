//! The end of a command, and the terminal status that follows from it.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use protocol::task::Limitation;
use protocol::{Reason, TaskState, TaskStatus};
use serde::{Deserialize, Serialize};

use crate::process;

/// Exit status of a task whose command has succeeded, but whose output is incomplete. Source: `sysexits.h`.
const IO_ERROR: i32 = 74;

/// Why a task is terminated before its command exits by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TerminationReason {
    Killed,
    /// The health check failed too often, with this message.
    Unhealthy(String),
    MaxCompletionTime,
}

/// The facts about a command that has ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CommandEnd {
    /// As `waitpid` reports it, or the reason why it is unknown.
    pub(super) wait_status: Result<i32, String>,
    /// The explanation of the Docker runtime for a failure. A supervisor in a pod must not choose a reason.
    #[serde(skip)]
    pub(super) fault: Option<ContainerFault>,
    /// A sentence for each part of the output that is incomplete.
    pub(super) output_losses: Vec<String>,
    /// The limit or the fault that has ended a nested container. Only the agent can report it.
    #[serde(skip)]
    pub(crate) limitation: Option<Limitation>,
}

/// A cause of a failure outside the command.
#[derive(Clone, Debug)]
pub(crate) struct ContainerFault {
    pub(crate) reason: Reason,
    pub(crate) message: String,
}

impl CommandEnd {
    pub(crate) fn new(wait_status: Result<i32, String>) -> Self {
        Self { wait_status, fault: None, output_losses: Vec::new(), limitation: None }
    }

    /// Returns the end of a command whose supervisor has reported nothing but its exit.
    pub(crate) fn unconfirmed(wait_status: Result<i32, String>) -> Self {
        let loss = "Its output may be incomplete, because its supervisor did not finish".to_owned();
        Self { output_losses: vec![loss], ..Self::new(wait_status) }
    }

    /// Returns the status as a shell reports it.
    fn exit_status(&self) -> Option<i32> {
        let status = ExitStatus::from_raw(*self.wait_status.as_ref().ok()?);
        status.code().or(status.signal().map(|signal| 128 + signal))
    }

    /// Explains the end to the user.
    pub(super) fn describe(&self, reason: Option<&TerminationReason>) -> String {
        let exit = match &self.wait_status {
            Ok(status) => process::describe_exit(ExitStatus::from_raw(*status)),
            Err(error) => format!("Failed to wait for the command: {error}"),
        };
        match reason {
            Some(TerminationReason::Unhealthy(error)) => {
                format!("Task killed because it was unhealthy: {error}. {exit}")
            }
            Some(TerminationReason::MaxCompletionTime) => {
                format!("Task exceeded its max_completion_time. {exit}")
            }
            Some(TerminationReason::Killed) | None => exit,
        }
    }

    /// Returns the terminal status of a task, based on its last status. As in Mesos, `healthy` is set only if the health
    /// check ended the task.
    pub(crate) fn terminal_status(self, last: TaskStatus, reason: Option<TerminationReason>) -> TaskStatus {
        let mut message = self.describe(reason.as_ref());
        let mut status =
            TaskStatus { state: TaskState::Failed, healthy: None, exit_status: self.exit_status(), ..last };
        match reason {
            Some(TerminationReason::Killed) => status.state = TaskState::Killed,
            Some(TerminationReason::Unhealthy(_)) => {
                status.state = TaskState::Killed;
                status.reason = Some(Reason::TaskHealthCheckStatusUpdated);
                status.healthy = Some(false);
            }
            Some(TerminationReason::MaxCompletionTime) => {
                status.reason = Some(Reason::MaxCompletionTimeReached)
            }
            None if status.exit_status != Some(0) => {}
            None if self.output_losses.is_empty() => status.state = TaskState::Finished,
            None => status.exit_status = Some(IO_ERROR),
        }
        if let Some(fault) = self.fault.filter(|_| status.state == TaskState::Failed) {
            status.reason = Some(fault.reason);
            message = fault.message;
        }
        TaskStatus { message: Some([vec![message], self.output_losses].concat().join(". ")), ..status }
    }
}

#[cfg(test)]
mod tests {
    use protocol::Source;

    use super::*;

    #[test]
    fn supervisor_in_a_pod_cannot_blame_the_cluster() {
        let fault = Some(ContainerFault { reason: Reason::AgentDraining, message: String::new() });
        let limitation = Some(Limitation::new(Reason::AgentRestarted, String::new()));
        let sent = serde_json::to_vec(&CommandEnd { fault, limitation, ..CommandEnd::new(Ok(9)) }).unwrap();
        let received: CommandEnd = serde_json::from_slice(&sent).unwrap();
        assert!(received.fault.is_none() && received.limitation.is_none());
    }

    #[test]
    fn exit_status_and_termination_reason_determine_the_terminal_state() {
        let wait = |raw| CommandEnd::new(Ok(raw));
        let running = || TaskStatus {
            healthy: Some(true),
            ..TaskStatus::new("t".into(), TaskState::Running, Source::Executor)
        };
        let killed = || Some(TerminationReason::Killed);
        for (raw, reason, state, exit, message) in [
            (0, None, TaskState::Finished, 0, "Command exited with status 0"),
            (7 << 8, None, TaskState::Failed, 7, "Command exited with status 7"),
            (9, None, TaskState::Failed, 137, "Command terminated with signal Killed"),
            (15, killed(), TaskState::Killed, 143, "Command terminated with signal Terminated"),
            (0, killed(), TaskState::Killed, 0, "Command exited with status 0"),
        ] {
            let status = wait(raw).terminal_status(running(), reason);
            assert_eq!((status.state, status.exit_status), (state, Some(exit)));
            assert_eq!(status.message.as_deref(), Some(message));
        }
        let late = wait(15).terminal_status(running(), Some(TerminationReason::MaxCompletionTime));
        assert_eq!((late.state, late.reason), (TaskState::Failed, Some(Reason::MaxCompletionTimeReached)));
        assert_eq!(late.healthy, None);
        let unhealthy = TerminationReason::Unhealthy("it failed once".to_owned());
        let unhealthy = wait(15).terminal_status(running(), Some(unhealthy));
        assert_eq!((unhealthy.state, unhealthy.healthy), (TaskState::Killed, Some(false)));
        assert_eq!(unhealthy.reason, Some(Reason::TaskHealthCheckStatusUpdated));
        assert_eq!(
            unhealthy.message.as_deref(),
            Some(
                "Task killed because it was unhealthy: it failed once. Command terminated with signal Terminated"
            )
        );
    }
}
