//! Permissions for operator calls whose objects the machine does not know.

use access::{AccessPolicy, Action, ActionKind, Subject};
use libactor::http::HttpResponse;
use protocol::wire::v1::master::{Call, call::Type};

use crate::edge::access::forbid;

/// Returns the response to a subject that may not change all resources in this way. The machine decides about single ones.
pub(super) fn reject_change(policy: &AccessPolicy, subject: &Subject, kind: Type) -> Option<HttpResponse> {
    let kind = match kind {
        Type::ReserveResources => ActionKind::ReserveResources,
        Type::UnreserveResources => ActionKind::UnreserveResources,
        Type::CreateVolumes => ActionKind::CreateVolume,
        Type::DestroyVolumes => ActionKind::DestroyVolume,
        _ => ActionKind::ResizeVolume,
    };
    forbid(policy, subject, Action::all(kind))
}

/// Returns the response to a subject that may not send a call. Other calls are filtered, or decided by the machine.
pub(super) fn reject(policy: &AccessPolicy, subject: &Subject, call: &Call) -> Option<HttpResponse> {
    let action = match call.r#type() {
        // All clients with a login may read these.
        Type::GetHealth | Type::GetVersion | Type::GetMaster | Type::GetLoggingLevel => return None,
        // Filtered by view permissions.
        Type::GetState
        | Type::GetAgents
        | Type::GetFrameworks
        | Type::GetExecutors
        | Type::GetTasks
        | Type::GetRoles
        | Type::GetOperations
        | Type::GetQuota
        | Type::GetWeights
        | Type::Subscribe => return None,
        // The machine decides.
        Type::UpdateWeights
        | Type::UpdateQuota
        | Type::Teardown
        | Type::MarkAgentGone
        | Type::DrainAgent
        | Type::DeactivateAgent
        | Type::ReactivateAgent
        | Type::UpdateMaintenanceSchedule
        | Type::StartMaintenance
        | Type::StopMaintenance
        | Type::ReserveResources
        | Type::UnreserveResources
        | Type::CreateVolumes
        | Type::DestroyVolumes
        | Type::GrowVolume
        | Type::ShrinkVolume => return None,
        Type::GetFlags => Action::all(ActionKind::ViewFlags),
        Type::GetMetrics => Action::on(ActionKind::GetEndpoint, "/metrics/snapshot"),
        Type::SetLoggingLevel => Action::all(ActionKind::SetLogLevel),
        Type::ListFiles | Type::ReadFile => Action::all(ActionKind::AccessMesosLog),
        Type::GetMaintenanceSchedule => Action::all(ActionKind::GetMaintenanceSchedule),
        Type::GetMaintenanceStatus => Action::all(ActionKind::GetMaintenanceStatus),
        // The machine decides, too, but the conversion of these calls shows whether the role has a quota.
        Type::SetQuota => {
            let role = call.set_quota.as_ref().map_or("", |call| call.quota_request.role());
            Action::on(ActionKind::UpdateQuota, role)
        }
        Type::RemoveQuota => {
            Action::on(ActionKind::UpdateQuota, call.remove_quota.as_ref().map_or("", |call| &call.role))
        }
        Type::Unknown => return None,
    };
    forbid(policy, subject, action)
}
