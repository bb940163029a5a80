//! Containers that clients launch through the agent's API, and their relations to other containers.
//!
//! | kind | parent | sandbox | ends at the latest with |
//! |---|---|---|---|
//! | standalone | none | `containers/<ID>` in the work directory | a reboot |
//! | nested | shares its network, IPC and volumes, and by default its cgroups | `containers/<name>` in the parent's | its parent |
//! | session | shares everything | the parent's | its parent, its client and the agent's process |
//!
//! They start, run and end like the containers of executors, but the agent machine does not know them: their results go to
//! the clients that wait. `launch/relations.rs` connects their supervisors to their parents.
//!
//! | module | contents |
//! |---|---|
//! | `api` | the calls of clients |
//! | `table`, `relative` | all containers, and one of them |
//! | `heritage`, `inherit` | the properties that containers pass on to those in them |
//! | `descriptions` | the limit for the descriptions that the agent retains for each team |
//! | `session` | the user, privileges and variables of sessions |
//! | `directories` | sandboxes within sandboxes |
//! | `retention` | garbage collection of those sandboxes |
//! | `lifecycle`, `recovery` | the steps that are added to the start, end and recovery of containers |
//! | `console`, `streams` | input and output of sessions and terminals |

pub(crate) mod api;
pub(crate) mod console;
pub(super) mod descriptions;
pub(crate) mod directories;
pub(crate) mod error;
pub(super) mod heritage;
pub(crate) mod inherit;
pub(super) mod lifecycle;
pub(crate) mod recovery;
pub(crate) mod relative;
pub(super) mod retention;
mod session;
pub(crate) mod streams;
pub(crate) mod table;
