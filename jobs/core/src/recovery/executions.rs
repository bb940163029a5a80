//! Assigns reported tasks to the executions of a batch job. An *execution* lasts from a submission to the job's result.
//!
//! Agents report all executions of a name. Epochs and job numbers order them, but a number repeats when one backup is
//! restored twice. The time of the submission identifies an execution, and a job that continues it inherits that time.

use std::collections::BTreeSet;

use api::job_file::{JobId, JobKind, JobSpec};
use libactor::Time;
use protocol::TaskState;
use protocol::recovery::{Epoch, HoldCause, Work};

use super::RecoveryView;
use super::evidence::{ReportedEnd, suffix_of};
use super::findings::submitted_at;
use super::identity::have_same_file;
use crate::launch::fingerprint;
use crate::limits::LOST_JOB_PERIOD;
use crate::store::JobVersion;

/// Reports whether a task belongs to the execution that a job with this version continues.
pub(super) fn is_same_execution(work: &Work, predecessor: &Work, version: &JobVersion) -> bool {
    (have_same_file(work, predecessor) || has_run(work, version))
        && (work.submitted_at == predecessor.submitted_at
            || (work.tag == predecessor.tag && work.last_number == predecessor.last_number))
}

/// Reports whether a report has the fingerprint of the submitted file. Of two reports for one execution, that one
/// identifies it better. An agent retains a report as it was made, and lacks the job file to complete it.
fn has_hint(work: &Work) -> bool {
    work.submitted_fingerprint.is_some()
}

/// Reports whether a task has run a version. A restart that appends to the output has another plain hash.
fn has_run(work: &Work, version: &JobVersion) -> bool {
    version.describes(work) || work.fingerprint == fingerprint(&with_appended_output(version.spec.clone()))
}

/// Returns the description with which an ended job starts again, so that it retains its earlier output.
pub(crate) fn with_appended_output(mut spec: JobSpec) -> JobSpec {
    if let Some(streams) = spec.batch_mut().and_then(|batch| batch.streams.as_mut()) {
        streams.append = streams.stdout.is_some() || streams.stderr.is_some();
        streams.truncate = false;
    }
    spec
}

impl RecoveryView<'_> {
    /// Returns the last epoch that the restored state has confirmed. All work of earlier epochs was settled then.
    fn restored_epoch(&self) -> Epoch {
        let confirmed = self.tables.recoveries.keys().copied().map(Epoch);
        confirmed.filter(|epoch| *epoch < self.memory.epoch).max().unwrap_or_default()
    }

    /// Reports whether a task has started after the restored state, for a later submission than that of the job.
    pub(super) fn is_later_submission(&self, name: &JobId, work: &Work) -> bool {
        let version = self.tables.current(name);
        (work.epoch, work.last_number, work.version)
            > (self.restored_epoch(), version.last_number(), version.number)
    }

    /// Reports whether a submission since the recovery has started a job. One during an earlier hold counts too, if that
    /// hold was never confirmed and the job has launched nothing since.
    pub(crate) fn is_fresh(&self, name: &JobId) -> bool {
        let Some(own) = self.tables.jobs[name].recovery.as_ref().filter(|own| own.is_fresh) else {
            return false;
        };
        if own.epoch >= self.memory.epoch {
            return own.epoch == self.memory.epoch;
        }
        let has_launched = |name: &JobId| self.memory.works(name).any(|work| work.epoch >= own.epoch);
        // A service can leave the hold before the confirmation.
        self.tables.current(name).spec.kind() != JobKind::Service
            && self.restored_epoch() < own.epoch
            && !self.memory.runs_of(name).iter().chain([name]).any(has_launched)
    }

    /// Reports whether an older copy of the state has accepted a batch job after it lost an execution with that name.
    pub(super) fn follows_lost_execution(&self, name: &JobId) -> bool {
        self.memory.works(name).any(|work| self.was_lost_before_submission(name, work))
    }

    /// Returns the last execution of a name that any agent has reported.
    pub(super) fn last_execution(&self, name: &JobId) -> Option<&Work> {
        // Masters that have not detected their loss yet can launch a job with a lower number than those of the lost state.
        let is_present = |work: &Work| {
            let job = self.tables.jobs.get(name);
            job.is_some_and(|job| work.tag == job.tag && work.submitted_at.0 == job.submitted_at.as_nanos())
        };
        let works = self.memory.works(name);
        works.max_by_key(|work| {
            (is_present(work), work.epoch, work.last_number, work.submitted_at, has_hint(work))
        })
    }

    /// Reports whether a task belongs to the execution that the records of its job describe.
    pub(super) fn is_recorded_execution(&self, name: &JobId, work: &Work) -> bool {
        let job = &self.tables.jobs[name];
        let version = self.tables.current(name);
        work.tag == job.tag
            && work.template == version.template
            && work.last_number == version.last_number()
            // The hash alone would miss a job whose size was chosen after the backup, if the report has no hint.
            && (submitted_at(work) == job.submitted_at || has_run(work, version))
            && !self.was_lost_before_submission(name, work)
    }

    /// Returns the execution that a batch job continues, if the job was created after its original was lost.
    pub(super) fn predecessor(&self, name: &JobId, is_restored: bool) -> Option<&Work> {
        let version = self.tables.current(name);
        let last = self.last_execution(name)?;
        // An older copy and the lost state number their jobs independently in one epoch, so only the time orders these.
        let of_epoch = self.memory.works(name).filter(|work| work.epoch == last.epoch);
        let latest = of_epoch.max_by_key(|work| (work.submitted_at, has_hint(work)));
        let last = latest.filter(|work| has_run(work, version) && !has_run(last, version)).unwrap_or(last);
        let continues = match name.parent().filter(|parent| self.tables.jobs.contains_key(parent)) {
            // The scheduler can create a run before it learns of the hold.
            Some(parent) => {
                self.tables.jobs[name].launched == 0
                    && (self.is_fresh(&parent)
                        || submitted_at(last) >= self.tables.jobs[&parent].submitted_at)
            }
            None => {
                (self.is_fresh(name) || (is_restored && self.was_lost_before_submission(name, last)))
                    && version.lease.is_none()
                    && has_run(last, version)
            }
        };
        // The backup of a hold lacks the confirmation at which the job has inherited an earlier time.
        let shows_continuation = is_restored
            && last.epoch > self.restored_epoch()
            && submitted_at(last) < self.tables.jobs[name].submitted_at
            && self.is_recorded_execution(name, last);
        ((continues || shows_continuation) && !last.is_service).then_some(last)
    }

    /// Reports whether a task has succeeded after the restored state was saved, as far as that time is known.
    fn is_lost_success(&self, end: &ReportedEnd<'_>) -> bool {
        end.entry.state == TaskState::Finished
            && !end.work.is_service
            && (self.restored_epoch()..self.memory.epoch).contains(&end.work.epoch)
            && self.memory.last.is_some_and(|hold| hold.state_at <= Some(end.entry.at))
    }

    /// Reports whether the last execution of a name has finished tasks, and the records have none of its tasks.
    pub(super) fn has_lost_results(&self, name: &JobId) -> bool {
        let Some(last) = self.last_execution(name) else { return false };
        let mut ends = self.memory.ends(name);
        ends.retain(|end| end.work.submitted_at == last.submitted_at);
        let recorded: BTreeSet<_> = self.tables.ended.of(name).map(|(_, task)| suffix_of(task)).collect();
        // Nobody could release the job of a client that waits for it.
        self.tables.current(name).lease.is_none()
            && !name.is_run()
            && ends.iter().any(|end| self.is_lost_success(end))
            && ends.iter().all(|end| !recorded.contains(end.suffix().as_str()))
    }

    /// Reports whether a job's file has finished tasks whose submission seems to be later than that of the job. Only a
    /// wrong clock explains them, so they may belong to the job.
    pub(super) fn has_results_from_the_future(
        &self,
        name: &JobId,
        continued_submission: Option<Time>,
        is_own: &dyn Fn(&Work) -> bool,
    ) -> bool {
        let version = self.tables.current(name);
        let own = continued_submission.unwrap_or(self.tables.jobs[name].submitted_at);
        let mut later: Vec<&Work> = Vec::new();
        for end in self.memory.ends(name) {
            if end.entry.state == TaskState::Finished
                && submitted_at(end.work) > own
                && later.last() != Some(&end.work)
            {
                later.push(end.work);
            }
        }
        later.into_iter().any(|work| !is_own(work) && has_run(work, version))
    }

    /// Reports whether the current version of a job is its first one since the state was restored, and that was recently.
    pub(super) fn is_first_submission_since_recovery(&self, name: &JobId) -> bool {
        let previous = self.tables.versions.of(name).rev().nth(1);
        self.is_fresh(name)
            && self.memory.last.is_some_and(|hold| {
                self.now < Time::from_nanos(hold.restored_at.0) + LOST_JOB_PERIOD
                    && previous.is_none_or(|(_, version)| version.at.as_nanos() < hold.restored_at.0)
            })
    }

    /// Reports whether an older copy of the state lacks an execution, and has accepted the present job afterwards. Such
    /// masters accept submissions before an agent starts the hold, so no flag marks the job.
    fn was_lost_before_submission(&self, name: &JobId, work: &Work) -> bool {
        // The copy assigns the numbers of the lost jobs again. An execution that it has seen has a lower, unique number.
        let is_number_reused = || {
            let holder = self.job_numbers.range(..=work.last_number).next_back();
            work.last_number >= self.tables.current(name).job_number
                || holder
                    .is_some_and(|(_, other)| work.last_number <= self.tables.current(other).last_number())
        };
        self.memory.last.is_some_and(|hold| hold.cause == HoldCause::OlderCopy)
            && work.epoch >= self.restored_epoch()
            && work.submitted_at.0 < self.tables.jobs[name].submitted_at.as_nanos()
            && is_number_reused()
    }
}
