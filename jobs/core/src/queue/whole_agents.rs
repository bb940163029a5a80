//! Tasks that get a whole agent. Their size depends on the agent, and that in their job is only a minimum.
//! Services on every agent belong to their host, and retain their part of it.

use std::borrow::Cow;

use protocol::{Resources, Role, Scalar};

use super::search::HostSearch;
use super::waiting::GroupKey;
use crate::fleet::{Host, Load};
use crate::launch::size_of_task;
use crate::placement::Fit;
use crate::usage::raised_to;
use crate::volumes::is_ordinary;

/// Services that cannot start cost their teams nothing, so together they get at most a quarter of an agent.
const BLOCKED_SHARE_DIVISOR: u64 = 4;

/// Returns the CPUs and the memory that a role can use. Every task needs both.
fn cpus_and_memory(resources: &Resources, role: &Role) -> Resources {
    resources
        .filtered(|one| matches!(&*one.name, "cpus" | "mem") && one.allocatable_to(role) && is_ordinary(one))
}

impl GroupKey {
    /// Returns the scalar resources that one task needs on an agent.
    pub(super) fn size_on(&self, host: &Host) -> Cow<'_, Resources> {
        if !self.shape.is_whole_agent {
            return Cow::Borrowed(&self.shape.size);
        }
        Cow::Owned(raised_to(
            &self.shape.size,
            &cpus_and_memory(&host.beside_residents(), &self.standing.role),
        ))
    }

    /// Reports whether resources of an agent include all CPUs and memory that its residents leave.
    pub(super) fn covers_agent(&self, host: &Host, resources: &Resources) -> bool {
        let role = &self.standing.role;
        Load::of(&cpus_and_memory(resources, role))
            .contains(Load::of(&cpus_and_memory(&host.beside_residents(), role)))
    }
}

impl HostSearch<'_> {
    /// Returns the resources that each service on every agent still needs on an agent, for its start or its update.
    fn awaited_residents(self, host: &Host) -> Vec<Resources> {
        let sites = &self.view.sites;
        let services = sites.rosters.keys().filter_map(|name| sites.tables.active_spec(name));
        let total = &host.info().resources;
        let mut for_blocked = Resources::new();
        let mut awaited = Vec::new();
        for spec in services.filter(|spec| sites.meets_constraints(spec, &host.id)) {
            let booked = host.residents().filter(|booking| *booking.key.job() == spec.name);
            let missing: Resources = size_of_task(spec) - booked.map(|booking| &booking.size).sum();
            if !sites.tables.jobs[&spec.name].released || self.view.starts_within_limits(&spec.name) == 0 {
                let is_small = |amount: fn(&Resources) -> Scalar| {
                    (amount(&for_blocked) + amount(&missing)).millis()
                        <= amount(total).millis() / BLOCKED_SHARE_DIVISOR
                };
                if !is_small(Resources::cpus) || !is_small(Resources::mem) {
                    continue;
                }
                for_blocked += &missing;
            }
            awaited.push(missing);
        }
        awaited
    }

    /// Adds the rest of an agent to a task that gets all of it. The queue has checked only requested GPUs against
    /// limits, so a task with such a limit gets no further ones.
    pub(super) fn take_whole_agent(self, host: &Host, fit: &mut Fit) {
        let GroupKey { shape, standing, .. } = &*self.demand.group;
        if !shape.is_whole_agent {
            return;
        }
        let mut further = cpus_and_memory(&fit.rest, &standing.role);
        for awaited in self.awaited_residents(host) {
            if let Some(room) = further.find(&cpus_and_memory(&awaited, &standing.role), &standing.role) {
                further -= &room;
            }
        }
        if shape.load.gpus == 0 && !self.view.limits_gpus(&self.demand.group) {
            further += fit.rest.filtered(|one| {
                &*one.name == "gpus" && one.allocatable_to(&standing.role) && is_ordinary(one)
            });
        }
        fit.rest -= &further;
        fit.parts[0] += further;
    }
}
