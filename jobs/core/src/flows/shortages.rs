//! Detects services that are short of instances. A service that keeps crashing has one shortage, not one for each crash.

use api::events::EventKind;
use api::job_file::{JobId, JobKind};

use crate::Jobs;
use crate::alarms::Alarm;
use crate::limits::{SHORTAGE_PATIENCE, SHORTAGE_REMINDER};
use crate::store::Shortage;

impl Jobs {
    pub(crate) fn track_shortage(&mut self, name: &JobId) {
        let _focus = self.focus.on(name);
        if self
            .tables
            .find_current(name)
            .is_none_or(|version| version.spec.kind() != JobKind::Service || version.is_pool())
        {
            return;
        }
        let wanted = self.job(name).unfinished_size() as usize;
        let ready = self.job(name).count_possibly_ready();
        let job = &self.tables.jobs[name];
        if !job.is_active() {
            self.end_shortage(name, "is stopped, and needs no instances");
        } else if ready >= wanted {
            self.await_recovery(name);
        } else if job.rollout.is_none()
            || job.is_overdue()
            || self.job(name).is_paused()
            || self.job(name).is_failing()
            || self.tables.shortages.contains_key(name)
        {
            // Otherwise the service is starting or being updated, which has a deadline of its own.
            self.continue_shortage(name, ready, wanted);
        }
    }

    fn continue_shortage(&mut self, name: &JobId, ready: usize, wanted: usize) {
        let new = Shortage { since: self.clock.now(), is_reported: false, complete_since: None };
        if !self.tables.shortages.contains_key(name) {
            self.tables.shortages.insert(name.clone(), new.clone());
        }
        let is_failing = self.job(name).is_failing();
        let shortage = self.tables.shortages.edit_in_memory(name);
        shortage.complete_since = None;
        // The clock that has set the time may have been ahead.
        shortage.since = shortage.since.min(self.clock.now());
        let mut due =
            shortage.since + if shortage.is_reported { SHORTAGE_REMINDER } else { SHORTAGE_PATIENCE };
        if due <= self.clock.now() || (is_failing && !shortage.is_reported) {
            self.tables.shortages.insert(name.clone(), Shortage { is_reported: true, ..new });
            let mut cause = if is_failing { String::new() } else { self.explainer().explain(name) };
            if cause.is_empty() {
                cause = self.explainer().cause_of_stall(name);
            }
            self.publish(
                name,
                EventKind::Degraded,
                &format!("has {ready} of {wanted} instances ready: {cause}"),
            );
            due = self.clock.now() + SHORTAGE_REMINDER;
        }
        self.timers.set(Alarm::Shortage(name.clone()), due);
    }

    fn await_recovery(&mut self, name: &JobId) {
        if !self.tables.shortages.contains_key(name) {
            return;
        }
        let since = self.tables.shortages.edit_in_memory(name).complete_since.get_or_insert(self.clock.now());
        *since = (*since).min(self.clock.now());
        let due = *since + SHORTAGE_PATIENCE;
        if due <= self.clock.now() {
            self.end_shortage(name, "has all instances ready again");
        } else {
            self.timers.set(Alarm::Shortage(name.clone()), due);
        }
    }

    fn end_shortage(&mut self, name: &JobId, message: &str) {
        self.timers.cancel(&Alarm::Shortage(name.clone()));
        if self.tables.shortages.remove(name).is_some_and(|shortage| shortage.is_reported) {
            self.publish(name, EventKind::Recovered, message);
        }
    }
}
