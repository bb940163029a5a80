//! The time limit of a running command, with the signal that precedes it.

use std::time::Duration;

use libactor::Time;
use protocol::TaskInfo;
use protocol::time_limit::{NewTimeLimit, WarningSignal};

/// Counts the time of a task from its start.
#[derive(Debug)]
pub(crate) struct Countdown {
    started_at: Time,
    limit: Option<Duration>,
    /// The serial number of the last change of the limit.
    serial: u64,
    warning: Option<WarningSignal>,
    has_warned: bool,
}

impl Countdown {
    pub(crate) fn start(task: &TaskInfo, now: Time) -> Self {
        let warning = task.execution.warning;
        Self { started_at: now, limit: task.max_completion_time, serial: 0, warning, has_warned: false }
    }

    /// Counts from now on, for a task that has waited for its turn.
    pub(crate) fn restart(&mut self, now: Time) {
        self.started_at = now;
    }

    /// Excludes a time in which the task could not run.
    pub(crate) fn postpone(&mut self, pause: Duration) {
        self.started_at = self.started_at + pause;
    }

    /// Returns the time of the warning, and after the warning the end of the time limit.
    pub(crate) fn deadline(&self) -> Option<Time> {
        let notice = self.warning.filter(|_| !self.has_warned).map(|warning| warning.notice);
        Some(self.started_at + self.limit?.saturating_sub(notice.unwrap_or_default()))
    }

    /// Returns the warning that is due at the deadline. Without one, the time is over.
    pub(crate) fn take_warning(&mut self) -> Option<WarningSignal> {
        self.warning.filter(|_| !std::mem::replace(&mut self.has_warned, true))
    }

    /// Applies a new limit. A task whose warning moves into the future is warned again.
    pub(crate) fn change(&mut self, change: NewTimeLimit, now: Time) {
        if change.serial <= self.serial {
            return;
        }
        self.serial = change.serial;
        self.limit = Some(change.limit);
        let remaining = (self.started_at + change.limit).since(now);
        self.has_warned &= self.warning.is_some_and(|warning| remaining <= warning.notice);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_follows_the_newest_limit() {
        let at = |seconds| Time::default() + Duration::from_secs(seconds);
        let change = |serial, seconds| NewTimeLimit { serial, limit: Duration::from_secs(seconds) };
        let warning = "USR1@10".parse().ok();
        let mut countdown =
            Countdown { started_at: at(0), limit: None, serial: 0, warning, has_warned: false };
        countdown.change(change(2, 60), at(1));
        countdown.change(change(1, 5), at(2));
        assert_eq!(countdown.deadline(), Some(at(50)));
        assert_eq!(countdown.take_warning(), warning);
        countdown.change(change(3, 62), at(55));
        assert_eq!(countdown.deadline(), Some(at(62)));
        countdown.change(change(4, 100), at(56));
        assert_eq!(countdown.deadline(), Some(at(90)));
        assert_eq!(countdown.take_warning(), warning);
        assert_eq!(countdown.take_warning(), None);
    }
}
