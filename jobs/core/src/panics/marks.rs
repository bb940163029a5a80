//! The stored marks that set jobs aside.

use std::sync::Arc;

use api::job_file::JobId;
use api::jobs::WaitReason;
use libactor::Time;
use libactor::panics::ContainedPanic;

use crate::answers::Wait;
use crate::focus::JobFocus;
use crate::limits::MAX_MESSAGE_CHARS;
use crate::store::{Impairment, JobVersion, PanicMark, RecordChange, StoredRecord, Tables};

/// A panic of the scheduler with its probable cause.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct SchedulerPanic {
    /// The text of the panic.
    pub message: String,
    /// The time of day.
    pub at: Time,
    /// The job on which the scheduler was working.
    pub job: Option<JobId>,
    /// The current version of that job in the discarded machine. It may never have been stored.
    pub version: Option<Arc<JobVersion>>,
}

impl SchedulerPanic {
    /// Attributes a panic to the job whose work it has interrupted.
    pub fn new(panic: &ContainedPanic, focus: &JobFocus, now: Time) -> Self {
        Self {
            message: panic.message.chars().take(MAX_MESSAGE_CHARS).collect(),
            at: now.time_of_day(),
            job: focus.take_interrupted(),
            version: None,
        }
    }

    pub(super) fn unstored_version(&self, stored: &Tables) -> Option<&Arc<JobVersion>> {
        self.version.as_ref().filter(|version| {
            stored.jobs.get(&version.spec.name).is_none_or(|job| job.version < version.number)
        })
    }
}

impl Tables {
    /// Marks a stored job that has no mark yet, and returns the record to store.
    pub(super) fn add_mark(&mut self, name: &JobId, panic: &SchedulerPanic) -> Option<RecordChange> {
        if !self.jobs.contains_key(name) || self.panics.contains_key(name) {
            return None;
        }
        let mark = PanicMark { message: panic.message.clone(), is_reported: false };
        self.panics.insert_in_memory(name.clone(), mark.clone());
        Some(RecordChange { key: format!("panics/{name}"), record: Some(StoredRecord::Panic(mark)) })
    }

    /// Freezes the marked jobs. A job that is stopping continues to stop.
    pub(crate) fn apply_marks(&mut self) {
        for name in self.panics.keys_where(|_| true) {
            let Some(job) = self.jobs.get(&name) else {
                self.panics.remove(&name);
                continue;
            };
            if job.is_active() {
                self.unreadable.jobs.entry(name).or_default().impairment = Impairment::Frozen;
            }
        }
    }

    pub(crate) fn explain_mark(&self, name: &JobId) -> Option<Wait> {
        let mark = self.panics.get(name)?;
        let effect = if self.is_frozen(name) {
            "Its tasks continue, but none is started or replaced. Submit the job again, stop it, or remove it"
        } else {
            "Submit the job again, or remove it"
        };
        let message =
            format!("set aside after an internal error of the scheduler: {}. {effect}", mark.message);
        Some(Wait::new(WaitReason::Unreadable, message))
    }
}
