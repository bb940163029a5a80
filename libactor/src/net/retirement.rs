//! Open connections when the authority of a node is replaced.
//!
//! Closing them all would look like the failure of every peer. Leaving them open would let a forged certificate outlive its
//! authority. So a node inspects each peer at the peer's address, which also prompts the peer to replace its certificate.
//! The connection stays open once the peer shows a certificate of the new authority for the same key and identity.
//!
//! A node that shows no such certificate within a minute is disconnected, and an HTTP client after two seconds.

use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::frame::ConnectionError;
use super::turns::Origin;
use super::{PeerCertificate, Stream};
use crate::security::{Security, join};
use crate::{Identity, Node};

/// Time for a peer to show a new certificate. Thousands of nodes may request one at once.
const NODE_GRACE: Duration = Duration::from_secs(60);
/// Time for an HTTP client, which cannot show another certificate, to receive its pending response.
const HTTP_GRACE: Duration = Duration::from_secs(2);
/// First and longest pause between two inspections of a peer.
const MIN_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(4);

/// Returns a future that ends when the connection to or from the node at an address must be closed.
pub(super) fn guard(
    node: &Node,
    address: SocketAddr,
    stream: &Stream,
) -> impl Future<Output = ConnectionError> + use<> {
    let node = node.clone();
    let peer = match stream {
        Stream::Tls(stream) => PeerCertificate::of(stream),
        Stream::Plain(_) | Stream::Unix(_) => None,
    };
    async move {
        let Some(peer) = peer else { return pending().await };
        let can_follow = node.security().can_join() && peer.is_authority();
        tokio::select! {
            () = follow_when_inspected(node.security(), address), if can_follow => {}
            () = until_distrusted(&node, address, peer) => {}
        }
        ConnectionError::Revoked
    }
}

/// Waits until the connection of an HTTP client must be closed.
pub(super) async fn guard_http(security: &Security, peer: Option<PeerCertificate>) {
    let Some(peer) = peer else { return pending().await };
    let _counted = security.count_certified();
    until_retired(security, &peer).await;
    sleep(HTTP_GRACE).await;
}

async fn until_retired(security: &Security, peer: &PeerCertificate) {
    let mut current = security.watch_tls();
    let mut has_changed = false;
    loop {
        let tls = current.borrow_and_update().clone();
        // The first check matters only if the authority was replaced during the handshake.
        if tls.as_ref().is_some_and(|tls| (has_changed || tls.has_predecessors()) && !tls.trusts(peer)) {
            return;
        }
        let _counted = tls.map(|tls| tls.confirmed.clone());
        if current.changed().await.is_err() {
            return;
        }
        has_changed = true;
    }
}

async fn until_distrusted(node: &Node, address: SocketAddr, peer: PeerCertificate) {
    let security = node.security();
    let _counted = security.count_certified();
    until_retired(security, &peer).await;
    while let Ok(new) = timeout(NODE_GRACE, Box::pin(new_certificate(node, address))).await {
        let is_same = new.identity.key == peer.identity.key
            && new.identity.role == peer.identity.role
            && new.identity.principal == peer.identity.principal;
        let Identity::Verified(verified) = Identity::from(&new.identity) else { break };
        if !is_same {
            break;
        }
        // The node may have another name now, by which it can be revoked.
        tokio::select! {
            () = until_retired(security, &new) => {}
            () = security.clone().rejected(verified) => return,
        }
    }
    tracing::warn!(%address, "connection closed: the peer has no certificate of the new authority");
}

async fn new_certificate(node: &Node, address: SocketAddr) -> PeerCertificate {
    let mut pause = MIN_PAUSE;
    loop {
        match node.connections().handshakes.run(Origin::Own, join::inspect(address)).await {
            Ok(shown) if node.security().tls().is_some_and(|tls| tls.trusts(&shown)) => return shown,
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "cannot inspect the certificate of a peer"),
        }
        sleep(pause).await;
        pause = (pause * 2).min(MAX_PAUSE);
    }
}

async fn follow_when_inspected(security: &Security, authority: SocketAddr) {
    let mut inspections = security.inspections().subscribe();
    let mut pause = MIN_PAUSE;
    while inspections.changed().await.is_ok() {
        if let Err(error) = Box::pin(security.follow_successor(authority)).await {
            tracing::warn!(%error, "cannot get a certificate of the new authority");
        }
        // Everybody can inspect this node, so the work that this causes is limited.
        sleep(pause).await;
        pause = (pause * 2).min(MAX_PAUSE);
    }
}
