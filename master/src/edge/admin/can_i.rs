//! Explains permissions, for `meseta auth can-i`.

use std::sync::Arc;

use ::access::{Action, ActionKind, Level, Subject, decide};
use api::permissions::{CAN_I, PermissionAnswer, PermissionQuestion};
use api::{ApiError, ErrorCode};
use axum::extract::State;
use router::{Failure, Json, Original};

use crate::edge::Api;
use crate::edge::subject::subject;

/// Returns whether an action is permitted, and why.
#[utoipa::path(post, path = CAN_I, tag = "access", request_body = PermissionQuestion, responses(
    (status = OK, description = "The decision", body = PermissionAnswer),
))]
pub(crate) async fn can_i(
    State(api): State<Arc<Api>>,
    Original(request): Original,
    Json(question): Json<PermissionQuestion>,
) -> Result<Json<PermissionAnswer>, Failure> {
    let kind = question.action.parse::<ActionKind>().map_err(|reason| {
        let names: Vec<&str> = ActionKind::ALL.iter().map(|kind| kind.name()).collect();
        ApiError::invalid(format!("{reason}: expected one of {}", names.join(", ")))
    })?;
    let about = subject_of(&question, subject(&request))?;
    let team =
        question.team.as_deref().map_or(Ok(about.own_team()), str::parse).map_err(ApiError::invalid)?;
    let policy = api.policy.current();
    let mut decision =
        decide(&policy, &about, &Action { kind, object: question.object.as_deref(), team: Some(&team) });
    // The grants of a team are of use only to those who may deploy in it.
    let membership = decide(&policy, &about, &Action::all(ActionKind::Deploy).in_team(&team));
    if kind.is_requested_by_tasks() && policy.separates_teams() && !membership.allowed {
        decision = membership;
    }
    Ok(Json(PermissionAnswer { allowed: decision.allowed, explanation: decision.to_string() }))
}

/// Returns the subject that a question is about.
fn subject_of(question: &PermissionQuestion, sender: Subject) -> Result<Subject, ApiError> {
    if question.principal.is_none() && question.role.is_none() {
        return Ok(sender);
    }
    if sender.level < Some(Level::Operator) {
        let reason =
            "403 Forbidden. The permissions of others are shown only to the roles operator and admin";
        return Err(ApiError::new(ErrorCode::Forbidden, reason));
    }
    let level =
        question.role.as_deref().map_or(Ok(Level::Framework), str::parse).map_err(ApiError::invalid)?;
    Ok(Subject { level: Some(level), principal: question.principal.clone() })
}
