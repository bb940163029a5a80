//! Runs of executors: calls, launch results, resource limits and exits.

mod container_spec;
mod shutdown;
mod subscription;

use agent_base::plan::PreparationError;
use libactor::{Pid, Time};
use protocol::messages::{AgentCall, ExecutorCall, ExecutorCallKind, ExecutorEvent};
use protocol::notation::Span;
use protocol::task::{ExecutorReport, StatusCause, TaskOrder};
use protocol::{ContainerId, ExecutorId, FrameworkId, Reason, TaskId, TaskState, validate};

use crate::core::checkpoint::RecordKey;
use crate::core::limits::COMMAND_START_TIMEOUT;
use crate::core::parts::{ExecutorState, Timer, Unacknowledged};
use crate::core::state::Agent;
use crate::core::termination::{NEVER_STARTED_STATUS, TaskTermination};
use crate::core::{ContainerEnd, Output};

pub(super) use container_spec::{add_container_status, command_executor_info};
pub(super) use subscription::Caller;

/// Exit status that [`ExecutorExited`](protocol::messages::AgentCall::ExecutorExited) carries if the real one is
/// unknown. Source: Mesos.
pub(super) const UNKNOWN_EXIT_STATUS: i32 = -1;

impl Agent {
    /// Handles a call of an executor. Rejects calls that do not match the recorded run.
    pub(super) fn handle_executor_call(
        &mut self,
        now: Time,
        from: Pid,
        call: ExecutorCall,
        out: &mut Vec<Output>,
    ) {
        let container_id = call.container_id;
        let known = self.workloads.containers().get(&container_id).is_some_and(|(framework, executor)| {
            (framework, executor) == (&call.framework_id, &call.executor_id)
        });
        if !known {
            return self.reject_call(from, "the agent does not know this run of the executor", out);
        }
        if self.recovery.is_some() {
            return self.defer_subscription(from, container_id, call.call);
        }
        if let ExecutorCallKind::Subscribe { tasks, updates } = call.call {
            return match self.check_subscription(&from, &container_id) {
                Ok(()) => self.subscribe(now, from, &container_id, Unacknowledged { tasks, updates }, out),
                Err(message) => self.reject_call(from, message, out),
            };
        }
        if self.workloads.subscribers().get(&from) != Some(&container_id) {
            if self.is_disconnected(&container_id) {
                // The executor has not noticed yet that the agent restarted, and repeats this call when it subscribes
                // again.
                return self.counters.refused_executor_calls += 1;
            }
            return self.reject_call(from, "the executor is not subscribed", out);
        }
        match call.call {
            ExecutorCallKind::Subscribe { .. } | ExecutorCallKind::Heartbeat => {}
            ExecutorCallKind::Update(status) => self.handle_status_update(now, &container_id, status, out),
            ExecutorCallKind::Message(data) => {
                self.handle_executor_message(now, call.framework_id, call.executor_id, data, out);
            }
        }
    }

    /// Whether an executor that had subscribed is disconnected.
    fn is_disconnected(&self, container_id: &ContainerId) -> bool {
        let executor = self.workloads.executor_in(container_id);
        executor.is_some_and(|executor| executor.state == ExecutorState::Disconnected)
    }

    /// Passes a measurement to the scheduler. The next one replaces a lost message.
    pub(super) fn report_measurement(
        &mut self,
        container_id: &ContainerId,
        report: &ExecutorReport,
        out: &mut Vec<Output>,
    ) {
        if let Some((framework_id, executor_id)) = self.workloads.containers().get(container_id).cloned() {
            self.message_to_framework(framework_id, executor_id, report.to_message(), out);
        }
    }

    fn handle_executor_message(
        &mut self,
        now: Time,
        framework_id: FrameworkId,
        executor_id: ExecutorId,
        data: bytes::Bytes,
        out: &mut Vec<Output>,
    ) {
        if self.admit_message(now, &framework_id, &executor_id, data.len()) {
            self.message_to_framework(framework_id, executor_id, data, out);
        }
    }

    fn message_to_framework(
        &mut self,
        framework_id: FrameworkId,
        executor_id: ExecutorId,
        data: bytes::Bytes,
        out: &mut Vec<Output>,
    ) {
        if self.registration.is_registered() {
            self.counters.valid_framework_messages += 1;
            self.registration.send(AgentCall::Message { framework_id, executor_id, data }, out);
        } else {
            self.counters.invalid_framework_messages += 1;
        }
    }

    fn reject_call(&mut self, to: Pid, message: &str, out: &mut Vec<Output>) {
        tracing::warn!(from = %to, message, "executor call rejected");
        self.counters.refused_executor_calls += 1;
        out.push(Output::ToExecutor { to, event: ExecutorEvent::Error(message.to_string()) });
    }

    /// A container launch has succeeded or failed.
    pub(super) fn container_launched(
        &mut self,
        now: Time,
        container_id: &ContainerId,
        result: Result<u32, PreparationError>,
        out: &mut Vec<Output>,
    ) {
        match result {
            Ok(os_pid) => {
                let timeout = now + self.config.executor_registration_timeout;
                if let Some(executor) = self.workloads.executor_mut(container_id) {
                    executor.os_pid = Some(os_pid);
                    if executor.command_executor {
                        self.timers
                            .set(Timer::CommandStart(container_id.clone()), timeout + COMMAND_START_TIMEOUT);
                    }
                    if executor.state == ExecutorState::Registering {
                        self.timers.set(Timer::ExecutorRegistration(container_id.clone()), timeout);
                    }
                }
                self.update_container_resources(container_id, out);
            }
            Err(error) => {
                self.counters.container_launch_errors += 1;
                let reason = self
                    .workloads
                    .executor_mut(container_id)
                    .and_then(|executor| executor.termination_reason.take());
                let executor = self.workloads.executor_in(container_id).filter(|_| reason.is_none());
                let launch_fault = executor.and_then(|executor| executor.launch_fault);
                let mut images = executor.into_iter().flat_map(|executor| &executor.images);
                let image = images.find(|image| !image.unmounted_volumes.is_empty()).cloned();
                let cause = (reason.is_none() && error.is_temporary).then_some(StatusCause::TemporaryError);
                let (reason, message) = reason.unwrap_or_else(|| {
                    (Reason::ContainerLaunchFailed, format!("Failed to launch container: {error}"))
                });
                let termination =
                    TaskTermination::new(self.state_after(container_id, reason), reason, &message);
                self.remove_executor(
                    now,
                    container_id,
                    NEVER_STARTED_STATUS,
                    TaskTermination { cause, launch_fault, image: image.as_ref(), ..termination },
                    out,
                );
            }
        }
    }

    /// The executor has not subscribed in time. Its tasks get a terminal update once the container has exited.
    pub(super) fn executor_registration_timed_out(
        &mut self,
        container_id: &ContainerId,
        out: &mut Vec<Output>,
    ) {
        let timeout = self.config.executor_registration_timeout;
        let message = format!("Executor did not register within {}", Span(timeout));
        tracing::warn!(%container_id, timeout = %Span(timeout), "executor did not register in time; destroying its container");
        let executor = self.workloads.executor_in(container_id);
        let has_missed_restart =
            executor.is_some_and(|one| one.is_awaited_since_restart && one.is_built_in());
        let reason =
            if has_missed_restart { Reason::AgentRestarted } else { Reason::ExecutorRegistrationTimeout };
        self.destroy_executor(container_id.clone(), reason, message, out);
    }

    pub(super) fn container_exited(
        &mut self,
        now: Time,
        container_id: &ContainerId,
        end: ContainerEnd,
        out: &mut Vec<Output>,
    ) {
        let Some(executor) = self.workloads.executor_mut(container_id) else { return };
        let limitation = end.limitation.as_ref();
        let was_killed =
            limitation.is_none() && executor.kill_deadline.is_some_and(|deadline| deadline <= now);
        let (reason, text) = match (limitation, executor.termination_reason.take()) {
            (Some(limitation), _) => (limitation.reason, limitation.message.clone()),
            (None, Some(reason)) => reason,
            // The task may never have been delivered, so it is not to blame.
            (None, None) if executor.is_awaited_since_restart && executor.has_unreported_plain_batch() => {
                let message = "The agent was restarted while the task was being launched";
                (Reason::AgentRestarted, message.to_owned())
            }
            (None, None) if executor.command_executor => {
                (Reason::CommandExecutorFailed, describe_exit(end.status))
            }
            (None, None) => (Reason::ExecutorTerminated, describe_exit(end.status)),
        };
        // Without a start, the scheduler would blame the launch, and repeat a task that kills its executor for free.
        let presumed_start = executor.may_run_since.filter(|_| executor.has_unreported_plain_batch());
        let status = end.status.unwrap_or(UNKNOWN_EXIT_STATUS);
        let text = match end.message {
            Some(message) => format!("{text}: {message}"),
            None => text,
        };
        let state = if was_killed { TaskState::Killed } else { self.state_after(container_id, reason) };
        let termination = TaskTermination {
            state,
            reason,
            message: &text,
            limitation,
            usage: end.usage.as_ref(),
            cause: None,
            launch_fault: None,
            image: None,
            since_start: presumed_start.map(|start| now.since(start)),
        };
        self.remove_executor(now, container_id, status, termination, out);
    }

    /// Removes a run whose container has exited. Its remaining tasks get this terminal update.
    pub(super) fn remove_executor(
        &mut self,
        now: Time,
        container_id: &ContainerId,
        status: i32,
        termination: TaskTermination<'_>,
        out: &mut Vec<Output>,
    ) {
        self.report_held_end(now, container_id, out);
        let Some((framework_id, executor)) = self.workloads.remove_executor(container_id, out) else {
            return;
        };
        self.cancel_executor_timers(container_id);
        self.command_start_ended(now, container_id, out);
        if let Some(recovery) = &mut self.recovery {
            recovery.deferred_subscriptions.remove(container_id);
        }
        let executor_id = executor.info.executor_id.clone();
        if self.is_checkpointing(&framework_id) {
            let key = RecordKey::Executor(framework_id.clone(), executor_id.clone());
            self.without_sync(&framework_id, |agent| agent.checkpoint.remove(key));
        }
        let live_tasks: Vec<TaskId> = self.workloads.frameworks()[&framework_id]
            .tasks_naming(&executor)
            .filter(|task| !task.state.is_terminal())
            .map(|task| task.task_id.clone())
            .collect();
        self.counters.executors_terminated += 1;
        let tasks = live_tasks.len();
        let message = termination.message;
        if termination.reason == Reason::ContainerLaunchFailed {
            tracing::warn!(%executor_id, %framework_id, %container_id, tasks, error = message, "executor launch failed");
        } else if tasks == 0 && executor.may_run_since.is_some() {
            tracing::debug!(%executor_id, %framework_id, %container_id, tasks, reason = message, "executor terminated");
        } else {
            tracing::info!(%executor_id, %framework_id, %container_id, tasks, reason = message, "executor terminated");
        }
        if tasks > 0 && termination.state == TaskState::Failed {
            out.push(Output::RetainFailure { container_id: container_id.clone() });
        }
        let command_executor = executor.command_executor;
        self.workloads.complete_executor(&framework_id, executor, out);
        for task_id in live_tasks {
            self.report_termination(now, &framework_id, &task_id, termination, out);
        }
        if !command_executor {
            self.registration.report_executor_exit(&framework_id, &executor_id, status, out);
        }
        self.without_sync(&framework_id, |agent| {
            agent.workloads.remove_framework_if_idle(&framework_id, &mut agent.checkpoint, out);
        });
        self.volume_changes.start_next(&self.workloads, out);
        self.finish_shutdown_if_idle(out);
    }

    /// A linked actor has exited, the master's or an executor's, or an executor's stream was closed. With `may_return`,
    /// it only does not respond.
    pub(super) fn peer_exited(&mut self, now: Time, pid: &Pid, may_return: bool, out: &mut Vec<Output>) {
        if self.master() == Some(pid) {
            self.master_disconnected(now, out);
        }
        if let Some(container_id) = self.workloads.remove_subscriber(pid) {
            self.executor_disconnected(now, pid, container_id, may_return);
        }
    }

    pub(super) fn message_to_executor(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        data: bytes::Bytes,
        out: &mut Vec<Output>,
    ) {
        // Other frameworks may send the same bytes to their own executors, which must still get them.
        if let Some(TaskOrder::Release(release)) = TaskOrder::from_message(&data)
            && validate::framework_id(framework_id).is_ok()
            && validate::executor_id(executor_id).is_ok()
        {
            let framework_id = framework_id.clone();
            out.push(Output::ReleaseSandbox { framework_id, executor_id: executor_id.clone(), release });
        }
        let executor = self.workloads.executor(framework_id, executor_id);
        match executor.map(|executor| executor.state.clone()) {
            Some(ExecutorState::Running(to)) => {
                self.counters.valid_framework_messages += 1;
                out.push(Output::ToExecutor { to, event: ExecutorEvent::Message(data) });
            }
            _ => {
                tracing::debug!(%framework_id, %executor_id, "message dropped: the executor is not running");
                self.counters.invalid_framework_messages += 1;
            }
        }
    }

    /// Updates the resource limits of an executor's container if they have changed. During a launch, this is
    /// postponed until the container is running. For a command executor, only the sizes of volumes can change.
    pub(super) fn update_container_resources(&mut self, container_id: &ContainerId, out: &mut Vec<Output>) {
        let Some(executor) = self.workloads.executor_in(container_id) else { return };
        if executor.os_pid.is_none() {
            return;
        }
        let resources = self.with_grown_volumes(if executor.command_executor {
            executor.volumes.clone()
        } else {
            executor.task_resources.total().clone()
                + executor.info.resources.clone()
                + executor.borrowed.clone()
        });
        if executor.command_executor && resources == executor.volumes {
            return;
        }
        if let Some(executor) = self.workloads.executor_mut(container_id)
            && executor.container_resources != resources
        {
            executor.container_resources = resources.clone();
            out.push(Output::UpdateContainer { container_id: container_id.clone(), resources });
        }
    }

    /// Updates the resource limits of an executor's container after one of its tasks has terminated.
    pub(super) fn update_container_of_task(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        out: &mut Vec<Output>,
    ) {
        let Some(framework) = self.frameworks().get(framework_id) else { return };
        let executor =
            framework.tasks.get(task_id).and_then(|task| framework.executors.get(&task.executor_id));
        if let Some(container_id) = executor.map(|executor| executor.container_id.clone()) {
            self.update_container_resources(&container_id, out);
        }
    }
}

fn describe_exit(status: Option<i32>) -> String {
    match status {
        Some(status @ 128..) => format!("Executor was killed by signal {}", status - 128),
        Some(status) => format!("Executor exited with status {status}"),
        None => "Executor exited with an unknown status, because the agent has restarted".to_owned(),
    }
}
