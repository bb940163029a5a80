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
//!     let sum = node.ask(&counter, Add(2), Duration::from_secs(5)).await?;
//!     println!("{sum}");
//!     Ok(())
//! }
//! ```
//!
//! A [`Node`] is a listening socket with its actors, and a [`Pid`] (`name@ip:port`) is the address of an actor. Actors
//! [`tell`](Context::tell), [`send`](Context::send) and [`ask`](Context::ask) one another with the same calls within one
//! process or between several. They [`link`](Context::link) to one another, and get one `exited` when the other is gone.
//! With the feature `http`, they serve HTTP on the node's port.
//!
//! The [`guide`] explains all of this in five short chapters. `SEMANTICS.md` lists the guarantees, with the tests that check
//! them.
//!
//! # Map
//! | subject | items |
//! |---|---|
//! | nodes: sockets, actors, sending | [`Node`], [`NodeConfig`], [`run`] |
//! | addresses | [`Pid`] |
//! | messages | [`message`](macro@message), [`Message`], [`Request`], [`message_name`] |
//! | actors | [`actor`](macro@actor), [`Behavior`], [`Context`], [`Reply`] |
//! | actors without macros | [`Receive`], [`Answer`], [`OnExited`], [`Install`], [`Me`] |
//! | messages from another transport | [`ActorFeed`] |
//! | state machines | [`machine`], [`shell`] |
//! | access to a machine from other tasks | [`Feeder`], [`View`], [`PendingRequests`] |
//! | leader detection | [`detect`] |
//! | values that many nodes follow (feature `tls`) | [`publish`] |
//! | supervision | [`Node::supervise`], [`Context::supervise`], [`Node::supervise_in_place`], [`Backoff`] |
//! | groups of actors | [`ActorGroup`] |
//! | time and randomness | [`Clock`], [`Time`], [`Timers`], [`RateLimiter`]; [`Random`], [`entropy`](entropy()) |
//! | HTTP (feature `http`) | [`http`] |
//! | the wire protocol of libprocess (feature `libprocess`) | [`libprocess`] |
//! | encryption, certificates and tokens (feature `tls`) | [`security`], [`login`] |
//! | names of the program's settings in errors | [`Advice`] |
//! | metrics and logs | [`Metrics`], [`Timing`], [`log_to_stderr`] |
//! | observing and dropping messages in tests | [`Filter`] |
//! | tasks beside actors | [`task`] |
//! | all limits | [`limits`] |
//! | simulation of whole clusters (feature `sim`) | `sim` |
//!
//! The node, its connections and the actors of [`Node::spawn_with`] run on one current-thread tokio runtime with a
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
pub mod detect;
mod entropy;
mod error;
mod filter;
mod formats;
mod group;
pub mod guide;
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
pub mod login;
pub mod machine;
mod message;
mod metrics;
mod net;
mod node;
pub mod panics;
mod pending;
mod pid;
pub mod pipe;
#[cfg(feature = "tls")]
pub mod publish;
mod rate_limiter;
mod readiness;
mod runtime;
pub mod security;
pub mod shell;
#[cfg(feature = "sim")]
pub mod sim;
mod supervise;
pub mod sync;
mod system;
pub mod task;
mod time;
mod timing;
pub mod turns;
mod view;

/// Used by the code that the attributes generate.
#[doc(hidden)]
pub mod __private {
    pub use crate::actor::kind::{HandleMessage, HandleRequest, Kind};
    pub use crate::runtime::run_test;
}

pub use {actix, serde};

pub use actor::{ActorFeed, LocalAddress, LocalSendError, NotHandled, Stateless};
pub use actor::{Answer, Behavior, Context, Install, Me, OnExited, Receive, Reply, TimerHandle};
pub use actor::{Flush, Handles};
pub use advice::Advice;
pub use attributes::{actor, main, message, test};
pub use clock::{Clock, Sleep};
pub use codec::message_size;
pub use entropy::entropy;
pub use error::{AskError, BindError, SendError, SpawnError};
pub use filter::{Delivery, Filter, Verdict};
pub use formats::formats;
pub use group::ActorGroup;
#[cfg(feature = "libprocess")]
pub use http::libprocess;
#[cfg(feature = "http")]
pub use http::{HttpBody, HttpRequest, HttpResponse};
pub use identity::{Identity, VerifiedIdentity, VerifiedNode};
pub use libactor_codec as codec;
pub use log::log_to_stderr;
pub use machine::{Machine, Random};
pub use message::{Message, Rejection, Request, RequestOf, message_name};
pub use metrics::{Counter, Gauge, Metrics};
pub use net::Dialer;
pub use node::{EnvironmentError, InPlace, LogLevelError, Node, NodeConfig};
pub use pending::{PendingRequests, RequestError, RequestId};
pub use pid::{MAX_NAME_BYTES, ParsePidError, Pid, valid_name};
pub use rate_limiter::RateLimiter;
pub use readiness::Readiness;
pub use runtime::{run, termination_signal};
pub use shell::{Accept, Edge, ShellHandle};
pub use supervise::{Backoff, supervise};
pub use time::{Time, Timers};
pub use timing::Timing;
pub use view::{FeedError, Feeder, View};
