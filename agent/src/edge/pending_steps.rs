//! `/containerizer/debug`: shows administrators where a container hangs. Source of the fields: Mesos.

use std::sync::Arc;

use agent_base::interface::ContainerStep;
use libactor::http::{HttpRequest, HttpResponse};
use serde::Serialize;

use super::api::Api;
use super::error_response::ErrorResponse;

#[derive(Serialize)]
struct StepList {
    pending: Vec<PendingStep>,
}

#[derive(Serialize)]
struct PendingStep {
    operation: ContainerStep,
    args: StepArguments,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct StepArguments {
    container_id: String,
}

/// Responds without the help of an actor, because that may be the part that hangs.
pub(super) async fn list(api: Arc<Api>, _: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let mut pending = Vec::new();
    for (container_id, operation) in api.statistics.pending_steps() {
        pending
            .push(PendingStep { operation, args: StepArguments { container_id: container_id.to_string() } });
    }
    Ok(HttpResponse::json(&StepList { pending }))
}
