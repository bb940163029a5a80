//! Operators that reserve resources, or create and destroy volumes.

use protocol::messages::AgentOperation;
use protocol::validate::Invalid;
use protocol::{AgentId, OfferId, ResourceChange, Resources};

use crate::core::limits::MAX_OPERATIONS_PER_AGENT;
use crate::core::turn::Turn;
use crate::core::{Master, RejectionKind, Response};

impl Master {
    /// Changes free resources of an agent. Rescinds as many of its offers as are needed.
    pub(in crate::core) fn change_by_operator(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        change: ResourceChange,
    ) -> Response {
        let rejected = |kind, reason: String| Response::Rejected(kind, reason);
        let Some(agent) = self.agents.get(id) else {
            return rejected(RejectionKind::Invalid, "No agent found with specified ID".to_owned());
        };
        let change = super::with_recorded_creators(change, &agent.info.resources);
        let name = change.kind().name();
        let checked =
            change.validate(turn.subject.principal.as_deref(), None).and_then(|()| change.conversion());
        let needed = match checked {
            Ok(conversion) => conversion.consumed,
            Err(reason) => {
                return rejected(
                    RejectionKind::Invalid,
                    format!("Invalid {name} operation on agent {id}: {reason}"),
                );
            }
        };
        if matches!(change, ResourceChange::Destroy { .. }) && !agent.info.resources.contains(&needed) {
            // Source: Mesos.
            let reason = format!("Invalid {name} operation on agent {id}: Persistent volumes not found");
            return rejected(RejectionKind::Invalid, reason);
        }
        if !agent.connected || agent.leaving {
            return rejected(RejectionKind::Conflict, format!("Agent {id} is not connected"));
        }
        let unused = agent.info.resources.clone() - agent.used.clone();
        if !unused.contains(&needed) {
            return rejected(RejectionKind::Conflict, format!("{needed} is not available on agent {id}"));
        }
        if let Err(reason) = change.apply(&agent.info.resources) {
            // The space is available, so the volume itself is invalid: its ID is in use, for example.
            let is_invalid = matches!(change, ResourceChange::Create { .. });
            return rejected(
                if is_invalid { RejectionKind::Invalid } else { RejectionKind::Conflict },
                reason.0,
            );
        }
        for offer_id in self.offers_with(id, &(unused - agent.offered.clone()), &needed) {
            self.rescind(turn, &offer_id);
        }
        let uuid = self.next_uuid();
        let operation = AgentOperation { uuid, framework_id: None, operation_id: None, change };
        match self.start_operation(turn, id, None, operation) {
            Ok(()) => {
                self.pace.allocate_soon(&mut self.timers, turn.now);
                Response::Accepted
            }
            Err(reason) => rejected(RejectionKind::Conflict, reason.0),
        }
    }

    /// Replaces reservations within one turn, so that no framework is offered the resources between the steps.
    pub(in crate::core) fn replace_reservations(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        steps: Vec<ResourceChange>,
    ) -> Response {
        if let Err((kind, reason)) = self.check_steps(turn.subject.principal.as_deref(), id, &steps) {
            return Response::Rejected(kind, reason);
        }
        for step in steps {
            let response = self.change_by_operator(turn, id, step);
            if !matches!(response, Response::Accepted) {
                return response;
            }
        }
        Response::Accepted
    }

    /// Checks that no step fails after an earlier one was applied.
    fn check_steps(
        &self,
        principal: Option<&str>,
        id: &AgentId,
        steps: &[ResourceChange],
    ) -> Result<(), (RejectionKind, String)> {
        let invalid = |reason: Invalid| (RejectionKind::Invalid, reason.0);
        let conflict = |reason: String| (RejectionKind::Conflict, reason);
        let agent = self.agents.get(id).ok_or_else(|| invalid("No agent found with specified ID".into()))?;
        steps.iter().try_for_each(|step| step.validate(principal, None)).map_err(invalid)?;
        if agent.operations.len() + steps.len() > MAX_OPERATIONS_PER_AGENT {
            return Err(conflict(format!("Agent {id} has too many pending or unacknowledged operations")));
        }
        let mut total = agent.info.resources.clone();
        for step in steps {
            let needed = step.conversion().map_err(invalid)?.consumed;
            if !(total.clone() - agent.used.clone()).contains(&needed) {
                return Err(conflict(format!("{needed} is not available on agent {id}")));
            }
            total = step.apply(&total).map_err(|error| conflict(error.0))?;
        }
        Ok(())
    }

    /// Returns the offers of an agent that hold needed resources which are not free.
    fn offers_with(&self, id: &AgentId, free: &Resources, needed: &Resources) -> Vec<OfferId> {
        let mut free = free.clone();
        let mut rescinded = Vec::new();
        for offer_id in self.agents.get(id).iter().flat_map(|agent| &agent.offers) {
            let missing = needed.clone() - free.clone();
            if free.contains(needed) {
                break;
            }
            let Some(offer) = self.offers.get(offer_id) else { continue };
            if missing.clone() - offer.resources.clone() != missing {
                free += &offer.resources;
                rescinded.push(offer_id.clone());
            }
        }
        rescinded
    }
}
