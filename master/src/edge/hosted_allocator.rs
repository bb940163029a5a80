//! Hosts the allocator: measures its runs, and contains the panics of custom allocators and sorters. The built-in allocator
//! receives the same calls and grants as a custom one, so it can take over at any time.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use libactor::Time;
use protocol::{AgentId, AgentInfo, FrameworkId, Resources, Role};

use super::metrics::allocation_meter::AllocationMeter;
use crate::core::MasterConfig;
use allocator::{Allocator, FrameworkDemand, Grant, Hierarchical, SorterKind, Withheld};
use registry::Quota;

/// Creates the allocator of a term.
pub(crate) fn create(config: &MasterConfig, seed: u64, meter: AllocationMeter) -> Box<dyn Allocator> {
    let mut plain = config.allocator();
    let mut has_plugins = config.allocator_factory.is_some();
    for sorter in [&mut plain.role_sorter, &mut plain.framework_sorter] {
        if matches!(sorter, SorterKind::Custom(_)) {
            *sorter = SorterKind::Drf;
            has_plugins = true;
        }
    }
    let built_in = Hierarchical::new(plain, seed);
    let failed = Cell::new(false);
    if !has_plugins {
        return Box::new(HostedAllocator { custom: None, built_in, failed, meter });
    }
    if cfg!(panic = "abort") {
        tracing::warn!(
            "a panic of the custom allocator or sorter would end this master; build it with panic = \"unwind\""
        );
    }
    let custom = guard(&failed, || match config.allocator_factory {
        Some(factory) => factory.create(config.allocator(), seed),
        None => Box::new(Hierarchical::new(config.allocator(), seed)),
    });
    Box::new(HostedAllocator { custom, built_in, failed, meter })
}

#[derive(Debug)]
struct HostedAllocator {
    custom: Option<Box<dyn Allocator>>,
    built_in: Hierarchical,
    /// Whether the custom allocator has panicked. Its state may be inconsistent then, and it is not called again.
    failed: Cell<bool>,
    meter: AllocationMeter,
}

/// Returns the result of custom code, unless that panics now or has done so before.
fn guard<T>(failed: &Cell<bool>, call: impl FnOnce() -> T) -> Option<T> {
    let result = (!failed.get()).then(|| libactor::panics::contain(call))?;
    if result.is_err() {
        failed.set(true);
        tracing::error!(
            "the custom allocator or sorter has panicked; the built-in one replaces it for this term"
        );
    }
    result.ok()
}

/// Implements methods that change both allocators.
macro_rules! change_both {
    ($($method:ident($($name:ident: $kind:ty),*);)*) => {$(
        fn $method(&mut self, $($name: $kind),*) {
            if let Some(custom) = &mut self.custom {
                guard(&self.failed, || custom.$method($(<$kind>::clone(&$name)),*));
            }
            self.built_in.$method($($name),*);
        }
    )*};
}

/// Implements methods that query the allocator in charge.
macro_rules! query_current {
    ($($method:ident($($name:ident: $kind:ty),*) -> $result:ty;)*) => {$(
        fn $method(&self, $($name: $kind),*) -> $result {
            let answer = self.custom.as_ref().and_then(|custom| guard(&self.failed, || custom.$method($($name),*)));
            answer.unwrap_or_else(|| self.built_in.$method($($name),*))
        }
    )*};
}

impl Allocator for HostedAllocator {
    fn allocate(&mut self, now: Time, due: Time) -> Vec<Grant> {
        let grants = self.meter.measure(due, || {
            self.custom
                .as_mut()
                .and_then(|custom| guard(&self.failed, || custom.allocate(now, due)))
                .inspect(|grants| self.built_in.adopt(now, grants))
                .unwrap_or_else(|| self.built_in.allocate(now, due))
        });
        if self.meter.take_due_update(now) {
            self.meter.publish(self.gauges());
        }
        grants
    }

    fn last_run(&self) -> Duration {
        self.meter.last_run()
    }

    change_both! {
        add_framework(id: &FrameworkId, demand: FrameworkDemand, used: &BTreeMap<(AgentId, Role), Resources>);
        update_framework(id: &FrameworkId, demand: FrameworkDemand);
        remove_framework(id: &FrameworkId);
        add_agent(id: &AgentId, total: Resources, used: &BTreeMap<(FrameworkId, Role), Resources>);
        update_agent(id: &AgentId, total: Resources);
        withhold_gpus(id: &AgentId, amount: protocol::Scalar);
        describe_agent(id: &AgentId, info: Arc<AgentInfo>);
        convert(id: &AgentId, owner: Option<(&FrameworkId, &Role)>, from: &Resources, to: &Resources);
        add_copies(id: &FrameworkId, role: &Role, agent: &AgentId, volumes: &Resources);
        set_agent_active(id: &AgentId, active: bool);
        remove_agent(id: &AgentId);
        recover(now: Time, id: &FrameworkId, role: &Role, agent: &AgentId, all: &Resources, refuse: Option<Duration>);
        suppress(id: &FrameworkId, roles: &BTreeSet<Role>);
        revive(id: &FrameworkId, roles: &BTreeSet<Role>);
        set_weights(weights: &BTreeMap<Role, u64>);
        set_quotas(quotas: &BTreeMap<Role, Quota>);
        assign(grant: &Grant);
        set_claims(id: &FrameworkId, role: &Role, claims: Option<BTreeMap<AgentId, Resources>>);
    }

    query_current! {
        supports_quota_of(resource: &str) -> bool;
        withheld_on(now: Time, id: &FrameworkId, role: &Role, needed: &Resources, agents: &[&AgentId]) -> Vec<Withheld>;
        admits(id: &FrameworkId, role: &Role, agent: &AgentId) -> bool;
        denied_by_quotas(role: &Role, more: &Resources, released: &Resources) -> Option<Withheld>;
        is_contested(grant: &Grant) -> bool;
        gauges() -> Vec<(String, u64)>;
        allocated(id: &AgentId) -> BTreeMap<(FrameworkId, Role), Resources>;
        check() -> ();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::metrics::allocation_meter::AllocationMetrics;
    use allocator::{SortOrder, SortedClient};

    /// Prefers the framework `b`, and panics at its third offer.
    #[derive(Debug)]
    struct FragileOrder;

    impl SortOrder for FragileOrder {
        fn name(&self) -> &str {
            "fragile"
        }

        fn key(&self, client: &SortedClient<'_>) -> u32 {
            assert!(client.offers < 3, "planted");
            (client.name != "b").into()
        }
    }

    #[test]
    fn built_in_allocator_takes_over_after_a_panic_and_offers_nothing_twice() {
        let mut config = MasterConfig::default();
        config.allocator.framework_sorter = SorterKind::Custom(&FragileOrder);
        let metrics = AllocationMetrics::new(&libactor::Metrics::default());
        let meter = AllocationMeter::new(libactor::Clock::manual(Time::default()), metrics);
        let mut allocator = create(&config, 1, meter);
        let demand = FrameworkDemand { roles: [Role::default()].into(), active: true, ..Default::default() };
        for id in ["a", "b"] {
            allocator.add_framework(&id.into(), demand.clone(), &BTreeMap::new());
        }
        for (agent, framework) in [("S0", "b"), ("S1", "b"), ("S2", "a"), ("S3", "a")] {
            allocator.add_agent(&agent.into(), "cpus:1".parse().unwrap(), &BTreeMap::new());
            let grants = allocator.allocate(Time::default(), Time::default());
            let granted =
                Vec::from_iter(grants.iter().map(|one| (one.agent_id.as_str(), one.framework_id.as_str())));
            assert_eq!(granted, [(agent, framework)]);
        }
        allocator.check();
    }
}
