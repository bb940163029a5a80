//! Decides when a task must pause because the scheduler may replace it. Not in Mesos.
//!
//! ```text
//!             the lease ends                  a new lease
//! Running ───────────────────► Paused ───────────────────────► Paused, and asks the scheduler
//!    ▲                           ▲─────── the lease ends ───────┘          │
//!    └──────────────────── the scheduler answers with Continue ────────────┘
//! ```
//!
//! The agent grants the lease: see `agent/src/core/leases.rs`. A new lease shows that the masters can be reached again, but
//! not that the task still counts, so only the scheduler ends a pause. It kills a task that it has replaced.

use std::time::Duration;

use libactor::Time;
use protocol::task::ExecutorReport;

use crate::limits::PAUSE_REPORT_INTERVAL;

/// The lease of an executor, and the pauses of its task.
#[derive(Clone, Debug, Default)]
pub struct TaskLease {
    until: Time,
    /// Whether the executor has a task that needs the lease.
    is_needed: bool,
    /// Number of pauses so far. It keeps a late answer from ending a later pause.
    pauses: u64,
    is_paused: bool,
    /// The time of the next report, while the task is paused and the masters can be reached.
    report_at: Option<Time>,
}

impl TaskLease {
    /// Applies the lease to a new task, which must not start without one.
    pub fn require(&mut self, now: Time) {
        self.is_needed = true;
        self.expire(now);
    }

    /// Replaces the lease by one with this remaining time.
    pub fn renew(&mut self, now: Time, remaining: Duration) {
        // A process that has hung reads a lease that is long outdated.
        self.expire(now);
        self.until = now + remaining;
        if self.is_paused {
            self.report_at.get_or_insert(now);
        }
    }

    /// Handles the scheduler's answer to the report about a pause.
    pub fn permit(&mut self, now: Time, pause: u64) {
        if pause == self.pauses && now < self.until {
            self.is_paused = false;
            self.report_at = None;
        }
    }

    /// Reports whether no process of the task may run.
    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Returns the time at which [`Self::tick`] is due.
    pub fn deadline(&self) -> Option<Time> {
        if self.is_paused { self.report_at } else { self.is_needed.then_some(self.until) }
    }

    /// Starts a pause if the lease has ended, and returns the report for the scheduler if one is due.
    pub fn tick(&mut self, now: Time) -> Option<ExecutorReport> {
        self.expire(now);
        self.report_at.take_if(|at| *at <= now)?;
        if now >= self.until {
            return None;
        }
        self.report_at = Some(now + PAUSE_REPORT_INTERVAL);
        Some(ExecutorReport::Paused(self.pauses))
    }

    fn expire(&mut self, now: Time) {
        if self.is_needed && !self.is_paused && self.until <= now {
            self.is_paused = true;
            self.pauses += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Time {
        Time::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn only_the_answer_to_the_present_pause_continues_a_task() {
        let mut lease = TaskLease::default();
        lease.renew(at(0), Duration::from_secs(50));
        assert_eq!(lease.deadline(), None);
        lease.require(at(1));
        assert_eq!((lease.is_paused(), lease.deadline()), (false, Some(at(50))));
        assert_eq!((lease.tick(at(50)), lease.is_paused(), lease.deadline()), (None, true, None));

        lease.renew(at(100), Duration::from_secs(50));
        assert_eq!(lease.tick(at(100)), Some(ExecutorReport::Paused(1)));
        assert_eq!(lease.deadline(), Some(at(100) + PAUSE_REPORT_INTERVAL));
        lease.permit(at(101), 1);
        assert!(!lease.is_paused());

        lease.tick(at(150));
        lease.renew(at(200), Duration::from_secs(50));
        lease.permit(at(200), 1);
        assert!(lease.is_paused());
    }

    #[test]
    fn late_lease_does_not_prevent_the_pause() {
        let mut lease = TaskLease::default();
        lease.renew(at(0), Duration::from_secs(50));
        lease.require(at(1));
        lease.renew(at(200), Duration::from_secs(50));
        assert_eq!((lease.is_paused(), lease.tick(at(200))), (true, Some(ExecutorReport::Paused(1))));
    }

    #[test]
    fn task_does_not_start_without_a_lease() {
        let mut lease = TaskLease::default();
        lease.require(at(1));
        lease.renew(at(2), Duration::ZERO);
        assert_eq!((lease.tick(at(2)), lease.is_paused(), lease.deadline()), (None, true, None));
    }
}
