//! Limits of the allocator, with units and sources.

/// Offer constraints of a framework. Each is evaluated for every agent. Not in Mesos.
pub const MAX_OFFER_CONSTRAINTS: usize = 1000;
/// Size of the texts in the offer constraints of a framework, in bytes. Not in Mesos.
pub const MAX_OFFER_CONSTRAINT_BYTES: usize = 256 << 10;
/// Memory of the compiled regular expressions in the offer constraints of a framework, in bytes. Not in Mesos.
pub const MAX_OFFER_PATTERN_MEMORY_BYTES: usize = 8 << 20;

/// Maximum number of roles with metrics, and of quotas. Not in Mesos: the number of metrics of a node is limited.
pub(super) const MAX_MEASURED_ROLES: usize = 500;
