//! Sorts clients (roles, or the frameworks of a role) by their shares.
//!
//! The order is kept between cycles. A grant moves one client. Other changes only mark the order as outdated, and it is
//! restored when it is needed next.
//!
//! A random sorter shuffles the clients instead: those with larger weights tend to come first.

use std::cmp::{Ordering, Reverse};
use std::fmt::Display;
use std::ops::{Index, IndexMut};

use libactor::Random;

use super::bits::Bits;
use super::config::SorterKind;
use super::plugins::{SortOrder, SortedClient};
use super::queue::SlotQueue;
use super::share::Share;
use super::slots::Slots;
use super::sort_key::SortKey;
use super::vector::{Totals, Vector};

/// Number of clients that are checked in order before the eligible ones are computed from the bit sets.
const MAX_CHECKED_IN_ORDER: usize = 16;
/// Maximum number of eligible clients that are searched for the minimum, instead of walking the order.
const MAX_SEARCHED: u32 = 64;

/// Clients with names of type `N`, in the order of their [`SortKey`]s. Each has a value of type `T`, which its slot indexes.
#[derive(Clone, Debug)]
pub(super) struct Sorter<N, T> {
    kind: SorterKind,
    clients: Slots<SorterClient<N, T>>,
    /// Slots of the active clients.
    order: SlotQueue,
    active: Bits,
    in_order: bool,
    /// Whether a grant has lowered a custom key. The client moves forward at the next agent, not in the middle of a visit.
    has_lower_keys: bool,
    /// Whether the ranks of all clients are current.
    ranked: bool,
    version: u64,
}

#[derive(Clone, Debug)]
struct SorterClient<N, T> {
    name: N,
    value: T,
    key: SortKey,
    allocated: Vector,
    /// Whether the share and the custom key must be computed again.
    stale: bool,
}

impl<N: Display, T> SorterClient<N, T> {
    /// Computes the share and the custom key again.
    fn refresh(&mut self, kind: SorterKind, totals: &Totals) {
        self.key.share.update(&self.allocated, totals);
        self.stale = false;
        if let SorterKind::Custom(order) = kind {
            self.refresh_key(order);
        }
    }

    #[inline(always)]
    fn grant(&mut self, amounts: &Vector, totals: &Totals) {
        self.allocated.wrapping_add(amounts);
        self.key.grants += 1;
        self.key.share.update(&self.allocated, totals);
    }

    /// Computes the custom key again, unless it would fall. Returns whether it is stale for that reason.
    #[cold]
    fn raise_key(&mut self, order: &dyn SortOrder) -> bool {
        let previous = self.key.custom;
        self.refresh_key(order);
        self.stale = self.key.custom < previous;
        self.key.custom = self.key.custom.max(previous);
        self.stale
    }

    #[cold]
    fn refresh_key(&mut self, order: &dyn SortOrder) {
        let name = &self.name.to_string();
        let SortKey { share, grants: offers, .. } = self.key;
        let weight = share.weight();
        let share = share.millionths();
        self.key.custom = order.key(&SortedClient { name, share, weight, offers });
    }
}

impl<N, T> Index<u32> for Sorter<N, T> {
    type Output = T;

    fn index(&self, slot: u32) -> &T {
        &self.clients[slot].value
    }
}

impl<N, T> IndexMut<u32> for Sorter<N, T> {
    fn index_mut(&mut self, slot: u32) -> &mut T {
        &mut self.clients[slot].value
    }
}

impl<N: Ord + Display, T> Sorter<N, T> {
    pub(super) fn new(kind: SorterKind) -> Self {
        Self {
            kind,
            clients: Slots::default(),
            order: SlotQueue::default(),
            active: Bits::default(),
            in_order: true,
            has_lower_keys: false,
            ranked: true,
            version: 0,
        }
    }

    /// Adds an inactive client.
    pub(super) fn insert(&mut self, name: N, weight: u64, value: T) -> u32 {
        self.ranked = false;
        let key = SortKey { share: Share::zero(weight), ..SortKey::default() };
        self.clients.insert(SorterClient { name, value, key, allocated: Vector::default(), stale: true })
    }

    /// Returns the value of a client, if the slot has one.
    pub(super) fn find_mut(&mut self, slot: u32) -> Option<&mut T> {
        self.clients.find_mut(slot).map(|client| &mut client.value)
    }

    /// Returns the slots and values of all clients, active or not.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        self.clients.iter().map(|(slot, client)| (slot, &client.value))
    }

    pub(super) fn remove(&mut self, slot: u32) {
        self.set_active(slot, false);
        self.clients.remove(slot);
    }

    /// Sets whether a client takes part in the order. Returns whether this is a change.
    pub(super) fn set_active(&mut self, slot: u32, active: bool) -> bool {
        if self.active.contains(slot) == active {
            return false;
        }
        if active {
            self.active.insert(slot);
            self.order.push(slot);
            self.clients[slot].stale = true;
            self.in_order = false;
        } else {
            self.active.remove(slot);
            let at = self.order.iter().position(|other| *other == slot);
            self.order.remove(at.expect("an active client must be in the order"));
        }
        true
    }

    pub(super) fn is_active(&self, slot: u32) -> bool {
        self.active.contains(slot)
    }

    /// Returns whether any client is active.
    pub(super) fn any_active(&self) -> bool {
        !self.order.is_empty()
    }

    /// Returns whether a set contains all active clients.
    #[inline]
    pub(super) fn are_all_active_in(&self, clients: &Bits) -> bool {
        (0..self.active.words()).all(|index| self.active.word(index) & !clients.word(index) == 0)
    }

    /// Returns whether there are no clients, active or not.
    pub(super) fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    pub(super) fn name(&self, slot: u32) -> &N {
        &self.clients[slot].name
    }

    pub(super) fn allocated(&self, slot: u32) -> &Vector {
        &self.clients[slot].allocated
    }

    /// Returns the sum of what all clients have, active or not.
    pub(super) fn total(&self) -> Vector {
        let mut total = Vector::default();
        self.clients.iter().for_each(|(_, client)| total.add(&client.allocated));
        total
    }

    pub(super) fn set_weight(&mut self, slot: u32, weight: u64) {
        let share = &mut self.clients[slot].key.share;
        if share.weight() != weight {
            *share = Share::zero(weight);
            self.touch(slot);
        }
    }

    pub(super) fn set_priority(&mut self, slot: u32, priority: i32) {
        if std::mem::replace(&mut self.clients[slot].key.priority, priority) != priority {
            self.touch(slot);
        }
    }

    /// Gives a new client the allocation, the number of grants and the activity of a client of another sorter.
    pub(super) fn copy_use(&mut self, slot: u32, other: &Self, source: u32) {
        self.clients[slot].key.grants = other.clients[source].key.grants;
        self.add(slot, other.allocated(source));
        self.set_active(slot, other.is_active(source));
    }

    /// Adds to a client's allocation.
    pub(super) fn add(&mut self, slot: u32, amounts: &Vector) {
        self.clients[slot].allocated.wrapping_add(amounts);
        self.touch(slot);
    }

    /// Subtracts from a client's allocation.
    pub(super) fn subtract(&mut self, slot: u32, amounts: &Vector) {
        self.clients[slot].allocated.subtract(amounts);
        self.touch(slot);
    }

    /// Prepares the order for another agent: the next [`Sorter::sort`] of a random sorter shuffles the clients.
    #[inline]
    pub(super) fn shuffle(&mut self) {
        if !matches!(self.kind, SorterKind::Drf) {
            self.in_order &= self.kind != SorterKind::Random && !std::mem::take(&mut self.has_lower_keys);
        }
    }

    fn touch(&mut self, slot: u32) {
        self.clients[slot].stale = true;
        if self.in_order && self.active.contains(slot) && self.kind != SorterKind::Random {
            self.in_order = false;
        }
    }

    /// Adds a grant to an active client and moves it to its new position. The order must be current, and stays so.
    pub(super) fn grant(&mut self, slot: u32, amounts: &Vector, totals: &Totals) {
        let (&[first, .., last], false) = (&self.order[..], matches!(self.kind, SorterKind::Random)) else {
            self.clients[slot].key.grants += 1;
            return self.add(slot, amounts);
        };
        let index = if slot == first { 0 } else { self.position(slot) };
        debug_assert_eq!(self.order[index], slot, "the clients must be in order");
        self.order.remove(index);
        let client = &mut self.clients[slot];
        client.grant(amounts, totals);
        if let SorterKind::Custom(order) = self.kind {
            self.has_lower_keys |= client.raise_key(order);
        }
        let key = client.key;
        self.put_back(slot, &key, last);
    }

    /// Inserts a client into the order, whose `last` client may have been this one.
    #[inline(always)]
    fn put_back(&mut self, slot: u32, key: &SortKey, last: u32) {
        // Among clients with similar shares, the first one usually becomes the last.
        if self.clients[last].key.precedes(key) { self.order.push(slot) } else { self.insert_in_order(slot) }
    }

    #[inline(never)]
    fn insert_in_order(&mut self, slot: u32) {
        self.order.insert(self.position(slot), slot);
    }

    /// Returns the number of clients in the order that come before a client.
    fn position(&self, slot: u32) -> usize {
        let key = &self.clients[slot].key;
        self.order.partition_point(|other| self.clients[*other].key.precedes(key))
    }

    #[inline(always)]
    fn is_current(&self, totals: &Totals) -> bool {
        self.in_order && self.version == totals.version
    }

    /// Restores the order.
    #[inline]
    pub(super) fn sort(&mut self, totals: &Totals, random: &mut Random) {
        // A single client is in order, and its share is not needed.
        if self.order.len() < 2 || self.is_current(totals) {
            return;
        }
        match self.kind {
            SorterKind::Random => self.sort_randomly(random),
            _ => self.sort_by_keys(totals),
        }
    }

    #[cold]
    fn sort_by_keys(&mut self, totals: &Totals) {
        self.rank();
        let all = self.version != totals.version;
        let mut order = std::mem::take(&mut self.order);
        for slot in order.iter() {
            let client = &mut self.clients[*slot];
            if all || client.stale {
                client.refresh(self.kind, totals);
            }
        }
        order.sort_by(|a, b| self.clients[*a].key.compare(&self.clients[*b].key));
        self.order = order;
        self.version = totals.version;
        self.in_order = true;
    }

    /// Shuffles the clients. The chance to be first is proportional to the weight. Source: Efraimidis and Spirakis, Weighted
    /// random sampling with a reservoir, 2006.
    fn sort_randomly(&mut self, random: &mut Random) {
        if std::mem::replace(&mut self.in_order, true) {
            return;
        }
        self.order.sort_by_cached_key(|slot| {
            let key = &self.clients[*slot].key;
            (Reverse(key.priority), (exponential(random) << 32) / key.share.weight())
        });
    }

    fn rank(&mut self) {
        if std::mem::replace(&mut self.ranked, true) {
            return;
        }
        let mut slots: Vec<u32> = self.clients.iter().map(|(slot, _)| slot).collect();
        slots.sort_by(|a, b| self.clients[*a].name.cmp(&self.clients[*b].name));
        for (rank, slot) in slots.into_iter().enumerate() {
            self.clients[slot].key.rank = rank as u32;
        }
    }

    /// Returns the client at a position of the order.
    pub(super) fn at(&self, index: usize) -> Option<u32> {
        self.order.get(index).copied()
    }

    /// Returns the first active client that is in `among`, if given, and in none of `blocked`.
    pub(super) fn pick(&self, among: Option<&Bits>, blocked: &[&Bits]) -> Option<u32> {
        let may = |slot: &&u32| {
            among.is_none_or(|bits| bits.contains(**slot))
                && !blocked.iter().any(|bits| bits.contains(**slot))
        };
        if among.is_none() && blocked.is_empty() {
            return self.at(0);
        }
        let mut tail = self.order.iter();
        if let Some(slot) = tail.by_ref().take(MAX_CHECKED_IN_ORDER).find(may) {
            return Some(*slot);
        }
        if tail.len() == 0 || self.kind == SorterKind::Random {
            return tail.find(may).copied();
        }
        let words = 0..self.active.words();
        let free = |index: usize| {
            let word = self.active.word(index) & among.map_or(u64::MAX, |bits| bits.word(index));
            blocked.iter().fold(word, |word, bits| word & !bits.word(index))
        };
        if words.clone().map(|index| free(index).count_ones()).sum::<u32>() > MAX_SEARCHED {
            return tail.find(may).copied();
        }
        let mut best: Option<u32> = None;
        for index in words {
            let mut word = free(index);
            while word != 0 {
                let slot = index as u32 * 64 + word.trailing_zeros();
                word &= word - 1;
                if best.is_none_or(|best| self.precedes(slot, best)) {
                    best = Some(slot);
                }
            }
        }
        best
    }

    /// Panics if the order is not what the flags claim.
    pub(super) fn check(&self, totals: &Totals) {
        assert!(self.order.iter().all(|slot| self.active.contains(*slot)));
        assert_eq!(
            self.order.len(),
            (0..self.active.words()).map(|at| self.active.word(at).count_ones() as usize).sum::<usize>()
        );
        if !self.is_current(totals) || self.order.len() < 2 || self.kind == SorterKind::Random {
            return;
        }
        for slot in self.order.iter() {
            let client = &self.clients[*slot];
            let share = Share::new(&client.allocated, totals, client.key.share.weight());
            assert_eq!(
                share.compare(&client.key.share),
                Ordering::Equal,
                "a share is that of what is allocated"
            );
        }
        let ascends = |at: usize| self.precedes(self.order[at - 1], self.order[at]);
        assert!((1..self.order.len()).all(ascends), "the order is that of the shares");
    }

    fn precedes(&self, a: u32, b: u32) -> bool {
        self.clients[a].key.precedes(&self.clients[b].key)
    }
}

/// Returns an exponentially distributed number: the negative binary logarithm of a uniform one, with 16 fractional bits.
/// Floats would make the order depend on the platform.
fn exponential(random: &mut Random) -> u64 {
    let uniform = random.next_u64() | 1;
    let mut logarithm = u64::from(uniform.ilog2());
    // The mantissa is between 1 and 2, with 31 fractional bits. Each squaring yields one bit of the logarithm.
    let mut mantissa = (uniform << uniform.leading_zeros()) >> 32;
    for _ in 0..16 {
        mantissa = (mantissa * mantissa) >> 31;
        let bit = mantissa >> 32;
        logarithm = (logarithm << 1) | bit;
        mantissa >>= bit;
    }
    (64 << 16) - logarithm
}

#[cfg(test)]
mod tests;
