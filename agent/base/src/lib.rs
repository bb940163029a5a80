//! What the agent shares with its containerizer. The agent needs only this crate, so a test cluster compiles no real
//! containerizer.
//!
//! | module | contents |
//! |---|---|
//! | [`interface`] | the calls of the agent on a containerizer, and the events that it reports |
//! | [`plan`] | plain values: the requested container, the steps of its launch, and its resource usage |
//! | [`output`], [`reading`] | the stored output of containers, and the rights with which clients read sandboxes |
//! | [`sandbox_gc`] | removes the sandboxes of completed runs |
//! | [`disk_ledger`] | finds the team that must pay when the disk runs out |
//! | [`volume_transfer`] | exports and imports persistent volumes |
//! | [`archive`], [`sparse`] | compressed archives, and files with holes in them |
//! | [`host`] | access to the operating system |
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests create their own files"))]

pub mod archive;
pub mod disk_ledger;
pub mod host;
pub mod interface;
pub mod output;
pub mod plan;
pub mod reading;
pub mod sandbox_gc;
pub mod sparse;
#[cfg(test)]
mod sparse_example;
pub mod volume_transfer;
