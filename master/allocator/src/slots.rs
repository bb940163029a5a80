//! Dense indices for named values.

use std::ops::{Deref, DerefMut, Index, IndexMut};

/// Values by the numbers of slots, which a [`Slots`] assigns.
#[derive(Clone, Debug)]
pub(super) struct BySlot<T>(Vec<Option<T>>);

impl<T> Default for BySlot<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> BySlot<T> {
    /// Returns a slot, which may be vacant.
    pub(super) fn entry(&mut self, slot: u32) -> &mut Option<T> {
        // Most roles have one framework and no children, but a vector starts with room for four.
        if self.0.is_empty() {
            self.0.reserve_exact(1);
        }
        self.0.resize_with(self.0.len().max(slot as usize + 1), || None);
        &mut self.0[slot as usize]
    }

    /// Returns the value in a slot, if it is occupied.
    pub(super) fn find(&self, slot: u32) -> Option<&T> {
        self.0.get(slot as usize)?.as_ref()
    }

    pub(super) fn find_mut(&mut self, slot: u32) -> Option<&mut T> {
        self.0.get_mut(slot as usize)?.as_mut()
    }

    /// Returns all values in the order of their slots.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        self.0.iter().zip(0..).filter_map(|(value, slot)| Some((slot, value.as_ref()?)))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (u32, &mut T)> {
        self.0.iter_mut().zip(0..).filter_map(|(value, slot)| Some((slot, value.as_mut()?)))
    }
}

impl<T> Index<u32> for BySlot<T> {
    type Output = T;
    fn index(&self, slot: u32) -> &T {
        self.find(slot).expect("the slot is taken")
    }
}

impl<T> IndexMut<u32> for BySlot<T> {
    fn index_mut(&mut self, slot: u32) -> &mut T {
        self.find_mut(slot).expect("the slot is taken")
    }
}

/// Values in numbered slots. Vacant slots are reused.
#[derive(Clone, Debug)]
pub(super) struct Slots<T> {
    values: BySlot<T>,
    vacant: Vec<u32>,
}

impl<T> Default for Slots<T> {
    fn default() -> Self {
        Self { values: BySlot::default(), vacant: Vec::new() }
    }
}

impl<T> Slots<T> {
    /// Stores a value in a vacant slot.
    pub(super) fn insert(&mut self, value: T) -> u32 {
        let new = u32::try_from(self.values.0.len()).expect("fewer than 2^32 slots");
        let slot = self.vacant.pop().unwrap_or(new);
        *self.values.entry(slot) = Some(value);
        slot
    }

    /// Removes the value from a slot.
    pub(super) fn remove(&mut self, slot: u32) -> T {
        self.vacant.push(slot);
        self.values.entry(slot).take().expect("the slot is taken")
    }

    /// Returns whether all slots are vacant.
    pub(super) fn is_empty(&self) -> bool {
        self.values.0.len() == self.vacant.len()
    }
}

impl<T> Deref for Slots<T> {
    type Target = BySlot<T>;
    fn deref(&self) -> &BySlot<T> {
        &self.values
    }
}

impl<T> DerefMut for Slots<T> {
    fn deref_mut(&mut self) -> &mut BySlot<T> {
        &mut self.values
    }
}
