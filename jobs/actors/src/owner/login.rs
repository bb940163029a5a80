//! The cluster of an owner, and its login there.

use std::sync::Mutex;

use client::{Client, Cluster, ContextError, Selection};
use libactor::sync::lock;

use crate::limits::START_TIMEOUT;
use crate::notes::note;

/// Returns an environment variable, unless it is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the cluster in `MESETA_MASTER`, or else that of the current context or of this host.
pub(crate) fn select_cluster() -> Result<Cluster, ContextError> {
    let addresses = |list: String| {
        list.split(',').map(|one| one.trim().trim_start_matches("master@").to_owned()).collect()
    };
    Cluster::select(Selection {
        masters: client::contexts::masters_in_environment().map(addresses),
        ..Selection::default()
    })
}

fn client_of(cluster: Cluster) -> Client {
    Client::new(cluster).with_leader_timeout(START_TIMEOUT).failing_fast(|delay| note(delay))
}

/// A client whose login can be replaced, because a program may outlive it.
#[derive(Debug)]
pub(crate) struct OwnerLogin {
    masters: Vec<String>,
    client: Mutex<Client>,
}

impl OwnerLogin {
    pub(crate) fn new(cluster: Cluster) -> Self {
        Self { masters: cluster.masters.clone(), client: Mutex::new(client_of(cluster)) }
    }

    /// Returns a login that is never replaced.
    pub(crate) fn fixed(client: Client) -> Self {
        Self { masters: Vec::new(), client: Mutex::new(client) }
    }

    pub(crate) fn client(&self) -> Client {
        lock(&self.client).clone()
    }

    /// Uses the user's present login, unless the user has switched to another cluster. Blocks.
    pub(crate) fn reload(&self) {
        match select_cluster() {
            Ok(cluster) if cluster.masters.iter().any(|master| self.masters.contains(master)) => {
                *lock(&self.client) = client_of(cluster);
            }
            other => tracing::debug!(error = ?other.err(), "no new login for the cluster"),
        }
    }
}
