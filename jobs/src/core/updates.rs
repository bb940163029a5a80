//! Status updates of tasks.

use libactor::Time;
use protocol::messages::Call;
use protocol::{FrameworkId, Reason, TaskState, TaskStatus};

use super::batch::TIMED_OUT;
use super::{Instance, JobEvent, Jobs, Output, job_of, key};
use crate::launch::SIDECAR_SEPARATOR;
use crate::limits::MAX_MESSAGE_CHARS;
use crate::spec::{CheckSpec, JobKind, JobSpec};

fn has_ended(state: TaskState) -> bool {
    state.is_terminal() || matches!(state, TaskState::GoneByOperator | TaskState::Unknown)
}

fn message_of(status: &TaskStatus) -> String {
    status.message.iter().flat_map(|message| message.chars()).take(MAX_MESSAGE_CHARS).collect()
}

/// Returns the result of a readiness check, if the status has one.
fn passes(check: &CheckSpec, status: &TaskStatus) -> Option<bool> {
    let result = status.unread.as_ref()?.read().check_status?;
    let is_good = |code| {
        if check.statuses.is_empty() { (200..400).contains(&code) } else { check.statuses.contains(&code) }
    };
    Some(
        result.http.and_then(|http| http.status_code).is_some_and(is_good)
            || result.command.is_some_and(|command| command.exit_code == Some(0))
            || result.tcp.is_some_and(|tcp| tcp.succeeded == Some(true)),
    )
}

impl Instance {
    fn update(&mut self, spec: &JobSpec, status: &TaskStatus, now: Time) {
        self.state = status.state;
        self.healthy = status.healthy.or(self.healthy);
        self.passes_check =
            spec.readiness.as_ref().is_none_or(|check| passes(check, status).unwrap_or(self.passes_check));
        let since = |start: Option<Time>, holds: bool| holds.then(|| start.unwrap_or(now));
        let is_running = status.state == TaskState::Running;
        let start = if status.reason == Some(Reason::Reconciliation) { self.launched_at } else { now };
        self.started_at = self.started_at.or(is_running.then_some(start));
        self.ready_since = since(
            self.ready_since,
            is_running && self.passes_check && (spec.health.is_none() || self.healthy == Some(true)),
        );
        self.unreachable_since = since(self.unreachable_since, status.state == TaskState::Unreachable);
        self.exit_status = status.exit_status;
        if let (Some(Reason::MaxCompletionTimeReached), Some(limit)) = (status.reason, &spec.time_limit) {
            (self.message, self.exit_status) = (format!("timed out after {limit}"), Some(TIMED_OUT));
        } else if status.reason != Some(Reason::Reconciliation) || has_ended(status.state) {
            self.message = message_of(status);
        }
    }
}

impl Jobs {
    pub(super) fn status_update(&mut self, id: &FrameworkId, status: TaskStatus, out: &mut Vec<Output>) {
        let (main, sidecar) =
            status.task_id.as_str().split_once(SIDECAR_SEPARATOR).unwrap_or((status.task_id.as_str(), ""));
        let has_ended = has_ended(status.state);
        let task_key = self.task_keys.get(&main.into()).cloned();
        let has_new_digests = task_key.as_ref().is_some_and(|key| self.record_digests(key, &status));
        match task_key {
            Some(key) if sidecar.is_empty() => self.update_task(&key, &status),
            // The failure of a sidecar ends the main task, whose message names it.
            Some(_) => {}
            None if has_ended => drop(self.tables.abandoned.remove(status.task_id.as_str())),
            None if matches!(status.state, TaskState::Unreachable | TaskState::Killing) => {}
            None => {
                // The write fails if the task belongs to a newer scheduler.
                self.must_write = true;
                let call = Call::Kill {
                    task_id: status.task_id.clone(),
                    agent_id: status.agent_id.clone(),
                    kill_policy: None,
                };
                self.held.push(Output::Call(id.clone(), call));
            }
        }
        if let (Some(uuid), Some(agent_id)) = (status.uuid, status.agent_id) {
            // Reconciliation recovers every state but the last one. It may lack the digests.
            let list = if has_ended || has_new_digests { &mut self.held } else { out };
            list.push(Output::Call(
                id.clone(),
                Call::Acknowledge { agent_id, task_id: status.task_id, uuid },
            ));
        }
    }

    fn update_task(&mut self, task_key: &str, status: &TaskStatus) {
        let (name, old) = (job_of(task_key), self.tables.tasks[task_key].clone());
        let has_exited = matches!(status.state, TaskState::Finished | TaskState::Failed | TaskState::Killed);
        if has_exited && status.reason == Some(Reason::Reconciliation) {
            // The agent repeats the original update, which has the reason.
            return;
        }
        let version = self.version(name, old.version).clone();
        let task = self.tables.tasks.edit_in_memory(task_key);
        task.update(&version.spec, status, self.now);
        let has_changed = *task != old;
        task.confirmed = true;
        if has_ended(status.state) {
            return self.end_task(task_key, status.reason);
        }
        if task.state != old.state || task.is_serving() != old.is_serving() {
            self.held.push(Output::Notify(JobEvent::Task(version.clone(), task.clone())));
        }
        if task.healthy != old.healthy {
            self.held.push(Output::Notify(JobEvent::Health(version.clone(), task.clone())));
        }
        // The start of a batch task changes no decision, and is not worth a write.
        if version.spec.kind() == JobKind::Service || task.unreachable_since != old.unreachable_since {
            self.stale.insert(name.to_owned());
            if has_changed {
                self.tables.tasks.edit(task_key);
            }
        }
        let volume_key = key(name, old.position.into());
        if status.state == TaskState::Running
            && self.tables.volumes.get(&volume_key).is_some_and(|claim| !claim.created)
        {
            self.tables.volumes.edit(&volume_key).created = true;
        }
    }

    /// Moves a task into the history, and counts its end.
    pub(super) fn end_task(&mut self, task_key: &str, reason: Option<Reason>) {
        let (name, Some(mut task)) = (job_of(task_key), self.tables.tasks.remove(task_key)) else { return };
        let version = self.version(name, task.version).clone();
        let is_service = version.spec.kind() == JobKind::Service;
        let was_moved = matches!(
            reason,
            Some(
                Reason::AgentDraining
                    | Reason::ContainerPreempted
                    | Reason::AgentRestarted
                    | Reason::AgentRemoved
            )
        );
        let is_failure = matches!(task.state, TaskState::Failed | TaskState::Error | TaskState::Killed)
            || (is_service && task.state == TaskState::Finished);
        task.failed = is_failure && !was_moved && task.kill_at.is_none();
        task.launch_failed = task.is_failed_launch(reason, self.now);
        (task.ended_at, task.ready_since) = (Some(self.now), None);
        self.task_keys.remove(&task.id);
        self.archive(task_key, task.clone());
        if task.state == TaskState::GoneByOperator {
            self.tables.volumes.remove(&key(name, task.position.into()));
        }
        if self.tables.jobs[name].result.is_none() {
            if !is_service {
                self.count_batch_task(name, &task, reason);
            } else if task.failed || task.launch_failed {
                self.back_off(name, &task);
            }
        }
        // Constraints may admit agents whose offers were declined.
        self.subscription(&task.framework_id).must_revive |= !version.spec.constraints.is_empty();
        self.stale.insert(name.to_owned());
        self.held.push(Output::Notify(JobEvent::Task(version, task)));
    }
}
