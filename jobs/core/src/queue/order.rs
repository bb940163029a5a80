//! The order of the queue. A pass and a forecast both draw their jobs from a [`QueueOrder`], so that they agree.
//!
//! A job's *owner* is the team member who is charged for it. A *role* is the account in which the master counts a
//! team's resources, and a *QOS* (quality of service) is a named set of limits and a priority, as in Slurm.
//!
//! The queue compares two jobs by these rules, until one rule decides:
//!
//! 1. The higher *tier* goes first. A tier combines the priority of the team's role, the job's class (such as
//!    `urgent`), and the priority of its QOS.
//! 2. A job with a *firm* reservation goes first (see `agent_reservations.rs`).
//! 3. A *promoted* job goes first. The queue promotes a limited number of jobs that have waited for more than a day.
//! 4. *Fair share* decides: the team with the lower *level* goes first. A level is the recent use of the cluster,
//!    relative to the team's weight. Within a team, the role with the higher priority goes first, and then the member
//!    with the lower level.
//! 5. Among the jobs of one owner, the higher priority goes first, and then the older job.
//!
//! Each start raises the levels of the job's owner and team, so the order changes during a pass.
//!
//! Backfill follows the same order. Ordering it by predicted run times would override fair share whenever any job has
//! a reservation.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use libactor::Time;

use super::handles::QueueView;
use super::promotions::{Contenders, PromotionBudget};
use super::waiting::{Demand, Rank};
use crate::fleet::{NEVER, Standing, Tier};
use crate::limits::{AGE_STEP, MAX_AGE_STEPS};
use crate::store::ShareKey;

/// The claims of a job that come before fair share. The lowest value is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Seniority {
    /// Since when resources have been idle for the job's reservation; otherwise [`NEVER`].
    firm_since: Time,
    /// The wait of the job. Its lane resets the wait to zero, unless the job is promoted.
    age: Reverse<Duration>,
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
            seniority: Seniority { firm_since: NEVER, age: Reverse(Duration::ZERO) },
            rank: rank.clone(),
            is_backfill,
        }
    }

    pub(super) fn is_firm(&self) -> bool {
        self.seniority.firm_since != NEVER
    }

    pub(super) fn age(&self) -> Duration {
        self.seniority.age.0
    }

    pub(super) fn is_promoted(&self) -> bool {
        !self.seniority.age.0.is_zero()
    }
}

/// The whole order of the queue. The lowest value is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
    budget: PromotionBudget,
    /// The entry in [`QueueOrder::order`].
    listed: Option<Precedence>,
}

impl OwnerLane {
    fn add(&mut self, mut turn: QueueTurn) {
        if !self.budget.covers(turn.seniority.age.0) {
            turn.seniority.age = Reverse(Duration::ZERO);
        }
        self.turns.insert(turn);
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LaneKey {
    tier: Tier,
    inner_priority: i32,
    member: ShareKey,
}

impl LaneKey {
    fn of(demand: &Demand) -> Self {
        let Standing { tier, inner_priority, account, .. } = demand.standing();
        Self { tier: *tier, inner_priority: *inner_priority, member: account.member.clone() }
    }
}

/// Yields turns in the order of the queue, which changes with each start.
#[derive(Default)]
pub(super) struct QueueOrder {
    contenders: Arc<Contenders>,
    lanes: Vec<OwnerLane>,
    /// The position of each lane in `lanes`.
    numbers: BTreeMap<LaneKey, usize>,
    /// The lanes with turns. Levels only grow, so an outdated entry is corrected when it becomes the first.
    order: BTreeSet<Precedence>,
    /// The lane of the last turn.
    current: Option<usize>,
    /// The use that a forecast expects, in thousandths of a CPU times milliseconds.
    expected: BTreeMap<ShareKey, u128>,
}

impl QueueOrder {
    /// Orders the first jobs of some groups.
    pub(super) fn new<'a>(
        view: &QueueView<'_>,
        contenders: Arc<Contenders>,
        heads: impl Iterator<Item = &'a Demand>,
    ) -> Self {
        let mut order = Self { contenders, ..Self::default() };
        for demand in heads {
            let lane = order.lane_of(view, demand);
            order.lanes[lane].add(view.turn_of(demand));
        }
        for lane in 0..order.lanes.len() {
            order.list(view, lane);
        }
        order
    }

    /// Orders the first jobs of the groups that have services. Its cost does not depend on the other waiting jobs.
    pub(super) fn of_services(view: &QueueView<'_>) -> Self {
        let queue = view.queue;
        let groups = queue.waiting_services.iter().map(|name| &queue.groups[&queue.demands[name].group]);
        let heads = groups.filter_map(|group| group.by_rank.first()).map(|rank| &queue.demands[&rank.job]);
        Self::new(view, Contenders::new(view, heads.clone()).into(), heads)
    }

    /// Returns the position of a job's lane, and adds that lane if it is missing.
    fn lane_of(&mut self, view: &QueueView<'_>, demand: &Demand) -> usize {
        let lane = *self.numbers.entry(LaneKey::of(demand)).or_insert(self.lanes.len());
        if lane == self.lanes.len() {
            let standing = demand.group.standing.clone();
            let budget = self.contenders.budget(view, &standing.account);
            self.lanes.push(OwnerLane { standing, turns: BTreeSet::new(), budget, listed: None });
        }
        lane
    }

    /// Adds a turn for any owner.
    pub(super) fn insert(&mut self, view: &QueueView<'_>, demand: &Demand, turn: QueueTurn) {
        let lane = self.lane_of(view, demand);
        self.lanes[lane].add(turn);
        self.list(view, lane);
    }

    /// Moves a lane to its present place in the order.
    fn list(&mut self, view: &QueueView<'_>, lane: usize) {
        let actual = self.precedence(view, lane);
        if let Some(outdated) = std::mem::replace(&mut self.lanes[lane].listed, actual) {
            self.order.remove(&outdated);
        }
        self.order.extend(actual);
    }

    fn precedence(&self, view: &QueueView<'_>, lane: usize) -> Option<Precedence> {
        view.fleet.count_steps(1);
        let OwnerLane { standing, turns, .. } = &self.lanes[lane];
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
        if let Some(lane) = self.current.take() {
            self.list(view, lane);
        }
        loop {
            let first = *self.order.first()?;
            self.list(view, first.lane);
            if self.order.first() == Some(&first) {
                self.current = Some(first.lane);
                return self.lanes[first.lane].turns.pop_first();
            }
        }
    }

    /// Adds a turn for the owner of the last one.
    pub(super) fn follow_with(&mut self, turn: QueueTurn) {
        if let Some(lane) = self.current {
            self.lanes[lane].add(turn);
        }
    }

    /// Reports whether the owner of the last turn may have any promoted task.
    pub(super) fn may_promote(&self) -> bool {
        self.current.is_some_and(|lane| self.lanes[lane].budget.max > 0)
    }

    /// Counts a promotion for the owner of the last turn, whose other turns must then be older to be promoted.
    pub(super) fn use_promotion(&mut self) {
        let Some(lane) = self.current else { return };
        let lane = &mut self.lanes[lane];
        lane.budget.used += 1;
        for turn in std::mem::take(&mut lane.turns) {
            lane.add(turn);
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
        let has_progress = !demand.group.starts_job || !job.tally.done.is_empty();
        let waited = self.now.since(if has_progress { demand.since } else { demand.rank.queued_at });
        turn.seniority.age = Reverse(waited.min(AGE_STEP * MAX_AGE_STEPS));
        turn
    }
}
