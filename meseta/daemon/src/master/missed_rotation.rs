//! Fetches the authority of the cluster after this master has missed its rotation.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use access::master_keys::MasterKeys;
use access::messages::MASTER;
use anyhow::Result;
use libactor::login::Token;
use libactor::security::{NodeRole, join};
use libactor::{Node, detect};
use master::GroupHandle;
use registry::replication::{Leadership, MembersRequest, ReplicaResponse};

/// Interval at which a master without a leader checks whether it has missed a rotation.
const CATCH_UP_INTERVAL: Duration = Duration::from_secs(1);

/// Fetches the new authority whenever this master has missed a rotation, until the master stops. The others no longer accept
/// such a master, so it has no leader. `configured` are the other masters in its flags.
pub async fn catch_up(
    node: Node,
    master: GroupHandle,
    keys: Arc<MasterKeys>,
    configured: Vec<String>,
    token: Option<Token>,
) {
    let mut leadership = master.leadership();
    let mut is_logged = false;
    while leadership.wait_for(|leadership| *leadership == Leadership::Leaderless).await.is_ok() {
        node.clock().sleep(CATCH_UP_INTERVAL).await;
        let mut others = configured.clone();
        if let ReplicaResponse::Status(status) = master.request(MembersRequest::Status).await {
            others.extend(
                status.masters.iter().filter(|one| one.id != status.id).map(|one| one.address.clone()),
            );
        }
        others.sort();
        others.dedup();
        for other in others {
            if let Err(error) = fetch_successor(&node, &keys, &other, token.as_ref()).await
                && !std::mem::replace(&mut is_logged, true)
            {
                tracing::error!(%error, "this master has missed a rotation of the authority; if this lasts, restart it with a current --join_token");
            }
        }
        is_logged &= *leadership.borrow() == Leadership::Leaderless;
    }
}

async fn fetch_successor(node: &Node, keys: &MasterKeys, master: &str, token: Option<&Token>) -> Result<()> {
    let (Some(address), Some(own)) = (resolve(master).await, node.security().certificate()) else {
        return Ok(());
    };
    let known = keys.keyring().authority;
    let presented = join::authority_of(address, &known.fingerprint()).await;
    if !presented.is_ok_and(|authority| authority != known.certificate()) {
        return Ok(());
    }
    // The token itself may name a retired authority.
    let token = token.map(|token| token.clone().with_fingerprint(known.fingerprint()));
    let role =
        NodeRole { role: MASTER.to_owned(), token, password: None, names: Vec::new(), directory: None };
    let joined = match join::replace(address, &role, &own).await {
        Err(_) if role.token.is_some() => join::request(address, &role).await?,
        joined => joined?,
    };
    // If only the certificate of the authority is new, this master is still accepted, and the registry brings it.
    if let Some(authority) = joined.authority {
        keys.catch_up(&known, authority)?;
    }
    Ok(())
}

/// Returns the address of the master at `host:port`.
pub(super) async fn resolve(master: &str) -> Option<SocketAddr> {
    detect::resolve(&master.parse().ok()?).await.ok()?.into_iter().next()
}
