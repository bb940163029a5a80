//! Lists directories and sends archives, for the clients that copy files from a sandbox. They can read each sandbox that
//! is still in the work directory, as the clients of a master can.

use std::path::Path;
use std::sync::Arc;

use ::api::sandboxes::{ArchiveRequest, DirectoryListing, ListingPage, ListingRequest, parse_request};
use ::api::{ApiError, ErrorCode};
use bytes::Bytes;
use files::{DirectoryPage, FileInfo, FilesError, PageQuery, report_denied};
use libactor::http::{HttpRequest, HttpResponse, Method, StatusCode};
use linux::task_dir::TaskDir;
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
    let mut page = client.files.list_page(&path, PageQuery { directories, after, name }).await?;
    report_denied(&request.reporter, std::mem::take(&mut page.denied));
    Ok(HttpResponse::new(StatusCode::OK, JSON, encode_page(page).await?))
}

/// Responds to [`::api::sandboxes::ARCHIVE_AT_AGENT`].
pub(super) async fn archive(api: Arc<Api>, request: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let (ClientFiles { files, permit }, path) = open(&api, &request).await?;
    let ArchiveRequest { paths, resume } = parse(&request, |request: &ArchiveRequest| &request.paths)?;
    let archive = files.archive(&path, paths, resume.map(Into::into))?;
    Ok(permit.guard(archive.response(request.reporter).await?))
}

/// Returns a [`ListingPage`] as JSON.
pub(super) async fn encode_page(page: DirectoryPage) -> Result<Bytes, ErrorResponse> {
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
///
/// A client may not know whether its task was part of a pod. So the parameter `task_id` selects the directory of that task,
/// if the sandbox has one.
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
    let (client, path) = inspector::open(api, &subject(api, request), &location).await?;
    let task_id = request.query.get("task_id").filter(|id| below.is_empty() && !id.contains('/'));
    let Some(link) = task_id.map(|id| format!("tasks/{id}")) else { return Ok((client, path)) };
    let root = client.files.root_of(&path)?;
    inspector::blocking(move || {
        let is_member = TaskDir::open(&root).and_then(|root| root.read_link(Path::new(&link))).is_ok();
        Ok((client, if is_member { path + &link } else { path }))
    })
    .await
}
