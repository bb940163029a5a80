//! Shutdown of the agent, requested by the operator, by the master, or by `--recover=cleanup`.
//!
//! All executors are shut down first. The agent terminates when the last container has exited, or after a timeout. Its
//! records are removed, so that the next process starts as a new agent.

use std::time::Duration;

use libactor::Time;
use protocol::ContainerId;
use protocol::messages::AgentCall;

use super::Output;
use super::limits::SHUTDOWN_SLACK;
use super::parts::{Shutdown, Timer};
use super::state::Agent;

impl Agent {
    /// The operator requests a shutdown. A second request destroys all containers at once.
    pub(super) fn operator_shutdown(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.shutdown.is_some() && self.recovery.is_none() {
            let containers = self.workloads.containers().keys().cloned();
            out.extend(containers.map(|container_id| Output::DestroyContainer { container_id }));
            return;
        }
        let message = "shutdown requested by the operator".to_string();
        self.start_shutdown(
            now,
            Shutdown { message, failed: false, unregister: true, await_acknowledgements: false },
            out,
        );
    }

    pub(super) fn master_shutdown(&mut self, now: Time, message: String, out: &mut Vec<Output>) {
        tracing::warn!(%message, "the master requested a shutdown");
        let message = format!("shutdown requested by the master: {message}");
        self.start_shutdown(
            now,
            Shutdown { message, failed: true, unregister: false, await_acknowledgements: false },
            out,
        );
    }

    pub(super) fn start_shutdown(&mut self, now: Time, shutdown: Shutdown, out: &mut Vec<Output>) {
        if self.shutdown.is_some() {
            return;
        }
        self.shutdown = Some(shutdown);
        if self.recovery.is_none() {
            self.shutdown_all_executors(now, out);
        }
    }

    /// Shuts down all executors and starts the timeout of the agent's shutdown.
    pub(super) fn shutdown_all_executors(&mut self, now: Time, out: &mut Vec<Output>) {
        let containers: Vec<ContainerId> = self.workloads.containers().keys().cloned().collect();
        for container_id in &containers {
            self.shutdown_container(now, container_id, out);
        }
        self.timers.set(Timer::Shutdown, now + self.longest_grace_period() + SHUTDOWN_SLACK);
        self.finish_shutdown_if_idle(out);
    }

    pub(super) fn longest_grace_period(&self) -> Duration {
        let longest =
            self.workloads.executors().filter_map(|executor| executor.info.shutdown_grace_period).max();
        longest.unwrap_or_default().max(self.config.executor_shutdown_grace_period)
    }

    /// Ends a shutdown when no container is left, and all updates are acknowledged if that is required. An agent that
    /// unregisters must be registered, because the master accepts the request only then, and would otherwise report its
    /// tasks as unreachable.
    pub(super) fn finish_shutdown_if_idle(&mut self, out: &mut Vec<Output>) {
        if !self.workloads.containers().is_empty() || self.recovery.is_some() {
            return;
        }
        let Some(shutdown) = self.shutdown.clone() else { return };
        let unregistered = shutdown.unregister && !self.registration.is_registered();
        let unacknowledged = shutdown.await_acknowledgements && !self.update_streams.all().is_empty();
        let waits = self.id.is_some() && (unregistered || unacknowledged);
        if waits && self.timers.is_set(&Timer::Shutdown) {
            return;
        }
        self.terminate(shutdown, out);
    }

    /// Ends a shutdown that takes too long, because a container cannot be killed or the master does not respond.
    pub(super) fn shutdown_timed_out(&mut self, out: &mut Vec<Output>) {
        let Some(mut shutdown) = self.shutdown.clone() else { return };
        let containers = self.workloads.containers().len();
        let updates = self.pending_updates();
        if containers > 0 {
            shutdown.message = format!("{}; {containers} containers did not exit", shutdown.message);
            shutdown.failed = true;
        } else if updates > 0 {
            shutdown.message =
                format!("{}; {updates} status updates were not acknowledged", shutdown.message);
        }
        self.terminate(shutdown, out);
    }

    /// Terminates the agent and removes all of its records: the next process starts as a new agent.
    fn terminate(&mut self, shutdown: Shutdown, out: &mut Vec<Output>) {
        self.timers.cancel(&Timer::Shutdown);
        if shutdown.unregister && self.id.is_some() {
            self.registration.send(AgentCall::Unregister, out);
        }
        self.remove_all_records();
        self.terminated = true;
        out.push(Output::Terminate { message: shutdown.message, failed: shutdown.failed });
    }
}
