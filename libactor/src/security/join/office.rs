//! The side of the authority: decides about requests, and issues certificates.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::with_password::{MAX_PROOF_BYTES, PasswordStart};
use super::{
    Admission, Admitted, JoinReply, JoinRequest, NameCheck, NameRequest, PasswordAttempt, RefusedName,
    ReturningNode, receive, send,
};
use crate::Time;
use crate::login::password::{SharedKey, Side};
use crate::login::{KeyFingerprint, Password};
use crate::net::host::is_remote;
use crate::security::authority::{Subject, fingerprint_of};
use crate::security::certificate::{names_host, verify_issuer};
use crate::security::{
    Authority, CertifiedIdentity, NodeCertificate, RemoteClient, Security, SecurityError, conventions,
};
use crate::sync::write;

/// Maximum size of a request, in bytes.
const MAX_REQUEST_BYTES: u32 = 64 << 10;
/// Maximum number of host names and addresses in a certificate.
const MAX_NAMES: usize = 32;

impl JoinRequest {
    /// Returns the fingerprint of the key for which the node requests a certificate.
    pub fn key(&self) -> KeyFingerprint {
        fingerprint_of(&self.public_key)
    }
}

/// What a node has shown besides its request.
enum Evidence<'a> {
    /// The certificate with which it has connected, if any.
    Certificate(Option<CertificateDer<'a>>),
    Password(PasswordAttempt),
}

/// An authority that serves requests.
pub(crate) struct Office {
    authority: Arc<Authority>,
    admission: Arc<dyn Admission>,
    /// Lifetime of the certificates that it issues.
    lifetime: Duration,
}

impl Security {
    /// Issues certificates with this lifetime to nodes that `admission` accepts. A further call replaces the authority.
    pub fn serve_as_authority(
        &self,
        authority: Arc<Authority>,
        admission: Arc<dyn Admission>,
        lifetime: Duration,
    ) {
        *write(&self.0.credentials.office) = Some(Arc::new(Office { authority, admission, lifetime }));
    }
}

impl Office {
    /// Handles the request of a connected node.
    pub(crate) async fn serve(
        &self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        client: RemoteClient,
        certificate: Option<CertificateDer<'_>>,
        own: Option<&NodeCertificate>,
        now: Time,
    ) -> Result<(), SecurityError> {
        let mut request: JoinRequest = receive(&mut stream, MAX_REQUEST_BYTES).await?;
        let Some(start) = request.password.take() else {
            let reply = self.decide(request, client, Evidence::Certificate(certificate), own, now).await;
            return send(&mut stream, &reply).await;
        };
        let (attempt, key) = self.check_password(&mut stream, start).await?;
        let reply = self.decide(request, client, Evidence::Password(attempt), own, now).await;
        send(&mut stream, &reply).await?;
        // After a rejection, the proof would confirm a guess that the admission has refused to check.
        if matches!(reply, JoinReply::Granted { .. }) {
            send(&mut stream, &key.proof(Side::Authority)).await?;
        }
        Ok(())
    }

    /// Answers the first message, and checks the proof of the node.
    async fn check_password(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        start: PasswordStart,
    ) -> Result<(PasswordAttempt, SharedKey), SecurityError> {
        let failed = |problem: &str| SecurityError::Connection(problem.to_owned());
        let PasswordStart { principal, message } = start;
        // An unknown principal gets the same messages as a known one.
        let random = crate::entropy().ok_or_else(|| failed("the system provides no random numbers"))?;
        let unknown = Password::new(&principal, &random.to_ne_bytes());
        let password = self.admission.password_of(&principal).unwrap_or(unknown);
        let exchange = password.start(Side::Authority, &self.authority.fingerprint())?;
        let step = JoinReply::PasswordStep(exchange.message.clone());
        let key = exchange.finish(&message).ok_or_else(|| failed("the message of the login is malformed"))?;
        send(stream, &step).await?;
        let proof: Vec<u8> = receive(stream, MAX_PROOF_BYTES).await?;
        let is_right = key.accepts(Side::Joining, &proof);
        Ok((PasswordAttempt { principal, is_right }, key))
    }

    async fn admit_new(
        &self,
        request: JoinRequest,
        client: RemoteClient,
        attempt: Option<PasswordAttempt>,
    ) -> Admitted {
        // The certificate may be from a retired authority.
        let client = RemoteClient { certificate: None, ..client };
        match attempt {
            Some(attempt) => self.admission.admit_with_password(request, client, attempt).await,
            None => self.admission.admit(request, client).await,
        }
    }

    async fn admit_again(
        &self,
        identity: CertifiedIdentity,
        certificate: &CertificateDer<'_>,
        source: SocketAddr,
    ) -> Admitted {
        let is_of = |authority: &[u8]| verify_issuer(certificate, authority, identity.from).is_ok();
        if is_of(self.authority.certificate()) {
            let CertifiedIdentity { role, principal, .. } = identity;
            return Admitted::Yes { role, principal, login: None, is_authority: false };
        }
        let last = self.authority.ancestry.predecessors.last();
        let is_of_last_authority = last.is_some_and(|last| is_of(&last.certificate));
        self.admission.readmit(ReturningNode { identity, is_of_last_authority, source }).await
    }

    async fn decide(
        &self,
        request: JoinRequest,
        client: RemoteClient,
        evidence: Evidence<'_>,
        own: Option<&NodeCertificate>,
        now: Time,
    ) -> JoinReply {
        let (certificate, attempt) = match evidence {
            Evidence::Certificate(certificate) => (certificate, None),
            Evidence::Password(attempt) => (None, Some(attempt)),
        };
        let source = client.address.ip().to_canonical();
        let requested = request.names.clone();
        let public_key = request.public_key.clone();
        // A node that joins with another login gets another name, or revoking that login would have no effect.
        let renewed = client.certificate.clone().zip(certificate);
        let renewed = renewed.filter(|(own, _)| request.token.is_none() && own.role == request.role);
        // Others recognize a node by its key, so a node with another key must be admitted like a new one.
        let renewed = renewed.filter(|(own, _)| own.key == request.key());
        let admitted = match &renewed {
            Some((identity, certificate)) => {
                self.admit_again(identity.clone(), certificate, client.address).await
            }
            None => self.admit_new(request, client, attempt).await,
        };
        let (role, principal, login, is_authority) = match admitted {
            Admitted::Yes { role, principal, login, is_authority } => (role, principal, login, is_authority),
            Admitted::Elsewhere(address) => return JoinReply::Elsewhere(address),
            Admitted::No(reason) => return JoinReply::Rejected(reason),
            Admitted::Later(reason) => return JoinReply::Unavailable(reason),
        };
        let mut names =
            NameRequest { role: role.clone(), key: fingerprint_of(&public_key), source, names: requested };
        if login.is_some() {
            // A node that joins with a login is a client and serves no HTTPS. Its peers only check the address
            // at which it listens, so it needs no host names.
            names.names.retain(|name| name.parse::<IpAddr>().is_ok());
        }
        if let Some((_, certificate)) = &renewed {
            names.names.retain(|name| may_keep(name, source, certificate));
        }
        // An authority issues its own certificates, with the names that it wants.
        let checked = if is_authority { Ok(Vec::new()) } else { self.refuse_names(&mut names, own).await };
        let refused = match checked {
            Ok(refused) => refused,
            Err(reason) => return JoinReply::Unavailable(reason),
        };
        let subject = Subject {
            role: &role,
            principal: principal.as_deref(),
            login: login.as_deref(),
            node: renewed.as_ref().map(|(identity, _)| identity.node.as_str()),
            names: &names.names,
        };
        match self.authority.issue(&subject, &public_key, now, self.lifetime) {
            Ok(certificate) => {
                // An operator needs this name to revoke a host that is no longer at hand.
                let node = CertifiedIdentity::of_certificate(&certificate.as_slice().into())
                    .map(|identity| identity.node);
                tracing::info!(%source, role, principal, node, "certificate issued");
                let authority_key = is_authority.then(|| self.authority.key());
                let authority = self.authority.certificate().to_vec();
                let ancestry = self.authority.ancestry.clone();
                JoinReply::Granted { certificate, authority, authority_key, refused, ancestry }
            }
            Err(error) => JoinReply::Rejected(error.to_string()),
        }
    }

    /// Removes the names that a node may not have, adds its address, and returns the removed ones.
    ///
    /// # Errors
    /// The owners of the names are not known yet.
    async fn refuse_names(&self, request: &mut NameRequest, own: Option<&NodeCertificate>) -> NameCheck {
        let source = request.source.to_string();
        let own = own.filter(|_| is_remote(request.source));
        let names = &mut request.names;
        names.sort();
        names.dedup();
        names.truncate(MAX_NAMES - 1);
        let mut refused = Vec::new();
        names.retain(|name| match refusal(name, own) {
            _ if *name == source => false,
            None => true,
            Some(reason) => {
                refused.push(RefusedName { name: name.clone(), reason: reason.to_owned() });
                false
            }
        });
        let mut others = request.clone();
        others.names.retain(|name| !name.parse().is_ok_and(|ip| request.is_from(ip)));
        if !others.names.is_empty() {
            refused.extend(self.admission.check_names(others).await?);
        }
        request.names.retain(|name| !refused.iter().any(|refused| refused.name == *name));
        request.names.push(source);
        for RefusedName { name, reason } in &refused {
            let NameRequest { role, source, .. } = request;
            tracing::warn!(%source, role, name, reason, "certificate issued without a requested name");
        }
        Ok(refused)
    }
}

/// Returns why no certificate for another node can have this name. HTTPS clients must not mistake the node for the authority,
/// whose certificate is `own` if the node is on another host, or for many hosts.
fn refusal(name: &str, own: Option<&NodeCertificate>) -> Option<&'static str> {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    if name.ends_with(conventions::RESERVED_DOMAIN) || name.contains('*') {
        return Some("the name is reserved");
    }
    let is_own = own.is_some_and(|own| names_host(&own.certificate, &name));
    is_own.then_some("it belongs to the node that issues the certificate")
}

/// Whether a node that renews its certificate keeps a name: its certificate has it, or it is the node's current address.
fn may_keep(name: &str, source: IpAddr, certificate: &CertificateDer<'_>) -> bool {
    name.parse() == Ok(source) || names_host(certificate, name)
}

#[cfg(test)]
mod tests;
