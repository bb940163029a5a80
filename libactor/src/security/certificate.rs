//! Certificates and key pairs of nodes.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

use super::ancestry::Ancestry;
use super::certified::LOGIN_SEPARATOR;
use super::conventions::provider;
use super::{CertifiedIdentity, SecurityError};
use crate::Time;
use crate::login::{Fingerprint, KeyFingerprint};

impl CertifiedIdentity {
    /// Returns the identity of a certificate whose signature has been verified.
    pub(crate) fn of_certificate(certificate: &CertificateDer<'_>) -> Option<Self> {
        let certificate = EndEntityCert::try_from(certificate).ok()?;
        let key = KeyFingerprint::of(&certificate.subject_public_key_info());
        certificate.valid_uri_names().find_map(|uri| Self::from_uri(uri, key))
    }
}

/// Whether a certificate names this address.
pub(crate) fn names_address(certificate: &CertificateDer<'_>, address: IpAddr) -> bool {
    has_name(certificate, &ServerName::IpAddress(address.to_canonical().into()))
}

/// Whether a certificate contains a host name or address.
pub(super) fn names_host(certificate: &CertificateDer<'_>, host: &str) -> bool {
    ServerName::try_from(host).is_ok_and(|name| has_name(certificate, &name))
}

fn has_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    EndEntityCert::try_from(certificate)
        .is_ok_and(|certificate| certificate.verify_is_valid_for_subject_name(name).is_ok())
}

/// Checks that an authority has signed a certificate, and that the certificate is valid at a time.
pub(super) fn verify_issuer(
    certificate: &CertificateDer<'_>,
    authority: &[u8],
    at: Time,
) -> Result<(), SecurityError> {
    let authority = CertificateDer::from(authority);
    let anchors = [webpki::anchor_from_trusted_cert(&authority).map_err(invalid)?];
    let algorithms = provider().signature_verification_algorithms.all;
    let at = UnixTime::since_unix_epoch(Duration::from_nanos(at.as_nanos()));
    let certificate = EndEntityCert::try_from(certificate).map_err(invalid)?;
    let path =
        certificate.verify_for_usage(algorithms, &anchors, &[], at, KeyUsage::server_auth(), None, None);
    path.map(drop).map_err(invalid)
}

/// Certificate of a node, with its private key and the certificate of the authority.
#[derive(Clone)]
pub struct NodeCertificate {
    pub(super) certificate: CertificateDer<'static>,
    pub(super) authority: CertificateDer<'static>,
    /// Private key in the format PKCS #8.
    pub(super) key: Vec<u8>,
    identity: CertifiedIdentity,
    pub(super) ancestry: Ancestry,
}

impl NodeCertificate {
    /// Combines the parts of a certificate, all in DER format.
    ///
    /// # Errors
    /// The certificate contains no identity.
    pub fn new(certificate: Vec<u8>, authority: Vec<u8>, key: Vec<u8>) -> Result<Self, SecurityError> {
        let certificate = CertificateDer::from(certificate);
        let identity = CertifiedIdentity::of_certificate(&certificate);
        let identity =
            identity.ok_or_else(|| SecurityError::Invalid("the certificate names no node".to_owned()))?;
        Ok(Self { certificate, authority: authority.into(), key, identity, ancestry: Ancestry::default() })
    }

    /// Returns the parts that [`Self::new`] combines, in its order.
    pub fn to_parts(&self) -> [Vec<u8>; 3] {
        [self.certificate.to_vec(), self.authority.to_vec(), self.key.clone()]
    }

    pub(super) fn with_ancestry(self, ancestry: Ancestry) -> Self {
        Self { ancestry, ..self }
    }

    /// Returns the fingerprint of the authority.
    pub fn authority_fingerprint(&self) -> Fingerprint {
        Fingerprint::of_certificate(&self.authority)
    }

    /// Returns the identity that the certificate proves.
    pub fn identity(&self) -> &CertifiedIdentity {
        &self.identity
    }

    /// Returns the certificate of the authority in DER format.
    pub fn authority(&self) -> &[u8] {
        &self.authority
    }

    /// Returns the certificate of the node and its private key in PEM format, for other TLS clients.
    pub fn to_pem(&self) -> String {
        let sections = [("CERTIFICATE", &*self.certificate), ("PRIVATE KEY", &*self.key)];
        pem::encode_many(&sections.map(|(tag, der)| pem::Pem::new(tag, der)))
    }

    pub(super) fn private_key(&self) -> PrivatePkcs8KeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.key.clone())
    }
}

impl fmt::Debug for NodeCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeCertificate").field("identity", &self.identity).finish_non_exhaustive()
    }
}

/// Key pair of a node.
pub(super) struct NodeKey {
    public: Vec<u8>,
    /// In the format PKCS #8.
    private: Vec<u8>,
}

impl NodeKey {
    pub(super) fn generate() -> Result<Self, SecurityError> {
        let private = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &SystemRandom::new());
        Self::restore(private.map_err(invalid)?.as_ref())
    }

    /// Restores a key pair from its private key in the format PKCS #8.
    pub(super) fn restore(private: &[u8]) -> Result<Self, SecurityError> {
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, private, &SystemRandom::new());
        let public = pair.map_err(invalid)?.public_key().as_ref().to_vec();
        Ok(Self { public, private: private.to_vec() })
    }

    /// Returns the public key as an uncompressed point of P-256.
    pub(super) fn public(&self) -> Vec<u8> {
        self.public.clone()
    }

    pub(super) fn private(&self) -> Vec<u8> {
        self.private.clone()
    }
}

pub(super) fn invalid(error: impl fmt::Display) -> SecurityError {
    SecurityError::Invalid(error.to_string())
}

/// Returns a random name for a node that has joined with this login.
pub(super) fn new_node_name(login: Option<&str>) -> Result<String, SecurityError> {
    let random = crate::entropy().ok_or_else(|| invalid("the system provides no random numbers"))?;
    let name = format!("{:016x}", random as u64);
    Ok(login.map_or(name.clone(), |login| format!("{login}{LOGIN_SEPARATOR}{name}")))
}
