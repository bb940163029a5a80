//! Conversion of scheduler calls.

use super::error::expect;
use super::operation::operation;
use super::{CallError, framework_info, ids, kill_policy, offer_constraints, resources};
use crate::limits::MAX_TASKS_IN_CALL;
use crate::messages::{Call, ReconcileOperation, ReconcileTask, Request};
use crate::wire::v1;
use crate::{Filters, FrameworkId};
use v1::scheduler::call::{self, Type};

/// Converts a call. Also returns the ID of its framework.
///
/// # Errors
/// [`CallError::Invalid`] has priority over [`CallError::NotYet`], and that over [`CallError::Subscription`].
pub fn scheduler_call(call: v1::scheduler::Call) -> Result<(Option<FrameworkId>, Call), CallError> {
    // An unknown type counts as missing.
    let kind = call.r#type.and_then(|number| Type::try_from(number).ok());
    let kind = expect(kind, "type")?;
    if kind == Type::Subscribe {
        return subscribe(call.framework_id, expect(call.subscribe, "subscribe")?);
    }
    let id: FrameworkId = expect(call.framework_id, "framework_id")?.into();
    let call = match kind {
        Type::Subscribe | Type::Unknown => return Err(CallError::NotYet(kind.as_str_name())),
        Type::Teardown => Call::Teardown,
        Type::Accept => accept(expect(call.accept, "accept")?)?,
        Type::Decline => {
            let call::Decline { offer_ids, filters: wanted } = expect(call.decline, "decline")?;
            Call::Decline { offer_ids: into(offer_ids), filters: filters(wanted) }
        }
        Type::AcceptInverseOffers => {
            let wire = expect(call.accept_inverse_offers, "accept_inverse_offers")?;
            let inverse_offer_ids = into(wire.inverse_offer_ids);
            Call::AcceptInverseOffers { inverse_offer_ids, filters: filters(wire.filters) }
        }
        Type::DeclineInverseOffers => {
            let wire = expect(call.decline_inverse_offers, "decline_inverse_offers")?;
            let inverse_offer_ids = into(wire.inverse_offer_ids);
            Call::DeclineInverseOffers { inverse_offer_ids, filters: filters(wire.filters) }
        }
        Type::Revive => Call::Revive { roles: ids::roles(call.revive.unwrap_or_default().roles) },
        Type::Suppress => Call::Suppress { roles: ids::roles(call.suppress.unwrap_or_default().roles) },
        Type::Kill => kill(expect(call.kill, "kill")?),
        Type::Shutdown => {
            let call::Shutdown { executor_id, agent_id } = expect(call.shutdown, "shutdown")?;
            Call::Shutdown { executor_id: executor_id.into(), agent_id: agent_id.into() }
        }
        Type::Acknowledge => acknowledge(expect(call.acknowledge, "acknowledge")?)?,
        Type::AcknowledgeOperationStatus => {
            let wire = expect(call.acknowledge_operation_status, "acknowledge_operation_status")?;
            let uuid = ids::uuid(&wire.uuid).map_err(|invalid| CallError::Invalid(invalid.0))?;
            let agent_id = expect(wire.agent_id, "agent_id")?.into();
            Call::AcknowledgeOperation { agent_id, uuid, operation_id: wire.operation_id.into() }
        }
        Type::Reconcile => reconcile(expect(call.reconcile, "reconcile")?)?,
        Type::ReconcileOperations => {
            let wire = expect(call.reconcile_operations, "reconcile_operations")?;
            few_enough("reconcile_operations", "operations", wire.operations.len())?;
            let operation = |operation: call::reconcile_operations::Operation| ReconcileOperation {
                operation_id: operation.operation_id.into(),
                agent_id: operation.agent_id.map(Into::into),
            };
            Call::ReconcileOperations { operations: wire.operations.into_iter().map(operation).collect() }
        }
        Type::Message => {
            let call::Message { agent_id, executor_id, data } = expect(call.message, "message")?;
            Call::Message { agent_id: agent_id.into(), executor_id: executor_id.into(), data }
        }
        Type::Request => request(expect(call.request, "request")?),
        Type::UpdateFramework => update_framework(&id, expect(call.update_framework, "update_framework")?)?,
    };
    Ok((Some(id), call))
}

fn into<W, T: From<W>>(list: Vec<W>) -> Vec<T> {
    list.into_iter().map(T::from).collect()
}

fn filters(wanted: Option<v1::Filters>) -> Filters {
    wanted.map_or_else(Filters::default, |wanted| Filters::from_seconds(wanted.refuse_seconds()))
}

/// Converts a subscription. Empty and missing IDs are equivalent.
fn subscribe(
    framework_id: Option<v1::FrameworkId>,
    wire: call::Subscribe,
) -> Result<(Option<FrameworkId>, Call), CallError> {
    let outer = framework_id.unwrap_or_default();
    if wire.framework_info.id.as_ref().map_or("", |id| &id.value) != outer.value {
        return differs("subscribe");
    }
    let framework =
        framework_info(wire.framework_info).map_err(|invalid| CallError::Subscription(invalid.0))?;
    let suppressed_roles = ids::roles(wire.suppressed_roles);
    let offer_constraints = offer_constraints(wire.offer_constraints.unwrap_or_default())
        .map_err(|invalid| CallError::Subscription(invalid.0))?;
    Ok((framework.id.clone(), Call::Subscribe { framework, suppressed_roles, offer_constraints }))
}

fn update_framework(id: &FrameworkId, wire: call::UpdateFramework) -> Result<Call, CallError> {
    if wire.framework_info.id.as_ref().map_or("", |id| &id.value) != id.as_str() {
        return differs("update_framework");
    }
    let framework =
        framework_info(wire.framework_info).map_err(|invalid| CallError::Subscription(invalid.0))?;
    let suppressed_roles = ids::roles(wire.suppressed_roles);
    let offer_constraints = offer_constraints(wire.offer_constraints.unwrap_or_default())
        .map_err(|invalid| CallError::Constraints(invalid.0))?;
    Ok(Call::UpdateFramework { framework, suppressed_roles, offer_constraints })
}

fn differs<T>(place: &str) -> Result<T, CallError> {
    Err(CallError::Invalid(format!("'framework_id' differs from '{place}.framework_info.id'")))
}

pub(super) fn accept(wire: call::Accept) -> Result<Call, CallError> {
    let tasks = |operation: &v1::offer::Operation| {
        let launch = operation.launch.as_ref().map_or(0, |launch| launch.task_infos.len());
        let group = operation.launch_group.as_ref().map_or(0, |group| group.task_group.tasks.len());
        launch + group
    };
    few_enough("accept", "tasks", wire.operations.iter().map(tasks).sum())?;
    let operations = wire.operations.into_iter().filter_map(operation).collect();
    Ok(Call::Accept { offer_ids: into(wire.offer_ids), operations, filters: filters(wire.filters) })
}

fn few_enough(place: &str, elements: &str, count: usize) -> Result<(), CallError> {
    if count <= MAX_TASKS_IN_CALL {
        return Ok(());
    }
    let why = format!(
        "'{place}' has {count} {elements}: at most {MAX_TASKS_IN_CALL} are allowed in one call, so split it"
    );
    Err(CallError::Invalid(why))
}

fn kill(wire: call::Kill) -> Call {
    Call::Kill {
        task_id: wire.task_id.into(),
        agent_id: wire.agent_id.map(Into::into),
        kill_policy: wire.kill_policy.map(kill_policy),
    }
}

fn acknowledge(wire: call::Acknowledge) -> Result<Call, CallError> {
    let uuid = ids::uuid(&wire.uuid).map_err(|invalid| CallError::Invalid(invalid.0))?;
    Ok(Call::Acknowledge { agent_id: wire.agent_id.into(), task_id: wire.task_id.into(), uuid })
}

pub(super) fn reconcile(wire: call::Reconcile) -> Result<Call, CallError> {
    few_enough("reconcile", "tasks", wire.tasks.len())?;
    let task = |task: call::reconcile::Task| ReconcileTask {
        task_id: task.task_id.into(),
        agent_id: task.agent_id.map(Into::into),
    };
    Ok(Call::Reconcile { tasks: wire.tasks.into_iter().map(task).collect() })
}

/// Converts a resource request. Invalid resources are ignored, because allocators ignore all requests.
pub(super) fn request(wire: call::Request) -> Call {
    let request = |request: v1::Request| {
        let role = request.resources.iter().find_map(|one| one.allocation_info.as_ref()?.role.as_deref());
        // Mesos accepts invalid requests. The master rejects a gang with an empty member.
        let resources = resources(&request.resources).unwrap_or_default();
        Request { agent_id: request.agent_id.map(Into::into), resources, role: role.map(Into::into) }
    };
    Call::Request { requests: Request::shared(wire.requests.into_iter().map(request)) }
}
