//! The queue of all teams: it decides when and where the tasks start that the reviews of jobs want.
//! `docs/internals/queue.md` has the design, and a table of the modules.
//!
//! ```text
//!   demand ──► group ──► its turn in a pass ──► fits, and delays no reservation ──► launch ──► booking
//!                ▲               └──► reservation ──► preemption                       │
//!                └──────────────────────── the master reports a conflict ◄─────────────┘
//! ```

mod agent_demand;
mod bookings;
mod causes;
mod fair_size;
mod features;
mod fitting;
mod fleet;
mod forecast;
mod gpus;
mod launches;
mod lineup;
mod load;
mod partitions;
mod pass;
mod placement;
mod plan;
mod pledges;
mod preemption;
mod quotas;
mod reservations;
mod rivals;
mod search;
mod shares;
mod standing;
mod timeline;
mod waiting;
mod whole_agents;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::job_file::JobId;
use libactor::Time;
use protocol::planning::{Capacity, ClusterUpdate, RolePolicy};
use protocol::{AgentId, Owner, Resources, Role};

pub(super) use bookings::KeptPlace;
pub use causes::UnfitAgent;
pub(super) use launches::ip_of;
pub use placement::Obstacle;
pub(crate) use shares::ShareBalance;
pub use shares::{ShareKey, ShareRecord, ShareSettings};

use super::Jobs;
use crate::limits::{AGENTS_INTERVAL, RESERVATION_RECOVERY, WAITING_AGENTS_INTERVAL};
use bookings::{Booking, BookingKey};
use launches::ConflictPause;
use standing::Standing;
use waiting::{Demand, GroupKey, WaitingGroup};

/// The end of a task that does not end by itself.
const NEVER: Time = Time::from_nanos(u64::MAX);
/// The end of a batch task without a time limit, or of a task of another framework. It follows all known times.
const UNKNOWN: Time = Time::from_nanos(u64::MAX - 1);

/// The state of the queue that a new leader derives from the records and from the master.
#[derive(Debug, Default)]
pub(super) struct JobQueue {
    settings: ShareSettings,
    pub(super) roles: RolePolicy,
    /// The resources of other frameworks in the roles with a quota.
    used_by_others: BTreeMap<Role, Resources>,
    fleet: fleet::Fleet,
    /// The last time at which work ended on each registered agent, or else the time at which the agent appeared.
    last_uses: BTreeMap<AgentId, Time>,
    bookings: BTreeMap<BookingKey, Arc<Booking>>,
    consumption: quotas::Consumption,
    /// The standings of all bookings and demands, which share them.
    standings: BTreeSet<Arc<Standing>>,
    demands: BTreeMap<JobId, Demand>,
    groups: BTreeMap<Arc<GroupKey>, WaitingGroup>,
    promotions: BTreeMap<ShareKey, lineup::Promotion>,
    /// Number of instances of each service that have released their resources since the last pass.
    returning: BTreeMap<JobId, usize>,
    /// Services that keep a place on an agent which is not registered.
    unkept: BTreeSet<JobId>,
    /// Batch jobs whose size stays open until a suitable agent registers.
    open_sizes: BTreeSet<JobId>,
    plan: reservations::QueuePlan,
    paused_agents: BTreeMap<AgentId, ConflictPause>,
    paused_groups: BTreeMap<Arc<GroupKey>, ConflictPause>,
    rivalry: rivals::Rivalry,
    /// Whether anything has changed since the last pass that could start a job or move a reservation.
    pub(super) needs_pass: bool,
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
    /// The version of the last launch, so that an array does not hash its description for each task.
    last_work: protocol::recovery::Work,
    forecast: OnceCell<forecast::Forecast>,
    has_stale_forecast: bool,
}

/// The use of a role by the jobs of an owner.
pub(super) struct RoleOfOwner<'a> {
    pub(super) role: &'a Role,
    pub(super) owner: &'a Owner,
    pub(super) is_waiting: bool,
}

impl JobQueue {
    pub(super) fn new(now: Time, is_successor: bool) -> Self {
        Self { recovers_until: now + RESERVATION_RECOVERY, is_successor, ..Self::default() }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.demands.is_empty() && self.bookings.is_empty() && !self.rivalry.has_offers()
    }

    pub(super) fn roles_of_owners(&self) -> impl Iterator<Item = RoleOfOwner<'_>> {
        let waiting: BTreeSet<_> = self.groups.keys().map(|group| &group.standing).collect();
        self.standings.iter().map(move |standing| RoleOfOwner {
            role: &standing.role,
            owner: &standing.owner,
            is_waiting: waiting.contains(standing),
        })
    }

    /// Converts all times to a clock that was set.
    pub(super) fn move_times(&mut self, convert: impl Fn(Time) -> Time) {
        let pauses = self.paused_agents.values_mut().chain(self.paused_groups.values_mut());
        let times = pauses
            .map(|pause| &mut pause.until)
            .chain(self.demands.values_mut().map(|demand| &mut demand.since))
            .chain(self.promotions.values_mut().map(|promotion| &mut promotion.until))
            .chain(self.plan.reservations.iter_mut().map(|reservation| &mut reservation.made_at))
            .chain(self.last_uses.values_mut())
            .chain([&mut self.next_pass_at, &mut self.recovers_until]);
        for time in times {
            *time = convert(*time);
        }
    }
}

impl Jobs {
    /// Returns an agent that is registered.
    pub fn agent(&self, id: &AgentId) -> Option<&Capacity> {
        self.queue.fleet.get(id).map(|host| &host.capacity)
    }

    /// Returns the IDs of the registered agents.
    pub(super) fn agent_ids(&self) -> impl Iterator<Item = &AgentId> {
        self.queue.fleet.all().map(|host| &host.id)
    }

    /// Returns the time after which the machine needs the next update of the cluster, unless it is idle.
    pub fn cluster_interval(&self) -> Option<Duration> {
        let is_waiting = !self.queue.demands.is_empty() || self.queue.rivalry.has_offers();
        self.needs_agents().then_some(if is_waiting { WAITING_AGENTS_INTERVAL } else { AGENTS_INTERVAL })
    }

    /// Returns the resources of a registered agent that no task uses.
    pub(super) fn free_on(&self, id: &AgentId) -> Option<&Resources> {
        self.queue.fleet.get(id).map(|host| &host.free)
    }

    /// Returns the registered agents that may have volumes.
    pub(super) fn agents_with_reservations(&self) -> impl Iterator<Item = &AgentId> {
        self.queue.fleet.all().filter(|host| !host.is_plain).map(|host| &host.id)
    }

    /// Discards the findings that jobs fit nowhere, after a network disk has stopped excluding agents.
    pub(super) fn reconsider_agents(&mut self) {
        self.queue.fleet.epoch += 1;
        self.queue.needs_pass = true;
    }

    /// Keeps new tasks from an agent, or admits them again. The agent need not be registered.
    pub fn exclude_agent(&mut self, id: &AgentId, is_excluded: bool) {
        self.queue.fleet.exclude(id, is_excluded);
        self.stale.extend(self.rosters.keys().cloned());
        self.queue.needs_pass = true;
    }

    /// Returns the number of agents and jobs that decisions have visited so far. It measures their cost without a clock.
    pub fn decision_steps(&self) -> u64 {
        self.queue.fleet.steps()
    }

    /// Sets the way in which use is counted from now on.
    pub fn set_share_settings(&mut self, settings: ShareSettings) {
        if std::mem::replace(&mut self.queue.settings, settings) != settings {
            self.rebuild_queue();
        }
    }

    pub(super) fn update_cluster(&mut self, mut update: ClusterUpdate) {
        if let Some(version) = update.masters_protocol {
            self.masters_protocol = version;
        }
        if update.is_complete {
            for host in self.queue.fleet.all() {
                update.agents.entry(host.id.clone()).or_default();
            }
        }
        for (id, capacity) in update.agents {
            self.update_agent(&id, capacity);
        }
        let queue = &mut self.queue;
        queue.needs_pass |= queue.used_by_others != update.used_by_others;
        queue.used_by_others = update.used_by_others;
        queue.rivalry.note_update(update.has_rivals);
        if let Some(roles) = update.roles.filter(|roles| *roles != queue.roles) {
            queue.roles = roles;
            self.subscription.has_stale_roles = true;
            self.rebuild_queue();
        }
        self.subscription.has_stale_roles |= self.subscription.lacks_roles;
        self.destroy_released_volumes();
        self.send_volume_orders();
    }

    pub(super) fn update_agent(&mut self, id: &AgentId, capacity: Option<Capacity>) {
        let old = self.agent(id);
        if old == capacity.as_ref() {
            return;
        }
        let has_same_info = old.zip(capacity.as_ref()).is_some_and(|(old, new)| old.info == new.info);
        let has_same_state = old.zip(capacity.as_ref()).is_some_and(|(old, new)| {
            old.connected == new.connected
                && old.deactivated == new.deactivated
                && old.draining == new.draining
                && old.network == new.network
                && old.address == new.address
        });
        if capacity.as_ref().is_some_and(|new| old.is_none_or(|old| !fair_size::has_same_hardware(old, new)))
        {
            self.stale.append(&mut self.queue.open_sizes);
        }
        if !has_same_state {
            self.network.is_outdated = true;
            self.stale
                .extend(self.queue.fleet.bookings_on(id).iter().map(|booking| booking.key.job().clone()));
            self.stale.append(&mut self.queue.unkept);
        }
        if capacity.is_none() {
            self.queue.last_uses.remove(id);
        } else if self.agent(id).is_none_or(|old| !old.used_by_others.is_empty()) {
            self.queue.last_uses.insert(id.clone(), self.now);
        }
        if !has_same_state || !has_same_info {
            self.stale.extend(self.rosters.keys().cloned());
        }
        self.queue.fleet.set(id, capacity);
        self.queue.needs_pass = true;
    }

    /// Derives all bookings and demands again, after a failover or a change of the rules by which they are classified.
    pub(super) fn rebuild_queue(&mut self) {
        for key in self.queue.bookings.keys().cloned().collect::<Vec<_>>() {
            self.unbook(&key);
            self.stale.insert(key.job().clone());
        }
        self.clear_rates();
        for key in self.tables.tasks.keys_where(|_| true) {
            self.work_on(&key.job, |jobs| jobs.book_task(&key));
        }
        self.stale.extend(self.queue.demands.keys().cloned());
        self.queue.forecast.take();
        self.queue.needs_pass = true;
    }

    /// Removes what no job needs any more. The pass applies the ages and shares, which change without any event.
    pub(super) fn sweep_queue(&mut self) {
        if self.trusts_clock() {
            self.forget_old_shares();
        }
        let queue = &mut self.queue;
        queue.open_sizes.retain(|name| queue.demands.contains_key(name));
        queue.standings.retain(|standing| Arc::strong_count(standing) > 1);
        queue.promotions.retain(|_, promotion| promotion.until + crate::limits::AGE_STEP > self.now);
        queue.needs_pass |= !queue.demands.is_empty();
    }

    pub(super) fn check_queue(&self) {
        let queue = &self.queue;
        queue.fleet.check();
        let grouped: usize = queue.groups.values().map(|group| group.by_rank.len()).sum();
        assert_eq!(grouped, queue.demands.len(), "each demand must be in one group");
        let booked = queue
            .bookings
            .keys()
            .filter(|key| matches!(key, BookingKey::Task(task) if !self.is_marked(&task.job)));
        let tasks = self.tables.tasks.keys().filter(|key| !self.is_marked(&key.job));
        assert!(booked.cloned().eq(tasks.cloned().map(BookingKey::Task)), "each task must be booked");
    }
}
