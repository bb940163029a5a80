//! Benchmarks of masters and their replicated registry: B4, B5, B5b, B10, B10b, B20.

pub(crate) mod commits;
pub(crate) mod disk_writes;
pub(crate) mod failover;
pub(crate) mod mesos_fleet;
mod processes;
pub(crate) mod registration;

/// Capacity of the channel for disk events.
const DISK_EVENTS: usize = 1024;
