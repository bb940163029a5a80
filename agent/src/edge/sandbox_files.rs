//! Lists directories and sends archives, for the clients that copy files from a sandbox. They can read each sandbox that
//! is still in the work directory, as the clients of a master can.

use std::sync::Arc;

use ::api::sandboxes::{ArchiveRequest, DirectoryListing, ListingPage, ListingRequest, parse_request};
use ::api::{ApiError, ErrorCode};
use bytes::Bytes;
use files::{FileInfo, Files, FilesError, PageQuery};
use libactor::http::{HttpRequest, HttpResponse, Method, StatusCode};
use protocol::messages::SandboxLocation;
use serde::de::DeserializeOwned;

use super::access::subject;
use super::api::{Api, JSON};
use super::error_response::ErrorResponse;
use super::file_rights::{ClientFiles, parts};
use super::{inspector, output};

/// Responds to [`::api::sandboxes::LIST_AT_AGENT`].
pub(super) async fn list(api: Arc<Api>, request: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let (client, path) = open(&api, &request).await?;
    let ListingRequest { directories, after, name } =
        parse(&request, |request: &ListingRequest| &request.directories)?;
    let page = list_page(&client.files, &path, PageQuery { directories, after, name }).await?;
    Ok(HttpResponse::new(StatusCode::OK, JSON, page))
}

/// Responds to [`::api::sandboxes::ARCHIVE_AT_AGENT`].
pub(super) async fn archive(api: Arc<Api>, request: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let (ClientFiles { files, permit }, path) = open(&api, &request).await?;
    let ArchiveRequest { paths, resume } = parse(&request, |request: &ArchiveRequest| &request.paths)?;
    let archive = files.archive(&path, paths, resume.map(Into::into))?;
    Ok(permit.guard(archive.response().await?))
}

/// Returns a [`ListingPage`] as JSON.
pub(super) async fn list_page(files: &Files, path: &str, query: PageQuery) -> Result<Bytes, ErrorResponse> {
    let page = files.list_page(path, query).await?;
    inspector::blocking(move || {
        let listings = page.listings.into_iter().map(listing).collect();
        inspector::encode(&ListingPage { listings, after: page.after })
    })
    .await
}

fn listing(entries: Result<Vec<FileInfo>, FilesError>) -> DirectoryListing {
    match entries {
        Ok(infos) => DirectoryListing { entries: infos.iter().map(inspector::entry).collect(), error: None },
        Err(error) => {
            let code = ErrorCode::of_status(error.status().as_u16());
            DirectoryListing { entries: Vec::new(), error: Some(ApiError::new(code, error)) }
        }
    }
}

fn parse<T: DeserializeOwned>(request: &HttpRequest, paths: fn(&T) -> &[String]) -> Result<T, ErrorResponse> {
    parse_request(&request.body, paths).map_err(|error| {
        let is_large = error.code == ErrorCode::TooLarge;
        let status = if is_large { StatusCode::PAYLOAD_TOO_LARGE } else { StatusCode::BAD_REQUEST };
        ErrorResponse::new(status, error.message)
    })
}

/// Returns the files of the sandbox in the parameter `path`, and the path of that place among them.
async fn open(api: &Api, request: &HttpRequest) -> Result<(ClientFiles, String), ErrorResponse> {
    if request.method != Method::POST {
        return Err(ErrorResponse::new(StatusCode::METHOD_NOT_ALLOWED, "Expecting a POST request"));
    }
    let names = parts(request.query.get("path").map(String::as_str).unwrap_or_default());
    let ["frameworks", framework_id, "executors", executor_id, "runs", run, below @ ..] = names.as_slice()
    else {
        return Err(ErrorResponse::bad_request(
            "Expecting 'path=/frameworks/ID/executors/ID/runs/RUN' in query",
        ));
    };
    let location = SandboxLocation {
        agent_id: api.snapshot().await?.id.clone().ok_or_else(output::missing_sandbox)?,
        framework_id: (*framework_id).into(),
        executor_id: (*executor_id).into(),
        container_id: Some((*run).into()),
        path: below.join("/"),
    };
    inspector::open(api, &subject(api, request), &location).await
}
