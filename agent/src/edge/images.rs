//! Lists and removes the images of the agent.

use std::sync::Arc;

use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use protocol::wire::v1::agent::call::PruneImages;
use serde_json::json;
use tokio::task::spawn_blocking;

use super::api::Api;
use super::error_response::ErrorResponse;

/// Responds to `GET /images`.
pub(super) async fn list(api: Arc<Api>, _: HttpRequest) -> HttpResponse {
    match spawn_blocking(move || api.statistics.images().map(|store| store.list())).await {
        Ok(images) => HttpResponse::json(&json!({ "images": images.unwrap_or_default() })),
        Err(_) => ErrorResponse::unavailable().into(),
    }
}

/// Responds to the call PRUNE_IMAGES.
pub(super) async fn prune(api: &Api, call: Option<PruneImages>) -> Result<HttpResponse, ErrorResponse> {
    let excluded = call.unwrap_or_default().excluded_images.into_iter();
    let excluded: Vec<String> = excluded.filter_map(|image| Some(image.docker?.name)).collect();
    let store = api.statistics.images();
    match spawn_blocking(move || store.map_or(Ok(()), |store| store.prune(&excluded))).await {
        Ok(Ok(())) => Ok(HttpResponse::empty(StatusCode::OK)),
        Ok(Err(error)) => Err(ErrorResponse::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("Failed to prune images: {error}"),
        )),
        Err(_) => Err(ErrorResponse::unavailable()),
    }
}
