//! The versions that result from changes of existing jobs.

use std::sync::Arc;
use std::time::Duration;

use api::job_file::{JobId, JobKind, JobSpec, Scale, ServiceSpec, Workload};
use api::jobs::{JobAdjustment, array_rerun_advice};
use libactor::Time;
use protocol::Ranges;

use super::allowances::written_limit;
use super::numbers::JobPart;
use super::submissions::{Submission, is_scaling};
use super::{Admission, AdmittedVersions};
use crate::answers::Refusal;
use crate::recovery::with_appended_output;
use crate::store::{JobVersion, LimitDelivery, Mandate, Tables};

impl Tables {
    /// Reports whether a job, or some tasks of its array, neither run nor wait.
    pub fn has_part_ended(&self, part: &JobPart) -> bool {
        let name = &part.name;
        let have_ended = |elements: &Ranges| {
            elements.intersection(&self.open_elements(name)).is_empty()
                && !self.tasks(name).any(|task| part.contains(&self.current(name).spec, task.position))
        };
        self.jobs[name].ended_at.is_some()
            || (self.check_readable(name).is_ok() && part.elements.as_ref().is_some_and(have_ended))
    }

    pub(crate) fn require_active(&self, name: &JobId) -> Result<(), Refusal> {
        if self.is_active(name) {
            return Ok(());
        }
        Err(Refusal::Conflict(format!("the job '{name}' has ended; submit it again")))
    }

    /// Returns a stored job with the references of another of its versions, where these stand for equal URLs. The upgrade
    /// from format 5 gives each version its own references.
    pub(crate) fn with_webhooks_of(&self, spec: &JobSpec, other: &JobSpec) -> JobSpec {
        let reveal = |digest: &str| self.environments.private_text(&spec.name, digest);
        let mut aligned = spec.clone();
        for (index, (own, other)) in spec.notify.iter().zip(other.notify.iter()).enumerate() {
            if own.to.unsealed(reveal).is_some_and(|to| Some(to) == other.to.unsealed(reveal)) {
                aligned.notify[index].to = other.to.clone();
            }
        }
        aligned
    }

    /// Records that the running tasks of a job need the time limit of its new version.
    pub(crate) fn start_limit_delivery(&mut self, version: &JobVersion, old: &JobVersion, now: Time) {
        let name = &version.spec.name;
        if let Some(limit) = version.spec.time_limit()
            && old.spec.time_limit() != Some(limit)
            && let Some((last, _)) = self.tasks.of(name).next_back()
        {
            let delivery =
                LimitDelivery { version: version.number, limit, last_task: last.serial, repeat_at: now };
            self.jobs.edit(name).limit_delivery = Some(Box::new(delivery));
        }
    }
}

impl Admission<'_> {
    fn checked(&self, submission: Submission) -> Result<JobVersion, Refusal> {
        self.tables.check_readable(&submission.spec.name)?;
        self.recovery.require_recovered(&submission.spec.name)?;
        if submission.spec.name.is_run() {
            return Err(Refusal::Invalid("a run cannot change; name its scheduled job".to_owned()));
        }
        Ok(self.next_versions(vec![submission])?.remove(0))
    }

    /// Returns the target of a rollback that names none: the stable version during an update, or else the newest
    /// version that differs from the current one in more than its number of instances.
    ///
    /// # Errors
    /// That version has failed. To skip it could undo one more release than the user expects.
    fn previous_version(&self, name: &JobId) -> Result<Option<&Arc<JobVersion>>, Refusal> {
        if let Some(stable) = self.tables.fallback(name) {
            return Ok(Some(stable));
        }
        let current = self.tables.current(name);
        let mut others = self.tables.versions.of(name).rev().map(|(_, version)| version).filter(|version| {
            !is_scaling(&current.spec, &self.tables.with_webhooks_of(&version.spec, &current.spec))
                || version.digests.contradict(&current.digests)
        });
        let has_failed =
            |number: u64| self.tables.find_version(name, number + 1).is_some_and(|next| next.follows_failure);
        let Some(previous) = others.next() else { return Ok(None) };
        if !has_failed(previous.number) {
            return Ok(Some(previous));
        }
        let advice = match others.find(|version| !has_failed(version.number)) {
            Some(older) if older.spec.size() != current.spec.size() => format!(
                "to go back further, use 'meseta rollback {name} {}', which also scales the job to {}",
                older.number,
                older.spec.size()
            ),
            Some(older) => format!("to go back further, use 'meseta rollback {name} {}'", older.number),
            None => format!("see 'meseta job history {name}'"),
        };
        Err(Refusal::Conflict(format!(
            "the previous version {} of '{name}' never became ready, and version {} ({}) has already replaced it; {advice}",
            previous.number, current.number, current.note
        )))
    }

    /// Checks that the tasks of a job, or some tasks of its array, may return to the queue.
    ///
    /// # Errors
    /// The tasks have ended, or must not run twice.
    pub fn check_requeue(&self, part: &JobPart) -> Result<(), Refusal> {
        let name = &part.name;
        let version = self.tables.current(name);
        let has_ended = |elements: &Ranges| {
            !self.tables.is_active(name) || elements.intersection(&self.tables.open_elements(name)).is_empty()
        };
        let ended_tasks = format!("these array tasks have ended; {}", array_rerun_advice(None));
        let problem: &str = if version.spec.kind() != JobKind::Batch {
            "it is no batch job; use 'meseta restart'"
        } else if part.elements.as_ref().is_some_and(has_ended) {
            &ended_tasks
        } else if !self.tables.is_active(name) {
            "it has ended; 'meseta restart' runs it again with a new number"
        } else if version.lease.is_some() {
            "it is attached to a command; stop it, and run that command again"
        } else if version.spec.placement.queue.no_requeue {
            "it has 'no_requeue'; stop it, and submit it again"
        } else {
            if let Some(account) = &version.spec.placement.queue.account
                && self.requester.member.is_some()
                && self.requester.member != version.principal
            {
                self.require_account(self.requester.member.as_deref(), account)?;
            }
            return self.recovery.require_recovered(name);
        };
        Err(Refusal::Conflict(format!("cannot requeue the job '{name}': {problem}")))
    }

    /// Returns the version with adjusted settings, unless the job has them already.
    pub(crate) fn adjusted(
        mut self,
        name: &JobId,
        adjustment: JobAdjustment,
        mandate: Mandate,
    ) -> Result<AdmittedVersions, Refusal> {
        self.tables.require_active(name)?;
        self.recovery.require_recovered(name)?;
        let current = self.tables.current(name);
        let mut submission = Submission::from(&**current);
        let spec = &mut submission.spec;
        spec.placement.priority = adjustment.priority.unwrap_or(spec.placement.priority);
        self.check_qos_name(adjustment.qos, adjustment.class)?;
        if adjustment.qos.is_some() || adjustment.class.is_some() {
            spec.placement.class = adjustment.class;
            spec.placement.queue.qos = adjustment.qos;
            // A repeated request must compare as equal below.
            self.apply_qos(spec);
        }
        match adjustment.time_limit_ms {
            // In Slurm, zero means no limit. Here it would kill the tasks.
            Some(0) => return Err(Refusal::Invalid("a time limit must be above zero".to_owned())),
            Some(millis) => {
                spec.edit_batch("time_limit")?.time_limit =
                    Some(written_limit(Duration::from_millis(millis))?)
            }
            None => {}
        }
        if *spec == current.spec {
            return Ok(AdmittedVersions::default());
        }
        JobSpec { name: name.parent().unwrap_or_else(|| name.clone()), ..spec.clone() }.validate()?;
        let version = JobVersion {
            template: current.template,
            digests: current.digests.clone(),
            note: "adjusted".to_owned(),
            ..self.next_version(submission)
        };
        self.grants_exception = mandate == Mandate::Operator;
        self.admit(vec![version])
    }

    pub(crate) fn scaled(&self, name: &JobId, instances: u32) -> Result<Submission, Refusal> {
        self.tables.check_readable(name)?;
        let mut submission = Submission::from(&**self.tables.current(name));
        if let Some(rules) = submission.spec.autoscale() {
            return Err(Refusal::Conflict(format!(
                "'{name}' scales by its load, from {} to {} instances; change autoscale.min and autoscale.max in its \
                 file and submit it again, or replace the table 'autoscale' by 'instances'",
                rules.min, rules.max
            )));
        }
        if submission.spec.kind() != JobKind::Service && submission.spec.array().is_none() {
            return Err(Refusal::Invalid(format!(
                "'{name}' is neither a service nor an array, so it cannot be scaled; to run several copies, submit it \
                 with --array, or as a service with --instances"
            )));
        }
        match submission.spec.batch_mut().and_then(|batch| batch.array.as_mut()) {
            Some(array) if self.tables.is_active(name) => *array = array.with_limit(Some(instances))?,
            Some(_) => {
                return Err(Refusal::Conflict(format!(
                    "the array '{name}' has ended or is stopping; 'meseta restart {name}' runs it again"
                )));
            }
            None => submission.spec.scale_to(instances)?,
        }
        let current = self.tables.current(name);
        if current.is_pool() && !current.counts_workers() && instances > current.spec.size() {
            self.require_fit(&submission)?;
        }
        Ok(submission)
    }

    pub(crate) fn restarted(&self, name: &JobId) -> Result<JobVersion, Refusal> {
        let mut submission = Submission::from(&**self.tables.current(name));
        if !self.tables.is_active(name) {
            submission.record_fingerprint();
            submission.spec = with_appended_output(submission.spec);
        }
        let version = self.checked(submission)?;
        if version.spec.kind() != JobKind::Service && self.tables.is_active(name) {
            return Err(Refusal::Conflict(format!("the job '{name}' has not ended; stop it first")));
        }
        let digests = version.digests.inherited_by(&version.spec);
        Ok(JobVersion { digests, ..version }.with_new_tasks("restarted"))
    }

    pub(crate) fn rolled_back(&self, name: &JobId, number: Option<u64>) -> Result<JobVersion, Refusal> {
        let target = match number {
            Some(number) => self.tables.find_version(name, number),
            None => self.previous_version(name)?,
        };
        let Some(target) = target else {
            let problem = format!("'{name}' has no such earlier version; see 'meseta job history {name}'");
            return Err(Refusal::Unknown(problem));
        };
        let mut submission = Submission::from(&**target);
        if number.is_none()
            && !target.spec.lifecycle.single
            && let Workload::Service(ServiceSpec { scale: Scale::Fixed(instances), .. }) =
                &mut submission.spec.workload
        {
            // Nothing would wake a service that returns from its sleep to a fixed number.
            let scaled = self.tables.scaled_size(name).map(|size| size.max(1));
            *instances = match self.tables.current(name).spec.service().map(|service| &service.scale) {
                Some(Scale::Fixed(present)) => scaled.or(*present),
                Some(Scale::Auto(_) | Scale::EveryAgent) | None => scaled,
            };
        }
        let version = self.checked(submission)?;
        let is_running_service = self.tables.is_active(name) && version.spec.kind() == JobKind::Service;
        let template = if is_running_service { target.template } else { version.template };
        let note = format!("rolled back to version {}", target.number);
        let digests = target.digests.clone();
        Ok(JobVersion { template, note, digests, ..version })
    }
}
