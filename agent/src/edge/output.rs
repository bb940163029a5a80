//! Serves the output of containers: as `/files/output`, and as the files `stdout` and `stderr` for the clients of Mesos.

use std::sync::Arc;

use access::ActionKind;
use agent_base::output::reader;
use files::limits::READ_BYTES;
use files::{Files, FilesError, ReadFile};
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use protocol::output::{OutputPart, OutputRequest, Stream};

use super::access::subject;
use super::api::Api;
use super::error_response::ErrorResponse;
use super::file_rights::ClientFiles;

/// Handles a request to `/files/output`.
pub(super) async fn handle(api: Arc<Api>, request: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let sandbox =
        request.query.get("path").ok_or_else(|| ErrorResponse::bad_request("Missing parameter 'path'"))?;
    let files = ClientFiles::at(&api, &subject(&api, &request), sandbox)?;
    let wanted = OutputRequest::from_query(&request.query).map_err(ErrorResponse::bad_request)?;
    let part = read_output(&files, sandbox, wanted).await?;
    Ok(HttpResponse::new(StatusCode::OK, "application/octet-stream", part.encode())
        .with_header("x-content-type-options", "nosniff"))
}

/// Reads the output in the sandbox with this virtual path. A missing sandbox has the status 410, because an agent without
/// this endpoint responds with 404.
pub(super) async fn read_output(
    client: &ClientFiles,
    sandbox: &str,
    request: OutputRequest,
) -> Result<OutputPart, ErrorResponse> {
    if request.attached {
        // The confirmation lets the logger drop output that the attached reader may not have received.
        client.permit.check(ActionKind::Deploy, None)?;
    }
    match client.files.in_directory(sandbox, move |sandbox| reader::read_output(sandbox, &request)).await {
        Err(FilesError::NotFound) => Err(missing_sandbox()),
        part => Ok(part?),
    }
}

pub(super) fn missing_sandbox() -> ErrorResponse {
    ErrorResponse::new(StatusCode::GONE, "The sandbox was removed, or has not been created")
}

/// Reads a part of a file. The offsets and the size of `stdout` and `stderr` count all output since the start of the
/// container, so that a client which follows them needs to know nothing about rotation. If the output at the offset has
/// been removed, the part has a higher offset.
pub(super) async fn read_file(
    files: &Files,
    path: &str,
    offset: Option<u64>,
    length: Option<u64>,
) -> Result<ReadFile, FilesError> {
    if let Some((directory, name)) = path.rsplit_once('/')
        && let Some(stream) = Stream::named(name)
    {
        let length = length.unwrap_or(u64::MAX).min(READ_BYTES as u64);
        let read = move |directory: &_| reader::read_stream(directory, stream, offset, length);
        match files.in_directory(directory, read).await {
            Ok(Some(part)) => return Ok(part),
            // Any other file with this name, and the errors for its path, are as in Mesos.
            Ok(None) | Err(FilesError::NotFound | FilesError::Rejected(_) | FilesError::Invalid(_)) => {}
            Err(error @ (FilesError::Busy(_) | FilesError::Changed(_) | FilesError::Failed(_))) => {
                return Err(error);
            }
        }
    }
    files.read(path, offset, length).await
}
