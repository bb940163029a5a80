//! The master of Meseta.
//!
//! | module | content |
//! |---|---|
//! | [`core`] | the master machine, which makes all decisions, with the allocator |
//! | [`registry`] | the durable state of a cluster |
//! | [`replication`] | replicates the registry among several masters, by Raft |
//! | [`disk`] | persistent state of a replica |
//! | `edge` | HTTP APIs, undelivered messages, metrics |
//! | [`group`] | a master process: replica, machine and edges on a node |

pub mod core;
pub mod disk;
mod edge;
pub mod group;
pub mod registry;
pub mod replication;
mod shell;

pub use edge::undelivered;

pub use edge::hooks::Hook;
pub use edge::mirror::SharedMap;
#[doc(hidden)]
pub use edge::operator::fuzzing::operator_request;
pub use edge::snapshot::{AgentView, ExecutorView, FrameworkView, Snapshot, TaskView};
pub use edge::web::{BrowserSessions, WebFile, WebSettings};
pub use group::{GroupHandle, MasterStart, Start, TerminationReason, start};
pub use shell::NAME;
