//! Reservations and backfill. Source: EASY (Lifka, 1995), here with one such reservation for each kind of agents.
//!
//! Each pass makes the reservations again, in the order of the queue. The agents of the previous pass are always among
//! the candidates, and no task was started that outlasts their reserved time. So that time can only become earlier.
//!
//! A reservation names a job, some agents, and the time at which these agents will have room. The queue computes that
//! time from the time limits of the running tasks.
//!
//! While the reserved agents are still full, a reservation costs nothing, so the next pass may give the agents to a
//! job that fair share now prefers. Once resources stand idle for a reservation, it becomes *firm*, and its job stays
//! at the front of its tier. For this, the reservation must have a known start time, and the pass must not have
//! skipped a job ahead of it in the same tier. The job's record stores this fact, so it survives a failover. The
//! first firm reservation never loses its agents to another job. The others can lose agents to a reservation ahead of
//! them in the queue, but never to backfill. `gpu_reserve.rs` explains how a reserved start can still become later.
//!
//! The queue sometimes suspends all promotions except the first of each owner. A firm reservation would keep a job in
//! front nevertheless. So if an owner's second promoted job needs only one agent, its reservation becomes firm only
//! when a reservation behind it does.
//!
//! Only a few jobs get reservations, because each reservation hinders backfill. So further reservations for the same
//! kind of agents may cover at most an eighth of the agents, unless they are firm. One member gets at most four
//! reservations in a tier.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::job_file::{GpuFilter, JobId, Rule};
use libactor::Time;
use protocol::{AgentId, Resource, Resources, Role};

use super::gpus::GpuContention;
use super::handles::{QueueEditor, QueueView};
use super::limit_reservations::LimitReservation;
use super::quotas::LimitKey;
use super::search::HostSearch;
use super::waiting::{Demand, GroupKey, Outlook};
use crate::fleet::{Booking, Claim, Host, HostOrder, Load, NEVER, Standing, Tier, UNKNOWN};
use crate::limits::{COMPARED_AGENTS, MAX_RESERVATIONS, MIN_SCAVENGED_TIME, RESERVED_PART};
use crate::placement::Placer;
use crate::volumes::is_ordinary;

/// Agents that are kept for a waiting job from a certain time on.
#[derive(Debug)]
pub(super) struct AgentReservation {
    pub(super) job: JobId,
    pub(super) group: Arc<GroupKey>,
    /// The position of the task for which the agents were chosen.
    pub(super) position: u32,
    /// The latest start; [`UNKNOWN`] if a task without a time limit is in the way.
    pub(super) start: Time,
    /// Number of tasks for which each agent is reserved.
    pub(super) agents: BTreeMap<AgentId, u64>,
    /// The time of the first pass that has made the reservation.
    pub(super) made_at: Time,
    /// Whether any of the reserved CPUs or GPUs are free already.
    pub(super) has_idle_resources: bool,
    /// Whether the job waits for preempted tasks.
    pub(super) is_preempting: bool,
    /// Whether the master keeps the resources from other frameworks.
    pub(super) is_published: bool,
    /// Whether the free resources are guaranteed to other roles, which may therefore still take them.
    pub(super) yields_to_guarantees: bool,
}

/// The properties by which jobs compete for the same agents.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AgentKind {
    tier: Tier,
    /// The names of GPUs and custom resources.
    special: Vec<Arc<str>>,
    gpu_filter: GpuFilter,
    constraints: Vec<String>,
    partitions: Vec<String>,
    closed_partitions: Vec<String>,
    /// The job, if volumes bind it to its agents.
    bound_job: Option<JobId>,
}

impl AgentKind {
    pub(super) fn of(demand: &Demand) -> Self {
        let spec = &demand.version().spec;
        let names = demand.shape().size.iter().map(|resource| &resource.name);
        let constraints = spec.placement.constraints.iter();
        let selecting = constraints.filter(|one| !matches!(one.rule, Rule::MaxPer(_) | Rule::GroupBy(_)));
        Self {
            tier: demand.standing().tier,
            gpu_filter: demand.shape().gpu_filter.clone(),
            special: names.filter(|name| !["cpus", "mem", "disk"].contains(&&***name)).cloned().collect(),
            constraints: selecting.map(ToString::to_string).collect(),
            partitions: demand.shape().partitions.clone(),
            closed_partitions: demand.shape().closed_partitions.clone(),
            bound_job: (spec.is_on_every_agent() || spec.task.is_bound() || spec.task.is_stateful())
                .then(|| spec.name.clone()),
        }
    }
}

/// The result of a pass for the jobs that still wait. An agent has at most one reservation.
#[derive(Debug, Default)]
pub(super) struct QueuePlan {
    pub(super) reservations: Vec<AgentReservation>,
    /// The position of each reserved agent's reservation.
    by_agent: BTreeMap<AgentId, usize>,
    /// The kinds of agents that have a reservation with a known start.
    served: BTreeSet<AgentKind>,
    pub(super) limit_reservations: BTreeMap<LimitKey, LimitReservation>,
    /// The agents of the jobs that have no reservation, and wait only for their victims.
    pub(super) borrowed: BTreeMap<AgentId, Arc<GroupKey>>,
    /// The roles with jobs that lack only resources.
    pub(super) hungry_roles: BTreeSet<Role>,
    /// The roles of the launches and the reservations.
    pub(super) used_roles: BTreeSet<Role>,
}

impl QueuePlan {
    pub(super) fn on(&self, id: &AgentId) -> Option<&AgentReservation> {
        self.by_agent.get(id).map(|position| &self.reservations[*position])
    }

    pub(super) fn is_unreserved(&self, id: &AgentId) -> bool {
        !self.by_agent.contains_key(id) && !self.borrowed.contains_key(id)
    }

    pub(super) fn of(&self, job: &JobId) -> Option<&AgentReservation> {
        self.reservations.iter().find(|reservation| reservation.job == *job)
    }

    /// Removes the reservation of a job from the plan of an earlier pass, in which agents are no longer looked up.
    pub(super) fn forget(&mut self, job: &JobId) {
        self.by_agent.clear();
        self.reservations.retain(|reservation| reservation.job != *job);
    }

    pub(super) fn is_preempting(&self, group: &Arc<GroupKey>) -> bool {
        self.reservations.iter().any(|reservation| reservation.is_preempting && reservation.group == *group)
            || self.borrowed.values().any(|borrower| borrower == group)
    }

    /// Reports whether a further job gets a reservation. Each one keeps resources idle, so after the first one for
    /// a kind of agents, the others must stay within a small part of the cluster.
    pub(super) fn has_room_for(&self, demand: &Demand, is_firm: bool, usable_agents: usize) -> bool {
        let reserved = self.by_agent.len() + demand.shape().members;
        if reserved > usable_agents || self.reservations.len() >= MAX_RESERVATIONS {
            return false;
        }
        is_firm || reserved <= usable_agents / RESERVED_PART || !self.served.contains(&AgentKind::of(demand))
    }

    pub(super) fn add(&mut self, demand: &Demand, reservation: AgentReservation) {
        // A job that may wait forever must not leave the others without a reservation.
        if reservation.start < UNKNOWN && !reservation.is_preempting {
            self.served.insert(AgentKind::of(demand));
        }
        self.used_roles.insert(demand.standing().role.clone());
        let position = self.reservations.len();
        self.by_agent.extend(reservation.agents.keys().map(|id| (id.clone(), position)));
        self.reservations.push(reservation);
    }
}

/// Resources that become free at a time.
pub(super) struct Release<'a> {
    pub(super) at: Time,
    pub(super) load: Load,
    pub(super) claim: Claim,
    pub(super) resources: &'a Resources,
}

/// An agent with the first time at which a task fits there.
struct Opening<'a> {
    host: &'a Host,
    at: Time,
}

impl Host {
    /// Returns the resources that a waiting job can count on, in the order of their times.
    pub(super) fn releases(&self, waiting: &Standing, now: Time) -> Vec<Release<'_>> {
        let mut releases = Vec::new();
        for booking in &self.bookings {
            let at = booking.end_for(waiting, now);
            releases.push(Release {
                at,
                load: booking.load,
                claim: booking.claim(),
                resources: &booking.resources,
            });
        }
        let resources = &self.capacity.used_by_others;
        if !resources.is_empty() {
            let load = Load::of(resources);
            let claim = Claim { load, is_cpu_task: false };
            releases.push(Release { at: UNKNOWN, load, claim, resources });
        }
        releases.retain(|release| release.at < NEVER);
        releases.sort_by_key(|release| release.at);
        releases
    }
}

impl<'a> HostSearch<'a> {
    /// Returns the first time at which an agent has room for the task, or [`NEVER`].
    pub(super) fn room_at(self, host: &Host) -> Time {
        if self.has_room(host) {
            return self.view.now;
        }
        let releases = host.releases(self.demand.standing(), self.view.now);
        let mut load = host.free_load;
        let mut unclaimed = host.unclaimed;
        for (position, release) in releases.iter().enumerate() {
            load = load.plus(release.load);
            unclaimed = unclaimed.after_release(release.claim);
            let free = || releases[..=position].iter().map(|one| one.resources).chain([&host.free]).sum();
            if load.contains(self.demand.shape().load)
                && self.copies_beside_reserve(host, unclaimed) > 0
                && self.can_use(host, free)
            {
                return if self.fits_beside_services(host) { release.at } else { NEVER };
            }
        }
        NEVER
    }

    /// Reports whether the bookings that never end leave enough of an agent. The sum of its releases is too large while
    /// the agent is overbooked, as it is when another framework has won the race for the resources of a launch.
    fn fits_beside_services(self, host: &Host) -> bool {
        let standing = self.demand.standing();
        let mut lasting = host
            .bookings
            .iter()
            .filter(|booking| booking.end_for(standing, self.view.now) == NEVER)
            .peekable();
        if lasting.peek().is_none() {
            return true;
        }
        let rest = host.total.clone() - lasting.map(|booking| &booking.resources).sum();
        Load::of(&rest).contains(self.demand.shape().load)
    }

    fn suits_eventually(self, host: &Host) -> bool {
        self.admits(host) && self.ignoring_gpu_reserve().room_at(host) < NEVER
    }

    /// Reports whether enough agents will have room for a start.
    fn will_have_room(self) -> bool {
        self.each_instance().any(|search| {
            let hosts = search.hosts(HostOrder::Size).filter(|host| search.room_at(host) < NEVER);
            self.placer.choose_members(hosts).is_some()
        })
    }

    /// Reports whether a time can be reserved for the job. The reserves of GPUs change with each task, so unlike
    /// [`Self::fits_eventually`], this answer cannot be stored.
    pub(super) fn can_reserve(self) -> bool {
        let mut with_gpus = self.fleet().hosts(HostOrder::Size, Load { gpus: 1, ..self.demand.shape().load });
        self.fits_eventually()
            && (!with_gpus.next().is_some_and(|host| self.has_reserve_against(host, &self.demand.group))
                || self.will_have_room())
    }

    fn opening(self, host: &'a Host) -> Option<Opening<'a>> {
        let at = self.after_maintenance(host, self.room_at(host).max(self.not_before));
        (at < NEVER).then_some(Opening { host, at })
    }

    /// Reports whether the job fits once the batch tasks have ended. Services never end, so a job that does not fit
    /// beside them gets no reservation.
    pub(super) fn fits_eventually(self) -> bool {
        if let Some(fits) = self.view.known_outlook(self.demand) {
            return fits;
        }
        let fits = self.ignoring_gpu_reserve().will_have_room();
        if let Some(group) = self.view.queue.groups.get(&self.demand.group) {
            group.outlook.set(Some(Outlook { epoch: self.fleet().epoch(), fits }));
        }
        fits
    }

    /// Returns the unreserved agents that promise the earliest start: those of the previous reservation, and at most
    /// `breadth` from each index.
    fn candidates(self, previous: Option<&AgentReservation>, breadth: usize) -> Vec<Opening<'a>> {
        let is_unreserved = |host: &&Host| self.view.queue.plan.is_unreserved(&host.id);
        let mut hosts: Vec<&Host> = Vec::new();
        if breadth >= self.fleet().usable_agents() {
            hosts.extend(self.hosts(HostOrder::Size).filter(is_unreserved));
        } else {
            let earlier =
                previous.iter().flat_map(|one| one.agents.keys()).filter_map(|id| self.fleet().get(id));
            hosts.extend(earlier.filter(is_unreserved).filter(|host| self.admits(host)));
            for order in
                [HostOrder::Emptiest, HostOrder::NextEnd, HostOrder::Below(self.demand.standing().tier)]
            {
                hosts.extend(self.hosts(order).filter(is_unreserved).take(breadth));
            }
            hosts.sort_by_key(|host| &host.id);
            hosts.dedup_by_key(|host| &host.id);
        }
        // Among equal times: stay on the same agents, prefer the least important victims, and wait for few tasks.
        hosts.sort_by_cached_key(|host| {
            let is_new = previous.is_none_or(|previous| !previous.agents.contains_key(&host.id));
            (is_new, host.lowest_tier(), Reverse(host.free_load), host.bookings.len())
        });
        hosts.into_iter().filter_map(|host| self.opening(host)).collect()
    }

    /// Returns the first time at which enough agents are open together, and retains only these agents.
    fn earliest_start(self, openings: &mut Vec<Opening<'a>>) -> Option<Time> {
        loop {
            openings.sort_by_key(|opening| opening.at);
            let mut start = NEVER;
            let open = openings.iter().take_while(|opening| opening.at < NEVER);
            self.placer
                .choose_members(open.inspect(|opening| start = opening.at).map(|opening| opening.host))?;
            // An agent that opens early may have its maintenance at the common start. Each one is moved at most once.
            let mut is_settled = true;
            for opening in openings.iter_mut().filter(|opening| opening.at <= start) {
                let after = self.after_maintenance(opening.host, start);
                if after > start {
                    opening.at = after;
                    is_settled = false;
                }
            }
            if is_settled {
                openings.retain(|opening| opening.at <= start);
                return Some(start);
            }
        }
    }

    /// Chooses agents and a time for the task, or for all members of a gang. `is_exact` compares all agents.
    pub(super) fn reserve(
        self,
        previous: Option<&AgentReservation>,
        is_exact: bool,
    ) -> Option<AgentReservation> {
        let shape = self.demand.shape();
        let breadth = if is_exact { usize::MAX } else { 2 * shape.members + COMPARED_AGENTS };
        let mut openings = self.candidates(previous, breadth);
        let Some(start) = self.earliest_start(&mut openings) else {
            return if breadth < self.fleet().usable_agents() { self.reserve(previous, true) } else { None };
        };
        let mut hosts = self.placer.choose_members(openings.iter().map(|opening| opening.host))?;
        let is_busy_until = |opening: &Opening<'_>| {
            let is_victim = |booking: &Arc<Booking>| self.demand.standing().preempts(&booking.standing);
            // A reservation must not move to an agent just because a later job has preempted the tasks there.
            let stays =
                opening.at == start && previous.is_some_and(|one| one.agents.contains_key(&opening.host.id));
            (stays || !opening.host.bookings.iter().any(is_victim)).then_some(opening.at)
        };
        if start < UNKNOWN {
            // Agents that are busy until the start anyway leave the idle ones to other jobs.
            openings.sort_by_cached_key(|opening| Reverse(is_busy_until(opening)));
            hosts = self.placer.choose_members(openings.iter().map(|opening| opening.host)).unwrap_or(hosts);
        }
        let is_idle = |host: &&Host| {
            if shape.load.gpus > 0 { host.free_load.gpus > 0 } else { host.free_load.cpus > 0 }
        };
        Some(AgentReservation {
            job: self.demand.name().clone(),
            group: self.demand.group.clone(),
            position: self.position,
            start,
            agents: hosts.iter().map(|host| (host.id.clone(), 1)).collect(),
            made_at: previous.map_or(self.view.now, |previous| previous.made_at),
            has_idle_resources: hosts.iter().any(is_idle),
            is_preempting: false,
            yields_to_guarantees: false,
            is_published: previous.is_some_and(|previous| previous.is_published),
        })
    }

    /// Reports whether a reservation is for free resources that are guaranteed to the task's role. That is of no use
    /// to a task that the reserving job would preempt at once.
    pub(super) fn overrides(self, reservation: &AgentReservation) -> bool {
        reservation.yields_to_guarantees
            && self.view.is_guaranteed(&self.demand.group)
            && !reservation.group.standing.preempts(self.demand.standing())
    }

    /// Reports whether `copies` of the task, if they start now on an agent, could delay its reservation.
    pub(super) fn would_delay(self, reservation: &AgentReservation, host: &Host, copies: u64) -> bool {
        let now = self.view.now;
        let GroupKey { standing, shape, .. } = &*reservation.group;
        let is_in_time = |end: Time| end <= reservation.start && end < UNKNOWN;
        if reservation.job == *self.demand.name()
            || self.view.makes_way(self.demand, standing, reservation.start)
            || self.overrides(reservation)
        {
            return false;
        }
        if self.demand.shape().ports.iter().any(|port| port.is_some() && shape.ports.contains(port)) {
            return true;
        }
        // The sums below do not show how little the reserve for GPUs leaves to the two jobs.
        if self.has_reserve_against(host, &reservation.group)
            && self.has_reserve_against(host, &self.demand.group)
        {
            return true;
        }
        // A preemption has chosen its victims. If a task took their room, the next one would need further victims, without end.
        let end_of = |booking: &Booking| {
            if reservation.is_preempting { booking.end } else { booking.end_for(standing, now) }
        };
        let ending = host.bookings.iter().filter(|booking| is_in_time(end_of(booking)));
        let free: Resources = ending.map(|booking| &booking.resources).chain([&host.free]).sum();
        let contention =
            self.gpu_contention(host, copies, &reservation.group, reservation.agents[&host.id], &free);
        if contention == GpuContention::Delays {
            return true;
        }
        let is_usable = |one: &Resource| one.allocatable_to(&standing.role) && is_ordinary(one);
        let free = if host.is_plain { free } else { free.filtered(is_usable) };
        let own = self.demand.group.size_on(host);
        let needed = reservation.group.size_on(host);
        let is_within_reserve = self.stays_within_reserve(reservation, host, copies);
        let is_contested = |one: &&Resource| match &*one.name {
            "gpus" => contention == GpuContention::BySum,
            "cpus" | "mem" => !is_within_reserve,
            _ => true,
        };
        needed.iter().filter(is_contested).any(|Resource { name, .. }| {
            let taken = own.scalar(name).millis().saturating_mul(copies);
            let reserved = needed.scalar(name).millis().saturating_mul(reservation.agents[&host.id]);
            taken > 0 && free.scalar(name).millis() < taken.saturating_add(reserved)
        })
    }
}

impl QueueView<'_> {
    /// Returns the last result of [`HostSearch::fits_eventually`], if that is still valid.
    pub(super) fn known_outlook(&self, demand: &Demand) -> Option<bool> {
        let known = &self.queue.groups.get(&demand.group)?.outlook;
        let Outlook { epoch, fits } = known.get()?;
        if epoch != self.fleet.epoch() {
            known.set(
                self.survives_changes(demand, epoch, fits)
                    .then_some(Outlook { epoch: self.fleet.epoch(), fits }),
            );
        }
        known.get().map(|outlook| outlook.fits)
    }

    /// Reports whether all agents that have changed since an epoch confirm the outlook of a job.
    fn survives_changes(&self, demand: &Demand, epoch: u64, fits: bool) -> bool {
        if !fits && self.fleet.hosts(HostOrder::Size, demand.shape().load).next().is_none() {
            return true;
        }
        let Some(mut changed) = self.fleet.changes_since(epoch) else { return false };
        // A new search for a job that fits ends at the first suitable agents, which is cheaper than many changes.
        if !demand.judges_agents_alone() || (fits && changed.len() > demand.shape().members) {
            return false;
        }
        let _focus = self.focus.on(demand.name());
        let placer = Placer::new(&self.sites, demand.version(), []);
        let search = HostSearch::new(self, demand, &placer);
        // A new search is also cheaper if it has few agents to choose from.
        let mut large_enough = self.fleet.hosts(HostOrder::Size, demand.shape().load);
        if search.narrow_choice().is_some() || large_enough.nth(changed.len()).is_none() {
            return false;
        }
        changed.all(|id| self.fleet.get(id).is_some_and(|host| search.suits_eventually(host)) == fits)
    }

    /// Checks the outlooks that can outlast changes of agents, and that keep jobs from starting.
    pub(super) fn check_outlooks(&self) {
        for demand in self.queue.heads().filter(|demand| !self.tables.is_marked(demand.name())) {
            let Some(outlook) = self.queue.groups[&demand.group].outlook.get() else { continue };
            if !outlook.fits && outlook.epoch == self.fleet.epoch() && demand.judges_agents_alone() {
                let placer = Placer::new(&self.sites, demand.version(), []);
                let search = HostSearch::new(self, demand, &placer);
                let suitable = self.fleet.all().filter(|host| search.suits_eventually(host));
                assert!(
                    suitable.count() < demand.shape().members,
                    "{} fits despite its outlook",
                    demand.name()
                );
            }
        }
    }

    /// Reports whether a task may start now on resources that another job needs from `start` on: the task is more
    /// important, ends in time, or can be preempted.
    pub(super) fn makes_way(&self, demand: &Demand, waiting: &Standing, start: Time) -> bool {
        let own = demand.standing();
        let is_in_time = |end: Time| end <= start && end < UNKNOWN;
        if own.tier > waiting.tier || is_in_time(demand.tenure.end(self.now)) {
            return true;
        }
        let notice = self.preemption_notice(&demand.version().spec, own);
        waiting.preempts(own) && is_in_time(self.now + MIN_SCAVENGED_TIME + notice)
    }
}

impl QueueEditor<'_> {
    pub(super) fn end_firm_reservation(&mut self, name: &JobId) {
        self.queue.firm_jobs.remove(name);
        if self.tables.jobs.get(name).is_some_and(|job| job.reserved_since.is_some()) {
            self.tables.jobs.edit_without_review(name).reserved_since = None;
        }
    }
}
