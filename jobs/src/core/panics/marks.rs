//! The stored marks that set jobs aside. Each further panic keeps more of the scheduler's code away from the job.

use std::sync::Arc;

use api::job_file::{JobId, JobSpec};
use api::jobs::WaitReason;
use libactor::Time;
use libactor::panics::ContainedPanic;
use protocol::TaskStatus;
use serde::{Deserialize, Serialize};

use super::JobFocus;
use crate::core::unreadable::Impairment;
use crate::core::updates::{has_ended, message_of};
use crate::core::{JobRecord, JobVersion, Jobs, RecordChange, StoredRecord, Tables, TaskKey, Wait};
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

/// The parts of a job that the scheduler avoids. Each level includes the previous ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Avoidance {
    /// The job is frozen while it is active.
    Decisions,
    /// The end of a task only frees its resources, and other updates have no effect.
    Updates,
    /// Blank records replace those of the job, and its tasks are unknown.
    Records,
}

/// Sets a job aside until it gets a new version or is removed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PanicMark {
    /// The message of the first panic.
    message: String,
    /// The time of the last panic, so that a repeated write does not count it twice.
    at: Time,
    avoids: Avoidance,
}

impl Tables {
    /// Marks the job of a panic in freshly loaded tables. Returns the records to store before the machine starts.
    pub(crate) fn mark_job(&mut self, panic: &SchedulerPanic) -> Vec<RecordChange> {
        let Some(name) = &panic.job else { return Vec::new() };
        // The stored records are not at fault for a new version.
        let may_escalate = panic.unstored_version(self).is_none();
        let mut changes = Vec::from_iter(self.add_mark(name, panic, may_escalate));
        // Each further run of a schedule would cause the same panic.
        if let Some(parent) = name.parent() {
            changes.extend(self.add_mark(&parent, panic, false));
        }
        changes
    }

    fn add_mark(&mut self, name: &JobId, panic: &SchedulerPanic, may_escalate: bool) -> Option<RecordChange> {
        self.jobs.get(name)?;
        let mark = match self.panics.get(name) {
            None => PanicMark { message: panic.message.clone(), at: panic.at, avoids: Avoidance::Decisions },
            Some(old) if !may_escalate || old.at == panic.at => return None,
            Some(old) => {
                let avoids = match old.avoids {
                    Avoidance::Decisions => Avoidance::Updates,
                    Avoidance::Updates => Avoidance::Records,
                    Avoidance::Records => return None,
                };
                PanicMark { message: old.message.clone(), at: panic.at, avoids }
            }
        };
        self.panics.insert_in_memory(name.clone(), mark.clone());
        Some(RecordChange { key: format!("panics/{name}"), record: Some(StoredRecord::Panic(mark)) })
    }

    /// Reports whether a further panic of a job would change the way in which the scheduler treats it.
    pub(crate) fn can_set_aside(&self, name: &JobId) -> bool {
        self.panics.get(name).is_none_or(|mark| mark.avoids < Avoidance::Records)
    }

    /// Freezes the marked jobs. A job that is stopping continues to stop, as long as its tasks are known.
    pub(in crate::core) fn apply_marks(&mut self) {
        for name in self.panics.keys_where(|_| true) {
            let Some(job) = self.jobs.get(&name) else {
                self.panics.remove(&name);
                continue;
            };
            if self.panics[&name].avoids == Avoidance::Records {
                self.substitute_records(&name);
            } else if job.is_active() {
                self.unreadable.jobs.entry(name).or_default().impairment = Impairment::Frozen;
            }
        }
    }

    /// Retains only the identity, the owner and the result of a job in memory.
    fn substitute_records(&mut self, name: &JobId) {
        let unreadable = self.unreadable.jobs.entry(name.clone()).or_default();
        let job = self.jobs.edit_in_memory(name);
        unreadable.impairment = if job.ended_at.is_some() { Impairment::Stopped } else { Impairment::Frozen };
        *job = JobRecord {
            tag: job.tag.clone(),
            owner: job.owner.clone(),
            version: job.version,
            launched: job.launched,
            submitted_at: job.submitted_at,
            outcome: job.outcome.clone(),
            ended_at: job.ended_at,
            purge: job.purge,
            ..JobRecord::default()
        };
        for key in self.versions.keys_of(name) {
            let version = self.versions.edit_in_memory(&key);
            *version = Arc::new(blank_version(version));
            unreadable.keys.insert(format!("versions/{key}"));
        }
        // The removals reach the store only when the job is no longer frozen.
        unreadable.has_unknown_tasks |= self.tasks.has_any(name);
        self.tasks.remove_all_of(name);
        self.ended.remove_all_of(name);
    }
}

fn blank_version(version: &JobVersion) -> JobVersion {
    let spec = &version.spec;
    JobVersion {
        number: version.number,
        template: version.template,
        at: version.at,
        job_number: version.job_number,
        principal: version.principal.clone(),
        note: "set aside".to_owned(),
        spec: JobSpec {
            name: spec.name.clone(),
            kind: Some(spec.kind()),
            user: spec.user.clone(),
            role: spec.role.clone(),
            application: spec.application.clone(),
            ..JobSpec::default()
        },
        ..JobVersion::default()
    }
}

impl Jobs {
    /// Describes a panic of this machine. It relies on no invariant, because the panic may have broken them.
    pub(crate) fn describe_panic(&self, panic: &ContainedPanic, now: Time) -> SchedulerPanic {
        let panic = SchedulerPanic::new(panic, &self.focus, now);
        let newest = panic.job.as_ref().and_then(|name| self.tables.versions.of(name).next_back());
        SchedulerPanic { version: newest.map(|(_, version)| version.clone()), ..panic }
    }

    pub(in crate::core) fn explain_mark(&self, name: &JobId) -> Option<Wait> {
        let mark = self.tables.panics.get(name).filter(|_| self.is_unreadable(name))?;
        let effect = if self.is_frozen(name) {
            "Its tasks continue, but none is started or replaced. Submit the job again, stop it, or remove it"
        } else {
            "Submit the job again, or remove it"
        };
        let message =
            format!("set aside after an internal error of the scheduler: {}. {effect}", mark.message);
        Some(Wait::new(WaitReason::Unreadable, message))
    }

    pub(in crate::core) fn avoids_updates(&self, name: &JobId) -> bool {
        self.tables.panics.get(name).is_some_and(|mark| mark.avoids >= Avoidance::Updates)
    }

    /// Applies an update without the retries, results, events and accounting that usually follow from it.
    pub(in crate::core) fn update_task_minimally(&mut self, key: &TaskKey, status: &TaskStatus) {
        self.tables.tasks.edit_in_memory(key).confirmed = true;
        if has_ended(status.state)
            && let Some(mut task) = self.remove_task(key)
        {
            task.state = status.state;
            task.exit_status = status.exit_status;
            task.message = message_of(status);
            task.ended_at = Some(self.now);
            task.ready_since = None;
            task.token_hash.take();
            task.revision = self.revisions.advance();
            task.end_sidecars();
            self.tables.ended.insert(key.clone(), task);
            self.stale.insert(key.job.clone());
        }
    }
}
