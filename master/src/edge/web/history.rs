//! The main figures of the last hour.

use std::collections::VecDeque;
use std::time::Duration;

use libactor::Time;
use serde_json::Value;

use super::query::to_result;
use super::views::amounts::Capacity;

pub(super) const PERIOD: Duration = Duration::from_secs(3600);
pub(super) const INTERVAL: Duration = Duration::from_secs(10);

/// Samples of [`PERIOD`], and the last one before it. Each is valid until the next one.
#[derive(Debug, Default)]
pub(super) struct CapacityHistory(VecDeque<(Time, Capacity)>);

impl CapacityHistory {
    pub(super) fn push(&mut self, now: Time, capacity: Capacity) {
        if self.0.back().is_none_or(|(_, last)| *last != capacity) {
            self.0.push_back((now, capacity));
        }
        while self.0.get(1).is_some_and(|(at, _)| now.since(*at) >= PERIOD) {
            self.0.pop_front();
        }
    }

    /// Returns total, used and reserved amounts by second. In an object, a new sample is a small change.
    pub(super) fn json(&self) -> Value {
        let sample = |(at, capacity): &(Time, Capacity)| {
            let second = Duration::from_nanos(at.as_nanos()).as_secs();
            (second.to_string(), to_result([capacity.total, capacity.used, capacity.reserved]))
        };
        self.0.iter().map(sample).collect()
    }
}
