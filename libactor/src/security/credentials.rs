//! The certificate of a node: how the node requests, renews and issues certificates.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, RwLock};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::certificate::NodeKey;
use super::files::read_node_key;
use super::join::{self, Admission, Office};
use super::state::Inner;
use super::tls::{HttpsCertificate, Tls};
use super::{Authority, NodeCertificate, Policy, RemoteClient, Security, SecurityError, write_certificate};
use crate::Time;
use crate::login::Token;
use crate::sync::{read, write};

/// How a node requests its certificate.
#[derive(Clone, Debug)]
pub struct NodeRole {
    /// Role in the certificate, such as `worker`.
    pub role: String,
    /// Token that an operator has given to the node. Not needed on the host of an authority.
    pub token: Option<Token>,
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
    tls: RwLock<Option<Arc<Tls>>>,
    /// Locked while a certificate is being requested.
    joining: tokio::sync::Mutex<()>,
    office: OnceLock<Office>,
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
        *write(&self.0.credentials.tls) = Some(Arc::new(tls));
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
        let _ = self.0.credentials.office.set(Office { authority, admission, lifetime });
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
        self.adopt(join::request_for(address, role, &self.key()?, None).await?.certificate)
    }

    /// Returns the key pair of the node, which others recognize. It stays the same as long as the node's directory exists, even
    /// if the certificate has expired.
    fn key(&self) -> Result<NodeKey, SecurityError> {
        if let Some(own) = self.certificate() {
            return NodeKey::restore(&own.key);
        }
        let directory = self.0.credentials.role.as_ref().and_then(|role| role.directory.as_deref());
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
        let (Some(role), Some(own)) = (&self.0.credentials.role, self.certificate()) else { return Ok(()) };
        if !own.identity().is_due(now) {
            return Ok(());
        }
        // No authority accepts an expired certificate.
        let own = Some(own).filter(|own| !own.identity().has_expired(now));
        self.adopt(join::request_for(address, role, &self.key()?, own.as_ref()).await?.certificate)
    }

    /// Uses a new certificate and writes it to the directory of the node.
    fn adopt(&self, certificate: NodeCertificate) -> Result<(), SecurityError> {
        if let Some(directory) = self.0.credentials.role.as_ref().and_then(|role| role.directory.as_deref()) {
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
        *write(&self.0.credentials.tls) = None;
    }

    pub(crate) fn tls(&self) -> Option<Arc<Tls>> {
        read(&self.0.credentials.tls).clone()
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
        match self.0.credentials.office.get() {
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
