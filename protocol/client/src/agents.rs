//! Calls that go to an agent directly.

use std::time::Duration;

use api::images::{self, ImageDescription, ImageList};
use protocol::wire::v1::agent::{Call, call};
use ureq::http::StatusCode;

use crate::http::MAX_PART_BYTES;
use crate::login::Server;
use crate::mesos::API_V1;
use crate::{Client, ClientError, Request, Response};

/// Time for an agent to remove its unused images.
const PRUNE_TIMEOUT: Duration = Duration::from_secs(600);

impl Client {
    /// Lists the images of the agent at `host:port`.
    ///
    /// # Errors
    /// The agent cannot be reached, or rejects the login.
    pub fn images(&self, address: &str) -> Result<Vec<ImageDescription>, ClientError> {
        Ok(self.ask_agent(address, Request::get(images::LIST))?.json::<ImageList>()?.images)
    }

    /// Removes the images that no container uses from the agent at `host:port`.
    ///
    /// # Errors
    /// As for [`Self::images`], or the agent cannot remove an image.
    pub fn prune_images(&self, address: &str) -> Result<(), ClientError> {
        let call = Call { r#type: Some(call::Type::PruneImages.into()), ..Call::default() };
        self.ask_agent(address, Request::post_message(API_V1, &call).with_timeout(PRUNE_TIMEOUT)).map(drop)
    }

    fn ask_agent(&self, address: &str, request: Request) -> Result<Response, ClientError> {
        let request = request.with_max_response_bytes(MAX_PART_BYTES);
        let response = self.exchange(address, Server::Agent, &request).map_err(|error| error.at(address))?;
        if response.status == StatusCode::UNAUTHORIZED && self.token().is_none() {
            return Err(ClientError::NoLogin);
        }
        response.accepted_for(&request, Server::Agent)
    }
}
