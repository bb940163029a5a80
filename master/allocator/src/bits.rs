//! A bit set of slots.

use smallvec::SmallVec;

/// A set of slots, one bit each.
#[derive(Clone, Debug, Default)]
pub(super) struct Bits(SmallVec<u64, 1>);

impl Bits {
    pub(super) fn insert(&mut self, slot: u32) {
        let word = slot as usize / 64;
        if self.0.len() <= word {
            self.0.resize(word + 1, 0);
        }
        self.0[word] |= 1 << (slot % 64);
    }

    pub(super) fn remove(&mut self, slot: u32) {
        if let Some(word) = self.0.get_mut(slot as usize / 64) {
            *word &= !(1 << (slot % 64));
        }
    }

    pub(super) fn contains(&self, slot: u32) -> bool {
        self.word(slot as usize / 64) & (1 << (slot % 64)) != 0
    }

    /// Removes the slots that another set does not have.
    pub(super) fn intersect(&mut self, other: &Bits) {
        for (index, word) in self.0.iter_mut().enumerate() {
            *word &= other.word(index);
        }
    }

    /// Moves all slots of another set into this one.
    pub(super) fn append(&mut self, other: &mut Bits) {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        self.0.iter_mut().zip(other.0.drain(..)).for_each(|(word, more)| *word |= more);
    }

    /// Returns the slots in ascending order.
    pub(super) fn to_vec(&self) -> Vec<u32> {
        let mut slots = Vec::new();
        for (mut rest, first) in self.0.iter().copied().zip((0..).step_by(64)) {
            slots.extend((0..rest.count_ones()).map(|_| {
                let slot = first + rest.trailing_zeros();
                rest &= rest - 1;
                slot
            }));
        }
        slots
    }

    /// Returns 64 slots at once; zero past the end.
    pub(super) fn word(&self, index: usize) -> u64 {
        self.0.get(index).copied().unwrap_or(0)
    }

    /// Returns the number of 64-bit words.
    pub(super) fn words(&self) -> usize {
        self.0.len()
    }
}
