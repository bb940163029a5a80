//! The stored marks that set jobs aside.

use std::sync::Arc;

use api::events::EventKind;
use api::job_file::JobId;
use api::jobs::WaitReason;
use libactor::Time;
use libactor::panics::ContainedPanic;

use crate::core::Jobs;
use crate::core::answers::Wait;
use crate::core::focus::JobFocus;
use crate::core::store::{Impairment, JobVersion, PanicMark, RecordChange, StoredRecord, Tables};
use crate::limits::MAX_MESSAGE_CHARS;

/// A panic of the scheduler with its probable cause.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct SchedulerPanic {
    pub(crate) message: String,
    /// The time of day.
    pub(crate) at: Time,
    /// The job on which the scheduler was working.
    pub(crate) job: Option<JobId>,
    /// The current version of that job in the discarded machine. It may never have been stored.
    pub(crate) version: Option<Arc<JobVersion>>,
}

impl SchedulerPanic {
    pub(crate) fn new(panic: &ContainedPanic, focus: &JobFocus, now: Time) -> Self {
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
    pub(in crate::core) fn apply_marks(&mut self) {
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
}

impl Jobs {
    /// Describes a panic of this machine. It relies on no invariant, because the panic may have broken them.
    pub(crate) fn describe_panic(&self, panic: &ContainedPanic, now: Time) -> SchedulerPanic {
        let panic = SchedulerPanic::new(panic, &self.focus, now);
        let newest = panic.job.as_ref().and_then(|name| self.tables.versions.of(name).next_back());
        SchedulerPanic { version: newest.map(|(_, version)| version.clone()), ..panic }
    }

    pub(super) fn explain_mark(&self, name: &JobId) -> Option<Wait> {
        let mark = self.tables.panics.get(name)?;
        let effect = if self.tables.is_frozen(name) {
            "Its tasks continue, but none is started or replaced. Submit the job again, stop it, or remove it"
        } else {
            "Submit the job again, or remove it"
        };
        let message =
            format!("set aside after an internal error of the scheduler: {}. {effect}", mark.message);
        Some(Wait::new(WaitReason::Unreadable, message))
    }

    pub(super) fn report_mark(&mut self, name: &JobId) {
        if let Some(wait) = self.explain_mark(name)
            && !self.tables.panics[name].is_reported
        {
            self.tables.panics.edit(name).is_reported = true;
            self.work_on(name, |jobs| {
                jobs.publish(name, EventKind::Degraded, &format!("was {}", wait.message))
            });
        }
    }

    pub(super) fn remove_mark(&mut self, name: &JobId) {
        let is_reported = self.tables.panics.get(name).is_some_and(|mark| mark.is_reported);
        // The end of a reported shortage publishes the recovery itself.
        if is_reported && !self.is_degraded(name) {
            self.work_on(name, |jobs| jobs.publish(name, EventKind::Recovered, "is no longer set aside"));
        }
        if self.tables.panics.remove(name).is_some() {
            self.reconcile_job(name);
        }
    }

    /// Returns a number that changes when a request edits a record, or causes an output or an order.
    pub(crate) fn edits(&self) -> u64 {
        self.tables.edits() + (self.held.outputs().len() + self.volumes.orders.len()) as u64
    }
}
