//! Reports the peers that a node refuses because it has no protocol version in common with them.

use std::net::SocketAddr;

use tokio::sync::mpsc;

use crate::sync::lock;
use crate::{Identity, Node};

/// A peer that has proven who it is, but has no [protocol version](crate::NodeConfig::protocols) in common with this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedPeer {
    /// The address at which the peer listens.
    pub address: SocketAddr,
    /// The identity that its messages would have had.
    pub identity: Identity,
    /// Whether its versions are lower than those of this node.
    pub is_older: bool,
}

impl Node {
    /// Returns a channel with the peer of each connection that is refused from now on. It replaces any earlier channel.
    /// While it holds `capacity` peers, further ones are not reported.
    #[doc(hidden)]
    pub fn watch_refusals(&self, capacity: usize) -> mpsc::Receiver<RefusedPeer> {
        let (sender, receiver) = mpsc::channel(capacity);
        *lock(&self.0.refusals) = Some(sender);
        receiver
    }

    pub(crate) fn report_refusal(&self, peer: RefusedPeer) {
        if let Some(watcher) = &*lock(&self.0.refusals)
            && let Err(error) = watcher.try_send(peer)
        {
            tracing::debug!(%error, "refused peer not reported");
        }
    }
}
