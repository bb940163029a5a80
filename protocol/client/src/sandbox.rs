//! Reads files in the sandboxes of tasks: from their agents, which spares the master, or else through the leading master.

use std::collections::BTreeMap;
use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use protocol::output::{OutputPart, OutputRequest};
use serde::{Deserialize, Serialize};
use ureq::Body;

use super::http::{BlockingClient, query};
use super::login::Server;
use super::{MasterClient, NotServed, mesos_output};
use crate::exit::{self, ExitError};
use crate::runtime;

/// Time for an agent to answer.
const AGENT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for the master to answer, which may wait ten seconds for the agent.
const MASTER_TIMEOUT: Duration = Duration::from_secs(12);
/// A download that is slower than this on average is given up, in bytes per second.
const MIN_DOWNLOAD_RATE: u64 = 16 << 10;

/// Entry of a directory in a sandbox.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FileEntry {
    pub name: String,
    /// Size in bytes.
    pub size: u64,
    /// Time of the last change, in seconds since 1970.
    pub mtime: i64,
    /// Type and permissions, as `ls` shows them.
    pub mode: String,
}

/// Location of a task's files.
#[derive(Clone, Debug)]
pub struct TaskSandbox {
    pub framework_id: String,
    pub task_id: String,
    pub agent_id: String,
    /// Address of the agent as `ip:port`. Absent: only the master is asked.
    pub agent: Option<String>,
    /// Virtual path of the sandbox on the agent.
    pub path: String,
}

/// Client for sandboxes. Its methods block, and must not be called within a runtime.
#[derive(Debug)]
pub struct SandboxClient {
    http: BlockingClient,
    masters: MasterClient,
    /// Whether an agent has served a file, or has failed to, by its address.
    agents: BTreeMap<String, bool>,
}

impl SandboxClient {
    pub fn new(masters: MasterClient) -> Self {
        Self { http: BlockingClient::new(AGENT_TIMEOUT), masters, agents: BTreeMap::new() }
    }

    /// Reads the next part of a task's output.
    ///
    /// # Errors
    /// The status is [`exit::NOT_FOUND`] if the sandbox does not exist.
    pub fn read_output(
        &mut self,
        sandbox: &TaskSandbox,
        request: &OutputRequest,
    ) -> Result<OutputPart, ExitError> {
        let values = request.to_query();
        let parameters: Vec<(&str, &str)> =
            values.iter().map(|(name, value)| (*name, value.as_str())).collect();
        if let Some(agent) = self.direct(sandbox) {
            match self.read_from_agent(agent, &sandbox.path, request, &parameters) {
                Ok(part) => {
                    self.agents.insert(agent.to_owned(), true);
                    return Ok(part);
                }
                // The master finds more sandboxes. Behind a tunnel or NAT, the address may also belong to another agent.
                Err(error) if error.status == exit::NOT_FOUND => {}
                Err(error) => {
                    tracing::debug!(agent, %error, "reading through the master");
                    self.agents.insert(agent.to_owned(), false);
                }
            }
        }
        let response = self.ask_master("/sandbox/output", sandbox, &parameters, MASTER_TIMEOUT)?;
        let mut response = response.ok_or_else(|| sandbox.missing(""))?;
        decode(response.body_mut().read_to_vec().map_err(unreachable)?)
    }

    /// Lists a directory.
    pub fn browse(&mut self, sandbox: &TaskSandbox, path: &str) -> Result<Vec<FileEntry>, ExitError> {
        let response = self.ask_master("/sandbox/browse", sandbox, &[("path", path)], MASTER_TIMEOUT)?;
        let body =
            response.ok_or_else(|| sandbox.missing(path))?.body_mut().read_to_vec().map_err(unreachable)?;
        serde_json::from_slice(&body).map_err(|error| ExitError::new(exit::FAILED, error))
    }

    /// Opens a file of about `size` bytes. The reader fails if the transfer is incomplete.
    pub fn download(
        &mut self,
        sandbox: &TaskSandbox,
        path: &str,
        size: u64,
    ) -> Result<impl Read + use<>, ExitError> {
        let timeout = MASTER_TIMEOUT + Duration::from_secs(size / MIN_DOWNLOAD_RATE);
        if let Some(agent) = self.direct(sandbox) {
            let page = query("/files/download", &[("path", &format!("{}/{path}", sandbox.path))]);
            match self.http.open(agent, Server::Agent, &page, timeout) {
                Ok(response) if response.status() == 200 => return Ok(response.into_body().into_reader()),
                _ => self.agents.insert(agent.to_owned(), false),
            };
        }
        let response = self.ask_master("/sandbox/download", sandbox, &[("path", path)], timeout)?;
        Ok(response.ok_or_else(|| sandbox.missing(path))?.into_body().into_reader())
    }

    /// Returns the agent of a sandbox if it is worth an attempt. A firewall that hides one agent mostly hides all.
    fn direct<'a>(&self, sandbox: &'a TaskSandbox) -> Option<&'a str> {
        let others_work = || self.agents.is_empty() || self.agents.values().any(|works| *works);
        sandbox.agent.as_deref().filter(|agent| self.agents.get(*agent).copied().unwrap_or_else(others_work))
    }

    fn read_from_agent(
        &self,
        agent: &str,
        sandbox: &str,
        request: &OutputRequest,
        parameters: &[(&str, &str)],
    ) -> Result<OutputPart, ExitError> {
        let page = query("/files/output", &[&[("path", sandbox)], parameters].concat());
        let (status, body) =
            self.http.get(agent, &page).map_err(|error| ExitError::new(exit::UNREACHABLE, error))?;
        match status {
            200 => decode(body),
            // The agent has no such endpoint.
            404 => mesos_output::read(&self.http, agent, sandbox, request),
            _ => Err(ExitError::of_http(status, String::from_utf8_lossy(&body).trim())),
        }
    }

    /// Returns the leader's response, or `None` if the file does not exist. After a failure, the agents are tried again.
    fn ask_master(
        &mut self,
        endpoint: &str,
        sandbox: &TaskSandbox,
        parameters: &[(&str, &str)],
        timeout: Duration,
    ) -> Result<Option<ureq::http::Response<Body>>, ExitError> {
        let task = [
            ("framework_id", sandbox.framework_id.as_str()),
            ("task_id", &sandbox.task_id),
            ("agent_id", &sandbox.agent_id),
        ];
        let response = self.open_at_leader(&query(endpoint, &[&task, parameters].concat()), timeout);
        response.inspect_err(|_| self.agents.retain(|_, works| *works))
    }

    fn open_at_leader(
        &mut self,
        page: &str,
        timeout: Duration,
    ) -> Result<Option<ureq::http::Response<Body>>, ExitError> {
        let leader = match self.masters.leader.take() {
            Some(leader) => leader,
            None => {
                runtime::block_on(async { self.masters.find_leader().await.map_err(NotServed::into_error) })?
            }
        };
        let mut response = self.http.open(&leader, Server::Master, page, timeout).map_err(unreachable)?;
        let status = response.status().as_u16();
        self.masters.leader = (!matches!(status, 307 | 503)).then_some(leader);
        if status == 200 {
            return Ok(Some(response));
        }
        // The connection is reused only after its body was read.
        let reason = response.body_mut().read_to_string().map_err(unreachable)?;
        if status == 404 { Ok(None) } else { Err(ExitError::of_http(status, reason.trim())) }
    }
}

impl TaskSandbox {
    /// Returns whether both belong to the same task.
    pub fn is_same(&self, other: &Self) -> bool {
        self.task_id == other.task_id
            && self.framework_id == other.framework_id
            && self.agent_id == other.agent_id
    }

    /// Returns the error for a path that does not exist.
    pub fn missing(&self, path: &str) -> ExitError {
        let task = &self.task_id;
        let message = match path {
            "" => format!("the sandbox of task {task} was removed, or has not been created"),
            _ => format!("task {task} has no file '{path}'; 'meseta task files {task}' lists its files"),
        };
        ExitError::new(exit::NOT_FOUND, message)
    }
}

fn decode(body: Vec<u8>) -> Result<OutputPart, ExitError> {
    OutputPart::decode(&Bytes::from(body)).map_err(|error| ExitError::new(exit::FAILED, error))
}

fn unreachable(error: impl std::fmt::Display) -> ExitError {
    ExitError::new(exit::UNREACHABLE, format!("the master does not answer: {error}"))
}
