//! The feed of the cluster's changes for planning frameworks.

use std::sync::Arc;

use api::ApiError;
use api::cluster::{CHANGES, ClusterQuery, ClusterUpdate};
use axum::extract::State;
use router::{Failure, Json, Original, Query};

use crate::core::{Input, Response};
use crate::edge::subject::subject;
use crate::edge::{Api, responses};

/// Lists the agents and roles that have changed since an earlier response.
#[utoipa::path(get, path = CHANGES, tag = "tasks", params(ClusterQuery), responses(
    (status = OK, description = "The changes, or the whole cluster", body = ClusterUpdate),
    (status = FORBIDDEN, description = "The client is neither an administrator nor a planning framework", body = ApiError),
))]
pub(crate) async fn cluster_changes(
    State(api): State<Arc<Api>>,
    Original(request): Original,
    Query(query): Query<ClusterQuery>,
) -> Result<Json<ClusterUpdate>, Failure> {
    let subject = subject(&request);
    match api.request_for(subject, |request_id, subject| Input::ReadFeed { request_id, subject, query }).await
    {
        Response::Cluster(changes) => Ok(Json(*changes)),
        other => Err(responses::respond(other).into()),
    }
}
