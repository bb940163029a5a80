//! Operations that change the resources of agents: reservations and persistent volumes.
//!
//! ```text
//!   ACCEPT, or a request of an operator ──► apply to the master's copy of the total ──► ApplyOperation ──► agent
//!                                                                                                            │
//!   framework ◄── status, until it is acknowledged ◄── the agent's total replaces the copy ◄── OperationStatus
//! ```
//! The master applies a change before the agent does, so that the next operation of a call can use the result. If the agent
//! reports another total, that one counts, with the changes that the agent has not received yet. An agent repeats its report
//! until the framework has acknowledged it, so that no status is lost with a master. Without an interested framework, the
//! master acknowledges it. Source of the behaviour: Mesos 1.11.

mod operator;
mod reconcile;
mod results;

use std::sync::Arc;

use access::change::prohibition;
use protocol::limits::MAX_ID_BYTES;
use protocol::messages::{AgentEvent, AgentOperation, Event, OperationResult};
use protocol::validate::Invalid;
use protocol::{
    AgentId, AgentInfo, Conversion, FrameworkId, OperationId, OperationKind, OperationState, OperationStatus,
    Resource, ResourceChange, Resources, Role, Uuid,
};

use super::agents::Agent;
use super::limits::MAX_OPERATIONS_PER_AGENT;
use super::offers::brief_reason;
use super::turn::Turn;
use super::{Change, Master};

/// An operation whose result the agent has not reported, or the framework has not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationRecord {
    pub uuid: Uuid,
    /// Absent if an operator requested the operation.
    pub framework_id: Option<FrameworkId>,
    /// ID with which the framework requests the status.
    pub operation_id: Option<OperationId>,
    /// Absent if an earlier master has sent the operation.
    pub change: Option<ResourceChange>,
    /// Absent until the agent has reported it.
    pub result: Option<OperationResult>,
    /// Whether the agent has reported a later operation. Its totals then contain this one, although the work on directories
    /// may delay the result.
    pub overtaken: bool,
}

impl OperationRecord {
    /// Returns the state of the operation.
    pub fn state(&self) -> OperationState {
        self.result.as_ref().map_or(OperationState::Pending, |result| result.outcome.into())
    }

    /// Returns the status for the framework, if it has requested one.
    fn status(&self, agent_id: &AgentId) -> Option<OperationStatus> {
        Some(OperationStatus {
            operation_id: self.operation_id.clone()?,
            state: self.state(),
            message: self.result.as_ref().map(|result| result.message.clone()).unwrap_or_default(),
            agent_id: Some(agent_id.clone()),
            uuid: None,
        })
    }
}

/// Resources of the offers in a call, and the framework that uses them.
pub(super) struct Offered<'a> {
    pub(super) framework_id: &'a FrameworkId,
    pub(super) agent_id: &'a AgentId,
    pub(super) role: &'a Role,
    pub(super) resources: &'a Resources,
}

impl Agent {
    /// Records an operation, and applies it to the total resources.
    ///
    /// # Errors
    /// The reason for the client. Nothing has changed.
    pub(super) fn add_operation(&mut self, operation: &AgentOperation) -> Result<(), Invalid> {
        if self.operations.len() >= MAX_OPERATIONS_PER_AGENT {
            return Err(Invalid(format!(
                "The agent has {MAX_OPERATIONS_PER_AGENT} operations that are pending or unacknowledged: that is the most"
            )));
        }
        if operation.operation_id.as_ref().is_some_and(|id| id.as_str().len() > MAX_ID_BYTES) {
            return Err(Invalid(format!("The operation ID has more than {MAX_ID_BYTES} bytes: shorten it")));
        }
        let same_id = |other: &OperationRecord| {
            (&other.framework_id, &other.operation_id) == (&operation.framework_id, &operation.operation_id)
        };
        if let Some(operation_id) = &operation.operation_id
            && self.operations.iter().any(same_id)
        {
            return Err(Invalid(format!("The operation ID '{operation_id}' is in use")));
        }
        let total = operation.change.apply(&self.info.resources)?;
        self.info = Arc::new(AgentInfo { resources: total, ..(*self.info).clone() });
        self.operations.push(OperationRecord {
            uuid: operation.uuid,
            framework_id: operation.framework_id.clone(),
            operation_id: operation.operation_id.clone(),
            change: Some(operation.change.clone()),
            result: None,
            overtaken: false,
        });
        Ok(())
    }
}

impl Master {
    /// Returns a UUID for an operation that no other master uses.
    fn next_uuid(&mut self) -> Uuid {
        self.last_operation += 1;
        Uuid::from_random(self.last_operation)
    }

    /// Changes resources that were offered to a framework, and returns the result.
    ///
    /// # Errors
    /// The reason for the framework. Nothing has changed. Source of the sentences: Mesos.
    pub(super) fn change_offered(
        &mut self,
        turn: &mut Turn<'_>,
        offered: &Offered<'_>,
        change: ResourceChange,
        allocated_to: Option<Role>,
        operation_id: Option<OperationId>,
    ) -> Result<Resources, Invalid> {
        let Offered { framework_id, agent_id, role, .. } = *offered;
        let (change, result) = self.check_change(turn, offered, change, allocated_to.as_ref())?;
        if let Some(agent) = self.agents.get(agent_id) {
            let added =
                self.permissions.added_reservations(&self.frameworks, &turn.subject, agent, role, &change)?;
            self.permissions.charge_reservations(&self.agents, turn.now, role, added)?;
        }
        let operation = AgentOperation {
            uuid: self.next_uuid(),
            framework_id: Some(framework_id.clone()),
            operation_id,
            change,
        };
        self.start_operation(turn, agent_id, Some((framework_id, role)), operation)?;
        Ok(result)
    }

    /// Validates and authorizes a change. Returns it with the recorded creators of its volumes, and its result.
    ///
    /// # Errors
    /// The reason for the framework. Source of the sentences: Mesos.
    pub(super) fn check_change(
        &self,
        turn: &Turn<'_>,
        offered: &Offered<'_>,
        change: ResourceChange,
        allocated_to: Option<&Role>,
    ) -> Result<(ResourceChange, Resources), Invalid> {
        let Offered { framework_id, agent_id, role, resources } = *offered;
        let info = self.frameworks.get(framework_id).map(|framework| &framework.info);
        let principal = info.and_then(|info| info.principal.clone());
        if let Some(other) = allocated_to.filter(|other| *other != role) {
            return Err(Invalid(protocol::validate::two_allocation_roles(other.as_str(), role.as_str()).0));
        }
        change.validate(principal.as_deref(), Some(role))?;
        if let ResourceChange::Reserve { resources } = &change
            && resources.iter().any(Resource::is_unlimited_volume)
            && !info.is_some_and(|info| info.planning)
        {
            return Err("A volume without a limit needs the label meseta.planning=true".into());
        }
        let change = with_recorded_creators(change, resources);
        if let Some(denial) = prohibition(self.permissions.policy(), &turn.subject, &change) {
            let what = described(change.kind());
            let principal = principal.unwrap_or_default();
            return Err(Invalid(denial.explained(format!("Not authorized to {what} as '{principal}'"))));
        }
        let result = change.apply(resources)?;
        self.validate_shared(framework_id, agent_id, &change)?;
        Ok((change, result))
    }

    /// Applies an operation to the master's copy of an agent's resources, and sends it to the agent. `owner` holds the
    /// resources; without one, they are free.
    fn start_operation(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        owner: Option<(&FrameworkId, &Role)>,
        operation: AgentOperation,
    ) -> Result<(), Invalid> {
        let Some(agent) = self.agents.get_mut(id) else {
            return Err(Invalid(format!("Agent {id} is not registered")));
        };
        let Conversion { consumed, converted } = operation.change.conversion()?;
        agent.add_operation(&operation)?;
        self.counters.add_operation(operation.change.kind(), OperationState::Pending);
        self.rescind_copies(turn, id, &consumed);
        self.allocator.convert(id, owner, &consumed, &converted);
        tracing::info!(agent_id = %id, operation = operation.change.kind().name(), from = %consumed, to = %converted, "agent resources converted");
        turn.changed(Change::AgentUpdated(id.clone()));
        self.send_to_agent(turn, id, AgentEvent::ApplyOperation { operation });
        Ok(())
    }

    /// Reports an operation that is not applied.
    pub(super) fn reject_operation(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        kind: OperationKind,
        operation_id: Option<OperationId>,
        message: String,
    ) {
        tracing::warn!(%framework_id, operation = kind.name(), reason = brief_reason(&message), "operation rejected");
        self.report_rejected_operation(turn, framework_id, kind, operation_id, &message);
    }

    /// Does the same without a line in the log.
    pub(super) fn report_rejected_operation(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        kind: OperationKind,
        operation_id: Option<OperationId>,
        message: &str,
    ) {
        let message = brief_reason(message).to_owned();
        self.counters.add_operation(kind, OperationState::Error);
        if let Some(operation_id) = operation_id {
            let state = OperationState::Error;
            let agent_id = None;
            let uuid = None;
            self.send_status(
                turn,
                framework_id,
                OperationStatus { operation_id, state, message, agent_id, uuid },
            );
        }
    }

    fn send_status(&mut self, turn: &mut Turn<'_>, framework_id: &FrameworkId, status: OperationStatus) {
        if let Some(framework) = self.frameworks.get_mut(framework_id) {
            framework.send(turn, Event::OperationUpdate(status));
        }
    }
}

/// Replaces the volumes of a change by those among the existing resources. The permission to destroy a volume depends on its
/// creator, whom a request could misstate.
pub(super) fn with_recorded_creators(change: ResourceChange, existing: &Resources) -> ResourceChange {
    let recorded =
        |volume: Resource| existing.describe(volume.clone().into()).into_iter().next().unwrap_or(volume);
    match change {
        ResourceChange::Grow { volume, addition } => {
            ResourceChange::Grow { volume: recorded(volume), addition }
        }
        ResourceChange::Shrink { volume, subtract } => {
            ResourceChange::Shrink { volume: recorded(volume), subtract }
        }
        ResourceChange::Destroy { volumes } => {
            ResourceChange::Destroy { volumes: existing.describe(volumes) }
        }
        other => other,
    }
}

/// Describes a kind of operation in a sentence. Source: Mesos.
fn described(kind: OperationKind) -> &'static str {
    match kind {
        OperationKind::Reserve => "reserve resources",
        OperationKind::Unreserve => "unreserve resources",
        OperationKind::Create => "create persistent volumes",
        OperationKind::Destroy => "destroy persistent volumes",
        OperationKind::GrowVolume => "grow a volume",
        OperationKind::ShrinkVolume => "shrink a volume",
        OperationKind::CreateDisk => "create a disk",
        OperationKind::DestroyDisk => "destroy a disk",
    }
}
