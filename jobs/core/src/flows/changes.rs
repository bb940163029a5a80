//! Changes that users request for existing jobs. The edge has checked their permissions, and responds when
//! the change is durable.

use api::events::EventKind;
use api::job_file::JobId;
use api::jobs::{SignalScope, TaskSignal};
use protocol::steps::ServerOrder;
use protocol::task::{CommandRequest, TaskOrder};
use protocol::{TaskId, TaskState};

use crate::admission::{JobPart, Requester};
use crate::answers::Refusal;
use crate::store::{JobResult, JobVersion, Rollout, StopCause, VolumeKey};
use crate::{Jobs, Output};

impl Jobs {
    /// Sets the number of a service's instances, or the limit of an array's simultaneous tasks.
    ///
    /// # Errors
    /// The job is neither a service nor an active array, or the number is not allowed.
    pub fn scale(&mut self, name: &JobId, instances: u32, requester: &Requester) -> Result<(), Refusal> {
        self.submit(vec![self.admission(requester).scaled(name, instances)?], requester)
    }

    /// Replaces all instances of a service, or starts an ended job again. That job is no longer attached.
    ///
    /// # Errors
    /// The job is an active one of another type, or would be refused as a submission.
    pub fn restart(&mut self, name: &JobId, requester: &Requester) -> Result<(), Refusal> {
        self.install_without_canaries(self.admission(requester).restarted(name)?, requester)
    }

    /// Returns to a version. Without a number, it returns to the last other description and retains the
    /// number of instances.
    ///
    /// # Errors
    /// There is no such version, it would be refused as a submission, or it has failed and is not named.
    pub fn roll_back(
        &mut self,
        name: &JobId,
        number: Option<u64>,
        requester: &Requester,
    ) -> Result<(), Refusal> {
        let version = self.admission(requester).rolled_back(name, number)?;
        let keeps_files = self.tasks(name).any(|task| task.keeps_files && task.template == version.template);
        if keeps_files && version.spec.task.files != self.current(name).spec.task.files {
            let problem =
                "gets no new files since the recovery of the cluster; submit the file that you want instead";
            return Err(Refusal::Conflict(format!("'{name}' {problem}")));
        }
        let note = version.note.clone();
        // The database is ahead of an older version, whose migration would reject it.
        let skips_preparation = self.is_active(name)
            && version.template < self.current(name).template
            && version.spec.service().is_some_and(|service| service.before_update.is_some());
        // The earlier version may have other receivers, or none. Those who watched the update must learn of its end.
        let replaced = self.current(name).clone();
        self.install_without_canaries(version, requester)?;
        if skips_preparation {
            self.tables.jobs.edit(name).released = true;
        }
        self.event_writer().publish_for(&replaced, EventKind::RolledBack, &note);
        Ok(())
    }

    pub(super) fn install_without_canaries(
        &mut self,
        version: JobVersion,
        requester: &Requester,
    ) -> Result<(), Refusal> {
        let name = version.spec.name.clone();
        self.install(self.admission(requester).admit(vec![version])?, requester);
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
        job.rollout =
            Some(Rollout { ready: 0, progress_at: self.clock.now(), promoted: true, failure: None });
        job.update_failure = None;
        self.record_event(name, "promoted".to_owned());
        self.reset_backoff(name);
        Ok(())
    }

    /// Lets a service launch at once, despite earlier failures.
    pub fn reset_backoff(&mut self, name: &JobId) {
        self.tables.jobs.edit(name).clear_delays();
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
            let volume = VolumeKey::of_instance(&key.job, self.tables.tasks[&key].position);
            self.edit_volumes(|volumes| volumes.release_volume(&volume));
        }
        self.stop_task(&key, StopCause::Kill);
    }

    /// Asks the executors of a job's tasks to send a signal to their commands. Delivery is not confirmed.
    ///
    /// # Errors
    /// The job's executors do not forward this signal.
    pub fn signal(&mut self, part: &JobPart, signal: TaskSignal, scope: SignalScope) -> Result<(), Refusal> {
        let name = &part.name;
        let spec = &self.tables.current(name).spec;
        if spec.task.docker.is_some() && !signal.reaches_docker() {
            return Err(Refusal::Conflict(format!(
                "{signal} is not forwarded to tasks in Docker; use 'meseta exec' to signal a task"
            )));
        }
        let signal = signal.to_string();
        let order = match scope {
            SignalScope::Steps if spec.steps().is_some() => ServerOrder::SignalSteps(signal),
            SignalScope::Script if spec.steps().is_some() => ServerOrder::SignalScript(signal),
            SignalScope::Steps | SignalScope::Script | SignalScope::All => ServerOrder::SignalAll(signal),
        };
        let order = TaskOrder::Command(CommandRequest::Signal(order));
        for task in self.tables.tasks(name) {
            if task.state != TaskState::Unreachable && part.contains(spec, task.position) {
                self.held.push(Output::Call(task.message_to_executor(&order)));
            }
        }
        Ok(())
    }

    /// Stores a client's token with the change that it has requested.
    pub fn set_token(&mut self, name: &JobId, token: Option<String>) {
        self.tables.jobs.edit_without_review(name).token = token;
    }
}
