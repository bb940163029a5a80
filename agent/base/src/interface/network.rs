//! The part of the cluster's network that runs on one host.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::AgentId;
use protocol::directory::NetworkDirectory;
use tokio::sync::watch;

/// Connects the containers of this host to the network `cluster`.
pub trait ClusterNetwork: Send + Sync {
    /// Returns the service ports that this host cannot serve, and their changes.
    fn blocked_ports(&self) -> watch::Receiver<BTreeSet<u16>>;
    /// Passes on the directory of a registered agent. It does not block, and is cheap if nothing has changed.
    fn follow(&self, agent_id: &AgentId, directory: Option<&Arc<NetworkDirectory>>);
}
