//! Shutdown of executors, with a grace period before their containers are destroyed.

use libactor::Time;
use protocol::messages::ExecutorEvent;
use protocol::{ContainerId, ExecutorId, FrameworkId, Reason};

use crate::core::Output;
use crate::core::parts::{ExecutorState, Timer};
use crate::core::state::Agent;

impl Agent {
    pub(in crate::core) fn shutdown_executor(
        &mut self,
        now: Time,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        out: &mut Vec<Output>,
    ) {
        let existing = self.workloads.executor(framework_id, executor_id);
        match existing.map(|executor| executor.container_id.clone()) {
            Some(container_id) => self.shutdown_container(now, &container_id, out),
            None => {
                tracing::info!(%framework_id, %executor_id, "shutdown ignored: the agent has no such executor")
            }
        }
    }

    /// The master has removed a framework: shuts its executors down; updates of its tasks are no longer sent.
    pub(in crate::core) fn shutdown_framework(
        &mut self,
        now: Time,
        framework_id: &FrameworkId,
        out: &mut Vec<Output>,
    ) {
        self.update_streams.remove_framework(framework_id, &mut self.timers, &mut self.checkpoint);
        let Some(framework) = self.workloads.framework_mut(framework_id) else { return };
        framework.removed = true;
        let containers: Vec<ContainerId> =
            framework.executors.values().map(|executor| executor.container_id.clone()).collect();
        let terminal = framework.tasks.values().filter(|task| task.state.is_terminal());
        for task_id in terminal.map(|task| task.task_id.clone()).collect::<Vec<_>>() {
            self.remove_task(framework_id, &task_id, out);
        }
        self.persist_task_states(framework_id);
        for container_id in containers {
            self.shutdown_container(now, &container_id, out);
        }
        self.workloads.remove_framework_if_idle(framework_id, &mut self.checkpoint, out);
    }

    /// Asks an executor to shut down, and destroys its container after the grace period; at once if it has not
    /// subscribed.
    pub(in crate::core) fn shutdown_container(
        &mut self,
        now: Time,
        container_id: &ContainerId,
        out: &mut Vec<Output>,
    ) {
        let default_grace = self.config.executor_shutdown_grace_period;
        let Some(executor) = self.workloads.executor_mut(container_id) else { return };
        let grace = executor.info.shutdown_grace_period.unwrap_or(default_grace);
        match executor.state.clone() {
            ExecutorState::Registering => {
                executor.state = ExecutorState::Terminating(None);
                self.timers.cancel(&Timer::ExecutorRegistration(container_id.clone()));
                out.push(Output::DestroyContainer { container_id: container_id.clone() });
            }
            ExecutorState::Running(to) => {
                executor.state = ExecutorState::Terminating(Some(to.clone()));
                out.push(Output::ToExecutor { to, event: ExecutorEvent::Shutdown });
                self.timers.set(Timer::DestroyContainer(container_id.clone()), now + grace);
            }
            // If the executor reconnects within the grace period, it gets the event then.
            ExecutorState::Disconnected => {
                executor.state = ExecutorState::Terminating(None);
                self.timers.cancel(&Timer::ExecutorReregistration(container_id.clone()));
                self.timers.set(Timer::DestroyContainer(container_id.clone()), now + grace);
            }
            ExecutorState::Terminating(_) => {}
        }
    }

    /// Destroys the container of an executor without a grace period. Its tasks get this reason and message when it has exited.
    pub(in crate::core) fn destroy_executor(
        &mut self,
        container_id: ContainerId,
        reason: Reason,
        message: String,
        out: &mut Vec<Output>,
    ) {
        let Some(executor) = self.workloads.executor_mut(&container_id) else { return };
        executor.termination_reason = Some((reason, message));
        executor.state = ExecutorState::Terminating(executor.state.pid().cloned());
        self.timers.cancel(&Timer::ExecutorRegistration(container_id.clone()));
        self.timers.cancel(&Timer::ExecutorReregistration(container_id.clone()));
        out.push(Output::DestroyContainer { container_id });
    }

    /// Once the single task of a command executor is terminal, the executor exits by itself; if it does not, its
    /// container is destroyed after the grace period.
    pub(in crate::core) fn terminate_finished_command_executor(
        &mut self,
        now: Time,
        container_id: &ContainerId,
    ) {
        let grace = self.config.executor_shutdown_grace_period;
        let task = self.workloads.command_task(container_id);
        let has_ended = task.is_none_or(|task| task.state.is_terminal())
            || self.update_streams.held_end(container_id).is_some();
        let Some(executor) = self.workloads.executor_mut(container_id) else { return };
        let finished = executor.command_executor && has_ended;
        if finished && matches!(executor.state, ExecutorState::Running(_) | ExecutorState::Disconnected) {
            executor.state = ExecutorState::Terminating(executor.state.pid().cloned());
            self.timers.cancel(&Timer::ExecutorReregistration(container_id.clone()));
            self.timers.set(Timer::DestroyContainer(container_id.clone()), now + grace);
        }
    }
}
