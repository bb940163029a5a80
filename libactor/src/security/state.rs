//! State of a node's protection: its certificate, and who is revoked.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, RwLock};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::addresses::{HeldAddress, HeldAddresses};
use super::certificate::{LOGIN_SEPARATOR, NodeKey};
use super::files::read_node_key;
use super::join::{self, Admission, Office};
use super::tls::{HttpsCertificate, Tls};
use super::{Authority, NodeCertificate, Policy, RemoteClient, SecurityError, write_certificate};
use crate::login::Token;
use crate::sync::{lock, read, write};
use crate::{Identity, Time, VerifiedIdentity};

/// How a node requests its certificate.
#[derive(Clone, Debug)]
pub struct NodeRole {
    /// Role in the certificate, such as `agent`.
    pub role: String,
    /// Token that an operator has given to the node. Not needed on the host of an authority.
    pub token: Option<Token>,
    /// Host names and IP addresses of the node.
    pub names: Vec<String>,
    /// Private directory in which the certificate is kept. Without one, each process requests its own.
    pub directory: Option<PathBuf>,
}

/// Certificates that a node rejects although they have not expired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revocations {
    /// Names of revoked nodes.
    pub nodes: BTreeSet<String>,
    /// IDs of the valid logins. Certificates that were issued for another login are rejected. `None` while they are unknown.
    pub logins: Option<BTreeSet<String>>,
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
            || identity.login.as_ref().is_some_and(|login| !is_valid(login))
    }
}

/// Protection of a node's connections. Clones share their state.
#[derive(Clone)]
pub struct Security(Arc<Inner>);

struct Inner {
    /// Rules of a closed node; `None` if the node is open.
    policy: Option<Arc<dyn Policy>>,
    /// How the node gets a certificate when it needs one.
    role: Option<NodeRole>,
    /// Presented to closed nodes of this host, which then accept connections without TLS.
    login: Option<String>,
    https: Option<HttpsCertificate>,
    tls: RwLock<Option<Arc<Tls>>>,
    /// Locked while a certificate is being requested.
    joining: tokio::sync::Mutex<()>,
    revoked: watch::Sender<Arc<Revocations>>,
    office: OnceLock<Office>,
    /// Numbers of accepted connections of processes that have logged in without TLS, by the addresses at which they listen.
    logged_in: Mutex<BTreeMap<SocketAddr, usize>>,
    /// Addresses of connected nodes.
    addresses: Arc<HeldAddresses>,
}

impl Security {
    fn new(
        policy: Option<Arc<dyn Policy>>,
        role: Option<NodeRole>,
        login: Option<String>,
        https: Option<HttpsCertificate>,
    ) -> Self {
        Self(Arc::new(Inner {
            policy,
            role,
            login,
            https,
            tls: RwLock::default(),
            joining: tokio::sync::Mutex::default(),
            revoked: watch::Sender::new(Arc::default()),
            office: OnceLock::new(),
            logged_in: Mutex::default(),
            addresses: Arc::default(),
        }))
    }

    /// Trusts everyone who reaches the node.
    pub fn open() -> Self {
        Self::new(None, None, None, None)
    }

    /// Trusts everyone who reaches the node, and presents a login to closed nodes of this host.
    pub fn with_login(login: String) -> Self {
        Self::new(None, None, Some(login), None)
    }

    /// Accepts only what the policy allows. `role` says how the node gets a certificate when it needs one; authorities need
    /// none.
    pub fn closed(policy: Arc<dyn Policy>, role: Option<NodeRole>, https: Option<HttpsCertificate>) -> Self {
        Self::new(Some(policy), role, None, https)
    }

    /// Uses a certificate for all further connections.
    ///
    /// # Errors
    /// The certificate is not valid.
    pub fn set_certificate(&self, certificate: NodeCertificate) -> Result<(), SecurityError> {
        let tls = Tls::new(certificate, self.0.https.as_ref())?;
        *write(&self.0.tls) = Some(Arc::new(tls));
        Ok(())
    }

    /// Returns the certificate of the node, if it has one.
    pub fn certificate(&self) -> Option<NodeCertificate> {
        self.tls().map(|tls| tls.certificate.clone())
    }

    /// Issues certificates with this lifetime to nodes that `admission` accepts. Only the first call has an effect.
    pub fn serve_as_authority(
        &self,
        authority: Arc<Authority>,
        admission: Arc<dyn Admission>,
        lifetime: Duration,
    ) {
        // An error means that the node is an authority already.
        let _ = self.0.office.set(Office { authority, admission, lifetime });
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

    /// Requests a certificate from the authority at an address, unless the node has another one than `failed` by now.
    ///
    /// # Errors
    /// The authority cannot be reached, or has rejected the request.
    pub(crate) async fn join(
        &self,
        address: SocketAddr,
        failed: Option<&Arc<Tls>>,
    ) -> Result<(), SecurityError> {
        let Some(role) = &self.0.role else {
            return Err(SecurityError::Rejected(format!(
                "{address} requires a certificate, which this node does not have"
            )));
        };
        let _joining = self.0.joining.lock().await;
        if let Some(tls) = self.tls()
            && failed.is_none_or(|failed| !Arc::ptr_eq(failed, &tls))
        {
            return Ok(());
        }
        self.adopt(join::request_for(address, role, &self.key()?, None).await?.certificate)
    }

    /// Returns the key pair of the node, which others recognize. It stays the same as long as the node's directory exists, even
    /// if the certificate has expired.
    fn key(&self) -> Result<NodeKey, SecurityError> {
        if let Some(own) = self.certificate() {
            return NodeKey::restore(&own.key);
        }
        let directory = self.0.role.as_ref().and_then(|role| role.directory.as_deref());
        match directory.map(read_node_key).transpose()?.flatten() {
            Some(key) => NodeKey::restore(&key),
            None => NodeKey::generate(),
        }
    }

    /// Renews the certificate of the node at the authority with this address, if that [is due](super::CertifiedIdentity::is_due).
    ///
    /// # Errors
    /// As for the first certificate.
    pub async fn renew(&self, address: SocketAddr, now: Time) -> Result<(), SecurityError> {
        let (Some(role), Some(own)) = (&self.0.role, self.certificate()) else { return Ok(()) };
        if !own.identity().is_due(now) {
            return Ok(());
        }
        // No authority accepts an expired certificate.
        let own = Some(own).filter(|own| !own.identity().has_expired(now));
        self.adopt(join::request_for(address, role, &self.key()?, own.as_ref()).await?.certificate)
    }

    /// Uses a new certificate and writes it to the directory of the node.
    fn adopt(&self, certificate: NodeCertificate) -> Result<(), SecurityError> {
        if let Some(directory) = self.0.role.as_ref().and_then(|role| role.directory.as_deref()) {
            write_certificate(directory, &certificate)?;
        }
        tracing::info!(
            node = certificate.identity().node,
            role = certificate.identity().role,
            "certificate received"
        );
        self.set_certificate(certificate)
    }

    /// Forgets the certificate, because the cluster is open.
    pub(crate) fn forget_certificate(&self) {
        *write(&self.0.tls) = None;
    }

    pub(crate) fn policy(&self) -> Option<&Arc<dyn Policy>> {
        self.0.policy.as_ref()
    }

    pub(crate) fn tls(&self) -> Option<Arc<Tls>> {
        read(&self.0.tls).clone()
    }

    /// Handles a request for a certificate.
    pub(crate) async fn serve_join(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        client: RemoteClient,
        certificate: Option<CertificateDer<'_>>,
        now: Time,
    ) -> Result<(), SecurityError> {
        if client.certificate.as_ref().is_some_and(|certified| self.is_revoked(&certified.node)) {
            return Err(SecurityError::Rejected("the certificate of the node is revoked".to_owned()));
        }
        match self.0.office.get() {
            Some(office) => {
                let own = self.certificate();
                office.serve(stream, client, certificate, own.as_ref(), now).await
            }
            None => Err(SecurityError::Rejected("this node is no authority".to_owned())),
        }
    }

    /// Whether the node can request a certificate.
    pub(crate) fn can_join(&self) -> bool {
        self.0.role.is_some()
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

    /// Waits until a node is revoked.
    pub(crate) async fn revoked(&self, node: &str) {
        let mut revoked = self.0.revoked.subscribe();
        // An error is impossible: this object owns the sender.
        let _ = revoked.wait_for(|revoked| revoked.contains(node)).await;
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
        write!(f, "Security({state}, {:?})", self.certificate())
    }
}
