//! The certificate authority of a cluster.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use pem::Pem;
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber, SignatureAlgorithm, date_time_ymd,
};

use super::ancestry::{Ancestry, Predecessor, endorsed_name};
use super::certificate::{NodeKey, invalid, new_node_name, verify_issuer};
use super::conventions::RESERVED_DOMAIN;
use super::files::{self, CERTIFICATE, encode, key_section, parse_sections, private_key};
use super::signer::{AuthorityFields, CertificateSigner};
use super::tls::{AUTHORITY_NAME, NODE_NAME};
use super::{CertifiedIdentity, NodeCertificate, SecurityError};
use crate::Time;
use crate::login::{Fingerprint, KeyFingerprint};

/// Files of an authority in its directory.
const AUTHORITY_FILES: [&str; 2] = ["authority.crt", "authority.key"];
/// Minimum lifetime of a generated authority.
const AUTHORITY_LIFETIME: Duration = Duration::from_secs(30 * 365 * 86_400);
/// Earliest start of that lifetime, 2030-01-01: the clock of a new host may show 1970.
const MIN_AUTHORITY_START: Time = Time::from_nanos(1_893_456_000_000_000_000);
/// Length of a public key of P-256 as an uncompressed point, in bytes.
const PUBLIC_KEY_BYTES: usize = 65;
/// Name of every generated authority.
const GENERATED_NAME: &str = "libactor cluster authority";
/// Maximum size of the certificates of a supplied authority, in bytes.
const MAX_CHAIN_BYTES: usize = 16 << 10;

/// Certificate authority of a cluster, which issues the certificates of its nodes.
pub struct Authority {
    certificate: Vec<u8>,
    key: Vec<u8>,
    signer: CertificateSigner,
    pub(super) ancestry: Ancestry,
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
        Self::restore(certificate.der().to_vec(), &key.serialize_der())
    }

    /// Restores an authority from its certificate and its private key, both in DER format.
    ///
    /// # Errors
    /// The key is not valid.
    pub fn restore(certificate: Vec<u8>, key: &[u8]) -> Result<Self, SecurityError> {
        let signer = CertificateSigner::new(&certificate, key)?;
        Ok(Self { certificate, key: key.to_vec(), signer, ancestry: Ancestry::default() })
    }

    pub(super) fn with_ancestry(self, ancestry: Ancestry) -> Self {
        Self { ancestry, ..self }
    }

    /// Restores the result of [`Self::to_pem`].
    ///
    /// # Errors
    /// The certificate or the key is missing or not valid.
    pub fn from_pem(text: &str) -> Result<Self, SecurityError> {
        let sections = parse_sections(text.as_bytes()).map_err(invalid)?;
        let ([certificate], ancestry) =
            Ancestry::after(&sections).ok_or_else(|| invalid("expected a certificate in PEM format"))?;
        let key = private_key(sections);
        let key = key.ok_or_else(|| invalid("expected a private key in PEM format, without a password"))?;
        Ok(Self::restore(certificate, &key)?.with_ancestry(ancestry))
    }

    /// Returns the certificates and the private key in PEM format.
    pub fn to_pem(&self) -> String {
        encode(&[self.sections(), vec![key_section(&self.key)]].concat())
    }

    pub(super) fn sections(&self) -> Vec<Pem> {
        [vec![Pem::new(CERTIFICATE, self.certificate.clone())], self.ancestry.to_sections()].concat()
    }

    /// Checks an authority that a site has created. Both texts are in PEM format. The certificate of an intermediate
    /// authority can be followed by those of its issuers.
    ///
    /// # Errors
    /// The authority cannot issue valid certificates for nodes.
    pub fn supplied(certificates: &str, key: &str, now: Time) -> Result<Self, SecurityError> {
        // Either file may contain both parts.
        let mut sections = pem::parse_many(certificates).map_err(invalid)?;
        sections.retain(|section| section.tag() == CERTIFICATE);
        sections.extend(
            pem::parse_many(key)
                .map_err(invalid)?
                .into_iter()
                .filter(|section| section.tag().ends_with("KEY")),
        );
        let authority = Self::from_pem(&encode(&sections))?;
        if !authority.signer.fields.is_authority {
            return Err(invalid("the certificate is no authority: it needs basicConstraints=CA:TRUE"));
        }
        if authority.expires() <= now.time_of_day() {
            return Err(invalid("the certificate has expired"));
        }
        if authority.certificate.len() + authority.ancestry.issuers.concat().len() > MAX_CHAIN_BYTES {
            return Err(invalid(format!("the certificates have more than {MAX_CHAIN_BYTES} bytes")));
        }
        if webpki::anchor_from_trusted_cert(&authority.certificate().into())
            .map_err(invalid)?
            .name_constraints
            .is_some()
        {
            return Err(invalid(
                "the certificate has name constraints, which the names of nodes could violate",
            ));
        }
        let sample = authority.issue_own("node", &[], now, Duration::ZERO)?;
        verify_issuer(&sample.certificate, &authority.certificate, Time::default())?;
        Ok(authority)
    }

    /// Makes another authority the successor of this one, so that nodes and tokens which trust this one follow it.
    ///
    /// # Errors
    /// The successor is this authority, or has the key of a retired one.
    pub fn endorse(&self, mut successor: Self) -> Result<Self, SecurityError> {
        let key = &successor.signer.fields.public_key;
        let has_key = |one: &Predecessor| {
            AuthorityFields::parse(&one.certificate).is_ok_and(|fields| fields.public_key == *key)
        };
        // A site may extend the certificate of the current key.
        let is_retired =
            *key != self.signer.fields.public_key && self.ancestry.predecessors.iter().any(has_key);
        if is_retired || successor.certificate == self.certificate {
            return Err(invalid("the cluster has used this authority already; supply a new one"));
        }
        let mut parameters =
            CertificateParams::new([endorsed_name(&successor.certificate)]).map_err(invalid)?;
        parameters.distinguished_name.push(DnType::CommonName, "endorsement");
        set_expiry(&mut parameters, successor.expires());
        // The private key is discarded, so nobody can log in with an endorsement.
        let endorsement = self.signer.sign(parameters, &PublicKey(&NodeKey::generate()?.public()))?;
        successor.ancestry.predecessors.clone_from(&self.ancestry.predecessors);
        successor.ancestry.push(Predecessor { certificate: self.certificate.clone(), endorsement });
        Ok(successor)
    }

    /// Returns the fingerprint by which tokens name the authority.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of_certificate(&self.certificate)
    }

    /// Returns the end of the certificate's validity. Nodes ignore it, but other HTTPS clients do not.
    pub fn expires(&self) -> Time {
        self.signer.fields.expires
    }

    /// Reports whether the certificate of a node comes with this authority and all its predecessors.
    pub fn is_current(&self, node: &NodeCertificate) -> bool {
        node.authority() == self.certificate
            && node.ancestry.predecessors.len() == self.ancestry.predecessors.len()
    }

    /// Reports whether a site has created the authority.
    pub fn is_supplied(&self) -> bool {
        !self.signer.fields.subject.ends_with(GENERATED_NAME.as_bytes())
    }

    /// Returns the certificate in DER format.
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// Returns the private key in DER format.
    pub fn key(&self) -> Vec<u8> {
        self.key.clone()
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
        parameters.serial_number =
            crate::entropy().map(|serial| SerialNumber::from_slice(&serial.to_be_bytes()));
        set_expiry(&mut parameters, identity.until);
        self.signer.sign(parameters, &PublicKey(public_key))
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
        self.reissue_own(None, role, names, now, lifetime)
    }

    /// Like [`Self::issue_own`], but keeps the key and the name of an earlier certificate. Connected peers recognize the
    /// node by them when the authority is replaced.
    ///
    /// # Errors
    /// A name is not valid.
    pub fn reissue_own(
        &self,
        earlier: Option<&NodeCertificate>,
        role: &str,
        names: &[String],
        now: Time,
        lifetime: Duration,
    ) -> Result<NodeCertificate, SecurityError> {
        let key = earlier.map_or_else(NodeKey::generate, |earlier| NodeKey::restore(&earlier.key))?;
        let node = earlier.map(|earlier| earlier.identity().node.as_str());
        let names = &[names, &[AUTHORITY_NAME.to_owned()]].concat();
        let subject = Subject { role, principal: None, login: None, node, names };
        let certificate = self.issue(&subject, &key.public(), now, lifetime)?;
        Ok(NodeCertificate::new(certificate, self.certificate.clone(), key.private())?
            .with_ancestry(self.ancestry.clone()))
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authority")
    }
}

/// Reads the authority in a directory, if there is one.
///
/// # Errors
/// A file cannot be read, or is not valid.
pub fn read_authority(directory: &Path) -> Result<Option<Authority>, SecurityError> {
    let Some((chain, key)) = files::read(directory, AUTHORITY_FILES)? else { return Ok(None) };
    let ([certificate], ancestry) = Ancestry::after(&chain)
        .ok_or_else(|| files::failed(&directory.join(AUTHORITY_FILES[0]), "is incomplete"))?;
    Ok(Some(Authority::restore(certificate, &key)?.with_ancestry(ancestry)))
}

/// Writes an authority to a directory, which must be private.
///
/// # Errors
/// A file cannot be written.
pub fn write_authority(directory: &Path, authority: &Authority) -> Result<(), SecurityError> {
    files::write(directory, AUTHORITY_FILES, &authority.sections(), &authority.key())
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

/// Returns the parameters of a generated authority.
fn parameters(now: Time) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, GENERATED_NAME);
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
