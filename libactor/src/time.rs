//! Time as a value, and timers of machines.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::{Add, Sub};
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Smallest change of the host's clock that [`Time::was_set_since`] reports.
const MIN_CLOCK_STEP: Duration = Duration::from_secs(1);

/// A point in time. Like a time in Go, it has two readings:
///
/// - The *monotonic* reading never decreases within a process. Comparisons, durations and timers use it, so a change of the
///   host's clock does not affect them.
/// - The *time of day* is what the host's clock has shown. [`Time::as_nanos`] and serialization use it.
///
/// A time from outside of the process, such as the expiry of a certificate, has only a time of day, which is also its monotonic
/// reading. Compare it with [`Time::time_of_day`] of the current time, or convert it with [`Time::locate`].
#[derive(Clone, Copy, Default)]
pub struct Time {
    /// The time of day at the start of the process plus the time that has passed since, in nanoseconds.
    monotonic: u64,
    /// Nanoseconds since the Unix epoch.
    of_day: u64,
}

impl Time {
    /// Creates a time from nanoseconds since the Unix epoch.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self { monotonic: nanos, of_day: nanos }
    }

    /// Returns the time of day, in nanoseconds since the Unix epoch.
    pub const fn as_nanos(self) -> u64 {
        self.of_day
    }

    /// Returns the duration since `earlier`, or zero if that is later.
    pub fn since(self, earlier: Time) -> Duration {
        Duration::from_nanos(self.monotonic.saturating_sub(earlier.monotonic))
    }

    /// Returns only the time of day, for a comparison with times that were stored or received.
    pub const fn time_of_day(self) -> Self {
        Self::from_nanos(self.of_day)
    }

    /// Returns the same moment on a host whose clock shows another time of day.
    pub const fn with_time_of_day(self, shown: Time) -> Self {
        Self { monotonic: self.monotonic, of_day: shown.of_day }
    }

    /// Returns the moment at which the clock of this time shows another time of day, for a timer or a comparison.
    pub fn locate(self, time_of_day: Time) -> Self {
        let distance = Duration::from_nanos(self.of_day.abs_diff(time_of_day.of_day));
        if time_of_day.of_day >= self.of_day { self + distance } else { self - distance }
    }

    /// Returns whether the host's clock was set forward or back since an earlier time of this process.
    pub fn was_set_since(self, earlier: Time) -> bool {
        let expected = earlier + self.since(earlier);
        Duration::from_nanos(self.of_day.abs_diff(expected.of_day)) >= MIN_CLOCK_STEP
    }
}

fn nanos_of(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

impl Add<Duration> for Time {
    type Output = Time;
    fn add(self, duration: Duration) -> Time {
        let nanos = nanos_of(duration);
        Time { monotonic: self.monotonic.saturating_add(nanos), of_day: self.of_day.saturating_add(nanos) }
    }
}

impl Sub<Duration> for Time {
    type Output = Time;
    fn sub(self, duration: Duration) -> Time {
        let nanos = nanos_of(duration);
        Time { monotonic: self.monotonic.saturating_sub(nanos), of_day: self.of_day.saturating_sub(nanos) }
    }
}

impl PartialEq for Time {
    fn eq(&self, other: &Self) -> bool {
        self.monotonic == other.monotonic
    }
}

impl Eq for Time {}

impl PartialOrd for Time {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Time {
    fn cmp(&self, other: &Self) -> Ordering {
        self.monotonic.cmp(&other.monotonic)
    }
}

impl Hash for Time {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.monotonic.hash(state);
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Time").field(&self.monotonic).finish()
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(self.of_day)
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        u64::deserialize(deserializer).map(Self::from_nanos)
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

    /// Sets the timer of a key, unless it is set to an earlier time.
    pub fn set_at_latest(&mut self, key: K, at: Time) {
        if self.at.get(&key).is_none_or(|(due, _)| at < *due) {
            self.set(key, at);
        }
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
    fn time_of_day_is_shown_and_stored_but_does_not_affect_durations() {
        let before = at(1000);
        let after = (before + Duration::from_secs(5)).with_time_of_day(at(400));
        assert!(after > before && after.was_set_since(before));
        assert!(!(after + Duration::from_secs(9)).was_set_since(after));
        assert_eq!(after.since(before), Duration::from_secs(5));
        assert_eq!(after.time_of_day(), at(400));
        assert_eq!(after.locate(at(410)), at(1015));
        assert_eq!(after.locate(at(390)), at(995));
        assert_eq!(serde_json::to_string(&after).unwrap(), "400000000000");
        assert_eq!(serde_json::from_str::<Time>("400000000000").unwrap(), at(400));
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
