//! A *family* has the groups that differ only in their memory and disk space. Workflow tools derive these amounts from the
//! input of each job, so that each job is a group of its own.
//!
//! A pass tries the groups of a family in their order until a few have found no room, and then only the smallest job and
//! the shortest one. After each sweep, one pass tries all groups. Source: the queue depth of Slurm's quick scheduler.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use super::JobQueue;
use super::bookings::Tenure;
use super::waiting::{Demand, GroupKey, Rank, WaitingGroup};
use crate::core::fleet::Load;

/// The properties that the groups of a family have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FamilyKey(Arc<GroupKey>);

impl FamilyKey {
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
    /// Returns the smallest job and the shortest one.
    fn extremes(&self) -> impl Iterator<Item = &Rank> {
        let shortest = self.by_tenure.first().map(|(_, load)| &self.by_load[load]);
        self.by_load.values().next().into_iter().chain(shortest)
    }
}

/// An index of all groups.
#[derive(Debug, Default)]
pub(super) struct Families(BTreeMap<FamilyKey, Family>);

impl Families {
    /// Changes the jobs of a group, and keeps the index current.
    pub(super) fn edit(
        &mut self,
        key: &GroupKey,
        group: &mut WaitingGroup,
        change: impl FnOnce(&mut WaitingGroup),
    ) {
        let load = key.shape.load;
        let family = self.0.entry(group.family.clone()).or_default();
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
            self.0.remove(&group.family);
        }
    }

    pub(super) fn key_of(&self, group: &GroupKey) -> FamilyKey {
        let key = FamilyKey::of(group);
        self.0.get_key_value(&key).map_or(key, |(known, _)| known.clone())
    }

    /// Returns the number of groups.
    pub(super) fn groups(&self) -> usize {
        self.0.values().map(|family| family.heads.len()).sum()
    }
}

/// The jobs that a pass adds to its lineup.
#[derive(Default)]
pub(super) struct Candidates<'a> {
    /// The first jobs of their groups.
    pub(super) heads: Vec<&'a Demand>,
    /// Later jobs, which only start if they fit at once.
    pub(super) backfill: Vec<&'a Demand>,
}

/// The last group that a pass has lined up, for each family of which it has left groups out.
#[derive(Default)]
pub(super) struct FamilyCursors(BTreeMap<FamilyKey, Rank>);

impl FamilyCursors {
    /// Returns the first `depth` groups of each family, and the extremes of the larger families.
    pub(super) fn begin<'a>(&mut self, queue: &'a JobQueue, depth: usize) -> Candidates<'a> {
        let demand_of = |rank: &Rank| &queue.demands[&rank.job];
        let mut candidates = Candidates::default();
        for (key, family) in &queue.families.0 {
            candidates.heads.extend(family.heads.iter().take(depth).map(demand_of));
            if let Some(last) = candidates.heads.last().filter(|_| family.heads.len() > depth) {
                self.0.insert(key.clone(), last.rank.clone());
                candidates.backfill.extend(family.extremes().map(demand_of));
            }
        }
        candidates
    }

    /// Returns the first job of the next group in the family of a group.
    pub(super) fn advance<'a>(&mut self, queue: &'a JobQueue, group: &GroupKey) -> Option<&'a Demand> {
        let key = self.unfinished_family(group)?;
        let next = queue.families.0.get(&key)?.heads.range((Excluded(&self.0[&key]), Unbounded)).next()?;
        self.0.insert(key, next.clone());
        Some(&queue.demands[&next.job])
    }

    /// Returns the present extremes of the family of a group, if the pass has left a part of that family out.
    pub(super) fn extremes<'a>(&self, queue: &'a JobQueue, group: &GroupKey) -> Vec<&'a Rank> {
        let family = self.unfinished_family(group).and_then(|key| queue.families.0.get(&key));
        family.into_iter().flat_map(Family::extremes).collect()
    }

    fn unfinished_family(&self, group: &GroupKey) -> Option<FamilyKey> {
        (!self.0.is_empty()).then(|| FamilyKey::of(group)).filter(|key| self.0.contains_key(key))
    }
}
