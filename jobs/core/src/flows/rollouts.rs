//! Starts and ends the updates of services.

use std::num::NonZeroU64;

use api::events::EventKind;
use api::job_file::{JobId, JobSpec};
use protocol::TaskStatus;

use crate::Jobs;
use crate::admission::{Requester, Submission};
use crate::answers::Refusal;
use crate::reconcile::RolloutFailure;
use crate::store::{JobVersion, StopCause, TaskKey};

impl Jobs {
    pub(super) fn start_preparation(&mut self, name: &JobId, mut spec: JobSpec) -> Result<(), Refusal> {
        let version = self.current(name).clone();
        let run = name.run(version.number);
        spec.name = run.clone();
        if spec.placement.queue.partitions.is_empty() && !self.sites().default_partition.is_empty() {
            // The service ignores the default partition, which may not admit its team.
            spec.placement.queue.partitions.push(api::job_file::ALL_AGENTS.to_owned());
        }
        let next = self
            .admission(Requester::SCHEDULER)
            .next_version(Submission { spec, ..Submission::from(&*version) });
        self.install(
            self.admission(Requester::SCHEDULER)
                .admit(vec![JobVersion { digests: version.digests.clone(), ..next }])?,
            Requester::SCHEDULER,
        );
        let job = self.tables.jobs.edit(name);
        job.preparing_run = NonZeroU64::new(version.number);
        job.restart_deadline(self.clock.now());
        let owner = job.owner.clone();
        self.tables.jobs.edit(&run).owner = owner;
        self.record_event(name, format!("runs {run} before version {}", version.number));
        self.trim_runs(name);
        Ok(())
    }

    /// Gives a service the mounts without which an agent has refused its task, or else fails its update.
    pub(super) fn mount_image_volumes(&mut self, key: &TaskKey, status: &TaskStatus) {
        let name = &key.job;
        let Some(image) = status.images.iter().find(|image| !image.unmounted_volumes.is_empty()) else {
            return;
        };
        let Some(current) = self.tables.active_version(name).cloned() else { return };
        if !current.requires_image_volumes
            || current.template != self.tables.tasks[key].template
            || self.tables.is_frozen(name)
        {
            return;
        }
        match self.admission(Requester::SCHEDULER).with_image_mounts(&current, image) {
            Ok(admitted) => {
                // The end of this task is no failure of the service.
                self.stop_task(key, StopCause::Update);
                // The dependencies have preceded the refused task. A migration must run again, because it had no volume.
                let has_migration =
                    current.spec.service().is_some_and(|service| service.before_update.is_some());
                let was_released = self.tables.jobs[name].released && !has_migration;
                self.install(admitted, Requester::SCHEDULER);
                self.tables.jobs.edit(name).released |= was_released;
            }
            Err(_) if self.tables.jobs[name].is_overdue() => {}
            Err(refusal) => {
                let problem = format!(
                    "its image stores data in {:.200}, and Meseta cannot add a named volume ({refusal}); mount a volume \
                     there, or declare the data as temporary with scratch = true or --scratch=PATH",
                    image.unmounted_volumes.join(" and ")
                );
                self.fail_rollout(name, &RolloutFailure::Unmountable(problem));
            }
        }
    }

    /// Restarts the deadlines of updates: the time without a scheduler says nothing about a version. Restarts
    /// shutdown delays too, because load balancers could not ask for changes.
    pub(crate) fn extend_deadlines(&mut self) {
        for key in self.tables.tasks.keys_where(|task| task.is_stopping()) {
            if !self.tables.is_marked(&key.job)
                && let Some(stop) = self.tables.tasks.edit_in_memory(&key).stop.take()
            {
                let _focus = self.focus.on(&key.job);
                self.stop_task(&key, stop.cause);
            }
        }
        for rollout in self.tables.jobs.edit_all_in_memory().filter_map(|job| job.rollout.as_mut()) {
            rollout.progress_at = self.clock.now();
        }
    }

    /// Returns the services that have instances on draining agents.
    pub fn moving_services(&self) -> impl Iterator<Item = &JobId> {
        self.reviews.moving_services()
    }

    pub(super) fn complete_rollout(&mut self, name: &JobId) {
        let job = self.tables.jobs.edit(name);
        if job.is_overdue() {
            // The version has become ready after all. A failure that a rollback has left behind stays
            // visible.
            job.update_failure = None;
        }
        job.rollout = None;
        job.stable = Some(job.version);
        let event = format!("version {} is ready", job.version);
        self.record_event_as(name, EventKind::Ready, &event);
        self.stale.extend(self.reviews.take_followers(name));
    }

    /// Ends the update to the current version, and rolls it back if the service asks for that.
    pub(super) fn fail_rollout(&mut self, name: &JobId, reason: &RolloutFailure) {
        let cause = self.explainer().describe_failure(name, reason);
        if matches!(reason, RolloutFailure::Preparation(_) | RolloutFailure::LatePreparation(_)) {
            self.stop_runs(name);
        }
        let version = self.current(name).clone();
        let failure = format!("version {} failed: {cause}", version.number);
        self.record_event_as(name, EventKind::UpdateFailed, &failure);
        self.tables.jobs.edit(name).rollout.get_or_insert_default().failure = Some(failure.clone());
        if version.spec.service().is_some_and(|service| service.update.auto_rollback)
            && self.tables.fallback(name).is_some()
            && let Err(refusal) = self.roll_back(name, None, Requester::SCHEDULER)
        {
            self.record_event(name, format!("cannot roll back: {refusal}"));
        }
        self.tables.jobs.edit(name).update_failure = Some(failure);
    }
}
