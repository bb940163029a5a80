//! The protocol of libprocess, the actor runtime of Apache Mesos, on the port of a node.
//!
//! A message is a request `POST /{actor}/{message}` whose header `Libprocess-From` names the sender. Its body is opaque here;
//! Mesos uses protobuf. The response only confirms the receipt: replies are messages too, on a connection in the other direction.
//!
//! An [`Endpoint`] sends messages under a name, and passes those for this name to a [`Receiver`]. It may share the name with an
//! actor. See `examples/libprocess_echo.rs`.
//!
//! The protocol has no encryption, and senders name themselves. A closed node therefore asks its
//! [`Policy`](crate::security::Policy) first, and rejects senders that claim the address of another host or user.
//! `LIBPROCESS_REQUIRE_PEER_ADDRESS_IP_MATCH` turns the second check on or off for any node.

mod inbound;
mod outbound;

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, RwLock, Weak};

use bytes::Bytes;

pub(super) use inbound::Inbound;
pub use outbound::Endpoint;

use crate::net::host::{is_local, is_remote};
use crate::security::{RemoteClient, local};
use crate::{Identity, Pid};

/// A message from an actor of libprocess.
#[derive(Clone, Debug)]
pub struct ReceivedMessage {
    /// The address that the sender claims.
    pub from: Pid,
    /// The name of the message, such as `mesos.internal.PingSlaveMessage`.
    pub name: String,
    /// The content of the message.
    pub body: Bytes,
    /// The other end of the connection.
    pub client: Arc<RemoteClient>,
    /// The identity that the connection proves. An open node trusts everyone.
    pub identity: Identity,
}

/// Reason why a receiver drops a message. The node counts and logs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DropReason {
    /// The receiver has no use for messages of this name.
    Unknown,
    /// The body is not valid.
    Invalid(String),
    /// The sender may not send the message.
    Forbidden(String),
}

/// The work of a [`Receiver`].
pub type Handling<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Handles the messages for an [`Endpoint`], on the thread of the node's connections.
pub trait Receiver: Send + Sync + 'static {
    /// Handles a message. The next one of the same connection waits until this is done.
    fn receive(&self, message: ReceivedMessage) -> Handling<'_, Result<(), DropReason>>;

    /// Returns whether messages of this name may come from any user of the host that they claim. Without a link, libprocess closes its
    /// connection right after a message, and the owner of a closed connection is unknown.
    fn accepts_any_user(&self, name: &str) -> bool {
        let _ = name;
        false
    }

    /// Returns the number of fields that were skipped since the last call, and an example. The node counts and logs them.
    fn take_unknown_fields(&self) -> Option<(u64, String)> {
        None
    }

    /// Handles the end of a link. If the connection has only timed out, the peer may still be running.
    fn exited(&self, pid: Pid, timed_out: bool) -> Handling<'_, ()>;
}

/// The receivers of a node, by name.
pub(crate) type Receivers = RwLock<BTreeMap<String, Weak<dyn Receiver>>>;

/// Returns whether two IP addresses are equal, or both belong to this host.
pub fn is_same_host(one: IpAddr, other: IpAddr) -> bool {
    one.to_canonical() == other.to_canonical() || (is_local(one) && is_local(other))
}

/// Returns whether a process of root or of this user listens at an address of this host.
pub fn is_trusted_listener(address: SocketAddr) -> bool {
    local::is_trusted_listener(address)
}

impl ReceivedMessage {
    /// Returns whether the message comes from the host of an address and, if that is this host, from the user who listens there.
    pub fn comes_from(&self, address: SocketAddr) -> bool {
        let user = self.client.user;
        is_same_host(self.client.address.ip(), address.ip())
            && (self.identity == Identity::Trusted
                || is_remote(address.ip())
                || (user.is_some() && user == local::user_of_listener(address)))
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Endpoint({})", self.pid())
    }
}
