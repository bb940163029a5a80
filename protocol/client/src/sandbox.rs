//! Reads files in the sandboxes of tasks: from their agents, which spares the master, or else through the
//! leading master.

use std::collections::BTreeMap;
use std::io::{BufReader, Read};
use std::time::Duration;

use api::sandboxes::{
    self, ArchiveRequest, DirectoryListing, FileEntry, HashRequest, ListingPage, ListingRequest, PartHashes,
    SandboxQuery,
};
use api::tasks::FoundTask;
use api::tickets::{TicketRequest, TicketScope};
use api::{ApiError, ErrorCode};
use bytes::Bytes;
use protocol::output::{OutputPart, OutputRequest};
use protocol::{AgentId, FrameworkId, TaskId};
use ureq::http::StatusCode;

use crate::file_stream::{ArchiveRoute, fitting_paths};
use crate::http::{MAX_PART_BYTES, OpenResponse, ServerConnection, describe};
use crate::login::Server;
use crate::tickets::TicketCache;
use crate::{Client, ClientError, FileStream, Request, Response, mesos_output};

/// Time for an agent to answer.
const AGENT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for the master to answer, which may wait ten seconds for the agent.
const MASTER_TIMEOUT: Duration = Duration::from_secs(12);
/// Largest listing of a directory, or part of the output, that is read from the master, in bytes.
const MAX_DOCUMENT_BYTES: u64 = 10 << 20;
/// Time without any data after which an archive counts as broken.
const ARCHIVE_STALL: Duration = Duration::from_secs(20);
/// Size of the buffer for an archive, in bytes.
const ARCHIVE_BUFFER_BYTES: usize = 64 << 10;
/// Maximum number of directories in one request. An agent lists no more of them in one page.
pub const MAX_LISTED_DIRECTORIES: usize = protocol::limits::MAX_LISTED_LINKS;
/// Maximum memory for the entries of one directory, in bytes: enough for a million with long names.
const MAX_DIRECTORY_BYTES: usize = 512 << 20;
/// Memory for an entry besides its texts, in bytes.
const ENTRY_BYTES: usize = 160;
/// Maximum number of pages of one directory: enough for a million links.
const MAX_PAGES: usize = 2000;

/// The entries of a directory, or the reason why it cannot be listed.
type DirectoryEntries = Result<Vec<FileEntry>, ClientError>;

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
    /// Returns the location of a task's output. An agent serves only that of recent tasks but finds all of them for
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

    /// Returns the location of a task's files for listings and archives, which its agent also serves after its end.
    pub fn of_files(task: &FoundTask) -> Self {
        // The executor may have been started again for a later task.
        let run =
            std::iter::successors(task.container_id.as_ref(), |container| container.parent.as_deref()).last();
        let run = run.map_or("latest", |container| container.value.as_str());
        let mut names: Vec<&str> = task.sandbox.split('/').collect();
        if let ["", "frameworks", _, "executors", _, "runs", latest, ..] = names.as_mut_slice() {
            *latest = run;
        }
        Self { agent: task.agent_address.clone(), path: names.join("/"), ..Self::of(task) }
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

    /// Directs a request to the agent at the sandbox. In a pod, the agent finds the directory of the task.
    fn address_at_agent(&self, request: Request) -> Request {
        let query = [("path", self.path.as_str()), ("task_id", self.task_id.as_str())];
        request.with_query(&query).with_timeout(MASTER_TIMEOUT)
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
        decode(self.open_at_master(sandbox, &page)?.read()?)
    }

    /// Lists a directory.
    ///
    /// # Errors
    /// [`ClientError::is_not_found`] if the directory does not exist.
    pub fn browse(&mut self, sandbox: &TaskSandbox, path: &str) -> Result<Vec<FileEntry>, ClientError> {
        self.list(sandbox, &[path.to_owned()])?.remove(0)
    }

    /// Returns the entry of one path, without listing its directory.
    ///
    /// # Errors
    /// [`ClientError::is_not_found`] if the path does not exist.
    pub fn describe(&mut self, sandbox: &TaskSandbox, path: &str) -> Result<FileEntry, ClientError> {
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        let request = ListingRequest {
            directories: vec![directory.to_owned()],
            after: None,
            name: Some(name.to_owned()),
        };
        let listing = self.read_page(sandbox, &request)?.listings.remove(0);
        let entry = entries_of(listing, sandbox, directory)?.into_iter().find(|entry| entry.name == name);
        entry.ok_or_else(|| sandbox.missing(path))
    }

    /// Lists as many of the first directories as the agent reads at once, and at least one. Each listing is complete.
    ///
    /// # Errors
    /// The sandbox cannot be read, or no directory is named.
    pub fn list(
        &mut self,
        sandbox: &TaskSandbox,
        directories: &[String],
    ) -> Result<Vec<DirectoryEntries>, ClientError> {
        let directories = fitting_paths(&directories[..directories.len().min(MAX_LISTED_DIRECTORIES)]);
        let request = ListingRequest { directories: directories.to_vec(), ..ListingRequest::default() };
        let ListingPage { mut listings, after } = self.read_page(sandbox, &request)?;
        let last = listings.len() - 1;
        self.complete_listing(sandbox, &directories[last], &mut listings[last], after)?;
        Ok(listings
            .into_iter()
            .zip(directories)
            .map(|(listing, path)| entries_of(listing, sandbox, path))
            .collect())
    }

    /// Adds the further pages of a directory to its listing.
    fn complete_listing(
        &mut self,
        sandbox: &TaskSandbox,
        path: &str,
        listing: &mut DirectoryListing,
        mut after: Option<String>,
    ) -> Result<(), ClientError> {
        let memory = |entry: &FileEntry| {
            ENTRY_BYTES + entry.name.len() + entry.mode.len() + entry.link.as_ref().map_or(0, String::len)
        };
        let mut pages = 0;
        let mut bytes = 0;
        while after.is_some() && listing.error.is_none() {
            if pages == MAX_PAGES || bytes > MAX_DIRECTORY_BYTES {
                return Err(ClientError::invalid_response(format_args!("'{path}' has too many entries")));
            }
            let request = ListingRequest { directories: vec![path.to_owned()], after, name: None };
            let mut page = self.read_page(sandbox, &request)?;
            let DirectoryListing { entries, error } = page.listings.remove(0);
            pages += 1;
            bytes += entries.iter().map(memory).sum::<usize>();
            listing.entries.extend(entries);
            listing.error = error;
            after = page.after;
        }
        Ok(())
    }

    /// Returns a page with at least one listing, and no more than were requested.
    fn read_page(
        &mut self,
        sandbox: &TaskSandbox,
        request: &ListingRequest,
    ) -> Result<ListingPage, ClientError> {
        let direct = self.ask_directly(sandbox, |agent| {
            let page = sandbox.address_at_agent(Request::post(sandboxes::LIST_AT_AGENT, request));
            let response = agent.exchange(&page.with_max_response_bytes(MAX_DOCUMENT_BYTES));
            response.map_err(|error| error.at(&agent.address))?.accepted()?.json()
        });
        let page: ListingPage = match direct {
            Some(page) => page,
            None => {
                let page = sandbox.address(Request::post(sandboxes::LIST, request), "");
                self.open_at_master(sandbox, &page)?.read()?.json()?
            }
        };
        if !(1..=request.directories.len()).contains(&page.listings.len()) {
            return Err(ClientError::invalid_response("it has the wrong number of listings"));
        }
        Ok(page)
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
        self.open_at_master(sandbox, &page)?.read()?.json()
    }

    /// Returns regular files as one stream, which continues after a break. Each request waits up to `patience` for the
    /// agent or a leader.
    pub fn files<'a>(
        &'a mut self,
        sandbox: &'a TaskSandbox,
        paths: &'a [String],
        patience: Duration,
    ) -> FileStream<'a> {
        let client = self.client.clone();
        let clock = client.clock().clone();
        let open = move |request: &ArchiveRequest, route| {
            let archive =
                client.retry_while_unreachable(patience, || self.open_archive(sandbox, request, route))?;
            let content = archive.response.into_body().into_reader();
            Ok(Box::new(BufReader::with_capacity(ARCHIVE_BUFFER_BYTES, content)) as Box<dyn Read>)
        };
        FileStream::new(sandbox, paths, clock, Box::new(open))
    }

    /// Returns the first bytes of a file.
    ///
    /// # Errors
    /// [`ClientError::is_not_found`] if the file does not exist.
    pub fn read_start(
        &mut self,
        sandbox: &TaskSandbox,
        path: &str,
        max_bytes: u64,
    ) -> Result<Vec<u8>, ClientError> {
        let paths = [path.to_owned()];
        let mut file = self.files(sandbox, &paths, Duration::ZERO);
        file.next_file()?;
        let mut start = Vec::new();
        let read = file.take(max_bytes).read_to_end(&mut start);
        read.map_err(|error| error.downcast::<ClientError>().unwrap_or_else(ClientError::invalid_response))?;
        Ok(start)
    }

    fn open_archive(
        &mut self,
        sandbox: &TaskSandbox,
        request: &ArchiveRequest,
        route: ArchiveRoute,
    ) -> Result<OpenPage, ClientError> {
        if route == ArchiveRoute::MasterOnly {
            self.agents.extend(sandbox.agent.clone().map(|address| (address, false)));
        }
        let direct = self.ask_directly(sandbox, |agent| {
            let page = sandbox.address_at_agent(Request::post(sandboxes::ARCHIVE_AT_AGENT, request));
            let page = page.with_stall_timeout(ARCHIVE_STALL);
            let response = agent.open(&page).map_err(|error| error.at(&agent.address))?;
            OpenPage { address: agent.address.clone(), response }.accepted(&page, Server::Agent)
        });
        if let Some(archive) = direct {
            return Ok(archive);
        }
        let page = sandbox.address(Request::post(sandboxes::ARCHIVE, request), "");
        self.open_at_master(sandbox, &page.with_stall_timeout(ARCHIVE_STALL))
    }

    /// Returns the answer of a sandbox's agent, or `None` if the master must be asked.
    fn ask_directly<T>(
        &mut self,
        sandbox: &TaskSandbox,
        ask: impl FnOnce(&ServerConnection) -> Result<T, ClientError>,
    ) -> Option<T> {
        let agent = self.connect_directly(sandbox)?;
        let answer = ask(&agent).inspect_err(|error| {
            tracing::debug!(agent = agent.address, %error, "reading through the master");
        });
        // These errors concern one sandbox or file. Behind a tunnel or NAT, they may also come from another agent.
        let is_specific = |error: &ClientError| error.is_not_found() || error.code() == ErrorCode::Conflict;
        if !answer.as_ref().is_err_and(is_specific) {
            self.agents.insert(agent.address, answer.is_ok());
        }
        answer.ok()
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
            return Ok(connection.clone().with_connect_timeout(self.client.connect_timeout()));
        }
        let connection = self.client.connect(address, server).map_err(|error| error.at(address))?;
        self.connections.insert(address.to_owned(), connection.clone());
        Ok(connection)
    }

    /// Returns the leader's successful response to a request for a sandbox.
    fn open_at_master(&mut self, sandbox: &TaskSandbox, page: &Request) -> Result<OpenPage, ClientError> {
        match self.open_at_leader(page) {
            Ok(opened) => Ok(opened),
            Err(error) if error.code() == ErrorCode::NotFound => Err(sandbox.missing("")),
            Err(error) => {
                // The master is of no help, so the agents that have failed get another attempt.
                self.agents.retain(|_, works| *works);
                Err(error)
            }
        }
    }

    fn open_at_leader(&mut self, page: &Request) -> Result<OpenPage, ClientError> {
        let leader = self.client.leader()?;
        let opened = self.connection(&leader, Server::Master).and_then(|master| {
            let response = master.open(page).map_err(|error| error.at(&leader))?;
            Ok(OpenPage { address: master.address, response })
        });
        let not_leading = [StatusCode::TEMPORARY_REDIRECT, StatusCode::SERVICE_UNAVAILABLE];
        let has_served = opened.as_ref().is_ok_and(|opened| !not_leading.contains(&opened.response.status()));
        self.client.record_leader(&leader, has_served);
        opened?.accepted(page, Server::Master)
    }
}

/// A response whose body has not been read, with the address of its server.
struct OpenPage {
    address: String,
    response: OpenResponse,
}

impl OpenPage {
    /// Turns a response that reports a failure into an error.
    fn accepted(self, page: &Request, server: Server) -> Result<Self, ClientError> {
        if self.response.status() == StatusCode::OK {
            return Ok(self);
        }
        let response = self.read()?.accepted_for(page, server)?;
        Err(ClientError::invalid_response(format_args!("it has the status {}", response.status)))
    }

    fn read(self) -> Result<Response, ClientError> {
        Response::read(self.response, MAX_DOCUMENT_BYTES)
            .map_err(|error| describe(error, MASTER_TIMEOUT).at(&self.address))
    }
}

fn entries_of(listing: DirectoryListing, sandbox: &TaskSandbox, path: &str) -> DirectoryEntries {
    match listing.error {
        None => Ok(listing.entries),
        Some(error) if error.code == ErrorCode::NotFound => Err(sandbox.missing(path)),
        Some(error) => Err(error.into()),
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
