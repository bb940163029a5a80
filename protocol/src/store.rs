//! The key-value store that masters replicate for frameworks. Not in Mesos, whose frameworks used ZooKeeper.
//!
//! Each principal has keys of its own; all administrators share theirs, and keys below `@TEAM/` belong to that team.
//! Every transaction increments the *revision* of its
//! principal's keys. The *version* of a key is the revision of its last change, or 0 if the key does not exist.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Name of the actor of each master that serves the store.
pub const STORE: &str = "store";
/// Maximum length of a key, in bytes.
pub const MAX_KEY_BYTES: usize = 512;
/// Maximum size of a value, in bytes.
pub const MAX_VALUE_BYTES: usize = 1 << 20;
/// Maximum size of a transaction or of a page, as [`entry_bytes`] counts it.
pub const MAX_TRANSACTION_BYTES: usize = 2 << 20;
/// Time after which a watch returns even without a change.
pub const WATCH_TIMEOUT: Duration = Duration::from_secs(30);
/// Memory that a master needs for an entry besides its key and value, in bytes.
const ENTRY_OVERHEAD: usize = 100;

/// The starts of the administrators' keys under which the scheduler stores private values. Their records are sealed.
pub const PRIVATE_PREFIXES: &[&str] = &["jobs/environments/", "jobs/receivers/"];
/// The start of each sealed value. These random bytes distinguish it from the plain values of earlier releases.
pub const SEAL_MARK: &[u8] = b"\xf5\x9c\x1e\x07\xb2\x6d\xd8\x43\x8a\x00\xe1\x5b\x37\xc4\x90\x2f";
/// Size that the seal adds to a value, in bytes.
pub const SEAL_BYTES: usize = SEAL_MARK.len() + 29;
const _: () = assert!(SEAL_BYTES < ENTRY_OVERHEAD);

/// Reports whether a stored value is sealed.
pub fn is_sealed(value: &[u8]) -> bool {
    value.len() >= SEAL_BYTES && value.starts_with(SEAL_MARK)
}

/// Reports whether a key of the administrators starts with one of the [`PRIVATE_PREFIXES`].
pub fn is_private_key(key: &str) -> bool {
    PRIVATE_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// Returns the size of an entry for limits and quotas, in bytes. It is the same with and without a seal.
pub fn entry_bytes(key: &str, value: &[u8]) -> usize {
    let seal = if is_sealed(value) { SEAL_BYTES } else { 0 };
    key.len() + value.len() - seal + ENTRY_OVERHEAD
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreEntry {
    /// The complete key.
    pub key: String,
    /// The stored bytes.
    pub value: Bytes,
    /// The revision of the last change.
    pub version: u64,
}

/// Changes that take effect together, and only if some keys have the expected versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// Keys with the versions that they must have; 0 for keys that must not exist.
    pub expected: Vec<(String, u64)>,
    /// Keys with their new values, in order. A key without a value is removed.
    pub writes: Vec<(String, Option<Bytes>)>,
}

impl Transaction {
    /// Requires that a key has a version.
    #[must_use]
    pub fn if_version(mut self, key: impl Into<String>, version: u64) -> Self {
        self.expected.push((key.into(), version));
        self
    }

    /// Sets the value of a key.
    #[must_use]
    pub fn put(mut self, key: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.writes.push((key.into(), Some(value.into())));
        self
    }

    /// Removes a key, if it exists.
    #[must_use]
    pub fn remove(mut self, key: impl Into<String>) -> Self {
        self.writes.push((key.into(), None));
        self
    }

    /// Checks the keys and sizes.
    ///
    /// # Errors
    /// [`StoreError::Invalid`] names the violated limit.
    pub fn validate(&self) -> Result<(), StoreError> {
        let expected = self.expected.iter().map(|(key, _)| (key, &[][..]));
        let written = self.writes.iter().map(|(key, value)| (key, value.as_deref().unwrap_or_default()));
        let mut bytes = 0;
        for (key, value) in expected.chain(written) {
            bytes += entry_bytes(key, value);
            let problem = if !(1..=MAX_KEY_BYTES).contains(&key.len()) || key.contains(char::is_control) {
                format!("a key must have 1 to {MAX_KEY_BYTES} bytes, and no control character")
            } else if value.len() > MAX_VALUE_BYTES {
                format!("the value of '{key}' has more than {MAX_VALUE_BYTES} bytes; split it")
            } else if bytes > MAX_TRANSACTION_BYTES {
                format!("the transaction has more than {MAX_TRANSACTION_BYTES} bytes; split it")
            } else {
                continue;
            };
            return Err(StoreError::Invalid(problem));
        }
        Ok(())
    }
}

/// A request to the actor [`STORE`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "meseta.store.Request")]
pub enum StoreRequest {
    /// Reads the entry of a key, if it exists.
    Get(String),
    /// Reads entries in the order of their keys.
    List {
        /// The start of all wanted keys.
        prefix: String,
        /// The last key of the previous page; empty for the first page.
        after: String,
    },
    /// Waits until a key has changed, or for [`WATCH_TIMEOUT`]. The removal of any key counts as a change.
    Watch {
        /// The start of the watched keys.
        prefix: String,
        /// The last revision that the client has read.
        revision: u64,
    },
    /// Commits a transaction.
    Write(Transaction),
}

/// The result of a request. Only reads have entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorePage {
    /// The revision that was read or written.
    pub revision: u64,
    /// Entries in the order of their keys.
    pub entries: Vec<StoreEntry>,
    /// Whether another page follows.
    pub more: bool,
}

/// The response to a [`StoreRequest`].
pub type StoreResult = Result<StorePage, StoreError>;

/// Reasons why a request to the store fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum StoreError {
    /// A key does not have the expected version. Nothing was changed.
    #[error("the key '{key}' has version {version}; read it again")]
    Conflict {
        /// The first key with another version.
        key: String,
        /// Its current version.
        version: u64,
    },
    /// The transaction would exceed a quota. Nothing was changed.
    #[error("{0}")]
    Full(String),
    /// The request violates a limit.
    #[error("{0}")]
    Invalid(String),
    /// The client has no keys of its own.
    #[error(
        "the store needs a login with a principal, and at least the role framework; keys below @TEAM/ need the right to deploy in that team"
    )]
    Forbidden,
    /// No leading master has answered. A transaction may have been committed.
    #[error("the store is not available: {0}")]
    Unavailable(String),
}
