//! Exit statuses of commands that run a task: that of the task, or one of these numbers from `sysexits.h`.

use protocol::{Reason, TaskState, TaskStatus};

/// The master or the agent has rejected the job.
pub const REJECTED: i32 = 65;
/// No leading master was found.
pub const NO_MASTER: i32 = 69;
/// The command itself has failed.
pub const INTERNAL: i32 = 70;
/// The agent could not start the task.
pub const NOT_STARTED: i32 = 73;
/// The tasks have succeeded, but some of their output could not be delivered.
pub const OUTPUT_INCOMPLETE: i32 = 74;
/// The task was lost with its agent, or ended because its agent is drained.
pub const LOST: i32 = 75;
/// The task has exceeded `--timeout`. Source: the command `timeout`.
pub const TIMED_OUT: i32 = 124;

/// Added to the number of a signal that has ended a process. Source: POSIX shells.
pub const SIGNALED: i32 = 128;
const SIGKILL: i32 = 9;
const SIGTERM: i32 = 15;

/// Exit statuses and their meanings, for the help page.
pub const MEANINGS: &[(&str, &str)] = &[
    ("0", "All tasks have finished successfully"),
    ("1-255", "Exit status of the first task that has failed"),
    (
        "128+N",
        "Signal N has ended the task, or has interrupted this command, which then killed the tasks; 137 if the task \
         exceeded its memory",
    ),
    ("64", "Invalid flags or arguments"),
    ("65", "The master has rejected the job"),
    ("69", "No leading master was found within --master_timeout"),
    ("70", "This command has failed"),
    ("73", "The agent could not start the task, for example because it lacks the program or the user"),
    ("74", "The tasks have succeeded, but some of their output could not be read or written"),
    ("75", "The task was lost with its agent, or its agent is drained; run it again"),
    ("124", "The task has exceeded --timeout"),
];

/// Returns the exit status for a task that has not finished successfully.
pub fn of_failed_task(status: &TaskStatus) -> i32 {
    let reason = status.reason;
    if reason == Some(Reason::AgentDraining) {
        return LOST;
    }
    if reason == Some(Reason::MaxCompletionTimeReached) {
        return TIMED_OUT;
    }
    if let Some(code) = status.exit_status.filter(|code| *code != 0) {
        return code;
    }
    match (status.state, reason) {
        (
            _,
            Some(
                Reason::ContainerLimitation
                | Reason::ContainerLimitationMemory
                | Reason::ContainerLimitationDisk,
            ),
        ) => SIGNALED + SIGKILL,
        (
            _,
            Some(
                Reason::CommandExecutorFailed
                | Reason::ContainerLaunchFailed
                | Reason::ContainerUpdateFailed
                | Reason::ExecutorRegistrationTimeout,
            ),
        ) => NOT_STARTED,
        (TaskState::Error, _) | (_, Some(Reason::TaskInvalid | Reason::TaskUnauthorized)) => REJECTED,
        (TaskState::Killed, _) => SIGNALED + SIGTERM,
        (TaskState::Failed, None) => 1,
        _ => LOST,
    }
}

#[cfg(test)]
mod tests {
    use protocol::Source;

    use super::*;

    #[test]
    fn failures_have_distinct_statuses() {
        let status = |state, exit_status, reason: Option<Reason>| {
            let status = TaskStatus::new("t".into(), state, Source::Agent);
            of_failed_task(&TaskStatus { exit_status, reason, ..status })
        };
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
            (TaskState::GoneByOperator, None, None, LOST),
            (TaskState::Lost, None, Some(Reason::AgentRemoved), LOST),
        ] {
            assert_eq!(status(state, exit_status, reason), expected, "{state} {reason:?}");
        }
    }
}
