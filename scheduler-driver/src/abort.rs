//! The reasons for which a driver aborts by itself.

use protocol::messages::{FRAMEWORK_FAILED_OVER, FRAMEWORK_REMOVED};
use protocol::store::StoreError;

/// The error that has ended a driver. Its text is that of [`SchedulerDriver::error`](crate::SchedulerDriver::error).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AbortReason {
    /// Another scheduler has taken over the framework, whose tasks continue.
    #[error("{FRAMEWORK_FAILED_OVER}")]
    Replaced,
    /// An operator or the failover timeout has removed the framework, and killed its tasks.
    #[error("{FRAMEWORK_REMOVED}")]
    Removed,
    /// The master has refused the framework, for example because of its roles.
    #[error("{0}")]
    Refused(String),
    /// Too many events or calls were queued.
    #[error("{0}")]
    Overloaded(String),
    /// The scheduler's actor or a callback has panicked, failed or stopped.
    #[error("{0}")]
    Scheduler(String),
    /// The store has refused the state of the framework, for example because of its size.
    #[error("cannot store the state of the framework: {0}")]
    Store(StoreError),
    /// The state cannot be written as JSON, or the stored one does not fit its type. The stored state is unchanged.
    #[error("the type of the framework's state does not fit: {0}")]
    StateType(String),
    /// The program cannot be delivered as an executor.
    #[error("cannot upload this program as an executor: {0}")]
    Upload(String),
    /// A task needs a new volume, but the role `*` can have none.
    #[error("the task '{0}' needs a volume, which needs a role other than '*'; set FrameworkInfo::roles")]
    VolumeWithoutRole(protocol::TaskId),
    /// The driver has no socket, thread or certificate.
    #[error("{0}")]
    Start(String),
}

impl AbortReason {
    /// Interprets an error of the master. Mesos's protocol has only its text.
    pub(crate) fn of_master(message: String) -> Self {
        match message.as_str() {
            FRAMEWORK_FAILED_OVER => Self::Replaced,
            FRAMEWORK_REMOVED => Self::Removed,
            _ => Self::Refused(message),
        }
    }
}
