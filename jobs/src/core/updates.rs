//! Status updates of tasks.

use api::job_file::{JobKind, JobSpec, RestartCondition};
use api::jobs::exit_status::TIMED_OUT;
use libactor::Time;
use protocol::messages::Call;
use protocol::planning::LaunchConflict;
use protocol::{Reason, TaskId, TaskState, TaskStatus};

use super::named_volumes::named_keys;
use super::records::FaultSign;
use super::{Instance, JobEvent, Jobs, Output, PanicSite, TaskKey, VolumeKey};
use crate::launch::SIDECAR_SEPARATOR;
use crate::limits::MAX_MESSAGE_CHARS;

/// Reports whether no further update follows a state.
pub(super) fn has_ended(state: TaskState) -> bool {
    state.is_terminal() || matches!(state, TaskState::GoneByOperator | TaskState::Unknown)
}

/// Reports whether a task has ended on its agent, rather than being lost or rejected.
pub(super) fn has_exited(state: TaskState) -> bool {
    matches!(state, TaskState::Finished | TaskState::Failed | TaskState::Killed)
}

/// Reports whether the master reconciles an exit. The agent repeats the original update, which also has the
/// reason.
pub(super) fn is_repeated_later(status: &TaskStatus) -> bool {
    has_exited(status.state) && status.reason == Some(Reason::Reconciliation)
}

pub(super) fn message_of(status: &TaskStatus) -> String {
    status.message.as_deref().unwrap_or_default().chars().take(MAX_MESSAGE_CHARS).collect()
}

impl Instance {
    pub(super) fn update(&mut self, spec: &JobSpec, status: &TaskStatus, now: Time) {
        let is_reconciled = status.reason == Some(Reason::Reconciliation);
        let is_running = status.state == TaskState::Running;
        self.state = status.state;
        self.exit_status = status.exit_status;
        self.healthy = status.healthy.or(self.healthy);
        self.passes_check = spec
            .readiness
            .as_ref()
            .is_none_or(|check| status.passes_check(&check.statuses).unwrap_or(self.passes_check));
        if is_running && self.started_at.is_none() {
            self.started_at = Some(if is_reconciled { self.launched_at } else { now });
        }
        let is_healthy = spec.health.is_none() || self.healthy == Some(true);
        let is_ready = is_running && self.passes_check && is_healthy;
        self.ready_since = is_ready.then(|| self.ready_since.unwrap_or(now));
        let is_unreachable = status.state == TaskState::Unreachable;
        self.unreachable_since = is_unreachable.then(|| self.unreachable_since.unwrap_or(now));
        self.agent_returned_at.take_if(|_| !is_unreachable);
        if !is_reconciled || has_ended(status.state) {
            self.reason = status.reason;
            self.message = message_of(status);
        }
        if status.reason == Some(Reason::MaxCompletionTimeReached)
            && let Some(limit) = &spec.time_limit
        {
            // A job file may give the limit as a number of seconds.
            let is_number = limit.to_string().ends_with(|last: char| last.is_ascii_digit());
            let unit = if is_number { "s" } else { "" };
            self.message = format!("timed out after {limit}{unit}");
            self.exit_status = Some(TIMED_OUT);
        }
    }
}

impl Jobs {
    pub(super) fn status_update(&mut self, status: TaskStatus, out: &mut Vec<Output>) {
        let (main, sidecar) = match status.task_id.as_str().split_once(SIDECAR_SEPARATOR) {
            Some((main, sidecar)) => (TaskId::from(main), Some(sidecar)),
            None => (status.task_id.clone(), None),
        };
        let mut has_new_digests = false;
        let key = self.task_keys.get(&main).cloned();
        let _focus = key.as_ref().map(|key| self.focus_on(&key.job));
        let is_frozen = key.as_ref().is_some_and(|key| self.is_frozen(&key.job));
        if key.is_none() && self.is_task_of_frozen_job(&main) {
            return;
        }
        // A new master forwards the updates of tasks whose agents it does not know yet.
        if let Some(key) = &key
            && let Some(agent_id) = &status.agent_id
            && *agent_id != self.tables.tasks[key].agent_id
        {
            tracing::warn!(task_id = %main, %agent_id, "ignoring an update: the task is on another agent");
        } else if let Some(key) = key.as_ref().filter(|key| self.is_marked(&key.job)) {
            has_new_digests = self.work_on(&key.job, |jobs| jobs.record_digests(key, &status)) == Some(true);
            self.update_marked_task(key, sidecar, &status);
        } else if let Some(key) = key {
            self.tables.tasks.edit_in_memory(&key).note_end(&status);
            has_new_digests = self.record_digests(&key, &status);
            if status.is_host_failure() {
                self.tables.tasks.edit_in_memory(&key).fault_sign = Some(FaultSign::Host);
            } else if status.is_temporary_failure() {
                self.tables.tasks.edit_in_memory(&key).fault_sign = Some(FaultSign::Download);
            }
            match sidecar {
                Some(name) => self.update_sidecar(&key, name, &status),
                None => self.update_task(&key, &status),
            }
        } else {
            self.read_probe(&status);
            self.update_unknown_task(&status);
        }
        // The end is not stored, so the agent must repeat it until the job is no longer frozen.
        if is_frozen && has_ended(status.state) {
            return;
        }
        let Some(uuid) = status.uuid else { return };
        let Some(agent_id) = status.agent_id else { return };
        let acknowledgement = Output::Call(Call::Acknowledge { agent_id, task_id: status.task_id, uuid });
        // After a failover, reconciliation recovers the state of an active task, but neither an end nor the
        // digests. Only these must be durable before the agent stops repeating them.
        if has_ended(status.state) || has_new_digests {
            self.held.push(acknowledgement);
        } else {
            out.push(acknowledgement);
        }
    }

    /// Kills a task that has no record, such as one that was replaced while it was unreachable.
    fn update_unknown_task(&mut self, status: &TaskStatus) {
        if has_ended(status.state) {
            self.note_end_of_stray(status);
            if let Some(task) = self.tables.abandoned.remove(&status.task_id) {
                // The task may have kept its network disk from this agent.
                if !self.tables.disks.is_empty() {
                    self.reconsider_agents();
                }
                self.count_late_result(task, status);
            }
        } else if !matches!(status.state, TaskState::Unreachable | TaskState::Killing)
            && self.may_kill_unknown(&status.task_id)
        {
            // The task may belong to a newer scheduler. A write fails in that case, and the kill is never
            // sent.
            self.must_write = true;
            let task_id = status.task_id.clone();
            let call = Call::Kill { task_id, agent_id: status.agent_id.clone(), kill_policy: None };
            self.held.push(Output::Call(call));
        }
    }

    fn update_task(&mut self, key: &TaskKey, status: &TaskStatus) {
        let old = self.tables.tasks[key].clone();
        if is_repeated_later(status) || old.awaits_sidecars() || self.defer_loss(key, status) {
            return;
        }
        if let Some(conflict) = LaunchConflict::of(status) {
            self.undo_launch(key, conflict, message_of(status));
            return;
        }
        // A report of the master may be about a launch of long ago.
        if status.state == TaskState::Running
            && old.started_at.is_none()
            && status.source != protocol::Source::Master
        {
            self.note_start(&key.job, &old);
        }
        let version = self.version(&key.job, old.version).clone();
        // The versions of an active batch job have the same checks, and the time limit of the newest one applies.
        let is_batch = version.spec.kind() == JobKind::Batch;
        let applied = if is_batch { self.current(&key.job).clone() } else { version.clone() };
        let task = self.tables.tasks.edit_in_memory(key);
        task.update(&applied.spec, status, self.now);
        let has_changed = *task != old;
        task.confirmed = true;
        if has_ended(status.state) && !task.awaits_sidecars() {
            self.end_task(key);
            return;
        }
        if task.state != old.state || task.is_serving() != old.is_serving() {
            self.held.push(Output::Notify(JobEvent::Task(version.clone(), task.clone())));
        }
        if task.healthy != old.healthy {
            self.held.push(Output::Notify(JobEvent::Health(version.clone(), task.clone())));
        }
        // The start of a batch task changes no decision, so it is worth neither a review nor a write.
        let affects_decisions = version.spec.kind() == JobKind::Service
            || task.unreachable_since != old.unreachable_since
            || task.awaits_sidecars();
        if affects_decisions {
            self.stale.insert(key.job.clone());
        }
        if affects_decisions && has_changed {
            self.tables.tasks.persist(key);
        }
        if has_changed {
            self.touch_task(key);
        }
        if status.state == TaskState::Running {
            self.note_used_volumes(key);
        }
    }

    /// Records that the volumes of a running task may have data.
    pub(super) fn note_used_volumes(&mut self, key: &TaskKey) {
        let task = &self.tables.tasks[key];
        let named = named_keys(&self.version(&key.job, task.version).spec);
        for volume in named.into_iter().chain([VolumeKey::of_instance(&key.job, task.position)]) {
            if self.tables.volumes.get(&volume).is_some_and(|claim| !claim.created) {
                self.tables.volumes.edit(&volume).created = true;
            }
        }
    }

    /// Removes an active task together with its key and its booking, through which other code finds its record.
    pub(super) fn remove_task(&mut self, key: &TaskKey) -> Option<Instance> {
        let task = self.tables.tasks.remove(key)?;
        self.task_keys.remove(&task.id);
        self.unbook_task(key);
        Some(task)
    }

    /// Moves a task into the history, and counts its end.
    pub(super) fn end_task(&mut self, key: &TaskKey) {
        let _focus = self.focus_on(&key.job);
        let Some(mut task) = self.remove_task(key) else { return };
        let name = &key.job;
        if self.is_marked(name) {
            return self.end_marked_task(key, task);
        }
        self.panic_if_planted(name, PanicSite::End);
        let version = self.version(name, task.version).clone();
        let is_service = version.spec.kind() == JobKind::Service;
        if task.preempted_at.is_some() && task.state == TaskState::Killed {
            task.reason = Some(Reason::ContainerPreempted);
            task.message = "preempted by a more important job".to_owned();
        }
        let verdict = task.verdict(&version.spec);
        let was_moved = matches!(
            verdict.reason,
            Some(
                Reason::AgentDraining
                    | Reason::ContainerPreempted
                    | Reason::AgentRestarted
                    | Reason::AgentRemoved
            )
        );
        let must_continue = is_service && self.current(name).spec.restart.on == RestartCondition::Exit;
        let is_failure = matches!(verdict.state, TaskState::Failed | TaskState::Error | TaskState::Killed)
            || (must_continue && verdict.state == TaskState::Finished);
        task.failed = is_failure && !was_moved && task.kill_at.is_none();
        let is_excused = task.failed && self.excuse_failure(name, &task, &verdict);
        task.failed &= !is_excused;
        task.launch_failed = task.is_failed_launch(self.now);
        task.ended_at = Some(self.now);
        task.ready_since = None;
        task.token_hash = None;
        task.revision = self.revisions.advance();
        task.end_sidecars();
        if self.version(name, task.version).spec.has_named_volumes() {
            // Other jobs may have waited for the end of this task.
            self.reconsider_agents();
        }
        self.archive(key, task.clone());
        if task.state == TaskState::GoneByOperator {
            let volume = VolumeKey::of_instance(name, task.position);
            self.report_lost_volume(&volume);
            self.tables.volumes.remove(&volume);
        }
        self.count_late_member(name, &task, &verdict);
        if self.tables.jobs[name].is_active() {
            let restarts = self.ended_runs(name, task.position);
            self.note_attempt(name, &task, is_excused);
            if task.failed || task.launch_failed || is_excused {
                self.publish_failure(name, &task, &verdict.message);
            }
            if !is_service {
                self.count_batch_task(key, &mut task, &verdict, restarts);
            } else if task.failed || task.launch_failed {
                self.back_off(name, &task);
            }
            if is_service {
                self.apply_restart_limit(name, &task);
            }
        }
        self.retire_member(key, &task);
        self.stale.insert(name.clone());
        self.held.push(Output::Notify(JobEvent::Task(version, task)));
    }
}
