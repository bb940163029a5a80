//! Explains why a framework, a role or a task gets no resources.

use std::sync::Arc;

use api::explain::{EXPLAIN, ExplainQuery, OfferExplanations};
use api::{ApiError, ErrorCode};
use axum::extract::State;
use protocol::{Resources, Role};
use router::{Failure, Json, Original, Query};

use crate::core::explain::Question;
use crate::core::{Input, RejectionKind, Response};
use crate::edge::subject::subject;
use crate::edge::{Api, responses};

/// Maximum length of the parameter `resources`, in bytes. Each resource is compared with all agents.
const MAX_RESOURCES_BYTES: usize = 256;

/// Explains why a framework, a role or a task gets no resources.
#[utoipa::path(get, path = EXPLAIN, tag = "tasks", params(ExplainQuery), responses(
    (status = OK, description = "The causes for each role", body = OfferExplanations),
    (status = NOT_FOUND, description = "Nothing that the client may see has this name", body = ApiError),
))]
pub(crate) async fn explain(
    State(api): State<Arc<Api>>,
    Original(request): Original,
    Query(query): Query<ExplainQuery>,
) -> Result<Json<OfferExplanations>, Failure> {
    if query.resources.as_ref().is_some_and(|text| text.len() > MAX_RESOURCES_BYTES) {
        let problem =
            format!("The parameter 'resources' can have {MAX_RESOURCES_BYTES} bytes; name fewer resources");
        return Err(ApiError::invalid(problem).into());
    }
    let needed = query.resources.map(|text| Resources::parse(&text)).transpose();
    let needed =
        needed.map_err(|error| ApiError::invalid(format!("Invalid parameter 'resources': {error}")))?;
    let question =
        Question { about: query.about, role: query.role.map(Role::from), needed: needed.unwrap_or_default() };
    let subject = subject(&request);
    match api
        .request_for(subject, |request_id, subject| Input::Explain { request_id, subject, question })
        .await
    {
        Response::Explained(explanations) => Ok(Json(OfferExplanations { explanations })),
        // An unknown name is the only question that the machine considers invalid.
        Response::Rejected(RejectionKind::Invalid, reason) => {
            Err(ApiError::new(ErrorCode::NotFound, reason).into())
        }
        other => Err(responses::respond(other).into()),
    }
}
