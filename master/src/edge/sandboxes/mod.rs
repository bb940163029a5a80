//! Endpoints for single tasks and their sandboxes. Not in Mesos.
//!
//! | module | content |
//! |---|---|
//! | [`tasks`] | finds and kills tasks |
//! | [`inspection`] | reads files, output and resource usage from agents |
//! | [`container_relay`] | relays calls on containers to agents |

pub(super) mod container_relay;
pub(crate) mod found_tasks;
pub(super) mod inspection;
pub(super) mod tasks;
