//! The certificate authority of a cluster.

use std::fmt;
use std::time::Duration;

use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber, SignatureAlgorithm,
    date_time_ymd,
};

use super::certificate::{NodeKey, invalid, new_node_name};
use super::tls::{AUTHORITY_NAME, NODE_NAME, RESERVED_DOMAIN};
use super::{CertifiedIdentity, NodeCertificate, SecurityError};
use crate::Time;
use crate::login::KeyFingerprint;

/// Minimum lifetime of an authority: it is replaced together with its cluster.
const AUTHORITY_LIFETIME: Duration = Duration::from_secs(30 * 365 * 86_400);
/// Earliest start of that lifetime, 2030-01-01: the clock of a new host may show 1970.
const MIN_AUTHORITY_START: Time = Time::from_nanos(1_893_456_000_000_000_000);
/// Length of a public key of P-256 as an uncompressed point, in bytes.
const PUBLIC_KEY_BYTES: usize = 65;

/// Certificate authority of a cluster, which issues the certificates of its nodes.
pub struct Authority {
    certificate: Vec<u8>,
    issuer: Issuer<'static, KeyPair>,
}

/// Identity for a new certificate.
#[derive(Clone, Debug)]
pub(super) struct Subject<'a> {
    pub(super) role: &'a str,
    pub(super) principal: Option<&'a str>,
    /// ID of the login with which the node has joined, if it is a person's.
    pub(super) login: Option<&'a str>,
    /// Keeps the name of a node that renews its certificate.
    pub(super) node: Option<&'a str>,
    /// Host names and IP addresses of the node.
    pub(super) names: &'a [String],
}

impl Authority {
    /// Creates an authority with a new key.
    ///
    /// # Errors
    /// The system provides no random numbers.
    pub fn create(now: Time) -> Result<Self, SecurityError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(invalid)?;
        let certificate = parameters(now).self_signed(&key).map_err(invalid)?;
        Ok(Self { certificate: certificate.der().to_vec(), issuer: Issuer::new(parameters(now), key) })
    }

    /// Restores an authority from its certificate and its private key (PKCS #8), both in DER format.
    ///
    /// # Errors
    /// The key is not valid.
    pub fn restore(certificate: Vec<u8>, key: &[u8]) -> Result<Self, SecurityError> {
        let key = KeyPair::try_from(key).map_err(invalid)?;
        // The times are not part of issued certificates.
        Ok(Self { certificate, issuer: Issuer::new(parameters(Time::default()), key) })
    }

    /// Returns the certificate in DER format.
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// Returns the private key in the format PKCS #8.
    pub fn key(&self) -> Vec<u8> {
        self.issuer.key().serialize_der()
    }

    /// Issues a certificate for a public key (an uncompressed point of P-256), and returns it in DER format.
    pub(super) fn issue(
        &self,
        subject: &Subject<'_>,
        public_key: &[u8],
        now: Time,
        lifetime: Duration,
    ) -> Result<Vec<u8>, SecurityError> {
        if public_key.len() != PUBLIC_KEY_BYTES {
            return Err(invalid("the public key is not a point of P-256"));
        }
        let node = subject.node.map_or_else(|| new_node_name(subject.login), |node| Ok(node.to_owned()))?;
        let now = now.time_of_day();
        let identity = CertifiedIdentity {
            role: subject.role.to_owned(),
            node: node.clone(),
            principal: subject.principal.map(Into::into),
            from: now,
            until: now + lifetime,
            key: fingerprint_of(public_key),
        };
        // Clients that must reach a certain kind of node check the second name.
        let mut names = vec![NODE_NAME.to_owned(), format!("{}{RESERVED_DOMAIN}", subject.role)];
        names.extend(subject.names.iter().cloned());
        let mut parameters = CertificateParams::new(names).map_err(invalid)?;
        let uri = Ia5String::try_from(identity.to_uri()).map_err(invalid)?;
        parameters.subject_alt_names.push(SanType::URI(uri));
        parameters.distinguished_name.push(DnType::CommonName, format!("{} {node}", subject.role));
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        parameters.use_authority_key_identifier_extension = true;
        parameters.serial_number =
            crate::entropy().map(|serial| SerialNumber::from_slice(&serial.to_be_bytes()));
        set_expiry(&mut parameters, identity.until);
        let certificate = parameters.signed_by(&PublicKey(public_key), &self.issuer).map_err(invalid)?;
        Ok(certificate.der().to_vec())
    }

    /// Issues a certificate for the authority's own node. `names` are the host names and IP addresses of the node.
    ///
    /// # Errors
    /// A name is not valid.
    pub fn issue_own(
        &self,
        role: &str,
        names: &[String],
        now: Time,
        lifetime: Duration,
    ) -> Result<NodeCertificate, SecurityError> {
        let key = NodeKey::generate()?;
        let names = &[names, &[AUTHORITY_NAME.to_owned()]].concat();
        let subject = Subject { role, principal: None, login: None, node: None, names };
        let certificate = self.issue(&subject, &key.public(), now, lifetime)?;
        NodeCertificate::new(certificate, self.certificate.clone(), key.private())
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authority")
    }
}

/// Returns the fingerprint that a public key (an uncompressed point of P-256) has in a certificate.
pub(super) fn fingerprint_of(public_key: &[u8]) -> KeyFingerprint {
    KeyFingerprint::of(&PublicKey(public_key).subject_public_key_info())
}

struct PublicKey<'a>(&'a [u8]);

impl PublicKeyData for PublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

/// Returns the parameters of every authority: the issuer in certificates must equal its subject.
fn parameters(now: Time) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, "libactor cluster authority");
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    set_expiry(&mut parameters, now.time_of_day().max(MIN_AUTHORITY_START) + AUTHORITY_LIFETIME);
    parameters
}

/// Makes a certificate valid until a time. Its validity has no start: that would protect against nothing, and would lock out hosts
/// whose clocks are behind that of the authority.
fn set_expiry(parameters: &mut CertificateParams, until: Time) {
    let epoch = date_time_ymd(1970, 1, 1);
    parameters.not_before = epoch;
    parameters.not_after = epoch + Duration::from_secs(until.as_nanos() / 1_000_000_000);
}
