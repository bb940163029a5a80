//! Calls about changes of an agent's resources: reservations and persistent volumes.

use bytes::Bytes;
use protocol::ResourceChange;
use protocol::wire::convert::{self, operation_state_to_wire, resource_change, resource_change_to_wire};
use protocol::wire::v1::master::{Call, call::Type};
use protocol::wire::v1::offer::{Operation, operation};
use protocol::wire::v1::{self, AgentId, Resource};

use super::super::Api;
use super::super::snapshot::Snapshot;
use super::super::view_rights::ViewRights;
use crate::core::OperatorRequest;
use crate::core::operations::OperationRecord;
use crate::edge::responses::InvalidCall;

/// Returns the operations that are pending or unacknowledged, as far as a subject may see them. `None` while the master is
/// stopping or overloaded.
pub(super) async fn operations(api: &Api, rights: Option<&ViewRights>) -> Option<Vec<v1::Operation>> {
    let mut snapshot = api.view.snapshot().await?;
    if let Some(rights) = rights {
        snapshot = rights.filter(&snapshot);
    }
    let all =
        snapshot.agents.iter().flat_map(|(id, agent)| agent.operations.iter().map(move |one| (id, one)));
    let visible = all.filter(|(_, record)| is_visible(&snapshot, record));
    Some(visible.map(|(id, record)| to_wire(id, record)).collect())
}

/// Reports whether a filtered snapshot contains the framework and the roles of an operation.
fn is_visible(snapshot: &Snapshot, record: &OperationRecord) -> bool {
    let conversion = record.change.as_ref().and_then(|change| change.conversion().ok());
    let resources = conversion.into_iter().flat_map(|both| both.consumed.into_iter().chain(both.converted));
    let mut reservations = resources.flat_map(|resource| resource.reservations);
    record.framework_id.as_ref().is_none_or(|id| snapshot.frameworks.get(id).is_some())
        && !reservations.any(|reservation| snapshot.hidden_roles.contains(&reservation.role))
}

fn to_wire(agent_id: &protocol::AgentId, record: &OperationRecord) -> v1::Operation {
    let uuid = v1::Uuid { value: Bytes::copy_from_slice(&record.uuid.0) };
    let operation_id = record.operation_id.as_ref().map(v1::OperationId::from);
    let latest_status = v1::OperationStatus {
        operation_id: operation_id.clone(),
        state: operation_state_to_wire(record.state()).into(),
        agent_id: Some(agent_id.into()),
        ..Default::default()
    };
    // Operations of an earlier master are known only by their result.
    let info = record.change.as_ref().map(resource_change_to_wire).unwrap_or_default();
    v1::Operation {
        framework_id: record.framework_id.as_ref().map(Into::into),
        agent_id: Some(agent_id.into()),
        info: Operation { id: operation_id, ..info },
        statuses: vec![latest_status.clone()],
        latest_status,
        uuid,
    }
}

/// Converts a call.
///
/// # Errors
/// The reason for the client.
pub(super) fn change(call: Call) -> Result<OperatorRequest, InvalidCall> {
    let kind = call.r#type();
    let (agent_id, operation) = match kind {
        Type::GrowVolume => {
            let call = call.grow_volume.unwrap_or_default();
            let grow = operation::GrowVolume { volume: call.volume, addition: call.addition };
            let r#type = Some(operation::Type::GrowVolume.into());
            (call.agent_id, Operation { r#type, grow_volume: Some(Box::new(grow)), ..Operation::default() })
        }
        Type::ShrinkVolume => {
            let call = call.shrink_volume.unwrap_or_default();
            let shrink = operation::ShrinkVolume { volume: call.volume, subtract: call.subtract };
            let r#type = Some(operation::Type::ShrinkVolume.into());
            (
                call.agent_id,
                Operation { r#type, shrink_volume: Some(Box::new(shrink)), ..Operation::default() },
            )
        }
        Type::ReserveResources => {
            let call = call.reserve_resources.unwrap_or_default();
            return reserve(&call.agent_id.value, &call.source, call.resources);
        }
        Type::UnreserveResources => {
            let call = call.unreserve_resources.unwrap_or_default();
            (Some(call.agent_id), on_list(kind, call.resources))
        }
        Type::CreateVolumes => {
            let call = call.create_volumes.unwrap_or_default();
            (Some(call.agent_id), on_list(kind, call.volumes))
        }
        _ => {
            let call = call.destroy_volumes.unwrap_or_default();
            (Some(call.agent_id), on_list(kind, call.volumes))
        }
    };
    let AgentId { value } = agent_id.ok_or_else(|| InvalidCall::new("Expecting 'agent_id' to be present"))?;
    request(&value, operation)
}

/// Returns the request to reserve resources. If `source` is not empty, their reservations replace those of `source`.
///
/// # Errors
/// The reason for the client.
pub(crate) fn reserve(
    agent_id: &str,
    source: &[Resource],
    target: Vec<Resource>,
) -> Result<OperatorRequest, InvalidCall> {
    if source.is_empty() {
        return request(agent_id, on_list(Type::ReserveResources, target));
    }
    let source = convert::resources(source).map_err(InvalidCall::new)?;
    let target = convert::resources(&target).map_err(InvalidCall::new)?;
    let steps = ResourceChange::between(&source, &target).map_err(InvalidCall::new)?;
    Ok(OperatorRequest::ReplaceReservations { agent_id: agent_id.into(), steps })
}

/// Returns the operation of a call that has only a list of resources or volumes.
pub(crate) fn on_list(kind: Type, list: Vec<Resource>) -> Operation {
    use operation::{Create, Destroy, Reserve, Unreserve};
    let none = Operation::default();
    let (r#type, operation) = match kind {
        Type::ReserveResources => {
            let reserve = Some(Reserve { source: Vec::new(), resources: list });
            (operation::Type::Reserve, Operation { reserve, ..none })
        }
        Type::UnreserveResources => {
            let unreserve = Some(Unreserve { resources: list });
            (operation::Type::Unreserve, Operation { unreserve, ..none })
        }
        Type::CreateVolumes => {
            (operation::Type::Create, Operation { create: Some(Create { volumes: list }), ..none })
        }
        _ => (operation::Type::Destroy, Operation { destroy: Some(Destroy { volumes: list }), ..none }),
    };
    Operation { r#type: Some(r#type.into()), ..operation }
}

/// Returns the request to apply an operation to an agent.
///
/// # Errors
/// The reason for the client.
pub(crate) fn request(agent_id: &str, operation: Operation) -> Result<OperatorRequest, InvalidCall> {
    match resource_change(operation).map_err(InvalidCall::new)? {
        (change, None) => Ok(OperatorRequest::ChangeResources { agent_id: agent_id.into(), change }),
        (_, Some(role)) => Err(InvalidCall::new(format!(
            "The resources are allocated to role '{role}', but operators can only change unallocated ones: remove \
             'allocation_info'"
        ))),
    }
}
