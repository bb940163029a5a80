//! Tasks that get a whole agent. Their size depends on the agent, and that in their job is only a minimum.

use std::borrow::Cow;

use protocol::{Resources, Role};

use super::search::HostSearch;
use super::waiting::GroupKey;
use crate::core::fleet::{Host, Load};
use crate::core::placement::Fit;
use crate::core::volumes::is_ordinary;
use crate::usage::raised_to;

/// Returns the CPUs and the memory that a role can use. Every task needs both, so their holder has the agent alone.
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
        Cow::Owned(raised_to(&self.shape.size, &cpus_and_memory(&host.info().resources, &self.standing.role)))
    }

    /// Reports whether resources of an agent include all its CPUs and memory.
    pub(super) fn covers_agent(&self, host: &Host, resources: &Resources) -> bool {
        let role = &self.standing.role;
        Load::of(&cpus_and_memory(resources, role))
            .contains(Load::of(&cpus_and_memory(&host.info().resources, role)))
    }
}

impl HostSearch<'_> {
    /// Adds the rest of an agent to a task that gets all of it. The queue has checked only requested GPUs against
    /// limits, so a task with such a limit gets no further ones.
    pub(super) fn take_whole_agent(self, fit: &mut Fit) {
        let GroupKey { shape, standing, .. } = &*self.demand.group;
        if !shape.is_whole_agent {
            return;
        }
        let mut further = cpus_and_memory(&fit.rest, &standing.role);
        if shape.load.gpus == 0 && !self.view.limits_gpus(&self.demand.group) {
            further += fit.rest.filtered(|one| {
                &*one.name == "gpus" && one.allocatable_to(&standing.role) && is_ordinary(one)
            });
        }
        fit.rest -= &further;
        fit.parts[0] += further;
    }
}
