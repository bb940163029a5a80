//! Settings of the allocator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::resources::Value;
use protocol::{Resources, Role, Scalar};

use super::constraints::RegexLimits;
use super::plugins::SortOrder;
use super::vector::{Names, Vector};

/// Maximum duration of a filter. Source: Mesos (365 days).
pub const MAX_REFUSE: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Settings of the allocator. The defaults are those of Mesos.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllocatorConfig {
    /// Resources are offered only if they contain at least one of these; empty: everything is offered.
    pub min_allocatable: Vec<Quantities>,
    /// Whether agents with GPUs are offered only to frameworks with the GPU_RESOURCES capability.
    pub filter_gpu_resources: bool,
    /// Names of resources that do not count towards shares.
    pub fair_sharing_excluded_resource_names: BTreeSet<String>,
    /// The region of the master. Agents in other regions are offered only to frameworks with the REGION_AWARE capability.
    pub region: Option<String>,
    /// The order of the roles, at each level of their tree.
    pub role_sorter: SorterKind,
    /// The order of the frameworks in a role.
    pub framework_sorter: SorterKind,
    /// Limits for the regular expressions in offer constraints.
    pub regex_limits: RegexLimits,
    /// Priorities of roles among their siblings (`--priorities`). The highest is first, whatever its share. Others have 0.
    pub priorities: BTreeMap<Role, i32>,
    /// The order of the agents (`--placement`). Absent: random.
    pub placement: Option<PlacementPolicy>,
}

/// A way to decide who is offered resources first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SorterKind {
    /// Weighted dominant resource fairness: the lowest share is first.
    #[default]
    Drf,
    /// A random order for each agent. Larger weights tend to come first.
    Random,
    /// An order that is compiled into the program.
    Custom(&'static dyn SortOrder),
}

/// A preference among agents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlacementPolicy {
    /// The fullest agents come first, so that others stay free for large tasks.
    Pack,
    /// The emptiest agents come first, so that the loss of one affects few tasks.
    Spread,
}

impl PlacementPolicy {
    /// Returns the policy with the name `pack` or `spread`.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "pack" => Some(Self::Pack),
            "spread" => Some(Self::Spread),
            _ => None,
        }
    }

    /// Returns the sort key of an agent with these free resources. GPUs matter most, then CPUs, then memory.
    pub fn key(self, free: &Resources) -> [u64; 3] {
        self.key_of(Self::amounts(free))
    }

    /// Returns the GPUs, CPUs and memory in resources, in thousandths.
    pub fn amounts(free: &Resources) -> [u64; 3] {
        let mut amounts = [0; 3];
        for resource in free {
            match (&*resource.name, &resource.value) {
                ("gpus", Value::Scalar(amount)) => amounts[0] += amount.millis(),
                ("cpus", Value::Scalar(amount)) => amounts[1] += amount.millis(),
                ("mem", Value::Scalar(amount)) => amounts[2] += amount.millis(),
                _ => {}
            }
        }
        amounts
    }

    /// Returns the key for these [amounts](Self::amounts).
    pub fn key_of(self, amounts: [u64; 3]) -> [u64; 3] {
        match self {
            Self::Pack => amounts,
            Self::Spread => amounts.map(|amount| u64::MAX - amount),
        }
    }
}

impl Default for AllocatorConfig {
    fn default() -> Self {
        Self {
            min_allocatable: vec![
                Quantities::from([("cpus", Scalar::from_millis(10))]),
                Quantities::from([("mem", Scalar::from_units(32))]),
            ],
            filter_gpu_resources: true,
            fair_sharing_excluded_resource_names: BTreeSet::new(),
            region: None,
            priorities: BTreeMap::new(),
            placement: None,
            regex_limits: RegexLimits::default(),
            role_sorter: SorterKind::default(),
            framework_sorter: SorterKind::default(),
        }
    }
}

impl AllocatorConfig {
    /// Whether a framework is always offered resources before another one. Each is given as its role and its priority in it.
    pub fn outranks(&self, one: (&Role, i32), other: (&Role, i32)) -> bool {
        if one.0 == other.0 {
            return one.1 > other.1;
        }
        // Two roles compete where their paths in the tree separate.
        let priority = |role: &Role, rival: &Role| {
            let path = role.with_ancestors();
            let branch = path.take_while(|ancestor| !rival.is_in(ancestor)).last();
            branch.and_then(|branch| self.priorities.get(&branch).copied()).unwrap_or(0)
        };
        priority(one.0, other.0) > priority(other.0, one.0)
    }

    /// Returns whether the resources are enough for an offer to frameworks without own minimums.
    pub(super) fn is_whole_allocatable(&self, resources: &Resources) -> bool {
        is_enough(&self.min_allocatable, resources)
    }
}

/// Amounts by resource name, summed over all reservations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quantities(Vec<(String, Scalar)>);

impl<const N: usize> From<[(&str, Scalar); N]> for Quantities {
    fn from(amounts: [(&str, Scalar); N]) -> Self {
        Self(amounts.into_iter().map(|(name, amount)| (name.into(), amount)).collect())
    }
}

impl FromIterator<(String, Scalar)> for Quantities {
    fn from_iter<I: IntoIterator<Item = (String, Scalar)>>(amounts: I) -> Self {
        Self(amounts.into_iter().collect())
    }
}

impl Quantities {
    /// Returns the amounts as a vector, if all of their names have numbers.
    pub(super) fn vector(&self, names: &Names) -> Option<Vector> {
        let mut vector = Vector::default();
        for (name, least) in &self.0 {
            let amount = &mut vector.0[names.number(name)?];
            *amount = least.millis().max(*amount);
        }
        Some(vector)
    }

    /// Returns whether a vector contains these amounts. Names without a number do not count.
    pub(super) fn is_within_vector(&self, vector: &Vector, names: &Names) -> bool {
        self.0
            .iter()
            .all(|(name, least)| names.number(name).is_none_or(|number| vector.0[number] >= least.millis()))
    }

    /// Returns whether resources contain these amounts.
    pub(super) fn is_within(&self, resources: &Resources) -> bool {
        self.0.iter().all(|(name, least)| resources.scalar(name) >= *least)
    }
}

/// Returns whether resources have the amounts of at least one alternative. Without alternatives, any resources are
/// enough.
pub(super) fn is_enough(alternatives: &[Quantities], resources: &Resources) -> bool {
    let mut all = alternatives.iter();
    !resources.is_empty() && (alternatives.is_empty() || all.any(|least| least.is_within(resources)))
}
