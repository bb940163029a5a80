//! Reads files in the sandboxes of tasks: from their agents, which spares the master, or else through the
//! leading master.

use std::collections::BTreeMap;
use std::io::Read;
use std::time::Duration;

use api::sandboxes::{self, FileEntry, HashRequest, PartHashes, SandboxQuery};
use api::tasks::FoundTask;
use api::tickets::{TicketRequest, TicketScope};
use api::{ApiError, ErrorCode};
use bytes::Bytes;
use protocol::output::{OutputPart, OutputRequest};
use protocol::{AgentId, FrameworkId, TaskId};
use ureq::http::StatusCode;

use crate::http::{MAX_PART_BYTES, OpenResponse, ServerConnection, describe};
use crate::login::Server;
use crate::tickets::TicketCache;
use crate::{Client, ClientError, Request, Response, mesos_output};

/// Time for an agent to answer.
const AGENT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for the master to answer, which may wait ten seconds for the agent.
const MASTER_TIMEOUT: Duration = Duration::from_secs(12);
/// Largest listing of a directory, or part of the output, that is read from the master, in bytes.
const MAX_DOCUMENT_BYTES: u64 = 10 << 20;
/// A download that is slower than this on average is given up, in bytes per second.
const MIN_DOWNLOAD_RATE: u64 = 16 << 10;

/// Location of a task's files.
#[derive(Clone, Debug)]
pub struct TaskSandbox {
    /// The framework that has launched the task.
    pub framework_id: FrameworkId,
    /// The task that owns the sandbox.
    pub task_id: TaskId,
    /// The agent that has the sandbox.
    pub agent_id: AgentId,
    /// Address of the agent as `ip:port`. Absent: only the master is asked.
    pub agent: Option<String>,
    /// Virtual path of the sandbox on the agent.
    pub path: String,
}

impl TaskSandbox {
    /// Returns the location of a task's files. An agent lists only recent sandboxes but finds all of them for
    /// the master, so only the agents of active tasks are asked directly.
    pub fn of(task: &FoundTask) -> Self {
        Self {
            framework_id: task.framework_id.clone(),
            task_id: task.id.clone(),
            agent_id: task.agent_id.clone(),
            agent: task.agent_address.clone().filter(|_| !task.state.is_terminal()),
            path: task.sandbox.clone(),
        }
    }

    /// Returns whether both belong to the same task.
    pub fn is_same(&self, other: &Self) -> bool {
        self.task_id == other.task_id
            && self.framework_id == other.framework_id
            && self.agent_id == other.agent_id
    }

    /// Returns the error for a path that does not exist. The empty path is the sandbox itself.
    pub fn missing(&self, path: &str) -> ClientError {
        let task = &self.task_id;
        let message = if path.is_empty() {
            format!("the sandbox of task {task} was removed, or has not been created")
        } else {
            format!("task {task} has no file '{path}'; 'meseta task files {task}' lists its files")
        };
        ApiError::new(ErrorCode::NotFound, message).into()
    }

    /// Returns a request to an endpoint of the master for a path in the sandbox.
    fn request(&self, endpoint: &str, path: &str) -> Request {
        self.address(Request::get(endpoint), path)
    }

    /// Directs a request at a path in the sandbox.
    fn address(&self, request: Request, path: &str) -> Request {
        let query = SandboxQuery {
            framework_id: self.framework_id.clone(),
            task_id: self.task_id.clone(),
            agent_id: Some(self.agent_id.clone()),
            path: (!path.is_empty()).then(|| path.to_owned()),
        };
        request.with_query(&query).with_timeout(MASTER_TIMEOUT)
    }
}

/// Client for sandboxes. It keeps its connections open, and does not wait for a leader.
#[derive(Debug)]
pub struct SandboxClient {
    client: Client,
    /// Connections by the address of the server.
    connections: BTreeMap<String, ServerConnection>,
    /// Whether an agent has served a file, or has failed to, by its address.
    agents: BTreeMap<String, bool>,
    tickets: TicketCache,
}

impl SandboxClient {
    /// Creates a client that uses the masters and the login of another one.
    pub fn new(client: Client) -> Self {
        Self {
            client,
            connections: BTreeMap::new(),
            agents: BTreeMap::new(),
            tickets: TicketCache::default(),
        }
    }

    /// Reads the next part of a task's output.
    ///
    /// # Errors
    /// [`ClientError::is_not_found`] if the sandbox does not exist.
    pub fn read_output(
        &mut self,
        sandbox: &TaskSandbox,
        request: &OutputRequest,
    ) -> Result<OutputPart, ClientError> {
        if let Some(agent) = self.connect_directly(sandbox) {
            match read_from_agent(&agent, &sandbox.path, request) {
                Ok(part) => {
                    self.agents.insert(agent.address, true);
                    return Ok(part);
                }
                // The master finds more sandboxes. Behind a tunnel or NAT, the address may also belong to
                // another agent.
                Err(error) if error.is_not_found() => {}
                Err(error) => {
                    tracing::debug!(agent = agent.address, %error, "reading through the master");
                    self.agents.insert(agent.address, false);
                }
            }
        }
        let page = sandbox.request(sandboxes::OUTPUT, "").with_query(&request.to_query());
        decode(self.open_at_master(sandbox, "", &page)?.read()?)
    }

    /// Lists a directory.
    ///
    /// # Errors
    /// [`ClientError::is_not_found`] if the directory does not exist.
    pub fn browse(&mut self, sandbox: &TaskSandbox, path: &str) -> Result<Vec<FileEntry>, ClientError> {
        self.open_at_master(sandbox, path, &sandbox.request(sandboxes::BROWSE, path))?.read()?.json()
    }

    /// Lets the agent compute the hashes of some parts of files. It may answer for only the first ones.
    ///
    /// # Errors
    /// [`ClientError::is_not_found`] if the sandbox does not exist.
    pub fn hashes(
        &mut self,
        sandbox: &TaskSandbox,
        request: &HashRequest,
    ) -> Result<PartHashes, ClientError> {
        let page = sandbox.address(Request::post(sandboxes::HASHES, request), "");
        self.open_at_master(sandbox, "", &page)?.read()?.json()
    }

    /// Opens a file of about `size` bytes. The reader fails if the transfer is incomplete.
    ///
    /// # Errors
    /// [`ClientError::is_not_found`] if the file does not exist.
    pub fn download(
        &mut self,
        sandbox: &TaskSandbox,
        path: &str,
        size: u64,
    ) -> Result<impl Read + use<>, ClientError> {
        let timeout = MASTER_TIMEOUT + Duration::from_secs(size / MIN_DOWNLOAD_RATE);
        if let Some(agent) = self.connect_directly(sandbox) {
            let file = [("path", format!("{}/{path}", sandbox.path))];
            let page = Request::get("/files/download").with_query(&file).with_timeout(timeout);
            if let Ok(response) = agent.open(&page)
                && response.status() == StatusCode::OK
            {
                return Ok(response.into_body().into_reader());
            }
            self.agents.insert(agent.address, false);
        }
        let page = sandbox.request(sandboxes::DOWNLOAD, path).with_timeout(timeout);
        Ok(self.open_at_master(sandbox, path, &page)?.response.into_body().into_reader())
    }

    /// Returns the agent of a sandbox if it is worth an attempt. A firewall that hides one agent mostly hides
    /// all of them.
    fn direct<'a>(&self, sandbox: &'a TaskSandbox) -> Option<&'a str> {
        let others_work = || self.agents.is_empty() || self.agents.values().any(|works| *works);
        sandbox.agent.as_deref().filter(|agent| self.agents.get(*agent).copied().unwrap_or_else(others_work))
    }

    /// Returns the connections to the agent of a sandbox, with a ticket for that sandbox.
    fn connect_directly(&mut self, sandbox: &TaskSandbox) -> Option<ServerConnection> {
        let address = self.direct(sandbox)?;
        let scope = TicketScope::Sandbox(sandbox.path.clone());
        let wanted = TicketRequest { agent_id: sandbox.agent_id.clone(), scope };
        let agent = self.connection(address, Server::Agent);
        match agent.and_then(|agent| self.tickets.log_in(&self.client.without_retries(), agent, &wanted)) {
            Ok(agent) => Some(agent),
            Err(error) => {
                tracing::debug!(agent = address, %error, "reading through the master");
                self.agents.insert(address.to_owned(), false);
                None
            }
        }
    }

    fn connection(&mut self, address: &str, server: Server) -> Result<ServerConnection, ClientError> {
        if let Some(connection) = self.connections.get(address) {
            return Ok(connection.clone());
        }
        let connection =
            ServerConnection::new(address, server, self.client.login()).map_err(|error| error.at(address))?;
        self.connections.insert(address.to_owned(), connection.clone());
        Ok(connection)
    }

    fn open(&mut self, address: &str, server: Server, page: &Request) -> Result<OpenPage, ClientError> {
        let response = self.connection(address, server)?.open(page).map_err(|error| error.at(address))?;
        Ok(OpenPage { address: address.to_owned(), response })
    }

    /// Returns the leader's successful response for a path in a sandbox.
    fn open_at_master(
        &mut self,
        sandbox: &TaskSandbox,
        path: &str,
        page: &Request,
    ) -> Result<OpenPage, ClientError> {
        match self.open_at_leader(page) {
            Ok(opened) => Ok(opened),
            Err(error) if error.code() == ErrorCode::NotFound => Err(sandbox.missing(path)),
            Err(error) => {
                // The master is of no help, so the agents that have failed get another attempt.
                self.agents.retain(|_, works| *works);
                Err(error)
            }
        }
    }

    fn open_at_leader(&mut self, page: &Request) -> Result<OpenPage, ClientError> {
        let leader = self.client.leader()?;
        let opened = self.open(&leader, Server::Master, page);
        let not_leading = [StatusCode::TEMPORARY_REDIRECT, StatusCode::SERVICE_UNAVAILABLE];
        let has_served = opened.as_ref().is_ok_and(|opened| !not_leading.contains(&opened.response.status()));
        self.client.record_leader(&leader, has_served);
        let opened = opened?;
        if opened.response.status() == StatusCode::OK {
            return Ok(opened);
        }
        let response = opened.read()?.accepted_for(page, Server::Master)?;
        Err(ClientError::invalid_response(format_args!("it has the status {}", response.status)))
    }
}

/// A response whose body has not been read, with the address of its server.
struct OpenPage {
    address: String,
    response: OpenResponse,
}

impl OpenPage {
    fn read(self) -> Result<Response, ClientError> {
        Response::read(self.response, MAX_DOCUMENT_BYTES)
            .map_err(|error| describe(error, MASTER_TIMEOUT).at(&self.address))
    }
}

fn read_from_agent(
    agent: &ServerConnection,
    sandbox: &str,
    request: &OutputRequest,
) -> Result<OutputPart, ClientError> {
    let page = Request::get("/files/output").with_query(&[("path", sandbox)]).with_query(&request.to_query());
    let response = ask_agent(agent, page)?;
    if response.status == StatusCode::NOT_FOUND {
        // The agent may lack this endpoint, and still serve plain files.
        return mesos_output::read(agent, sandbox, request);
    }
    decode(response.accepted()?)
}

/// Requests a part of a file from an agent, and returns the response with any status.
pub(crate) fn ask_agent(agent: &ServerConnection, request: Request) -> Result<Response, ClientError> {
    let request = request.with_timeout(AGENT_TIMEOUT).with_max_response_bytes(MAX_PART_BYTES);
    agent.exchange(&request).map_err(|error| error.at(&agent.address))
}

fn decode(response: Response) -> Result<OutputPart, ClientError> {
    OutputPart::decode(&Bytes::from(response.body)).map_err(ClientError::invalid_response)
}
