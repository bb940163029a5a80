//! Calls that go to an agent directly.

use std::time::Duration;

use api::images::{self, ImageDescription, ImageList};
use api::mesos::AgentSummary;
use api::tickets::{TicketRequest, TicketScope};
use protocol::wire::v1::agent::{Call, call};
use ureq::http::StatusCode;

use crate::http::MAX_PART_BYTES;
use crate::login::Server;
use crate::mesos::API_V1;
use crate::tickets::TicketCache;
use crate::{Client, ClientError, Request, Response};

/// Time for an agent to remove its unused images.
const PRUNE_TIMEOUT: Duration = Duration::from_secs(600);

impl Client {
    /// Lists the images of an agent.
    ///
    /// # Errors
    /// The agent cannot be reached, or rejects the login.
    pub fn images(&self, agent: &AgentSummary) -> Result<Vec<ImageDescription>, ClientError> {
        Ok(self.ask_agent(agent, Request::get(images::LIST))?.json::<ImageList>()?.images)
    }

    /// Removes the images that no container uses from an agent.
    ///
    /// # Errors
    /// As for [`Self::images`], or the agent cannot remove an image.
    pub fn prune_images(&self, agent: &AgentSummary) -> Result<(), ClientError> {
        let call = Call { r#type: Some(call::Type::PruneImages.into()), ..Call::default() };
        self.ask_agent(agent, Request::post_message(API_V1, &call).with_timeout(PRUNE_TIMEOUT)).map(drop)
    }

    fn ask_agent(&self, agent: &AgentSummary, request: Request) -> Result<Response, ClientError> {
        let request = request.with_max_response_bytes(MAX_PART_BYTES);
        let address = agent.address();
        let connection = self.connect(address, Server::Agent).map_err(|error| error.at(address))?;
        let wanted = TicketRequest { agent_id: agent.id.clone(), scope: TicketScope::Images };
        let connection = TicketCache::default().log_in(self, connection, &wanted)?;
        let response = connection.exchange(&request).map_err(|error| error.at(address))?;
        if response.status == StatusCode::UNAUTHORIZED && self.token().is_none() {
            return Err(ClientError::NoLogin);
        }
        response.accepted_for(&request, Server::Agent)
    }
}
