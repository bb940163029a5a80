//! The part of the masters' store that holds the state of actor services. Not in Mesos.
//!
//! The services of a team share one quota, and each has keys of its own. Clients reach them through the scheduler of jobs,
//! which decides who may use a service. `jobs/actors/src/service/store/masters.rs` lists the keys.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::TeamName;
use crate::store::{MAX_KEY_BYTES, StoreEntry, StoreError, Transaction};

/// Maximum length of the name of a service, in bytes. It is a part of each key.
const MAX_NAME_BYTES: usize = 100;
/// Maximum number of ranges in one read.
pub const MAX_RANGES: usize = 1024;
/// Size after which a read returns no further entry, as [`crate::store::entry_bytes`] counts it.
pub const READ_BYTES: usize = 1 << 20;

/// The start of the keys with which the tasks of a service coordinate.
pub const CONTROL_PREFIX: &str = "control/";
/// The key that says where the state is: [`IN_MASTERS`], [`BEING_DELETED`], or [`IN_POSTGRES`] and the ID of the rows.
pub const LOCATION_KEY: &str = "control/location";
/// The location of a state in the masters' store.
pub const IN_MASTERS: &str = "masters";
/// The start of the location of a state in PostgreSQL.
pub const IN_POSTGRES: &str = "postgres:";
/// The location of a state whose deletion has begun.
pub const BEING_DELETED: &str = "deleted";
/// The key with the tasks of a service, and their shards.
pub const LAYOUT_KEY: &str = "control/layout";
/// The key of the certificate authority that the tasks and the clients of a service share, in PEM format.
pub const AUTHORITY_KEY: &str = "control/authority";
/// The key with the reason why the last task could not start, after the ID of that task and a space.
pub const FAILURE_KEY: &str = "control/failure";
/// The start of the keys of actors.
pub const ACTOR_PREFIX: &str = "a/";

/// A name that cannot be the start of the keys of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the name of an actor service must have 1 to {MAX_NAME_BYTES} bytes, and neither ':' nor '@'")]
pub struct InvalidServiceName;

/// Checks the name of a service within its team.
///
/// # Errors
/// The name is empty or too long, or its keys could be those of another service.
pub fn check_service_name(name: &str) -> Result<(), InvalidServiceName> {
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains([':', '@']) {
        Ok(())
    } else {
        Err(InvalidServiceName)
    }
}

/// The keys from `first` to `last`, in the order of their bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    /// The lowest key to return.
    pub first: String,
    /// The highest key to return.
    pub last: String,
    /// Maximum number of entries to return.
    pub limit: u32,
}

impl KeyRange {
    /// Selects one key.
    pub fn only(key: String) -> Self {
        Self { first: key.clone(), last: key, limit: 1 }
    }

    /// Selects as many keys with a prefix as one read returns.
    pub fn with_prefix(prefix: &str) -> Self {
        Self { first: prefix.to_owned(), last: format!("{prefix}{}", char::MAX), limit: 4096 }
    }

    /// Returns the rest of this range after a page of it, unless that page is the last one.
    pub fn after(&self, page: &RangePage) -> Option<Self> {
        let last = page.entries.last().filter(|_| page.may_continue)?;
        // Keys contain no control characters, so no key lies between these two.
        Some(Self { first: format!("{} ", last.key), ..self.clone() })
    }
}

/// The first entries of a [`KeyRange`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangePage {
    /// The entries in the order of their keys.
    pub entries: Vec<StoreEntry>,
    /// Whether a limit has ended the page.
    pub may_continue: bool,
}

/// Collects the entries of several ranges. After [`READ_BYTES`], the remaining ranges get no page.
pub fn read_ranges<I: IntoIterator<Item = StoreEntry>>(
    ranges: &[KeyRange],
    mut entries_of: impl FnMut(&KeyRange) -> I,
) -> Vec<RangePage> {
    let mut pages = Vec::new();
    let mut bytes = 0;
    for range in ranges {
        let mut page = RangePage::default();
        for entry in entries_of(range) {
            bytes += crate::store::entry_bytes(&entry.key, &entry.value);
            page.entries.push(entry);
            page.may_continue = page.entries.len() >= range.limit as usize || bytes >= READ_BYTES;
            if page.may_continue {
                break;
            }
        }
        pages.push(page);
        if bytes >= READ_BYTES {
            break;
        }
    }
    pages
}

/// The importance of a request. A service whose actors have filled the store must still be able to free it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StorePriority {
    /// Messages that let the state grow.
    Ordinary,
    /// Deletions, and other changes that free room in the end.
    Cleanup,
    /// The records with which the tasks of a service coordinate.
    Control,
}

impl StorePriority {
    /// Returns the part of a quota that writes with this priority may fill.
    pub fn share_of(self, quota: u64) -> u64 {
        match self {
            Self::Ordinary => quota / 10 * 8,
            Self::Cleanup => quota / 20 * 19,
            Self::Control => quota,
        }
    }
}

/// A request for the keys of one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActorStoreRequest {
    /// Decides the limits that apply.
    pub priority: StorePriority,
    /// The read or the write.
    pub operation: ActorStoreOperation,
}

/// A read or a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActorStoreOperation {
    /// Reads ranges at one moment, which follows all transactions that were committed before the request.
    Read(Vec<KeyRange>),
    /// Commits a transaction.
    Write(Transaction),
    /// Reads a range with empty values. It also works if the masters have lost the key of the values.
    List(KeyRange),
}

impl ActorStoreOperation {
    /// Checks the sizes, so that a request which waits retains little memory.
    ///
    /// # Errors
    /// [`StoreError::Invalid`] names the violated limit.
    pub fn validate(&self) -> Result<(), StoreError> {
        let is_short = |range: &KeyRange| range.first.len().max(range.last.len()) <= MAX_KEY_BYTES;
        match self {
            Self::Write(transaction) => transaction.validate(),
            Self::Read(ranges) if ranges.len() <= MAX_RANGES && ranges.iter().all(is_short) => Ok(()),
            Self::List(range) if is_short(range) => Ok(()),
            Self::Read(_) | Self::List(_) => Err(StoreError::Invalid(format!(
                "a read has at most {MAX_RANGES} ranges, whose keys have at most {MAX_KEY_BYTES} bytes"
            ))),
        }
    }

    /// Reports whether this reads only what a caller of the service needs.
    pub fn only_reads_directory(&self) -> bool {
        let is_public = |range: &KeyRange| {
            range.first == range.last
                && [LAYOUT_KEY, AUTHORITY_KEY, LOCATION_KEY].contains(&range.first.as_str())
        };
        matches!(self, Self::Read(ranges) if ranges.iter().all(is_public))
    }
}

/// An [`ActorStoreRequest`] that the scheduler has permitted, for the actor [`crate::store::STORE`] of the same process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "meseta.actors.StoreAccess")]
pub struct ActorStoreAccess {
    /// The team of the service.
    pub team: TeamName,
    /// The name of the service within its team.
    pub service: String,
    /// The request of the client.
    pub request: ActorStoreRequest,
}

/// The response to an [`ActorStoreRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActorStoreResponse {
    /// The result of a read.
    Read(ActorStoreRead),
    /// The transaction is committed, and the keys that it has written have this version.
    Committed(u64),
    /// This key does not have the expected version. Nothing was changed.
    Conflict(String),
    /// The transaction would exceed the quota, for this reason. Nothing was changed.
    Full(String),
    /// The team's services have exceeded their rate. Nothing was changed, and there is room again after this many milliseconds.
    Throttled(u64),
}

/// The result of a read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActorStoreRead {
    /// The pages of the first ranges, as [`read_ranges`] collects them.
    pub pages: Vec<RangePage>,
    /// The team of the service.
    pub team: TeamName,
    /// The leader's time, in milliseconds since 1970. Services use it instead of the clocks of their hosts.
    pub time_ms: u64,
    /// Size of the keys of all services of the team, in bytes.
    pub used_bytes: u64,
    /// Size up to which calls can fill the store, in bytes.
    pub quota_bytes: u64,
}

impl ActorStoreRead {
    /// Returns the entry of the range at a position, which selects one key.
    pub fn entry(&self, position: usize) -> Option<&StoreEntry> {
        self.pages.get(position)?.entries.first()
    }

    /// Returns the value of [`Self::entry`].
    pub fn value(&self, position: usize) -> Option<&Bytes> {
        self.entry(position).map(|entry| &entry.value)
    }

    /// Returns the version of [`Self::entry`], or 0 if the key does not exist.
    pub fn version(&self, position: usize) -> u64 {
        self.entry(position).map_or(0, |entry| entry.version)
    }
}
