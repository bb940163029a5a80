//! The time of day on which all records and alarms are based. It only goes back when the clock of the host is set.

use std::time::Duration;

use libactor::Time;

use crate::limits::CLOCK_CHECK_INTERVAL;

/// The time of the last input.
#[derive(Debug)]
pub(super) struct DayClock {
    now: Time,
    reading: Time,
    trusted_from: Time,
}

impl DayClock {
    pub(super) fn new(reading: Time) -> Self {
        Self { now: reading.time_of_day(), reading, trusted_from: reading.time_of_day() }
    }

    /// Returns the time of day.
    pub(super) fn now(&self) -> Time {
        self.now
    }

    /// Returns the time with its monotonic reading.
    pub(super) fn reading(&self) -> Time {
        self.reading
    }

    /// Advances to a reading. If the clock was set, returns the time of day that it would show otherwise.
    pub(super) fn advance(&mut self, reading: Time) -> Option<Time> {
        if reading < self.reading {
            return None;
        }
        let previous = std::mem::replace(&mut self.reading, reading);
        if !reading.was_set_since(previous) {
            self.now = self.now.max(reading.time_of_day());
            return None;
        }
        self.now = reading.time_of_day();
        Some((previous + reading.since(previous)).time_of_day())
    }

    /// Returns whether old history may be removed. A clock that is far ahead would remove all of it.
    pub(super) fn is_trusted(&self) -> bool {
        self.now >= self.trusted_from
    }

    pub(super) fn distrust_for(&mut self, probation: Duration) {
        self.trusted_from = self.now + probation;
    }

    /// Returns the reading of the clock at which the machine must handle an alarm, or notice that the clock
    /// was set.
    pub(crate) fn wake_time(&self, alarm: Time) -> Time {
        self.reading.locate(alarm).min(self.reading + CLOCK_CHECK_INTERVAL)
    }
}
