//! Applications. They have no record of their own: an application consists of the jobs that name it.

use std::collections::BTreeSet;

use api::application::{ApplicationPlan, MemberChange, MemberEffect};
use api::job_file::{JobId, JobKind, JobSpec};

use super::submissions::Submission;
use crate::core::Jobs;
use crate::core::answers::Refusal;
use crate::core::store::{JobResult, JobVersion};

impl Jobs {
    /// Returns the jobs of an application, including those that have ended.
    pub fn application_jobs(&self, application: &JobId) -> Vec<JobId> {
        let grouped = self.tables.jobs.names_in(&application.team(), &format!("{}/", application.base()));
        let is_member = |name: &&JobId| {
            !name.is_run() && self.current(name).spec.application.as_deref() == Some(application.base())
        };
        grouped.filter(is_member).cloned().collect()
    }

    /// Reports whether a job of an application has done its work. It stays in the history, so that a batch job runs only once.
    pub(super) fn is_finished_member(&self, name: &JobId) -> bool {
        let Some(job) = self.tables.jobs.get(name).filter(|job| !job.purge && !name.is_run()) else {
            return false;
        };
        job.result() == Some(JobResult::Succeeded) && self.current(name).spec.application.is_some()
    }

    /// Keeps an application from taking over another job or its data, and a job from leaving its application unnoticed.
    pub(super) fn check_membership(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let name = &spec.name;
        let Some(job) = self.tables.jobs.get(name).filter(|_| !self.is_unreadable(name)) else {
            return Ok(());
        };
        let old = &self.current(name).spec.application;
        if *old == spec.application || (job.ended_at.is_some() && !self.has_volumes(name)) {
            return Ok(());
        }
        let problem = match old.as_deref() {
            Some(owner) => format!("belongs to the application '{owner}'; change it with 'meseta up'"),
            None => {
                "exists, and is no part of the application; remove it, or choose another --name".to_owned()
            }
        };
        Err(Refusal::Conflict(format!("the job '{name}' {problem}")))
    }

    /// Reports whether instances have an old secret or address, because the update for the new one has failed.
    fn has_failed_inputs(&self, name: &JobId) -> bool {
        self.tables.jobs[name].update_failure.is_some() && self.inputs_warning(name).is_some()
    }

    fn change_by(&self, version: &JobVersion, is_retry: bool) -> MemberChange {
        let name = version.spec.name.clone();
        let has_finished = version.spec.kind() == JobKind::Batch
            && self.is_finished_member(&name)
            && self.current(&name).spec == version.spec;
        if has_finished || (self.is_current(version) && !is_retry) {
            return MemberChange {
                version: self.current(&name).number,
                name,
                effect: MemberEffect::Unchanged,
            };
        }
        let effect = if self.is_active(&name) { MemberEffect::Updated } else { MemberEffect::Started };
        MemberChange { name, effect, version: version.number }
    }

    /// A job with volumes of its own remains as a stopped job, where a later submission finds them.
    fn removal_of(&self, name: &JobId, destroys_volumes: bool) -> MemberChange {
        let effect = if self.has_volumes(name) && !destroys_volumes {
            MemberEffect::Stopped
        } else {
            MemberEffect::Removed
        };
        MemberChange { name: name.clone(), effect, version: self.current(name).number }
    }

    fn apply_removals(&mut self, changes: &[MemberChange]) {
        for change in changes {
            match change.effect {
                MemberEffect::Stopped => self.stop(&change.name),
                MemberEffect::Removed => self.remove(&change.name),
                MemberEffect::Started | MemberEffect::Updated | MemberEffect::Unchanged => {}
            }
        }
    }

    /// Compares an application with its new jobs, and passes the versions that differ to `accept`.
    fn compare_application(
        &mut self,
        application: &JobId,
        submissions: Vec<Submission>,
        accept: impl FnOnce(&mut Self, Vec<JobVersion>) -> Result<(), Refusal>,
    ) -> Result<Vec<MemberChange>, Refusal> {
        let mut leaving: BTreeSet<JobId> = self.application_jobs(application).into_iter().collect();
        let mut changes = Vec::new();
        let mut differing = Vec::new();
        for mut version in self.next_versions(submissions)? {
            let is_retry = self.is_current(&version) && self.has_failed_inputs(&version.spec.name);
            if is_retry {
                version.template = version.number;
                version.configured_at = version.at;
                "restarted".clone_into(&mut version.note);
            }
            leaving.remove(&version.spec.name);
            let change = self.change_by(&version, is_retry);
            if change.effect != MemberEffect::Unchanged {
                differing.push(version);
            }
            changes.push(change);
        }
        changes.extend(leaving.iter().map(|name| self.removal_of(name, false)));
        self.leaving = leaving;
        let result = accept(self, differing);
        self.leaving.clear();
        result.map(|()| changes)
    }

    /// Makes these submissions the only active jobs of an application. It destroys no data.
    ///
    /// # Errors
    /// One of the jobs is refused. Nothing changes then.
    pub fn start_application(
        &mut self,
        application: &JobId,
        submissions: Vec<Submission>,
    ) -> Result<Vec<MemberChange>, Refusal> {
        let mut changes = self.compare_application(application, submissions, Self::install)?;
        self.apply_removals(&changes);
        for change in changes.iter_mut().filter(|change| change.effect == MemberEffect::Unchanged) {
            if self.is_active(&change.name) {
                self.adopt_at_submission(&change.name, false);
                self.resume_member(change);
            }
        }
        Ok(changes)
    }

    /// Lets an unchanged job try again, because the request may have repaired a sibling. Reports an update that a
    /// secret has caused.
    fn resume_member(&mut self, change: &mut MemberChange) {
        let name = &change.name;
        if self.is_failing(name) && self.unfinished_size(name) == self.size(name) {
            self.reset_backoff(name);
        }
        if self.tables.fallback(name).is_some() {
            change.effect = MemberEffect::Updated;
        }
    }

    /// Returns the effects that [`Self::start_application`] would have.
    ///
    /// # Errors
    /// One of the jobs would be refused.
    pub fn plan_application(
        &mut self,
        application: &JobId,
        submissions: Vec<Submission>,
    ) -> Result<ApplicationPlan, Refusal> {
        let mut plans = Vec::new();
        let jobs = self.compare_application(application, submissions, |jobs, mut versions| {
            jobs.admit(&mut versions)?;
            plans = jobs.plan_together(versions);
            Ok(())
        })?;
        Ok(ApplicationPlan { name: application.clone(), jobs, plans, missing_secrets: Vec::new() })
    }

    /// Stops all jobs of an application, and removes those that hold no data. With `destroys_volumes`, nothing remains.
    pub fn remove_application(&mut self, application: &JobId, destroys_volumes: bool) -> Vec<MemberChange> {
        let members = self.application_jobs(application);
        let changes: Vec<_> = members.iter().map(|name| self.removal_of(name, destroys_volumes)).collect();
        self.apply_removals(&changes);
        if destroys_volumes {
            self.release_application_volumes(&application.team(), application.base());
        }
        changes
    }
}
