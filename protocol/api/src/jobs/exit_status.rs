//! The exit status with which a failed task counts for its job: that of its command, or a number from
//! `sysexits.h`.

use protocol::{Reason, TaskState};

/// The master or the agent has rejected the task.
pub const REJECTED: i32 = 65;
/// The agent could not start the task.
pub const NOT_STARTED: i32 = 73;
/// The task was lost with its agent or its executor, or ended because its agent is drained.
pub const LOST: i32 = 75;
/// The task has exceeded its time limit. Source: timeout(1).
pub const TIMED_OUT: i32 = 124;
/// Added to the number of a signal that has ended a process. Source: POSIX shells.
pub const SIGNALED: i32 = 128;

const SIGKILL: i32 = 9;
const SIGTERM: i32 = 15;

/// Returns the exit status for a task that has not finished successfully. `own` is that of its command.
pub fn of_failed_task(state: TaskState, reason: Option<Reason>, own: Option<i32>, has_started: bool) -> i32 {
    match reason {
        Some(Reason::AgentDraining | Reason::AgentRestarted) => return LOST,
        Some(Reason::MaxCompletionTimeReached) => return TIMED_OUT,
        _ => {}
    }
    if let Some(status) = own.filter(|status| *status != 0) {
        return status;
    }
    match reason {
        Some(
            Reason::ContainerLimitation | Reason::ContainerLimitationMemory | Reason::ContainerLimitationDisk,
        ) => SIGNALED + SIGKILL,
        Some(
            Reason::CommandExecutorFailed
            | Reason::ContainerLaunchFailed
            | Reason::ContainerUpdateFailed
            | Reason::ExecutorRegistrationTimeout,
        ) if !has_started => NOT_STARTED,
        Some(Reason::TaskInvalid | Reason::TaskUnauthorized) => REJECTED,
        _ if state == TaskState::Error => REJECTED,
        _ if state == TaskState::Killed => SIGNALED + SIGTERM,
        None if state == TaskState::Failed => 1,
        _ => LOST,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_have_distinct_statuses() {
        for (state, exit_status, reason, expected) in [
            (TaskState::Failed, Some(3), None, 3),
            (TaskState::Failed, Some(137), Some(Reason::ContainerLimitationMemory), 137),
            (TaskState::Failed, None, Some(Reason::ContainerLimitationMemory), 137),
            (TaskState::Failed, None, Some(Reason::ContainerLaunchFailed), NOT_STARTED),
            (TaskState::Failed, None, Some(Reason::ExecutorTerminated), LOST),
            (TaskState::Failed, None, Some(Reason::CommandExecutorFailed), NOT_STARTED),
            (TaskState::Failed, None, None, 1),
            (TaskState::Error, None, Some(Reason::TaskInvalid), REJECTED),
            (TaskState::Killed, Some(143), None, 143),
            (TaskState::Killed, Some(0), None, 143),
            (TaskState::Killed, Some(143), Some(Reason::AgentDraining), LOST),
            (TaskState::Killed, Some(143), Some(Reason::AgentRestarted), LOST),
            (TaskState::GoneByOperator, None, None, LOST),
            (TaskState::Lost, None, Some(Reason::AgentRemoved), LOST),
        ] {
            assert_eq!(of_failed_task(state, reason, exit_status, false), expected, "{state} {reason:?}");
        }
    }
}
