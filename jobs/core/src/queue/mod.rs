//! The queue of all teams: it decides when and where the tasks start that the reviews of jobs want.
//!
//! ```text
//!   demand ──► group ──► its turn in a pass ──► fits, and delays no reservation ──► launch ──► booking
//!                ▲               └──► reservation ──► preemption                       │
//!                └──────────────────────── the master reports a conflict ◄─────────────┘
//! ```
//!
//! [`JobQueue`] has the state. [`QueueView`] answers questions, and [`QueueEditor`] changes demands and bookings.
//! [`run_pass`] decides about launches and preemptions, and a [`PassHost`] carries them out.
//!
//! # State
//! `JobQueue` has the demands and their groups, the bookings, the use of each limit, the reservations of the last pass, and
//! the pauses after conflicts. A new leader derives its queue from the records and the master's reports. The queue stores
//! only past use, in the table `shares`, and the time of a firm reservation, in `JobRecord::reserved_since`.
//!
//! # Invariants
//! - Each demand is in exactly one group.
//! - Each active task has one booking, except possibly in a job that is marked after a panic.
//! - An agent has at most one reservation. Each pass makes all reservations again, and backfill delays none of them.
//! - A job preempts only tasks of a lower tier, so a victim cannot preempt that job in return.
//! - No launch depends on a forecast.
//!
//! | module | content |
//! |---|---|
//! | `handles` | `QueueView` and `QueueEditor` |
//! | `waiting`, `equivalence_classes`, `owner_rankings` | demands, and their indexes |
//! | `order`, `shares`, `promotions`, `handover` | the order: fair share, and its exceptions for old and for large jobs |
//! | `pass`, `search`, `bookings` | the tasks that start now, their agents, and their resources |
//! | `agent_reservations`, `preemption` | agents and victims for jobs that must wait |
//! | `quotas`, `limit_reservations` | limits, and the parts of them that are reserved for waiting jobs |
//! | `guarantees` | the resources that stay free for guarantees, and their loan to scavengers |
//! | `gpu_reserve` | the CPUs and the memory that stay free for GPUs |
//! | `role_changes` | the jobs that a new weight or quota concerns |
//! | `gpus`, `partitions`, `whole_agents`, `fitting` | jobs that depend on the kinds and sizes of agents |
//! | `conflicts`, `other_frameworks` | refused launches, and the turns of other frameworks |
//! | `causes`, `forecast`, `plan`, `timeline`, `agent_demand` | explanations and estimates for users |
//!
//! # Follow a job through the queue
//! Whenever a job changes, the scheduler *reviews* it: it compares the tasks that the job has with the tasks that it
//! should have. The missing tasks are the job's *demand*. The queue holds the demands of all teams.
//!
//! After a change that could let a job start, such as a submission or the end of a task, the queue runs a *pass*. The
//! pass visits the waiting jobs in order, and starts each job that fits. It *books* the resources of each new task at
//! once, so that the next job sees what is left.
//!
//! For example, take one agent with 8 CPUs. At 12:00, a running task uses 4 of them, and its time limit ends at
//! 13:00. Three jobs wait:
//!
//! | order | job | needs | decision of the pass |
//! |---|---|---|---|
//! | 1 | `large` | 8 CPUs for 2 hours | It does not fit. It gets a *reservation* of the agent from 13:00 on. |
//! | 2 | `long` | 2 CPUs for 3 hours | It fits, but would still run at 13:00 and delay `large`. It waits. |
//! | 3 | `short` | 2 CPUs for 30 minutes | It fits, and ends before 13:00. It starts now, which is called *backfill*. |
//!
//! When both running tasks have ended, the next pass starts `large`. Without the reservation, small jobs could keep
//! the agent busy forever.
//!
//! # Avoid trying every job
//! A pass cannot try a million jobs each time a task ends. But if one job does not fit, similar jobs rarely fit
//! either. Three indexes use this fact, and each builds on the previous one:
//!
//! - A *group* has the jobs of one owner with the same *shape*: equal resources and constraints. If there is no room,
//!   a pass tries its first job, and its shortest job for backfill.
//! - An *equivalence class* has the groups that differ only in memory and disk space. A pass tries its first four
//!   groups, its smallest job and its shortest job.
//! - An *owner ranking* has the equivalence classes that differ only in their owners, sorted by fair share. A pass
//!   tries its first 32 teams, and the candidates that `owner_rankings.rs` lists.
//!
//! For example, a workflow tool submits 10,000 jobs that each request a different amount of memory. They form 10,000
//! groups, but only one equivalence class. On a full cluster, a pass tries six of them.
//!
//! These shortcuts can overlook a job that could be backfilled or promoted. So once a minute, after the periodic
//! cleanup that the code calls the *sweep*, one pass tries all groups.
//!
//! # Costs
//! - A pass: The cost grows with the owner rankings, the equivalence classes that wait at a limit, the roles with
//!   guarantees, and the groups that fit no agent. Once a minute, it grows with all groups. An expensive pass delays
//!   the next pass.
//! - A start: The cost grows with the logarithm of the number of agents. With `LIKE`, `UNLIKE`, `UNIQUE`, `MAX_PER`
//!   or custom resources, the search skips unsuitable agents one by one, and 64 starts of a job share one search.
//!   `GROUP_BY` also visits each value of its attribute.
//! - A reservation: The cost grows with the size of the job. On a large cluster, the queue compares only a sample of
//!   the agents.
//! - The forecast for one job: It simulates the first 2,000 jobs. It uses only the agents that have room first, up to
//!   2,000 with GPUs and as many without. It also visits the tasks that count against the limits of these jobs, and
//!   the candidates of a pass. Explaining the first 32 groups can still visit all agents.
//! - The forecast for the list of the queue: It simulates the first 20,000 jobs on all agents. A page behind these
//!   jobs sorts the remaining jobs once. The result is reused for up to 30 s.
//! - The test whether a job can ever fit: It visits the agents that have changed. It visits all agents if a change
//!   contradicts the last result, or if the job has volumes, uses the network `cluster`, or has constraints that
//!   count tasks.
//! - A handover: It visits all groups, and the agents for each large job that it considers.
//! - A start in a role that the framework lacks: It visits all groups, as long as the framework has room for more
//!   roles.

mod agent_demand;
mod agent_reservations;
mod bookings;
mod causes;
mod conflicts;
mod equivalence_classes;
mod fitting;
mod forecast;
mod gpu_reserve;
mod gpus;
mod guarantees;
mod handles;
mod handover;
mod limit_reservations;
mod order;
mod other_frameworks;
mod owner_rankings;
mod partitions;
mod pass;
mod plan;
mod preemption;
mod promotions;
mod quotas;
mod role_changes;
mod search;
mod shares;
#[cfg(test)]
mod tests;
mod timeline;
mod waiting;
mod whole_agents;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::cluster::AgentCapacity;
use api::job_file::JobId;
use libactor::Time;
use protocol::planning::RolePolicy;
use protocol::{AgentId, Owner, Resources, Role};

pub(super) use bookings::BookingTerms;
pub use causes::UnfitAgent;
pub use handles::QueueView;
pub(super) use handles::{QueueEditor, QueueInputs};
pub(super) use pass::{PassHost, run_pass};
pub(super) use preemption::Preemptor;
pub(super) use role_changes::RoleChange;
pub use shares::{ShareBalance, ShareSettings};

use super::fleet::{Booking, BookingKey, Standing};
use super::framework::{RoleNeed, RoleUse, Subscription};
use super::placement::{Placer, has_same_hardware};
use super::store::{ShareKey, TaskKey};
use super::volumes::VolumeMemory;
use crate::limits::RESERVATION_RECOVERY;
use conflicts::ConflictPause;
use waiting::{Demand, GroupKey, WaitingGroup};

/// The state of the queue that a new leader derives from the records and from the master.
#[derive(Debug, Default)]
pub struct JobQueue {
    settings: ShareSettings,
    roles: RolePolicy,
    /// The resources of other frameworks in the roles with a quota.
    used_by_others: BTreeMap<Role, Resources>,

    /// The last time at which work ended on each registered agent, or else the time at which the agent appeared.
    last_uses: BTreeMap<AgentId, Time>,
    bookings: BTreeMap<BookingKey, Arc<Booking>>,
    consumption: quotas::Consumption,
    /// The standings of all bookings and demands, which share them.
    standings: BTreeSet<Arc<Standing>>,
    demands: BTreeMap<JobId, Demand>,
    /// The jobs whose demands [need no complete queue](Demand::is_of_service).
    waiting_services: BTreeSet<JobId>,
    groups: BTreeMap<Arc<GroupKey>, WaitingGroup>,
    equivalence_classes: equivalence_classes::EquivalenceClasses,
    /// Number of waiting jobs of each member.
    backlogs: BTreeMap<ShareKey, usize>,
    promotions: promotions::Promotions,
    /// The jobs with a firm reservation, each with its handover period if it has inherited the reservation.
    firm_jobs: BTreeMap<JobId, Option<handover::HandoverPeriod>>,
    /// The agent of each instance of a service that has released its resources since the last pass.
    returning: BTreeMap<JobId, Vec<AgentId>>,
    /// Services that keep a place on an agent which is not registered.
    unkept: BTreeSet<JobId>,
    /// Batch jobs whose size stays open until a suitable agent registers.
    open_sizes: BTreeSet<JobId>,
    plan: agent_reservations::QueuePlan,
    paused_agents: BTreeMap<AgentId, ConflictPause>,
    paused_groups: BTreeMap<Arc<GroupKey>, ConflictPause>,
    competition: other_frameworks::FrameworkCompetition,
    /// Whether anything has changed since the last pass that could start a job or move a reservation.
    needs_pass: bool,
    /// Whether a pass has tried all groups since the last sweep.
    has_tried_all: bool,
    /// The end of the pause after the last pass.
    next_pass_at: Time,
    /// The time of the alarm for a pass.
    pass_due: Option<Time>,
    /// The time until which agents may still be looking for a new leader.
    recovers_until: Time,
    /// Whether an earlier scheduler has had jobs.
    is_successor: bool,
    default_partition: Option<String>,
    /// Varies the ports of tasks and the IDs of volumes.
    salt: u64,

    forecasts: forecast::Forecasts,
    has_stale_forecast: bool,
    /// Whether waiting jobs may be missing, because their reviews are outstanding.
    is_incomplete: bool,
}

/// The effect of a change of an agent.
pub(super) struct AgentChange {
    /// The jobs that need a review.
    pub(super) affected: BTreeSet<JobId>,
    /// Whether the agent has come or gone, or has another state or address.
    pub(super) has_new_state: bool,
}

impl JobQueue {
    pub(super) fn new(now: Time, is_successor: bool) -> Self {
        Self { recovers_until: now + RESERVATION_RECOVERY, is_successor, ..Self::default() }
    }

    pub(super) fn role_uses(&self, subscription: &Subscription) -> BTreeSet<RoleUse> {
        let waiting: BTreeSet<_> = self.groups.keys().map(|group| &group.standing).collect();
        let need = |one| if waiting.contains(one) { RoleNeed::Waiting } else { RoleNeed::Running };
        let standings = self.standings.iter();
        standings.map(|one| subscription.role_use(&one.role, one.owner.clone(), need(one))).collect()
    }

    /// Returns the roles without which the master would refuse the launches and the reservations of the last pass.
    pub(super) fn required_roles(&self) -> &BTreeSet<Role> {
        &self.plan.used_roles
    }

    /// Converts all times to a clock that was set.
    pub(super) fn move_times(&mut self, convert: impl Fn(Time) -> Time) {
        let pauses = self.paused_agents.values_mut().chain(self.paused_groups.values_mut());
        let times = pauses
            .map(|pause| &mut pause.until)
            .chain(self.demands.values_mut().map(|demand| &mut demand.since))
            .chain(self.promotions.times_mut())
            .chain(self.firm_jobs.values_mut().flatten().flat_map(|one| [&mut one.since, &mut one.until]))
            .chain(self.plan.reservations.iter_mut().map(|reservation| &mut reservation.made_at))
            .chain(self.last_uses.values_mut())
            .chain([&mut self.next_pass_at, &mut self.recovers_until]);
        for time in times {
            *time = convert(*time);
        }
    }

    /// Reports whether a service has the first claim to resources that it has released since the last pass.
    pub(super) fn is_returning(&self, name: &JobId) -> bool {
        self.returning.contains_key(name)
    }

    /// Reports whether a service has places to keep on agents that were not registered at its last review.
    pub(super) fn has_unkept_places(&self, name: &JobId) -> bool {
        self.unkept.contains(name)
    }

    pub(super) fn forget_unkept_places(&mut self, name: &JobId) {
        self.unkept.remove(name);
    }

    pub(super) fn is_booked_as_lost(&self, key: &TaskKey) -> bool {
        self.bookings.get(&BookingKey::Task(key.clone())).is_some_and(|booking| booking.size.is_empty())
    }

    pub(super) fn request_pass(&mut self) {
        self.needs_pass = true;
    }

    pub(super) fn needs_pass(&self) -> bool {
        self.needs_pass
    }

    pub(super) fn has_waiting_services(&self) -> bool {
        !self.waiting_services.is_empty()
    }

    pub(super) fn pass_due(&self) -> Option<Time> {
        self.pass_due
    }

    /// Plans the next pass for the end of the pause after the last one. Returns whether that pause continues.
    pub(super) fn postpone_pass(&mut self, now: Time) -> bool {
        self.pass_due = Some(self.next_pass_at);
        now < self.next_pass_at
    }

    pub(super) fn set_salt(&mut self, salt: u64) {
        self.salt = salt;
    }

    /// Notes a job that needs a review when an agent with other hardware registers.
    pub(super) fn await_size(&mut self, name: &JobId) {
        self.open_sizes.insert(name.clone());
    }

    /// Returns whether the settings have changed, so that all tasks must be booked again.
    pub(super) fn replace_settings(&mut self, settings: ShareSettings) -> bool {
        std::mem::replace(&mut self.settings, settings) != settings
    }

    /// Removes what no job needs any more. The pass applies the ages and shares, which change without any event.
    pub(super) fn sweep_queue(&mut self, now: Time) {
        self.promotions.expire(now);
        self.open_sizes.retain(|name| self.demands.contains_key(name));
        self.standings.retain(|standing| Arc::strong_count(standing) > 1);
        self.has_tried_all = false;
        self.equivalence_classes.unrank_all();
        self.needs_pass |= !self.demands.is_empty();
    }
}

impl QueueView<'_> {
    pub(super) fn check_queue(&self) {
        let queue = self.queue;
        self.fleet.check();
        self.check_outlooks();
        let grouped: usize = queue.groups.values().map(|group| group.by_rank.len()).sum();
        assert_eq!(grouped, queue.demands.len(), "each demand must be in one group");
        assert_eq!(grouped, queue.backlogs.values().sum::<usize>(), "each demand must be in one backlog");
        let services = queue.demands.values().filter(|demand| demand.is_of_service()).map(Demand::name);
        assert!(services.eq(&queue.waiting_services), "each demand of a service must be listed");
        queue.equivalence_classes.check(queue.groups.len());
        let booked = queue
            .bookings
            .keys()
            .filter(|key| matches!(key, BookingKey::Task(task) if !self.tables.is_marked(&task.job)));
        let tasks = self.tables.tasks.keys().filter(|key| !self.tables.is_marked(&key.job));
        assert!(booked.cloned().eq(tasks.cloned().map(BookingKey::Task)), "each task must be booked");
        let running = queue.demands.keys().filter(|name| self.tables.tasks.has_any(name));
        for name in running.filter(|name| !self.tables.is_frozen(name)) {
            let launching = [self.tables.current(name)].into_iter().chain(self.tables.fallback(name));
            for version in launching {
                Placer::check_indexes(&self.sites, version);
            }
        }
    }

    /// Returns the roles that the last pass has used, as far as the master still accepts them.
    pub(crate) fn required_roles(&self) -> BTreeSet<Role> {
        self.queue.required_roles().iter().filter(|role| self.is_permitted(role)).cloned().collect()
    }

    /// Adds the uses of roles for storage to other uses, and returns the permitted ones.
    pub(crate) fn with_storage_uses(
        &self,
        mut uses: BTreeSet<RoleUse>,
        volumes: &VolumeMemory,
    ) -> Vec<RoleUse> {
        let new = |role: &Role, owner| self.subscription.role_use(role, owner, RoleNeed::Storage);
        for (_, claim) in self.tables.released_volumes() {
            let owner = Owner { submitter: claim.reserver.principal.clone(), ..Owner::default() };
            uses.insert(new(&claim.reserver.role, owner));
        }
        for volume in volumes.ordered() {
            let team = self.policy.directory.team_of_role(&volume.role);
            uses.insert(new(&volume.role, Owner { team, submitter: None }));
        }
        for key in volumes.disks.deferred_tasks() {
            let Some(task) = self.tables.tasks.get(key) else { continue };
            let version = self.tables.version(&key.job, task.version);
            uses.insert(new(&version.spec.role(), version.owner()));
        }
        uses.into_iter().filter(|one| self.is_permitted(&one.role)).collect()
    }
}

impl QueueEditor<'_> {
    pub(super) fn replace_agent(&mut self, id: &AgentId, capacity: Option<AgentCapacity>) -> AgentChange {
        let mut affected = BTreeSet::new();
        let old = self.fleet.agent(id);
        if old == capacity.as_ref() {
            return AgentChange { affected, has_new_state: false };
        }
        let has_same_info = old.zip(capacity.as_ref()).is_some_and(|(old, new)| old.info == new.info);
        let has_same_state = old.zip(capacity.as_ref()).is_some_and(|(old, new)| {
            old.connected == new.connected
                && old.deactivated == new.deactivated
                && old.draining == new.draining
                && old.network == new.network
                && old.address == new.address
        });
        if capacity.as_ref().is_some_and(|new| old.is_none_or(|old| !has_same_hardware(old, new))) {
            affected.append(&mut self.queue.open_sizes);
        }
        if !has_same_state {
            affected.extend(self.fleet.bookings_on(id).iter().map(|booking| booking.key.job().clone()));
            // A job stays in the set until its review, which a pause can postpone.
            affected.extend(self.queue.unkept.iter().cloned());
        }
        if capacity.is_none() {
            self.queue.last_uses.remove(id);
        } else if self.fleet.agent(id).is_none_or(|old| !old.used_by_others.is_empty()) {
            self.queue.last_uses.insert(id.clone(), self.inputs.now);
        }
        if !has_same_state || !has_same_info {
            affected.extend(self.inputs.rosters.keys().cloned());
        }
        self.fleet.set(id, capacity);
        self.queue.needs_pass = true;
        AgentChange { affected, has_new_state: !has_same_state }
    }

    /// Removes all bookings. Returns the jobs that have had one, or have a demand.
    pub(super) fn clear_bookings(&mut self) -> BTreeSet<JobId> {
        let mut affected = BTreeSet::new();
        for key in self.queue.bookings.keys().cloned().collect::<Vec<_>>() {
            self.unbook(&key);
            affected.insert(key.job().clone());
        }
        self.clear_rates();
        self.queue.equivalence_classes.unrank_all();

        affected.extend(self.queue.demands.keys().cloned());
        self.queue.forecasts = forecast::Forecasts::default();
        self.queue.needs_pass = true;
        affected
    }
}
