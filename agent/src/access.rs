//! Tokens, revoked nodes and the policy of the cluster, as the leading master reports them.

use std::sync::Arc;

use access::{ACCESS, AccessPolicy, AccessState, Acls};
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
    publish::subscribe(node, FOLLOWER, ACCESS, master)
}

/// Returns the policy of the cluster, which is `None` until it is known. `state` is the result of [`follow`], and
/// `master` the leader of either kind. Masters of Apache Mesos have no teams, so only levels and ACLs decide there.
pub fn policy(
    mut state: watch::Receiver<Arc<AccessState>>,
    mut master: watch::Receiver<Option<Leader>>,
) -> watch::Receiver<Option<AccessPolicy>> {
    let (sender, policy) = watch::channel(None);
    libactor::task::spawn(async move {
        let mut reported = None;
        let mut follows_mesos = false;
        loop {
            if let Some(leader) = &*master.borrow_and_update() {
                follows_mesos = leader.pid.is_libprocess();
            }
            sender.send_replace(if follows_mesos {
                Some(AccessPolicy::mesos(Acls::default()))
            } else {
                reported.clone()
            });
            tokio::select! {
                Ok(()) = state.changed() => reported = Some(state.borrow_and_update().policy.clone()),
                Ok(()) = master.changed() => {}
                () = sender.closed() => return,
            }
        }
    });
    policy
}
