//! Operator settings: agents that are deactivated or drain. The registry stores them, so they survive the
//! absence of an agent and a change of the leading master. Source of the sentences: Mesos 1.11,
//! `src/master/http.cpp`.

use protocol::AgentId;
use protocol::messages::AgentEvent;

use crate::core::requests::RequestKind;
use crate::core::turn::Turn;
use crate::core::{Change, Master, RejectionKind, RequestId, Response};
use registry::{Drain, Operation, OperatorSettings, Previous};

const UNKNOWN_AGENT: &str = "Unknown agent";

impl Master {
    /// Handles an operator's request to stop offering an agent.
    pub(in crate::core) fn deactivate_agent(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        id: AgentId,
    ) {
        let rejection = (!self.agents.is_known(&self.registry, &id)).then_some(UNKNOWN_AGENT);
        self.update_settings(turn, request_id, rejection, Operation::DeactivateAgent { agent_id: id });
    }

    /// Handles an operator's request to drain an agent.
    pub(in crate::core) fn drain_agent(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        id: AgentId,
        drain: Drain,
    ) {
        let rejection = (!self.agents.is_known(&self.registry, &id)).then_some(UNKNOWN_AGENT);
        self.update_settings(turn, request_id, rejection, Operation::DrainAgent { agent_id: id, drain });
    }

    /// Handles an operator's request to offer an agent again. This cancels a drain that still waits for moves. An
    /// agent that has been told to kill its tasks cannot be reactivated until it is drained. For an agent that is
    /// active already, the request returns its failed GPUs to service. The end of a drain must not do that, because scripts
    /// drain hosts for other reasons.
    pub(in crate::core) fn reactivate_agent(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        id: AgentId,
    ) {
        let is_degraded = self.agents.connected(&id).is_some_and(|agent| agent.is_degraded());
        if is_degraded && !self.registry.is_deactivated(&id) {
            self.send_to_agent(turn, &id, AgentEvent::RestoreGpus);
            return turn.respond(request_id, Response::Done);
        }
        let is_draining = self.registry.drain(&id).is_some_and(|drain| !drain.drained);
        let rejection = if is_draining && !self.can_cancel_drain(&id) {
            Some("Agent is still in the DRAINING state")
        } else if !self.registry.is_deactivated(&id) {
            Some("Agent is not deactivated")
        } else {
            None
        };
        let operation = Operation::ReactivateAgent { agent_id: id.clone() };
        let is_proposed = self.update_settings(turn, request_id, rejection, operation);
        if is_proposed
            && is_draining
            && let Some(agent) = self.agents.get_mut(&id)
        {
            agent.cancelling_drain = true;
        }
    }

    /// Proposes an operation, or rejects its request. Returns whether it is proposed.
    fn update_settings(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        rejection: Option<&str>,
        operation: Operation,
    ) -> bool {
        let allowed = match rejection {
            Some(reason) => Err(Response::Rejected(RejectionKind::Invalid, reason.to_owned())),
            None => self.requests.check_limit(RequestKind::AgentSettings),
        };
        match allowed {
            Ok(()) => {
                let ticket = turn.propose(operation);
                self.requests.insert(ticket, RequestKind::AgentSettings, request_id);
                true
            }
            Err(response) => {
                turn.respond(request_id, response);
                false
            }
        }
    }

    /// The registry has new settings for an agent. Returns the response to the operator.
    pub(in crate::core) fn settings_changed(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        previous: Previous,
    ) -> Response {
        let (Previous::Admitted(previous) | Previous::Unreachable(previous)) = previous else {
            let reason = "Agent removed while processing the call";
            return Response::Rejected(RejectionKind::Conflict, reason.to_owned());
        };
        let drain = self.registry.drain(id);
        let starts_to_drain = drain.is_some() && drain != previous.drain.as_ref();
        if drain.is_none() && previous.drain.is_some() {
            self.end_drain(turn, id);
        }
        self.apply_settings(turn, id, &previous);
        self.feed.note_host(id);
        if starts_to_drain {
            self.send_drain(turn, id);
        }
        self.check_drain_later(id);
        Response::Done
    }

    /// Applies the operator settings to a registered agent. `previous` are those that applied so far.
    pub(super) fn apply_settings(&mut self, turn: &mut Turn<'_>, id: &AgentId, previous: &OperatorSettings) {
        let Some(agent) = self.agents.get_mut(id) else { return };
        let default = OperatorSettings::default();
        let settings = self.registry.settings(id).unwrap_or(&default);
        if settings == previous {
            return;
        }
        let draining = settings.drain.is_some();
        agent.draining_since = draining.then(|| agent.draining_since.unwrap_or(turn.now));
        turn.changed(Change::AgentUpdated(id.clone()));
        let deactivated = settings.deactivated;
        if deactivated == previous.deactivated {
            return;
        }
        let event = if deactivated { "deactivated" } else { "reactivated" };
        tracing::info!(agent_id = %id, "agent {event} by operator");
        self.update_offering(turn, id);
    }

    pub(super) fn update_offering(&mut self, turn: &mut Turn<'_>, id: &AgentId) {
        let active = self.agents.get(id).is_some_and(|agent| self.is_offered(agent));
        self.allocator.set_agent_active(id, active);
        if active {
            self.pace.allocate_soon(&mut self.timers, turn.now);
        } else {
            self.rescind_offers_of_agent(turn, id);
        }
    }
}
