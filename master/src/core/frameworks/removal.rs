//! Disconnection, failover timeout, and removal of frameworks.

use std::time::Duration;

use libactor::Pid;
use protocol::messages::{AgentEvent, Event, FRAMEWORK_REMOVED};
use protocol::notation::Span;
use protocol::{AgentId, FrameworkId};

use crate::core::limits::UNRESPONSIVE_SCHEDULER_TIMEOUT;
use crate::core::requests::RequestKind;
use crate::core::turn::Turn;
use crate::core::{Change, Master, PeerState, RejectionKind, RequestId, Response, Ticket, Timer};

impl Master {
    /// Handles the end of the link to a scheduler. Its framework receives no offers, and its tasks continue
    /// until the failover timeout. If the scheduler only does not respond, it has at least
    /// [`UNRESPONSIVE_SCHEDULER_TIMEOUT`] to return.
    pub(in crate::core) fn scheduler_disconnected(
        &mut self,
        turn: &mut Turn<'_>,
        pid: &Pid,
        state: PeerState,
    ) {
        let Some(id) = self.frameworks.disconnect(pid) else { return };
        // The scheduler may have been waiting to replace one that is disconnected already.
        self.start_failover_timer(&id);
        let expected = self.frameworks.expects_scheduler(&id);
        let Some(framework) = self.frameworks.get_mut(&id) else { return };
        if framework.pid.as_ref() != Some(pid) {
            return;
        }
        framework.pid = None;
        framework.disconnected_at = Some(turn.now);
        let timeout = match state {
            PeerState::Exited => framework.info.failover_timeout,
            PeerState::Unresponsive => framework.info.failover_timeout.max(UNRESPONSIVE_SCHEDULER_TIMEOUT),
        };
        framework.remove_at = Some(turn.now + timeout);
        tracing::info!(framework_id = %id, ?state, failover_timeout = %Span(timeout), "framework disconnected");
        let demand = framework.demand();
        self.allocator.update_framework(&id, demand);
        self.timers.cancel(&Timer::Heartbeat(id.clone()));
        self.return_offers_of_framework(turn, &id, false);
        if expected {
            // Another scheduler takes its place as soon as the registry has committed that.
            turn.changed(Change::FrameworkState(id));
        } else if timeout == Duration::ZERO {
            self.remove_framework(turn, &id);
        } else {
            self.record_disconnection(turn, &id, turn.now);
            turn.changed(Change::FrameworkState(id.clone()));
            self.start_failover_timer(&id);
            self.limit_idle_frameworks(turn, &id);
        }
    }

    /// Starts the failover timer of a framework that is disconnected, unless a scheduler is about to be
    /// subscribed.
    pub(super) fn start_failover_timer(&mut self, id: &FrameworkId) {
        if let Some(framework) = self.frameworks.get(id)
            && framework.pid.is_none()
            && !self.frameworks.expects_scheduler(id)
            && let Some(remove_at) = framework.remove_at
        {
            self.timers.set(Timer::Failover(id.clone()), remove_at);
        }
    }

    /// Handles the call of a framework that has finished.
    pub(in crate::core) fn teardown(&mut self, turn: &mut Turn<'_>, id: &FrameworkId) {
        self.counters.count("messages_unregister_framework");
        self.remove_framework(turn, id);
    }

    /// Handles an operator's request to remove a framework. Source of the sentences: Mesos.
    pub(in crate::core) fn teardown_by_operator(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        id: &FrameworkId,
    ) {
        if !self.frameworks.contains(id) {
            let reason = "No framework found with specified ID".to_owned();
            return turn.respond(request_id, Response::Rejected(RejectionKind::Invalid, reason));
        }
        if let Err(too_many) = self.requests.check_limit(RequestKind::TeardownFramework) {
            return turn.respond(request_id, too_many);
        }
        // A scheduler on a stream sees the stream end. An actor would notice nothing.
        if let Some(framework) = self.frameworks.get_mut(id)
            && framework.pid.as_ref().is_some_and(|pid| pid.stream_id().is_none())
        {
            framework.send(turn, Event::Error(FRAMEWORK_REMOVED.to_owned()));
        }
        if let Some(ticket) = self.remove_framework(turn, id) {
            self.requests.insert(ticket, RequestKind::TeardownFramework, request_id);
        }
    }

    /// Removes a framework: its tasks are killed, and its ID cannot subscribe again. Returns the ticket of
    /// the operation that records it, unless the framework is unknown.
    pub(in crate::core) fn remove_framework(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
    ) -> Option<Ticket> {
        self.return_offers_of_framework(turn, id, false);
        let was_pending = self.cancel_pending(turn, id);
        let removed = self.frameworks.take(id);
        let ticket = (was_pending || removed.is_some()).then(|| self.record_removal(turn, id));
        let Some((mut framework, pid)) = removed else { return ticket };
        let tasks = framework.tasks.len();
        tracing::info!(framework_id = %id, tasks, "framework removed");
        self.timers.cancel(&Timer::Failover(id.clone()));
        self.timers.cancel(&Timer::Heartbeat(id.clone()));
        if let Some(pid) = pid {
            turn.unlink(pid);
        }
        framework.unregistered_at = Some(turn.now);
        self.allocator.remove_framework(id);
        self.allocate_released(turn.now);
        let affected = self.kill_all_tasks(turn, &mut framework);
        let mut changed = Vec::new();
        for agent in self.agents.registered_mut() {
            let had_executors = agent.remove_framework(id);
            if had_executors {
                turn.changed(Change::Executor(id.clone(), agent.id.clone()));
                turn.changed(Change::AgentUpdated(agent.id.clone()));
            }
            if had_executors || affected.contains(&agent.id) {
                changed.push(agent.id.clone());
            }
        }
        for agent_id in &changed {
            self.check_drain_later(agent_id);
            self.shut_down_framework(turn, agent_id, id);
        }
        turn.changed(Change::FrameworkRemoved(framework.info.clone()));
        if let Some(dropped) = self.frameworks.complete(framework) {
            turn.changed(Change::FrameworkForgotten(dropped));
        }
        ticket
    }

    /// Has an agent shut down a removed framework, as soon as the registry has recorded the removal. Until then this
    /// master may be deposed, and the framework continue with the next one.
    pub(in crate::core) fn shut_down_framework(
        &mut self,
        turn: &mut Turn<'_>,
        agent_id: &AgentId,
        id: &FrameworkId,
    ) {
        if let Some(agents) = self.frameworks.agents_to_notify(id) {
            agents.insert(agent_id.clone());
        } else {
            self.send_to_agent(turn, agent_id, AgentEvent::ShutdownFramework { framework_id: id.clone() });
        }
    }

    /// The registry has recorded the removal of a framework.
    pub(in crate::core) fn framework_removed(&mut self, turn: &mut Turn<'_>, id: &FrameworkId) {
        for agent_id in self.frameworks.finish_removal(id) {
            self.shut_down_framework(turn, &agent_id, id);
        }
    }
}
