//! A queue of slots that is one slice. Its searches and rotations are faster than those of a `VecDeque`.

use std::ops::{Deref, DerefMut};

#[derive(Clone, Debug, Default)]
pub(super) struct SlotQueue {
    slots: Vec<u32>,
    /// Number of unused elements before the first slot.
    start: usize,
}

impl SlotQueue {
    /// Removes the slot at an index, in a time that is proportional to the index.
    #[inline(always)]
    pub(super) fn remove(&mut self, index: usize) {
        if index > 0 {
            self.copy_within(..index, 1);
        }
        self.start += 1;
    }

    #[inline(always)]
    pub(super) fn push(&mut self, slot: u32) {
        if self.slots.len() == self.slots.capacity() {
            self.make_room();
        }
        self.slots.push(slot);
    }

    pub(super) fn insert(&mut self, index: usize, slot: u32) {
        self.push(slot);
        self[index..].rotate_right(1);
    }

    #[cold]
    fn make_room(&mut self) {
        self.slots.drain(..std::mem::take(&mut self.start));
        self.slots.reserve(3 * self.slots.len());
    }
}

impl Deref for SlotQueue {
    type Target = [u32];

    #[inline(always)]
    fn deref(&self) -> &[u32] {
        &self.slots[self.start..]
    }
}

impl DerefMut for SlotQueue {
    #[inline(always)]
    fn deref_mut(&mut self) -> &mut [u32] {
        &mut self.slots[self.start..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queue_equals_a_vector_and_does_not_grow() {
        let mut queue = SlotQueue::default();
        let mut expected = Vec::new();
        let mut random = libactor::Random::new(1);
        for slot in 0..2000 {
            let at = random.below(expected.len() as u64 + 1) as usize;
            queue.insert(at, slot);
            expected.insert(at, slot);
            if expected.len() > 10 {
                let at = random.below(11) as usize;
                queue.remove(at);
                expected.remove(at);
            }
            assert_eq!(*queue, expected);
        }
        assert!(queue.slots.capacity() < 100);
    }
}
