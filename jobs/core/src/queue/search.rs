//! The choice of agents for tasks that start now. Batch tasks and all tasks with GPUs are packed. The other instances of
//! services are spread.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use api::job_file::{Constraint, Rule, Written};
use libactor::Time;
use protocol::{AgentId, Resources};

use super::agent_reservations::AgentReservation;
use super::bookings::Tenure;
use super::handles::QueueView;
use super::waiting::Demand;
use crate::fleet::{Fleet, Host, HostOrder, NEVER, UNKNOWN};
use crate::limits::{COMPARED_AGENTS, MAX_PACKING_DELAY, MAX_SORTED_AGENTS, SHORTLIST_STARTS};
use crate::placement::{Placement, Placer};
use crate::store::{VolumeKey, each_position};

/// The question where the next task of a job can run.
#[derive(Clone, Copy)]
pub(super) struct HostSearch<'a> {
    pub(super) view: &'a QueueView<'a>,
    pub(super) demand: &'a Demand,
    pub(super) placer: &'a Placer,
    pub(super) position: u32,
    /// The earliest time for a reservation.
    pub(super) not_before: Time,
    /// Preferences of the job that count as constraints.
    preferred: &'a [Written<Constraint>],
    /// The only agents to consider.
    among: Option<&'a [AgentId]>,
    /// Whether a task without GPUs must leave CPUs and memory for the free GPUs of an agent.
    pub(super) leaves_gpu_reserve: bool,
}

/// The first agents that were open to a job. Its next starts in the same pass need not skip the unsuitable agents again.
#[derive(Default)]
pub(super) struct Shortlist {
    agents: Vec<AgentId>,
    /// Number of further starts for which the list still has the best agents.
    starts: usize,
}

impl Shortlist {
    /// Places the next task of a job, and renews the list if the search was long.
    pub(super) fn place(&mut self, search: HostSearch<'_>) -> Option<Vec<Placement>> {
        if self.starts > 0
            && let Some(placements) = search.among(&self.agents).place()
        {
            self.starts -= 1;
            return Some(placements);
        }
        self.starts = 0;
        let first_step = search.fleet().steps();
        let placements = search.each_instance().find_map(HostSearch::place)?;
        let was_long = search.fleet().steps() - first_step > MAX_SORTED_AGENTS as u64;
        if was_long && search.has_similar_starts() {
            let mut hosts = search.open_hosts().take(SHORTLIST_STARTS + COMPARED_AGENTS).peekable();
            // Sorting the list would not keep the agents with GPUs behind the others.
            let has_gpus = hosts.peek().is_some_and(|first| first.total_load.gpus > 0);
            let similar = hosts.take_while(|host| (host.total_load.gpus > 0) == has_gpus);
            self.agents = similar.map(|host| host.id.clone()).collect();
            self.starts = SHORTLIST_STARTS;
        }
        Some(placements)
    }
}

/// The reason why a task must not use free resources now.
pub(super) enum Hindrance<'a> {
    /// The master has just refused a launch on the agent, with this message.
    Conflict(&'a str),
    Maintenance,
    /// An earlier job starts on the agent as soon as its victims have ended.
    Preemption,
    Reservation(&'a AgentReservation),
}

/// The drawbacks of an agent on which a task fits, the worst first.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Drawbacks {
    has_failed_there: bool,
    /// Whether a maintenance would interrupt a task without a time limit.
    has_maintenance: bool,
    wastes_gpus: bool,
    /// Whether the task would take CPUs or memory from the reserve for free GPUs.
    takes_gpu_reserve: bool,
    /// Number of instances of the same service, if that is spread.
    neighbors: usize,
    /// Whether the agent would have most instances of a service that is packed.
    is_crowded: bool,
    /// Whether a part of a GPU would need an unused device.
    splits_gpu: bool,
    /// Whether the task would be the first with GPUs on the agent that never ends.
    blocks_agent: bool,
    /// For a task with GPUs that does not give way: the GPUs that are free or used by scavengers, in thousandths.
    unclaimed_gpus: u64,
}

impl<'a> HostSearch<'a> {
    pub(super) fn new(view: &'a QueueView<'a>, demand: &'a Demand, placer: &'a Placer) -> Self {
        Self {
            view,
            demand,
            placer,
            position: demand.next_position(),
            not_before: view.now,
            preferred: &[],
            among: None,
            leaves_gpu_reserve: true,
        }
    }

    pub(super) fn at_position(self, position: u32) -> Self {
        Self { position, ..self }
    }

    pub(super) fn starting_from(self, not_before: Time) -> Self {
        Self { not_before, ..self }
    }

    pub(super) fn among(self, agents: &'a [AgentId]) -> Self {
        Self { among: Some(agents), ..self }
    }

    pub(super) fn ignoring_gpu_reserve(self) -> Self {
        Self { leaves_gpu_reserve: false, ..self }
    }

    pub(super) fn fleet(self) -> &'a Fleet {
        self.view.fleet
    }

    /// Returns the agent that the task belongs to, if its service runs on every agent.
    pub(super) fn post(self) -> Option<&'a AgentId> {
        self.view.sites.vacant_post(self.demand.name(), self.position)
    }

    /// Returns the few agents to which a volume or a constraint limits the task, if there is such a limit.
    pub(super) fn narrow_choice(self) -> Option<Vec<&'a Host>> {
        let fleet = self.fleet();
        if let Some(id) = self.post() {
            fleet.count_steps(1);
            return Some(fleet.get(id).into_iter().collect());
        }
        if let Some(claim) = self.placer.claim(&self.view.sites, self.position) {
            return Some(fleet.get(&claim.agent_id).into_iter().collect());
        }
        if let Some(agents) = self.among {
            return Some(agents.iter().map(|id| fleet.visit(id)).collect());
        }
        let constraints = self.placer.version.spec.placement.constraints.iter().chain(self.preferred);
        let choices = constraints.filter_map(|constraint| {
            let Rule::Is(value) = &constraint.rule else { return None };
            Some(fleet.by_value(&constraint.field).get(value))
        });
        let size = |agents: &Option<&BTreeSet<AgentId>>| agents.map_or(0, BTreeSet::len);
        let agents = choices.min_by_key(size).filter(|agents| size(agents) <= MAX_SORTED_AGENTS)?;
        Some(agents.into_iter().flatten().map(|id| fleet.visit(id)).collect())
    }

    /// Reports whether an agent is large enough for the task, and meets its constraints.
    pub(super) fn admits(self, host: &Host) -> bool {
        host.is_usable
            && !self.demand.shape().shunned.contains(&host.id)
            && self.post().is_none_or(|id| *id == host.id)
            && host.total_load.contains(self.demand.shape().load)
            && self.placer.admits(&self.view.sites, host, self.position).is_ok()
            && self.preferred.iter().all(|preference| preference.admits(host.info()))
    }

    /// Returns the agents that [admit](Self::admits) the task.
    pub(super) fn hosts(self, order: HostOrder) -> Box<dyn Iterator<Item = &'a Host> + 'a> {
        let need = self.demand.shape().load;
        let Some(mut hosts) = self.narrow_choice() else {
            return Box::new(self.fleet().hosts(order, need).filter(move |host| self.admits(host)));
        };
        match order {
            HostOrder::Pack | HostOrder::Size => hosts.sort_by_key(|host| host.free_load),
            HostOrder::Spread | HostOrder::Emptiest => hosts.sort_by_key(|host| Reverse(host.free_load)),
            HostOrder::NextEnd => hosts.sort_by_key(|host| host.bookings.first().map(|first| first.end)),
            HostOrder::Below(_) => hosts.sort_by_cached_key(|host| host.lowest_tier()),
        }
        Box::new(hosts.into_iter().filter(move |host| self.admits(host)))
    }

    /// Completes the test whether resources suffice, after their standard amounts were found to be enough.
    pub(super) fn can_use(self, host: &Host, resources: impl FnOnce() -> Resources) -> bool {
        if self.demand.shape().is_whole_agent {
            let resources = resources();
            return self.demand.group.covers_agent(host, &resources)
                && self.placer.carve(&self.view.sites, host, &resources, self.position).is_ok();
        }
        if host.has_exclusive_task && !self.demand.version().spec.is_on_every_agent() {
            // The resources that are free beside that task are for residents, so others must count on its end.
            let resources = resources();
            return resources.cpus().millis() > host.free_load.cpus
                && self.placer.carve(&self.view.sites, host, &resources, self.position).is_ok();
        }
        self.placer.is_simple_on(host)
            || self.placer.carve(&self.view.sites, host, &resources(), self.position).is_ok()
    }

    pub(super) fn has_room(self, host: &Host) -> bool {
        host.free_load.contains(self.demand.shape().load)
            && self.copies_beside_reserve(host, host.unclaimed) > 0
            && self.can_use(host, || host.free.clone())
    }

    /// Returns the first time from `start` on at which the task does not collide with an agent's maintenance. A task
    /// without a time limit may start until the window begins: a window in the next month must not idle the agent.
    pub(super) fn after_maintenance(self, host: &Host, start: Time) -> Time {
        let Some(window) = host.capacity.unavailability else { return start };
        let begin = Time::from_nanos(window.start.0);
        let collides = match self.demand.tenure {
            Tenure::Limited(length) => start + length > begin,
            Tenure::Unknown | Tenure::Endless => start >= begin && start < UNKNOWN,
        };
        if collides { start.max(window.duration.map_or(NEVER, |length| begin + length)) } else { start }
    }

    /// Returns why `copies` of the task must not start on an agent that has room for them.
    pub(super) fn hindrance(self, host: &Host, copies: u64) -> Option<Hindrance<'a>> {
        let now = self.view.now;
        if let Some(pause) = self.view.queue.paused_agents.get(&host.id).filter(|pause| pause.until > now) {
            return Some(Hindrance::Conflict(&pause.message));
        }
        if self.after_maintenance(host, now) > now {
            return Some(Hindrance::Maintenance);
        }
        let borrower = self.view.queue.plan.borrowed.get(&host.id);
        if borrower.is_some_and(|borrower| borrower.standing.tier >= self.demand.standing().tier) {
            return Some(Hindrance::Preemption);
        }
        let reservation = self.view.queue.plan.on(&host.id)?;
        self.would_delay(reservation, host, copies).then_some(Hindrance::Reservation(reservation))
    }

    /// Returns the agents on which a task can start now, in the order of packing or spreading.
    pub(super) fn open_hosts(self) -> impl Iterator<Item = &'a Host> {
        let order = if self.demand.spreads() { HostOrder::Spread } else { HostOrder::Pack };
        self.hosts(order).filter(move |host| self.has_room(host) && self.hindrance(host, 1).is_none())
    }

    /// Reports whether a further instance of a packed service should go to another agent, to survive the loss of this one.
    pub(super) fn is_crowded(self, host: &Host) -> bool {
        self.demand.tenure == Tenure::Endless
            && !self.demand.spreads()
            && self.placer.crowds(&self.view.sites, host)
    }

    /// Reports whether the task would be the first with GPUs on an agent that never ends.
    pub(super) fn blocks_agent(self, host: &Host) -> bool {
        self.is_gpu_service()
            && !host.bookings.iter().any(|booking| booking.end == NEVER && booking.claim().load.gpus > 0)
    }

    fn is_gpu_service(self) -> bool {
        self.demand.tenure == Tenure::Endless
            && self.demand.shape().load.gpus > 0
            && !self.demand.standing().gives_way
    }

    /// Returns the agents on which an instance with GPUs can join other services soon, if scavengers make room for it.
    /// It must prefer these to a free agent, which it would block for ever for the jobs that need all GPUs.
    pub(super) fn agents_of_gpu_services(self) -> Vec<AgentId> {
        if !self.is_gpu_service() || !self.demand.version().spec.placement.prefer.is_empty() {
            return Vec::new();
        }
        let avoided = self.view.sites.avoided_agents(self.demand.name(), self.position);
        let is_suitable = |host: &&Host| {
            let drawbacks = self.drawbacks(host, &avoided);
            host.unclaimed.load.contains(self.demand.shape().load)
                && Drawbacks { splits_gpu: false, unclaimed_gpus: 0, ..drawbacks } == Drawbacks::default()
                && self.is_open_to_services(host)
                && self.room_at(host) <= self.view.now + MAX_PACKING_DELAY
        };
        let suitable = self.hosts(HostOrder::Size).filter(is_suitable);
        suitable.take(COMPARED_AGENTS).map(|host| host.id.clone()).collect()
    }

    /// Reports whether an agent is free of hindrances, or is reserved by a service that starts there soon after this instance
    /// began to wait.
    fn is_open_to_services(self, host: &Host) -> bool {
        let plan = &self.view.queue.plan;
        match plan.on(&host.id) {
            Some(reservation) => {
                reservation.is_preempting
                    && reservation.group.standing.tier.class == protocol::JobClass::Service
                    && reservation.start <= self.demand.since + MAX_PACKING_DELAY
            }
            None => plan.is_unreserved(&host.id) && self.hindrance(host, 1).is_none(),
        }
    }

    fn drawbacks(self, host: &Host, avoided: &[AgentId]) -> Drawbacks {
        let is_ahead = |window: protocol::Unavailability| window.start.0 > self.view.now.as_nanos();
        let claims_gpus = self.demand.shape().load.gpus > 0 && !self.demand.standing().gives_way;
        Drawbacks {
            is_crowded: self.is_crowded(host),
            blocks_agent: self.blocks_agent(host),
            unclaimed_gpus: if claims_gpus {
                host.unclaimed.load.gpus.saturating_sub(self.demand.shape().load.gpus)
            } else {
                0
            },
            has_failed_there: avoided.contains(&host.id),
            has_maintenance: self.demand.tenure >= Tenure::Unknown
                && host.capacity.unavailability.is_some_and(is_ahead),
            wastes_gpus: self.demand.shape().load.gpus == 0 && host.total_load.gpus > 0,
            takes_gpu_reserve: self.takes_reserve(host),
            splits_gpu: self.splits_gpu(host),
            neighbors: if self.demand.spreads() { self.placer.tasks_on(&self.view.sites, host) } else { 0 },
        }
    }

    /// Compares the first open agents, and returns the best ones for a start.
    fn best_hosts(self, avoided: &[AgentId]) -> Option<Vec<&'a Host>> {
        let members = self.demand.shape().members;
        // A retry prefers another agent even to the job's own preferences.
        let mut open =
            self.open_hosts().filter(|host| self.preferred.is_empty() || !avoided.contains(&host.id));
        let mut compared = Vec::new();
        let mut flawless = 0;
        for host in open.by_ref().take(members + COMPARED_AGENTS) {
            compared.push(host);
            flawless += usize::from(self.drawbacks(host, avoided) == Drawbacks::default());
            if flawless == members {
                break;
            }
        }
        compared.sort_by_cached_key(|host| self.drawbacks(host, avoided));
        self.placer.choose_members(compared.into_iter().chain(open))
    }

    /// Returns this search with all preferences of the job, and then with fewer and fewer, down to none.
    pub(super) fn by_preference(self) -> impl Iterator<Item = Self> {
        let all = self.demand.version().spec.placement.prefer.as_slice();
        let with_first = (1..=all.len()).rev().map(move |count| &all[..count]);
        let choices = with_first.chain(all.chunks(1).skip(1)).chain([&all[..0]]);
        choices.map(move |preferred| Self { preferred, ..self })
    }

    /// Places the task, or all members of a gang in the order of their ranks.
    pub(super) fn place(self) -> Option<Vec<Placement>> {
        let shape = self.demand.shape();
        if self.fleet().free_load().copies(shape.load) < shape.members as u64 {
            return None;
        }
        let avoided = self.view.sites.avoided_agents(self.demand.name(), self.position);
        let hosts = self.by_preference().find_map(|search| search.best_hosts(&avoided))?;
        let placements = hosts.into_iter().zip(self.position..).map(|(host, position)| {
            let mut fit = self.placer.carve(&self.view.sites, host, &host.free, position).ok()?;
            self.take_whole_agent(host, &mut fit);
            Some(Placement { position, agent_id: host.id.clone(), fit })
        });
        placements.collect()
    }

    /// Reports whether further tasks wait that choose among the same agents, in the same order.
    fn has_similar_starts(self) -> bool {
        let spec = &self.demand.version().spec;
        self.demand.wanted.count > 1
            && self.demand.shape().members == 1
            && spec.placement.prefer.is_empty()
            && !spec.is_on_every_agent()
            && !spec.task.is_stateful()
    }

    /// Returns a search for each waiting instance that differs from the others. Instances with volumes are bound to
    /// different agents, and all others are alike.
    pub(super) fn each_instance(self) -> impl Iterator<Item = Self> {
        let wanted = &self.demand.wanted;
        let count = if wanted.version.spec.is_on_every_agent() {
            usize::MAX
        } else if wanted.version.spec.task.is_stateful() {
            wanted.count
        } else {
            wanted.count.min(1)
        };
        let mut has_unbound = false;
        let differs = move |position: &u32| {
            let key = VolumeKey::of_instance(self.demand.name(), *position);
            self.placer.claim(&self.view.sites, *position).is_some()
                || self.view.tables.disks.contains_key(&key)
                || self.at_position(*position).post().is_some()
                || !std::mem::replace(&mut has_unbound, true)
        };
        each_position(&wanted.positions)
            .take(count)
            .filter(differs)
            .map(move |position| self.at_position(position))
    }

    /// Returns the agents on which the task would fit if they were idle.
    pub(super) fn suitable_hosts(self) -> impl Iterator<Item = &'a Host> {
        self.hosts(HostOrder::Size).filter(move |host| self.can_use(host, || host.total.clone()))
    }
}
