//! State of a node's protection: its policy, and who is revoked.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::sync::watch;

use super::addresses::{HeldAddress, HeldAddresses};
use super::certified::LOGIN_SEPARATOR;
#[cfg(feature = "encryption")]
use super::credentials::Credentials;
use super::{CertifiedIdentity, Policy};
use crate::sync::lock;
use crate::{Identity, VerifiedIdentity};

/// Certificates that a node rejects although they have not expired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revocations {
    /// Names of revoked nodes.
    pub nodes: BTreeSet<String>,
    /// IDs of the valid logins. Certificates that were issued for another login are rejected. `None` while they are unknown.
    pub logins: Option<BTreeSet<String>>,
    /// Principals that are rejected, however they have logged in.
    pub principals: BTreeSet<String>,
}

impl Revocations {
    pub(super) fn contains(&self, node: &str) -> bool {
        let login = node.split_once(LOGIN_SEPARATOR).map(|(login, _)| login);
        let is_valid = |login| self.logins.as_ref().is_none_or(|logins| logins.contains(login));
        self.nodes.contains(node) || login.is_some_and(|login| !is_valid(login))
    }

    fn contains_identity(&self, identity: &VerifiedIdentity) -> bool {
        let is_valid = |login: &String| self.logins.as_ref().is_none_or(|logins| logins.contains(login));
        identity.node.as_ref().is_some_and(|node| self.contains(&node.name))
            || identity.principal.as_ref().is_some_and(|principal| self.principals.contains(principal))
            || identity.login.as_ref().is_some_and(|login| !is_valid(login))
    }
}

/// Protection of a node's connections. Clones share their state.
#[derive(Clone)]
pub struct Security(pub(super) Arc<Inner>);

#[derive(Default)]
pub(super) struct Inner {
    /// Rules of a closed node; `None` if the node is open.
    pub(super) policy: Option<Arc<dyn Policy>>,
    /// Presented to closed nodes of this host, which then accept connections without TLS.
    pub(super) login: Option<String>,
    #[cfg(feature = "encryption")]
    pub(super) credentials: Credentials,
    pub(super) revoked: watch::Sender<Arc<Revocations>>,
    /// Numbers of accepted connections of processes that have logged in without TLS, by the addresses at
    /// which they listen.
    pub(super) logged_in: Mutex<BTreeMap<SocketAddr, usize>>,
    /// Addresses of connected nodes.
    pub(super) addresses: Arc<HeldAddresses>,
}

impl Security {
    /// Trusts everyone who reaches the node.
    pub fn open() -> Self {
        Self(Arc::default())
    }

    /// Trusts everyone who reaches the node, and presents a login to closed nodes of this host.
    pub fn with_login(login: String) -> Self {
        let inner = Inner { login: Some(login), ..Inner::default() };
        Self(Arc::new(inner))
    }

    /// Returns the identity in the certificate of the node, if it has one.
    pub(crate) fn certified_identity(&self) -> Option<CertifiedIdentity> {
        #[cfg(feature = "encryption")]
        return self.tls().map(|tls| tls.certificate.identity().clone());
        #[cfg(not(feature = "encryption"))]
        None
    }

    /// Rejects these certificates from now on, and closes their connections.
    pub fn set_revoked(&self, revocations: Revocations) {
        self.0.revoked.send_if_modified(|revoked| {
            let changed = **revoked != revocations;
            if changed {
                *revoked = Arc::new(revocations);
            }
            changed
        });
    }

    /// Changes the rejected certificates in place. `change` reports whether it has added one, whose connections are then closed.
    pub fn update_revoked(&self, change: impl FnOnce(&mut Revocations) -> bool) {
        self.0.revoked.send_if_modified(|revoked| change(Arc::make_mut(revoked)));
    }

    pub(crate) fn policy(&self) -> Option<&Arc<dyn Policy>> {
        self.0.policy.as_ref()
    }

    pub(crate) fn login(&self) -> Option<&str> {
        self.0.login.as_deref()
    }

    pub(crate) fn is_revoked(&self, node: &str) -> bool {
        self.0.revoked.borrow().contains(node)
    }

    /// Whether the certificate or token that has proven an identity is revoked.
    pub(crate) fn rejects(&self, identity: &Identity) -> bool {
        matches!(identity, Identity::Verified(verified) if self.0.revoked.borrow().contains_identity(verified))
    }

    /// Waits until the certificate or token that has proven an identity is revoked.
    pub(crate) async fn rejected(self, identity: Arc<VerifiedIdentity>) {
        let mut revoked = self.0.revoked.subscribe();
        // An error is impossible: this object owns the sender.
        let _ = revoked.wait_for(|revoked| revoked.contains_identity(&identity)).await;
    }

    /// Records the address of a connected node until the result is dropped. Returns `None` if another node has it.
    pub(crate) fn hold_address(
        &self,
        address: SocketAddr,
        node: &str,
        is_proven: bool,
    ) -> Option<HeldAddress> {
        self.0.addresses.hold(address, node, is_proven)
    }

    /// Records a connection of a process that has logged in without TLS and listens at `address`, until the result is dropped.
    pub(crate) fn logged_in(&self, address: SocketAddr) -> LoggedIn {
        *lock(&self.0.logged_in).entry(address).or_default() += 1;
        LoggedIn { security: self.clone(), address }
    }

    /// Whether messages to this address go to a process that uses no TLS.
    pub(crate) fn is_logged_in(&self, address: SocketAddr) -> bool {
        lock(&self.0.logged_in).contains_key(&address)
    }
}

/// Connection of a process that has logged in without TLS.
pub(crate) struct LoggedIn {
    security: Security,
    address: SocketAddr,
}

impl Drop for LoggedIn {
    fn drop(&mut self) {
        let mut logged_in = lock(&self.security.0.logged_in);
        if let Some(count) = logged_in.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                logged_in.remove(&self.address);
            }
        }
    }
}

impl Default for Security {
    fn default() -> Self {
        Self::open()
    }
}

impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.0.policy.is_some() { "closed" } else { "open" };
        write!(f, "Security({state}, {:?})", self.certified_identity())
    }
}
