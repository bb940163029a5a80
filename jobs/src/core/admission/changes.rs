//! Changes that users request for existing jobs. The edge has checked their permissions, and responds when
//! the change is durable.

use std::sync::Arc;

use api::events::EventKind;
use api::job_file::{JobId, JobKind};
use api::jobs::{SignalScope, TaskSignal};
use protocol::messages::Call;
use protocol::steps::ServerOrder;
use protocol::{TaskId, TaskState};

use super::numbers::JobPart;
use super::submissions::{Submission, is_scaling};
use crate::core::answers::Refusal;
use crate::core::store::{JobResult, JobVersion, Rollout, StopCause, VolumeKey};
use crate::core::{Jobs, Output};

impl Jobs {
    fn checked(&self, submission: Submission) -> Result<JobVersion, Refusal> {
        self.check_readable(&submission.spec.name)?;
        self.require_recovered(&submission.spec.name)?;
        if submission.spec.name.is_run() {
            return Err(Refusal::Invalid("a run cannot change; name its scheduled job".to_owned()));
        }
        Ok(self.next_versions(vec![submission])?.remove(0))
    }

    /// Sets the number of a service's instances, or the limit of an array's simultaneous tasks.
    ///
    /// # Errors
    /// The job is neither a service nor an active array, or the number is not allowed.
    pub fn scale(&mut self, name: &JobId, instances: u32) -> Result<(), Refusal> {
        self.check_readable(name)?;
        self.require_recovered(name)?;
        let mut submission = Submission::from(&**self.current(name));
        if let Some(rules) = submission.spec.autoscale.as_deref() {
            return Err(Refusal::Conflict(format!(
                "'{name}' scales by its load, from {} to {} instances; change autoscale.min and autoscale.max in its \
                 file and submit it again, or replace the table 'autoscale' by 'instances'",
                rules.min, rules.max
            )));
        }
        match &mut submission.spec.array {
            Some(array) if self.is_active(name) => *array = array.with_limit(Some(instances))?,
            Some(_) => {
                return Err(Refusal::Conflict(format!(
                    "the array '{name}' has ended or is stopping; 'meseta restart {name}' runs it again"
                )));
            }
            None => submission.spec.instances = Some(instances),
        }
        self.submit(vec![submission])
    }

    /// Replaces all instances of a service, or starts an ended job again. That job is no longer attached.
    ///
    /// # Errors
    /// The job is an active one of another type, or would be refused as a submission.
    pub fn restart(&mut self, name: &JobId) -> Result<(), Refusal> {
        let mut submission = Submission::from(&**self.current(name));
        if let Some(streams) = submission.spec.streams.as_mut().filter(|_| !self.is_active(name)) {
            streams.append = streams.stdout.is_some() || streams.stderr.is_some();
        }
        let version = self.checked(submission)?;
        if version.spec.kind() != JobKind::Service && self.is_active(name) {
            return Err(Refusal::Conflict(format!("the job '{name}' has not ended; stop it first")));
        }
        self.install_without_canaries(JobVersion {
            template: version.number,
            configured_at: version.at,
            note: "restarted".to_owned(),
            digests: version.digests.inherited_by(&version.spec),
            ..version
        })
    }

    /// Returns to a version. Without a number, it returns to the last other description and retains the
    /// number of instances.
    ///
    /// # Errors
    /// There is no such version, or it would be refused as a submission.
    pub fn roll_back(&mut self, name: &JobId, number: Option<u64>) -> Result<(), Refusal> {
        let target = match number {
            Some(number) => self.find_version(name, number),
            None => self.tables.fallback(name).or_else(|| self.last_other_version(name)),
        };
        let Some(target) = target else {
            let problem = format!("'{name}' has no such earlier version; see 'meseta history {name}'");
            return Err(Refusal::Unknown(problem));
        };
        let mut submission = Submission::from(&**target);
        if number.is_none()
            && !target.spec.single
            && !target.spec.every_agent
            && target.spec.autoscale.is_none()
        {
            // Nothing would wake a service that returns from its sleep to a fixed number.
            let scaled = self.scaled_size(name).map(|size| size.max(1));
            submission.spec.instances = scaled.or(self.current(name).spec.instances);
        }
        let version = self.checked(submission)?;
        let is_running_service = self.is_active(name) && version.spec.kind() == JobKind::Service;
        let template = if is_running_service { target.template } else { version.template };
        let note = format!("rolled back to version {}", target.number);
        let digests = target.digests.clone();
        // The earlier version may have other receivers, or none. Those who watched the update must learn of its end.
        let replaced = self.current(name).clone();
        self.install_without_canaries(JobVersion { template, note: note.clone(), digests, ..version })?;
        // The database is ahead of an older version, whose migration would reject it.
        if is_running_service
            && template < replaced.template
            && self.current(name).spec.before_update.is_some()
        {
            self.tables.jobs.edit(name).released = true;
        }
        self.event_writer().publish_for(&replaced, EventKind::RolledBack, &note);
        Ok(())
    }

    /// Returns the newest version that differs from the current one in more than its number of instances.
    fn last_other_version(&self, name: &JobId) -> Option<&Arc<JobVersion>> {
        let current = self.current(name);
        self.tables.versions.of(name).rev().map(|(_, version)| version).find(|version| {
            !is_scaling(&current.spec, &version.spec) || version.digests.contradict(&current.digests)
        })
    }

    pub(in crate::core) fn install_without_canaries(&mut self, version: JobVersion) -> Result<(), Refusal> {
        let name = version.spec.name.clone();
        self.install(vec![version])?;
        if let Some(rollout) = &mut self.tables.jobs.edit(&name).rollout {
            rollout.promoted = true;
        }
        Ok(())
    }

    /// Continues an update after its canaries, or after it has failed.
    ///
    /// # Errors
    /// The job is not being updated.
    pub fn promote(&mut self, name: &JobId) -> Result<(), Refusal> {
        if self.tables.jobs[name].rollout.is_none() {
            return Err(Refusal::Conflict(format!("'{name}' is not being updated")));
        }
        let job = self.tables.jobs.edit(name);
        if job.is_overdue() {
            job.preparing_run = None;
        }
        job.rollout = Some(Rollout { ready: 0, progress_at: self.now, promoted: true, failure: None });
        job.update_failure = None;
        self.record_event(name, "promoted".to_owned());
        self.reset_backoff(name);
        Ok(())
    }

    /// Lets a service launch at once, despite earlier failures.
    pub fn reset_backoff(&mut self, name: &JobId) {
        self.tables.jobs.edit(name).clear_delays();
        self.stale.insert(name.clone());
    }

    /// Kills all tasks of a job and starts no further ones. Its history and volumes remain.
    pub fn stop(&mut self, name: &JobId) {
        self.stop_despite_hold(name);
        self.decide(name, JobResult::Stopped, String::new());
    }

    /// Stops a job, destroys its volumes and removes its history.
    pub fn remove(&mut self, name: &JobId) {
        self.stop(name);
        self.release_volumes(name);
        self.tables.jobs.edit(name).purge = true;
    }

    /// Kills an active task. A service replaces it; with `wipe`, on new volumes. In a batch job, it counts as
    /// failed.
    pub fn kill_task(&mut self, id: &TaskId, wipe: bool) {
        let Some(key) = self.tables.task_keys().get(id).cloned() else { return };
        if wipe {
            self.release_volume(&VolumeKey::of_instance(&key.job, self.tables.tasks[&key].position));
        }
        self.stop_task(&key, StopCause::Kill);
    }

    /// Asks the executors of a job's tasks to send a signal to their commands. Delivery is not confirmed.
    ///
    /// # Errors
    /// The job's executors do not forward signals.
    pub fn signal(&mut self, part: &JobPart, signal: TaskSignal, scope: SignalScope) -> Result<(), Refusal> {
        let name = &part.name;
        let spec = &self.current(name).spec;
        if !spec.sidecars.is_empty() || spec.docker.is_some() {
            return Err(Refusal::Conflict(format!(
                "{} is not forwarded to tasks with sidecars or in Docker; use 'meseta exec' to signal a task",
                signal.name()
            )));
        }
        let order = match scope {
            SignalScope::Steps if spec.steps.is_some() => ServerOrder::SignalSteps(signal.name()),
            SignalScope::Script if spec.steps.is_some() => ServerOrder::SignalScript(signal.name()),
            SignalScope::Steps | SignalScope::Script | SignalScope::All => {
                ServerOrder::SignalAll(signal.name())
            }
        };
        let selected = self.tables.tasks.keys_of_where(name, |task| {
            task.state != TaskState::Unreachable && part.contains(spec, task.position)
        });
        for key in selected {
            let task = &self.tables.tasks[&key];
            let call = Call::Message {
                agent_id: task.agent_id.clone(),
                executor_id: task.id.as_str().into(),
                data: order.to_string().into(),
            };
            self.held.push(Output::Call(call));
        }
        Ok(())
    }

    /// Stores a client's token with the change that it has requested.
    pub(crate) fn set_token(&mut self, name: &JobId, token: Option<String>) {
        self.tables.jobs.edit(name).token = token;
    }
}
