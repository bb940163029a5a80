//! Calls on containers, to their agent or through the leading master.

use std::io::Read;
use std::time::Duration;

use api::sandboxes::{self, AgentQuery};
use api::tickets::{TicketRequest, TicketScope};
use protocol::wire::negotiate::RECORDIO;
use protocol::wire::v1::agent::{Call, call};
use protocol::wire::{self, Format};
use protocol::{AgentId, ContainerId};
use ureq::http::header;
use ureq::typestate::WithBody;
use ureq::{AsSendBody, Body, RequestBuilder, SendBody};

use crate::http::{MAX_PART_BYTES, OpenResponse, ServerConnection, describe};
use crate::login::Server;
use crate::mesos::API_V1;
use crate::tickets::TicketCache;
use crate::{Client, ClientError, Request, Response};

const PROTOBUF: &str = Format::Protobuf.content_type();
/// Time for an agent to show that it can be used directly.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The API of one agent, for sessions in its containers. Clones share their connections.
#[derive(Clone, Debug)]
pub struct ContainerEndpoint {
    connection: ServerConnection,
    /// The path with its parameters.
    target: String,
    client: Client,
    /// The ticket that the calls need. Absent if they go through the master.
    wanted: Option<TicketRequest>,
    tickets: TicketCache,
}

impl ContainerEndpoint {
    /// Connects to the agent at `host:port`, for sessions in one container.
    ///
    /// # Errors
    /// The agent cannot be reached, or does not accept the login. [`Client::log_in_at`] may help then.
    pub fn direct(
        client: &Client,
        address: &str,
        agent_id: &AgentId,
        container_id: &ContainerId,
    ) -> Result<Self, ClientError> {
        let scope = TicketScope::Container(container_id.clone());
        Self::with_ticket(client, address, TicketRequest { agent_id: agent_id.clone(), scope })
    }

    /// Connects to an agent, and checks that it accepts the login.
    pub(crate) fn with_ticket(
        client: &Client,
        address: &str,
        wanted: TicketRequest,
    ) -> Result<Self, ClientError> {
        let mut endpoint = Self::new(client, address, Server::Agent, API_V1.to_owned())?;
        endpoint.wanted = Some(wanted);
        let health = Call { r#type: Some(call::Type::GetHealth.into()), ..Call::default() };
        let probe = Request::post_message(API_V1, &health)
            .with_timeout(PROBE_TIMEOUT)
            .with_max_response_bytes(MAX_PART_BYTES);
        endpoint.logged_in()?.exchange(&probe).map_err(|error| error.at(address))?.accepted()?;
        Ok(endpoint)
    }

    /// Uses the leading master, which relays the calls to an agent.
    ///
    /// # Errors
    /// No master leads.
    pub fn through_master(client: &Client, agent_id: &AgentId) -> Result<Self, ClientError> {
        let relay =
            Request::get(sandboxes::CONTAINERS).with_query(&AgentQuery { agent_id: agent_id.clone() });
        Self::new(client, &client.leader()?, Server::Master, relay.target)
    }

    fn new(client: &Client, address: &str, server: Server, target: String) -> Result<Self, ClientError> {
        let connection = client.connect(address, server).map_err(|error| error.at(address))?;
        Ok(Self { connection, target, client: client.clone(), wanted: None, tickets: TicketCache::default() })
    }

    pub(crate) fn logged_in(&self) -> Result<ServerConnection, ClientError> {
        let connection = self.connection.clone().with_connect_timeout(self.client.connect_timeout());
        match &self.wanted {
            Some(wanted) => self.tickets.log_in(&self.client, connection, wanted),
            None => Ok(connection),
        }
    }

    /// Makes a call, and returns the body of its response, which may be a stream.
    ///
    /// # Errors
    /// The call is rejected, or the connection fails.
    pub fn call(&self, call: &Call) -> Result<impl Read + Send + use<>, ClientError> {
        let response = self.request()?.content_type(PROTOBUF).send(wire::encode(Format::Protobuf, call));
        self.accepted(response).map(Body::into_reader)
    }

    /// Sends records of calls as they become available.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub fn stream(&self, records: &mut dyn Read) -> Result<(), ClientError> {
        self.send_records(SendBody::from_reader(records))
    }

    /// Sends records of calls at once. The server reads them all before it responds, so a rejection is never
    /// lost.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub fn send(&self, records: &[u8]) -> Result<(), ClientError> {
        self.send_records(records)
    }

    fn send_records(&self, records: impl AsSendBody) -> Result<(), ClientError> {
        let request = self.request()?.content_type(RECORDIO).header("message-content-type", PROTOBUF);
        // A server that responds before the end of the body closes the connection, so it must not be reused.
        self.accepted(request.header(header::CONNECTION, "close").send(records)).map(drop)
    }

    /// Starts a request without a timeout, because a session lasts as long as its user wants.
    fn request(&self) -> Result<RequestBuilder<WithBody>, ClientError> {
        Ok(self.logged_in()?.post(&self.target, None).header(header::ACCEPT, PROTOBUF))
    }

    pub(crate) fn accepted(&self, response: Result<OpenResponse, ureq::Error>) -> Result<Body, ClientError> {
        let response =
            response.map_err(|error| describe(error, PROBE_TIMEOUT).at(&self.connection.address))?;
        let status = response.status();
        if status.is_success() {
            return Ok(response.into_body());
        }
        // The server may close the connection after the head. The status alone still names the failure.
        let rejection =
            Response::read(response, MAX_PART_BYTES).unwrap_or(Response { status, body: Vec::new() });
        Err(rejection.error().into())
    }
}
