//! The requests of `meseta auth login`. They can go to any master, which passes them on to the leader.

use std::time::Duration;

use api::login::{self, DeviceLogin, DevicePoll, DeviceProgress, LoginMethods};
use libactor::login::Fingerprint;
use net_client::blocking::{system_tls, tls_builder};
use serde::de::DeserializeOwned;

use crate::http::ServerConnection;
use crate::login::{Server, pinned_trust};
use crate::{ClientError, Request};

/// Time for a master to respond, for which it may call the provider several times.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The certificate authority that a master names as that of its cluster.
#[derive(Debug)]
pub struct PresentedAuthority {
    /// The fingerprint, as tokens contain it.
    pub fingerprint: Fingerprint,
    /// Whether the master has a certificate that this host trusts. If not, the person must check the fingerprint.
    pub is_verified: bool,
}

/// A client that has no token yet.
#[derive(Debug)]
pub struct LoginClient(ServerConnection);

impl LoginClient {
    /// Asks the master at `host:port` for its authority.
    ///
    /// # Errors
    /// The master cannot be reached, or uses no TLS.
    pub fn authority_of(address: &str) -> Result<PresentedAuthority, ClientError> {
        let ask = |tls| {
            Self(ServerConnection::encrypted(address, address, tls))
                .send::<LoginMethods>(Request::get(login::METHODS))
        };
        let verified = system_tls().ok().and_then(|tls| ask(tls).ok());
        let is_verified = verified.is_some();
        let methods = verified.map_or_else(|| ask(tls_builder().disable_verification(true).build()), Ok)?;
        let fingerprint = methods.authority.parse().map_err(ClientError::invalid_response)?;
        Ok(PresentedAuthority { fingerprint, is_verified })
    }

    /// Connects to the master at `host:port`.
    ///
    /// # Errors
    /// The master cannot be reached, or has another authority.
    pub fn connect(address: &str, authority: &Fingerprint) -> Result<Self, ClientError> {
        let tls = pinned_trust(address, authority).map_err(|error| error.at(address))?.tls;
        Ok(Self(ServerConnection::encrypted(address, Server::Master.name_in_certificates(), tls)))
    }

    /// Starts a login.
    ///
    /// # Errors
    /// The cluster has no provider, or cannot reach it.
    pub fn start(&self) -> Result<DeviceLogin, ClientError> {
        self.send(Request::post(login::DEVICE_START, &api::Empty {}))
    }

    /// Asks whether the person has confirmed the login.
    ///
    /// # Errors
    /// The provider or the cluster rejects the person.
    pub fn poll(&self, poll: &DevicePoll) -> Result<DeviceProgress, ClientError> {
        self.send(Request::post(login::DEVICE_FINISH, poll))
    }

    fn send<T: DeserializeOwned>(&self, request: Request) -> Result<T, ClientError> {
        self.0
            .exchange(&request.with_timeout(TIMEOUT))
            .map_err(|error| error.at(&self.0.address))?
            .accepted()?
            .json()
    }
}
