//! The certificates that lead to an authority from what a client already trusts.
//!
//! When an authority is replaced, it *endorses* its successor: it issues a certificate for a reserved name that contains
//! the successor's fingerprint. Trust follows endorsements forwards, and never back.
//!
//! Nodes present this chain in the handshake of the join protocol. A node never returns to an authority that it has
//! left, even if its join token names one. Only an operator can overrule that.

use pem::Pem;
use serde::{Deserialize, Serialize};
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::certificate::{names_host, verify_issuer};
use super::conventions::{RESERVED_DOMAIN, fingerprint};
use super::files::{CERTIFICATE, PemSections};
use crate::Time;

/// Maximum size of all predecessors, in bytes: about 35 generated authorities. TLS limits a chain to 64 KiB.
const MAX_PREDECESSOR_BYTES: usize = 32 << 10;
/// Names of PEM sections. Other programs skip them, and so do not trust a retired authority.
const RETIRED: &str = "RETIRED AUTHORITY";
const ENDORSEMENT: &str = "ENDORSEMENT";

/// The issuers and the predecessors of an authority, in DER format.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ancestry {
    /// Authorities above an intermediate one. Nodes present them to HTTPS clients, but do not trust them.
    pub(super) issuers: Vec<Vec<u8>>,
    /// Retired authorities, the oldest first.
    pub(super) predecessors: Vec<Predecessor>,
}

/// A retired authority.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Predecessor {
    pub(super) certificate: Vec<u8>,
    /// Names the next authority.
    pub(super) endorsement: Vec<u8>,
}

impl Ancestry {
    /// Appends a predecessor, and drops the oldest ones that exceed the limit.
    pub(super) fn push(&mut self, predecessor: Predecessor) {
        self.predecessors.push(predecessor);
        while self.succession().map(|der| der.len()).sum::<usize>() > MAX_PREDECESSOR_BYTES {
            self.predecessors.remove(0);
        }
    }

    /// Returns each predecessor, followed by its endorsement.
    pub(super) fn succession(&self) -> impl Iterator<Item = CertificateDer<'static>> {
        let parts = self.predecessors.iter().flat_map(|one| [&one.certificate, &one.endorsement]);
        parts.map(|der| der.clone().into())
    }

    pub(super) fn to_sections(&self) -> Vec<Pem> {
        let mut sections: Vec<_> =
            self.issuers.iter().map(|der| Pem::new(CERTIFICATE, der.clone())).collect();
        for Predecessor { certificate, endorsement } in self.predecessors.clone() {
            sections.extend([Pem::new(RETIRED, certificate), Pem::new(ENDORSEMENT, endorsement)]);
        }
        sections
    }

    /// Returns the first `N` certificates of a file, and the ancestry that follows them.
    pub(super) fn after<const N: usize>(sections: &PemSections) -> Option<([Vec<u8>; N], Self)> {
        let named = |name: &'static str| {
            sections.iter().filter(move |(tag, _)| tag == name).map(|(_, der)| der.clone())
        };
        let first = named(CERTIFICATE).take(N).collect::<Vec<_>>().try_into().ok()?;
        let pairs = named(RETIRED).zip(named(ENDORSEMENT));
        let predecessors = pairs.map(|(certificate, endorsement)| Predecessor { certificate, endorsement });
        Some((
            first,
            Self { issuers: named(CERTIFICATE).skip(N).collect(), predecessors: predecessors.collect() },
        ))
    }
}

/// Returns the name in the endorsement of an authority.
pub(super) fn endorsed_name(successor: &[u8]) -> String {
    format!("{}.successor{RESERVED_DOMAIN}", fingerprint(successor))
}

/// Reports whether the last authority of a chain has the trusted fingerprint, or succeeds one that has. Authorities and
/// endorsements alternate in the chain.
pub(super) fn descends_from(mut chain: &[CertificateDer<'_>], trusted: &str) -> bool {
    while chain.last().is_none_or(|authority| fingerprint(authority) != trusted) {
        let [.., predecessor, endorsement, successor] = chain else { return false };
        // Endorsements do not expire, so they are checked at the start of their validity.
        let is_endorsed = names_host(endorsement, &endorsed_name(successor))
            && verify_issuer(endorsement, predecessor, Time::default()).is_ok();
        if !is_endorsed {
            return false;
        }
        chain = &chain[..chain.len() - 2];
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::Authority;

    fn create() -> Authority {
        Authority::create(Time::default()).unwrap()
    }

    fn chain(authority: &Authority) -> Vec<CertificateDer<'static>> {
        authority.ancestry.succession().chain([authority.certificate().to_vec().into()]).collect()
    }

    #[test]
    fn trust_follows_endorsements_only_forwards() {
        let first = create();
        let second = first.endorse(create()).unwrap();
        let third = Authority::from_pem(&second.endorse(create()).unwrap().to_pem()).unwrap();
        let trusted = fingerprint(first.certificate());
        assert!(descends_from(&chain(&third), &trusted));
        let of_thief = first.endorse(create()).unwrap();
        for other in [&first, &of_thief] {
            assert!(!descends_from(&chain(other), &fingerprint(second.certificate())));
        }
        let foreign = chain(&create().endorse(create()).unwrap());
        for kept in 1..3 {
            let forged = [&chain(&second)[..kept], &foreign[kept..]].concat();
            assert!(!descends_from(&forged, &trusted), "{kept}");
        }
        assert!(third.endorse(first).is_err(), "a retired key does not return");
    }
}
