//! Tasks: launching, killing, and draining them from the agent.

mod delivery;
mod drain;
mod kill;
mod launch;

pub(in crate::core) use delivery::launch_event;
pub(in crate::core) use launch::ExecutorLaunch;
