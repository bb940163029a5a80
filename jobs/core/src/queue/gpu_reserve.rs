//! The CPUs and the memory that tasks without GPUs leave for the free GPUs of an agent.
//!
//! Each free GPU keeps the part of its agent that a job gets for it by default. Scavengers are invisible here: they may use
//! that *reserve*, and their GPUs count as free.
//!
//! The reserve must not keep a job waiting for ever in an idle cluster. If no agent without GPUs suits a task, each agent
//! therefore accepts one large batch task beside small ones, and one instance of each service or pool, whatever their
//! sizes are.
//!
//! The rule is a part of the test whether an agent has room, now or after some tasks have ended, so reservations,
//! preemption and forecasts all respect it. Unlike other conditions, it can become false when a task ends, because
//! that task's GPUs become free. The stored answer to whether a job can ever fit therefore ignores the reserve, and
//! the reserved start of a job without GPUs can move back.

use api::job_file::JobKind;
use protocol::gpus::WHOLE_GPU;
use protocol::{Resources, Scalar};

use super::agent_reservations::AgentReservation;
use super::search::HostSearch;
use super::waiting::GroupKey;
use crate::fleet::{Claim, Host, Load, Unclaimed};

impl HostSearch<'_> {
    /// Reports whether the tasks of a group must leave the reserve of an agent. An exclusive task gets the GPUs too.
    pub(super) fn has_reserve_against(self, host: &Host, group: &GroupKey) -> bool {
        // The only GPU of a laptop would keep nearly all of it idle.
        let is_workstation = host.total_load.gpus == WHOLE_GPU && self.fleet().usable_agents() == 1;
        host.total_load.gpus > 0
            && !is_workstation
            && group.shape.load.gpus == 0
            && !group.shape.is_whole_agent
            && !group.standing.gives_way
            && self.view.queue.settings.gpu_reserve_percent > 0
    }

    /// Returns the part of an agent's unclaimed load that its unclaimed GPUs do not need, unless the task may use all.
    fn spare_load(self, host: &Host, unclaimed: Load) -> Option<Load> {
        if !self.leaves_gpu_reserve
            || !self.has_reserve_against(host, &self.demand.group)
            // These tasks cannot go to another agent.
            || self.demand.version().spec.is_on_every_agent()
            || self.placer.claim(&self.view.sites, self.position).is_some()
        {
            return None;
        }
        Some(self.beside_reserve(host, unclaimed))
    }

    /// Subtracts the reserve from the unclaimed load of an agent that has GPUs.
    fn beside_reserve(self, host: &Host, unclaimed: Load) -> Load {
        let total = host.total_load;
        let percent = u128::from(self.view.queue.settings.gpu_reserve_percent);
        let of_gpus = |amount: u64| {
            let kept = u128::from(amount) * u128::from(unclaimed.gpus.min(total.gpus)) * percent;
            (kept / (u128::from(total.gpus) * 100)) as u64
        };
        unclaimed.minus(Load { cpus: of_gpus(total.cpus), mem: of_gpus(total.mem), ..Load::default() })
    }

    /// Reports whether `copies` of a task with GPUs take only CPUs and memory that a reserved job without GPUs does not
    /// need at its start. Otherwise a job that waits because of the reserve would keep the GPUs idle.
    pub(super) fn stays_within_reserve(
        self,
        reservation: &AgentReservation,
        host: &Host,
        copies: u64,
    ) -> bool {
        let own = self.demand.shape().load;
        if own.gpus == 0 || !self.has_reserve_against(host, &reservation.group) {
            return false;
        }
        let releases = host.releases(&reservation.group.standing, self.view.now);
        let in_time = releases.iter().take_while(|release| release.at <= reservation.start);
        let at_start = in_time.fold(host.unclaimed.load, |sum, release| sum.plus(release.claim.load));
        let rest = (0..copies).fold(at_start, |rest, _| rest.minus(own));
        self.beside_reserve(host, rest).copies(reservation.group.shape.load) >= reservation.agents[&host.id]
    }

    /// Reports whether the task is the one that an agent accepts in spite of its reserve.
    fn is_exempt(self, host: &Host, unclaimed: Unclaimed) -> bool {
        let sites = &self.view.sites;
        let is_first = if self.demand.version().spec.kind() == JobKind::Service {
            // A pool must not wait for the batch job that runs its program.
            self.placer.tasks_on(sites, host) == 0
        } else {
            self.is_only_large_task(host, unclaimed)
        };
        is_first && !self.placer.suits_agents_without_gpus(sites, self.demand.shape().load, self.position)
    }

    /// Reports whether the other batch tasks without GPUs on an agent need no reserve, and are together smaller than this
    /// task in each resource that it lacks. One of them may wait for this task, as the head job of a workflow does.
    fn is_only_large_task(self, host: &Host, unclaimed: Unclaimed) -> bool {
        let need = self.demand.shape().load;
        let others = unclaimed.of_cpu_tasks;
        let spare = self.beside_reserve(host, unclaimed.load);
        self.beside_reserve(host, host.total_load).contains(others)
            && (need.cpus <= spare.cpus || need.cpus > others.cpus)
            && (need.mem <= spare.mem || need.mem > others.mem)
    }

    /// Reports whether the task would use a part of an agent's reserve if it started now.
    pub(super) fn takes_reserve(self, host: &Host) -> bool {
        let spare = self.spare_load(host, host.unclaimed.load);
        spare.is_some_and(|spare| !spare.contains(self.demand.shape().load))
    }

    /// Returns how many copies of the task the reserve of an agent allows.
    pub(super) fn copies_beside_reserve(self, host: &Host, unclaimed: Unclaimed) -> u64 {
        let Some(spare) = self.spare_load(host, unclaimed.load) else { return u64::MAX };
        match spare.copies(self.demand.shape().load) {
            0 => self.is_exempt(host, unclaimed).into(),
            copies => copies,
        }
    }

    /// Returns the unclaimed resources of an agent after a plan has changed its free ones for tasks of this job.
    fn unclaimed_with(self, host: &Host, free: &Resources) -> Unclaimed {
        let free = Load::of(free);
        let taken = host.free_load.minus(free);
        let is_cpu_task = taken != Load::default();
        let released = Claim { load: free.minus(host.free_load), is_cpu_task: false };
        host.unclaimed.after_release(released).beside(Claim { load: taken, is_cpu_task })
    }

    /// Reports whether the reserve of an agent allows the task, if some resources are free.
    pub(super) fn reserve_allows(self, host: &Host, free: &Resources) -> bool {
        self.copies_beside_reserve(host, self.unclaimed_with(host, free)) > 0
    }

    /// Describes the reserve of an agent, if it keeps the task from some free resources.
    pub(super) fn describe_reserve(self, host: &Host, free: &Resources) -> Option<String> {
        if self.reserve_allows(host, free) {
            return None;
        }
        let spare = self.spare_load(host, self.unclaimed_with(host, free).load)?;
        Some(format!(
            "it keeps CPUs and memory for its free GPUs, and has {} CPUs and {} MB left for jobs without GPUs; \
             request less, or use the class 'scavenger'",
            Scalar::from_millis(spare.cpus),
            spare.mem / 1000
        ))
    }
}
