//! Calls on containers, to their agent or through the leading master. All methods block.

use std::io::Read;
use std::time::Duration;

use protocol::wire::negotiate::RECORDIO;
use protocol::wire::v1::agent::{Call, call};
use protocol::wire::{self, Format};
use ureq::http::Response;
use ureq::typestate::WithBody;
use ureq::{AsSendBody, Body, RequestBuilder, SendBody};

use super::http::{ServerConnection, describe};
use super::login::Server;
use super::{HttpError, MasterClient, query};
use crate::exit::{self, ExitError};

const PROTOBUF: &str = Format::Protobuf.content_type();
/// Time for an agent to show that it can be used directly.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The API of one agent. Clones share their connections.
#[derive(Clone, Debug)]
pub struct ContainerEndpoint {
    connection: ServerConnection,
    path: String,
}

impl ContainerEndpoint {
    /// Connects to the agent at `host:port`.
    ///
    /// # Errors
    /// The agent cannot be reached, or does not accept the login.
    pub fn direct(address: &str) -> Result<Self, ExitError> {
        let endpoint = Self::new(address, Server::Agent, "/api/v1".to_owned())?;
        let probe = Call { r#type: Some(call::Type::GetHealth.into()), ..Default::default() };
        let request = endpoint.connection.post(&endpoint.path).content_type(PROTOBUF);
        let mut body = accepted(request.send(wire::encode(Format::Protobuf, &probe)))?;
        // The next call can then use the same connection.
        body.read_to_vec().map_err(|error| unreachable(describe(error, PROBE_TIMEOUT)))?;
        Ok(endpoint)
    }

    /// Uses the master that has served the last request of a client.
    ///
    /// # Errors
    /// The master cannot be reached.
    pub fn through_master(client: &MasterClient, agent_id: &str) -> Result<Self, ExitError> {
        let leader =
            client.leader.as_deref().ok_or_else(|| ExitError::new(exit::UNREACHABLE, "no master leads"))?;
        Self::new(leader, Server::Master, query("/agents/containers", &[("agent_id", agent_id)]))
    }

    fn new(address: &str, server: Server, path: String) -> Result<Self, ExitError> {
        Ok(Self {
            connection: ServerConnection::new(address, server, PROTOBUF, PROBE_TIMEOUT)
                .map_err(unreachable)?,
            path,
        })
    }

    fn request(&self) -> RequestBuilder<WithBody> {
        self.connection.post(&self.path).config().timeout_global(None).build()
    }

    /// Makes a call, and returns the body of its response, which may be a stream.
    ///
    /// # Errors
    /// The call is rejected, or the connection fails.
    pub fn call(&self, call: &Call) -> Result<impl Read + Send + use<>, ExitError> {
        accepted(self.request().content_type(PROTOBUF).send(wire::encode(Format::Protobuf, call)))
            .map(Body::into_reader)
    }

    /// Sends records of calls as they become available.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub fn stream(&self, records: &mut dyn Read) -> Result<(), ExitError> {
        self.send_records(SendBody::from_reader(records))
    }

    /// Sends records of calls at once. The server reads them all before it responds, so a rejection is never lost.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub fn send(&self, records: &[u8]) -> Result<(), ExitError> {
        self.send_records(records)
    }

    fn send_records(&self, records: impl AsSendBody) -> Result<(), ExitError> {
        let request = self.request().content_type(RECORDIO).header("message-content-type", PROTOBUF);
        // A server that responds before the end of the body closes the connection.
        accepted(request.header("connection", "close").send(records)).map(drop)
    }
}

fn unreachable(error: HttpError) -> ExitError {
    ExitError::new(exit::UNREACHABLE, error.to_string())
}

fn accepted(response: Result<Response<Body>, ureq::Error>) -> Result<Body, ExitError> {
    let (head, mut body) =
        response.map_err(|error| unreachable(describe(error, PROBE_TIMEOUT)))?.into_parts();
    if head.status.is_success() {
        return Ok(body);
    }
    let text = body.read_to_string().ok().filter(|text| !text.is_empty());
    Err(ExitError::of_http(
        head.status.as_u16(),
        text.unwrap_or_else(|| head.status.to_string()).trim().to_owned(),
    ))
}
