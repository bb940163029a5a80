//! Applications. They have no record of their own: an application consists of the jobs that name it.

use std::collections::BTreeSet;

use api::application::{ApplicationPlan, MemberChange, MemberEffect};
use api::job_file::{JobId, JobKind, JobSpec};

use super::submissions::Submission;
use super::{Admission, AdmittedVersions};
use crate::core::answers::Refusal;
use crate::core::store::JobVersion;

/// The effects of a new description of an application.
pub(in crate::core) struct ApplicationUpdate {
    pub(crate) changes: Vec<MemberChange>,
    /// The versions that differ from the current ones.
    pub(crate) versions: AdmittedVersions,
}

impl Admission<'_> {
    /// Keeps an application from taking over another job or its data, and a job from leaving its application unnoticed.
    pub(super) fn check_membership(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let name = &spec.name;
        let Some(job) = self.tables.jobs.get(name).filter(|_| !self.tables.is_unreadable(name)) else {
            return Ok(());
        };
        let old = &self.tables.current(name).spec.application;
        if *old == spec.application || (job.ended_at.is_some() && !self.tables.has_volumes(name)) {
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
        self.tables.jobs[name].update_failure.is_some() && self.snapshot.job(name).inputs_warning().is_some()
    }

    fn change_by(&self, version: &JobVersion, is_retry: bool) -> MemberChange {
        let name = version.spec.name.clone();
        let has_finished = version.spec.kind() == JobKind::Batch
            && self.tables.is_finished_member(&name)
            && self.tables.current(&name).spec == version.spec;
        if has_finished || (self.is_current(version) && !is_retry) {
            return MemberChange {
                version: self.tables.current(&name).number,
                name,
                effect: MemberEffect::Unchanged,
            };
        }
        let effect = if self.tables.is_active(&name) { MemberEffect::Updated } else { MemberEffect::Started };
        MemberChange { name, effect, version: version.number }
    }

    /// A job with volumes of its own remains as a stopped job, where a later submission finds them.
    pub(in crate::core) fn removal_of(&self, name: &JobId, destroys_volumes: bool) -> MemberChange {
        let effect = if self.tables.has_volumes(name) && !destroys_volumes {
            MemberEffect::Stopped
        } else {
            MemberEffect::Removed
        };
        MemberChange { name: name.clone(), effect, version: self.tables.current(name).number }
    }

    /// Compares an application with its new jobs, and admits the versions that differ.
    pub(in crate::core) fn compare_application(
        &mut self,
        application: &JobId,
        submissions: Vec<Submission>,
    ) -> Result<ApplicationUpdate, Refusal> {
        let mut leaving: BTreeSet<JobId> = self.tables.application_jobs(application).into_iter().collect();
        let mut changes = Vec::new();
        let mut differing = Vec::new();
        for mut version in self.next_versions(submissions)? {
            let is_retry = self.is_current(&version) && self.has_failed_inputs(&version.spec.name);
            if is_retry {
                version = version.with_new_tasks("restarted");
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
        Ok(ApplicationUpdate { changes, versions: self.admit(differing)? })
    }

    /// Returns the effects that the start of an application would have.
    ///
    /// # Errors
    /// One of the jobs would be refused.
    pub fn plan_application(
        mut self,
        application: &JobId,
        submissions: Vec<Submission>,
    ) -> Result<ApplicationPlan, Refusal> {
        let ApplicationUpdate { changes: jobs, versions } =
            self.compare_application(application, submissions)?;
        let plans = self.plan_together(versions.into_versions());
        Ok(ApplicationPlan { name: application.clone(), jobs, plans, missing_secrets: Vec::new() })
    }
}
