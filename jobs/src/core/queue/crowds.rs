//! A *crowd* has the families that differ only in their owners, and have found no room. If the first ones of them still
//! find none, the others fit only if they are smaller or shorter.
//!
//! Fair share changes with time, so no index can have its exact order. A crowd has the order of the last pass that has tried
//! all groups. A quick pass tries the front of each crowd in the exact order, together with all *unranked* families: those
//! that have changed, and those that wait for something other than room. Source: Slurm's periodic calculation of priorities.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use protocol::Role;

use super::bookings::Tenure;
use super::families::FamilyKey;
use super::waiting::{GroupKey, Shape};
use crate::core::fleet::{Load, Tier};
use crate::limits::CROWD_DEPTH;

/// The properties that the families of a crowd have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct CrowdKey {
    tier: Tier,
    guarantor: Option<Role>,
    shape: Shape,
    has_limit: bool,
}

impl CrowdKey {
    fn of(family: &FamilyKey) -> Self {
        let GroupKey { standing, shape, has_limit, .. } = family.common();
        Self {
            tier: standing.tier,
            guarantor: standing.guarantor.clone(),
            shape: shape.clone(),
            has_limit: *has_limit,
        }
    }
}

/// The size of the smallest job of a family, and the tenure of its shortest one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct LeastNeed {
    pub(super) load: Load,
    pub(super) tenure: Tenure,
}

/// The place of a family in its crowd. The lowest number is first.
#[derive(Clone, Copy, Debug)]
struct Ticket {
    number: i64,
    need: LeastNeed,
}

#[derive(Debug, Default, PartialEq)]
struct Crowd {
    by_number: BTreeMap<i64, FamilyKey>,
    by_load: BTreeSet<(Load, i64)>,
    by_tenure: BTreeSet<(Tenure, i64)>,
}

impl Crowd {
    fn insert(&mut self, family: &FamilyKey, Ticket { number, need }: Ticket) {
        self.by_number.insert(number, family.clone());
        self.by_load.insert((need.load, number));
        self.by_tenure.insert((need.tenure, number));
    }

    /// Returns the families with the smallest job and with the shortest one.
    fn extremes(&self) -> impl Iterator<Item = &FamilyKey> {
        let smallest = self.by_load.first().map(|(_, number)| number);
        let shortest = self.by_tenure.first().map(|(_, number)| number);
        smallest.into_iter().chain(shortest).map(|number| &self.by_number[number])
    }
}

/// An index of all families.
#[derive(Debug, Default)]
pub(super) struct Crowds {
    crowds: BTreeMap<CrowdKey, Crowd>,
    tickets: BTreeMap<FamilyKey, Ticket>,
    unranked: BTreeSet<FamilyKey>,
    /// Number of tickets so far. A new ticket has this number at the back, and its negative at the front.
    issued: i64,
}

impl Crowds {
    pub(super) fn remove(&mut self, family: &FamilyKey) {
        self.unranked.remove(family);
        let Some(Ticket { number, need }) = self.tickets.remove(family) else { return };
        let key = CrowdKey::of(family);
        let crowd = self.crowds.get_mut(&key).expect("each ticket must be of a crowd");
        crowd.by_number.remove(&number);
        crowd.by_load.remove(&(need.load, number));
        crowd.by_tenure.remove(&(need.tenure, number));
        if crowd.by_number.is_empty() {
            self.crowds.remove(&key);
        }
    }

    /// Lets each pass try a family, until that finds no room.
    pub(super) fn unrank(&mut self, family: &FamilyKey) {
        if !self.unranked.contains(family) {
            self.remove(family);
            self.unranked.insert(family.clone());
        }
    }

    pub(super) fn unrank_all(&mut self) {
        self.crowds.clear();
        self.unranked.extend(std::mem::take(&mut self.tickets).into_keys());
    }

    fn issue(&mut self, family: &FamilyKey, ticket: Ticket) {
        self.remove(family);
        self.crowds.entry(CrowdKey::of(family)).or_default().insert(family, ticket);
        self.tickets.insert(family.clone(), ticket);
    }

    /// Ranks the families that have found no room in a pass, which are in the order of their turns. An unranked family that
    /// was behind the whole front of its crowd goes to the back.
    pub(super) fn rank(&mut self, families: Vec<(FamilyKey, LeastNeed)>) {
        let mut depths: BTreeMap<CrowdKey, usize> = BTreeMap::new();
        let mut front = Vec::new();
        for (family, need) in families {
            let depth = depths.entry(CrowdKey::of(&family)).or_default();
            let is_ranked = self.tickets.contains_key(&family);
            if *depth < CROWD_DEPTH {
                *depth += usize::from(is_ranked);
                front.push((family, need));
            } else if !is_ranked {
                self.issued += 1;
                self.issue(&family, Ticket { number: self.issued, need });
            }
        }
        for (family, need) in front.into_iter().rev() {
            self.issued += 1;
            self.issue(&family, Ticket { number: -self.issued, need });
        }
    }

    pub(super) fn check<'a>(
        &self,
        families: impl ExactSizeIterator<Item = (&'a FamilyKey, Option<LeastNeed>)>,
    ) {
        assert_eq!(
            families.len(),
            self.tickets.len() + self.unranked.len(),
            "each family must be indexed once"
        );
        let mut expected: BTreeMap<CrowdKey, Crowd> = BTreeMap::new();
        for (family, need) in families.filter(|(family, _)| !self.unranked.contains(family)) {
            let ticket = self.tickets[family];
            assert_eq!(Some(ticket.need), need, "a ticket must be current");
            expected.entry(CrowdKey::of(family)).or_default().insert(family, ticket);
        }
        assert_eq!(self.crowds, expected, "the crowds must match the tickets");
    }
}

/// The families that a pass has lined up.
#[derive(Default)]
pub(super) struct CrowdCursors {
    /// The last ticket from the front of each crowd.
    last: BTreeMap<CrowdKey, i64>,
    lined_up: BTreeSet<FamilyKey>,
}

impl CrowdCursors {
    /// Returns the unranked families, and the front and the extremes of each crowd.
    pub(super) fn begin(&mut self, crowds: &Crowds) -> Vec<FamilyKey> {
        self.lined_up.clone_from(&crowds.unranked);
        for (key, crowd) in &crowds.crowds {
            self.lined_up.extend(crowd.by_number.values().take(CROWD_DEPTH).chain(crowd.extremes()).cloned());
            if let Some(last) = crowd.by_number.keys().nth(CROWD_DEPTH - 1) {
                self.last.insert(key.clone(), *last);
            }
        }
        self.lined_up.iter().cloned().collect()
    }

    /// Returns the next family in the crowd of a family, and the new extremes of that crowd.
    pub(super) fn advance(&mut self, crowds: &Crowds, family: &FamilyKey) -> Vec<FamilyKey> {
        let key = CrowdKey::of(family);
        let mut further = Vec::new();
        let Some((crowd, last)) = crowds.crowds.get(&key).zip(self.last.get_mut(&key)) else {
            return further;
        };
        for (number, next) in crowd.by_number.range((Excluded(*last), Unbounded)) {
            *last = *number;
            if self.lined_up.insert(next.clone()) {
                further.push(next.clone());
                break;
            }
        }
        further.extend(crowd.extremes().filter(|next| self.lined_up.insert((*next).clone())).cloned());
        further
    }
}
