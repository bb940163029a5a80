//! Drivers: connect user code, which may run on any thread, with a session that runs on one.
//!
//! A session is a [`Machine`](libactor::Machine) that talks to a master or an agent on behalf of a scheduler or an
//! executor. It runs as an actor behind a [shell](libactor::shell). This module holds the parts that all drivers share:
//!
//! ```text
//!  user code ── call ──► DriverHandle ── queue ──► Calls ──► SessionActor ──► master or agent
//!      ▲                                                          │
//!      └──────────────── EventTarget ◄──── Callbacks ◄────────────┘
//! ```
//!
//! | to | use |
//! |---|---|
//! | accept calls from any thread, know the status, wait for the end | [`DriverHandle`], [`Calls`] |
//! | deliver events to an actor or to callbacks, one at a time | [`EventTarget`], [`Callbacks`], [`Callback`] |
//! | exchange values between a scheduler and an executor | [`TypedMessage`] |
//! | run the session | [`spawn_session`], [`SessionActor`], [`SessionEdge`] |
//! | send the running program to the agents | [`program`] |
//! | give a driver its own thread and node | [`spawn_thread`], [`with_node`] |

mod callbacks;
mod handle;
pub mod program;
mod session;
mod target;
mod typed;

use std::fmt;

pub use callbacks::{Callback, Callbacks};
pub use handle::{Calls, DriverHandle};
pub use session::{SessionActor, SessionEdge, spawn_session, spawn_thread, with_node};
pub use target::{DeliveryThread, EventTarget, notify};
pub use typed::{MAX_MESSAGE_BYTES, TellError, TypedMessage};

/// The state of a driver. Source: Mesos `Status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Status {
    /// The driver has not been started.
    #[doc(alias = "DRIVER_NOT_STARTED")]
    NotStarted,
    /// The driver is subscribed, or tries to subscribe.
    #[doc(alias = "DRIVER_RUNNING")]
    Running,
    /// The user stopped the driver.
    #[doc(alias = "DRIVER_STOPPED")]
    Stopped,
    /// The user aborted the driver, or an error ended it. An executor's driver also aborts after a shutdown.
    #[doc(alias = "DRIVER_ABORTED")]
    Aborted,
}

impl Status {
    /// Returns the name that Mesos prints, such as `DRIVER_RUNNING`.
    pub fn name(self) -> &'static str {
        match self {
            Status::NotStarted => "DRIVER_NOT_STARTED",
            Status::Running => "DRIVER_RUNNING",
            Status::Stopped => "DRIVER_STOPPED",
            Status::Aborted => "DRIVER_ABORTED",
        }
    }

    /// Whether the driver has ended: a final status never changes.
    pub fn is_final(self) -> bool {
        matches!(self, Status::Stopped | Status::Aborted)
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// How a session ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The final status, unless the user has stopped or aborted the driver before.
    pub status: Status,
    /// The error that ended the session. `None` if the user or the peer ended it.
    pub error: Option<String>,
}

impl Outcome {
    /// The outcome of a session that an error ended, or that could not start.
    pub fn aborted(error: impl ToString) -> Self {
        Self { status: Status::Aborted, error: Some(error.to_string()) }
    }
}

/// An event that the driver reports to its session, whose input type converts from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DriverEvent {
    /// The last callback has returned: the next one may run.
    CallbackReturned,
    /// The last callback panicked, or the callback thread has exited. No further callback can run.
    CallbackPanicked {
        /// The message of the panic.
        message: String,
    },
    /// The actor that receives the events has ended, or could not start. No further event can be delivered.
    SubscriberEnded(SubscriberEnd),
    /// The queue of calls was full: at least one call was lost.
    CallsOverflowed,
}

/// Reason why a driver has lost the actor that receives its events.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubscriberEnd {
    /// The actor has stopped by itself or on request.
    #[error("the actor that receives the driver's events has stopped")]
    Stopped,
    /// The actor, its start or the delivery has failed, with this error.
    #[error("{0}")]
    Failed(String),
}

/// Returns a random seed for a session.
///
/// # Panics
/// If the operating system has no randomness: sessions make UUIDs from their seed, and equal seeds give equal UUIDs.
pub fn seed() -> u64 {
    getrandom::u64().expect("the operating system must provide randomness")
}
