//! The master's part of the review of a restored cluster.

use std::sync::Arc;

use api::recovery::{CONFIRM, Confirmation, RecoveryReport, STATUS};
use api::{ApiError, Empty};
use axum::extract::State;
use router::{Failure, Json, Original};

use crate::core::{Input, OperatorRequest, Response};
use crate::edge::subject::subject;
use crate::edge::{Api, responses};

/// Reports whether a restored cluster is on hold (waiting for your confirmation), and how its agents and
/// frameworks differ from the restored state.
#[utoipa::path(get, path = STATUS, tag = "recovery",
    responses((status = OK, body = RecoveryReport), (status = "default", body = ApiError)))]
pub(crate) async fn recovery_status(State(api): State<Arc<Api>>) -> Result<Json<RecoveryReport>, Failure> {
    match api.request(|request_id| Input::RecoveryStatus { request_id }).await {
        Response::Recovery(report) => Ok(Json(report)),
        other => Err(responses::respond(other).into()),
    }
}

/// Confirms the recovery of a restored cluster, so that the master resumes normal operation. Before you send
/// this request, confirm the job scheduler's recovery with `POST /meseta/v1/jobs/recovery/confirm`.
#[utoipa::path(post, path = CONFIRM, tag = "recovery", request_body = Confirmation,
    responses((status = OK, body = Empty), (status = "default", body = ApiError)))]
pub(crate) async fn confirm_recovery(
    State(api): State<Arc<Api>>,
    Original(original): Original,
    Json(choice): Json<Confirmation>,
) -> Result<Json<Empty>, Failure> {
    let subject = subject(&original);
    let request = OperatorRequest::ConfirmRecovery(choice);
    match api
        .request_for(subject, |request_id, subject| Input::Operator { request_id, subject, request })
        .await
    {
        Response::Done => Ok(Json(Empty {})),
        other => Err(responses::respond(other).into()),
    }
}
