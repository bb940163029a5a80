//! State shared by the HTTP handlers.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

use agent_base::interface::ContainerApi;
use files::Files;
use libactor::http::{HttpBody, HttpResponse, SharedBody, StatusCode};
use libactor::{Node, PendingRequests, RequestError, RequestId};
use protocol::wire::common::VersionInfo;
use serde::Serialize;

use super::error_response::ErrorResponse;
use super::policy::AgentPolicy;
use super::sandboxes::Sandboxes;
use super::snapshot::Snapshot;
use super::socket_owners::SocketOwners;
use super::statistics::Statistics;
use super::streams::ExecutorStreams;
use super::v0;
use super::view::{Feeder, View};
use crate::core::{Input, Rejection};

/// The machine's response to a request over HTTP.
pub(crate) type ExecutorCallResult = Result<(), (Rejection, String)>;

/// State shared by the HTTP handlers.
pub(crate) struct Api {
    pub(crate) node: Node,
    pub(crate) feeder: Arc<Feeder>,
    pub(crate) view: Arc<View>,
    pub(crate) version: VersionInfo,
    pub(crate) flags: BTreeMap<String, String>,
    pub(crate) work_dir: PathBuf,
    pub(crate) log_file: Option<PathBuf>,
    pub(crate) files: Files,
    pub(crate) sandboxes: Arc<Sandboxes>,
    pub(crate) statistics: Arc<Statistics>,
    pub(crate) idle_clocks: super::idle_clocks::IdleClocks,
    pub(crate) socket_owners: SocketOwners,
    pub(crate) requests: PendingRequests<Input, ExecutorCallResult>,
    pub(crate) streams: Arc<ExecutorStreams>,
    pub(crate) policy: AgentPolicy,
    /// The exports, imports and measurements of volumes.
    pub(crate) transfers: access::RequestSlots,
    /// Absent if the containerizer has only containers of executors.
    pub(crate) containers: Option<Arc<dyn ContainerApi>>,
    /// `--switch_user`: whether containers run as the users that they name.
    pub(crate) switches_user: bool,
}

impl Api {
    /// Information about the process, for the endpoints that show more than the machine's state.
    pub(crate) fn metadata(&self, shows_flags: bool) -> v0::AgentMetadata<'_> {
        v0::AgentMetadata {
            version: &self.version,
            flags: shows_flags.then_some(&self.flags),
            work_dir: &self.work_dir,
            log_file: self.log_file.as_deref().filter(|_| shows_flags),
        }
    }

    /// Returns the current state of the machine.
    ///
    /// # Errors
    /// 503, if the agent is terminating or too many snapshots are requested.
    pub(crate) async fn snapshot(&self) -> Result<Arc<Snapshot>, ErrorResponse> {
        self.view.snapshot().await.ok_or_else(ErrorResponse::unavailable)
    }

    /// Sends a request to the machine and waits for its response.
    pub(crate) async fn request(&self, input: impl FnOnce(RequestId) -> Input) -> ExecutorCallResult {
        let reason = match self.requests.request(input).await {
            Ok(response) => return response,
            Err(RequestError::Starting) => "The agent is starting",
            Err(RequestError::Stopping) => "The agent is ending",
            Err(RequestError::TooManyPending | RequestError::MailboxFull) => {
                "The agent has too many open calls; try again later"
            }
        };
        Err((Rejection::Unavailable, reason.to_owned()))
    }
}

/// Returns a response that is rendered on another thread, so that the agent's own thread is not blocked. The number of
/// concurrent renderings and their size are limited.
pub(crate) fn page(
    content_type: &str,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> HttpResponse {
    HttpResponse::of(StatusCode::OK, content_type, HttpBody::Shared(SharedBody::produce(write)))
}

pub(crate) const JSON: &str = "application/json";

/// Writes a value as JSON.
pub(crate) fn write_json(out: &mut dyn Write, value: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(out, value).map_err(io::Error::from)
}
