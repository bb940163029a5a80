//! The competition of waiting jobs for models of GPUs and for shared devices.

use protocol::gpus::is_part;
use protocol::{Resource, Resources, Scalar};

use super::search::HostSearch;
use super::waiting::GroupKey;
use crate::fleet::{Host, Load};
use crate::placement::GpuNeed;

impl GroupKey {
    fn gpu_need(&self) -> GpuNeed<'_> {
        GpuNeed {
            amount: Scalar::from_millis(self.shape.load.gpus),
            filter: &self.shape.gpu_filter,
            team: &self.standing.owner.team,
            role: &self.standing.role,
        }
    }
}

/// The effect that the start of a task has on the GPUs for which another job waits.
#[derive(PartialEq)]
pub(super) enum GpuContention {
    /// The task gets models that the job does not accept.
    Unrelated,
    /// The sums of GPUs decide.
    BySum,
    /// Too few suitable devices would remain.
    Delays,
}

impl HostSearch<'_> {
    /// Returns how many copies of the task fit into free resources of an agent, whose standard amounts are `load`.
    pub(super) fn copies_in(self, host: &Host, load: Load, free: impl FnOnce() -> Resources) -> u64 {
        let copies = load.copies(Load::of(&self.demand.group.size_on(host)));
        let need = self.demand.group.gpu_need();
        if copies == 0 || need.is_simple_on(host) { copies } else { copies.min(need.copies(host, &free())) }
    }

    /// Reports whether the task is a part that would need an unused GPU on this agent.
    pub(super) fn splits_gpu(self, host: &Host) -> bool {
        self.demand.group.gpu_need().splits_device(host)
    }

    /// Compares `copies` of the task, which start now, with `reserved` tasks of a group that will have `future` resources.
    pub(super) fn gpu_contention(
        self,
        host: &Host,
        copies: u64,
        group: &GroupKey,
        reserved: u64,
        future: &Resources,
    ) -> GpuContention {
        let own = self.demand.group.gpu_need();
        let other = group.gpu_need();
        if own.amount.min(other.amount) == Scalar::ZERO || (own.is_simple_on(host) && !is_part(other.amount))
        {
            return GpuContention::BySum;
        }
        let mut rest = host.free.clone();
        let mut is_related = false;
        for _ in 0..copies {
            let free = rest.clone();
            let Ok(plan) = own.take(host, &free, &mut rest, 0) else { return GpuContention::Delays };
            is_related |=
                plan.is_none_or(|plan| plan.models.iter().any(|one| other.filter.accepts(&one.model)));
            rest -= &free.find(&Resource::scalar("gpus", own.amount).into(), own.role).unwrap_or_default();
        }
        if !is_related {
            GpuContention::Unrelated
        } else if other.copies(host, &(future.clone() - host.free.clone() + rest)) < reserved {
            GpuContention::Delays
        } else {
            GpuContention::BySum
        }
    }
}
