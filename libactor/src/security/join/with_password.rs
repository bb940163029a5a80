//! Requests of nodes that have a password instead of a token.
//!
//! ```text
//!   node:       request, first message                    proof
//!   authority:                          second message             certificate, proof
//! ```
//!
//! A new node accepts any authority for the TLS connection, and discards the certificate unless the last proof is right. The
//! node's proof comes first, so that the authority sees each wrong guess and can delay the next one.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;

use super::{JoinReply, JoinRequest, MAX_REPLY_BYTES, connection, receive, send};
use crate::login::password::Side;
use crate::login::{Fingerprint, Password};
use crate::security::{SecurityError, tls};

/// Maximum size of a proof as JSON, in bytes.
pub(super) const MAX_PROOF_BYTES: u32 = 1 << 10;

/// The first message of an exchange.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PasswordStart {
    pub(super) principal: String,
    pub(super) message: Vec<u8>,
}

/// The result of an exchange, about which an [`Admission`](super::Admission) decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PasswordAttempt {
    /// The name that the node claims.
    pub principal: String,
    /// Whether the node has proved that it has the password of this principal.
    pub is_right: bool,
}

/// Sends a request to the node at an address. A reply with a certificate comes from a node that has the password.
pub(super) async fn exchange(
    address: SocketAddr,
    password: &Password,
    request: &JoinRequest,
) -> Result<JoinReply, SecurityError> {
    let failed = |error: std::io::Error| connection(address, &tls::describe(&error));
    let rejected = |problem: &str| SecurityError::Rejected(format!("{address}: {problem}"));
    let stream = TcpStream::connect(address).await.map_err(failed)?;
    let known = password.known_authority.as_ref().map(ToString::to_string);
    let stream = tls::connect_to_join(stream, tls::JOIN, tls::AUTHORITY_NAME, known, None).await;
    let mut stream = stream.map_err(failed)?;
    let presented = stream.get_ref().1.peer_certificates().and_then(<[_]>::last);
    let presented = presented.ok_or_else(|| connection(address, "sent no certificate"))?;
    let exchange = password.start(Side::Joining, &Fingerprint::of_certificate(presented))?;
    let start =
        PasswordStart { principal: password.principal().to_owned(), message: exchange.message.clone() };
    send(&mut stream, &JoinRequest { password: Some(start), ..request.clone() }).await?;
    let JoinReply::PasswordStep(message) = receive(&mut stream, MAX_REPLY_BYTES).await? else {
        return Err(rejected("the peer accepts no passwords; join with a token"));
    };
    let key = exchange.finish(&message).ok_or_else(|| rejected("the message of the login is malformed"))?;
    send(&mut stream, &key.proof(Side::Joining)).await?;
    let reply = receive(&mut stream, MAX_REPLY_BYTES).await?;
    // Each referral would give an impostor a further guess.
    if matches!(reply, JoinReply::Elsewhere(_)) {
        return Err(connection(address, "sent an unexpected reply"));
    }
    if matches!(reply, JoinReply::Granted { .. }) {
        let proof: Vec<u8> = receive(&mut stream, MAX_PROOF_BYTES).await?;
        if !key.accepts(Side::Authority, &proof) {
            return Err(rejected(
                "the peer does not have the password, so it does not belong to the cluster",
            ));
        }
    }
    Ok(reply)
}
