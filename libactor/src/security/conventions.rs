//! The names and algorithms that certificates and connections have in common.

use std::sync::{Arc, OnceLock};

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

use crate::login::Fingerprint;

/// Domain of the names that only authorities assign.
pub(super) const RESERVED_DOMAIN: &str = ".libactor.internal";

#[allow(
    deprecated,
    reason = "newer versions of rustls prefer another provider, and would warn in the builds of users"
)]
pub(super) fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: OnceLock<Arc<CryptoProvider>> = OnceLock::new();
    PROVIDER.get_or_init(|| Arc::new(ring::default_provider())).clone()
}

/// Returns the fingerprint of an authority's certificate, as it appears in tokens.
pub(super) fn fingerprint(certificate: &[u8]) -> String {
    Fingerprint::of_certificate(certificate).to_string()
}
