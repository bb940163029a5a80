//! Limits of the registry, with units and sources.

/// Unreachable agents in the registry (Mesos: `--registry_max_agent_count`).
pub const MAX_UNREACHABLE_AGENTS: usize = 102_400;
/// Agents that operators marked gone in the registry. As many as Mesos's registry holds.
pub const MAX_GONE_AGENTS: usize = 102_400;
/// Removed frameworks in the registry, whose IDs cannot subscribe again. Not in Mesos.
pub const MAX_REMOVED_FRAMEWORKS: usize = 100_000;
/// Machines in the maintenance schedule. Not in Mesos.
pub const MAX_MACHINES: usize = 10_000;
