//! The task before an update. It is a batch job with the name `SERVICE:VERSION`, like the run of a schedule, and its
//! success is the last condition for the release of the version. The service records the run in the same write that
//! creates it, so a failover does not repeat it.

use std::num::NonZeroU64;

use api::job_file::{BeforeUpdate, JobId};
use api::jobs::WaitReason;

use crate::core::Jobs;
use crate::core::admission::Submission;
use crate::core::answers::{Refusal, Wait};
use crate::core::store::{JobResult, JobVersion};

impl Jobs {
    /// Starts or follows the task before an update. Returns whether the instances of the current version may start.
    pub(super) fn prepare_update(&mut self, name: &JobId) -> bool {
        let version = self.current(name).clone();
        let job = &self.tables.jobs[name];
        let Some(task) = version.spec.before_update.as_deref().filter(|_| !self.continues_rollback(name))
        else {
            return true;
        };
        if job.is_overdue() {
            return false;
        }
        let Some(run) = self.preparing_run(name) else {
            if let Err(refusal) = self.start_preparation(&version, task) {
                self.fail_rollout(name, &format!("its task before the update cannot start: {refusal}"));
            }
            return false;
        };
        if let Some(problem) = self.problem_of_preparation(name, &run) {
            self.stop_runs(name);
            self.fail_rollout(name, &format!("its task before the update {problem}"));
            return false;
        }
        if self.is_active(&run) {
            return false;
        }
        // The instances run the build that has prepared them.
        let digests = self.current(&run).digests.clone();
        if version.digests.by_name.len() < digests.by_name.len() {
            self.store_digests(&version, &digests);
        }
        true
    }

    /// Reports whether a service has returned to an older description, and has only been restarted since. Its
    /// migration would reject the newer database, and so no new secret could reach the service.
    fn continues_rollback(&self, name: &JobId) -> bool {
        let mut first = self.current(name);
        if first.spec.force_pull && first.digests.by_name.is_empty() {
            // The restart may bring a newer build.
            return false;
        }
        let fields = first.spec.task_fields();
        for (_, earlier) in self.tables.versions.of(name).rev() {
            if earlier.spec.task_fields() != fields {
                return first.template < earlier.template
                    && self.tables.jobs[name].stable >= Some(first.number);
            }
            first = earlier;
        }
        false
    }

    fn preparing_run(&self, name: &JobId) -> Option<JobId> {
        self.tables.jobs[name].preparing_run.map(|number| name.run(number.get()))
    }

    /// Stops the run for a replaced version if it has not started. A migration is not interrupted halfway.
    pub(super) fn stop_obsolete_preparation(&mut self, name: &JobId) {
        for run in self.active_runs(name) {
            let is_obsolete = self.preparing_run(name).as_ref() != Some(&run);
            if is_obsolete && self.is_active(&run) && !self.tables.tasks.has_any(&run) {
                self.stop(&run);
            }
        }
    }

    fn start_preparation(&mut self, version: &JobVersion, task: &BeforeUpdate) -> Result<(), Refusal> {
        let name = &version.spec.name;
        // Two migrations never run at once. The end of the earlier one causes another review.
        if !self.active_runs(name).is_empty() {
            return Ok(());
        }
        let run = name.run(version.number);
        let mut spec = task.job_for(&version.spec);
        spec.name = run.clone();
        let next = self.next_version(Submission { spec, ..Submission::from(version) });
        self.install(vec![JobVersion { digests: version.digests.clone(), ..next }])?;
        let job = self.tables.jobs.edit(name);
        job.preparing_run = NonZeroU64::new(version.number);
        if let Some(rollout) = &mut job.rollout {
            rollout.progress_at = self.now;
        }
        let owner = job.owner.clone();
        self.tables.jobs.edit(&run).owner = owner;
        self.record_event(name, format!("runs {run} before version {}", version.number));
        self.trim_runs(name);
        Ok(())
    }

    /// Returns the end of a sentence about a run that will not succeed.
    fn problem_of_preparation(&self, name: &JobId, run: &JobId) -> Option<String> {
        let Some(record) = self.tables.jobs.get(run) else { return Some("was removed".to_owned()) };
        match record.result() {
            Some(JobResult::Succeeded) => None,
            Some(JobResult::Stopped) => Some("was stopped".to_owned()),
            Some(JobResult::Failed) => {
                Some(format!("failed ({}); 'meseta logs {run}' shows its output", record.result_reason()))
            }
            None => {
                let deadline = &self.current(name).spec.update.deadline;
                let is_late = self.tables.jobs[name].rollout.as_ref()?.progress_at + deadline.0 <= self.now;
                (is_late && !self.tables.tasks.has_any(run))
                    .then(|| format!("did not start in {deadline}: it {}", self.explain(run)))
            }
        }
    }

    pub(super) fn explain_preparation(&self, name: &JobId) -> Option<Wait> {
        let job = &self.tables.jobs[name];
        if job.released || self.current(name).spec.before_update.is_none() {
            return None;
        }
        if let Some(failure) = &job.rollout.as_ref()?.failure {
            return Some(Wait::new(
                WaitReason::Promotion,
                format!("{failure}; submit the job again to retry"),
            ));
        }
        let run = self.active_runs(name).pop()?;
        let cause =
            self.why_waiting(&run).map(|wait| format!(", which {}", wait.message)).unwrap_or_default();
        Some(Wait::new(WaitReason::Dependency, format!("waits for {run}, its task before the update{cause}")))
    }
}
