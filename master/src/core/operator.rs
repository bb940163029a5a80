//! Requests of operators. Source of the sentences: Mesos.

use std::collections::BTreeMap;

use protocol::Role;
use protocol::validate::Invalid;

use super::limits::MAX_WEIGHTS;
use super::requests::RequestKind;
use super::turn::Turn;
use super::{Change, Master, OperatorRequest, RejectionKind, RequestId, Response};
use registry::{Operation, Quota};

impl Master {
    pub(super) fn operator_request(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        request: OperatorRequest,
    ) {
        if let Err(response) =
            self.permissions.authorize_operator(&self.frameworks, &self.agents, &turn.subject, &request)
        {
            return turn.respond(request_id, response);
        }
        match request {
            OperatorRequest::Teardown { framework_id } => {
                self.teardown_by_operator(turn, request_id, &framework_id);
            }
            OperatorRequest::KillTask { framework_id, task_id, kill_policy } => {
                let response = self.kill_by_operator(turn, &framework_id, task_id, kill_policy);
                turn.respond(request_id, response);
            }
            OperatorRequest::ConfirmRecovery(choice) => self.confirm_recovery(turn, request_id, choice),
            OperatorRequest::DrainAgent { .. } | OperatorRequest::StartMaintenance { .. }
                if self.is_on_hold() =>
            {
                let reason = "The cluster is on hold after a recovery; see 'meseta cluster recovery status'";
                turn.respond(request_id, Response::Rejected(RejectionKind::Conflict, reason.to_owned()));
            }
            OperatorRequest::MarkAgentGone { agent_id } => self.mark_agent_gone(turn, request_id, &agent_id),
            OperatorRequest::DrainAgent { agent_id, drain } => {
                self.drain_agent(turn, request_id, agent_id, drain);
            }
            OperatorRequest::DeactivateAgent { agent_id } => {
                self.deactivate_agent(turn, request_id, agent_id)
            }
            OperatorRequest::ReactivateAgent { agent_id } => {
                self.reactivate_agent(turn, request_id, agent_id)
            }
            OperatorRequest::UpdateSchedule { windows } => self.update_schedule(turn, request_id, windows),
            OperatorRequest::StartMaintenance { machines } => {
                self.start_maintenance(turn, request_id, machines);
            }
            OperatorRequest::StopMaintenance { machines } => {
                self.stop_maintenance(turn, request_id, machines)
            }
            OperatorRequest::ChangeResources { agent_id, change } => {
                let response = self.change_by_operator(turn, &agent_id, change);
                turn.respond(request_id, response);
            }
            OperatorRequest::ReplaceReservations { agent_id, steps } => {
                let response = self.replace_reservations(turn, &agent_id, steps);
                turn.respond(request_id, response);
            }
            OperatorRequest::UpdateWeights { weights } => self.update_weights(turn, request_id, weights),
            OperatorRequest::UpdateQuotas { quotas, force } => {
                self.update_quotas(turn, request_id, quotas, force);
            }
        }
    }

    /// Returns the weights in effect, in thousandths; other roles have 1000. Weights from the registry
    /// override `--weights`.
    pub fn weights(&self) -> BTreeMap<Role, u64> {
        let mut weights = self.config.weights.clone();
        weights.extend(self.registry.weights.iter().map(|(role, weight)| (role.clone(), *weight)));
        weights
    }

    /// Returns the quotas of roles.
    pub fn quotas(&self) -> &BTreeMap<Role, Quota> {
        &self.registry.quotas
    }

    fn update_weights(&mut self, turn: &mut Turn<'_>, request_id: RequestId, weights: BTreeMap<Role, u64>) {
        let reject = |reason: String| Err(Response::Rejected(RejectionKind::Invalid, reason));
        let mut roles = self.weights();
        roles.extend(weights.iter().map(|(role, weight)| (role.clone(), *weight)));
        let allowed = if let Err(reason) = validate_weights(&weights) {
            reject(format!("Failed to validate update weights request JSON{reason}"))
        } else if roles.len() > MAX_WEIGHTS {
            reject(format!("The weights of at most {MAX_WEIGHTS} roles can be set"))
        } else {
            self.requests.check_limit(RequestKind::Weights)
        };
        match allowed {
            Ok(()) => {
                let weights = self.with_flag_weights(weights);
                let ticket = turn.propose(Operation::UpdateWeights { weights });
                self.requests.insert(ticket, RequestKind::Weights, request_id);
            }
            Err(response) => turn.respond(request_id, response),
        }
    }

    /// Adds the weights of `--weights` to the first change, because the next master ignores the flag if the
    /// registry has any weights.
    fn with_flag_weights(&self, weights: BTreeMap<Role, u64>) -> BTreeMap<Role, u64> {
        if !self.registry.weights.is_empty() || self.requests.any(RequestKind::Weights) {
            return weights;
        }
        let mut all = self.config.weights.clone();
        all.extend(weights);
        all
    }

    /// The registry has new weights. If they affect any framework, all offers are rescinded, so that the next
    /// ones follow the new weights.
    pub(super) fn weights_updated(&mut self, turn: &mut Turn<'_>, weights: &BTreeMap<Role, u64>) {
        let mut frameworks = self.frameworks.all().values();
        let affected =
            frameworks.any(|framework| framework.info.roles.iter().any(|role| weights.contains_key(role)));
        self.allocator.set_weights(&self.weights());
        turn.changed(Change::Roles);
        if affected {
            for offer_id in self.offers.ids() {
                self.rescind(turn, &offer_id);
            }
        }
    }
}

/// Checks the roles and weights of a request. The edge has rejected weights that are not numbers.
fn validate_weights(weights: &BTreeMap<Role, u64>) -> Result<(), Invalid> {
    for (role, weight) in weights {
        protocol::validate::role(role).map_err(|reason| format!(": Invalid role '{role}': {reason}"))?;
        if *weight == 0 {
            return Err(Invalid(format!(" for role '{role}': Invalid weight '0': Weights must be positive")));
        }
    }
    Ok(())
}
