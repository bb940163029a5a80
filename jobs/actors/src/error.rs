//! The errors of this crate. Their `Debug` form is their text, because that is what a failed `main` prints.

use std::fmt;
use std::path::PathBuf;

use libactor::CallError;

/// Reason why a program, a pool, a service or an actor cannot be started or changed.
#[derive(thiserror::Error)]
pub enum Error {
    /// A call has no reply.
    #[error(transparent)]
    Call(#[from] CallError),
    /// A call to an actor of a service has no reply.
    #[error(transparent)]
    Service(#[from] crate::ServiceError),
    /// No cluster can be selected.
    #[error(transparent)]
    Context(#[from] client::ContextError),
    /// The cluster cannot be reached, or has refused the pool.
    #[error(transparent)]
    Cluster(#[from] client::ClientError),
    /// A setting, a name or an initial state is not valid.
    #[error("{0}")]
    Invalid(String),
    /// The executable cannot be read, or is no program for Linux.
    #[error("cannot run {} on the cluster: {}", .0.display(), .1)]
    Executable(PathBuf, String),
    /// The tasks of a pool or of a service fail before they serve actors.
    #[error("{0}")]
    FailedStart(String),
    /// The pool has ended, but an actor has failed meanwhile, or has not finished `stopped` in time.
    #[error("{0}")]
    FailedEnd(String),
    /// The pool or the program has ended.
    #[error("{0}")]
    Ended(String),
    /// The operating system has provided no socket, thread or key.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// The reason for all failures after the end of the owner's [`Program`](crate::Program).
pub(crate) const PROGRAM_ENDED: &str =
    "the `Program` has ended, because it was dropped or the process is exiting";

pub(crate) const STOPPED: &str = "the actor has stopped";

impl Error {
    pub(crate) fn program_ended() -> Self {
        Self::Ended(PROGRAM_ENDED.to_owned())
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
