//! The framework messages between a scheduler and the built-in executors. They are JSON, and can be lost. Not in Mesos.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::idle::{IdleReport, LoadSample};
use crate::steps::ServerOrder;
use crate::task_files::{FilesOrder, FilesReceipt};
use crate::time_limit::NewTimeLimit;

/// A message for the executor of a running task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskOrder {
    /// Replace the time limit.
    TimeLimit(NewTimeLimit),
    /// Accept no new connections. The task itself continues.
    Withdraw,
    /// Pass a request to the supervisor of the first container.
    Command(CommandRequest),
    /// Let a task that needs a lease run for this long from now. The agent sends it, because no leader can replace the task
    /// in that time. It does not end a pause.
    Lease(Duration),
    /// End the pause with this number. The scheduler sends it if the task has not been replaced.
    Continue(u64),
    /// Let the sandbox of an ended task be removed to make room. The agent carries this out, because the executor has exited.
    Release(SandboxRelease),
}

/// The contents of a sandbox that its user no longer needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SandboxRelease {
    /// The results, which have been fetched.
    Results,
    /// The results and the output, because the job has been removed.
    All,
}

/// A request that concerns a running command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommandRequest {
    /// Add a line to its standard error.
    Notice(String),
    /// Send a signal.
    Signal(ServerOrder),
    /// Rewrite its configuration files.
    Files(Box<FilesOrder>),
}

impl TaskOrder {
    /// Reads an order, or the form that is documented for all frameworks, such as `signal SIGUSR1`.
    pub fn from_message(message: &[u8]) -> Option<Self> {
        let Some(name) = message.strip_prefix(b"signal ") else {
            return serde_json::from_slice(message).ok();
        };
        let name = str::from_utf8(name).ok()?.trim().to_owned();
        Some(Self::Command(CommandRequest::Signal(ServerOrder::SignalAll(name))))
    }

    /// Returns the data of the framework message.
    pub fn to_message(&self) -> Bytes {
        serde_json::to_vec(self).expect("an order must have only textual keys").into()
    }
}

/// A message for the scheduler of a running task. The agent sends its measurements in the name of the executor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExecutorReport {
    /// The executor has received a time limit.
    TimeLimit(NewTimeLimit),
    /// The executor has handled new files.
    Files(FilesReceipt),
    /// The task is idle, or works again.
    Idle(IdleReport),
    /// The load of the task was measured.
    Load(LoadSample),
    /// The task waits in the pause with this number, because its lease had ended. The report is repeated.
    Paused(u64),
}

impl ExecutorReport {
    /// Returns the data of the framework message.
    pub fn to_message(&self) -> Bytes {
        serde_json::to_vec(self).expect("a report must have only textual keys").into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signal_is_understood_in_both_forms() {
        let order = TaskOrder::Command(CommandRequest::Signal(ServerOrder::SignalAll("SIGUSR1".to_owned())));
        assert_eq!(TaskOrder::from_message(&order.to_message()).as_ref(), Some(&order));
        assert_eq!(TaskOrder::from_message(b"signal SIGUSR1\n"), Some(order));
        assert_eq!(TaskOrder::from_message(b"hello"), None);
    }
}
