//! Interfaces for custom allocators and sorters. `examples/custom-allocator/src/main.rs` implements both.

use std::fmt::Debug;

use super::{Allocator, AllocatorConfig};

/// Creates the allocator of each term of a master.
pub trait AllocatorFactory: Debug + Sync {
    /// Returns the name for `--allocator`.
    fn name(&self) -> &str;
    /// Creates an allocator without agents and frameworks. `seed` is its only source of randomness.
    fn create(&self, config: AllocatorConfig, seed: u64) -> Box<dyn Allocator>;
}

/// A custom order of roles, or of the frameworks in a role.
pub trait SortOrder: Debug + Sync {
    /// Returns the name for `--role_sorter` and `--framework_sorter`.
    fn name(&self) -> &str;
    /// Returns the sort key of a client. Among clients with the same priority, the lowest key is offered resources first.
    /// Clients with equal keys are sorted by their shares.
    ///
    /// The key must depend only on the argument: it is computed again only when that changes.
    fn key(&self, client: &SortedClient<'_>) -> u32;
}

/// A role or a framework, as a [`SortOrder`] sees it.
#[derive(Clone, Copy, Debug)]
pub struct SortedClient<'a> {
    /// The name of the role, or the ID of the framework. `.` stands for the frameworks of a role among its child roles.
    pub name: &'a str,
    /// The dominant share divided by the weight, in millionths of the cluster.
    pub share: u64,
    /// The weight in thousandths.
    pub weight: u64,
    /// Number of offers that the client has received from this master.
    pub offers: u64,
}

impl PartialEq for dyn AllocatorFactory {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl Eq for dyn AllocatorFactory {}

impl PartialEq for dyn SortOrder {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl Eq for dyn SortOrder {}
