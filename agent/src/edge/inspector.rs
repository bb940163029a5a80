//! Answers the requests that a master makes for its clients: for files in sandboxes, resource usage, and tickets.
//!
//! Sandboxes are found in the work directory, so that they can be read until they are removed, also when the agent has restarted
//! or no longer lists their executors.

use std::sync::Arc;

use ::access::{RequestSlots, Requirement, Subject};
use ::api::sandboxes::{FileEntry, PartHashes};
use ::api::tickets::{IssuedTicket, TicketScope};
use bytes::Bytes;
use files::{FileInfo, Files, FilesError, PageQuery, ReadFile};
use libactor::http::{HttpBody, HttpResponse, StatusCode};
use libactor::{Reply, SpawnError, VerifiedIdentity, actor, message};
use protocol::messages::{
    HashedPart, Inspection, InspectionResult, InspectionTarget, SandboxLocation, inspector_name,
};
use serde::Serialize;

use super::access::{self, ViewRights};
use super::api::Api;
use super::error_response::ErrorResponse;
use super::file_rights::ClientFiles;
use super::sandboxes::RunOwner;
use super::statistics::{Container, containers};
use super::{output, sandbox_files, tickets};

/// Maximum number of inspections in progress; further ones are rejected. Each may occupy a thread.
const MAX_INSPECTIONS: usize = 32;

#[message(reply = InspectionResult, name = "meseta.agent.Inspect")]
pub(crate) struct Inspect(Inspection);

#[message(reply = Option<IssuedTicket>, name = "meseta.agent.IssueTicket")]
pub(crate) struct IssueTicket(VerifiedIdentity, TicketScope);

struct Inspector {
    api: Arc<Api>,
    slots: RequestSlots,
}

/// Starts the inspector beside the agent's actor with this name.
pub(crate) fn start(api: &Arc<Api>, agent: &str) -> Result<(), SpawnError> {
    let inspector =
        Inspector { api: api.clone(), slots: RequestSlots::with_part(MAX_INSPECTIONS, MAX_INSPECTIONS / 2) };
    api.node.spawn_with(&inspector_name(agent), |_| inspector, libactor::Behavior::install).map(drop)
}

#[actor]
impl Inspector {
    fn issue_ticket(&mut self, IssueTicket(holder, scope): IssueTicket, reply: Reply<Option<IssuedTicket>>) {
        reply.send(tickets::issue(&self.api, holder, scope));
    }

    fn inspect(&mut self, Inspect(inspection): Inspect, reply: Reply<InspectionResult>) {
        let subject = Subject::new(&inspection.role, inspection.principal.as_deref());
        let Some(slot) = self.slots.try_acquire(subject.clone()) else {
            return reply.send(failure(ErrorResponse::unavailable()));
        };
        let api = self.api.clone();
        libactor::task::spawn(async move {
            reply.send(answer(&api, subject, inspection.target).await.unwrap_or_else(failure));
            drop(slot);
        });
    }
}

async fn answer(
    api: &Api,
    subject: Subject,
    target: InspectionTarget,
) -> Result<InspectionResult, ErrorResponse> {
    let body = match target {
        InspectionTarget::File { location, offset, length } => {
            let (client, path) = open(api, &subject, &location).await?;
            return Ok(file_part(client.files.read(&path, offset, length).await?));
        }
        InspectionTarget::FollowedFile { location, offset, length } => {
            let (client, path) = open(api, &subject, &location).await?;
            return Ok(file_part(output::read_file(&client.files, &path, offset, length).await?));
        }
        InspectionTarget::Output { location, request } => {
            let (client, path) = open(api, &subject, &location).await?;
            output::read_output(&client, &path, request).await?.encode()
        }
        InspectionTarget::Directory(location) => {
            let (client, path) = open(api, &subject, &location).await?;
            let entries = client.files.browse(&path).await?;
            blocking(move || encode(&entries.iter().map(entry).collect::<Vec<_>>())).await?
        }
        InspectionTarget::Hashes { location, parts } => {
            let (client, path) = open(api, &subject, &location).await?;
            encode(&hash_parts(&client.files, &path, &parts).await)?
        }
        InspectionTarget::Listings { location, directories, after, name } => {
            let (client, path) = open(api, &subject, &location).await?;
            let mut page = client.files.list_page(&path, PageQuery { directories, after, name }).await?;
            let denied = std::mem::take(&mut page.denied);
            return Ok(InspectionResult { denied, ..success(sandbox_files::encode_page(page).await?) });
        }
        InspectionTarget::Archive { location, paths, position } => {
            let (client, path) = open(api, &subject, &location).await?;
            let (part, progress) = client.files.archive(&path, paths, position)?.single_part().await?;
            return Ok(InspectionResult { progress, denied: part.denied, ..success(part.bytes) });
        }
        InspectionTarget::Usage => {
            access::check(&api.policy, &subject, Requirement::endpoint("/monitor/statistics"))?;
            let snapshot = ViewRights::new(&api.policy, subject)?.containers(api.snapshot().await?);
            let usage = api.statistics.measure(&snapshot).await;
            let now = api.node.clock().now();
            let render = move || {
                let containers = containers(&snapshot, &usage, now);
                encode(&containers.iter().map(Container::statistics_entry).collect::<Vec<_>>())
            };
            blocking(render).await?
        }
    };
    Ok(success(body))
}

fn success(body: Bytes) -> InspectionResult {
    InspectionResult { status: StatusCode::OK.as_u16(), body, ..InspectionResult::default() }
}

/// Returns the hashes of the first parts, as far as they are readable and within the limits.
async fn hash_parts(files: &Files, directory: &str, parts: &[HashedPart]) -> PartHashes {
    let mut hashes = Vec::new();
    let mut bytes = 0;
    for HashedPart { path, index } in parts.iter().take(HashedPart::MAX_COUNT) {
        if bytes >= HashedPart::MAX_TOTAL_BYTES {
            break;
        }
        match files.hash_part(&format!("{}/{path}", directory.trim_end_matches('/')), *index).await {
            Ok(part) => {
                bytes += part.bytes;
                hashes.push(part.hash.to_string());
            }
            // The client then compares that file by its size and its time.
            Err(error) => {
                tracing::debug!(%error, "cannot compute the hash of a file");
                break;
            }
        }
    }
    PartHashes { hashes }
}

fn file_part(part: ReadFile) -> InspectionResult {
    InspectionResult { offset: part.offset, size: part.size, ..success(part.data) }
}

/// Returns the files of a sandbox that a subject may read, and the path of a location among them.
pub(super) async fn open(
    api: &Api,
    subject: &Subject,
    location: &SandboxLocation,
) -> Result<(ClientFiles, String), ErrorResponse> {
    let SandboxLocation { agent_id, framework_id, executor_id, container_id, path } = location;
    let run = container_id.as_ref().map_or("latest", |id| id.as_str());
    let names = [agent_id.as_str(), framework_id.as_str(), executor_id.as_str(), run];
    if let Some(name) = names.iter().find(|name| matches!(**name, "" | "." | "..") || name.contains('/')) {
        return Err(ErrorResponse::bad_request(format!("'{name}' is not a valid ID")));
    }
    let sandbox = format!("slaves/{agent_id}/frameworks/{framework_id}/executors/{executor_id}/runs/{run}");
    let known = api.sandboxes.clone();
    let directory = api.work_dir.join(sandbox);
    let files = api.files.without_attachments();
    let attach = move || {
        let missing = |error| {
            tracing::debug!(%error, "cannot open a sandbox");
            output::missing_sandbox()
        };
        files.attach("/sandbox", directory).map_err(missing)?;
        let root = files.root_of("/sandbox")?;
        let owner = known.owner_of_sandbox(&root).or_else(|| RunOwner::recorded_in(&root));
        Ok((files, root, owner))
    };
    let (files, root, owner) = blocking(attach).await?;
    Ok((ClientFiles::of_sandbox(api, subject, files, root, owner)?, format!("/sandbox/{path}")))
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ErrorResponse> + Send + 'static,
) -> Result<T, ErrorResponse> {
    tokio::task::spawn_blocking(work).await.map_err(|_| ErrorResponse::unavailable())?
}

pub(super) fn entry(info: &FileInfo) -> FileEntry {
    FileEntry {
        name: info.path.rsplit('/').next().unwrap_or_default().to_owned(),
        size: info.size,
        mtime: info.mtime.div_euclid(1_000_000_000),
        mode: info.mode_text(),
        link: info.link.clone(),
    }
}

pub(super) fn encode(value: &impl Serialize) -> Result<Bytes, ErrorResponse> {
    Ok(serde_json::to_vec(value).map_err(|error| FilesError::Failed(error.to_string()))?.into())
}

fn failure(error: ErrorResponse) -> InspectionResult {
    let HttpResponse { status, body, .. } = error.into();
    let body = match body {
        HttpBody::Full(text) if !text.is_empty() => text,
        _ => FilesError::NotFound.to_string().into(),
    };
    InspectionResult { status: status.as_u16(), body, ..InspectionResult::default() }
}
