//! An *equivalence class* has the groups that are equal except for their memory and disk space. Workflow tools derive these
//! amounts from the input of each job, so each of their jobs is a group of its own, and a pass would have to try them all.
//!
//! A pass tries the groups of an equivalence class in order until a few have found no room. It then tries only the smallest job
//! and the shortest job. After each sweep, one pass tries all groups. Source: the queue depth of Slurm's quick scheduler.
//!
//! In this module and in `owner_rankings`, `class` means an equivalence class, and never a job's class such as `urgent`.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use super::JobQueue;
use super::agent_reservations::QueuePlan;
use super::bookings::Tenure;
use super::handles::{QueueEditor, QueueView};
use super::order::{QueueOrder, QueueTurn};
use super::owner_rankings::{LeastNeed, OwnerRankings, RankingCursors, RankingEntry};
use super::promotions::Contenders;
use super::waiting::{Demand, GroupKey, Rank, WaitingGroup};
use crate::fleet::{Load, ShareAccount};
use crate::limits::{EQUIVALENCE_DEPTH, MAX_UNRANKED_MEMBERS};

/// The properties that the groups of an equivalence class have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EquivalenceKey(Arc<GroupKey>);

impl EquivalenceKey {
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
struct EquivalenceClass {
    /// The first job of each group.
    heads: BTreeSet<Rank>,
    /// The shortest job of each group, in two orders.
    by_load: BTreeMap<Load, Rank>,
    by_tenure: BTreeSet<(Tenure, Load)>,
}

impl EquivalenceClass {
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
pub(super) struct EquivalenceClasses {
    all: BTreeMap<EquivalenceKey, EquivalenceClass>,
    pub(super) rankings: OwnerRankings,
    /// The contenders of a queue with rankings, until the next sweep. A quick pass sees too few of them.
    contenders: OnceCell<Arc<Contenders>>,
}

impl EquivalenceClasses {
    /// Changes the jobs of a group, and keeps the index current.
    pub(super) fn edit(
        &mut self,
        key: &GroupKey,
        group: &mut WaitingGroup,
        change: impl FnOnce(&mut WaitingGroup),
    ) {
        let load = key.shape.load;
        self.rankings.unrank(&group.equivalence_class);
        let class = self.all.entry(group.equivalence_class.clone()).or_default();
        if let Some((head, (tenure, _))) = group.by_rank.first().zip(group.by_tenure.first()) {
            class.heads.remove(head);
            class.by_load.remove(&load);
            class.by_tenure.remove(&(*tenure, load));
        }
        change(group);
        if let Some((head, (tenure, shortest))) = group.by_rank.first().zip(group.by_tenure.first()) {
            class.heads.insert(head.clone());
            class.by_load.insert(load, shortest.clone());
            class.by_tenure.insert((*tenure, load));
        } else if class.heads.is_empty() {
            self.all.remove(&group.equivalence_class);
            self.rankings.remove(&group.equivalence_class);
        }
    }

    pub(super) fn key_of(&self, group: &GroupKey) -> EquivalenceKey {
        let key = EquivalenceKey::of(group);
        self.all.get_key_value(&key).map_or(key, |(known, _)| known.clone())
    }

    /// Returns the first job of each group in some equivalence classes.
    pub(super) fn heads_where(&self, is_wanted: impl Fn(&GroupKey) -> bool) -> impl Iterator<Item = &Rank> {
        self.all.iter().filter(move |(key, _)| is_wanted(key.common())).flat_map(|(_, class)| &class.heads)
    }

    /// Discards the order of the rankings, so that the next passes try all equivalence classes.
    pub(super) fn unrank_all(&mut self) {
        self.rankings.unrank_all();
        self.contenders.take();
    }

    pub(super) fn check(&self, groups: usize) {
        let heads: usize = self.all.values().map(|class| class.heads.len()).sum();
        assert_eq!(heads, groups, "each group must be in one equivalence class");
        self.rankings.check(self.all.iter().map(|(key, class)| (key, class.least_need())));
    }
}

impl JobQueue {
    /// Reports whether so many members wait that a pass uses the rankings.
    pub(super) fn uses_rankings(&self) -> bool {
        self.backlogs.len() > MAX_UNRANKED_MEMBERS
    }
}

/// The jobs that a pass adds to its order.
#[derive(Default)]
struct Candidates<'a> {
    /// The first jobs of their groups.
    heads: Vec<&'a Demand>,
    /// Later jobs, which only start if they fit at once.
    backfill: Vec<&'a Demand>,
}

/// The part of the queue that a pass or a forecast has selected.
#[derive(Default)]
pub(super) struct CandidateCursors {
    /// The last group that is selected, for each equivalence class of which groups are left out.
    last: BTreeMap<EquivalenceKey, Rank>,
    /// Absent if so few members wait that all equivalence classes are selected.
    rankings: Option<RankingCursors>,
    /// The equivalence classes that have found no room, each with its first such turn.
    without_room: BTreeMap<EquivalenceKey, QueueTurn>,
    /// The equivalence classes with a job that waits for something else.
    hindered: BTreeSet<EquivalenceKey>,
}

impl CandidateCursors {
    /// Selects the first `depth` groups of the first equivalence classes, and the jobs that have claims to agents in a plan.
    pub(super) fn select_candidates(
        &mut self,
        view: &QueueView<'_>,
        plan: &QueuePlan,
        depth: usize,
    ) -> QueueOrder {
        let queue = view.queue;
        let classes = &queue.equivalence_classes;
        let uses_rankings = queue.uses_rankings();
        let candidates = if uses_rankings {
            let first = self.rankings.insert(RankingCursors::new(&classes.rankings)).take_drawn();
            self.open(queue, first.iter().map(|key| (key, &classes.all[key])), depth)
        } else {
            self.open(queue, classes.all.iter(), depth)
        };
        // Jobs retain their claims to agents, however far back in their equivalence classes they are.
        let firm = queue.firm_jobs.keys().filter_map(|name| Some(&queue.demands.get(name)?.group));
        let reserved = plan.reservations.iter().map(|one| &one.group);
        let claimants = firm.chain(reserved).chain(plan.borrowed.values());
        let claimants =
            claimants.filter_map(|key| queue.demands.get(&queue.groups.get(key)?.by_rank.first()?.job));
        let heads = candidates.heads.iter().copied().chain(claimants);

        let contenders = if uses_rankings {
            classes.contenders.get_or_init(|| Contenders::new(view, queue.heads()).into()).clone()
        } else {
            Contenders::new(view, heads.clone()).into()
        };
        let mut order = QueueOrder::new(view, contenders, heads);
        for demand in candidates.backfill {
            order.insert(view, demand, QueueTurn::of_rank(&demand.rank, true));
        }
        order
    }

    /// Returns the first `depth` groups of some equivalence classes, and the extremes of the larger equivalence classes.
    fn open<'a, 'k>(
        &mut self,
        queue: &'a JobQueue,
        classes: impl Iterator<Item = (&'k EquivalenceKey, &'a EquivalenceClass)>,
        depth: usize,
    ) -> Candidates<'a> {
        let demand_of = |rank: &Rank| &queue.demands[&rank.job];
        let mut candidates = Candidates::default();
        for (key, class) in classes {
            // A ranked equivalence class has had its turn since the last sweep.
            let is_repeated = depth > EQUIVALENCE_DEPTH && queue.equivalence_classes.rankings.is_ranked(key);
            let depth = if is_repeated { EQUIVALENCE_DEPTH } else { depth };
            candidates.heads.extend(class.heads.iter().take(depth).map(demand_of));
            if let Some(last) = candidates.heads.last().filter(|_| class.heads.len() > depth) {
                self.last.insert(key.clone(), last.rank.clone());
                candidates.backfill.extend(class.extremes().map(demand_of));
            }
        }
        candidates
    }

    /// Selects the next equivalence classes of a ranking, in place of a group that needs no room.
    pub(super) fn pass_over(&mut self, view: &QueueView<'_>, order: &mut QueueOrder, group: &GroupKey) {
        let Some(cursors) = &mut self.rankings else { return };
        cursors.pass_over(&view.queue.equivalence_classes.rankings, &EquivalenceKey::of(group));
        self.select_drawn(view, order);
    }

    /// Selects the next equivalence classes after a start, which changes the levels of its owner in all rankings.
    pub(super) fn advance_ranking(&mut self, view: &QueueView<'_>, order: &mut QueueOrder, group: &GroupKey) {
        let Some(cursors) = &mut self.rankings else { return };
        cursors.advance(&view.queue.equivalence_classes.rankings, &EquivalenceKey::of(group));
        self.select_drawn(view, order);
    }

    fn select_drawn(&mut self, view: &QueueView<'_>, order: &mut QueueOrder) {
        let classes = &view.queue.equivalence_classes;
        let further = self.rankings.as_mut().map(RankingCursors::take_drawn).unwrap_or_default();
        let candidates =
            self.open(view.queue, further.iter().map(|key| (key, &classes.all[key])), EQUIVALENCE_DEPTH);
        for demand in candidates.heads {
            order.insert(view, demand, view.turn_of(demand));
        }
        for demand in candidates.backfill {
            order.insert(view, demand, QueueTurn::of_rank(&demand.rank, true));
        }
    }

    /// Notes that a group lacks only room, as the rest of its ranking does.
    pub(super) fn note_lack_of_room(
        &mut self,
        view: &QueueView<'_>,
        order: &mut QueueOrder,
        group: &GroupKey,
        turn: &QueueTurn,
    ) {
        let Some(cursors) = &mut self.rankings else { return };
        let class = &view.queue.groups[group].equivalence_class;
        if !self.without_room.contains_key(class) {
            self.without_room.insert(class.clone(), turn.clone());
            cursors.advance_without_room(&view.queue.equivalence_classes.rankings, class);
            self.select_drawn(view, order);
        }
    }

    /// Notes that a group waits for a reason of its own.
    pub(super) fn note_hindrance(&mut self, queue: &mut JobQueue, group: &GroupKey) {
        if self.rankings.is_some() {
            let class = &queue.groups[group].equivalence_class;
            queue.equivalence_classes.rankings.unrank(class);
            self.hindered.insert(class.clone());
        }
    }

    /// Ranks the equivalence classes that have lacked only room, by their levels after the pass.
    pub(super) fn rank(self, editor: &mut QueueEditor<'_>) {
        for (key, turn) in self.without_room.iter().filter(|(key, _)| !self.hindered.contains(key)) {
            let Some(need) =
                editor.queue.equivalence_classes.all.get(key).and_then(EquivalenceClass::least_need)
            else {
                continue;
            };
            let ranking_entry = RankingEntry::new(&editor.view(), key, turn, need);
            editor.queue.equivalence_classes.rankings.rank(ranking_entry);
        }
    }

    /// Selects the next group of an equivalence class, in place of one that needs no room.
    pub(super) fn advance_class(&mut self, view: &QueueView<'_>, order: &mut QueueOrder, group: &GroupKey) {
        let Some(key) = self.unfinished_class(group) else { return };
        let Some(class) = view.queue.equivalence_classes.all.get(&key) else { return };
        if let Some(next) = class.heads.range((Excluded(&self.last[&key]), Unbounded)).next() {
            self.last.insert(key, next.clone());
            order.follow_with(view.turn_of(&view.queue.demands[&next.job]));
        }
    }

    /// Returns the present extremes of the equivalence class of a group, if the pass has left a part of that
    /// equivalence class out.
    pub(super) fn extremes<'a>(&self, queue: &'a JobQueue, group: &GroupKey) -> Vec<&'a Rank> {
        let class = self.unfinished_class(group).and_then(|key| queue.equivalence_classes.all.get(&key));
        class.into_iter().flat_map(EquivalenceClass::extremes).collect()
    }

    fn unfinished_class(&self, group: &GroupKey) -> Option<EquivalenceKey> {
        (!self.last.is_empty()).then(|| EquivalenceKey::of(group)).filter(|key| self.last.contains_key(key))
    }
}
