//! The qualities of service (QOS) of a site, and the limits that they set for a submission. `queue/quotas.rs` has their
//! limits for running jobs. A job that names no QOS has that of its class.

use std::fmt::Display;

use access::{LimitBarrier, Qos};
use api::job_file::{JobKind, JobSpec};
use protocol::{JobClass, QosName};

use super::Admission;
use super::allowances::is_extended;
use super::submissions::Submission;
use crate::answers::Refusal;
use crate::launch::size_of_task;
use crate::store::JobVersion;

/// The start of the refusal of a name. Source: Slurm.
const INVALID_QOS: &str = "Invalid qos specification";

/// Returns the refusal of a job beyond a limit. Tools search for its start and for `reason`. Source of both: Slurm.
fn violation(name: QosName, reason: &str, limit: impl Display) -> Refusal {
    Refusal::Conflict(format!("Job violates accounting/QOS policy ({reason}): the QOS '{name}' {limit}"))
}

fn check_size(spec: &JobSpec, qos: &Qos) -> Result<(), Refusal> {
    let size = size_of_task(spec);
    for (resource, max, reason) in
        [("cpus", qos.max_cpus, "QOSMaxCpuPerJobLimit"), ("gpus", qos.max_gpus, "QOSMaxGRESPerJob")]
    {
        let Some(max) = max else { continue };
        let millis = size.scalar(resource).millis().saturating_mul(spec.members().into());
        // A task with a whole agent gets all of its CPUs. The queue withholds further GPUs.
        let is_unbounded = spec.placement.queue.exclusive && resource == "cpus";
        if is_unbounded || millis > u64::from(max) * 1000 {
            let advice = if is_unbounded { "; remove --exclusive" } else { "" };
            return Err(violation(
                spec.qos(),
                reason,
                format!("is only for jobs with at most {max} {resource}{advice}"),
            ));
        }
    }
    Ok(())
}

impl Admission<'_> {
    fn class_of_qos(&self, name: QosName) -> Option<JobClass> {
        name.built_in().or_else(|| Some(self.policy.rules.qos.get(&name)?.class))
    }

    /// Refuses an unknown QOS, and a class that contradicts the QOS.
    pub(super) fn check_qos_name(
        &self,
        name: Option<QosName>,
        class: Option<JobClass>,
    ) -> Result<(), Refusal> {
        let Some(name) = name else { return Ok(()) };
        match self.class_of_qos(name) {
            None | Some(JobClass::Service) => Err(Refusal::Invalid(format!(
                "{INVALID_QOS}: there is no QOS '{name}' for batch jobs; 'meseta slurm sacctmgr show qos' lists all"
            ))),
            Some(own) if class.is_some_and(|class| class != own) => Err(Refusal::Invalid(format!(
                "the QOS '{name}' has the class '{own}'; name only the QOS or the class"
            ))),
            Some(_) => Ok(()),
        }
    }

    /// Checks the QOS of a submission. The class in a stored description may be from an earlier definition of the QOS.
    pub(super) fn check_requested_qos(&self, submission: &Submission) -> Result<(), Refusal> {
        let placement = &submission.spec.placement;
        self.check_qos_name(placement.queue.qos, placement.class.filter(|_| !submission.is_derived))
    }

    /// Gives a job the class of its QOS. An active batch job retains both, unless it names others.
    pub(super) fn apply_qos(&self, spec: &mut JobSpec) {
        let placement = &mut spec.placement;
        let old = self.tables.active_version(&spec.name);
        let old =
            old.filter(|old| old.spec.kind() == JobKind::Batch || old.counts_workers()).map(|old| &old.spec);
        let retained = old.and_then(|old| old.placement.queue.qos).filter(|_| placement.class.is_none());
        let Some(name) = placement.queue.qos.or(retained) else { return };
        let granted = old.filter(|old| old.qos() == name).map(JobSpec::class);
        placement.class = granted.or(self.class_of_qos(name)).or(placement.class);
        placement.queue.qos = name.built_in().is_none().then_some(name);
    }

    /// Reports whether a job gets its class because its QOS lists its account.
    pub(super) fn is_granted_by_qos(&self, version: &JobVersion) -> bool {
        let spec = &version.spec;
        let qos = self.policy.rules.qos.get(&spec.qos());
        (spec.kind() != JobKind::Service || version.counts_workers())
            && qos.is_some_and(|qos| qos.limits.teams.contains(&spec.charged_team()))
    }

    /// Checks a version against the limits of its QOS. `request` has all versions that are submitted together.
    pub(super) fn check_qos(&self, version: &JobVersion, request: &[JobVersion]) -> Result<(), Refusal> {
        let spec = &version.spec;
        let name = spec.qos();
        self.check_qos_name(spec.placement.queue.qos, None)?;
        self.check_qos_change(version)?;
        let Some(qos) = self.policy.rules.qos.get(&name) else { return Ok(()) };
        let old = self.version_in_same_qos(version);
        if old.is_some_and(|old| {
            old.spec.kind() == JobKind::Batch
                && old.template == version.template
                && !is_extended(&old.spec, spec)
        }) {
            return Ok(());
        }
        // Runs and pools get the maximum time later, and the classes of a team decide about its other services.
        let may_outlast = |max| spec.time_limit().map_or(spec.kind() == JobKind::Batch, |limit| limit > max);
        if let Some(barrier) = qos.limits.barrier(&spec.charged_team(), spec.members(), may_outlast) {
            return Err(match barrier {
                LimitBarrier::Team => {
                    Refusal::Forbidden(format!("{INVALID_QOS}: the QOS '{name}' {barrier}"))
                }
                LimitBarrier::Time(_) => violation(name, "QOSMaxWallDurationPerJobLimit", barrier),
                LimitBarrier::Nodes(_) => violation(name, "QOSMaxNodePerJobLimit", barrier),
            });
        }
        check_size(spec, qos)?;
        let is_added = |one: &JobVersion| {
            one.spec.kind() == JobKind::Batch
                && one.spec.qos() == name
                && self.version_in_same_qos(one).is_none()
        };
        let Some(max) = qos.user_submitted_jobs.filter(|_| is_added(version)) else { return Ok(()) };
        let added: u64 =
            request.iter().filter(|one| is_added(one)).map(|one| u64::from(one.spec.elements())).sum();
        if self.catalog.submitted_in(name, version.person()) + added > u64::from(max) {
            let limit = format!("allows each user {max} unfinished jobs and array tasks");
            return Err(violation(name, "QOSMaxSubmitJobPerUserLimit", limit));
        }
        Ok(())
    }

    /// Returns the present version of an active job, if that counts against the same limits as a new one.
    fn version_in_same_qos(&self, new: &JobVersion) -> Option<&JobVersion> {
        let old: &JobVersion = self.tables.active_version(&new.spec.name)?;
        (old.spec.qos() == new.spec.qos() && old.person() == new.person()).then_some(old)
    }

    /// Refuses to move running tasks into or out of a QOS, whose limits the queue checks only at a start.
    fn check_qos_change(&self, version: &JobVersion) -> Result<(), Refusal> {
        let name = &version.spec.name;
        let is_defined = |spec: &JobSpec| self.policy.rules.qos.contains_key(&spec.qos());
        let has_moved =
            |old: &JobSpec| old.qos() != version.spec.qos() && (is_defined(old) || is_defined(&version.spec));
        if !self.requester.is_admin && self.specs_of_adopted_tasks(version).into_iter().any(has_moved) {
            return Err(Refusal::Forbidden(format!(
                "the job '{name}' has running tasks, so only an operator can change its class or QOS"
            )));
        }
        Ok(())
    }
}
