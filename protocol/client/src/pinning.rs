//! The first connection of a client that has a token.
//!
//! A token contains only the fingerprint of the cluster's authority, and `ureq` needs its certificate. This connector
//! compares the fingerprint within the handshake, so that the same connection can carry the requests.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use libactor::login::Fingerprint;
use libactor::security::join::pinned_client_config;
use net_client::tls_transport::TlsTransport;
use rustls::ClientConnection;
use rustls::pki_types::ServerName;
use ureq::Error;
use ureq::unversioned::transport::{ConnectionDetails, Connector, Transport};

use crate::login::{Login, Server};

/// Adds TLS to the connections to a master, and stores the verified authority in the login.
#[derive(Debug)]
pub(crate) struct PinningConnector {
    pub(crate) fingerprint: Fingerprint,
    pub(crate) login: Login,
}

impl<In: Transport> Connector<In> for PinningConnector {
    type Out = TlsTransport;

    /// A handshake that fails before its timeout returns [`ErrorKind::InvalidData`].
    fn connect(&self, details: &ConnectionDetails<'_>, tcp: Option<In>) -> Result<Option<Self::Out>, Error> {
        let Some(tcp) = tcp else { return Ok(None) };
        let name = ServerName::try_from(Server::Master.name_in_certificates()).map_err(failed_handshake)?;
        let config = pinned_client_config(&self.fingerprint).map_err(failed_handshake)?;
        let session = ClientConnection::new(Arc::new(config), name).map_err(failed_handshake)?;
        let transport =
            TlsTransport::connect(session, tcp, details).map_err(|error| match Error::from(error) {
                late @ Error::Timeout(_) => late,
                other => failed_handshake(other),
            })?;
        let authority = transport.session().peer_certificates().and_then(<[_]>::last);
        let authority = authority.ok_or_else(|| failed_handshake("the server sent no certificate"))?;
        self.login.accept_authority(&self.fingerprint, authority.to_vec());
        Ok(Some(transport))
    }
}

fn failed_handshake(problem: impl std::fmt::Display) -> Error {
    Error::Io(io::Error::new(ErrorKind::InvalidData, problem.to_string()))
}
