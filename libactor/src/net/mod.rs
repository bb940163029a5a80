//! Connections between nodes: one TCP connection per direction.
//!
//! A node dials every peer to which it sends. Messages, requests and links are only sent by the dialing side;
//! responses and `Exited` notices come back on the same connection. Thus, the messages of one sender arrive
//! in order.
//!
//! Each side of a connection starts with a preface ([`frame`]); everything else is HTTP. All timeouts of
//! sockets use the real time, also if the node has a manual clock, so a test that advances the clock by an
//! hour does not close connections.
//!
//! With one connection for each direction, two nodes that dial each other at once need no tie-break. A node that
//! considers a peer dead also closes the connection that the peer has dialed. Otherwise a peer that was suspended
//! would keep talking to a node that has already removed it.
//!
//! One port serves libactor's frames, HTTP and libprocess, with and without TLS. So this module accepts the
//! connections itself, and passes only HTTP requests on to a server.

mod accept;
pub(crate) mod activity;
#[cfg(target_os = "linux")]
pub(crate) mod claims;
#[cfg(not(target_os = "linux"))]
#[path = "claims_unsupported.rs"]
pub(crate) mod claims;
mod connections;
mod delivery;
mod dial;
#[cfg(feature = "encryption")]
mod encrypted;
pub(crate) mod frame;
mod handshake;
pub(crate) mod host;
mod inbound;
mod outbox;
mod peer;
#[cfg(feature = "encryption")]
mod resume;
#[cfg(feature = "encryption")]
mod retirement;
mod room;
pub(crate) mod shares;
mod stream;
#[cfg(feature = "encryption")]
mod transport;
mod turns;
mod writer;

pub(crate) use accept::{Sniffed, accept, accept_unix, listen};
pub(crate) use connections::{AcceptedConnection, Connections};
pub use dial::Dialer;
#[cfg(feature = "encryption")]
pub(crate) use handshake::PeerCertificate;
pub(crate) use outbox::{Limit, Outbox, Refused};
pub(crate) use peer::Peer;
pub(crate) use room::FrameRoom;
pub(crate) use stream::Stream;
#[cfg(feature = "encryption")]
pub(crate) use transport::Transport;
pub(crate) use writer::{CallFrame, Outgoing};
