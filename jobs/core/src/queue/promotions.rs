//! Promotions let old jobs start ahead of fair share, the oldest first.
//!
//! Fair share alone leaves the whole backlog of a busy month to the heaviest users. But unlimited promotions would replace
//! fair share by first come, first served. So they have these bounds:
//!
//! - A job is promoted only if it has waited more days than its owner has promoted tasks.
//! - Fair share decides about the resources that a *further* promotion releases, which is any but the owner's first.
//! - The same holds for all promotions of a *flood* of jobs, while a *newcomer* waits, who has hardly used the cluster,
//!   or the old job of an owner without a flood.
//! - An owner who *dominates* the recent use gets one promotion, and none for a flood.

use std::collections::BTreeMap;
use std::time::Duration;

use libactor::Time;

use super::JobQueue;
use super::handles::{QueueEditor, QueueView};
use super::waiting::Demand;
use crate::fleet::ShareAccount;
use crate::limits::{AGE_STEP, DOMINANT_PART, FLOOD_JOBS, MAX_AGE_STEPS, NEWCOMER_PART, PROMOTION_PAUSE};
use crate::store::{ShareKey, TaskKey};

/// A task that has started ahead of its owner's share.
#[derive(Debug)]
struct PromotedTask {
    task: TaskKey,
    /// The time from which the task no longer counts, so that a very long one does not keep other jobs from aging.
    until: Time,
    is_further: bool,
    is_of_flood: bool,
}

/// The promoted tasks of all members. A new leader starts without any.
#[derive(Debug, Default)]
pub(super) struct Promotions {
    by_member: BTreeMap<ShareKey, Vec<PromotedTask>>,
    /// The time until which nobody gets a further promotion.
    paused_until: Time,
    /// The time until which floods yield to newcomers and to old jobs.
    floods_yield_until: Time,
}

impl Promotions {
    pub(super) fn count(&self, member: &ShareKey, now: Time) -> u32 {
        self.by_member.get(member).into_iter().flatten().filter(|one| one.until > now).count() as u32
    }

    pub(super) fn end(&mut self, member: &ShareKey, task: &TaskKey, now: Time) {
        let Some(own) = self.by_member.get_mut(member) else { return };
        let Some(position) = own.iter().position(|one| one.task == *task) else { return };
        let ended = own.swap_remove(position);
        if ended.is_of_flood {
            self.floods_yield_until = now + PROMOTION_PAUSE;
        }
        if ended.is_further {
            self.paused_until = now + PROMOTION_PAUSE;
        }
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.by_member.retain(|_, own| {
            own.retain(|one| one.until + AGE_STEP * MAX_AGE_STEPS > now);
            !own.is_empty()
        });
    }

    pub(super) fn times_mut(&mut self) -> impl Iterator<Item = &mut Time> {
        self.by_member
            .values_mut()
            .flatten()
            .map(|one| &mut one.until)
            .chain([&mut self.paused_until, &mut self.floods_yield_until])
    }
}

/// The number of promoted tasks that an owner has, and may have.
#[derive(Clone, Copy)]
pub(super) struct PromotionBudget {
    pub(super) used: u32,
    pub(super) max: u32,
}

impl PromotionBudget {
    pub(super) fn covers(self, age: Duration) -> bool {
        self.used < self.max && age >= AGE_STEP * (self.used + 1)
    }
}

/// The recent use of the teams that have waiting jobs, or of the members if there is only one such team.
#[derive(Debug, Default)]
pub(super) struct Contenders {
    levels: BTreeMap<ShareKey, u128>,
    sum: u128,
    /// The lowest level of a team with a job for one agent. The end of a single task seldom makes room for a gang.
    lowest: u128,
    /// The same for the members of each team.
    lowest_in_team: BTreeMap<ShareKey, u128>,
    /// Whether such a job is due for the first promotion of an owner without a flood.
    has_old_job: bool,
}

impl Contenders {
    pub(super) fn new<'a>(view: &QueueView<'_>, waiting: impl Iterator<Item = &'a Demand> + Clone) -> Self {
        let waiting = waiting.filter(|demand| view.known_outlook(demand) != Some(false));
        let mut teams = waiting.clone().map(|demand| &demand.standing().account.team);
        let is_one_team = teams.next().is_none_or(|first| teams.all(|team| team == first));
        let mut levels = BTreeMap::new();
        let mut lowest = u128::MAX;
        let mut lowest_in_team = BTreeMap::new();
        let mut has_old_job = false;
        let mut by_account = BTreeMap::new();
        for demand in waiting {
            let account = &demand.standing().account;
            let own = *by_account.entry(account).or_insert_with(|| view.share_levels(account, |_| 0));
            if is_one_team {
                levels.insert(account.member.clone(), own.member);
            } else {
                levels.insert(account.team.clone(), own.team);
            }
            if demand.shape().members == 1 {
                lowest = lowest.min(own.team);
                let in_team = lowest_in_team.entry(account.team.clone()).or_insert(u128::MAX);
                *in_team = own.member.min(*in_team);
                has_old_job |= view.turn_of(demand).age() >= AGE_STEP
                    && !view.queue.has_flood(&account.member)
                    && view.queue.promotions.count(&account.member, view.now) == 0;
            }
        }
        view.fleet.count_steps(by_account.len());
        Self {
            lowest,
            lowest_in_team,
            has_old_job,
            sum: levels.values().copied().fold(0, u128::saturating_add),
            levels,
        }
    }

    fn has_newcomer(&self, view: &QueueView<'_>, beside: &ShareAccount) -> bool {
        let own = view.share_levels(beside, |_| 0);
        let teammate = self.lowest_in_team.get(&beside.team);
        own.team / NEWCOMER_PART > self.lowest
            || teammate.is_some_and(|level| own.member / NEWCOMER_PART > *level)
    }

    pub(super) fn budget(&self, view: &QueueView<'_>, account: &ShareAccount) -> PromotionBudget {
        let promotions = &view.queue.promotions;
        let level = self.levels.get(&account.team).or(self.levels.get(&account.member));
        let is_dominant =
            self.levels.len() > 1 && level.is_some_and(|level| *level > self.sum / DOMINANT_PART);
        let is_flood = view.queue.has_flood(&account.member);
        let yields = view.now < promotions.floods_yield_until
            && (self.has_old_job || self.has_newcomer(view, account));
        let max = if is_flood && (is_dominant || yields) {
            0
        } else if is_dominant || view.now < promotions.paused_until {
            1
        } else {
            MAX_AGE_STEPS
        };
        PromotionBudget { used: promotions.count(&account.member, view.now), max }
    }
}

impl JobQueue {
    fn has_flood(&self, member: &ShareKey) -> bool {
        self.backlogs.get(member).is_some_and(|jobs| *jobs > FLOOD_JOBS)
    }
}

impl QueueEditor<'_> {
    /// Records that the last task of a job has started because of its age.
    pub(super) fn start_promotion(&mut self, demand: &Demand) {
        let member = &demand.standing().account.member;
        let promoted = PromotedTask {
            task: TaskKey { job: demand.name().clone(), serial: self.tables.jobs[demand.name()].launched },
            until: self.inputs.now + AGE_STEP,
            is_of_flood: self.queue.has_flood(member),
            is_further: self.queue.promotions.count(member, self.inputs.now) > 0,
        };
        self.queue.promotions.by_member.entry(member.clone()).or_default().push(promoted);
    }
}
