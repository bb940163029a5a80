//! Lists and removes the images of the agent.

use std::sync::Arc;

use agent_base::interface::ImageSummary;
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use protocol::wire::v1::agent::call::PruneImages;
use serde::Serialize;

use super::api::Api;
use super::error_response::ErrorResponse;

/// The body of the response to `GET /images`.
#[derive(Default, Serialize)]
struct ImageList {
    images: Vec<ImageSummary>,
}

/// Responds to `GET /images`.
pub(super) async fn list(api: Arc<Api>, _: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let Some(store) = api.statistics.images() else { return Ok(HttpResponse::json(&ImageList::default())) };
    let images = store.list().await.map_err(|_| ErrorResponse::unavailable())?;
    Ok(HttpResponse::json(&ImageList { images }))
}

/// Responds to the call PRUNE_IMAGES.
pub(super) async fn prune(api: &Api, call: Option<PruneImages>) -> Result<HttpResponse, ErrorResponse> {
    let excluded = call.unwrap_or_default().excluded_images.into_iter();
    let excluded: Vec<String> = excluded.filter_map(|image| Some(image.docker?.name)).collect();
    if let Some(store) = api.statistics.images() {
        store.prune(excluded).await.map_err(|error| {
            ErrorResponse::new(StatusCode::INTERNAL_SERVER_ERROR, format!("Failed to prune images: {error}"))
        })?;
    }
    Ok(HttpResponse::empty(StatusCode::OK))
}
