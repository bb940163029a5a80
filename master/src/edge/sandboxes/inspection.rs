//! Sandbox files and resource usage for clients that cannot reach the agents. Not in Mesos.
//!
//! The master reads them over its own connection to the agent, one part at a time. Both apply the policy to
//! the client. A client that does reach an agent requests a ticket for it here.
//!
//! The master passes on the client's identity, never its token. Commands try the agent first, so that the master
//! carries only the output that has no other way.

use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use ::access::launch::user_of;
use ::access::{
    AccessPolicy, Action, ActionKind, Level, RequestSlot, RequestSlots, Requirement, Subject, decide,
};
use api::sandboxes::{
    ARCHIVE, AgentQuery, ArchiveRequest, BROWSE, DOWNLOAD, ExecutorUsage, FileEntry, FilePart, FileRange,
    HASHES, HashRequest, LIST, ListingPage, ListingRequest, OUTPUT, PartHashes, READ, SandboxQuery, USAGE,
    parse_request,
};
use api::tickets::{IssuedTicket, TicketRequest, TicketScope};
use api::{ApiError, ErrorCode};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use bytes::Bytes;
use files::{ArchivePart, ArchiveParts, archive_response, report_denied};
use libactor::http::{HttpResponse, StatusCode};
use libactor::{Identity, Node, Pid, VerifiedIdentity, message};
use protocol::archive::{ArchiveProgress, FilePosition, PART_FILES};
use protocol::messages::{
    HashedPart, Inspection, InspectionResult, InspectionTarget, SandboxLocation, inspector_name,
};
use protocol::output::OutputRequest;
use protocol::{AgentId, Owner, Task};
use router::{Failure, Json, Original, Query, Raw};
use tokio::sync::mpsc;

use super::found_tasks::{container_id, task_directory};
use crate::edge::Api;
use crate::edge::responses::unavailable;
use crate::edge::snapshot::Snapshot;
use crate::edge::subject::subject;

/// Time for an agent to answer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of the request for a ticket, in bytes: enough for the longest path.
const MAX_TICKET_REQUEST_BYTES: usize = 8 << 10;
/// Maximum total length of the paths in a request for hashes, in bytes: enough for the longest paths.
const MAX_HASHED_PATH_BYTES: usize = HashedPart::MAX_COUNT * 4096;
const BYTES: &str = "application/octet-stream";
const JSON: &str = "application/json";

/// Limits the requests that wait for agents, and thus the memory for their responses.
static PENDING: LazyLock<RequestSlots> = LazyLock::new(|| RequestSlots::new(512));

/// Limits the archives that are relayed, each of which holds its paths and a few parts.
static ARCHIVES: LazyLock<RequestSlots> = LazyLock::new(|| RequestSlots::new(256));

#[message(reply = InspectionResult, name = "meseta.agent.Inspect")]
pub(crate) struct Inspect(Inspection);

#[message(reply = Option<IssuedTicket>, name = "meseta.agent.IssueTicket")]
pub(crate) struct IssueTicket(VerifiedIdentity, TicketScope);

/// Creates a ticket, a five-minute credential that is valid for one purpose on one agent.
///
/// A ticket grants no permissions beyond those its holder already has. Only the agent that it was created for
/// accepts it.
#[utoipa::path(post, path = api::tickets::CREATE, tag = "sandboxes", request_body = TicketRequest, responses(
    (status = OK, description = "The ticket", body = IssuedTicket),
))]
pub(crate) async fn create_ticket(
    reader: SandboxReader,
    Original(original): Original,
    Json(request): Json<TicketRequest>,
) -> Result<Json<IssuedTicket>, Failure> {
    if original.body.len() > MAX_TICKET_REQUEST_BYTES {
        let reason = format!("The body is longer than {MAX_TICKET_REQUEST_BYTES} bytes");
        return Err(ApiError::new(ErrorCode::TooLarge, reason).into());
    }
    let holder = match &original.identity {
        Identity::Verified(verified) => VerifiedIdentity::clone(verified),
        other => VerifiedIdentity { role: other.role().to_owned(), principal: None, node: None, login: None },
    };
    let agent = reader.agent(&request.agent_id)?;
    let _permit = reserve_request(&agent.subject)?;
    let issued = agent.node.ask(&agent.inspector, IssueTicket(holder, request.scope), TIMEOUT).await;
    let open = || ApiError::invalid("The agent is local or insecure, and issues no tickets");
    Ok(Json(issued.map_err(no_answer)?.ok_or_else(open)?))
}

/// Reads the next chunk of a task's stdout and stderr.
///
/// The response is one line of JSON (described in `docs/programming/http-api.md`), followed by the raw output.
#[utoipa::path(get, path = OUTPUT, tag = "sandboxes",
    params(
        SandboxQuery,
        ("stdout" = Option<u64>, Query, description = "Offset at which standard output is continued"),
        ("stderr" = Option<u64>, Query, description = "Offset at which standard error is continued"),
        ("tail" = Option<u64>, Query, description = "Skips everything before this number of last lines"),
        ("since" = Option<u64>, Query, description = "Skips the output before this time, in nanoseconds since 1970"),
        ("length" = Option<u64>, Query, description = "Maximum number of bytes, up to 512 KiB"),
        ("attached" = Option<bool>, Query, description = "Confirms the receipt of everything before the offsets"),
    ),
    responses((status = OK, description = "A part of the output", content_type = "application/octet-stream")),
)]
pub(crate) async fn read_output(
    reader: SandboxReader,
    Original(original): Original,
    Query(file): Query<SandboxQuery>,
) -> Result<Raw, Failure> {
    let SandboxFile { agent, location } = reader.locate(&file).await?;
    let request = OutputRequest::from_query(&original.query).map_err(ApiError::invalid)?;
    let part = agent.read(InspectionTarget::Output { location, request }).await?;
    Ok(Raw(HttpResponse::new(StatusCode::OK, BYTES, part.body)))
}

/// Reads up to 64 KiB of a file in a task's sandbox.
#[utoipa::path(get, path = READ, tag = "sandboxes", params(SandboxQuery, FileRange), responses(
    (status = OK, description = "A part of the file", content_type = "application/octet-stream", headers(
        ("x-file-offset" = u64, description = "Position of the first byte"),
        ("x-file-size" = u64, description = "Size of the whole file, in bytes"),
    )),
))]
pub(crate) async fn read_file(
    reader: SandboxReader,
    Query(file): Query<SandboxQuery>,
    Query(FileRange { offset, length }): Query<FileRange>,
) -> Result<Raw, Failure> {
    let SandboxFile { agent, location } = reader.locate(&file).await?;
    let part = agent.read(InspectionTarget::FollowedFile { location, offset, length }).await?;
    Ok(Raw(HttpResponse::new(StatusCode::OK, BYTES, part.body)
        .with_header("x-file-offset", &part.offset.to_string())
        .with_header("x-file-size", &part.size.to_string())))
}

/// Lists a directory in a task's sandbox.
#[utoipa::path(get, path = BROWSE, tag = "sandboxes", params(SandboxQuery), responses(
    (status = OK, description = "The entries of the directory", body = Vec<FileEntry>),
))]
pub(crate) async fn browse_directory(
    reader: SandboxReader,
    Query(directory): Query<SandboxQuery>,
) -> Result<Raw, Failure> {
    let SandboxFile { agent, location } = reader.locate(&directory).await?;
    let entries = agent.read(InspectionTarget::Directory(location)).await?;
    Ok(Raw(HttpResponse::new(StatusCode::OK, JSON, entries.body)))
}

/// Downloads a file from a task's sandbox.
///
/// If the download fails partway, the body is shorter than the `Content-Length` header says.
#[utoipa::path(get, path = DOWNLOAD, tag = "sandboxes", params(SandboxQuery), responses(
    (status = OK, description = "The whole file", content_type = "application/octet-stream"),
))]
pub(crate) async fn download_file(
    reader: SandboxReader,
    Query(file): Query<SandboxQuery>,
) -> Result<Raw, Failure> {
    let SandboxFile { agent, location } = reader.locate(&file).await?;
    Ok(Raw(agent.download(location).await?))
}

/// Lists several directories in a task's sandbox, one page at a time.
#[utoipa::path(post, path = LIST, tag = "sandboxes", params(SandboxQuery), request_body = ListingRequest, responses(
    (status = OK, description = "The next entries", body = ListingPage),
))]
pub(crate) async fn list_directories(
    reader: SandboxReader,
    Original(original): Original,
    Query(directory): Query<SandboxQuery>,
) -> Result<Raw, Failure> {
    let ListingRequest { directories, after, name } =
        parse_request(&original.body, |request: &ListingRequest| &request.directories)?;
    let SandboxFile { agent, location } = reader.locate(&directory).await?;
    let page = agent.read(InspectionTarget::Listings { location, directories, after, name }).await?;
    report_denied(&original.reporter, page.denied);
    Ok(Raw(HttpResponse::new(StatusCode::OK, JSON, page.body)))
}

/// Downloads several files from a task's sandbox as a tar archive.
///
/// `docs/programming/http-api.md` describes how the archive reports missing files. If the download fails partway, the
/// response is aborted.
#[utoipa::path(post, path = ARCHIVE, tag = "sandboxes", params(SandboxQuery), request_body = ArchiveRequest, responses(
    (status = OK, description = "The archive", content(("application/x-tar"))),
))]
pub(crate) async fn archive_files(
    reader: SandboxReader,
    Original(original): Original,
    Query(directory): Query<SandboxQuery>,
) -> Result<Raw, Failure> {
    let ArchiveRequest { paths, resume } =
        parse_request(&original.body, |request: &ArchiveRequest| &request.paths)?;
    let SandboxFile { agent, location } = reader.locate(&directory).await?;
    let slot = ARCHIVES.try_acquire(agent.subject.clone()).ok_or_else(busy)?;
    let position = resume.map(Into::into);
    let archive = RelayedArchive { agent, location, paths: paths.into(), position, _slot: slot };
    Ok(Raw(archive_response(archive, original.reporter.clone()).await?))
}

/// Computes the hashes of parts of files in a task's sandbox.
///
/// With them, a client can find the files that a task has changed without downloading them.
#[utoipa::path(post, path = HASHES, tag = "sandboxes", params(SandboxQuery), request_body = HashRequest, responses(
    (status = OK, description = "The hashes", body = PartHashes),
))]
pub(crate) async fn hash_files(
    reader: SandboxReader,
    Query(directory): Query<SandboxQuery>,
    Json(request): Json<HashRequest>,
) -> Result<Raw, Failure> {
    let path_bytes: usize = request.parts.iter().map(|part| part.path.len()).sum();
    if request.parts.len() > HashedPart::MAX_COUNT || path_bytes > MAX_HASHED_PATH_BYTES {
        let reason =
            format!("The request has more than {} parts, or their paths are too long", HashedPart::MAX_COUNT);
        return Err(ApiError::new(ErrorCode::TooLarge, reason).into());
    }
    let SandboxFile { agent, location } = reader.locate(&directory).await?;
    let parts =
        request.parts.into_iter().map(|FilePart { path, index }| HashedPart { path, index }).collect();
    let hashes = agent.read(InspectionTarget::Hashes { location, parts }).await?;
    Ok(Raw(HttpResponse::new(StatusCode::OK, JSON, hashes.body)))
}

/// Returns the resource usage of an agent's executors (the processes that run its tasks).
#[utoipa::path(get, path = USAGE, tag = "sandboxes", params(AgentQuery), responses(
    (status = OK, description = "The agent's `/monitor/statistics`", body = Vec<ExecutorUsage>),
))]
pub(crate) async fn agent_usage(
    reader: SandboxReader,
    Query(query): Query<AgentQuery>,
) -> Result<Raw, Failure> {
    let usage = reader.agent(&query.agent_id)?.read(InspectionTarget::Usage).await?;
    Ok(Raw(HttpResponse::new(StatusCode::OK, JSON, usage.body)))
}

/// Returns the [`ExecutorUsage`] of all teams on an agent as JSON, for the master's own history.
///
/// # Errors
/// The agent is not connected, or does not answer.
pub(crate) async fn read_all_usage(
    api: Arc<Api>,
    snapshot: Snapshot,
    agent_id: &AgentId,
) -> Result<Bytes, ApiError> {
    let agent = SandboxReader { api, snapshot, subject: Subject::ADMIN }.agent(agent_id)?;
    Ok(agent.read(InspectionTarget::Usage).await?.body)
}

/// A client that may read from agents, with the state of the cluster at the time of its request.
pub(crate) struct SandboxReader {
    api: Arc<Api>,
    snapshot: Snapshot,
    subject: Subject,
}

/// A file that a client may read, and the connection to its agent.
struct SandboxFile {
    agent: AgentReader,
    location: SandboxLocation,
}

impl FromRequestParts<Arc<Api>> for SandboxReader {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, api: &Arc<Api>) -> Result<Self, Failure> {
        let Original(request) = Original::from_request_parts(parts, api).await?;
        let subject = subject(&request);
        // The flags that open the pages of a master to everyone must not open its agents.
        if subject.principal.is_none() && subject.level != Some(Level::Admin) {
            return Err(forbidden("403 Forbidden. Reading from agents needs a login").into());
        }
        let snapshot = api.view.snapshot().await.ok_or_else(unavailable)?;
        Ok(Self { api: api.clone(), snapshot, subject })
    }
}

impl SandboxReader {
    fn agent(&self, agent_id: &AgentId) -> Result<AgentReader, ApiError> {
        let agent = self.snapshot.agents.get(agent_id).filter(|agent| agent.connected);
        let agent = agent.ok_or_else(|| {
            ApiError::new(ErrorCode::BadGateway, format!("Agent {agent_id} is not connected"))
        })?;
        let inspector = Pid::new(inspector_name(agent.pid.name()), agent.pid.address());
        Ok(AgentReader { node: self.api.node.clone(), inspector, subject: self.subject.clone() })
    }

    async fn locate(&self, query: &SandboxQuery) -> Result<SandboxFile, ApiError> {
        let path = query.path.as_deref().unwrap_or_default();
        let location = if let Some(task) = self.find_task(query)? {
            location_in(&self.snapshot, task, path)
        } else if let Some(agent_id) = &query.agent_id {
            self.locate_forgotten(query, agent_id, path).await?
        } else {
            let reason = format!("Framework {} has no task {}", query.framework_id, query.task_id);
            return Err(ApiError::new(ErrorCode::Gone, reason));
        };
        Ok(SandboxFile { agent: self.agent(&location.agent_id)?, location })
    }

    /// Returns the task that a query names, or `None` if it is unknown or hidden from the client.
    ///
    /// # Errors
    /// The client may see the task, but not read its sandbox.
    fn find_task(&self, query: &SandboxQuery) -> Result<Option<&Task>, ApiError> {
        let completed = || self.snapshot.completed_frameworks.iter().find(|one| one.id == query.framework_id);
        let Some(framework) = self.snapshot.frameworks.get(&query.framework_id).or_else(completed) else {
            return Ok(None);
        };
        let lists = [&framework.tasks, &framework.unreachable_tasks, &framework.completed_tasks];
        let Some(view) = lists.into_iter().find_map(|tasks| tasks.get(&query.task_id)) else {
            return Ok(None);
        };
        let user = view.task.user.as_deref();
        let owner = Owner::of(&view.task.labels, &framework.info);
        // A task that a framework runs for another owner is treated as if that owner had its own framework.
        let of_framework = user.filter(|_| owner != Owner::of_framework(&framework.info));
        let decision = |kind, user| {
            decide(
                &self.api.policy.current(),
                &self.subject,
                &Action::on(kind, user_of(user, &framework.info.user)).in_team(&owner.team),
            )
        };
        if !decision(ActionKind::ViewFramework, of_framework).allowed
            || !decision(ActionKind::ViewTask, user).allowed
        {
            return Ok(None);
        }
        let access = decision(ActionKind::AccessSandbox, user);
        if access.allowed { Ok(Some(&view.task)) } else { Err(forbidden(access.rejection(&self.subject))) }
    }

    /// Locates a file of a task that this master no longer lists, and whose executor had the same ID. Its
    /// user is unknown too, so the ACLs must permit all users. The agent has recorded its team, and decides about that.
    async fn locate_forgotten(
        &self,
        query: &SandboxQuery,
        agent_id: &AgentId,
        path: &str,
    ) -> Result<SandboxLocation, ApiError> {
        let acls = AccessPolicy::mesos(self.api.policy.current().rules.acls.clone());
        for kind in [ActionKind::ViewFramework, ActionKind::ViewTask, ActionKind::AccessSandbox] {
            Requirement::all(kind).check(&acls, &self.subject).map_err(forbidden)?;
        }
        let task_id = query.task_id.as_str();
        // The ID of a job's sidecar is that of its main task, a plus sign and its name.
        let main_id = task_id.split_once('+').map_or(task_id, |(main_id, _)| main_id);
        let in_pod = SandboxLocation {
            agent_id: agent_id.clone(),
            framework_id: query.framework_id.clone(),
            executor_id: main_id.into(),
            container_id: None,
            path: format!("tasks/{task_id}/stdout"),
        };
        let probe = InspectionTarget::File { location: in_pod.clone(), offset: None, length: None };
        match self.agent(agent_id)?.read(probe).await {
            Ok(_) => Ok(SandboxLocation { path: format!("tasks/{task_id}/{path}"), ..in_pod }),
            Err(error) if error.code == ErrorCode::NotFound => {
                Ok(SandboxLocation { executor_id: task_id.into(), path: path.to_owned(), ..in_pod })
            }
            Err(error) => Err(error),
        }
    }
}

fn forbidden(reason: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::Forbidden, reason)
}

fn reserve_request(subject: &Subject) -> Result<RequestSlot, ApiError> {
    PENDING.try_acquire(subject.clone()).ok_or_else(busy)
}

fn busy() -> ApiError {
    ApiError::new(ErrorCode::Unavailable, "Too many reads are in progress; try again later")
}

fn no_answer(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::BadGateway, format!("The agent does not answer: {error}"))
}

fn location_in(snapshot: &Snapshot, task: &Task, path: &str) -> SandboxLocation {
    let container = container_id(task);
    let run = std::iter::successors(container.as_ref(), |container| container.parent.as_deref()).last();
    SandboxLocation {
        agent_id: task.agent_id.clone(),
        framework_id: task.framework_id.clone(),
        executor_id: task.executor_id.clone(),
        container_id: run.map(|run| run.value.as_str().into()),
        path: format!("{}/{path}", task_directory(snapshot, task, container.as_ref()))
            .trim_matches('/')
            .to_owned(),
    }
}

/// The rest of an archive. The agent checks the client's permissions again for each part.
struct RelayedArchive {
    agent: AgentReader,
    location: SandboxLocation,
    paths: VecDeque<String>,
    /// The place at which the first path continues.
    position: Option<FilePosition>,
    _slot: RequestSlot,
}

impl ArchiveParts for RelayedArchive {
    type Error = ApiError;

    async fn next_part(mut self) -> Result<(ArchivePart, Option<Self>), ApiError> {
        let paths = Vec::from_iter(self.paths.iter().take(PART_FILES).cloned());
        let requested = paths.len();
        let location = self.location.clone();
        let part = self
            .agent
            .read(InspectionTarget::Archive { location, paths, position: self.position.take() })
            .await?;
        let ArchiveProgress { finished, position } = part.progress;
        if finished > requested || (part.body.is_empty() && requested > 0) {
            return Err(ApiError::new(
                ErrorCode::BadGateway,
                "The agent has sent an invalid part of an archive",
            ));
        }
        self.paths.drain(..finished);
        self.position = position;
        Ok((ArchivePart { bytes: part.body, denied: part.denied }, (!self.paths.is_empty()).then_some(self)))
    }
}

/// Reads from one agent for one client.
struct AgentReader {
    node: Node,
    inspector: Pid,
    subject: Subject,
}

impl AgentReader {
    async fn read(&self, target: InspectionTarget) -> Result<InspectionResult, ApiError> {
        let _permit = reserve_request(&self.subject)?;
        let role = self.subject.level.map_or("", Level::name).to_owned();
        let inspection = Inspection { role, principal: self.subject.principal.clone(), target };
        let result = self.node.ask(&self.inspector, Inspect(inspection), TIMEOUT).await.map_err(no_answer)?;
        let code = match StatusCode::from_u16(result.status) {
            Ok(StatusCode::OK) => return Ok(result),
            Ok(status) if status.is_client_error() => ErrorCode::of_status(result.status),
            _ => ErrorCode::BadGateway,
        };
        Err(ApiError::new(code, String::from_utf8_lossy(&result.body).trim()))
    }

    /// Sends a file as fast as the client reads it. After a failure, the response is shorter than announced.
    async fn download(self, location: SandboxLocation) -> Result<HttpResponse, ApiError> {
        let name = location.path.rsplit('/').next().unwrap_or_default();
        let name =
            name.replace(|letter: char| !letter.is_ascii_alphanumeric() && !".-".contains(letter), "_");
        let part =
            move |offset, length| InspectionTarget::File { location: location.clone(), offset, length };
        let size = self.read(part(None, None)).await?.size;
        let (sender, chunks) = mpsc::channel(1);
        libactor::task::spawn(async move {
            let mut offset = 0;
            while offset < size
                && let Ok(room) = sender.reserve().await
            {
                match self.read(part(Some(offset), Some(size - offset))).await {
                    Ok(read) if !read.body.is_empty() && read.size >= size => {
                        offset += read.body.len() as u64;
                        room.send(read.body);
                    }
                    Ok(_) => {
                        return tracing::info!(agent = %self.inspector, "download aborted: the file was truncated");
                    }
                    Err(error) => {
                        return tracing::warn!(agent = %self.inspector, reason = error.message, "download failed");
                    }
                }
            }
        });
        Ok(HttpResponse::stream(BYTES, chunks)
            .with_header("content-length", &size.to_string())
            .with_header("content-disposition", &format!("attachment; filename=\"{name}\"")))
    }
}
