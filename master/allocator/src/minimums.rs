//! Minimum resources of an offer: those of the master, and the own ones of frameworks.

use std::collections::BTreeMap;

use protocol::{Resources, Role};

use super::FrameworkDemand;
use super::bits::Bits;
use super::config::{AllocatorConfig, Quantities, is_enough};
use super::hierarchical::Hierarchical;
use super::vector::{Names, Vector};

/// Clients of a role with own minimums.
#[derive(Clone, Debug, Default)]
pub(super) struct Minimums(BTreeMap<u32, Vec<Quantities>>);

impl Minimums {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the clients with own minimums for which an offer is large enough or not.
    pub(super) fn split(&self, offer: &Resources) -> (Bits, Bits) {
        let mut accept = Bits::default();
        let mut reject = Bits::default();
        for (client, minimum) in &self.0 {
            let bits = if is_enough(minimum, offer) { &mut accept } else { &mut reject };
            bits.insert(*client);
        }
        (accept, reject)
    }
}

/// Alternative minimums of an offer, without those whose names have no numbers.
#[derive(Debug, Default)]
pub(super) struct MinimumAmounts {
    alternatives: Vec<Vector>,
    /// Thousandths of CPUs that are enough without anything else. They usually decide.
    cpus: u64,
}

impl MinimumAmounts {
    pub(super) fn new(alternatives: &[Quantities], names: &Names) -> Self {
        let alternatives: Vec<Vector> = alternatives.iter().filter_map(|least| least.vector(names)).collect();
        let only_cpus = |least: &Vector| matches!(least.0, [_, 0, 0, 0, 0, 0, 0, 0]).then_some(least.0[0]);
        Self { cpus: alternatives.iter().filter_map(only_cpus).min().unwrap_or(u64::MAX), alternatives }
    }

    /// Returns true if these amounts are enough for an offer. Some names have no amounts, so false is not certain.
    #[inline(always)]
    pub(super) fn is_enough(&self, amounts: &Vector) -> bool {
        amounts.0[0] >= self.cpus || self.meets_any(amounts)
    }

    #[inline(never)]
    fn meets_any(&self, amounts: &Vector) -> bool {
        self.alternatives.iter().any(|least| amounts.contains(least))
    }
}

impl FrameworkDemand {
    /// Returns whether resources are enough for an offer to the framework in a role.
    pub fn is_enough(&self, config: &AllocatorConfig, role: &Role, resources: &Resources) -> bool {
        is_enough(self.minimums.get(role).unwrap_or(&config.min_allocatable), resources)
    }
}

impl Hierarchical {
    /// Updates the minimum of a framework in a role.
    pub(super) fn set_minimum(&mut self, framework: u32, role: u32, client: u32) {
        let name = self.tree.name(role);
        let demand = self.frameworks[framework].demand.as_ref().filter(|demand| demand.roles.contains(name));
        let minimum = demand.and_then(|demand| demand.minimums.get(name));
        let minimums = &mut self.roles[role].minimums.0;
        if minimums.get(&client) == minimum {
            return;
        }
        let before = match minimum {
            Some(minimum) => minimums.insert(client, minimum.clone()),
            None => minimums.remove(&client),
        };
        self.own_minimums += usize::from(minimum.is_some());
        self.own_minimums -= usize::from(before.is_some());
        self.wake_parked = true;
    }
}
