//! The work that further agents could start, and the agents that the cluster can spare.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use api::scaling::{AgentDemand, AgentNeed, AgentTie, IdleAgent};
use protocol::AgentId;

use super::handles::{QueueEditor, QueueView};
use super::quotas::{Counted, LimitKey};
use super::search::HostSearch;
use super::waiting::{Demand, WaitingGroup};
use crate::fleet::{Booking, Host, HostOrder};
use crate::limits::MAX_AGENT_NEEDS;
use crate::placement::Placer;
use crate::time::seconds;

/// The parts of limits that the groups so far would use, in thousandths.
type SpentLimits = BTreeMap<LimitKey, u64>;

fn need_of(demand: &Demand, tasks: u64) -> AgentNeed {
    let shape = demand.shape();
    let size = &demand.version().spec.task.resources;
    AgentNeed {
        job: Some(demand.name().clone()),
        tasks,
        resources: (&shape.size).into(),
        gpu_type: size.gpu_type.as_deref().map(ToString::to_string),
        gpu_mem_bytes: size.gpu_mem.as_deref().map(|memory| memory.bytes()),
        ports: shape.ports.iter().flatten().copied().collect(),
        constraints: shape.constraints.clone(),
        partitions: shape
            .partitions
            .iter()
            .filter(|name| !shape.closed_partitions.contains(name))
            .cloned()
            .collect(),
        closed_partitions: shape.closed_partitions.clone(),
        nodes: shape.members as u32,
        exclusive: shape.is_whole_agent,
        since: seconds(demand.since),
    }
}

impl QueueView<'_> {
    pub(crate) fn demand_for_agents(&self, data_ties: &BTreeMap<&AgentId, AgentTie>) -> AgentDemand {
        let mut groups: Vec<&WaitingGroup> = self.queue.groups.values().collect();
        groups.sort_by_key(|group| group.by_rank.first().map(|rank| rank.queued_at));
        let mut awaited: BTreeSet<AgentId> =
            self.queue.plan.reservations.iter().flat_map(|one| one.agents.keys()).cloned().collect();
        let mut spent = SpentLimits::new();
        let mut needs = Vec::new();
        for group in groups {
            let Some(first) = group.by_rank.first().map(|rank| &self.queue.demands[&rank.job]) else {
                continue;
            };
            if self.sites.describe_barriers(&first.version().spec, &first.shape().partitions).is_some() {
                continue;
            }
            let tasks = self.startable_tasks(group, first, &mut spent);
            if tasks == 0 {
                continue;
            }
            let present = self.agents_for_gang(first);
            needs.push(need_of(first, tasks.saturating_sub(present.len() as u64)));
            awaited.extend(present);
            if needs.len() == MAX_AGENT_NEEDS {
                break;
            }
        }
        AgentDemand { needs, idle: self.idle_agents(&awaited, data_ties), ..AgentDemand::default() }
    }

    /// Returns the number of a job's waiting tasks that a new agent could run. Others must return to their volumes.
    fn unbound_tasks(&self, demand: &Demand) -> u64 {
        if self.serves_every_agent(demand.name()) {
            return 0;
        }
        if !demand.version().spec.task.is_bound() {
            return demand.wanted.count as u64;
        }
        let placer = Placer::new(&self.sites, demand.version(), []);
        demand.wanted.positions().filter(|position| placer.claim(&self.sites, *position).is_none()).count()
            as u64
    }

    /// Returns the number of a group's tasks that would start in a cluster of any size, and charges them to `spent`.
    fn startable_tasks(&self, group: &WaitingGroup, first: &Demand, spent: &mut SpentLimits) -> u64 {
        if self.explain_subscription(&first.standing().role).is_some() {
            return 0;
        }
        let mut limits = self.allowances(&first.group);
        limits.retain(|limit| !limit.is_headroom());
        let mut max_jobs = u64::MAX;
        let mut max_starts = u64::MAX;
        for limit in &limits {
            let left = limit.available().saturating_sub(spent.get(&limit.key).copied().unwrap_or(0));
            let bound =
                if limit.key.counted == Counted::RunningJobs { &mut max_jobs } else { &mut max_starts };
            *bound = (*bound).min(left / limit.needed);
        }
        let members = first.shape().members as u64;
        let mut jobs = 0;
        let mut starts = 0;
        for rank in &group.by_rank {
            if jobs == max_jobs || starts == max_starts {
                break;
            }
            let further = self.unbound_tasks(&self.queue.demands[&rank.job]) / members;
            jobs += u64::from(further > 0);
            starts = max_starts.min(starts + further);
        }
        for limit in limits {
            let count = if limit.key.counted == Counted::RunningJobs { jobs } else { starts };
            *spent.entry(limit.key).or_default() += count * limit.needed;
        }
        starts * members
    }

    /// Returns the agents that have room for a member of a gang, and wait for the agents of the other members.
    fn agents_for_gang(&self, demand: &Demand) -> Vec<AgentId> {
        let placer = Placer::new(&self.sites, demand.version(), []);
        let search = HostSearch::new(self, demand, &placer);
        let with_room = search.hosts(HostOrder::Pack).filter(|host| search.has_room(host));
        with_room.take(demand.shape().members - 1).map(|host| host.id.clone()).collect()
    }

    fn serves_every_agent(&self, name: &JobId) -> bool {
        self.tables.find_current(name).is_some_and(|version| version.spec.is_on_every_agent())
    }

    fn idle_agents(
        &self,
        awaited: &BTreeSet<AgentId>,
        data_ties: &BTreeMap<&AgentId, AgentTie>,
    ) -> Vec<IdleAgent> {
        let claimed: BTreeSet<&AgentId> = self.tables.volumes.values().map(|claim| &claim.agent_id).collect();
        let is_idle = |host: &&Host| {
            host.capacity.connected
                && host.capacity.used_by_others.is_empty()
                && host.bookings.iter().all(|booking| self.serves_every_agent(booking.key.job()))
        };
        let mut idle = Vec::new();
        for host in self.fleet.all().filter(is_idle) {
            let resources = &host.info().resources;
            let needed_for =
                if claimed.contains(&host.id) || resources.iter().any(|one| one.volume().is_some()) {
                    Some(AgentTie::Volumes)
                } else if resources.iter().any(|one| !one.reservations.is_empty()) {
                    Some(AgentTie::Reservations)
                } else if let Some(tie) = data_ties.get(&host.id) {
                    Some(*tie)
                } else {
                    awaited.contains(&host.id).then_some(AgentTie::Queue)
                };
            let since = seconds(self.queue.last_uses.get(&host.id).copied().unwrap_or(self.now));
            idle.push(IdleAgent {
                agent_id: host.id.clone(),
                host: host.info().hostname.clone(),
                since,
                needed_for,
            });
        }
        idle
    }
}

impl QueueEditor<'_> {
    /// Records that the agent of a booking has had work until now.
    pub(super) fn note_agent_use(&mut self, booking: &Booking) {
        if !self.view().serves_every_agent(booking.key.job())
            && let Some(time) = self.queue.last_uses.get_mut(&booking.agent_id)
        {
            *time = self.inputs.now;
        }
    }
}
