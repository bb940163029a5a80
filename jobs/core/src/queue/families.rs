//! A *family* has the groups that differ only in their memory and disk space. Workflow tools derive these amounts from the
//! input of each job, so that each job is a group of its own.
//!
//! A pass tries the groups of a family in their order until a few have found no room, and then only the smallest job and
//! the shortest one. After each sweep, one pass tries all groups. Source: the queue depth of Slurm's quick scheduler.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use super::JobQueue;
use super::bookings::Tenure;
use super::crowds::{CrowdCursors, Crowds, LeastNeed, Ticket};
use super::handles::{QueueEditor, QueueView};
use super::lineup::{Lineup, QueueTurn};
use super::promotions::Contenders;
use super::reservations::QueuePlan;
use super::waiting::{Demand, GroupKey, Rank, WaitingGroup};
use crate::fleet::{Load, ShareAccount};
use crate::limits::{FAMILY_DEPTH, MAX_UNRANKED_MEMBERS};

/// The properties that the groups of a family have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FamilyKey(Arc<GroupKey>);

impl FamilyKey {
    pub(super) fn common(&self) -> &GroupKey {
        &self.0
    }

    pub(super) fn account(&self) -> &ShareAccount {
        &self.0.standing.account
    }

    fn of(group: &GroupKey) -> Self {
        let mut key = group.clone();
        key.shape.load = Load { mem: 0, disk: 0, ..key.shape.load };
        key.shape.size = key.shape.size.filtered(|one| !["mem", "disk"].contains(&&*one.name));
        Self(Arc::new(key))
    }
}

#[derive(Debug, Default)]
struct Family {
    /// The first job of each group.
    heads: BTreeSet<Rank>,
    /// The shortest job of each group, in two orders.
    by_load: BTreeMap<Load, Rank>,
    by_tenure: BTreeSet<(Tenure, Load)>,
}

impl Family {
    fn least_need(&self) -> Option<LeastNeed> {
        let (tenure, _) = self.by_tenure.first()?;
        Some(LeastNeed { load: *self.by_load.keys().next()?, tenure: *tenure })
    }

    /// Returns the smallest job and the shortest one.
    fn extremes(&self) -> impl Iterator<Item = &Rank> {
        let shortest = self.by_tenure.first().map(|(_, load)| &self.by_load[load]);
        self.by_load.values().next().into_iter().chain(shortest)
    }
}

/// An index of all groups.
#[derive(Debug, Default)]
pub(super) struct Families {
    all: BTreeMap<FamilyKey, Family>,
    pub(super) crowds: Crowds,
    /// The contenders of a crowded queue, until the next sweep. A quick pass sees too few of them.
    contenders: OnceCell<Arc<Contenders>>,
}

impl Families {
    /// Changes the jobs of a group, and keeps the index current.
    pub(super) fn edit(
        &mut self,
        key: &GroupKey,
        group: &mut WaitingGroup,
        change: impl FnOnce(&mut WaitingGroup),
    ) {
        let load = key.shape.load;
        self.crowds.unrank(&group.family);
        let family = self.all.entry(group.family.clone()).or_default();
        if let Some((head, (tenure, _))) = group.by_rank.first().zip(group.by_tenure.first()) {
            family.heads.remove(head);
            family.by_load.remove(&load);
            family.by_tenure.remove(&(*tenure, load));
        }
        change(group);
        if let Some((head, (tenure, shortest))) = group.by_rank.first().zip(group.by_tenure.first()) {
            family.heads.insert(head.clone());
            family.by_load.insert(load, shortest.clone());
            family.by_tenure.insert((*tenure, load));
        } else if family.heads.is_empty() {
            self.all.remove(&group.family);
            self.crowds.remove(&group.family);
        }
    }

    pub(super) fn key_of(&self, group: &GroupKey) -> FamilyKey {
        let key = FamilyKey::of(group);
        self.all.get_key_value(&key).map_or(key, |(known, _)| known.clone())
    }

    /// Returns the first job of each group in some families.
    pub(super) fn heads_where(&self, is_wanted: impl Fn(&GroupKey) -> bool) -> impl Iterator<Item = &Rank> {
        self.all.iter().filter(move |(key, _)| is_wanted(key.common())).flat_map(|(_, family)| &family.heads)
    }

    /// Discards the order of the crowds, so that the next passes try all families.
    pub(super) fn unrank_all(&mut self) {
        self.crowds.unrank_all();
        self.contenders.take();
    }

    pub(super) fn check(&self, groups: usize) {
        let heads: usize = self.all.values().map(|family| family.heads.len()).sum();
        assert_eq!(heads, groups, "each group must be in one family");
        self.crowds.check(self.all.iter().map(|(key, family)| (key, family.least_need())));
    }
}

impl JobQueue {
    /// Reports whether so many members wait that a pass uses the crowds.
    pub(super) fn is_crowded(&self) -> bool {
        self.backlogs.len() > MAX_UNRANKED_MEMBERS
    }
}

/// The jobs that a pass adds to its lineup.
#[derive(Default)]
struct Candidates<'a> {
    /// The first jobs of their groups.
    heads: Vec<&'a Demand>,
    /// Later jobs, which only start if they fit at once.
    backfill: Vec<&'a Demand>,
}

/// The part of the queue that a pass or a forecast has lined up.
#[derive(Default)]
pub(super) struct FamilyCursors {
    /// The last group that is lined up, for each family of which groups are left out.
    last: BTreeMap<FamilyKey, Rank>,
    /// Absent if so few members wait that all families are lined up.
    crowds: Option<CrowdCursors>,
    /// The families that have found no room, each with its first such turn.
    without_room: BTreeMap<FamilyKey, QueueTurn>,
    /// The families with a job that waits for something else.
    hindered: BTreeSet<FamilyKey>,
}

impl FamilyCursors {
    /// Lines up the first `depth` groups of the first families, and the jobs that have claims to agents in a plan.
    pub(super) fn line_up(&mut self, view: &QueueView<'_>, plan: &QueuePlan, depth: usize) -> Lineup {
        let queue = view.queue;
        let families = &queue.families;
        let is_crowded = queue.is_crowded();
        let candidates = if is_crowded {
            let first = self.crowds.insert(CrowdCursors::new(&families.crowds)).take_drawn();
            self.open(queue, first.iter().map(|key| (key, &families.all[key])), depth)
        } else {
            self.open(queue, families.all.iter(), depth)
        };
        // Jobs retain their claims to agents, however far back in their families they are.
        let firm = queue.firm_jobs.keys().filter_map(|name| Some(&queue.demands.get(name)?.group));
        let reserved = plan.reservations.iter().map(|one| &one.group);
        let claimants = firm.chain(reserved).chain(plan.borrowed.values());
        let claimants =
            claimants.filter_map(|key| queue.demands.get(&queue.groups.get(key)?.by_rank.first()?.job));
        let heads = candidates.heads.iter().copied().chain(claimants);

        let contenders = if is_crowded {
            families.contenders.get_or_init(|| Contenders::new(view, queue.heads()).into()).clone()
        } else {
            Contenders::new(view, heads.clone()).into()
        };
        let mut lineup = Lineup::new(view, contenders, heads);
        for demand in candidates.backfill {
            lineup.insert(view, demand, QueueTurn::of_rank(&demand.rank, true));
        }
        lineup
    }

    /// Returns the first `depth` groups of some families, and the extremes of the larger families.
    fn open<'a, 'k>(
        &mut self,
        queue: &'a JobQueue,
        families: impl Iterator<Item = (&'k FamilyKey, &'a Family)>,
        depth: usize,
    ) -> Candidates<'a> {
        let demand_of = |rank: &Rank| &queue.demands[&rank.job];
        let mut candidates = Candidates::default();
        for (key, family) in families {
            // A ranked family has had its turn since the last sweep.
            let is_repeated = depth > FAMILY_DEPTH && queue.families.crowds.is_ranked(key);
            let depth = if is_repeated { FAMILY_DEPTH } else { depth };
            candidates.heads.extend(family.heads.iter().take(depth).map(demand_of));
            if let Some(last) = candidates.heads.last().filter(|_| family.heads.len() > depth) {
                self.last.insert(key.clone(), last.rank.clone());
                candidates.backfill.extend(family.extremes().map(demand_of));
            }
        }
        candidates
    }

    /// Lines up the next families of a crowd, in place of a group that needs no room.
    pub(super) fn pass_over(&mut self, view: &QueueView<'_>, lineup: &mut Lineup, group: &GroupKey) {
        let Some(cursors) = &mut self.crowds else { return };
        cursors.pass_over(&view.queue.families.crowds, &FamilyKey::of(group));
        self.line_up_drawn(view, lineup);
    }

    /// Lines up the next families after a start, which changes the levels of its owner in all crowds.
    pub(super) fn advance_crowd(&mut self, view: &QueueView<'_>, lineup: &mut Lineup, group: &GroupKey) {
        let Some(cursors) = &mut self.crowds else { return };
        cursors.advance(&view.queue.families.crowds, &FamilyKey::of(group));
        self.line_up_drawn(view, lineup);
    }

    fn line_up_drawn(&mut self, view: &QueueView<'_>, lineup: &mut Lineup) {
        let families = &view.queue.families;
        let further = self.crowds.as_mut().map(CrowdCursors::take_drawn).unwrap_or_default();
        let candidates =
            self.open(view.queue, further.iter().map(|key| (key, &families.all[key])), FAMILY_DEPTH);
        for demand in candidates.heads {
            lineup.insert(view, demand, view.turn_of(demand));
        }
        for demand in candidates.backfill {
            lineup.insert(view, demand, QueueTurn::of_rank(&demand.rank, true));
        }
    }

    /// Notes that a group lacks only room, as the rest of its crowd does.
    pub(super) fn note_lack_of_room(
        &mut self,
        view: &QueueView<'_>,
        lineup: &mut Lineup,
        group: &GroupKey,
        turn: &QueueTurn,
    ) {
        let Some(cursors) = &mut self.crowds else { return };
        let family = &view.queue.groups[group].family;
        if !self.without_room.contains_key(family) {
            self.without_room.insert(family.clone(), turn.clone());
            cursors.advance_without_room(&view.queue.families.crowds, family);
            self.line_up_drawn(view, lineup);
        }
    }

    /// Notes that a group waits for a reason of its own.
    pub(super) fn note_hindrance(&mut self, queue: &mut JobQueue, group: &GroupKey) {
        if self.crowds.is_some() {
            let family = &queue.groups[group].family;
            queue.families.crowds.unrank(family);
            self.hindered.insert(family.clone());
        }
    }

    /// Ranks the families that have lacked only room, by their levels after the pass.
    pub(super) fn rank(self, editor: &mut QueueEditor<'_>) {
        for (key, turn) in self.without_room.iter().filter(|(key, _)| !self.hindered.contains(key)) {
            let Some(need) = editor.queue.families.all.get(key).and_then(Family::least_need) else {
                continue;
            };
            let ticket = Ticket::new(&editor.view(), key, turn, need);
            editor.queue.families.crowds.rank(ticket);
        }
    }

    /// Lines up the next group of a family, in place of one that needs no room.
    pub(super) fn advance_family(&mut self, view: &QueueView<'_>, lineup: &mut Lineup, group: &GroupKey) {
        let Some(key) = self.unfinished_family(group) else { return };
        let Some(family) = view.queue.families.all.get(&key) else { return };
        if let Some(next) = family.heads.range((Excluded(&self.last[&key]), Unbounded)).next() {
            self.last.insert(key, next.clone());
            lineup.follow_with(view.turn_of(&view.queue.demands[&next.job]));
        }
    }

    /// Returns the present extremes of the family of a group, if the pass has left a part of that family out.
    pub(super) fn extremes<'a>(&self, queue: &'a JobQueue, group: &GroupKey) -> Vec<&'a Rank> {
        let family = self.unfinished_family(group).and_then(|key| queue.families.all.get(&key));
        family.into_iter().flat_map(Family::extremes).collect()
    }

    fn unfinished_family(&self, group: &GroupKey) -> Option<FamilyKey> {
        (!self.last.is_empty()).then(|| FamilyKey::of(group)).filter(|key| self.last.contains_key(key))
    }
}
