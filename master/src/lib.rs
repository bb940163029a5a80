//! The master of Meseta.
//!
//! | module | content |
//! |---|---|
//! | [`core`] | the master machine, which makes all decisions |
//! | `edge` | HTTP APIs, undelivered messages, metrics |
//! | [`group`] | a master process: replica, machine and edges on a node |
//!
//! The crate [`allocator`] decides who is offered which resources. The crate [`registry`] has the durable state of a cluster,
//! and replicates it among the masters.

pub mod core;
mod edge;
mod formats;
pub mod group;
mod shell;

pub use edge::admin::diagnosis::{DIAGNOSIS_ACTOR, Diagnose, DiagnosisTopic};
pub use edge::undelivered;
pub use formats::formats;

pub use edge::NAME;
pub use edge::admin::secret_values::{SecretUsers, SecretUsersFuture};
pub use edge::admin::secrets::describe_secret;
pub use edge::admin::tokens::describe as describe_token;
pub use edge::hook::{Hook, HookError};
#[doc(hidden)]
pub use edge::operator::fuzzing::operator_request;
pub use edge::own_api::openapi;
pub use edge::responses::InvalidCall;
pub use edge::scheduler::rate_limits::{InvalidRateLimits, RateLimits};
pub use edge::snapshot::{AgentView, ExecutorView, FrameworkView, Snapshot, TaskView};
pub use edge::web::{BrowserSessions, WebFile, WebSettings};
pub use group::{GroupHandle, MasterStart, Start, TerminationReason, start};
