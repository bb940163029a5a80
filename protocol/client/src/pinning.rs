//! The first connection of a client that has a token.
//!
//! A token contains only the fingerprint of the cluster's authority, and `ureq` needs its certificate. This connector
//! compares the fingerprint within the handshake, so that the same connection can carry the requests.

use std::io::{self, ErrorKind, Read, Write};
use std::sync::Arc;

use libactor::login::Fingerprint;
use libactor::security::join::pinned_client_config;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport, TransportAdapter,
};
use ureq::{Error, Timeout};

use crate::login::{Login, Server};

/// Adds TLS to the connections to a master, and stores the verified authority in the login.
#[derive(Debug)]
pub(crate) struct PinningConnector {
    pub(crate) fingerprint: Fingerprint,
    pub(crate) login: Login,
}

impl<In: Transport> Connector<In> for PinningConnector {
    type Out = PinnedTransport;

    /// A handshake that fails before its timeout returns [`ErrorKind::InvalidData`].
    fn connect(&self, details: &ConnectionDetails<'_>, tcp: Option<In>) -> Result<Option<Self::Out>, Error> {
        let Some(tcp) = tcp else { return Ok(None) };
        let name = ServerName::try_from(Server::Master.name_in_certificates()).map_err(failed_handshake)?;
        let config = pinned_client_config(&self.fingerprint).map_err(failed_handshake)?;
        let mut session = ClientConnection::new(Arc::new(config), name).map_err(failed_handshake)?;
        let mut socket = TransportAdapter::new(tcp.boxed(), details.current_time.clone());
        socket.set_timeout(details.timeout);
        while session.is_handshaking() {
            session.complete_io(&mut socket).map_err(|error| match Error::from(error) {
                // The host has accepted the connection, so its master is slow rather than absent.
                Error::Timeout(_) => Error::Timeout(Timeout::Global),
                other => failed_handshake(other),
            })?;
        }
        let authority = session.peer_certificates().and_then(<[_]>::last);
        let authority = authority.ok_or_else(|| failed_handshake("the server sent no certificate"))?;
        self.login.accept_authority(&self.fingerprint, authority.to_vec());
        let buffers =
            LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(PinnedTransport { buffers, stream: StreamOwned::new(session, socket) }))
    }
}

fn failed_handshake(problem: impl std::fmt::Display) -> Error {
    Error::Io(io::Error::new(ErrorKind::InvalidData, problem.to_string()))
}

/// A connection whose handshake is complete.
pub(crate) struct PinnedTransport {
    buffers: LazyBuffers,
    stream: StreamOwned<ClientConnection, TransportAdapter>,
}

// The buffers contain the token.
impl std::fmt::Debug for PinnedTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PinnedTransport").finish_non_exhaustive()
    }
}

impl Transport for PinnedTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        self.stream.write_all(&self.buffers.output()[..amount])?;
        Ok(())
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let amount = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
