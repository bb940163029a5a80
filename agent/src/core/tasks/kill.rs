//! Kills of tasks, and their escalation.

use libactor::Time;
use protocol::messages::ExecutorEvent;
use protocol::task::StatusCause;
use protocol::{ContainerId, FrameworkId, KillPolicy, Reason, TaskId, TaskSpec, TaskState};

use crate::core::Output;
use crate::core::parts::{ExecutorState, Timer};
use crate::core::state::Agent;
use crate::core::termination::TaskTermination;

impl Agent {
    pub(in crate::core) fn kill_task(
        &mut self,
        now: Time,
        framework_id: FrameworkId,
        task_id: TaskId,
        kill_policy: Option<KillPolicy>,
        out: &mut Vec<Output>,
    ) {
        let task = self.workloads.task(&framework_id, &task_id);
        let Some(task) = task else {
            let registered = self.id.is_some();
            if registered && !self.knows_task(&framework_id, &task_id) {
                let message = "Cannot find executor: the task is unknown to the agent";
                self.report_unknown_task(
                    now,
                    framework_id,
                    task_id,
                    Reason::ExecutorTerminated,
                    message,
                    out,
                );
            }
            return;
        };
        if task.state.is_terminal() {
            return;
        }
        let executor_id = task.executor_id.clone();
        let is_interruption = kill_policy.is_some_and(|policy| policy.is_interruption);
        let kill_policy = self.drain.kill_policy(task.kill_policy, kill_policy);
        let framework = self.workloads.framework_mut(&framework_id).expect("the framework has the task");
        let Some(executor) = framework.executors.get_mut(&executor_id) else { return };
        // An interruption does not undo a final kill. Only the tasks of a built-in executor share their fate.
        let is_final = executor.is_built_in() && executor.is_interrupted == Some(false);
        executor.is_interrupted = Some(is_interruption && !is_final);
        if let Some(queued) = executor.dequeue(&task_id) {
            // Without queued tasks, an executor that has not subscribed has nothing to do: none was delivered to it.
            let idle = executor.queued.is_empty() && executor.state == ExecutorState::Registering;
            let container_id = executor.container_id.clone();
            self.report_killed_before_delivery(now, &framework_id, &queued, out);
            if idle {
                self.shutdown_container(now, &container_id, out);
            }
            return;
        }
        match &executor.state {
            ExecutorState::Running(to) => {
                // The connection may break before the kill arrives. In that case, the executor subscribes again.
                // A delayed subscription does not list a new task, which would then count as killed before its delivery.
                if !executor.delivered.iter().any(|delivered| delivered.contains(&task_id)) {
                    executor.pending_kills.insert(task_id.clone(), kill_policy);
                }
                let event = ExecutorEvent::Kill { task_id, kill_policy };
                out.push(Output::ToExecutor { to: to.clone(), event });
                let container_id = executor.container_id.clone();
                self.set_kill_deadline(now, &container_id, kill_policy);
            }
            ExecutorState::Disconnected => {
                tracing::info!(%task_id, "executor disconnected; the kill will be sent when it reconnects");
                executor.pending_kills.insert(task_id, kill_policy);
            }
            ExecutorState::Registering | ExecutorState::Terminating(_) => {
                tracing::info!(%task_id, "kill ignored: the executor is already terminating");
            }
        }
    }

    /// Reports whether the last kill of a task was an interruption. After a restart, only its updates show that.
    pub(in crate::core) fn is_interrupted(&self, framework_id: &FrameworkId, task_id: &TaskId) -> bool {
        let Some(task) = self.workloads.task(framework_id, task_id) else { return false };
        let was_reported = task.statuses.iter().any(|status| status.cause == Some(StatusCause::Interruption));
        let executor = self.workloads.executor(framework_id, &task.executor_id);
        executor.and_then(|executor| executor.is_interrupted).unwrap_or(was_reported)
    }

    /// Limits the time that a command executor has for a kill. Its task has the same user, and can stop or replace it.
    pub(in crate::core) fn set_kill_deadline(
        &mut self,
        now: Time,
        container_id: &ContainerId,
        policy: Option<KillPolicy>,
    ) {
        let own = self.workloads.command_task(container_id).and_then(|task| task.kill_policy);
        let Some(executor) = self.workloads.executor_mut(container_id).filter(|one| one.command_executor)
        else {
            return;
        };
        let grace = policy.and_then(|policy| policy.grace_period).unwrap_or(own.unwrap_or_default().grace());
        let deadline = now + grace + self.config.executor_shutdown_grace_period;
        if executor.kill_deadline.is_none_or(|earlier| deadline < earlier) {
            executor.kill_deadline = Some(deadline);
            self.timers.set(Timer::EnforceKill(container_id.clone()), deadline);
        }
    }

    /// Destroys the container of a command executor that has not ended its killed task in time.
    pub(in crate::core) fn enforce_kill(&mut self, container_id: ContainerId, out: &mut Vec<Output>) {
        let Some(executor) = self.workloads.executor_mut(&container_id) else { return };
        // Another timer ends such an executor.
        if matches!(executor.state, ExecutorState::Terminating(_)) {
            return;
        }
        tracing::warn!(%container_id, "executor did not kill its task in time; destroying its container");
        let message = "The executor did not kill the task in time, so the agent has destroyed its container";
        self.destroy_executor(container_id, Reason::ExecutorTerminated, message.to_owned(), out);
    }

    /// Reports tasks as killed that were never delivered to their executor.
    pub(in crate::core) fn report_killed_before_delivery(
        &mut self,
        now: Time,
        framework_id: &FrameworkId,
        work: &TaskSpec,
        out: &mut Vec<Output>,
    ) {
        let message = if work.is_group() {
            "A task within the task group was killed before delivery to the executor"
        } else {
            "Killed before delivery to the executor"
        };
        let reason =
            if self.drain.is_active() { Reason::AgentDraining } else { Reason::TaskKilledDuringLaunch };
        for task in work.containers() {
            let termination = TaskTermination::new(TaskState::Killed, reason, message);
            self.report_termination(now, framework_id, &task.task_id, termination, out);
        }
    }
}
