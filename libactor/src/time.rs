//! Time as a value, and timers of machines.

use std::collections::BTreeMap;
use std::ops::{Add, Sub};
use std::time::Duration;

/// A point in time, in nanoseconds since the Unix epoch. Within a node it never decreases: it is the wall
/// clock time at the node's start plus the time measured by the monotonic clock since, or virtual time.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
pub struct Time(u64);

impl Time {
    /// Creates a time from nanoseconds since the epoch.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Returns the nanoseconds since the epoch.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns the duration since `earlier`, or zero if that is later.
    pub fn since(self, earlier: Time) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Time {
    type Output = Time;
    fn add(self, duration: Duration) -> Time {
        Time(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Duration> for Time {
    type Output = Time;
    fn sub(self, duration: Duration) -> Time {
        Time(self.0.saturating_sub(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// Timers of a machine, at most one per key. They expire in the order of their times, and equal ones in the
/// order in which they were set.
#[derive(Clone, Debug)]
pub struct Timers<K> {
    due: BTreeMap<(Time, u64), K>,
    at: BTreeMap<K, (Time, u64)>,
    next: u64,
}

impl<K: Ord + Clone> Default for Timers<K> {
    fn default() -> Self {
        Self { due: BTreeMap::new(), at: BTreeMap::new(), next: 0 }
    }
}

impl<K: Ord + Clone> Timers<K> {
    /// Sets the timer of a key and replaces its previous one.
    pub fn set(&mut self, key: K, at: Time) {
        self.cancel(&key);
        let slot = (at, self.next);
        self.next += 1;
        self.due.insert(slot, key.clone());
        self.at.insert(key, slot);
    }

    /// Removes the timer of a key. Returns whether it was set.
    pub fn cancel(&mut self, key: &K) -> bool {
        match self.at.remove(key) {
            Some(slot) => self.due.remove(&slot).is_some(),
            None => false,
        }
    }

    /// Whether the timer of a key is set.
    pub fn is_set(&self, key: &K) -> bool {
        self.at.contains_key(key)
    }

    /// Returns the time of the next timer.
    pub fn next(&self) -> Option<Time> {
        self.due.keys().next().map(|(time, _)| *time)
    }

    /// Removes and returns the oldest key whose timer has expired at `now`.
    pub fn pop(&mut self, now: Time) -> Option<K> {
        let (slot, _) = self.due.first_key_value()?;
        if slot.0 > now {
            return None;
        }
        let (_, key) = self.due.pop_first()?;
        self.at.remove(&key);
        Some(key)
    }

    /// Returns the number of timers.
    pub fn len(&self) -> usize {
        self.due.len()
    }

    /// Whether no timer is set.
    pub fn is_empty(&self) -> bool {
        self.due.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Time {
        Time::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn timers_expire_in_order_and_not_early() {
        let mut timers = Timers::default();
        timers.set("b", at(2));
        timers.set("a", at(1));
        timers.set("c", at(2));
        assert_eq!(timers.next(), Some(at(1)));
        assert_eq!(timers.pop(at(0)), None);
        assert_eq!(timers.pop(at(2)), Some("a"));
        assert_eq!(timers.pop(at(2)), Some("b"));
        assert_eq!(timers.pop(at(2)), Some("c"));
        assert_eq!(timers.pop(at(9)), None);
    }

    #[test]
    fn timers_can_be_moved_and_cancelled() {
        let mut timers = Timers::default();
        timers.set(1, at(1));
        timers.set(1, at(5));
        timers.set(2, at(2));
        assert_eq!(timers.len(), 2);
        assert!(timers.cancel(&2) && !timers.cancel(&2));
        assert_eq!(timers.pop(at(4)), None);
        assert_eq!(timers.pop(at(5)), Some(1));
        assert!(timers.is_empty());
    }
}
