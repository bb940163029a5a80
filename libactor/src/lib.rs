//! An actor runtime for programs on one or many hosts, similar to libprocess.
//!
//! ```
//! use std::time::Duration;
//!
//! use libactor::{Node, actor, message};
//!
//! #[message(reply = u64)]
//! struct Add(u64);
//!
//! struct Counter(u64);
//!
//! #[actor]
//! impl Counter {
//!     fn add(&mut self, Add(number): Add) -> u64 {
//!         self.0 += number;
//!         self.0
//!     }
//! }
//!
//! #[libactor::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let node = Node::start().await?;
//!     let counter = node.spawn("counter", Counter(40))?;
//!     let sum = counter.ask(Add(2), Duration::from_secs(5)).await?;
//!     println!("{sum}");
//!     Ok(())
//! }
//! ```
//!
//! A [`Node`] is a listening socket with its actors. An [`ActorRef`] is the typed handle of an actor, with which others
//! [`tell`](ActorRef::tell), [`send`](ActorRef::send), [`ask`](ActorRef::ask) and [`watch`](Context::watch) it, within one
//! process or between several. Handlers can be `async fn`. Beneath a handle is the actor's address, a [`Pid`] (`name@ip:port`).
//! With the feature `http`, actors serve HTTP on the node's port.
//!
//! The [`guide`] explains all of this in five short chapters. `SEMANTICS.md` lists the guarantees, with the tests that check
//! them.
//!
//! # Map
//! | subject | items |
//! |---|---|
//! | nodes | [`Node`], [`NodeConfig`], [`run`] |
//! | messages | [`message`](macro@message), [`Message`], [`Request`] |
//! | actors | [`actor`](macro@actor), [`Context`], [`Reply`], [`StopReason`] |
//! | handles | [`ActorRef`], [`Recipient`], [`ActorGroup`], [`CallError`], [`ActorEvent`] |
//! | supervision | [`Node::supervise`], [`Context::supervise`], [`Backoff`] |
//! | actors without macros | [`Behavior`], [`Install`], [`Receive`], [`Answer`] |
//! | time | [`Clock`], [`Time`] |
//! | HTTP (feature `http`) | [`http`] |
//! | the wire protocol of libprocess (feature `libprocess`) | [`libprocess`] |
//! | encryption and certificates (feature `tls`) | [`security`] |
//! | metrics and logs | [`Metrics`], [`log_to_stderr`] |
//! | observing and dropping messages in tests | [`Filter`] |
//! | all limits | [`limits`] |
//! | simulation of whole clusters (feature `sim`) | `sim` |
//!
//! The node, its connections and the actors of [`Node::spawn_local`] run on one current-thread tokio runtime with a
//! `LocalSet`, which [`main`](macro@main) and [`run`] provide. Other actors run on the worker threads of the node, if it has
//! some. No actix `System` or `Arbiter` is needed.
//!
//! # Relation to actix
//! Every actor implements actix's `Actor`, and uses its futures and timers. libactor replaces actix's context,
//! mailboxes, addresses, threads and supervisor with its own. The README has the details.

#![warn(missing_docs)]
#![cfg_attr(
    not(all(feature = "libprocess", feature = "tls")),
    allow(dead_code, reason = "only the optional transports use some of the state of a node")
)]

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

// The attributes name this crate.
extern crate self as libactor;

mod actor;
mod advice;
mod attributes;
mod clock;
#[doc(hidden)]
pub mod detect;
mod entropy;
mod error;
mod filter;
mod formats;
pub mod guide;
mod handle;
#[cfg(feature = "http")]
pub mod http;
#[cfg(not(feature = "http"))]
#[path = "http/disabled.rs"]
mod http;
mod identity;
mod incident;
pub mod limits;
mod links;
mod log;
#[doc(hidden)]
pub mod login;
#[doc(hidden)]
pub mod machine;
mod message;
mod metrics;
mod net;
mod node;
#[doc(hidden)]
pub mod panics;
mod pending;
mod pid;
#[doc(hidden)]
pub mod pipe;
#[cfg(feature = "encryption")]
#[doc(hidden)]
pub mod publish;
mod rate_limiter;
mod readiness;
mod runtime;
pub mod security;
#[doc(hidden)]
pub mod shell;
#[cfg(feature = "sim")]
pub mod sim;
mod supervise;
#[doc(hidden)]
pub mod sync;
mod system;
#[doc(hidden)]
pub mod task;
mod time;
mod timing;
#[doc(hidden)]
pub mod turns;
mod view;

/// Used by the code that the attributes generate.
#[doc(hidden)]
pub mod __private {
    pub use crate::actor::kind::{HandleMessage, HandleRequest, HandlerOutcome, Kind};
    pub use crate::actor::stepped::MessageVisitor;
    pub use crate::runtime::run_test;
}

pub use {actix, serde};

pub use actor::activity::ActorActivity;
pub use actor::{Answer, Behavior, Context, Handles, Install, Receive, Reply, StopReason, TimerHandle};
pub use attributes::{actor, main, message, test};
pub use clock::{Clock, Sleep};
pub use error::{BindError, SpawnError};
pub use filter::{Delivery, Filter, Verdict};
pub use futures_util::future::{join_all, try_join_all};
pub use handle::{ActorEvent, ActorGroup, ActorRef, ActorWatch, CallError, Recipient};
#[cfg(feature = "libprocess")]
pub use http::libprocess;
#[cfg(feature = "http")]
pub use http::{HttpBody, HttpRequest, HttpResponse};
pub use identity::{Identity, VerifiedIdentity, VerifiedNode};
pub use log::log_to_stderr;
pub use message::{Message, Request, message_name};
pub use metrics::{Counter, Gauge, Metrics};
pub use node::{EnvironmentError, Node, NodeConfig};
pub use pid::{MAX_NAME_BYTES, ParsePidError, Pid, valid_name};
pub use readiness::Readiness;
pub use runtime::{run, termination_signal};
pub use supervise::Backoff;
pub use time::Time;
pub use tokio::time::{sleep, timeout};

// Only Meseta's daemons, drivers and pools need the rest. It can change in any version.
#[doc(hidden)]
pub use {
    actor::{ActorFeed, Flush, LocalAddress, LocalSendError, Me, NotHandled, OnExited, Stateless},
    advice::Advice,
    entropy::entropy,
    error::{AskError, SendError},
    formats::formats,
    handle::placement,
    libactor_codec as codec,
    libactor_codec::message_size,
    machine::{Machine, Random},
    message::{Rejection, RequestOf},
    net::Dialer,
    node::{LogLevelError, RefusedPeer},
    pending::{PendingRequests, RequestError, RequestId},
    rate_limiter::RateLimiter,
    shell::{Accept, Edge, ShellHandle},
    time::Timers,
    timing::Timing,
    view::{FeedError, Feeder, View},
};
