//! Resources that only frameworks with a capability are offered: shared volumes, revocable resources and refined
//! reservations.
//!
//! Frameworks with different capabilities get different offers of an agent that has such resources. A shared volume is a
//! part of every offer of its agent, also while it is allocated. A cycle does not use this code for other agents.

use std::collections::BTreeMap;

use protocol::{Resources, Role};

use super::agent::Agent;
use super::bits::Bits;
use super::config::AllocatorConfig;
use super::hierarchical::RoleState;
use super::special_kinds::SpecialResources;

/// The clients of a role, by the kinds that they accept.
#[derive(Debug, Default)]
pub(super) struct ClientsByKinds(BTreeMap<SpecialResources, Bits>);

impl ClientsByKinds {
    /// Sets the kinds that a client accepts. Returns whether they have changed.
    pub(super) fn set(&mut self, client: u32, kinds: SpecialResources) -> bool {
        let changed = !self.0.get(&kinds).is_some_and(|clients| clients.contains(client));
        if changed {
            self.0.values_mut().for_each(|clients| clients.remove(client));
            self.0.entry(kinds).or_default().insert(client);
        }
        changed
    }
}

impl SpecialResources {
    /// Returns the offer for a framework that accepts these kinds. `free` is the part of the agent that its role can have.
    pub(super) fn offer(self, agent: &Agent, role: &Role, free: &Resources) -> Resources {
        if !agent.special.any() {
            return free.clone();
        }
        let offer = free.filtered(|one| self.allow(one));
        // Every grant must reduce the free resources, or a cycle would not end.
        if offer.is_empty() || !self.shared {
            return offer;
        }
        let shared =
            agent.total.filtered(|one| one.is_shared() && self.allow(one) && one.allocatable_to(role));
        offer - shared.clone() + shared
    }
}

impl RoleState {
    /// Returns the first framework that can have an offer of an agent with special resources, and that offer.
    pub(super) fn pick_special(
        &self,
        (role, name): (u32, &Role),
        agent: &Agent,
        free: &Resources,
        config: &AllocatorConfig,
        except: Option<&Bits>,
    ) -> Option<(u32, Resources)> {
        let mut firsts = Bits::default();
        let mut offers = BTreeMap::new();
        for kinds in self.kinds.0.keys() {
            let offer = kinds.offer(agent, name, free);
            let others = self.kinds.0.iter().filter(|(other, _)| *other != kinds);
            let others: Vec<&Bits> = others.map(|(_, clients)| clients).chain(except).collect();
            let is_enough = config.is_whole_allocatable(&offer);
            if let Some(client) =
                self.pick(role, agent, &offer, is_enough, config.filter_gpu_resources, &others)
            {
                firsts.insert(client);
                offers.insert(client, offer);
            }
        }
        offers.remove_entry(&self.sorter.pick(Some(&firsts), &[])?)
    }
}

#[cfg(test)]
mod tests {
    use libactor::Time;
    use protocol::resources::Reservation;

    use super::super::{Allocator, FrameworkDemand, Hierarchical};
    use super::*;
    use protocol::Quota;

    const ALL: SpecialResources = SpecialResources { shared: true, revocable: true, refined: true };
    const VOLUME: &str = "disk(r)[v:p]<SHARED>:30";

    fn parse(text: &str) -> Resources {
        text.parse().unwrap()
    }

    fn demand(special: SpecialResources) -> FrameworkDemand {
        FrameworkDemand { roles: ["r/a".into()].into(), active: true, special, ..FrameworkDemand::default() }
    }

    /// Returns an allocator with one agent, and frameworks that use a part of it.
    fn allocator(total: Resources, frameworks: &[(&str, SpecialResources, &str)]) -> Hierarchical {
        let mut allocator = Hierarchical::new(AllocatorConfig::default(), 7);
        allocator.add_agent(&"agent".into(), total, &BTreeMap::new());
        for (id, special, used) in frameworks {
            let used = [(("agent".into(), "r/a".into()), parse(used))];
            let used = used.into_iter().filter(|(_, used)| !used.is_empty()).collect();
            allocator.add_framework(&(*id).into(), demand(*special), &used);
        }
        allocator
    }

    fn allocate(allocator: &mut Hierarchical) -> Vec<String> {
        let grants = allocator.allocate(Time::default(), Time::default());
        allocator.check();
        grants.iter().map(|grant| format!("{} {}", grant.framework_id, grant.resources)).collect()
    }

    #[test]
    fn special_resources_need_their_capability() {
        let mut refined = parse("cpus(r):4").into_iter().next().unwrap();
        refined.reservations.push(Reservation::fixed("r/a".into()));
        let total = parse("cpus:1;cpus{REV}:2") + parse(VOLUME) + refined.into();
        let none = SpecialResources::default();
        let mut allocator = allocator(total, &[("f", none, "")]);
        assert_eq!(allocate(&mut allocator), ["f cpus:1"]);
        allocator.update_framework(&"f".into(), demand(SpecialResources { revocable: true, ..none }));
        assert_eq!(allocate(&mut allocator), ["f cpus{REV}:2"]);
        allocator.update_framework(&"f".into(), demand(ALL));
        assert_eq!(allocate(&mut allocator), [format!("f cpus(r/a):4;{VOLUME}")]);
        assert_eq!(allocate(&mut allocator), [""; 0]);
    }

    #[test]
    fn shared_volume_counts_once_for_a_framework_and_for_its_quota() {
        // The volume is 30 % of the disk space.
        for (cpus, first) in [(2, "g"), (4, "f")] {
            let total = parse("cpus:10;disk:70") + parse(VOLUME);
            let mut allocator = allocator(total, &[("f", ALL, VOLUME), ("g", ALL, &format!("cpus:{cpus}"))]);
            let limits = [("disk".to_owned(), protocol::Scalar::from_units(40))].into();
            allocator.set_quotas(&[("r".into(), Quota { limits, ..Quota::default() })].into());
            allocator.add_copies(
                &"f".into(),
                &"r/a".into(),
                &"agent".into(),
                &(parse(VOLUME) + parse(VOLUME)),
            );
            allocator.recover(
                Time::default(),
                &"f".into(),
                &"r/a".into(),
                &"agent".into(),
                &parse(VOLUME),
                None,
            );
            assert_eq!(allocate(&mut allocator), [format!("{first} cpus:{};disk:10;{VOLUME}", 10 - cpus)]);
        }
    }

    #[test]
    fn revocable_resources_count_towards_shares() {
        let frameworks = [("f", ALL, "cpus{REV}:3"), ("g", SpecialResources::default(), "cpus:2")];
        let mut allocator = allocator(parse("cpus:4;cpus{REV}:4"), &frameworks);
        assert_eq!(allocate(&mut allocator), ["g cpus:2", "f cpus{REV}:1"]);
    }
}
