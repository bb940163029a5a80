//! Tokens and revoked nodes, as the leading master reports them.

use std::sync::Arc;

use access::{ACCESS, AccessState, WatchAccess};
use libactor::detect::Leader;
use libactor::{Node, SpawnError, publish};
use tokio::sync::watch;

/// Name of the actor that follows the state. A master on the same node has one called [`ACCESS`].
const FOLLOWER: &str = "access-follower";

/// Follows the tokens and revoked nodes of the cluster. They are empty until the first master responds, and stay in effect
/// while no master leads.
///
/// # Errors
/// The node already follows them, or is shutting down.
pub fn follow(
    node: &Node,
    master: watch::Receiver<Option<Leader>>,
) -> Result<watch::Receiver<Arc<AccessState>>, SpawnError> {
    publish::subscribe(node, FOLLOWER, ACCESS, WatchAccess, master)
}
