//! The demands of jobs, in groups of one owner and one shape. If the first job of a group does not fit, the others fit
//! only if they end earlier. So a pass tries two jobs of a group, however many it has.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use api::job_file::{GpuFilter, JobId, JobSpec};
use libactor::Time;
use protocol::{AgentId, JobClass, Owner, QosName, Resources, Role, TeamName};

use super::JobQueue;
use super::bookings::Tenure;
use super::equivalence_classes::EquivalenceKey;
use super::guarantees::{RolePriorities, highest_yielding_priority};
use super::handles::{QueueEditor, QueueView};
use super::search::HostSearch;
use crate::fleet::{LimitScope, Load, ShareAccount, Standing, Tier};
use crate::launch::size_of_task;
use crate::limits::RETRY_PATIENCE;
use crate::placement::{Placer, Sites, counts_recorded_tasks, counts_tasks};
use crate::store::{JobVersion, Wanted};

/// The properties of a job that decide where it fits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shape {
    pub(super) load: Load,
    /// Number of tasks that start together.
    pub(super) members: usize,
    /// The scalar resources of one task.
    pub(super) size: Resources,
    pub(super) gpu_filter: GpuFilter,
    /// The host port of each port, if that is a fixed one.
    pub(super) ports: Vec<Option<u16>>,
    pub(super) constraints: Vec<String>,
    pub(super) partitions: Vec<String>,
    /// The partitions whose limits the job exceeds.
    pub(super) closed_partitions: Vec<String>,
    /// Whether each task gets a whole agent.
    pub(super) is_whole_agent: bool,
    /// The agents on which the next task has failed, while it waits for another one.
    pub(super) shunned: Vec<AgentId>,
    needs_meseta_agent: bool,
    /// The team, if the job needs one of its addresses in the network `cluster`.
    network_team: Option<TeamName>,
    /// The job, if its own tasks or volumes decide where it fits.
    pub(super) job: Option<JobId>,
}

impl Shape {
    fn of(version: &JobVersion, sites: &Sites<'_>) -> Self {
        let spec = &version.spec;
        let size = size_of_task(spec);
        let is_unique = spec.is_on_every_agent()
            || spec.task.is_bound()
            || spec.task.is_stateful()
            || counts_recorded_tasks(spec);
        Self {
            load: Load::of(&size),
            members: spec.members() as usize,
            size,
            gpu_filter: spec.task.resources.gpu_filter(),
            ports: spec
                .task
                .ports
                .iter()
                .enumerate()
                .filter(|(index, _)| spec.task.needs_host_port(*index))
                .map(|(_, port)| port.host_port)
                .chain(std::iter::repeat_n(None, spec.gang_ports()))
                .collect(),
            constraints: spec.placement.constraints.iter().map(ToString::to_string).collect(),
            partitions: sites.partitions_of(spec).to_vec(),
            closed_partitions: sites.closed_partitions(spec),
            is_whole_agent: spec.placement.queue.exclusive,
            shunned: Vec::new(),
            needs_meseta_agent: version.needs_meseta_agent(),
            network_team: spec.task.joins_cluster_network().then(|| spec.name.team()),
            job: is_unique.then(|| spec.name.clone()),
        }
    }
}

/// The properties that the jobs of a group have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupKey {
    pub(super) standing: Arc<Standing>,
    pub(super) shape: Shape,
    /// Whether a start counts against the limits of running jobs.
    pub(super) starts_job: bool,
    /// Whether the tasks have a time limit. Only those are kept from agents with a maintenance.
    pub(super) has_limit: bool,
}

/// The order of one owner's jobs: by priority, then by age.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    priority: Reverse<i32>,
    pub(super) queued_at: Time,
    pub(super) job: JobId,
}

/// The answer to the question whether a group can start once all batch tasks have ended.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outlook {
    /// The epoch of the fleet for which the answer holds.
    pub(super) epoch: u64,
    pub(super) fits: bool,
}

/// The waiting jobs with one [`GroupKey`].
#[derive(Debug)]
pub(super) struct WaitingGroup {
    pub(super) equivalence_class: EquivalenceKey,
    pub(super) by_rank: BTreeSet<Rank>,
    pub(super) by_tenure: BTreeSet<(Tenure, Rank)>,
    /// Number of waiting tasks.
    pub(super) tasks: usize,
    pub(super) outlook: Cell<Option<Outlook>>,
}

impl WaitingGroup {
    fn new(equivalence_class: EquivalenceKey) -> Self {
        Self {
            equivalence_class,
            by_rank: BTreeSet::new(),
            by_tenure: BTreeSet::new(),
            tasks: 0,
            outlook: Cell::new(None),
        }
    }

    pub(super) fn shortest(&self) -> Option<&Rank> {
        self.by_tenure.first().map(|(_, rank)| rank)
    }

    /// Reports whether a pass tries a job before any other one of the group has started.
    fn is_tried(&self, rank: &Rank) -> bool {
        self.by_rank.first() == Some(rank) || self.shortest() == Some(rank)
    }
}

/// The tasks of a job that wait for resources.
#[derive(Clone, Debug)]
pub(super) struct Demand {
    pub(super) wanted: Wanted,
    pub(super) group: Arc<GroupKey>,
    pub(super) rank: Rank,
    pub(super) tenure: Tenure,
    /// The start of the wait, or the time of the last launch.
    pub(super) since: Time,
}

impl Demand {
    /// Reports whether the tasks should use many agents, so that the loss of one ends few of them. Tasks with GPUs are
    /// packed instead, because each one blocks its agent for the jobs that need all GPUs.
    pub(super) fn spreads(&self) -> bool {
        self.shape().load.gpus == 0
            && self.version().spec.service().is_some()
            && !self.version().counts_workers()
    }

    /// Reports whether the tasks are instances in the class of services, which precedes all batch work of their role.
    pub(super) fn is_of_service(&self) -> bool {
        self.standing().tier.class == JobClass::Service && !self.version().is_finite()
    }

    pub(super) fn name(&self) -> &JobId {
        &self.rank.job
    }

    pub(super) fn version(&self) -> &Arc<JobVersion> {
        &self.wanted.version
    }

    pub(super) fn standing(&self) -> &Standing {
        &self.group.standing
    }

    pub(super) fn shape(&self) -> &Shape {
        &self.group.shape
    }

    /// Reports whether the suitability of an agent depends on nothing but that agent.
    pub(super) fn judges_agents_alone(&self) -> bool {
        self.shape().job.is_none()
            && self.shape().network_team.is_none()
            && !counts_tasks(&self.version().spec)
    }

    pub(super) fn next_position(&self) -> u32 {
        self.wanted.positions().next().unwrap_or(0)
    }
}

impl JobQueue {
    /// Returns the first job of each group.
    pub(super) fn heads(&self) -> impl Iterator<Item = &Demand> + Clone {
        self.groups.values().filter_map(|group| group.by_rank.first()).map(|rank| &self.demands[&rank.job])
    }

    /// Reports whether tasks of a job wait for resources.
    pub fn waits_for_resources(&self, name: &JobId) -> bool {
        self.demands.contains_key(name)
    }

    /// Returns the start of a job's wait for resources, or the time of its last launch during that wait.
    pub(crate) fn waiting_since(&self, name: &JobId) -> Option<Time> {
        self.demands.get(name).map(|demand| demand.since)
    }

    /// Reports whether the next task of a job waits for an agent on which it has not failed.
    pub(crate) fn shuns_agents(&self, name: &JobId) -> bool {
        self.demands.get(name).is_some_and(|demand| !demand.shape().shunned.is_empty())
    }

    pub(crate) fn waiting_jobs(&self) -> Vec<JobId> {
        self.demands.keys().cloned().collect()
    }

    /// Returns the number of jobs that wait for resources.
    pub fn queue_len(&self) -> usize {
        self.demands.len()
    }
}

impl QueueView<'_> {
    /// Describes wanted tasks. `current` is the newest description of their job, which has the class and the priority.
    pub(super) fn new_demand(&self, wanted: Wanted, current: &JobSpec) -> Demand {
        self.demand_without(Vec::new(), wanted, current)
    }

    /// Describes the tasks with which an existing job enters the queue. A broken agent empties itself, and so is often the
    /// only free one. A retry therefore waits for an agent on which it has not failed, if one will have room.
    pub(super) fn queued_demand(&self, name: &JobId, wanted: Wanted) -> Demand {
        let current = &self.tables.current(name).spec;
        let is_patient = !self.has_lost_patience(name);
        let retry = wanted.positions().next().and_then(|position| self.tables.retry_of(name, position));
        if let Some(retry) = retry.filter(|retry| retry.failures > 0 && !retry.agents.is_empty())
            && is_patient
            && current.batch().is_some()
        {
            let demand = self.demand_without(retry.agents.clone(), wanted.clone(), current);
            let placer = Placer::new(&self.sites, demand.version(), []);
            let expects_agents =
                self.queue.awaits_agents(self.now) && self.fleet.bookings_away().next().is_some();
            if expects_agents || HostSearch::new(self, &demand, &placer).fits_eventually() {
                return demand;
            }
        }
        self.new_demand(wanted, current)
    }

    /// Reports whether the retries of a job have waited long enough for other agents.
    pub(crate) fn has_lost_patience(&self, name: &JobId) -> bool {
        self.tables.jobs[name].has_lost_patience
            || self.queue.waiting_since(name).is_some_and(|since| since + RETRY_PATIENCE <= self.now)
    }

    fn demand_without(&self, shunned: Vec<AgentId>, wanted: Wanted, current: &JobSpec) -> Demand {
        let name = &current.name;
        let tenure = Tenure::of(current, wanted.version.is_pool());
        let mut shape = Shape::of(&wanted.version, &self.sites);
        shape.shunned = shunned;
        if !self.sites.faults.barred_agents(name).is_empty() {
            shape.job = Some(name.clone());
        }
        let key = GroupKey {
            standing: self.standing(&wanted.version, current.class(), current.qos()),
            shape,
            starts_job: tenure != Tenure::Endless && !self.tables.tasks.has_any(name),
            has_limit: tenure < Tenure::Unknown,
        };
        let known = self.queue.groups.get_key_value(&key).map(|(known, _)| known.clone());
        let job = self.tables.jobs.get(name).filter(|job| job.is_active());
        let queued_at = job.map_or(self.now, |job| job.submitted_at.max(job.queued_at.unwrap_or_default()));
        Demand {
            group: known.unwrap_or_else(|| Arc::new(key)),
            rank: Rank { priority: Reverse(current.placement.priority), queued_at, job: name.clone() },
            tenure,
            since: self.now,
            wanted,
        }
    }

    /// Returns the standing of the tasks of a version. Their class and QOS are those of the job's current version.
    pub(crate) fn standing(&self, version: &JobVersion, class: JobClass, qos: QosName) -> Arc<Standing> {
        let policy = &self.queue.roles;
        let role = version.spec.role();
        let owner = version.owner();
        let path: Vec<Role> = role.with_ancestors().collect();
        let priorities = RolePriorities::of(&role, policy);
        let mut scopes = vec![LimitScope::Team(version.spec.charged_team())];
        scopes.extend(owner.submitter.clone().map(LimitScope::User));
        if let Some(team) = version.spec.placement.queue.account.clone() {
            scopes.push(LimitScope::Account(Owner { team, submitter: owner.submitter.clone() }));
        }
        let settings = self.policy.rules.qos.get(&qos);
        if settings.is_some() || qos.built_in().is_none() {
            scopes.push(LimitScope::Qos { name: qos, person: version.person().to_owned() });
        }
        let has_quota =
            |role: &&Role| policy.limits.contains_key(*role) || policy.guarantees.contains_key(*role);
        scopes.extend(path.iter().filter(has_quota).cloned().map(LimitScope::Role));
        let standing = Standing {
            tier: Tier {
                role_priority: priorities.top,
                class,
                qos_priority: settings.map_or(0, |qos| qos.priority),
            },
            inner_priority: priorities.inner,
            account: ShareAccount::of(version, policy),
            has_preemptible_role: policy.preemption_notice.is_some()
                && path.iter().any(|role| policy.preemptible.contains(role)),
            guarantor: path.iter().find(|role| policy.guarantees.contains_key(*role)).cloned(),
            gives_way: class == JobClass::Scavenger && priorities.top <= highest_yielding_priority(policy),
            role,
            owner,
            scopes,
        };
        self.queue.standings.get(&standing).cloned().unwrap_or_else(|| Arc::new(standing))
    }
}

impl QueueEditor<'_> {
    /// Replaces the tasks for which a job waits. Returns the role of a new demand.
    pub(crate) fn replace_demand(&mut self, name: &JobId, wanted: Option<Wanted>) -> Option<Role> {
        let Some(wanted) = wanted else {
            self.remove_demand(name);
            self.end_firm_reservation(name);
            return None;
        };
        let mut demand = self.view().queued_demand(name, wanted);
        if let Some(old) = self.queue.demands.get(name)
            && old.version().number == demand.version().number
        {
            demand.since = old.since;
            let is_same = Arc::ptr_eq(&old.group, &demand.group)
                && old.shape().job.is_none()
                && old.rank == demand.rank
                && old.wanted.count == demand.wanted.count;
            if is_same {
                self.queue.demands.insert(name.clone(), demand);
                return None;
            }
        }
        self.remove_demand(name);
        let role = demand.standing().role.clone();
        self.insert_demand(demand);
        Some(role)
    }

    pub(super) fn insert_demand(&mut self, demand: Demand) {
        // Otherwise an owner could collect firm reservations, by putting one job after the other in front.
        let head = self.queue.groups.get(&demand.group).and_then(|group| group.by_rank.first());
        if let Some(displaced) = head.filter(|head| demand.rank < **head).cloned() {
            self.end_firm_reservation(&displaced.job);
        }
        let queue = &mut self.queue;
        if self.tables.jobs.get(demand.name()).is_some_and(|job| job.reserved_since.is_some()) {
            queue.firm_jobs.entry(demand.name().clone()).or_default();
        }
        queue.standings.insert(demand.group.standing.clone());
        *queue.backlogs.entry(demand.standing().account.member.clone()).or_default() += 1;
        let new_group = || WaitingGroup::new(queue.equivalence_classes.key_of(&demand.group));
        let group = queue.groups.entry(demand.group.clone()).or_insert_with(new_group);
        queue.equivalence_classes.edit(&demand.group, group, |group| {
            group.by_rank.insert(demand.rank.clone());
            group.by_tenure.insert((demand.tenure, demand.rank.clone()));
        });
        group.tasks += demand.wanted.count;
        queue.needs_pass |= group.is_tried(&demand.rank) || queue.plan.is_preempting(&demand.group);
        queue.has_stale_forecast = true;
        if demand.is_of_service() {
            queue.waiting_services.insert(demand.name().clone());
        }
        queue.demands.insert(demand.name().clone(), demand);
    }

    pub(super) fn remove_demand(&mut self, name: &JobId) -> Option<Demand> {
        let queue = &mut self.queue;
        let demand = queue.demands.remove(name)?;
        queue.waiting_services.remove(name);
        let group = queue.groups.get_mut(&demand.group).expect("each demand must be in a group");
        queue.needs_pass |= group.is_tried(&demand.rank);
        queue.has_stale_forecast = true;
        queue.equivalence_classes.edit(&demand.group, group, |group| {
            group.by_rank.remove(&demand.rank);
            group.by_tenure.remove(&(demand.tenure, demand.rank.clone()));
        });
        group.tasks -= demand.wanted.count;
        if group.by_rank.is_empty() {
            queue.groups.remove(&demand.group);
        }
        let member = &demand.standing().account.member;
        let backlog = queue.backlogs.get_mut(member).expect("each demand must be in a backlog");
        *backlog -= 1;
        if *backlog == 0 {
            queue.backlogs.remove(member);
        }
        Some(demand)
    }
}
