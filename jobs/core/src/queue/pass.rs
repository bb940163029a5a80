//! A pass through the queue. It visits the jobs in the [`QueueOrder`]. Each job starts if it can, and otherwise may get a
//! reservation that the jobs behind it must respect. `flows/decision.rs` explains the order of these steps.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::job_file::JobId;
use libactor::Time;
use protocol::AgentId;
use protocol::planning::LENT_RESOURCES;

use super::agent_reservations::{AgentReservation, QueuePlan};
use super::conflicts::ConflictPause;
use super::equivalence_classes::CandidateCursors;
use super::handles::{QueueEditor, QueueView};
use super::limit_reservations::LimitOpening;
use super::order::{QueueOrder, QueueTurn};
use super::preemption::{Preemptor, Victim};
use super::quotas::Allowance;
use super::search::{HostSearch, Shortlist};
use super::waiting::Demand;
use crate::fleet::{BookingKey, Load, NEVER, Tier, UNKNOWN};
use crate::limits::{
    EQUIVALENCE_DEPTH, FREE_STEPS, FULL_TURN_PAUSE, LAUNCH_BYTES_PER_TURN, LOAN_REVIEW_INTERVAL,
    MAX_FAILED_RESERVATIONS, MAX_OWN_RESERVATIONS, MAX_PASS_PAUSE, MAX_PASS_ROLES, MAX_PASS_STEPS,
    PAUSE_PER_STEP, TASKS_PER_TURN,
};
use crate::placement::{Placement, Placer, counts_tasks};
use crate::store::{JobVersion, ShareKey, TaskKey, only};

/// The state of one pass.
struct QueuePass {
    now: Time,
    previous: QueuePlan,
    /// The placers of the jobs that this pass has tried to start.
    placers: BTreeMap<JobId, Placer>,
    shortlists: BTreeMap<JobId, Shortlist>,
    cursors: CandidateCursors,
    first_step: u64,
    launched: usize,
    /// The size of the descriptions of the launched tasks.
    bytes: u64,
    /// The last tier in which a job has got no reservation. Those of later jobs in that tier must remain open to it.
    skipped_tier: Option<Tier>,
    /// Number of attempts to reserve, by member and tier.
    attempts: BTreeMap<(ShareKey, Tier), usize>,
    failed_reservations: usize,
    /// Whether a job without GPUs has had its turn, and could not start.
    has_waiter_without_gpus: bool,
    /// Whether a task with GPUs has started after that turn. It may leave a part of their reserve to the earlier job.
    has_shrunk_reserve: bool,
    /// The first time at which a decision changes without any event.
    due: Time,
}

impl QueuePass {
    fn is_full(&self, view: &QueueView<'_>) -> bool {
        let is_slow = self.launched > 0 && view.fleet.steps() - self.first_step > MAX_PASS_STEPS;
        is_slow || self.has_filled_turn(view)
    }

    /// Reports whether the pass has launched as much as one turn may.
    fn has_filled_turn(&self, view: &QueueView<'_>) -> bool {
        self.launched >= TASKS_PER_TURN
            || self.bytes >= LAUNCH_BYTES_PER_TURN
            || view.queue.plan.used_roles.len() >= MAX_PASS_ROLES
    }

    /// Counts an attempt to reserve agents, unless the job's owner or the whole pass has had enough of them.
    fn begin_reservation(&mut self, demand: &Demand, has_room: bool) -> bool {
        let standing = demand.standing();
        let attempts = self.attempts.entry((standing.account.member.clone(), standing.tier)).or_default();
        if *attempts >= MAX_OWN_RESERVATIONS {
            return false;
        }
        if !has_room || self.failed_reservations >= MAX_FAILED_RESERVATIONS {
            self.skipped_tier = Some(standing.tier);
            return false;
        }
        *attempts += 1;
        true
    }

    fn repeat_at(&mut self, time: Time) {
        if time > self.now {
            self.due = self.due.min(time);
        }
    }
}

/// A job that cannot start in this pass.
struct Waiter<'a> {
    demand: &'a Demand,
    placer: &'a Placer,
    allowances: &'a [Allowance],
    opening: LimitOpening,
    /// The agents on which an instance with GPUs can join other services. If there are any, it waits for one of them.
    with_services: Vec<AgentId>,
    is_firm: bool,
    may_become_firm: bool,
}

impl<'a> Waiter<'a> {
    fn search(&'a self, view: &'a QueueView<'a>) -> HostSearch<'a> {
        let search = HostSearch::new(view, self.demand, self.placer).starting_from(self.opening.at);
        if self.with_services.is_empty() { search } else { search.among(&self.with_services) }
    }
}

impl QueueView<'_> {
    fn continue_after_start(&self, order: &mut QueueOrder, turn: &QueueTurn, started: &Demand) {
        // An array changes its group with its first task.
        if let Some(rest) = self.queue.demands.get(started.name()).filter(|rest| rest.group != started.group)
        {
            order.follow_with(QueueTurn::of_rank(&rest.rank, turn.is_backfill));
        }
        let Some(group) = self.queue.groups.get(&started.group) else { return };
        let next = if turn.is_backfill {
            group.shortest().map(|rank| QueueTurn::of_rank(rank, true))
        } else {
            group.by_rank.first().map(|rank| self.turn_of(&self.queue.demands[&rank.job]))
        };
        if let Some(next) = next {
            order.follow_with(next);
        }
    }

    /// Reports whether a job may start or get a reservation in this pass.
    pub(super) fn takes_turn(&self, demand: &Demand) -> bool {
        let _focus = self.focus.on(demand.name());
        (!self.queue.is_incomplete || demand.is_of_service())
            && self.is_permitted(&demand.standing().role)
            && !self.pause_of(demand).is_some_and(ConflictPause::is_lasting)
            && self.queue.plan.of(demand.name()).is_none()
            && !self.has_uncounted_tasks(demand)
    }

    fn pause_of(&self, demand: &Demand) -> Option<&ConflictPause> {
        self.queue.last_pause(&demand.group).filter(|pause| pause.until > self.now)
    }

    /// Reports whether a job has constraints that count its tasks, and tasks whose agents have not returned after a
    /// failover.
    fn has_uncounted_tasks(&self, demand: &Demand) -> bool {
        counts_tasks(&demand.version().spec)
            && self.fleet.bookings_away().any(|booking| {
                let BookingKey::Task(key) = &booking.key else { return false };
                key.job == *demand.name() && self.tables.tasks[key].unreachable_since.is_none()
            })
    }

    fn find_reservation(&self, pass: &mut QueuePass, waiter: &Waiter<'_>) -> Option<AgentReservation> {
        let demand = waiter.demand;
        let has_room = self.queue.plan.has_room_for(demand, waiter.is_firm, self.fleet.usable_agents());
        if !pass.begin_reservation(demand, has_room) {
            return None;
        }
        let previous = pass.previous.of(demand.name());
        // A new leader has no previous agents, and must find them again to keep the reserved time.
        let is_exact = waiter.is_firm && previous.is_none();
        let found = waiter.search(self).each_instance().find_map(|search| search.reserve(previous, is_exact));
        if found.is_none() {
            pass.skipped_tier = Some(demand.standing().tier);
            pass.failed_reservations += 1;
        }
        found
    }
}

impl QueueEditor<'_> {
    /// Puts a job before all others of its tier, and with it the jobs whose reservations precede its own.
    pub(super) fn make_firm(&mut self, name: &JobId) {
        let earlier = self.queue.plan.reservations.iter().filter(|one| one.start < UNKNOWN);
        let mut time = self.inputs.now;
        for name in earlier.map(|one| &one.job).chain([name]) {
            let since = self.tables.jobs[name].reserved_since;
            if since.is_none() {
                self.tables.jobs.edit_without_review(name).reserved_since = Some(time);
                self.queue.firm_jobs.insert(name.clone(), None);
            }
            time = time.max(since.unwrap_or(time) + std::time::Duration::from_nanos(1));
        }
    }
}

/// The owner of the queue. Each launch and each preemption changes the bookings on which the rest of a pass depends,
/// so the owner carries them out at once.
pub(crate) trait PassHost {
    fn view(&self) -> QueueView<'_>;
    fn editor(&mut self) -> QueueEditor<'_>;
    /// Records and books one task, or all members of a gang. Returns the size of their launch in bytes. `is_loan` tells
    /// the master that the guarantees allow the launch because scavengers give way.
    fn start_tasks(&mut self, version: &JobVersion, placements: Vec<Placement>, is_loan: bool) -> u64;
    fn preempt_task(&mut self, victim: &TaskKey, by: Preemptor<'_>);
}

/// Runs one pass. In an incomplete queue, it visits only the services.
pub(crate) fn run_pass(host: &mut impl PassHost) {
    let now = host.view().now;
    let mut pass = QueuePass {
        now,
        previous: std::mem::take(&mut host.editor().queue.plan),
        placers: BTreeMap::new(),
        shortlists: BTreeMap::new(),
        cursors: CandidateCursors::default(),
        first_step: host.view().fleet.steps(),
        launched: 0,
        bytes: 0,
        skipped_tier: None,
        attempts: BTreeMap::new(),
        failed_reservations: 0,
        has_waiter_without_gpus: false,
        has_shrunk_reserve: false,
        due: host.editor().queue.end_of_next_pause(now).unwrap_or(NEVER),
    };
    let is_incomplete = host.view().queue.is_incomplete;
    pass.end_overdue_loans(host);
    pass.serve_returning(host);
    pass.serve_in_order(host);
    // An expensive pass delays the next one, so that no queue can occupy the thread.
    let steps = (host.view().fleet.steps() - pass.first_step).saturating_sub(FREE_STEPS);
    let mut pause = PAUSE_PER_STEP.saturating_mul(steps.try_into().unwrap_or(u32::MAX)).min(MAX_PASS_PAUSE);
    if pass.has_shrunk_reserve {
        pass.repeat_at(now + pause.max(FULL_TURN_PAUSE));
    }
    if pass.is_full(&host.view()) {
        if steps + FREE_STEPS <= MAX_PASS_STEPS {
            pause = FULL_TURN_PAUSE;
        }
        pass.repeat_at(now + pause);
    } else if !is_incomplete {
        host.editor().queue.has_tried_all = true;
        host.editor().queue.equivalence_classes.rankings.note_complete_pass();
    }

    if !is_incomplete {
        pass.cursors.rank(&mut host.editor());
    }
    let queue = host.editor().queue;
    queue.next_pass_at = now + pause;
    queue.needs_pass = false;
    queue.has_stale_forecast = true;
    queue.pass_due = Some(pass.due).filter(|time| *time < UNKNOWN);
}

impl QueuePass {
    /// Preempts the scavengers that use the guarantees of other frameworks.
    fn end_overdue_loans(&mut self, host: &mut impl PassHost) {
        for name in LENT_RESOURCES {
            let view = host.view();
            let victims = view.overdue_borrowers(name);
            // After a failover, the guarantee may be free or in use on the agents that have not returned yet.
            if !victims.is_empty() && view.fleet.expects_hosts(view.tables) {
                return self.repeat_at(self.now + LOAN_REVIEW_INTERVAL);
            }
            for victim in victims {
                host.preempt_task(&victim, Preemptor::Lender);
            }
        }
    }

    /// Lets services replace the instances that have just released resources, before any other job can take these.
    /// Services on every agent are next, because they cannot go elsewhere.
    fn serve_returning(&mut self, host: &mut impl PassHost) {
        let view = host.view();
        let with_posts = view.sites.rosters.keys().filter_map(|name| view.queue.demands.get(name));
        let vacancies: BTreeMap<JobId, Vec<Option<AgentId>>> = with_posts
            .filter(|demand| demand.standing().tier.class == protocol::JobClass::Service)
            .map(|demand| (demand.name().clone(), vec![None; demand.wanted.count]))
            .collect();
        let returning = std::mem::take(&mut host.editor().queue.returning);
        let returning =
            returning.into_iter().map(|(name, agents)| (name, agents.into_iter().map(Some).collect()));
        for (name, places) in returning.chain(vacancies) {
            for vacated in places {
                let Some(demand) = host.view().queue.demands.get(&name).cloned() else { break };
                let is_outranked = self
                    .previous
                    .reservations
                    .iter()
                    .any(|one| one.group.standing.preempts(demand.standing()));
                if is_outranked
                    || self.has_filled_turn(&host.view())
                    || !host.view().takes_turn(&demand)
                    || !self.start(host, &demand, vacated.as_slice())
                {
                    break;
                }
            }
        }
    }

    fn select_candidates(&mut self, host: &mut impl PassHost) -> QueueOrder {
        if host.view().queue.is_incomplete {
            return QueueOrder::of_services(&host.view());
        }
        let QueueEditor { queue, fleet, .. } = host.editor();
        if queue.uses_rankings() {
            queue.equivalence_classes.rankings.follow_reservers(fleet);
            // The equivalence classes that this pass leaves out still compete with other frameworks.
            if queue.equivalence_classes.rankings.has_ranked() {
                queue.plan.hungry_roles = std::mem::take(&mut self.previous.hungry_roles);
            }
        } else {
            queue.equivalence_classes.unrank_all();
        }
        let depth = if queue.has_tried_all { EQUIVALENCE_DEPTH } else { usize::MAX };
        self.cursors.select_candidates(&host.view(), &self.previous, depth)
    }

    /// Selects another owner beside a job that waits for something other than room.
    fn pass_over(&mut self, host: &mut impl PassHost, order: &mut QueueOrder, demand: &Demand) {
        self.cursors.note_hindrance(host.editor().queue, &demand.group);
        self.cursors.pass_over(&host.view(), order, &demand.group);
    }

    /// Selects the jobs that may fit although the first job of a group has not started.
    fn continue_after_wait(
        &mut self,
        host: &mut impl PassHost,
        order: &mut QueueOrder,
        turn: &QueueTurn,
        demand: &Demand,
        is_within_limits: bool,
    ) {
        let view = host.view();
        let never_fits = view.known_outlook(demand) == Some(false);
        if never_fits {
            self.cursors.advance_class(&view, order, &demand.group);
        }
        let shortest = view.queue.groups[&demand.group].shortest();
        if let Some(rank) = shortest.filter(|rank| view.queue.demands[&rank.job].tenure < demand.tenure) {
            order.follow_with(QueueTurn::of_rank(rank, true));
        }
        if never_fits
            || !is_within_limits
            || view.pause_of(demand).is_some()
            || view.queue.plan.is_preempting(&demand.group)
        {
            self.pass_over(host, order, demand);
        } else {
            self.cursors.note_lack_of_room(&view, order, &demand.group, turn);
        }
    }

    fn serve_in_order(&mut self, host: &mut impl PassHost) {
        let mut order = self.select_candidates(host);
        while !self.is_full(&host.view())
            && let Some(turn) = order.next_turn(&host.view())
        {
            let Some(demand) = host.view().queue.demands.get(&turn.rank.job).cloned() else { continue };
            let _focus = host.view().focus.on(demand.name());
            if !host.view().takes_turn(&demand) {
                if !turn.is_backfill {
                    self.cursors.advance_class(&host.view(), &mut order, &demand.group);
                    self.pass_over(host, &mut order, &demand);
                }
                continue;
            }
            let period = host.view().handover_period(&demand);
            if self.start(host, &demand, &[]) {
                if turn.is_promoted() {
                    host.editor().start_promotion(&demand);
                    order.use_promotion();
                }
                host.view().continue_after_start(&mut order, &turn, &demand);
                self.cursors.advance_class(&host.view(), &mut order, &demand.group);
                self.cursors.advance_ranking(&host.view(), &mut order, &demand.group);
                for rank in self.cursors.extremes(host.view().queue, &demand.group) {
                    order.follow_with(QueueTurn::of_rank(rank, true));
                }
                if let Some(next) = period.and_then(|one| host.editor().hand_over(&demand, one)) {
                    order.insert(&host.view(), &next, host.view().turn_of(&next));
                }
            } else if !turn.is_backfill {
                self.has_waiter_without_gpus |= demand.shape().load.gpus == 0;
                let is_within_limits = self.plan_start(host, &turn, &demand);
                if turn.is_firm()
                    && is_within_limits
                    && self.now < host.view().queue.recovers_until
                    && host.view().queue.plan.of(demand.name()).is_none()
                {
                    // Some reserved agents have not found the new leader yet. Later jobs would take the others.
                    self.repeat_at(host.view().queue.recovers_until);
                    return;
                }
                self.continue_after_wait(host, &mut order, &turn, &demand, is_within_limits);
            }
        }
    }

    /// Launches the next task of a job, or its whole gang. Returns whether that was possible. `vacated` has the agent on
    /// which a service has just released an instance.
    fn start(&mut self, host: &mut impl PassHost, demand: &Demand, vacated: &[AgentId]) -> bool {
        let view = host.view();
        let _focus = view.focus.on(demand.name());
        let name = demand.name();
        if view.known_outlook(demand) == Some(false) || view.pause_of(demand).is_some() {
            return false;
        }
        let reached = view.reached_limits(demand);
        if !reached.iter().all(Allowance::is_headroom) {
            return false;
        }
        let new_placer = || Placer::beside_active_tasks(&view.sites, demand.version());
        let has_old_groups = self.placers.get(name).is_some_and(Placer::has_groups);
        let placer = self.placers.entry(name.clone()).or_insert_with(new_placer);
        let shortlist = self.shortlists.entry(name.clone()).or_default();
        let mut found = shortlist.place(HostSearch::new(&view, demand, placer));
        if found.is_none() && has_old_groups {
            *placer = new_placer();
            found = shortlist.place(HostSearch::new(&view, demand, placer));
        }
        if found.is_none() && vacated.iter().any(|id| view.fleet.accepts_tasks(id)) {
            // A service must not lose its place because GPUs have become free beside it.
            found = HostSearch::new(&view, demand, placer).among(vacated).ignoring_gpu_reserve().place();
        }
        let search = HostSearch::new(&view, demand, placer);
        let blocks_agent =
            |one: &Placement| view.fleet.get(&one.agent_id).is_some_and(|host| search.blocks_agent(host));
        if vacated.is_empty() && found.iter().flatten().any(blocks_agent) {
            let with_services = search.agents_of_gpu_services();
            if !with_services.is_empty() {
                found = search.among(&with_services).place();
            }
        }
        let Some(placements) = found else { return false };
        // Resources that are reserved for the job's role are no part of the headroom for guarantees.
        let mut resources = placements.iter().flat_map(|placement| &placement.fit.parts).flatten();
        if !reached.is_empty() && resources.all(|one| one.reservations.is_empty()) {
            return false;
        }
        let parts = placements.iter().flat_map(|placement| &placement.fit.parts);
        let is_loan =
            view.needs_loan(demand.standing(), parts.map(Load::of).fold(Load::default(), Load::plus));
        let mut rest = demand.wanted.clone();
        for placement in &placements {
            rest.positions.subtract(&only(placement.position));
            rest.count -= 1;
        }
        self.launched += placements.len();
        self.has_shrunk_reserve |= self.has_waiter_without_gpus && demand.shape().load.gpus > 0;
        host.editor().queue.plan.used_roles.insert(demand.standing().role.clone());

        self.previous.forget(name);
        self.bytes += host.start_tasks(demand.version(), placements, is_loan);
        host.editor().end_firm_reservation(name);
        host.editor().remove_demand(name);
        let may_change_group = demand.group.starts_job || !host.view().tables.jobs[name].retries.is_empty();
        if rest.count > 0 && may_change_group {
            let rest = host.view().queued_demand(name, rest);
            host.editor().insert_demand(rest);
        } else if rest.count > 0 {
            let rest = Demand { wanted: rest, since: self.now, ..demand.clone() };
            host.editor().insert_demand(rest);
        }
        true
    }

    /// Keeps agents and parts of limits for a job that cannot start, if it is one of the first such jobs, and preempts
    /// tasks for it. Returns whether the job's own limits would let it start now.
    fn plan_start(&mut self, host: &mut impl PassHost, turn: &QueueTurn, demand: &Demand) -> bool {
        let view = host.view();
        let name = demand.name();
        let reached = view.reached_limits(demand);
        let is_within_limits = reached.iter().all(|allowance| allowance.is_headroom());
        let has_borrowed = view.queue.plan.borrowed.values().any(|group| Arc::ptr_eq(group, &demand.group));
        if has_borrowed || view.known_outlook(demand) == Some(false) {
            return is_within_limits;
        }
        let new_placer = || Placer::beside_active_tasks(&view.sites, demand.version());
        let placer = self.placers.remove(name).unwrap_or_else(new_placer);
        if !HostSearch::new(&view, demand, &placer).can_reserve() {
            return is_within_limits;
        }
        let opening = view.limit_opening(demand, &reached);
        // A firm reservation would let a further promotion escape its pause. Only a gang cannot start without one.
        let is_further = turn.is_promoted()
            && view.queue.promotions.count(&demand.standing().account.member, self.now) > 0;
        let may_become_firm = !turn.is_firm() && (!is_further || demand.shape().members > 1);
        let allowances = view.allowances(&demand.group);
        let waiter = Waiter {
            demand,
            placer: &placer,
            allowances: &allowances,
            opening,
            with_services: HostSearch::new(&view, demand, &placer).agents_of_gpu_services(),
            is_firm: turn.is_firm(),
            may_become_firm,
        };
        // Agents do not idle for a job at its limit, unless backfill or possible victims have filled that limit.
        let is_ready = reached.is_empty() || opening.is_by_preemption;
        let had_agents = turn.is_firm() || self.previous.of(name).is_some();
        if opening.at < UNKNOWN && (is_ready || had_agents) {
            host.editor().queue.plan.hungry_roles.insert(demand.standing().role.clone());
            let mut found = host.view().find_reservation(self, &waiter);
            found.take_if(|reservation| {
                is_ready && waiter.search(&host.view()).reclaims_before(reservation.start)
            });
            if let Some(mut reservation) = found {
                reservation.yields_to_guarantees = reached.iter().any(|allowance| allowance.is_headroom());
                self.make_reservation(host, &waiter, reservation);
            } else if is_ready {
                self.preempt_without_reservation(host, &waiter);
            }
        }
        if opening.at < NEVER {
            // The limit with the narrowest scope suffices: a user at their own limit must not idle that of the team.
            let narrowest = reached.iter().map(|allowance| &allowance.key.scope).max();
            for allowance in reached.iter().filter(|allowance| Some(&allowance.key.scope) == narrowest) {
                host.editor().reserve_limit(demand, allowance, 1, opening.at);
            }
        }
        is_within_limits
    }

    /// Adds a reservation to the plan, and preempts the tasks that are in its way.
    fn make_reservation(
        &mut self,
        host: &mut impl PassHost,
        waiter: &Waiter<'_>,
        mut reservation: AgentReservation,
    ) {
        let view = host.view();
        let demand = waiter.demand;
        let start = reservation.start;
        let search = waiter.search(&view).at_position(reservation.position);
        reservation.is_preempting = search.is_preempting(&reservation)
            || (waiter.opening.is_by_preemption && waiter.opening.at == start);
        let victims = if reservation.is_preempting {
            let wanted = view.queue.groups[&demand.group].tasks as u64;
            let allowed =
                waiter.allowances.iter().map(|allowance| view.starts_at(demand, allowance, wanted, start));
            search.widen(&mut reservation, self.previous.of(demand.name()), allowed.fold(wanted, u64::min))
        } else {
            search.victims(&reservation)
        };
        self.preempt_when_due(host, demand, victims);
        if start < UNKNOWN {
            let starts = reservation.agents.values().sum::<u64>() / demand.shape().members as u64;
            self.clear_limits(host, waiter, starts, start);
            if reservation.has_idle_resources
                && waiter.may_become_firm
                && self.skipped_tier != Some(demand.standing().tier)
            {
                host.editor().make_firm(demand.name());
            }
        }
        self.repeat_at(start);
        host.editor().queue.plan.add(demand, reservation);
    }

    fn preempt_without_reservation(&mut self, host: &mut impl PassHost, waiter: &Waiter<'_>) {
        let Some(borrowed) = waiter.search(&host.view()).borrow_agents() else { return };
        for agent_id in borrowed.agents {
            host.editor().queue.plan.borrowed.insert(agent_id, waiter.demand.group.clone());
        }
        self.preempt_when_due(host, waiter.demand, borrowed.victims);
        self.clear_limits(host, waiter, 1, borrowed.start);
    }

    /// Makes sure that the limits of a job have room for a number of starts at a time.
    fn clear_limits(&mut self, host: &mut impl PassHost, waiter: &Waiter<'_>, starts: u64, start: Time) {
        for allowance in waiter.allowances {
            let victims = host.view().limit_victims(waiter.demand, allowance, starts, start);
            self.preempt_when_due(host, waiter.demand, victims);
            host.editor().reserve_limit(waiter.demand, allowance, starts, start);
        }
    }

    fn preempt_when_due(&mut self, host: &mut impl PassHost, demand: &Demand, victims: Vec<Victim>) {
        for victim in victims {
            self.repeat_at(victim.due);
            if victim.due <= self.now {
                host.preempt_task(&victim.task, Preemptor::Job(demand.standing()));
            }
        }
    }
}
