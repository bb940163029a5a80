//! How agents leave.
//!
//! | reason | state of its tasks for partition-aware frameworks | return |
//! |---|---|---|
//! | it does not respond | TASK_UNREACHABLE | with its tasks |
//! | it unregistered, another agent uses its address, or its machine goes down | TASK_GONE | only as a new agent |
//! | an operator marked it gone | TASK_GONE_BY_OPERATOR | none: it is told to shut down |

use protocol::messages::{AgentEvent, Event};
use protocol::{AgentId, OperationState, Reason, TaskState, UnixTime};

use super::table::Departure;
use crate::core::requests::RequestKind;
use crate::core::tasks::Loss;
use crate::core::turn::Turn;
use crate::core::{Change, Master, RejectionKind, RequestId, Response, Ticket, Timer};
use registry::{Operation, Outcome, Previous};

/// Reason sent to a gone agent, to its frameworks and to operators. Source: Mesos.
pub(super) const MARKED_GONE: &str = "Agent has been marked gone";

const UNREGISTERED: &str = "the agent unregistered";

impl Master {
    pub(super) fn unregister_agent(&mut self, turn: &mut Turn<'_>, id: &AgentId) {
        self.counters.count("messages_unregister_slave");
        self.start_leaving(turn, id, Departure::Removed(UNREGISTERED));
    }

    /// Stops using a registered agent and has the registry record that it leaves. Returns the ticket of the
    /// operation, unless the agent was leaving already.
    pub(super) fn start_leaving(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        departure: Departure,
    ) -> Option<Ticket> {
        if !self.agents.start_leaving(id, departure) {
            return None;
        }
        self.cancel_removal(id);
        turn.changed(Change::AgentUpdated(id.clone()));
        self.allocator.set_agent_active(id, false);
        self.rescind_offers_of_agent(turn, id);
        self.timers.cancel(&Timer::Ping(id.clone()));
        self.timers.cancel(&Timer::Reregister(id.clone()));
        let agent_id = id.clone();
        let since = turn.unix_time();
        Some(turn.propose(match departure {
            Departure::Unreachable => Operation::MarkAgentUnreachable { agent_id, since },
            Departure::Removed(_) => Operation::RemoveAgent { agent_id },
            Departure::Gone => Operation::MarkAgentGone { agent_id, since },
        }))
    }

    /// The registry has recorded that an agent does not respond.
    pub(in crate::core) fn agent_unreachable(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        since: UnixTime,
        outcome: Outcome,
    ) {
        let departure = self.agents.departure(id);
        self.agents.finish_departure(id, |departure| *departure == Departure::Unreachable);
        if outcome.previous == Previous::Absent {
            return; // An earlier operation has removed the agent.
        }
        let hostname = match self.agents.get(id) {
            Some(agent) if departure == Some(Departure::Unreachable) => {
                self.counters.count("slave_removals/reason_unhealthy");
                Some(agent.info.hostname.clone())
            }
            // The agent has returned, or leaves for good: an operation that says so follows.
            Some(_) => return self.agents.supersede(id),
            None => None,
        };
        self.counters.count("slave_unreachable_completed");
        if hostname.is_none() {
            // A recovered agent that did not return.
            self.counters.count("recovery_slave_removals");
            let event = Event::Failure { agent_id: id.clone(), executor_id: None, status: None };
            self.send_to_all_frameworks(turn, &event);
        }
        turn.changed(Change::AgentMoved(id.clone()));
        if let Some(dropped) = outcome.dropped {
            turn.changed(Change::AgentMoved(dropped));
        }
        let loss = Loss {
            state: TaskState::Unreachable,
            reason: Reason::AgentRemoved,
            message: &hostname.map(|hostname| format!("Agent {hostname} unreachable")).unwrap_or_default(),
            unreachable_since: Some(since),
        };
        self.remove_registered_agent(turn, id, &loss);
        self.check_drain_later(id);
    }

    /// The registry has removed an agent.
    pub(in crate::core) fn agent_removed(&mut self, turn: &mut Turn<'_>, id: &AgentId) {
        let departure = self.agents.finish_departure(id, |of| matches!(of, Departure::Removed(_)));
        self.agents.remove(id);
        turn.changed(Change::AgentMoved(id.clone()));
        let reason = match departure {
            Some(Departure::Removed(reason)) => reason,
            _ => "removed",
        };
        self.counters.count(match reason {
            UNREGISTERED => "slave_removals/reason_unregistered",
            _ => "slave_removals/reason_registered",
        });
        let hostname = self.agents.get(id).map(|agent| agent.info.hostname.clone()).unwrap_or_default();
        let loss = Loss {
            state: TaskState::Gone,
            reason: Reason::AgentRemoved,
            message: &format!("Agent {hostname} removed: {reason}"),
            unreachable_since: None,
        };
        self.remove_registered_agent(turn, id, &loss);
    }

    /// Handles an operator's request to mark an agent gone. Source of the sentences: Mesos.
    pub(in crate::core) fn mark_agent_gone(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        id: &AgentId,
    ) {
        let transition = match self.agents.departure(id) {
            Some(Departure::Gone) => Some("already being transitioned to gone"),
            Some(Departure::Removed(_)) => Some("being transitioned to removed"),
            Some(Departure::Unreachable) => Some("being transitioned to unreachable"),
            None => None,
        };
        let response = if self.registry.gone.contains_key(id) {
            Response::Done
        } else if let Some(transition) = transition {
            Response::Rejected(RejectionKind::Unavailable, format!("Agent '{id}' is {transition}"))
        } else if !self.agents.is_known(&self.registry, id) {
            Response::Rejected(RejectionKind::Unknown, format!("Agent '{id}' not found"))
        } else if let Err(too_many) = self.requests.check_limit(RequestKind::MarkAgentGone) {
            too_many
        } else {
            if let Some(ticket) = self.start_marking_gone(turn, id) {
                self.requests.insert(ticket, RequestKind::MarkAgentGone, request_id);
            }
            return;
        };
        turn.respond(request_id, response);
    }

    /// Has the registry record that an agent is gone. Returns the ticket of the operation, unless the agent
    /// is leaving already.
    pub(super) fn start_marking_gone(&mut self, turn: &mut Turn<'_>, id: &AgentId) -> Option<Ticket> {
        if self.agents.departure(id).is_some() {
            return None;
        }
        self.timers.cancel(&Timer::Return(id.clone()));
        self.cancel_removal(id);
        if self.agents.get(id).is_some() {
            return self.start_leaving(turn, id, Departure::Gone);
        }
        self.agents.start_departure(id, Departure::Gone);
        let since = turn.unix_time();
        Some(turn.propose(Operation::MarkAgentGone { agent_id: id.clone(), since }))
    }

    /// The registry has recorded that an agent is gone.
    pub(in crate::core) fn agent_gone(&mut self, turn: &mut Turn<'_>, id: &AgentId, outcome: Outcome) {
        let loss = Loss {
            state: TaskState::GoneByOperator,
            reason: Reason::AgentRemovedByOperator,
            message: MARKED_GONE,
            unreachable_since: None,
        };
        tracing::info!(agent_id = %id, "agent marked gone by operator");
        self.agents.finish_departure(id, |departure| *departure == Departure::Gone);
        turn.changed(Change::AgentMoved(id.clone()));
        if let Some(dropped) = outcome.dropped {
            turn.changed(Change::AgentMoved(dropped));
        }
        self.timers.cancel(&Timer::Return(id.clone()));
        if matches!(outcome.previous, Previous::Unreachable(_)) && self.agents.get(id).is_none() {
            self.lose_unreachable_tasks(turn, id, &loss);
        }
        // The agent may have returned while the registry recorded this.
        if self.agents.get(id).is_some_and(|agent| !agent.leaving) {
            self.allocator.set_agent_active(id, false);
            self.rescind_offers_of_agent(turn, id);
        }
        self.send_to_agent(turn, id, AgentEvent::Shutdown { message: MARKED_GONE.to_owned() });
        self.remove_registered_agent(turn, id, &loss);
    }

    /// Removes an agent from the registered ones, declares lost what ran there, and informs all frameworks.
    fn remove_registered_agent(&mut self, turn: &mut Turn<'_>, id: &AgentId, loss: &Loss<'_>) {
        let Some(agent) = self.agents.get(id) else { return };
        tracing::info!(agent_id = %id, reason = loss.message, "agent removed");
        self.counters.count("slave_removals");
        let tasks: Vec<_> = agent.tasks.iter().cloned().collect();
        let executors: Vec<_> = agent.executors.keys().cloned().collect();
        for (framework_id, task_id) in tasks {
            self.lose_task(turn, &framework_id, &task_id, loss);
        }
        for (framework_id, executor_id) in executors {
            self.remove_executor(turn, id, &framework_id, &executor_id);
        }
        if let Some(agent) = self.agents.get_mut(id) {
            let operations = std::mem::take(&mut agent.operations);
            let state = match loss.state {
                TaskState::Unreachable => OperationState::Unreachable,
                TaskState::GoneByOperator => OperationState::GoneByOperator,
                _ => OperationState::Unknown,
            };
            self.operations_lost(turn, id, operations, state, loss.message);
        }
        if let Some(pid) = self.agents.unregister(id) {
            turn.unlink(pid);
        }
        self.timers.cancel(&Timer::Ping(id.clone()));
        self.timers.cancel(&Timer::Reregister(id.clone()));
        self.allocator.remove_agent(id);
        turn.changed(Change::AgentRemoved(id.clone()));
        let event = Event::Failure { agent_id: id.clone(), executor_id: None, status: None };
        self.send_to_all_frameworks(turn, &event);
    }

    fn send_to_all_frameworks(&mut self, turn: &mut Turn<'_>, event: &Event) {
        for framework in self.frameworks.all_mut() {
            framework.send(turn, event.clone());
        }
    }
}
