//! Applications. They have no record of their own: an application consists of the jobs that name it.
//!
//! The application `shop` consists of the jobs `shop/db`, `shop/api` and so on, and each of them records that it
//! belongs to the application. The command line reads an application file or a Compose file into one type,
//! substitutes the variables, and sends all jobs in one request. The scheduler accepts all of them or none. The order
//! of the jobs is their `after`.
//!
//! The Compose adapter only translates. Whatever Compose needs is a field of the job file, which every user can
//! write.
//!
//! A request names the jobs to remove, so a client never removes a job that it has not seen. To follow a moved tag,
//! the command line first runs a tiny batch job with the image, because only agents can reach the registries, and
//! passes its digest in the request. The scheduler replaces tasks only if the digest differs.
//!
//! # Data outlives jobs
//! A volume with a `name` belongs to the application instead of a job. It is a persistent volume that is created on
//! first use, and jobs that mount the same name run on the same agent. Only an explicit command removes it. Files of
//! the project and built images reach the agents through the upload store, so a cluster needs no registry.

use std::collections::{BTreeMap, BTreeSet};

use api::application::{ApplicationPlan, MAX_APPLICATION_JOBS, MemberChange, MemberEffect};
use api::job_file::{JobId, JobKind, JobSpec};

use super::repetitions::ContentComparison;
use super::submissions::{Submission, is_scaling};
use super::{Admission, AdmittedVersions};
use crate::answers::Refusal;
use crate::store::{ImageDigests, JobVersion};

/// The line of a plan for a job whose private content belongs to another account.
const NOT_COMPARED: &str = "private values: a plan cannot compare those of another account";

/// The requested changes of an application. Its other jobs stay as they are.
#[derive(Debug, Default)]
pub struct ApplicationSubmission {
    /// The jobs to create or to update.
    pub jobs: Vec<Submission>,
    /// The present jobs to remove.
    pub leaving: BTreeSet<JobId>,
    /// The jobs that name no account, and so have got that of the client.
    pub with_default_account: BTreeSet<JobId>,
    /// The jobs that must run the newest builds, each with the known digests by the names of its images.
    pub pulled: BTreeMap<JobId, BTreeMap<String, String>>,
    /// Whether the request changes nothing.
    pub is_plan: bool,
}

/// Reports whether a version is known to run these builds.
fn runs_builds(version: &JobVersion, digests: &BTreeMap<String, String>) -> bool {
    version.digests.by_name == *digests
        && version.spec.task.tagged_images().all(|name| digests.contains_key(name))
}

/// The effects of a new description of an application.
pub(crate) struct ApplicationUpdate {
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

    fn change_by(&self, version: &JobVersion, is_renewed: bool) -> MemberChange {
        let name = version.spec.name.clone();
        let has_finished = version.spec.kind() == JobKind::Batch
            && self.tables.is_finished_member(&name)
            && self.tables.current(&name).spec == version.spec;
        if !is_renewed && (has_finished || self.is_current(version)) {
            return MemberChange {
                version: self.tables.current(&name).number,
                name,
                effect: MemberEffect::Unchanged,
                changes: Vec::new(),
            };
        }
        let effect = if self.tables.is_active(&name) { MemberEffect::Updated } else { MemberEffect::Started };
        let changes = self.tables.find_current(&name).map(|old| version.spec.changes_since(&old.spec));
        MemberChange { name, effect, version: version.number, changes: changes.unwrap_or_default() }
    }

    /// A job with volumes of its own remains as a stopped job, where a later submission finds them.
    pub(crate) fn removal_of(&self, name: &JobId, destroys_volumes: bool) -> MemberChange {
        let effect = if self.tables.has_volumes(name) && !destroys_volumes {
            MemberEffect::Stopped
        } else {
            MemberEffect::Removed
        };
        MemberChange {
            name: name.clone(),
            effect,
            version: self.tables.current(name).number,
            changes: Vec::new(),
        }
    }

    /// Reports whether the account of a version can only have come from its submitter, and not from its file.
    fn has_default_account(&self, version: &JobVersion) -> bool {
        let task = &version.spec.task;
        let Some(principal) = version.principal.as_deref().filter(|_| self.policy.separates_teams()) else {
            return task.image.is_some() && !version.sets_image_user;
        };
        let directory = &self.policy.directory;
        match directory.account(principal) {
            Some(own) => own == task.user,
            None => directory.team(&version.spec.name.team()).accounts.first() == Some(&task.user),
        }
    }

    /// Returns a submission with the account and the rights of the present version, if at most the number of instances
    /// differs. Every teammate may scale and restart a job, so this lends no rights.
    fn as_previous_submitter(&self, submission: &Submission) -> Option<Submission> {
        let name = &submission.spec.name;
        let current = self.tables.find_current(name).filter(|_| !self.tables.is_unreadable(name))?;
        let is_done = current.spec.kind() == JobKind::Batch && self.tables.is_finished_member(name);
        let can_continue = self.tables.is_active(name)
            && current.why_disowned(self.policy).is_none()
            && self.has_default_account(current);
        if !(is_done || can_continue) || current.sets_image_user != submission.sets_image_user {
            return None;
        }
        let mut retained = Submission { principal: current.principal.clone(), ..submission.clone() };
        retained.spec.task.user.clone_from(&current.spec.task.user);
        self.continue_batch(&mut retained);
        let next = self.queue.sites.with_fair_size(self.next_version(retained.clone()));
        is_scaling(&current.spec, &next.spec).then_some(retained)
    }

    /// Prevents that jobs change only because another person submits them, or because their private content has another form.
    fn retain_accounts(&self, request: &mut ApplicationSubmission) {
        for submission in &mut request.jobs {
            let name = &submission.spec.name;
            let Some(current) = self.tables.find_current(name) else { continue };
            let is_own = current.spec.task.user == submission.spec.task.user;
            let comparison = ContentComparison {
                is_finished: current.spec.kind() == JobKind::Batch && self.tables.is_finished_member(name),
                is_blind: request.is_plan && !is_own,
            };
            // The client chooses the digests, so a new build must not run with the rights of a teammate.
            if (request.with_default_account.contains(name) || (is_own && comparison.is_finished))
                && request.pulled.get(name).is_none_or(|digests| runs_builds(current, digests))
                && let Some(retained) =
                    self.as_previous_submitter(&self.in_stored_form(submission, &current.spec, comparison))
            {
                *submission = retained;
            }
        }
    }

    /// Lets a version run the newest builds. Returns whether they may differ from those of the present version.
    fn apply_builds(
        &self,
        version: &mut JobVersion,
        digests: BTreeMap<String, String>,
    ) -> Result<bool, Refusal> {
        let name = version.spec.name.clone();
        let is_new = self.tables.find_current(&name).is_some_and(|current| !runs_builds(current, &digests));
        let is_running = self.tables.is_active(&name) && self.tables.tasks.has_any(&name);
        if is_new && is_running && version.spec.kind() == JobKind::Batch {
            return Err(Refusal::Conflict(format!(
                "the job '{name}' has not ended, so it cannot get a new build of its image; wait for it, or stop it"
            )));
        }
        if !runs_builds(version, &digests) {
            if version.template != version.number {
                *version = version.clone().with_new_tasks("pulled its images");
            }
            version.digests = ImageDigests { by_name: digests, is_incomplete: false, bypasses_cache: true };
        }
        Ok(is_new)
    }

    /// Limits the jobs that several files add to one application.
    fn check_member_count(
        &self,
        application: &JobId,
        request: &ApplicationSubmission,
    ) -> Result<(), Refusal> {
        let mut members = BTreeSet::from_iter(self.tables.application_jobs(application));
        members.retain(|name| self.tables.is_active(name) || self.tables.is_finished_member(name));
        members.extend(request.jobs.iter().map(|job| job.spec.name.clone()));
        if members.difference(&request.leaving).count() > MAX_APPLICATION_JOBS {
            return Err(Refusal::Conflict(format!(
                "the application would have more than {MAX_APPLICATION_JOBS} jobs; add --remove_orphans, or choose another --name"
            )));
        }
        Ok(())
    }

    /// Compares an application with its new jobs, and admits the versions that differ.
    pub(crate) fn compare_application(
        &mut self,
        application: &JobId,
        mut request: ApplicationSubmission,
    ) -> Result<ApplicationUpdate, Refusal> {
        for job in &request.jobs {
            request.leaving.remove(&job.spec.name);
        }
        self.check_member_count(application, &request)?;
        self.retain_accounts(&mut request);
        let ApplicationSubmission { jobs, leaving, mut pulled, .. } = request;
        let mut changes = Vec::new();
        let mut differing = Vec::new();
        for mut version in self.next_versions(jobs)? {
            let mut is_renewed = self.is_current(&version) && self.has_failed_inputs(&version.spec.name);
            if is_renewed {
                version = version.with_new_tasks("restarted");
            }
            if let Some(digests) = pulled.remove(&version.spec.name) {
                is_renewed |= self.apply_builds(&mut version, digests)?;
            }
            let change = self.change_by(&version, is_renewed);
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
        request: ApplicationSubmission,
    ) -> Result<ApplicationPlan, Refusal> {
        let is_hidden = |spec: &&JobSpec| {
            self.tables.find_current(&spec.name).is_some_and(|current| {
                current.spec.task.user != spec.task.user
                    && current.environment_keys().any(|key| self.tables.environments.contains_key(&key))
            })
        };
        let specs = request.jobs.iter().map(|job| &job.spec);
        let hidden = BTreeSet::from_iter(specs.filter(is_hidden).map(|spec| spec.name.clone()));
        let request = ApplicationSubmission { is_plan: true, ..request };
        let ApplicationUpdate { changes: mut jobs, versions } =
            self.compare_application(application, request)?;
        for job in jobs.iter_mut().filter(|job| hidden.contains(&job.name)) {
            job.changes.push(NOT_COMPARED.to_owned());
        }
        let plans = self.plan_together(versions.into_versions());
        Ok(ApplicationPlan { name: application.clone(), jobs, plans, missing_secrets: Vec::new() })
    }
}
