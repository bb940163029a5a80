//! The identity that a certificate proves, and its encoding in a certificate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::login::KeyFingerprint;
use crate::{Identity, Time, VerifiedIdentity, VerifiedNode};

/// Difference between the clocks of hosts that causes no renewal of a certificate.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(3600);
/// Separates the ID of the login from the rest of a node's name, if the node has joined with a login of a person.
pub(super) const LOGIN_SEPARATOR: char = '.';
/// Start of the URI in a certificate that contains the identity of a node.
const URI_SCHEME: &str = "libactor:";

/// Identity in a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertifiedIdentity {
    /// Determines what the node may do.
    pub role: String,
    /// Unique name of the node, by which it can be revoked.
    pub node: String,
    /// Name of the person or program that uses the node.
    pub principal: Option<String>,
    /// Time at which the certificate was issued.
    pub from: Time,
    /// Time at which the certificate expires.
    pub until: Time,
    /// Fingerprint of the node's public key.
    pub key: KeyFingerprint,
}

impl CertifiedIdentity {
    /// Returns the URI for the certificate.
    pub(super) fn to_uri(&self) -> String {
        let seconds = |time: Time| time.as_nanos() / 1_000_000_000;
        let principal = self.principal.as_deref().map(hex).unwrap_or_default();
        format!(
            "{URI_SCHEME}role={};node={};principal={principal};from={};until={}",
            self.role,
            self.node,
            seconds(self.from),
            seconds(self.until)
        )
    }

    /// Parses a URI of a certificate with this key.
    pub(super) fn from_uri(uri: &str, key: KeyFingerprint) -> Option<Self> {
        let fields: BTreeMap<_, _> =
            uri.strip_prefix(URI_SCHEME)?.split(';').filter_map(|field| field.split_once('=')).collect();
        let text = |name: &str| fields.get(name).map(|value| (*value).to_owned());
        let time = |name: &str| {
            Some(Time::from_nanos(fields.get(name)?.parse::<u64>().ok()?.saturating_mul(1_000_000_000)))
        };
        let principal = match text("principal").unwrap_or_default().as_str() {
            "" => None,
            principal => Some(unhex(principal)?),
        };
        Some(Self {
            role: text("role")?,
            node: text("node")?,
            principal,
            from: time("from")?,
            until: time("until")?,
            key,
        })
    }

    /// Returns the identity of a peer with this certificate. `is_direct` is a part of [`VerifiedNode`].
    pub(crate) fn verified(&self, is_direct: bool) -> Identity {
        Identity::Verified(Arc::new(VerifiedIdentity {
            role: self.role.clone(),
            principal: self.principal.clone(),
            node: Some(VerifiedNode { name: self.node.clone(), key: self.key, is_direct }),
            login: None,
        }))
    }

    /// Whether the certificate has expired.
    pub fn has_expired(&self, now: Time) -> bool {
        self.until <= now.time_of_day()
    }

    /// Whether two thirds of the certificate's lifetime have passed, or a clock that was ahead has issued it.
    pub fn is_due(&self, now: Time) -> bool {
        let now = now.time_of_day();
        self.from > now + CLOCK_TOLERANCE || now.since(self.from) >= self.until.since(self.from) * 2 / 3
    }
}

impl From<&CertifiedIdentity> for Identity {
    fn from(certified: &CertifiedIdentity) -> Self {
        certified.verified(false)
    }
}

fn hex(text: &str) -> String {
    text.bytes().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(text: &str) -> Option<String> {
    let digits = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
    let bytes: Option<Vec<u8>> = (0..text.len()).step_by(2).map(digits).collect();
    String::from_utf8(bytes?).ok()
}
