//! Results of operations, from agents to frameworks.

use std::collections::BTreeSet;

use protocol::limits::MAX_ID_BYTES;
use protocol::messages::{AgentEvent, AgentOperation, OperationResult};
use protocol::{AgentId, FrameworkId, OperationId, OperationState, Resources, Uuid};

use super::OperationRecord;
use crate::core::limits::MAX_OPERATIONS_PER_AGENT;
use crate::core::offers::brief_reason;
use crate::core::turn::Turn;
use crate::core::{Change, Master};

impl Master {
    /// Handles the result of an operation. The agent repeats it until it is acknowledged.
    pub(in crate::core) fn operation_result(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        mut result: OperationResult,
    ) {
        self.counters.count("messages_update_operation_status");
        let Some(agent) = self.agents.get_mut(id) else { return };
        turn.changed(Change::AgentUpdated(id.clone()));
        let uuid = result.uuid;
        let position = agent.operations.iter().position(|record| record.uuid == uuid);
        if let Some(at) = position {
            self.counters.end_operation(&agent.operations[at], result.outcome.into());
        }
        // The position of an earlier master's operation does not reflect the order on the agent.
        let earlier = position.filter(|at| agent.operations[*at].change.is_some()).unwrap_or_default();
        agent.operations[..earlier].iter_mut().for_each(|record| record.overtaken = true);
        let has_id = result.operation_id.as_ref().is_some_and(|own| own.as_str().len() <= MAX_ID_BYTES);
        let framework = result.framework_id.as_ref().filter(|_| has_id);
        let Some(framework_id) = framework.filter(|framework_id| self.frameworks.get(framework_id).is_some())
        else {
            position.map(|at| agent.operations.remove(at));
            return self.send_to_agent(turn, id, AgentEvent::AcknowledgeOperation { uuid });
        };
        let framework_id = framework_id.clone();
        if position.is_none() && agent.operations.len() >= MAX_OPERATIONS_PER_AGENT {
            // The agent repeats the result.
            return;
        }
        result.message = brief_reason(&result.message).to_owned();
        let at = position.unwrap_or_else(|| {
            agent.operations.push(OperationRecord {
                uuid,
                framework_id: Some(framework_id.clone()),
                operation_id: result.operation_id.clone(),
                change: None,
                result: None,
                overtaken: false,
            });
            agent.operations.len() - 1
        });
        agent.operations[at].result = Some(result);
        if let Some(mut status) = agent.operations[at].status(id) {
            status.uuid = Some(uuid);
            self.send_status(turn, &framework_id, status);
        }
    }

    /// Returns the total resources that an agent will have: those that it has reported, after the changes that it has not
    /// received yet.
    pub(in crate::core) fn with_pending_changes(&self, id: &AgentId, reported: Resources) -> Resources {
        let operations = self.agents.get(id).into_iter().flat_map(|agent| &agent.operations);
        let pending = operations
            .filter(|record| record.result.is_none() && !record.overtaken)
            .filter_map(|record| record.change.as_ref());
        // A change that the agent cannot apply fails there, too.
        pending.fold(reported, |total, change| change.apply(&total).unwrap_or(total))
    }

    /// Compares the operations of an agent that has returned with those that it names. Pending ones that it does not name are
    /// sent again. They cannot be reported as dropped: the agent may have sent its message before they arrived.
    pub(in crate::core) fn operations_returned(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        results: Vec<OperationResult>,
    ) {
        let named: BTreeSet<Uuid> = results.iter().map(|result| result.uuid).collect();
        let Some(agent) = self.agents.get_mut(id) else { return };
        let known = agent.operations.len();
        let reported = agent.info.clone();
        agent.operations.retain(|record| record.result.is_none() || named.contains(&record.uuid));
        if agent.operations.len() < known {
            turn.changed(Change::AgentUpdated(id.clone()));
        }
        let any_pending = agent.operations.iter().any(|record| !named.contains(&record.uuid));
        for result in results {
            self.operation_result(turn, id, result);
        }
        if any_pending {
            self.set_total(turn, id, reported.resources.clone());
        }
    }

    /// Sends the pending operations of an agent again, with each ping: they may have been lost with a connection, or because
    /// a queue was full. The agent ignores duplicates.
    pub(in crate::core) fn repeat_operations(&self, turn: &mut Turn<'_>, id: &AgentId) {
        let operations = self.agents.get(id).into_iter().flat_map(|agent| &agent.operations);
        for record in operations.filter(|record| record.result.is_none()) {
            let OperationRecord { uuid, framework_id, operation_id, change, .. } = record.clone();
            let Some(change) = change else { continue };
            let operation = AgentOperation { uuid, framework_id, operation_id, change };
            self.send_to_agent(turn, id, AgentEvent::ApplyOperation { operation });
        }
    }

    /// Sends the unacknowledged results again that this master knows only from the agent, with each ping. One may be a duplicate
    /// that has crossed its acknowledgement, and the agent never repeats that.
    pub(in crate::core) fn repeat_results(&mut self, turn: &mut Turn<'_>, id: &AgentId) {
        let operations = self.agents.get(id).into_iter().flat_map(|agent| &agent.operations);
        for record in Vec::from_iter(operations.filter(|record| record.change.is_none()).cloned()) {
            if let (Some(mut status), Some(framework_id)) = (record.status(id), &record.framework_id) {
                status.uuid = Some(record.uuid);
                self.send_status(turn, framework_id, status);
            }
        }
    }

    /// Informs frameworks of pending operations whose result will not be known. Statuses without a UUID are sent once.
    pub(in crate::core) fn operations_lost(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        lost: Vec<OperationRecord>,
        state: OperationState,
        reason: &str,
    ) {
        for record in lost.into_iter().filter(|record| record.result.is_none()) {
            self.counters.end_operation(&record, state);
            if let (Some(mut status), Some(framework_id)) = (record.status(id), &record.framework_id) {
                status.state = state;
                status.message = reason.to_owned();
                self.send_status(turn, framework_id, status);
            }
        }
    }

    /// Handles the acknowledgement of an operation's status, and forwards it to the agent.
    pub(in crate::core) fn acknowledge_operation(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        operation_id: &OperationId,
        uuid: Uuid,
    ) {
        self.counters.count("messages_operation_status_update_acknowledgement");
        let is_acknowledged = |record: &OperationRecord| {
            record.uuid == uuid
                && record.result.is_some()
                && record.framework_id.as_ref() == Some(framework_id)
                && record.operation_id.as_ref() == Some(operation_id)
        };
        let operations = self.agents.get_mut(agent_id).map(|agent| &mut agent.operations);
        let found = operations.and_then(|all| Some(all.remove(all.iter().position(is_acknowledged)?)));
        if found.is_none() {
            tracing::debug!(%framework_id, %operation_id, "ignoring the acknowledgement of an unknown operation");
            return self.counters.count("invalid_operation_status_update_acknowledgements");
        }
        self.counters.count("valid_operation_status_update_acknowledgements");
        turn.changed(Change::AgentUpdated(agent_id.clone()));
        self.send_to_agent(turn, agent_id, AgentEvent::AcknowledgeOperation { uuid });
    }
}
