//! The certificate of a node: how the node requests, renews and issues certificates.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, RwLock};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::certificate::{NodeKey, names_address};
use super::conventions::fingerprint;
use super::files::{read_invitation, read_node_key, read_retired, remove_invitation, write_retired};
use super::join::{self, Office};
use super::state::Inner;
use super::tls::{HttpsCertificate, Tls};
use super::{NodeCertificate, Policy, RemoteClient, Security, SecurityError, write_certificate};
use crate::Time;
use crate::limits::PASSWORD_RETRY_DELAY;
use crate::login::{Password, Token};
use crate::net::host::is_local;
use crate::sync::read;

/// How a node requests its certificate.
#[derive(Clone, Debug)]
pub struct NodeRole {
    /// Role in the certificate, such as `worker`.
    pub role: String,
    /// Token that an operator has given to the node. Not needed on the host of an authority.
    pub token: Option<Token>,
    /// Login of a node that has no token. The node never sends it, and joins only a cluster that has the same one.
    pub password: Option<Password>,
    /// Host names and IP addresses of the node.
    pub names: Vec<String>,
    /// Private directory in which the certificate is kept. Without one, each process requests its own.
    pub directory: Option<PathBuf>,
}

/// The part of a node's protection that needs TLS.
#[derive(Default)]
pub(super) struct Credentials {
    /// How the node gets a certificate when it needs one.
    role: Option<NodeRole>,
    https: Option<HttpsCertificate>,
    tls: watch::Sender<Option<Arc<Tls>>>,
    /// Locked while a certificate is being requested.
    joining: tokio::sync::Mutex<()>,
    /// Whether the last request with the password has brought no certificate.
    has_password_failed: AtomicBool,
    pub(super) office: RwLock<Option<Arc<Office>>>,
    /// Changes when a peer has inspected the certificate of this node.
    inspected: watch::Sender<()>,
    /// Has a clone for each open connection whose peer has shown a certificate.
    certified: Arc<()>,
}

impl Security {
    /// Accepts only what the policy allows. `role` says how the node gets a certificate when it needs one; authorities need
    /// none.
    pub fn closed(policy: Arc<dyn Policy>, role: Option<NodeRole>, https: Option<HttpsCertificate>) -> Self {
        let credentials = Credentials { role, https, ..Credentials::default() };
        Self(Arc::new(Inner { policy: Some(policy), credentials, ..Inner::default() }))
    }

    /// Uses a certificate for all further connections.
    ///
    /// # Errors
    /// The certificate is not valid.
    pub fn set_certificate(&self, certificate: NodeCertificate) -> Result<(), SecurityError> {
        let tls = Tls::new(certificate, self.0.credentials.https.as_ref())?;
        self.0.credentials.tls.send_replace(Some(Arc::new(tls)));
        Ok(())
    }

    /// Returns the certificate of the node, if it has one.
    pub fn certificate(&self) -> Option<NodeCertificate> {
        self.tls().map(|tls| tls.certificate.clone())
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
        let Some(role) = &self.0.credentials.role else {
            return Err(SecurityError::Rejected(format!(
                "{address} requires a certificate, which this node does not have"
            )));
        };
        let _joining = self.0.credentials.joining.lock().await;
        if let Some(tls) = self.tls()
            && failed.is_none_or(|failed| !Arc::ptr_eq(failed, &tls))
        {
            return Ok(());
        }
        let invited = self.accept_invitation(address, role).await;
        if invited == Ok(true) || self.follow_successor_locked(address, role).await? {
            return Ok(());
        }
        // A wrong invitation must not block the other ways, but its error is the one that the operator expects.
        self.join_with_login(address, role).await.map_err(|error| invited.err().unwrap_or(error))
    }

    /// Joins with the token that the operator has put into the node's directory. Returns whether there is one.
    async fn accept_invitation(&self, address: SocketAddr, role: &NodeRole) -> Result<bool, SecurityError> {
        let Some(directory) = self.directory() else { return Ok(false) };
        let Some(token) = read_invitation(directory)? else { return Ok(false) };
        let invited = NodeRole { token: Some(token), ..role.clone() };
        let certificate = join::request_for(address, &invited, &self.key()?, None).await?.certificate;
        let mut retired = self.retired_authorities()?;
        retired.extend(self.certificate().map(|own| fingerprint(own.authority())));
        retired.remove(&fingerprint(certificate.authority()));
        write_retired(directory, retired)?;
        self.install(certificate)?;
        remove_invitation(directory)?;
        Ok(true)
    }

    /// Replaces the certificate of this node if the authority at an address succeeds its own.
    pub(crate) async fn follow_successor(&self, address: SocketAddr) -> Result<(), SecurityError> {
        let (Some(role), Some(own)) = (&self.0.credentials.role, self.certificate()) else { return Ok(()) };
        // Checked without the lock, so that an authority which does not respond delays no other.
        if !has_successor(address, &own).await {
            return Ok(());
        }
        let _joining = self.0.credentials.joining.lock().await;
        if self.certificate().is_some_and(|current| current.authority() == own.authority()) {
            self.replace(address, role, &own).await?;
        }
        Ok(())
    }

    /// Does the same for a caller that holds the lock. Returns whether the certificate was replaced.
    async fn follow_successor_locked(
        &self,
        address: SocketAddr,
        role: &NodeRole,
    ) -> Result<bool, SecurityError> {
        match self.certificate() {
            Some(own) if has_successor(address, &own).await => {
                self.replace(address, role, &own).await.map(|()| true)
            }
            _ => Ok(false),
        }
    }

    async fn replace(
        &self,
        address: SocketAddr,
        role: &NodeRole,
        own: &NodeCertificate,
    ) -> Result<(), SecurityError> {
        // The role of a person's node depends on its login, which is checked again.
        let has_expired = own.identity().has_expired(crate::Clock::real().now());
        if own.identity().role != role.role || has_expired {
            return self.join_with_login(address, role).await;
        }
        // A retired authority cannot vouch for the principal of a password either.
        if own.identity().principal.is_some() && role.password.is_some() {
            match self.join_with_login(address, role).await {
                Err(SecurityError::Rejected(reason)) => {
                    tracing::warn!(
                        reason,
                        "password rejected; requesting a certificate without its principal"
                    );
                }
                outcome => return outcome,
            }
        }
        match join::replace(address, role, own).await {
            Ok(joined) => match self.adopt(joined.certificate.clone()) {
                // A full disk must not cut the node off. After a restart, it requests the certificate again.
                Err(error @ SecurityError::File { .. }) => {
                    tracing::warn!(%error, "cannot store the new certificate");
                    self.set_certificate(joined.certificate)
                }
                adopted => adopted,
            },
            Err(SecurityError::Rejected(reason)) => {
                let joined = self.join_with_login(address, role).await;
                joined.map_err(|error| SecurityError::Rejected(format!("{reason} ({error})")))
            }
            Err(error) => Err(error),
        }
    }

    async fn join_with_login(&self, address: SocketAddr, role: &NodeRole) -> Result<(), SecurityError> {
        if role.token.is_none() && role.password.is_some() {
            return self.adopt(self.request_with_password(address, role).await?);
        }
        let mut role = role.clone();
        // Otherwise, the token would lead this node to whoever has the retired key.
        if let Some(named) = role.token.as_ref().and_then(Token::fingerprint)
            && self.retired_authorities()?.contains(&named.to_string())
            && let Some(own) = self.certificate()
        {
            role.token = role.token.map(|token| token.with_fingerprint(own.authority_fingerprint()));
        }
        self.adopt(join::request_for(address, &role, &self.key()?, None).await?.certificate)
    }

    async fn request_with_password(
        &self,
        address: SocketAddr,
        role: &NodeRole,
    ) -> Result<NodeCertificate, SecurityError> {
        let has_failed = &self.0.credentials.has_password_failed;
        if has_failed.swap(true, Ordering::Relaxed) {
            tokio::time::sleep(PASSWORD_RETRY_DELAY).await;
        }
        let mut role = role.clone();
        if let Some(password) = &mut role.password {
            password.known_authority = self.certificate().map(|own| own.authority_fingerprint());
        }
        let joined = join::request_for(address, &role, &self.key()?, None).await?;
        has_failed.store(false, Ordering::Relaxed);
        Ok(joined.certificate)
    }

    /// Returns the fingerprints of the authorities to which this node only returns by an invitation.
    fn retired_authorities(&self) -> Result<BTreeSet<String>, SecurityError> {
        let mut retired = self.directory().map(read_retired).transpose()?.unwrap_or_default();
        if let Some(own) = self.certificate() {
            retired.extend(own.ancestry.predecessors.iter().map(|one| fingerprint(&one.certificate)));
            retired.remove(&fingerprint(own.authority()));
        }
        Ok(retired)
    }

    fn directory(&self) -> Option<&Path> {
        self.0.credentials.role.as_ref()?.directory.as_deref()
    }

    /// Returns the key pair of the node, which others recognize. It stays the same as long as the node's directory exists, even
    /// if the certificate has expired.
    fn key(&self) -> Result<NodeKey, SecurityError> {
        if let Some(own) = self.certificate() {
            return NodeKey::restore(&own.key);
        }
        match self.directory().map(read_node_key).transpose()?.flatten() {
            Some(key) => NodeKey::restore(&key),
            None => NodeKey::generate(),
        }
    }

    /// Renews the certificate of the node at the authority with this address, if that [is due](super::CertifiedIdentity::is_due),
    /// or if the host has received an address that the certificate lacks.
    ///
    /// # Errors
    /// As for the first certificate.
    pub async fn renew(&self, address: SocketAddr, now: Time) -> Result<(), SecurityError> {
        let (Some(role), Some(own)) = (&self.0.credentials.role, self.certificate()) else { return Ok(()) };
        let is_new = |ip: IpAddr| !ip.is_loopback() && is_local(ip) && !names_address(&own.certificate, ip);
        let has_moved = role.names.iter().any(|name| name.parse().is_ok_and(is_new));
        if !own.identity().is_due(now) && !has_moved {
            return Ok(());
        }
        // No authority accepts an expired certificate.
        if own.identity().has_expired(now) {
            return self.join_with_login(address, role).await;
        }
        self.adopt(join::replace(address, role, &own).await?.certificate)
    }

    /// Uses a new certificate, unless it is from a retired authority.
    fn adopt(&self, certificate: NodeCertificate) -> Result<(), SecurityError> {
        let retired = self.retired_authorities()?;
        if retired.contains(&fingerprint(certificate.authority())) {
            return Err(SecurityError::Rejected("the authority of the peer is retired".to_owned()));
        }
        // The new certificate may not name all of them.
        if let Some(directory) = self.directory().filter(|_| !retired.is_empty()) {
            write_retired(directory, retired)?;
        }
        self.install(certificate)
    }

    /// Uses a new certificate and writes it to the directory of the node.
    fn install(&self, certificate: NodeCertificate) -> Result<(), SecurityError> {
        if let Some(directory) = self.directory() {
            write_certificate(directory, &certificate)?;
        }
        tracing::info!(
            node = certificate.identity().node,
            role = certificate.identity().role,
            authority = %certificate.authority_fingerprint(),
            "certificate received"
        );
        self.set_certificate(certificate)
    }

    /// Forgets the certificate, because the cluster is open.
    pub(crate) fn forget_certificate(&self) {
        self.0.credentials.tls.send_replace(None);
    }

    pub(crate) fn tls(&self) -> Option<Arc<Tls>> {
        self.0.credentials.tls.borrow().clone()
    }

    pub(crate) fn watch_tls(&self) -> watch::Receiver<Option<Arc<Tls>>> {
        self.0.credentials.tls.subscribe()
    }

    pub(crate) fn inspections(&self) -> &watch::Sender<()> {
        &self.0.credentials.inspected
    }

    /// Counts a connection with a certificate until the result is dropped.
    pub(crate) fn count_certified(&self) -> Arc<()> {
        self.0.credentials.certified.clone()
    }

    /// Returns the number of open connections whose peers are not yet known to have a certificate of the current
    /// authority. Right after [`Self::set_certificate`], these are all connections with a certificate.
    pub fn unconfirmed_connections(&self) -> usize {
        let confirmed = self.tls().map_or(1, |tls| Arc::strong_count(&tls.confirmed));
        Arc::strong_count(&self.0.credentials.certified).saturating_sub(confirmed)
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
        let office = read(&self.0.credentials.office).clone();
        match office {
            Some(office) => {
                let own = self.certificate();
                office.serve(stream, client, certificate, own.as_ref(), now).await
            }
            None => Err(SecurityError::Rejected("this node is no authority".to_owned())),
        }
    }

    /// Whether the node can request a certificate.
    pub(crate) fn can_join(&self) -> bool {
        self.0.credentials.role.is_some()
    }
}

async fn has_successor(address: SocketAddr, own: &NodeCertificate) -> bool {
    let presented = join::authority_of(address, &own.authority_fingerprint()).await;
    presented.is_ok_and(|authority| authority != own.authority())
}
