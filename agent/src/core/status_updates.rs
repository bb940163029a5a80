//! Status-update streams: the updates of a task are forwarded to its framework in order, one at a time, and retried
//! until they are acknowledged.

use agent_base::plan::{ContainerReport, Limitation};
use libactor::{Time, message_size};
use protocol::conditions::LaunchFault;
use protocol::messages::{AgentCall, ExecutorEvent};
use protocol::task::{SandboxRelease, StatusCause};
use protocol::{
    AgentId, ContainerId, FrameworkId, FrameworkInfo, Reason, Source, Task, TaskId, TaskState, TaskStatus,
    UnixTime, Uuid,
};

use super::Output;
use super::checkpoint::RecordKey;
use super::executors::add_container_status;
use super::limits::{MAX_REPORTED_IMAGE_BYTES, MAX_REPORTED_IMAGES};
use super::parts::UpdateStream;
use super::state::Agent;
use super::teams::shorten_networks;
use super::termination::{TaskTermination, dropped_state_for};

/// Size up to which an update with a new state passes even if its team has no room, in bytes.
const SMALL_UPDATE_BYTES: usize = 4 << 10;

/// Reports whether the end of a task must wait for the removal of its container. When the scheduler receives that end, it
/// detaches the task's disk, and starts another task that needs its CPUs and GPUs.
fn ends_with_container(task: &protocol::Task, assigns_cpus: bool) -> bool {
    let may_own_cpus = assigns_cpus && task.resources.cpus().millis().is_multiple_of(1000);
    task.command_executor && (task.has_disk || may_own_cpus || task.resources.gpus().millis() > 0)
}

/// Reports whether an update of an executor says that the command of a task in this state could not start.
fn reports_failed_launch(status: &TaskStatus, state: TaskState) -> bool {
    let is_starting = matches!(state, TaskState::Staging | TaskState::Starting) && !status.shows_start();
    status.reason == Some(Reason::ContainerLaunchFailed)
        || (is_starting && status.reason == Some(Reason::CommandExecutorFailed))
}

impl Agent {
    /// Reports whether a drain concerns a task. Restored masters can end a drain during the grace period of a task.
    fn is_drained(&self, framework_id: &FrameworkId, task_id: &TaskId) -> bool {
        let mut earlier =
            self.workloads.task(framework_id, task_id).into_iter().flat_map(|task| &task.statuses);
        self.drain.is_active() || earlier.any(|one| one.reason == Some(Reason::AgentDraining))
    }

    /// Handles a status update of an executor.
    pub(super) fn handle_status_update(
        &mut self,
        now: Time,
        container_id: &ContainerId,
        mut status: TaskStatus,
        out: &mut Vec<Output>,
    ) {
        let Some((framework_id, executor_id)) = self.workloads.containers().get(container_id).cloned() else {
            return;
        };
        let uuid = *status.uuid.get_or_insert_with(|| Uuid::from_random(self.random.next_u128()));
        self.acknowledge_to_executor(container_id, &status.task_id, uuid, out);
        if self.update_streams.get(&framework_id, &status.task_id).is_some_and(|stream| stream.is_known(uuid))
        {
            return;
        }
        let task = self
            .frameworks()
            .get(&framework_id)
            .filter(|framework| !framework.executors[&executor_id].has_queued(&status.task_id))
            .and_then(|framework| framework.tasks.get(&status.task_id))
            .filter(|task| task.executor_id == executor_id);
        let legal = task.is_some_and(|task| {
            is_reported_by_executors(status.state) && task.state.may_become(status.state)
        });
        if !legal {
            let state = task.map(|task| task.state);
            tracing::warn!(task_id = %status.task_id, from = ?state, to = %status.state, "status update dropped: illegal state transition");
            self.counters.invalid_status_updates += 1;
            return;
        }
        // The executor of a pod reports the end of a task only after its container was removed.
        let ends_with_container =
            task.is_some_and(|task| ends_with_container(task, self.config.assigns_cpus));
        let changes_state = task.is_some_and(|task| task.state != status.state);
        let is_failed_launch = task.is_some_and(|task| reports_failed_launch(&status, task.state));
        let team = self.team_of_task(&framework_id, &status.task_id);
        self.shorten_update(&team, &mut status);
        status.source = Source::Executor;
        let address = self.config.pid.address().ip();
        let ip6 = self.config.ip6;
        if let Some(executor) = self.workloads.executor(&framework_id, &executor_id) {
            add_container_status(&mut status, executor, address, ip6);
            // A task may control any executor but that of a pod, which passes on the causes that the agent has stated.
            status.cause.take_if(|_| !executor.info.is_default());
            status.launch_fault = executor.launch_fault.filter(|_| is_failed_launch);
        }
        if changes_state && status.state != TaskState::Starting {
            self.command_start_ended(now, container_id, out);
        }
        if matches!(status.state, TaskState::Killing | TaskState::Killed)
            && self.is_drained(&framework_id, &status.task_id)
        {
            // Replaces any other reason: frameworks must see that the agent is draining.
            status.reason = Some(Reason::AgentDraining);
        }
        status.executor_id = Some(executor_id);
        // A task has few states, and a lost end would turn its success into a failure.
        if changes_state && !self.has_room_for(&team, &status) && message_size(&status) > SMALL_UPDATE_BYTES {
            status.images.clear();
            status.omit_steps();
            status.details = None;
        }
        let is_essential = changes_state && message_size(&status) <= SMALL_UPDATE_BYTES;
        if !is_essential && !self.admit_update(&team, container_id, &status, out) {
            self.counters.invalid_status_updates += 1;
            return;
        }
        self.counters.valid_status_updates += 1;
        self.delivery_confirmed(container_id, &status.task_id);
        if status.state == TaskState::Failed {
            out.push(Output::RetainFailure { container_id: container_id.clone() });
        }
        if status.state.is_terminal() && ends_with_container {
            let task_id = status.task_id.clone();
            self.update_streams.hold_end(container_id, status);
            self.persist_task(&framework_id, &task_id);
        } else {
            self.report_status(now, &framework_id, status, out);
        }
        self.terminate_finished_command_executor(now, container_id);
    }

    /// Reports the terminal update that has waited for the end of its container.
    pub(super) fn report_held_end(&mut self, now: Time, container_id: &ContainerId, out: &mut Vec<Output>) {
        let Some(status) = self.update_streams.release_end(container_id) else { return };
        let Some((framework_id, _)) = self.workloads.containers().get(container_id).cloned() else { return };
        let task = self.frameworks()[&framework_id].tasks.get(&status.task_id);
        if task.is_some_and(|task| !task.state.is_terminal()) {
            self.report_status(now, &framework_id, status, out);
        }
    }

    /// The executor has reported a task, which confirms that the task was delivered.
    fn delivery_confirmed(&mut self, container_id: &ContainerId, task_id: &TaskId) {
        let Some(executor) = self.workloads.executor_mut(container_id) else { return };
        if executor.confirm_delivery(task_id) {
            let framework_id = self.workloads.containers()[container_id].0.clone();
            self.persist_task(&framework_id, task_id);
        }
    }

    /// Acknowledges a status update to the executor: the agent has it and will forward it.
    fn acknowledge_to_executor(
        &mut self,
        container_id: &ContainerId,
        task_id: &TaskId,
        uuid: Uuid,
        out: &mut Vec<Output>,
    ) {
        let pid =
            self.workloads.executor_mut(container_id).and_then(|executor| executor.state.pid().cloned());
        if let Some(to) = pid {
            let event = ExecutorEvent::Acknowledged { task_id: task_id.clone(), uuid };
            out.push(Output::ToExecutor { to, event });
        }
    }

    /// Stores the networks or the image of a container, or reports the progress of its launch for the tasks that wait for it.
    pub(super) fn container_reported(
        &mut self,
        now: Time,
        container_id: &ContainerId,
        report: ContainerReport,
        out: &mut Vec<Output>,
    ) {
        let team = self.team_of_container(container_id);
        let is_limited = self.is_limited(&team);
        let Some(executor) = self.workloads.executor_mut(container_id) else { return };
        let message = match report {
            ContainerReport::Networks(networks) => {
                executor.networks = networks;
                if is_limited {
                    shorten_networks(&mut executor.networks);
                }
                return;
            }
            ContainerReport::Image(image) => {
                executor.images.retain(|other| other.name != image.name);
                executor.images.insert(0, image);
                executor.images.truncate(MAX_REPORTED_IMAGES);
                while is_limited && message_size(&executor.images) > MAX_REPORTED_IMAGE_BYTES {
                    executor.images.pop();
                }
                return;
            }
            // This is only a suspicion, which must not hide the fault of another container of a pod.
            ContainerReport::Fault(fault @ LaunchFault::MissingPath(_)) => {
                executor.launch_fault.get_or_insert(fault);
                return;
            }
            ContainerReport::Fault(fault) => {
                executor.launch_fault = Some(fault);
                return;
            }
            ContainerReport::Progress(message) => message,
        };
        let images = executor.images.clone();
        let waiting: Vec<_> = executor
            .queued
            .iter()
            .flat_map(|work| work.containers())
            .map(|task| task.task_id.clone())
            .collect();
        let (framework_id, executor_id) = self.workloads.containers()[container_id].clone();
        for task_id in waiting {
            // Progress is soon out of date, so it never waits behind another update.
            if self.update_streams.get(&framework_id, &task_id).is_none_or(UpdateStream::is_empty) {
                let mut status = TaskStatus::new(task_id, TaskState::Staging, Source::Agent);
                status.message = Some(message.clone());
                status.executor_id = Some(executor_id.clone());
                status.images.clone_from(&images);
                status.uuid = Some(Uuid::from_random(self.random.next_u128()));
                self.shorten_update(&team, &mut status);
                if !self.has_room_for(&team, &status) {
                    return;
                }
                self.report_status(now, &framework_id, status, out);
            }
        }
    }

    /// Reports a task as terminated, on behalf of the agent.
    pub(super) fn report_termination(
        &mut self,
        now: Time,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        termination: TaskTermination<'_>,
        out: &mut Vec<Output>,
    ) {
        let status = TaskStatus::new(task_id.clone(), termination.state, Source::Agent);
        let mut status = status.because(termination.reason, termination.message);
        status.uuid = Some(Uuid::from_random(self.random.next_u128()));
        status.usage = termination.usage.cloned().map(Box::new);
        status.cause = termination.cause;
        status.launch_fault = termination.launch_fault;
        status.images.extend(termination.image.cloned());
        if let Some(since_start) = termination.since_start {
            status.set_start(since_start);
        }
        self.shorten_update(&self.team_of_task(framework_id, task_id), &mut status);
        if let Some(limitation) = termination.limitation {
            status.add_limitation(limitation);
        }
        if let Some(framework) = self.workloads.framework_mut(framework_id)
            && let Some(task) = framework.tasks.get(task_id)
        {
            status.executor_id = Some(task.executor_id.clone());
            // A sidecar has another ID than its executor, and may be killed after its job has succeeded.
            if termination.limitation.is_some_and(Limitation::is_for_full_disk)
                && task.executor_id.as_str() == task_id.as_str()
            {
                // Otherwise the files for which the task was killed would keep the disk full.
                out.push(Output::ReleaseSandbox {
                    framework_id: framework_id.clone(),
                    executor_id: task.executor_id.clone(),
                    release: SandboxRelease::All,
                });
            }
            if let Some(executor) = framework.executors.get_mut(&task.executor_id) {
                executor.confirm_delivery(task_id);
            }
        }
        self.report_status(now, framework_id, status, out);
    }

    /// Reports that a task is unknown to this agent.
    pub(super) fn report_unknown_task(
        &mut self,
        now: Time,
        framework_id: FrameworkId,
        task_id: TaskId,
        reason: Reason,
        message: &str,
        out: &mut Vec<Output>,
    ) {
        // After a crash, the agent must not repeat the end of a task that it has reported as unknown.
        self.checkpoint.require_sync();
        let termination = TaskTermination::new(self.dropped_state(&framework_id), reason, message);
        self.report_termination(now, &framework_id, &task_id, termination, out);
    }

    /// TASK_DROPPED for frameworks that understand it. An unknown framework is assumed to do so: the master, which
    /// knows it, replaces the state by TASK_LOST if necessary.
    fn dropped_state(&self, framework_id: &FrameworkId) -> TaskState {
        let framework = self.frameworks().get(framework_id);
        framework.map_or(TaskState::Dropped, |framework| dropped_state_for(&framework.info))
    }

    /// Adds a status to the stream of its task, and forwards it if no other update is outstanding.
    fn report_status(
        &mut self,
        now: Time,
        framework_id: &FrameworkId,
        mut status: TaskStatus,
        out: &mut Vec<Output>,
    ) {
        self.explain_by_host_shutdown(&mut status);
        self.explain_by_restart(framework_id, &mut status);
        status.agent_id = self.id.clone();
        status.timestamp.get_or_insert(UnixTime(now.as_nanos()));
        let task_id = status.task_id.clone();
        if matches!(status.state, TaskState::Killing | TaskState::Killed)
            && self.is_interrupted(framework_id, &task_id)
        {
            status.cause.get_or_insert(StatusCause::Interruption);
        }
        self.count_terminal_state(status.state);
        let mut removed = false;
        if let Some(framework) = self.workloads.framework_mut(framework_id) {
            removed = framework.removed;
            if let Some(task) = framework.set_task_state(&task_id, status.state) {
                record_status(task, &status);
            }
        }
        if status.state.is_terminal() {
            self.update_container_of_task(framework_id, &task_id, out);
        }
        if removed {
            if status.state.is_terminal() {
                self.remove_task(framework_id, &task_id, out);
            } else {
                self.persist_task(framework_id, &task_id);
            }
            return;
        }
        // An update about an unknown task need not be recorded: the master asks for the task again.
        let checkpointed =
            self.workloads.task(framework_id, &task_id).is_some() && self.is_checkpointing(framework_id);
        let is_next = self.update_streams.get(framework_id, &task_id).is_none_or(UpdateStream::is_empty);
        let team = self.team_of_task(framework_id, &task_id);
        let has_replaced =
            self.update_streams.push(framework_id, status, team, checkpointed, &mut self.checkpoint);
        self.trim_updates(framework_id, &task_id);
        self.counters.coalesced_status_updates += u64::from(has_replaced);
        if is_next {
            self.forward_update(now, framework_id.clone(), task_id, out);
        }
    }

    /// Moves a task to the history: its terminal update is acknowledged, or never will be.
    pub(super) fn remove_task(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        out: &mut Vec<Output>,
    ) {
        let framework = self.workloads.framework_mut(framework_id);
        if let Some(task) = framework.and_then(|framework| framework.tasks.remove(task_id)) {
            if self.is_checkpointing(framework_id) {
                self.checkpoint.remove(RecordKey::Task(framework_id.clone(), task_id.clone()));
            }
            self.add_to_ledger(&task);
            self.workloads.complete_task(framework_id, task, out);
        }
    }

    pub(super) fn count_terminal_state(&mut self, state: TaskState) {
        let counter = match state {
            TaskState::Finished => &mut self.counters.tasks_finished,
            TaskState::Failed => &mut self.counters.tasks_failed,
            TaskState::Killed => &mut self.counters.tasks_killed,
            TaskState::Lost | TaskState::Dropped => &mut self.counters.tasks_lost,
            TaskState::Gone => &mut self.counters.tasks_gone,
            state if state.is_terminal() => &mut self.counters.tasks_error,
            _ => return,
        };
        *counter += 1;
    }

    /// Forwards the outstanding update of a stream and schedules its retry.
    pub(super) fn forward_update(
        &mut self,
        now: Time,
        framework_id: FrameworkId,
        task_id: TaskId,
        out: &mut Vec<Output>,
    ) {
        if !self.registration.is_registered() {
            return; // Forwarded by `resend_updates` after the registration.
        }
        let Some(update) = self.update_streams.forward(now, (framework_id, task_id), &mut self.timers) else {
            return;
        };
        if let Some(framework) = self.workloads.framework_mut(&update.framework_id)
            && let Some(task) = framework.tasks.get_mut(&update.status.task_id)
        {
            task.status_update_state = Some(update.status.state);
            task.status_update_uuid = update.status.uuid;
        }
        self.registration.send(AgentCall::Update(update), out);
    }

    pub(super) fn acknowledge_update(
        &mut self,
        now: Time,
        framework_id: FrameworkId,
        task_id: TaskId,
        uuid: Uuid,
        out: &mut Vec<Output>,
    ) {
        let key = (framework_id.clone(), task_id.clone());
        let mut acknowledged = None;
        self.without_sync(&framework_id, |agent| {
            acknowledged =
                agent.update_streams.acknowledge(&key, uuid, &mut agent.timers, &mut agent.checkpoint);
            if acknowledged.is_some_and(TaskState::is_terminal) {
                agent.remove_task(&framework_id, &task_id, out);
                agent.workloads.remove_framework_if_idle(&framework_id, &mut agent.checkpoint, out);
            } else if acknowledged.is_some() {
                agent.trim_updates(&framework_id, &task_id);
            }
        });
        match acknowledged {
            Some(state) if state.is_terminal() => self.finish_shutdown_if_idle(out),
            Some(_) => {
                if self.update_streams.get(&framework_id, &task_id).is_some_and(|stream| !stream.is_empty()) {
                    // After a crash, the acknowledged update must not follow the next one.
                    self.checkpoint.require_sync();
                }
                self.forward_update(now, framework_id, task_id, out);
            }
            None => {
                tracing::debug!(%task_id, %uuid, "acknowledgement ignored: no matching update is outstanding")
            }
        }
    }

    /// The description of a framework has changed, or it has subscribed again: forwards its outstanding updates at
    /// once.
    pub(super) fn framework_updated(&mut self, now: Time, info: FrameworkInfo, out: &mut Vec<Output>) {
        let Some(framework_id) = info.id.clone() else { return };
        if !self.frameworks().contains_key(&framework_id) {
            return;
        }
        self.update_framework_info(&framework_id, info);
        self.resend_updates(now, Some(&framework_id), out);
    }

    /// Forwards the outstanding updates of one framework, or of all, at once.
    pub(super) fn resend_updates(&mut self, now: Time, only: Option<&FrameworkId>, out: &mut Vec<Output>) {
        for (framework_id, task_id) in self.update_streams.reset_retries(only) {
            self.forward_update(now, framework_id, task_id, out);
        }
    }

    pub(super) fn agent_id(&self) -> AgentId {
        self.id.clone().expect("tasks run only on a registered agent")
    }
}

/// Whether executors may report this state; the others are reported by the agent and the master only.
fn is_reported_by_executors(state: TaskState) -> bool {
    use TaskState::*;
    matches!(state, Starting | Running | Killing | Finished | Failed | Killed | Error | Lost)
}

/// Adds a status to the task's list, which has the newest one of each state, without `data`.
pub(super) fn record_status(task: &mut Task, status: &TaskStatus) {
    let status = TaskStatus { data: Default::default(), ..status.clone() };
    match task.statuses.iter_mut().find(|other| other.state == status.state) {
        Some(other) => *other = status,
        None => task.statuses.push(status),
    }
}
