//! Permissions for operator calls.

use access::{ActionKind, Requirement, Subject};
use protocol::wire::v1::agent::Call;
use protocol::wire::v1::agent::call::Type;

use crate::edge::access::check as check_requirement;
use crate::edge::api::Api;
use crate::edge::error_response::ErrorResponse;

/// Checks that a subject may send a call.
///
/// # Errors
/// 403 with the reason.
pub(super) fn check(api: &Api, subject: &Subject, call: &Call) -> Result<(), ErrorResponse> {
    let kind = match call.r#type() {
        // All clients with a login may read these.
        Type::Unknown | Type::GetHealth | Type::GetVersion | Type::GetLoggingLevel => return Ok(()),
        // Filtered by view permissions.
        Type::GetState
        | Type::GetFrameworks
        | Type::GetExecutors
        | Type::GetOperations
        | Type::GetTasks
        | Type::GetAgent
        | Type::GetContainers => return Ok(()),
        // Decided by the path.
        Type::ListFiles | Type::ReadFile => return Ok(()),
        Type::GetMetrics => {
            return check_requirement(&api.policy, subject, Requirement::endpoint("/metrics/snapshot"));
        }
        Type::GetFlags => ActionKind::ViewFlags,
        Type::SetLoggingLevel => ActionKind::SetLogLevel,
        Type::GetResourceProviders => ActionKind::ViewResourceProvider,
        // Decided by the container, before this function is reached.
        Type::LaunchNestedContainer
        | Type::LaunchNestedContainerSession
        | Type::WaitNestedContainer
        | Type::KillNestedContainer
        | Type::RemoveNestedContainer
        | Type::AttachContainerInput
        | Type::AttachContainerOutput
        | Type::LaunchContainer
        | Type::WaitContainer
        | Type::KillContainer
        | Type::RemoveContainer => return Err(ErrorResponse::not_implemented()),
        Type::AddResourceProviderConfig
        | Type::UpdateResourceProviderConfig
        | Type::RemoveResourceProviderConfig => ActionKind::ModifyResourceProviderConfig,
        Type::MarkResourceProviderGone => ActionKind::MarkResourceProviderGone,
        Type::PruneImages => ActionKind::PruneImages,
    };
    check_requirement(&api.policy, subject, Requirement::all(kind))
}
