//! Sorts clients (roles, or the frameworks of a role) by their shares.
//!
//! The order is kept between cycles. A grant moves one client. Other changes only mark the order as outdated, and it is
//! restored when it is needed next.
//!
//! A random sorter shuffles the clients instead: those with larger weights tend to come first.

use std::cmp::{Ordering, Reverse};
use std::fmt::Display;

use libactor::Random;

use super::bits::Bits;
use super::config::SorterKind;
use super::plugins::{SortOrder, SortedClient};
use super::queue::SlotQueue;
use super::share::Share;
use super::slots::Slots;
use super::vector::{Totals, Vector};

/// Number of clients that are checked in order before the eligible ones are computed from the bit sets.
const MAX_CHECKED_IN_ORDER: usize = 16;
/// Maximum number of eligible clients that are searched for the minimum, instead of walking the order.
const MAX_SEARCHED: u32 = 64;

/// Weighted dominant resource fairness: sorted by priority, then by the key of a custom order, then by share,
/// then by number of grants, then by name.
#[derive(Clone, Debug)]
pub(super) struct Sorter<N> {
    kind: SorterKind,
    clients: Slots<SorterClient<N>>,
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
struct SorterClient<N> {
    name: N,
    /// Position of the name among all names, so that comparisons need no strings.
    rank: u32,
    priority: i32,
    /// The key of a custom order; otherwise zero.
    key: u32,
    weight: u64,
    allocated: Vector,
    grants: u64,
    share: Share,
    stale: bool,
}

impl<N: Display> SorterClient<N> {
    /// Computes the share and the custom key again.
    fn refresh(&mut self, kind: SorterKind, totals: &Totals) {
        self.share = Share::new(&self.allocated, totals, self.weight);
        self.stale = false;
        if let SorterKind::Custom(order) = kind {
            self.refresh_key(order);
        }
    }

    /// Computes the custom key again, unless it would fall. Returns whether it is stale for that reason.
    #[cold]
    fn raise_key(&mut self, order: &dyn SortOrder) -> bool {
        let previous = self.key;
        self.refresh_key(order);
        self.stale = self.key < previous;
        self.key = self.key.max(previous);
        self.stale
    }

    #[cold]
    fn refresh_key(&mut self, order: &dyn SortOrder) {
        let (name, share) = (&self.name.to_string(), self.share.millionths());
        self.key = order.key(&SortedClient { name, share, weight: self.weight, offers: self.grants });
    }
}

impl<N: Ord + Display> Sorter<N> {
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
    pub(super) fn insert(&mut self, name: N, weight: u64) -> u32 {
        self.ranked = false;
        self.clients.insert(SorterClient {
            name,
            rank: 0,
            priority: 0,
            key: 0,
            weight,
            allocated: Vector::default(),
            grants: 0,
            share: Share::default(),
            stale: true,
        })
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
        if self.clients[slot].weight != weight {
            self.clients[slot].weight = weight;
            self.touch(slot);
        }
    }

    pub(super) fn set_priority(&mut self, slot: u32, priority: i32) {
        if std::mem::replace(&mut self.clients[slot].priority, priority) != priority {
            self.touch(slot);
        }
    }

    /// Gives a new client the allocation, the number of grants and the activity of a client of another sorter.
    pub(super) fn copy_use(&mut self, slot: u32, other: &Self, source: u32) {
        self.clients[slot].grants = other.clients[source].grants;
        self.add(slot, other.allocated(source));
        self.set_active(slot, other.is_active(source));
    }

    /// Adds to a client's allocation.
    pub(super) fn add(&mut self, slot: u32, amounts: &Vector) {
        self.clients[slot].allocated.add(amounts);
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
    #[inline(always)]
    pub(super) fn grant(&mut self, slot: u32, amounts: &Vector, totals: &Totals) {
        let (&[first, .., last], false) = (&self.order[..], matches!(self.kind, SorterKind::Random)) else {
            self.clients[slot].grants += 1;
            return self.add(slot, amounts);
        };
        let index = if slot == first { 0 } else { self.position(slot) };
        debug_assert_eq!(self.order[index], slot, "the clients must be in order");
        self.order.remove(index);
        let client = &mut self.clients[slot];
        client.allocated.add(amounts);
        client.grants += 1;
        client.share = Share::new(&client.allocated, totals, client.weight);
        if let SorterKind::Custom(order) = self.kind {
            self.has_lower_keys |= client.raise_key(order);
        }
        // Among clients with similar shares, the first one usually becomes the last.
        match self.precedes(last, slot) {
            true => self.order.push(slot),
            false => self.order.insert(self.position(slot), slot),
        }
    }

    /// Returns the number of clients in the order that come before a client.
    #[inline(never)]
    fn position(&self, slot: u32) -> usize {
        self.order.partition_point(|other| self.precedes(*other, slot))
    }

    /// Restores the order.
    #[inline]
    pub(super) fn sort(&mut self, totals: &Totals, random: &mut Random) {
        // A single client is in order, and its share is not needed.
        if self.order.len() < 2 || (self.in_order && self.ranked && self.version == totals.version) {
            return;
        }
        self.sort_again(totals, random);
    }

    #[cold]
    fn sort_again(&mut self, totals: &Totals, random: &mut Random) {
        if self.kind == SorterKind::Random {
            return self.sort_randomly(random);
        }
        self.rank();
        let all = self.version != totals.version;
        let mut order = std::mem::take(&mut self.order);
        for slot in order.iter() {
            let client = &mut self.clients[*slot];
            if all || client.stale {
                client.refresh(self.kind, totals);
            }
        }
        order.sort_by(|a, b| self.compare(*a, *b));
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
            let client = &self.clients[*slot];
            (Reverse(client.priority), (exponential(random) << 32) / client.weight.max(1))
        });
    }

    fn rank(&mut self) {
        if std::mem::replace(&mut self.ranked, true) {
            return;
        }
        let mut slots: Vec<u32> = self.clients.iter().map(|(slot, _)| slot).collect();
        slots.sort_by(|a, b| self.clients[*a].name.cmp(&self.clients[*b].name));
        for (rank, slot) in slots.into_iter().enumerate() {
            self.clients[slot].rank = rank as u32;
        }
    }

    /// Returns the client at a position of the order.
    pub(super) fn at(&self, index: usize) -> Option<u32> {
        self.order.get(index).copied()
    }

    /// Starts to load a client into the CPU's cache.
    #[inline]
    pub(super) fn prefetch(&self, slot: u32) {
        self.clients.prefetch(slot);
    }

    /// Starts to load the first client into the CPU's cache.
    #[inline]
    pub(super) fn prefetch_first(&self) {
        self.order.first().inspect(|first| self.prefetch(**first));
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
        let current = self.in_order && self.ranked && self.version == totals.version;
        if !current || self.order.len() < 2 || self.kind == SorterKind::Random {
            return;
        }
        for slot in self.order.iter() {
            let client = &self.clients[*slot];
            let share = Share::new(&client.allocated, totals, client.weight);
            assert_eq!(share.compare(&client.share), Ordering::Equal, "a share is that of what is allocated");
        }
        let ascends = |at: usize| self.precedes(self.order[at - 1], self.order[at]);
        assert!((1..self.order.len()).all(ascends), "the order is that of the shares");
    }

    #[inline(always)]
    fn precedes(&self, a: u32, b: u32) -> bool {
        self.compare(a, b).is_lt()
    }

    #[inline(always)]
    fn compare(&self, a: u32, b: u32) -> Ordering {
        let (a, b) = (&self.clients[a], &self.clients[b]);
        if (a.priority, a.key) != (b.priority, b.key) {
            return b.priority.cmp(&a.priority).then(a.key.cmp(&b.key));
        }
        match a.share.compare(&b.share) {
            Ordering::Equal if a.grants == b.grants => a.rank.cmp(&b.rank),
            Ordering::Equal => a.grants.cmp(&b.grants),
            by_share => by_share,
        }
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
mod tests {
    use libactor::Random;

    use super::*;

    #[test]
    fn grants_preserve_the_order() {
        let mut random = Random::new(5);
        let mut totals = Totals::default();
        totals.replace(&Vector::default(), &Vector([1000, 700, 0, 0, 0, 0, 0, 0]));
        let mut sorter = Sorter::new(SorterKind::Drf);
        for name in 0..300u64 {
            let slot = sorter.insert(name % 150 * 1000 + name, 1 + random.below(3));
            sorter.set_active(slot, name % 7 > 0);
        }
        for round in 0..3000u64 {
            sorter.sort(&totals, &mut random);
            sorter.check(&totals);
            let (mut among, mut first, mut second) = (Bits::default(), Bits::default(), Bits::default());
            for slot in 0..300 {
                for (bits, chance) in [(&mut among, 500), (&mut first, round % 11 * 90), (&mut second, 100)] {
                    if random.chance(chance) {
                        bits.insert(slot);
                    }
                }
            }
            let among = random.chance(500).then_some(&among);
            let may = |slot: &&u32| {
                among.is_none_or(|bits| bits.contains(**slot))
                    && !first.contains(**slot)
                    && !second.contains(**slot)
            };
            let expected = sorter.order.iter().find(may).copied();
            assert_eq!(sorter.pick(among, &[&first, &second]), expected);
            let Some(slot) = expected else { continue };
            let amounts = Vector([random.below(3), random.below(3), 0, 0, 0, 0, 0, 0]);
            sorter.grant(slot, &amounts, &totals);
            sorter.check(&totals);
            match random.below(20) {
                0 => sorter.subtract(slot, &amounts),
                1 => sorter.set_weight(slot, 1 + random.below(5)),
                2 => totals.replace(&Vector::default(), &amounts),
                3 => assert!(sorter.set_active(slot, false)),
                _ => {}
            }
        }
    }

    #[test]
    fn equal_shares_go_by_grants_then_name() {
        let mut totals = Totals::default();
        totals.replace(&Vector::default(), &Vector([9; 8]));
        let mut random = Random::new(1);
        let mut sorter = Sorter::new(SorterKind::Drf);
        for name in ["c", "a", "b"] {
            let slot = sorter.insert(name, 1000);
            sorter.set_active(slot, true);
        }
        let mut seen = Vec::new();
        for _ in 0..7 {
            sorter.sort(&totals, &mut random);
            let slot = sorter.pick(None, &[]).unwrap();
            seen.push(*sorter.name(slot));
            sorter.grant(slot, &Vector::default(), &totals);
        }
        assert_eq!(seen, ["a", "b", "c", "a", "b", "c", "a"]);
    }
}
