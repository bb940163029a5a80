//! Committed operations: each is applied to the registry's state once, and then takes effect.

use std::sync::Arc;

use super::turn::Turn;
use super::{Master, Response, Ticket};
use registry::{Operation, Outcome};

impl Master {
    /// Applies an operation that the registry has committed, and responds to the request that waited for it.
    pub(super) fn commit(&mut self, turn: &mut Turn<'_>, ticket: Ticket, operation: Operation) {
        let outcome = Arc::make_mut(&mut self.registry).apply(&operation);
        let response = self.take_effect(turn, operation, outcome);
        if let Some(request_id) = self.requests.take(ticket) {
            turn.respond(request_id, response);
        }
    }

    /// Does what follows from an operation: notifies frameworks and agents, rescinds offers, releases
    /// resources.
    fn take_effect(&mut self, turn: &mut Turn<'_>, operation: Operation, outcome: Outcome) -> Response {
        match operation {
            Operation::AdmitAgent { agent, .. } => self.agent_admitted(turn, agent),
            Operation::MarkAgentUnreachable { agent_id, since } => {
                self.agent_unreachable(turn, &agent_id, since, outcome);
            }
            Operation::MarkAgentReachable { agent, .. } => {
                if let Some(id) = agent.id.clone() {
                    self.agent_reachable(turn, id);
                }
            }
            Operation::RemoveAgent { agent_id } => self.agent_removed(turn, &agent_id),
            Operation::MarkAgentGone { agent_id, .. } => self.agent_gone(turn, &agent_id, outcome),
            Operation::DeactivateAgent { agent_id }
            | Operation::ReactivateAgent { agent_id }
            | Operation::DrainAgent { agent_id, .. } => {
                return self.settings_changed(turn, &agent_id, outcome.previous);
            }
            Operation::MarkAgentDrained { agent_id } => {
                self.agent_drained(turn, &agent_id, outcome.previous);
            }
            Operation::Prune { unreachable, gone } => self.agents_pruned(turn, unreachable, gone),
            Operation::SubscribeFramework { framework, .. } => self.framework_stored(turn, &framework),
            Operation::RemoveFramework { framework_id, .. } => self.framework_removed(turn, &framework_id),
            Operation::UpdateWeights { weights } => self.weights_updated(turn, &weights),
            Operation::UpdateQuotas { quotas } => self.quotas_updated(turn, &quotas),
            Operation::UpdateSchedule { .. } | Operation::StopMaintenance { .. } => {
                self.maintenance_changed(turn);
            }
            Operation::StartMaintenance { .. } => self.maintenance_started(turn),
            Operation::WriteStore(_) => self.recovery_stored(turn),
            // These have no effects here, or this master does not send them.
            Operation::UpdateAgent { .. }
            | Operation::ResealStore(_)
            | Operation::DisconnectFramework { .. }
            | Operation::FoundCluster { .. }
            | Operation::StartTerm { .. }
            | Operation::AddMaster { .. }
            | Operation::RemoveMaster { .. }
            | Operation::ReplaceMaster { .. }
            | Operation::IdentifyMaster { .. }
            | Operation::ChangeAccess(_) => {}
        }
        Response::Done
    }
}
