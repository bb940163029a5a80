//! The connection to the agent, and the agent's events.

use std::time::Duration;

use libactor::{Pid, Time};
use protocol::messages::{ExecutorCallKind, ExecutorEvent};
use protocol::{TaskId, TaskInfo, Uuid};

use super::{Callback, Connection, Output, Phase, Session};
use crate::limits::{MIN_BACKOFF, SUBSCRIBE_TIMEOUT, UPDATE_RESEND_DELAY};

impl Session {
    pub(super) fn start(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.connection == Connection::NotStarted {
            self.subscribe(now, out);
        }
    }

    fn subscribe(&mut self, now: Time, out: &mut Vec<Output>) {
        let timeout = SUBSCRIBE_TIMEOUT.min(self.config.backoff_max);
        self.connection = Connection::Subscribing { until: now + timeout };
        out.push(Output::Link { pid: self.config.agent.clone() });
        let tasks = self.tasks.values().cloned().collect();
        let updates = self.updates.iter().cloned().collect();
        self.last_subscribed_update = self.updates.back().and_then(|update| update.status.uuid);
        self.send(ExecutorCallKind::Subscribe { tasks, updates }, out);
    }

    /// Handles the end of the link to the agent. With `wait`, the executor subscribes again when the agent responds.
    pub(super) fn exited(&mut self, now: Time, pid: &Pid, wait: bool, out: &mut Vec<Output>) {
        if *pid != self.config.agent || matches!(self.connection, Connection::NotStarted | Connection::Lost) {
            return;
        }
        if !wait {
            tracing::warn!(agent = %pid, "agent exited: shutting down the executor");
            self.connection = Connection::Lost;
            self.shut_down(out);
            return self.terminate_if_drained(out);
        }
        self.stop_drain_timeout();
        let was_subscribed = self.connection == Connection::Subscribed;
        self.back_off(now);
        if was_subscribed {
            tracing::warn!(agent = %pid, "lost the connection to the agent: waiting for it to return");
            if matches!(self.phase, Phase::Running | Phase::ShuttingDown) {
                self.push(Callback::Disconnected, out);
            }
        }
        if self.recovery_deadline.is_none() {
            self.recovery_deadline = Some(now + self.config.recovery_timeout);
        }
        self.terminate_if_drained(out);
    }

    /// Delays the next subscription by a random time between half of the exponential backoff and all of it.
    fn back_off(&mut self, now: Time) {
        let backoff =
            MIN_BACKOFF.saturating_mul(1 << self.failed_attempts.min(20)).min(self.config.backoff_max);
        let nanos = u64::try_from(backoff.as_nanos()).unwrap_or(u64::MAX).max(1);
        self.failed_attempts = self.failed_attempts.saturating_add(1);
        let delay = Duration::from_nanos(nanos - self.random.below(nanos / 2 + 1));
        self.connection = Connection::BackingOff { until: now + delay };
    }

    pub(super) fn tick_connection(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.recovery_deadline.is_some_and(|until| until <= now) {
            tracing::warn!("agent did not restart in time: shutting down the executor");
            self.recovery_deadline = None;
            self.connection = Connection::Lost;
            out.push(Output::Unlink { pid: self.config.agent.clone() });
            self.shut_down(out);
            return self.terminate_if_drained(out);
        }
        match self.connection {
            Connection::Subscribing { until } | Connection::BackingOff { until } if until <= now => {
                self.subscribe(now, out);
            }
            _ => {}
        }
        if self.resend_at.is_some_and(|at| at <= now) {
            self.resend_at = None;
            if self.connection == Connection::Subscribed {
                for update in self.updates.clone() {
                    self.send(ExecutorCallKind::Update(update.status), out);
                }
            }
        }
    }

    /// Schedules another transmission of all unacknowledged updates: the lost call may have been one of them.
    pub(super) fn not_sent(&mut self, now: Time) {
        if self.resend_at.is_none() {
            self.resend_at = Some(now + UPDATE_RESEND_DELAY);
        }
    }

    pub(super) fn event(&mut self, now: Time, from: &Pid, event: ExecutorEvent, out: &mut Vec<Output>) {
        if *from != self.config.agent && !self.follow_agent(from, &event, out) {
            return;
        }
        // `Registered` is the first callback, and none follows `Shutdown`.
        let takes_tasks = self.phase == Phase::Running && self.registered;
        let is_late_registration = self.phase == Phase::Running
            && !self.registered
            && matches!(self.connection, Connection::BackingOff { .. });
        match event {
            // An agent that was only suspended sends the tasks behind this late reply, and never repeats them.
            ExecutorEvent::Subscribed { executor, framework, agent_id, agent } if is_late_registration => {
                self.registered = true;
                self.push(Callback::Registered { executor, framework, agent_id, agent }, out);
                self.push(Callback::Disconnected, out);
            }
            ExecutorEvent::Subscribed { executor, framework, agent_id, agent } => {
                // The end of a link can overtake the reply of an agent that has exited. Without a link, the session
                // would not notice that exit, so it subscribes again.
                if !matches!(self.connection, Connection::Subscribing { .. }) {
                    return;
                }
                self.connection = Connection::Subscribed;
                self.recovery_deadline = None;
                self.failed_attempts = 0;
                self.start_drain_timeout(now);
                let callback = if std::mem::replace(&mut self.registered, true) {
                    Callback::Reregistered { agent_id, agent }
                } else {
                    Callback::Registered { executor, framework, agent_id, agent }
                };
                if self.phase == Phase::Running {
                    self.push(callback, out);
                }
                self.send_newer_updates(out);
            }
            ExecutorEvent::Launch(task) if takes_tasks => {
                let Some(new) = task.filter(|container| self.add_task(container)) else { return };
                if new.is_group() {
                    self.push(Callback::LaunchGroup(new.into_containers()), out);
                } else {
                    for container in new.into_containers() {
                        self.push(Callback::Launch(container), out);
                    }
                }
            }
            ExecutorEvent::Kill { task_id, kill_policy } if takes_tasks => {
                self.push(Callback::Kill { task_id, kill_policy }, out);
            }
            ExecutorEvent::Message(data) if takes_tasks => self.push(Callback::Message(data), out),
            ExecutorEvent::Launch(_)
            | ExecutorEvent::Kill { .. }
            | ExecutorEvent::Message(_)
            | ExecutorEvent::Heartbeat => {}
            ExecutorEvent::Acknowledged { task_id, uuid } => self.acknowledged(&task_id, uuid, out),
            ExecutorEvent::Shutdown => self.shut_down(out),
            ExecutorEvent::Error(message) => self.fail(message, out),
        }
    }

    /// Follows an agent that was restarted with another address, which it has from now on. Returns whether the sender is
    /// this agent: only the agent that got the subscription confirms it.
    fn follow_agent(&mut self, from: &Pid, event: &ExecutorEvent, out: &mut Vec<Output>) -> bool {
        let confirms = matches!(event, ExecutorEvent::Subscribed { .. })
            && matches!(self.connection, Connection::Subscribing { .. })
            && from.name() == self.config.agent.name();
        if confirms {
            tracing::info!(agent = %from, "the agent has another address now");
            out.push(Output::Unlink { pid: std::mem::replace(&mut self.config.agent, from.clone()) });
            out.push(Output::Link { pid: from.clone() });
        }
        confirms
    }

    /// Records a task, and returns whether it is new. The agent delivers a task again if the executor has not listed it
    /// when it subscribed; the first delivery may have been on its way at that time.
    fn add_task(&mut self, task: &TaskInfo) -> bool {
        if self.tasks.contains_key(&task.task_id) {
            tracing::debug!(task_id = %task.task_id, "ignoring a task that was launched before");
            return false;
        }
        let mut unacknowledged = task.clone();
        unacknowledged.remove_secret_values();
        self.tasks.insert(task.task_id.clone(), unacknowledged);
        true
    }

    /// Sends the updates that were made after the subscription was sent.
    fn send_newer_updates(&mut self, out: &mut Vec<Output>) {
        let last = self.updates.iter().position(|update| update.status.uuid == self.last_subscribed_update);
        let newer: Vec<_> = self.updates.iter().skip(last.map_or(0, |index| index + 1)).cloned().collect();
        for update in newer {
            self.send(ExecutorCallKind::Update(update.status), out);
        }
    }

    fn acknowledged(&mut self, task_id: &TaskId, uuid: Uuid, out: &mut Vec<Output>) {
        let before = self.updates.len();
        self.updates.retain(|update| update.status.uuid != Some(uuid) || update.status.task_id != *task_id);
        if self.updates.len() < before {
            self.tasks.remove(task_id);
        }
        self.terminate_if_drained(out);
    }
}
