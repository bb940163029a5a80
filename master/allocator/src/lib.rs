//! The allocator decides which framework is offered which resources.
//!
//! It is notified of frameworks, agents, and every change of their resources. A grant counts as allocated until it is
//! recovered. The allocator has no notion of offers, tasks or connections.

mod agent;
mod allocations;
mod bits;
mod check;
mod claims;
mod config;
mod constraints;
mod cycle;
mod exclusions;
mod filters;
pub mod hashed_map;
mod hierarchical;
pub mod limits;
mod metrics;
mod minimums;
mod plugins;
mod queue;
mod quota;
mod quota_use;
pub mod remainder;
mod role_tree;
mod share;
mod slots;
mod sort_key;
mod sorter;
mod special;
mod special_kinds;
mod vector;
mod withheld;

#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use libactor::Time;
use protocol::{AgentId, AgentInfo, FrameworkId, Resources, Role};

use protocol::Quota;

pub use config::{AllocatorConfig, MAX_REFUSE, PlacementPolicy, Quantities, SorterKind};
pub use constraints::{CompiledConstraints, RegexLimits};
pub use hierarchical::Hierarchical;
pub use plugins::{AllocatorFactory, SortOrder, SortedClient};
pub use special_kinds::SpecialResources;

/// A framework's demand for offers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FrameworkDemand {
    /// Roles that the framework is subscribed to.
    pub roles: BTreeSet<Role>,
    /// Subscribed roles for which the framework wants no offers.
    pub suppressed: BTreeSet<Role>,
    /// Whether the framework has the GPU_RESOURCES capability.
    pub gpus: bool,
    /// The special resources for which the framework has the capabilities.
    pub special: SpecialResources,
    /// Whether the framework is connected. An inactive framework gets no offers.
    pub active: bool,
    /// Priority among the frameworks of a role. The highest is first, whatever its share.
    pub priority: i32,
    /// The agents from which the framework wants offers.
    pub constraints: Arc<CompiledConstraints>,
    /// Whether the framework has the REGION_AWARE capability.
    pub region_aware: bool,
    /// Minimum resources of an offer for a role, instead of [`AllocatorConfig::min_allocatable`].
    pub minimums: BTreeMap<Role, Vec<Quantities>>,
}

/// Resources to offer to a framework.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub framework_id: FrameworkId,
    pub role: Role,
    pub agent_id: AgentId,
    pub resources: Resources,
}

/// Why resources of an agent are not offered to a framework.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Withheld {
    Inactive,
    /// The framework suppressed the role, or is not subscribed to it.
    Suppressed,
    /// The framework declined a superset of these resources.
    Filtered {
        /// Expiry of the filter.
        until: Time,
    },
    /// The agent has GPUs, and the framework lacks the GPU_RESOURCES capability.
    NeedsGpuCapability,
    /// The agent is in another region, and the framework lacks the REGION_AWARE capability.
    OtherRegion,
    /// The agent does not meet the offer constraints of the framework.
    Excluded,
    AgentInactive,
    /// The free resources are not enough for an offer.
    TooLittle,
    /// The role or an ancestor has reached the limit of its quota.
    RoleLimit(Role),
    /// The resources are kept free for roles whose guarantees are not met.
    Guarantees(Vec<Role>),
    /// Other frameworks have lower shares.
    NotItsTurn,
}

/// The interface of an allocator.
pub trait Allocator: Send + std::fmt::Debug {
    /// Adds a framework with its current allocations, by agent and role.
    fn add_framework(
        &mut self,
        framework_id: &FrameworkId,
        demand: FrameworkDemand,
        used: &BTreeMap<(AgentId, Role), Resources>,
    );
    /// Updates roles, suppressed roles, capabilities or connection. An inactive framework loses its filters.
    fn update_framework(&mut self, framework_id: &FrameworkId, demand: FrameworkDemand);
    /// Removes a framework and releases its allocations.
    fn remove_framework(&mut self, framework_id: &FrameworkId);
    /// Adds an agent with its current allocations. They may belong to frameworks that are not added yet.
    fn add_agent(
        &mut self,
        agent_id: &AgentId,
        total: Resources,
        used: &BTreeMap<(FrameworkId, Role), Resources>,
    );
    /// Sets the total resources of an agent.
    fn update_agent(&mut self, agent_id: &AgentId, total: Resources);
    /// Sets the amount of an agent's free GPUs that must not be granted, because it is the rest of shared devices.
    fn withhold_gpus(&mut self, agent_id: &AgentId, amount: protocol::Scalar);
    /// Sets the properties of an agent that offer constraints refer to. The resources in `info` are ignored.
    fn describe_agent(&mut self, agent_id: &AgentId, info: Arc<AgentInfo>);
    /// Replaces resources of an agent by others with the same amounts. `owner` has them allocated; without one, they are free.
    fn convert(
        &mut self,
        agent_id: &AgentId,
        owner: Option<(&FrameworkId, &Role)>,
        from: &Resources,
        to: &Resources,
    );
    /// Adds copies of shared volumes to an allocation that has them already. Each copy is recovered by itself.
    fn add_copies(
        &mut self,
        framework_id: &FrameworkId,
        role: &Role,
        agent_id: &AgentId,
        volumes: &Resources,
    );
    /// An inactive agent is not offered.
    fn set_agent_active(&mut self, agent_id: &AgentId, active: bool);
    fn remove_agent(&mut self, agent_id: &AgentId);
    /// Releases resources that were granted. `refuse` is present if the framework has declined them. Unless it is zero, it adds
    /// a filter of this duration.
    fn recover(
        &mut self,
        now: Time,
        framework_id: &FrameworkId,
        role: &Role,
        agent_id: &AgentId,
        resources: &Resources,
        refuse: Option<Duration>,
    );
    /// Stops offers for these roles; empty: for all.
    fn suppress(&mut self, framework_id: &FrameworkId, roles: &BTreeSet<Role>);
    /// Resumes offers for these roles and removes their filters; empty: for all.
    fn revive(&mut self, framework_id: &FrameworkId, roles: &BTreeSet<Role>);
    /// Sets the weights of roles, in thousandths. The default weight is 1000.
    fn set_weights(&mut self, weights: &BTreeMap<Role, u64>);
    /// Sets the quotas of all roles.
    fn set_quotas(&mut self, quotas: &BTreeMap<Role, Quota>);
    /// Whether quotas can contain a resource with this name. Allocators may support a limited number of names.
    fn supports_quota_of(&self, resource: &str) -> bool;
    /// Returns the resources to offer now. They count as allocated from now on. `due` is when they should have been
    /// offered, for measurements.
    fn allocate(&mut self, now: Time, due: Time) -> Vec<Grant>;
    /// Returns the time that the last call of [`Allocator::allocate`] has taken. The master measures it for every allocator.
    fn last_run(&self) -> Duration {
        Duration::ZERO
    }
    /// Explains for each agent why its free resources are not offered to a framework in a role. An offer must contain
    /// the `needed` resources.
    fn withheld_on(
        &self,
        now: Time,
        framework_id: &FrameworkId,
        role: &Role,
        needed: &Resources,
        agent_ids: &[&AgentId],
    ) -> Vec<Withheld>;
    /// Restricts the grants of a framework in a role to these resources, for a gang. They are granted once, in parts if
    /// need be, even if it suppresses or filters offers. `None` ends the restriction.
    fn set_claims(
        &mut self,
        framework_id: &FrameworkId,
        role: &Role,
        claims: Option<BTreeMap<AgentId, Resources>>,
    );
    /// Allocates free resources that the master has chosen for a planning framework. They are recovered like any grant.
    fn assign(&mut self, grant: &Grant);
    /// Whether constraints, region and capabilities of a framework allow offers of an agent.
    fn admits(&self, framework_id: &FrameworkId, role: &Role, agent_id: &AgentId) -> bool;
    /// Returns why quotas deny a role `more` resources, even after other roles have `released` some.
    fn denied_by_quotas(&self, role: &Role, more: &Resources, released: &Resources) -> Option<Withheld>;
    /// Whether another framework could be offered the resources of a grant if they were recovered.
    fn is_contested(&self, grant: &Grant) -> bool;
    /// Returns metrics by their names below `allocator/mesos/`, in millionths of their units.
    fn gauges(&self) -> Vec<(String, u64)>;
    /// Returns the allocations on an agent, by framework and role.
    fn allocated(&self, agent_id: &AgentId) -> BTreeMap<(FrameworkId, Role), Resources>;
    /// Panics if an invariant is violated, for example allocations that exceed an agent's total.
    fn check(&self);
}
