//! The places and estimated starts of waiting jobs. No decision depends on them, so they are computed only when
//! a user asks, and the result for a long queue is reused for a while.
//!
//! The forecast starts the jobs in the order of the queue, and lets each task use its whole time limit. It follows the
//! amounts of the cluster, of each limit, and of the agents that suit the first shapes. It ignores backfill.
//!
//! A question about one job predicts the first jobs on the agents that have room first. The list of the queue predicts ten
//! times as many jobs on all agents. Beyond that *horizon*, a job has no place or no estimate.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use api::job_file::JobId;
use api::jobs::{QueueEntry, QueuePlace, WaitReason};
use libactor::Time;

use super::JobQueue;
use super::bookings::Tenure;
use super::equivalence_classes::CandidateCursors;
use super::handles::QueueView;
use super::order::{QueueOrder, QueueTurn};
use super::promotions::Contenders;
use super::quotas::{Allowance, Counted, LimitKey, ONE_JOB};
use super::search::HostSearch;
use super::waiting::{Demand, GroupKey, Rank, Shape};
use crate::fleet::{EarlyHosts, Host, Load, NEVER, UNKNOWN};
use crate::limits::{
    EQUIVALENCE_DEPTH, FORECAST_AGE_PER_STEP, FORECAST_AGENTS, FORECAST_JOBS, FORECAST_LARGE_GANG,
    FORECAST_SHAPES, FREE_STEPS, LISTED_FORECAST_JOBS, MAX_FORECAST_AGE, MAX_FORECAST_STEPS,
};
use crate::placement::Placer;
use crate::time::seconds;

/// The time for which a task without a limit is expected to be charged.
const ASSUMED_TENURE: Duration = Duration::from_secs(3600);

/// Amounts by the time from which they are free.
#[derive(Debug, Default)]
struct Availability {
    free_from: BTreeMap<Time, u64>,
    total: u64,
}

impl Availability {
    fn add(&mut self, at: Time, amount: u64) {
        if at < NEVER && amount > 0 {
            let entry = self.free_from.entry(at).or_default();
            *entry = entry.saturating_add(amount);
            self.total = self.total.saturating_add(amount);
        }
    }

    fn earliest(&self, mut amount: u64) -> Time {
        let enough = self.free_from.iter().find(|(_, free)| {
            amount = amount.saturating_sub(**free);
            amount == 0
        });
        enough.map_or(NEVER, |(at, _)| *at)
    }

    /// Uses the amounts that have become free last, so that the others remain for earlier starts.
    fn occupy(&mut self, amount: u64, start: Time, end: Time) {
        let mut missing = amount;
        while missing > 0
            && let Some((&at, free)) = self.free_from.range_mut(..=start).next_back()
        {
            let taken = missing.min(*free);
            *free -= taken;
            missing -= taken;
            self.total = self.total.saturating_sub(taken);
            if *free == 0 {
                self.free_from.remove(&at);
            }
        }
        self.add(end, amount - missing);
    }
}

/// Something of which jobs need an amount.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Supply<'a> {
    /// A resource of all agents.
    Cluster(&'a str),
    /// The places for tasks of one shape.
    Places(&'a Shape),
    Limit(LimitKey),
}

/// The amount of a supply that one start needs.
#[derive(Clone, Copy)]
struct SupplyNeed {
    /// The position in [`Forecaster::supplies`].
    supply: usize,
    amount: u64,
    /// Whether only the first start of a job needs the amount.
    is_per_job: bool,
    /// Whether the supply is independent of the horizon.
    is_limit: bool,
    /// Whether agents without GPUs add to the supply even for a job that needs GPUs.
    is_from_any_agent: bool,
}

/// The properties that the forecast derives once for each group.
#[derive(Clone)]
struct GroupNeeds {
    reason: WaitReason,
    /// Absent if the group cannot start.
    needs: Option<Vec<SupplyNeed>>,
}

#[derive(Clone, Copy, Debug)]
struct ExpectedStart {
    position: usize,
    at: Time,
    reason: WaitReason,
    is_promoted: bool,
}

/// The expected order of the waiting jobs.
#[derive(Debug, Default)]
struct Forecast {
    /// Whether the queue has changed since the forecast was made.
    is_stale: bool,
    /// Whether the queue has had jobs beyond the horizon.
    is_cut_short: bool,
    order: Vec<JobId>,
    /// The jobs beyond the horizon in the order of their submission, once a list has reached them.
    beyond: OnceCell<Vec<JobId>>,
    starts: BTreeMap<JobId, ExpectedStart>,
    /// The time from which a change of the queue discards the forecast.
    expires_at: Time,
}

/// The extent of a forecast.
#[derive(Clone, Copy, PartialEq)]
enum Horizon {
    Near,
    Far,
}

impl Horizon {
    fn max_jobs(self) -> usize {
        match self {
            Self::Near => FORECAST_JOBS,
            Self::Far => LISTED_FORECAST_JOBS,
        }
    }
}

/// The forecasts that questions have needed since the last change.
#[derive(Debug, Default)]
pub(super) struct Forecasts {
    near: OnceCell<Forecast>,
    far: OnceCell<Forecast>,
}

struct Forecaster<'a> {
    /// The agents within the horizon, unless these are all agents.
    early: Option<&'a EarlyHosts<'a>>,
    /// Whether a large gang has needed more than these agents, so that their use from then on is unknown.
    is_exceeded: bool,
    view: &'a QueueView<'a>,
    numbers: BTreeMap<Supply<'a>, usize>,
    supplies: Vec<Availability>,
    groups: BTreeMap<&'a GroupKey, GroupNeeds>,
}

impl<'a> HostSearch<'a> {
    /// Returns the times at which places for the task become free.
    fn places(self, early: Option<&[&'a Host]>) -> Availability {
        let shape = self.demand.shape();
        let most = if shape.members > 1 { 1 } else { u64::MAX };
        let mut places = Availability::default();
        let is_suitable = |host: &&Host| self.admits(host) && self.can_use(host, || host.total.clone());
        let hosts: Vec<&Host> = match early {
            Some(hosts) => hosts.iter().copied().filter(is_suitable).collect(),
            None => self.suitable_hosts().collect(),
        };
        for host in hosts {
            self.fleet().count_steps(host.bookings.len());
            let mut load = host.free_load;
            let mut unclaimed = host.unclaimed;
            let allowed = |unclaimed| most.min(self.copies_beside_reserve(host, unclaimed));
            let mut counted = self.copies_in(host, load, || host.free.clone()).min(allowed(unclaimed));
            places.add(self.after_maintenance(host, self.view.now), counted);
            let releases = host.releases(self.demand.standing(), self.view.now);
            for (position, release) in releases.iter().enumerate() {
                load = load.plus(release.load);
                unclaimed = unclaimed.after_release(release.claim);
                let free = || releases[..=position].iter().map(|one| one.resources).chain([&host.free]).sum();
                let copies = self.copies_in(host, load, free).min(allowed(unclaimed)).max(counted);
                places.add(self.after_maintenance(host, release.at), copies - counted);
                counted = copies;
            }
        }
        places
    }

    fn cluster_supply(self, name: &str, early: Option<&[&'a Host]>) -> Availability {
        let mut supply = Availability::default();
        for host in early.map_or_else(|| self.fleet().all_usable().collect(), <[_]>::to_vec) {
            self.fleet().count_steps(host.bookings.len());
            supply.add(self.view.now, host.free.scalar(name).millis());
            for release in host.releases(self.demand.standing(), self.view.now) {
                supply.add(release.at, release.resources.scalar(name).millis());
            }
        }
        supply
    }

    fn limit_supply(self, allowance: &Allowance) -> Availability {
        let queue = self.view.queue;
        let mut supply = Availability::default();
        supply.add(self.view.now, allowance.available());
        let mut excess = allowance.missing_for(0);
        for release in self.view.limit_releases(self.demand.standing(), &allowance.key, u64::MAX) {
            supply.add(release.at, release.amount.saturating_sub(excess));
            excess = excess.saturating_sub(release.amount);
        }
        if allowance.key.counted == Counted::RunningJobs {
            for job in queue.consumption.batch_jobs(&allowance.key.scope) {
                let bookings = self.view.bookings_of(job).inspect(|_| self.fleet().count_steps(1));
                supply.add(bookings.map(|booking| booking.end).fold(self.view.now, Time::max), ONE_JOB);
            }
        }
        supply
    }
}

impl<'a> Forecaster<'a> {
    fn need(&mut self, supply: Supply<'a>, amount: u64, create: impl FnOnce() -> Availability) -> SupplyNeed {
        let is_per_job = matches!(&supply, Supply::Limit(key) if key.counted == Counted::RunningJobs);
        let is_limit = matches!(&supply, Supply::Limit(_));
        let is_from_any_agent = matches!(&supply, Supply::Cluster(name) if *name != "gpus");
        let number = *self.numbers.entry(supply).or_insert(self.supplies.len());
        if number == self.supplies.len() {
            self.supplies.push(create());
        }
        SupplyNeed { supply: number, amount, is_per_job, is_limit, is_from_any_agent }
    }

    fn needs_of(&mut self, demand: &'a Demand) -> GroupNeeds {
        if let Some(known) = self.groups.get(&*demand.group) {
            return known.clone();
        }
        let view = self.view;
        let early = self.early.map(|early| early.hosts.as_slice());
        let _focus = view.focus.on(demand.name());
        let shape = demand.shape();
        let placer = Placer::beside_active_tasks(&view.sites, demand.version());
        let search = HostSearch::new(view, demand, &placer);
        let allowances = view.allowances(&demand.group);
        let is_early = self.groups.len() < FORECAST_SHAPES;
        let can_start = view.is_permitted(&demand.standing().role)
            && !allowances.iter().any(Allowance::exceeds_max)
            && search.fits_eventually();
        let needs = can_start.then(|| {
            let mut needs = Vec::new();
            for name in shape.size.iter().map(|resource| &*resource.name) {
                needs.push(self.need(Supply::Cluster(name), demand.group.need(name), || {
                    search.cluster_supply(name, early)
                }));
            }
            for limit in allowances.iter().filter(|limit| limit.assured < limit.needed) {
                needs.push(
                    self.need(Supply::Limit(limit.key.clone()), limit.needed, || search.limit_supply(limit)),
                );
            }
            if is_early || self.numbers.contains_key(&Supply::Places(shape)) {
                needs.push(self.need(Supply::Places(shape), shape.members as u64, || search.places(early)));
            }
            needs
        });
        let wait = if is_early { Some(search.explain()) } else { search.explain_limits(1) };
        let group = GroupNeeds { reason: wait.map_or(WaitReason::Resources, |wait| wait.reason), needs };
        self.groups.insert(&demand.group, group.clone());
        group
    }

    /// Returns the time from which agents beyond the horizon could change the next start of a job.
    fn horizon_of(&self, demand: &Demand, needs: &[SupplyNeed]) -> Time {
        let Some(early) = self.early else { return NEVER };
        let deciding = needs
            .iter()
            .max_by_key(|need| (self.supplies[need.supply].earliest(need.amount), !need.is_from_any_agent));
        let is_from_any_agent = deciding.is_some_and(|need| need.is_from_any_agent);
        early.until(if is_from_any_agent { Load::default() } else { demand.shape().load })
    }

    /// Returns a predicted start, or [`NEVER`] if agents beyond the horizon could change it.
    fn within_horizon(&self, start: Time, until: Time) -> Time {
        if self.is_exceeded || start > until.max(self.view.now) { NEVER } else { start }
    }

    /// Starts `count` further tasks or gangs of a job, in as many waves as they need. Returns the time of their start.
    fn start(&mut self, demand: &Demand, needs: &[SupplyNeed], count: u64, is_first: bool) -> Time {
        let needs = needs.iter().filter(|need| is_first || !need.is_per_job);
        let at_once =
            needs.clone().map(|need| self.supplies[need.supply].total / need.amount).fold(count, u64::min);
        if at_once == 0 {
            let is_at_limit =
                needs.clone().any(|need| need.is_limit && self.supplies[need.supply].total < need.amount);
            self.is_exceeded |=
                self.early.is_some() && demand.shape().members > FORECAST_LARGE_GANG && !is_at_limit;
            return NEVER;
        }
        let times = needs.clone().map(|need| self.supplies[need.supply].earliest(need.amount * at_once));
        let reservation = self.view.queue.plan.of(demand.name()).filter(|_| is_first);
        let start = reservation
            .map_or_else(|| times.fold(self.view.now, Time::max), |one| one.start.max(self.view.now));
        let tenure = match demand.tenure {
            Tenure::Limited(length) => Tenure::Limited(length.saturating_mul(count.div_ceil(at_once) as u32)),
            other => other,
        };
        for need in needs {
            self.supplies[need.supply].occupy(need.amount * at_once, start, tenure.end(start));
        }
        start
    }
}

impl Forecast {
    fn push(&mut self, turn: &QueueTurn, at: Time, reason: WaitReason) {
        let job = &turn.rank.job;
        self.order.push(job.clone());
        self.starts.insert(
            job.clone(),
            ExpectedStart { position: self.order.len(), at, reason, is_promoted: turn.is_promoted() },
        );
    }

    /// Predicts the queue. With a `further` job that was not submitted, the prediction ends at that job.
    fn new<'a>(view: &'a QueueView<'a>, horizon: Horizon, further: Option<&'a Demand>) -> Self {
        let queue = view.queue;
        let first_step = view.fleet.steps();
        let is_near = horizon == Horizon::Near;
        let early: Option<EarlyHosts<'_>> = (is_near && view.fleet.usable_agents() > FORECAST_AGENTS)
            .then(|| view.fleet.early_hosts(FORECAST_AGENTS));
        let mut forecaster = Forecaster {
            early: early.as_ref(),
            is_exceeded: false,
            view,
            numbers: BTreeMap::new(),
            supplies: Vec::new(),
            groups: BTreeMap::new(),
        };
        let mut forecast = Self::default();
        let mut cursors = CandidateCursors::default();
        let mut order = view.select_for_forecast(&mut cursors, horizon, further);
        let mut started: BTreeMap<&JobId, u64> = BTreeMap::new();
        while let Some(turn) = order.next_turn(view) {
            let Some(demand) = queue.demands.get(&turn.rank.job).or(further) else { continue };
            if turn.is_backfill
                || (forecast.starts.contains_key(demand.name()) && !started.contains_key(demand.name()))
            {
                continue;
            }
            if forecast.order.len() == horizon.max_jobs() {
                forecast.is_cut_short = true;
                break;
            }
            let GroupNeeds { reason, needs } = forecaster.needs_of(demand);
            // The tasks of an array alternate with other jobs. Growing portions approximate that in a few steps.
            let before = started.remove(demand.name()).unwrap_or(0);
            let all = (demand.wanted.count / demand.shape().members) as u64;
            let count = before.max(1).min(all - before);
            let until = forecaster.horizon_of(demand, needs.as_deref().unwrap_or_default());
            let start = needs.map_or(NEVER, |needs| forecaster.start(demand, &needs, count, before == 0));
            if before == 0 {
                forecast.push(&turn, forecaster.within_horizon(start, until), reason);
                cursors.advance_class(view, &mut order, &demand.group);
                cursors.advance_ranking(view, &mut order, &demand.group);
            }
            if !queue.demands.contains_key(demand.name()) {
                break;
            }
            if start < NEVER && turn.is_promoted() {
                order.use_promotion();
            }
            // Each charge sorts the members of a team again. Far back in a huge queue, that is not worth its time.
            if start < NEVER && view.fleet.steps() - first_step < MAX_FORECAST_STEPS {
                order.expect_use(demand.standing(), queue.expected_use(demand, count));
            }
            let mut later = queue.groups[&demand.group].by_rank.range((Excluded(&demand.rank), Unbounded));
            if start < NEVER && before + count < all {
                started.insert(demand.name(), before + count);
                order.follow_with(QueueTurn::of_rank(&demand.rank, false));
            } else if let Some(next) = later.next() {
                order.follow_with(view.turn_of(&queue.demands[&next.job]));
            }
        }
        // The cursors of a long queue may leave out jobs.
        forecast.is_cut_short |= !is_near && forecast.order.len() < queue.queue_len();
        // A list that goes on must also sort the jobs beyond the horizon.
        let beyond = if is_near { 0 } else { queue.queue_len().saturating_sub(forecast.order.len()) as u64 };
        let steps = view.fleet.steps() - first_step + beyond;
        let steps = steps.saturating_sub(FREE_STEPS).try_into().unwrap_or(u32::MAX);
        forecast.expires_at = view.now + FORECAST_AGE_PER_STEP.saturating_mul(steps).min(MAX_FORECAST_AGE);
        forecast
    }
}

impl JobQueue {
    /// Returns the use of `count` starts of a job, in thousandths of a CPU times milliseconds.
    fn expected_use(&self, demand: &Demand, count: u64) -> u128 {
        let length = if let Tenure::Limited(length) = demand.tenure { length } else { ASSUMED_TENURE };
        let tasks = u128::from(count) * demand.shape().members as u128;
        let cost = u128::from(self.settings.cost(&demand.shape().size));
        (cost * tasks).saturating_mul(length.as_millis())
    }

    /// Notes whether waiting jobs may be missing. Neither a forecast nor its contenders outlast that state.
    pub(crate) fn set_incomplete(&mut self, is_incomplete: bool) {
        if std::mem::replace(&mut self.is_incomplete, is_incomplete) != is_incomplete {
            self.forecasts = Forecasts::default();
            self.equivalence_classes.unrank_all();
            self.needs_pass = true;
        }
    }

    /// Discards the forecast if the queue has changed, and the forecast has been used for long enough.
    pub(crate) fn expire_forecast(&mut self, now: Time) {
        let has_changed = std::mem::take(&mut self.has_stale_forecast);
        for cell in [&mut self.forecasts.near, &mut self.forecasts.far] {
            let Some(forecast) = cell.get_mut() else { continue };
            forecast.is_stale |= has_changed;
            if forecast.is_stale && forecast.expires_at <= now {
                cell.take();
            }
        }
    }
}

impl QueueView<'_> {
    fn select_for_forecast(
        &self,
        cursors: &mut CandidateCursors,
        horizon: Horizon,
        further: Option<&Demand>,
    ) -> QueueOrder {
        if self.queue.groups.len() <= horizon.max_jobs() {
            let heads = self.queue.heads().chain(further);
            return QueueOrder::new(self, Contenders::new(self, heads.clone()).into(), heads);
        }
        let mut order = cursors.select_candidates(self, &self.queue.plan, EQUIVALENCE_DEPTH);
        if let Some(demand) = further {
            order.insert(self, demand, self.turn_of(demand));
        }
        order
    }

    /// Returns the forecast for a question about one job. That is the far one only if a list has needed it.
    fn forecast(&self) -> &Forecast {
        let Forecasts { near, far } = &self.queue.forecasts;
        far.get().unwrap_or_else(|| near.get_or_init(|| Forecast::new(self, Horizon::Near, None)))
    }

    fn far_forecast(&self) -> &Forecast {
        self.queue.forecasts.far.get_or_init(|| Forecast::new(self, Horizon::Far, None))
    }

    /// Lets the following questions have the far horizon, because a list asks them for all jobs.
    pub fn predict_for_list(&self) {
        self.far_forecast();
    }

    /// Returns the place of a job, unless it may be beyond the horizon. A job that is newer than the forecast is last.
    fn place_in(&self, forecast: &Forecast, name: &JobId) -> Option<QueuePlace> {
        let expected = forecast.starts.get(name);
        (expected.is_some() || !forecast.is_cut_short)
            .then(|| self.place_at(name, expected, self.queue.queue_len()))
    }

    /// Returns the place of a job, with a substitute for the position that the forecast may lack.
    fn place_at(&self, name: &JobId, expected: Option<&ExpectedStart>, substitute: usize) -> QueuePlace {
        let reservation = self.queue.plan.of(name);
        let start = reservation.map_or(expected.map_or(NEVER, |expected| expected.at), |one| one.start);
        QueuePlace {
            position: expected.map_or(substitute, |expected| expected.position),
            estimated_start: (start < UNKNOWN).then(|| seconds(start.max(self.now))),
            reserved: reservation.is_some(),
        }
    }

    /// Returns the place of a job that waits for resources, if that place is known.
    pub fn queue_place(&self, name: &JobId) -> Option<QueuePlace> {
        if self.queue.is_incomplete || !self.queue.waits_for_resources(name) {
            return None;
        }
        self.place_in(self.forecast(), name)
    }

    /// Returns the reason of a job that waits for resources, without a further inspection of the agents.
    pub(crate) fn reason_in_queue(&self, name: &JobId) -> Option<WaitReason> {
        let demand = self.queue.demands.get(name)?;
        if let Some(expected) = self.forecast().starts.get(name) {
            return Some(expected.reason);
        }
        let placer = Placer::new(&self.sites, demand.version(), []);
        let wait = HostSearch::new(self, demand, &placer).explain_limits(1);
        Some(wait.map_or(WaitReason::Resources, |wait| wait.reason))
    }

    /// Returns the place that a job would get if it were submitted, if that place is known.
    pub(super) fn place_of_further(&self, demand: &Demand) -> Option<QueuePlace> {
        if self.queue.is_incomplete || self.queue.waits_for_resources(demand.name()) {
            return self.queue_place(demand.name());
        }
        self.place_in(&Forecast::new(self, Horizon::Near, Some(demand)), demand.name())
    }

    pub(super) fn expects_promotion(&self, name: &JobId) -> bool {
        self.forecast().starts.get(name).is_some_and(|start| start.is_promoted)
    }

    /// Returns the job directly before a position in the queue.
    pub(super) fn demand_before(&self, position: usize) -> Option<&Demand> {
        self.queue.demands.get(self.forecast().order.get(position.checked_sub(2)?)?)
    }

    fn jobs_beyond<'a>(&self, forecast: &'a Forecast) -> &'a [JobId] {
        forecast.beyond.get_or_init(|| {
            self.fleet.count_steps(self.queue.queue_len());
            let demands = self.queue.demands.values();
            let later = demands.filter(|demand| !forecast.starts.contains_key(demand.name()));
            let mut ranks: Vec<&Rank> = later.map(|demand| &demand.rank).collect();
            ranks.sort_by_cached_key(|rank| rank.queued_at);
            ranks.into_iter().map(|rank| rank.job.clone()).collect()
        })
    }

    /// Returns at most `count` of the jobs that wait for resources, after the first `skip` places of the queue. The jobs
    /// beyond the horizon have the position 0.
    pub fn queue(&self, skip: usize, count: usize) -> Vec<QueueEntry> {
        let forecast = self.far_forecast();
        let reaches_beyond = forecast.is_cut_short && skip.saturating_add(count) > forecast.order.len();
        let beyond = if reaches_beyond { self.jobs_beyond(forecast) } else { &[] };
        let names = forecast.order.iter().chain(beyond).skip(skip).take(count);
        let entries = names.filter_map(|name| {
            let demand = self.queue.demands.get(name)?;
            Some(QueueEntry {
                place: self.place_at(name, forecast.starts.get(name), 0),
                class: demand.standing().tier.class,
                user: Some(demand.standing().account.person.clone()),
                time_limit_secs: demand.version().spec.time_limit().map(|limit| limit.as_secs()),
                waiting: self.reason_in_queue(name)?,
                team: demand.name().team(),
                name: Some(demand.name().clone()),
                number: demand.version().job_number,
                tasks: demand.wanted.count,
                resources: demand.shape().size.to_string(),
                submitted_at: seconds(demand.rank.queued_at),
            })
        });
        entries.collect()
    }
}
