//! Sandbox files and resource usage for clients that cannot reach the agents. Not in Mesos.
//!
//! The master reads them over its own connection to the agent, one part at a time. Both apply their ACLs to the client.

use std::sync::Arc;
use std::time::Duration;

use access::launch::user_of;
use access::{Action, ActionKind, Level, Requirement, Subject, decide};
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use libactor::{Node, Pid, message};
use protocol::messages::{Inspection, InspectionResult, InspectionTarget, SandboxLocation, inspector_name};
use protocol::output::OutputRequest;
use protocol::{AgentId, Task, TaskId};
use tokio::sync::{Semaphore, mpsc};

use super::Api;
use super::access::subject;
use super::masters::only_get;
use super::responses::unavailable;
use super::snapshot::Snapshot;
use super::task_search::{container_id, task_directory};

/// Time for an agent to answer.
const TIMEOUT: Duration = Duration::from_secs(10);
const BYTES: &str = "application/octet-stream";
const JSON: &str = "application/json";

/// Limits the requests that wait for agents, and thus the memory for their responses.
static PENDING: Semaphore = Semaphore::const_new(512);

#[message(reply = InspectionResult, name = "meseta.agent.Inspect")]
struct Inspect(Inspection);

#[derive(Clone, Copy, Debug)]
pub(super) enum InspectionKind {
    Read,
    Output,
    Browse,
    Download,
    Usage,
}

/// Paths of the endpoints, with their help texts.
pub(super) const ENDPOINTS: [(&str, InspectionKind, &str); 5] = [
    (
        "/sandbox/output",
        InspectionKind::Output,
        "the output of a task. Parameters: framework_id, task_id, stdout, stderr, tail, since, length",
    ),
    (
        "/sandbox/read",
        InspectionKind::Read,
        "a part of a task's file. Parameters: framework_id, task_id, path, offset, length",
    ),
    (
        "/sandbox/browse",
        InspectionKind::Browse,
        "a directory of a task. Parameters: framework_id, task_id, path",
    ),
    (
        "/sandbox/download",
        InspectionKind::Download,
        "a whole file of a task. Parameters: framework_id, task_id, path",
    ),
    ("/agents/usage", InspectionKind::Usage, "resource usage of an agent's containers. Parameter: agent_id"),
];

/// Status and text of an error response.
type Refusal = (StatusCode, String);

/// Handles a request.
pub(super) async fn respond(api: Arc<Api>, request: HttpRequest, kind: InspectionKind) -> HttpResponse {
    if let Some(rejection) = only_get(&request) {
        return rejection;
    }
    let Some(snapshot) = api.view.snapshot().await else { return unavailable() };
    let response = answer(&api, &snapshot, &request, kind).await;
    // Browsers must not guess a type from contents that a task has written.
    response
        .unwrap_or_else(|(status, text)| HttpResponse::text(status, text))
        .with_header("x-content-type-options", "nosniff")
}

async fn answer(
    api: &Api,
    snapshot: &Snapshot,
    request: &HttpRequest,
    kind: InspectionKind,
) -> Result<HttpResponse, Refusal> {
    let subject = subject(request);
    // The flags that open the pages of a master to everyone must not open its agents.
    if subject.principal.is_none() && subject.level != Some(Level::Admin) {
        return Err((StatusCode::FORBIDDEN, "403 Forbidden. Reading from agents needs a login".to_owned()));
    }
    let in_sandbox = async || {
        let path = request.query.get("path").map_or("", String::as_str);
        let location = match find_task(api, snapshot, request, &subject) {
            Err((StatusCode::GONE, _)) if request.query.contains_key("agent_id") => {
                locate_forgotten(api, snapshot, request, &subject, path).await?
            }
            task => locate(task?, path),
        };
        Ok::<_, Refusal>((AgentReader::new(api, snapshot, &location.agent_id, &subject)?, location))
    };
    match kind {
        InspectionKind::Usage => {
            let agent = AgentReader::new(api, snapshot, &required(request, "agent_id")?.into(), &subject)?;
            Ok(HttpResponse::new(StatusCode::OK, JSON, agent.read(InspectionTarget::Usage).await?.body))
        }
        InspectionKind::Browse => {
            let (agent, location) = in_sandbox().await?;
            Ok(HttpResponse::new(
                StatusCode::OK,
                JSON,
                agent.read(InspectionTarget::Directory(location)).await?.body,
            ))
        }
        InspectionKind::Read => {
            let (agent, location) = in_sandbox().await?;
            let (offset, length) = (number(request, "offset")?, number(request, "length")?);
            let part = agent.read(InspectionTarget::FollowedFile { location, offset, length }).await?;
            Ok(HttpResponse::new(StatusCode::OK, BYTES, part.body)
                .with_header("x-file-offset", &part.offset.to_string())
                .with_header("x-file-size", &part.size.to_string()))
        }
        InspectionKind::Output => {
            let (agent, location) = in_sandbox().await?;
            let request = OutputRequest::from_query(&request.query)
                .map_err(|invalid| (StatusCode::BAD_REQUEST, invalid.to_string()))?;
            let part = agent.read(InspectionTarget::Output { location, request }).await?;
            Ok(HttpResponse::new(StatusCode::OK, BYTES, part.body))
        }
        InspectionKind::Download => {
            let (agent, location) = in_sandbox().await?;
            agent.download(location).await
        }
    }
}

fn required<'a>(request: &'a HttpRequest, name: &str) -> Result<&'a str, Refusal> {
    let value = request.query.get(name).map(String::as_str);
    value.ok_or_else(|| (StatusCode::BAD_REQUEST, format!("Missing parameter '{name}'")))
}

fn number(request: &HttpRequest, name: &str) -> Result<Option<u64>, Refusal> {
    let number = request.query.get(name).map(|text| text.parse()).transpose();
    number.map_err(|_| (StatusCode::BAD_REQUEST, format!("The parameter '{name}' is not a whole number")))
}

/// Returns the task that a request names, if the subject may read its sandbox. Hidden tasks appear to be unknown.
fn find_task<'a>(
    api: &Api,
    snapshot: &'a Snapshot,
    request: &HttpRequest,
    subject: &Subject,
) -> Result<&'a Task, Refusal> {
    let (framework_id, task_id) =
        (required(request, "framework_id")?, TaskId::from(required(request, "task_id")?));
    let unknown = || (StatusCode::GONE, format!("Framework {framework_id} has no task {task_id}"));
    let completed = || snapshot.completed_frameworks.iter().find(|one| one.id.as_str() == framework_id);
    let framework = snapshot.frameworks.get(&framework_id.into()).or_else(completed).ok_or_else(unknown)?;
    let lists = [&framework.tasks, &framework.unreachable_tasks, &framework.completed_tasks];
    let task = &*lists.into_iter().find_map(|tasks| tasks.get(&task_id)).ok_or_else(unknown)?.task;
    let decision =
        |kind, user| decide(&api.acls, subject, &Action::on(kind, user_of(user, &framework.info.user)));
    if !decision(ActionKind::ViewFramework, None).allowed
        || !decision(ActionKind::ViewTask, task.user.as_deref()).allowed
    {
        return Err(unknown());
    }
    let access = decision(ActionKind::AccessSandbox, task.user.as_deref());
    if access.allowed { Ok(task) } else { Err((StatusCode::FORBIDDEN, access.rejection(subject))) }
}

fn locate(task: &Task, path: &str) -> SandboxLocation {
    let container = container_id(task);
    let run = std::iter::successors(container.as_ref(), |container| container.parent.as_deref()).last();
    SandboxLocation {
        agent_id: task.agent_id.clone(),
        framework_id: task.framework_id.clone(),
        executor_id: task.executor_id.clone(),
        container_id: run.map(|run| run.value.as_str().into()),
        path: format!("{}/{path}", task_directory(task, container.as_ref())).trim_matches('/').to_owned(),
    }
}

/// Locates a file of a task that this master no longer lists, and whose executor had the same ID. Its user is unknown too, so
/// the subject needs the permissions for all users.
async fn locate_forgotten(
    api: &Api,
    snapshot: &Snapshot,
    request: &HttpRequest,
    subject: &Subject,
    path: &str,
) -> Result<SandboxLocation, Refusal> {
    for kind in [ActionKind::ViewFramework, ActionKind::ViewTask, ActionKind::AccessSandbox] {
        Requirement::all(kind).check(&api.acls, subject).map_err(|reason| (StatusCode::FORBIDDEN, reason))?;
    }
    let task_id = required(request, "task_id")?;
    let in_pod = SandboxLocation {
        agent_id: required(request, "agent_id")?.into(),
        framework_id: required(request, "framework_id")?.into(),
        executor_id: task_id.into(),
        container_id: None,
        path: format!("tasks/{task_id}/stdout"),
    };
    let probe = InspectionTarget::File { location: in_pod.clone(), offset: None, length: None };
    let path = match AgentReader::new(api, snapshot, &in_pod.agent_id, subject)?.read(probe).await {
        Ok(_) => format!("tasks/{task_id}/{path}"),
        Err((StatusCode::NOT_FOUND, _)) => path.to_owned(),
        Err(refusal) => return Err(refusal),
    };
    Ok(SandboxLocation { path, ..in_pod })
}

/// Reads from one agent for one client.
struct AgentReader {
    node: Node,
    inspector: Pid,
    subject: Subject,
}

impl AgentReader {
    fn new(api: &Api, snapshot: &Snapshot, agent_id: &AgentId, subject: &Subject) -> Result<Self, Refusal> {
        let agent = snapshot.agents.get(agent_id).filter(|agent| agent.connected);
        let agent =
            agent.ok_or_else(|| (StatusCode::BAD_GATEWAY, format!("Agent {agent_id} is not connected")))?;
        let inspector = Pid::new(inspector_name(agent.pid.name()), agent.pid.address());
        Ok(Self { node: api.node.clone(), inspector, subject: subject.clone() })
    }

    async fn read(&self, target: InspectionTarget) -> Result<InspectionResult, Refusal> {
        let busy = |_| {
            (StatusCode::SERVICE_UNAVAILABLE, "Too many reads are in progress; try again later".to_owned())
        };
        let _permit = PENDING.try_acquire().map_err(busy)?;
        let role = self.subject.level.map_or("", Level::name).to_owned();
        let inspection = Inspection { role, principal: self.subject.principal.clone(), target };
        let result = self.node.ask(&self.inspector, Inspect(inspection), TIMEOUT).await;
        let result = result
            .map_err(|error| (StatusCode::BAD_GATEWAY, format!("The agent does not answer: {error}")))?;
        let status = match StatusCode::from_u16(result.status) {
            Ok(StatusCode::OK) => return Ok(result),
            Ok(status) if status.is_client_error() => status,
            _ => StatusCode::BAD_GATEWAY,
        };
        Err((status, String::from_utf8_lossy(&result.body).into_owned()))
    }

    /// Sends a file as fast as the client reads it. After a failure, the response is shorter than announced.
    async fn download(self, location: SandboxLocation) -> Result<HttpResponse, Refusal> {
        let name = location.path.rsplit('/').next().unwrap_or_default();
        let name =
            name.replace(|letter: char| !letter.is_ascii_alphanumeric() && !".-".contains(letter), "_");
        let part =
            move |offset, length| InspectionTarget::File { location: location.clone(), offset, length };
        let size = self.read(part(None, None)).await?.size;
        let (sender, chunks) = mpsc::channel(1);
        tokio::spawn(async move {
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
                    Err((_, reason)) => {
                        return tracing::warn!(agent = %self.inspector, reason, "download failed");
                    }
                }
            }
        });
        Ok(HttpResponse::stream(BYTES, chunks)
            .with_header("content-length", &size.to_string())
            .with_header("content-disposition", &format!("attachment; filename=\"{name}\"")))
    }
}
