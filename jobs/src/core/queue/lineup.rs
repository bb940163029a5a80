//! The order of the queue. A pass and a forecast both draw their jobs from a [`Lineup`], so that they agree.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use libactor::Time;

use super::handles::{QueueEditor, QueueView};
use super::waiting::{Demand, Rank};
use crate::core::fleet::{NEVER, Standing, Tier};
use crate::core::store::{ShareKey, TaskKey};
use crate::limits::{AGE_STEP, FLOOD_JOBS, MAX_AGE_STEPS, PROMOTION_PAUSE};

/// The claims of a job that come before fair share. The lowest value is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Seniority {
    /// Since when resources have been idle for the job's reservation; otherwise [`NEVER`].
    firm_since: Time,
    /// Number of whole days for which the job has waited.
    age_steps: Reverse<u64>,
}

/// The chance of a job to start.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueTurn {
    seniority: Seniority,
    pub(super) rank: Rank,
    /// Whether an earlier job of the same group does not fit.
    pub(super) is_backfill: bool,
}

impl QueueTurn {
    /// Returns the turn of a job that has no claim but its rank.
    pub(super) fn of_rank(rank: &Rank, is_backfill: bool) -> Self {
        Self {
            seniority: Seniority { firm_since: NEVER, age_steps: Reverse(0) },
            rank: rank.clone(),
            is_backfill,
        }
    }

    pub(super) fn is_firm(&self) -> bool {
        self.seniority.firm_since != NEVER
    }

    pub(super) fn is_promoted(&self) -> bool {
        self.seniority.age_steps.0 > 0
    }
}

/// A task that has started ahead of its owner's share, because it had waited for long. An owner has one at a time.
/// Otherwise a flood of old jobs would replace fair share by first come, first served.
#[derive(Debug)]
pub(super) struct Promotion {
    task: TaskKey,
    /// The time from which the owner's next job can be promoted.
    pub(super) until: Time,
}

/// The whole order of the queue. The lowest value is first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Precedence {
    tier: Reverse<Tier>,
    seniority: Seniority,
    team_level: u128,
    inner_priority: Reverse<i32>,
    member_level: u128,
    queued_at: Time,
    lane: usize,
}

/// The turns of one account in one tier.
struct OwnerLane {
    standing: Arc<Standing>,
    turns: BTreeSet<QueueTurn>,
}

/// Yields turns in the order of the queue, which changes with each start.
#[derive(Default)]
pub(super) struct Lineup {
    lanes: Vec<OwnerLane>,
    /// The lanes other than `current`. Levels only grow, so an outdated entry is corrected when it becomes the first.
    order: BTreeSet<Precedence>,
    /// The lane of the last turn.
    current: Option<usize>,
    /// The use that a forecast expects, in thousandths of a CPU times milliseconds.
    expected: BTreeMap<ShareKey, u128>,
}

impl Lineup {
    /// Lines up the first job of each group, and a further job that is not in the queue.
    pub(super) fn new(view: &QueueView<'_>, further: Option<&Demand>) -> Self {
        let mut lineup = Self::default();
        let mut numbers = BTreeMap::new();
        let heads = view.queue.groups.values().filter_map(|group| group.by_rank.first());
        for demand in heads.map(|rank| &view.queue.demands[&rank.job]).chain(further) {
            let standing = &demand.group.standing;
            let key = (standing.tier, standing.inner_priority, &standing.account.member);
            let lane = *numbers.entry(key).or_insert(lineup.lanes.len());
            if lane == lineup.lanes.len() {
                lineup.lanes.push(OwnerLane { standing: standing.clone(), turns: BTreeSet::new() });
            }
            lineup.lanes[lane].turns.insert(view.turn_of(demand));
        }
        lineup.order = (0..lineup.lanes.len()).filter_map(|lane| lineup.precedence(view, lane)).collect();
        lineup
    }

    fn precedence(&self, view: &QueueView<'_>, lane: usize) -> Option<Precedence> {
        view.fleet.count_steps(1);
        let OwnerLane { standing, turns } = &self.lanes[lane];
        let turn = turns.first()?;
        let levels = view.share_levels(&standing.account, |key| self.expected.get(key).copied().unwrap_or(0));
        Some(Precedence {
            tier: Reverse(standing.tier),
            seniority: turn.seniority,
            team_level: levels.team,
            inner_priority: Reverse(standing.inner_priority),
            member_level: levels.member,
            queued_at: turn.rank.queued_at,
            lane,
        })
    }

    pub(super) fn next_turn(&mut self, view: &QueueView<'_>) -> Option<QueueTurn> {
        let previous = self.current.take().and_then(|lane| self.precedence(view, lane));
        self.order.extend(previous);
        loop {
            let first = self.order.pop_first()?;
            let actual = self.precedence(view, first.lane)?;
            if actual == first {
                self.current = Some(first.lane);
                return self.lanes[first.lane].turns.pop_first();
            }
            self.order.insert(actual);
        }
    }

    /// Adds a turn for the owner of the last one.
    pub(super) fn follow_with(&mut self, turn: QueueTurn) {
        if let Some(lane) = self.current {
            self.lanes[lane].turns.insert(turn);
        }
    }

    /// Removes the age of the other turns of the last turn's owner, who has used a promotion.
    pub(super) fn use_promotion(&mut self) {
        let Some(lane) = self.current else { return };
        for mut turn in std::mem::take(&mut self.lanes[lane].turns) {
            turn.seniority.age_steps = Reverse(0);
            self.lanes[lane].turns.insert(turn);
        }
    }

    /// Charges a use that has not happened yet.
    pub(super) fn expect_use(&mut self, standing: &Standing, amount: u128) {
        for key in [&standing.account.team, &standing.account.member] {
            let expected = self.expected.entry(key.clone()).or_default();
            *expected = expected.saturating_add(amount);
        }
    }
}

impl QueueView<'_> {
    /// Returns the turn of the first job of a group.
    pub(super) fn turn_of(&self, demand: &Demand) -> QueueTurn {
        let mut turn = QueueTurn::of_rank(&demand.rank, false);
        let Some(job) = self.tables.jobs.get(demand.name()) else { return turn };
        turn.seniority.firm_since = job.reserved_since.unwrap_or(NEVER);
        let promotion = self.queue.promotions.get(&demand.standing().account.member);
        if promotion.is_none_or(|promotion| promotion.until <= self.now) {
            let has_progress = !demand.group.starts_job || !job.tally.done.is_empty();
            let waited = self.now.since(if has_progress { demand.since } else { demand.rank.queued_at });
            turn.seniority.age_steps = Reverse((waited.as_secs() / AGE_STEP.as_secs()).min(MAX_AGE_STEPS));
        }
        turn
    }
}

impl QueueEditor<'_> {
    /// Records that the last task of a job has started because of its age.
    pub(super) fn start_promotion(&mut self, demand: &Demand) {
        let task = TaskKey { job: demand.name().clone(), serial: self.tables.jobs[demand.name()].launched };
        // A task that runs for very long must not keep its owner's other jobs from aging.
        let promotion = Promotion { task, until: self.inputs.now + AGE_STEP };
        self.queue.promotions.insert(demand.standing().account.member.clone(), promotion);
    }

    pub(super) fn end_promotion(&mut self, standing: &Standing, task: &TaskKey) {
        let promotion = self.queue.promotions.get_mut(&standing.account.member);
        if let Some(promotion) = promotion.filter(|promotion| promotion.task == *task) {
            let own = self.queue.groups.iter().filter(|(key, _)| key.standing.account == standing.account);
            let backlog: usize = own.map(|(_, group)| group.by_rank.len()).sum();
            // If each job of a flood fills the cluster, then one promotion after the other would keep everybody out.
            promotion.until =
                if backlog > FLOOD_JOBS { self.inputs.now + PROMOTION_PAUSE } else { self.inputs.now };
        }
    }
}
