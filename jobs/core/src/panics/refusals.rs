//! Versions that have caused a panic before they were stored. Clients repeat such submissions.

use std::collections::VecDeque;

use libactor::Time;

use super::marks::SchedulerPanic;
use crate::answers::Refusal;
use crate::limits::{MAX_RECENT_PANICS, PANIC_MEMORY};
use crate::store::{JobVersion, RecordChange, Tables};

/// The unstored versions that have caused a panic, the oldest first. A new leader starts without them.
#[derive(Clone, Debug, Default)]
pub struct RecentPanics(VecDeque<SchedulerPanic>);

impl RecentPanics {
    /// Refuses the version of a panic, or marks its job in freshly loaded tables. Returns the records to store before
    /// the machine starts. The call can be repeated after a failed write.
    pub fn record(&mut self, panic: &SchedulerPanic, tables: &mut Tables) -> Vec<RecordChange> {
        let Some(name) = &panic.job else { return Vec::new() };
        tables.decode_jobs(&[name.clone()].into());
        let mut changes = Vec::new();
        // The stored job is at fault for a new version only if the refusal does not prevent a repetition.
        if panic.unstored_version(tables).is_none_or(|version| self.refuse(version, panic)) {
            changes.extend(tables.add_mark(name, panic));
        }
        // Each further run of a schedule would cause the same panic.
        if let Some(parent) = name.parent() {
            changes.extend(tables.add_mark(&parent, panic));
        }
        changes
    }

    /// Adds a version. Returns whether an earlier panic has added it already.
    fn refuse(&mut self, version: &JobVersion, panic: &SchedulerPanic) -> bool {
        if let Some(known) = self.find(version, panic.at) {
            return known.at != panic.at;
        }
        if self.0.len() >= MAX_RECENT_PANICS {
            self.0.pop_front();
        }
        self.0.push_back(panic.clone());
        false
    }

    fn find(&self, version: &JobVersion, now: Time) -> Option<&SchedulerPanic> {
        let mut recent = self.0.iter().filter(|panic| now < panic.at + PANIC_MEMORY);
        recent.find(|panic| panic.version.as_ref().is_some_and(|own| own.spec == version.spec))
    }

    /// Rejects the repetition of a submission that has caused a panic.
    pub(crate) fn check_recent_panics(&self, now: Time, version: &JobVersion) -> Result<(), Refusal> {
        let Some(panic) = self.find(version, now) else { return Ok(()) };
        Err(Refusal::Conflict(format!(
            "the job '{}' was not stored, because it has caused an internal error of the scheduler: {}",
            version.spec.name, panic.message
        )))
    }
}
