//! The errors of this crate. Their `Debug` form is their text, because that is what a failed `main` prints.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Reason why a call has no reply. The first text of a variant describes the actor.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum CallError {
    /// The actor's task, or the connection to it, was lost after the request was sent.
    #[error("{0} was lost with its task or its connection; the request may have been handled")]
    Lost(String),
    /// The time limit has passed after the request was sent.
    #[error("{0} did not reply in time; the request may have been handled")]
    TimedOut(String),
    /// The actor has panicked, has stopped, or has dropped its `Reply`.
    #[error("{0} has panicked, stopped or dropped its reply; the request may have been handled")]
    NoReply(String),
    /// The reply is too large, or cannot be serialized.
    #[error("{0} has handled the request, but its reply cannot be sent: {1}")]
    InvalidReply(String, String),
    /// The time limit has passed while the request waited in this process.
    #[error("the request to {0} was not sent in time, because {1}")]
    NotSent(String, String),
    /// The actor has ended, and does not start again.
    #[error("the message to {0} was not handled, because {1}")]
    Ended(String, String),
    /// Too many messages wait for the actor.
    #[error(
        "the message to {0} was not sent, because too many wait already; use `send` or `ask`, which wait for room"
    )]
    Full(String),
    /// The message is too large, or cannot be serialized.
    #[error("the message to {0} was not handled, because {1}")]
    InvalidMessage(String, String),
    /// A connection has broken, and the actor continues without some messages of `tell` or `send`.
    #[error("a broken connection may have lost earlier messages to {0}; the request may have been handled")]
    Gap(String),
    /// A call to a group has not reached one actor, but may have reached others.
    #[error("{0}; other actors of the group may have handled it")]
    Partial(Box<CallError>),
}

impl CallError {
    /// Reports whether the actor may have handled the request. If not, it is safe to repeat any request.
    pub fn may_have_been_handled(&self) -> bool {
        match self {
            Self::Lost(_)
            | Self::TimedOut(_)
            | Self::NoReply(_)
            | Self::InvalidReply(..)
            | Self::Gap(_)
            | Self::Partial(_) => true,
            Self::NotSent(..) | Self::Ended(..) | Self::Full(_) | Self::InvalidMessage(..) => false,
        }
    }
}

/// Reason why a program, a pool or an actor cannot be started or changed.
#[derive(thiserror::Error)]
pub enum Error {
    /// A call has no reply.
    #[error(transparent)]
    Call(#[from] CallError),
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
    /// The tasks of a pool fail before they serve actors.
    #[error("{0}")]
    FailedStart(String),
    /// The pool or the program has ended.
    #[error("{0}")]
    Ended(String),
    /// The operating system has provided no socket, thread or key.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// The reason for all failures after the end of the owner's [`Program`](crate::Program).
pub(crate) const PROGRAM_ENDED: &str =
    "the `Program` has ended; keep it in a variable while you use its pools";

pub(crate) const STOPPED: &str = "the actor has stopped";

impl Error {
    pub(crate) fn program_ended() -> Self {
        Self::Ended(PROGRAM_ENDED.to_owned())
    }
}

impl fmt::Debug for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
