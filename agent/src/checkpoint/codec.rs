//! Encoding of records. Fields are encoded with their names, so that a record can gain fields that have defaults.
//!
//! ```text
//! group  = version u8, MessagePack of { first, changes: [{ key, record }], continued, earlier_parts }
//! record = MessagePack of a Record, nested as bytes, so that an unreadable record does not affect the others
//! ```

use bytes::Bytes;
use journal::{Fault, StoredRecord};
use libactor::codec::{CustomCodec, FormatList};
use serde::{Deserialize, Serialize};

use crate::core::checkpoint::{Record, RecordKey};

/// The version that is written, and the newest one that can be read.
const VERSION: u8 = 1;

/// Changes that are written together. A large group is split into parts; each part is one record of the journal.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(super) struct Group {
    /// Sequence number of the first journal record that is still valid. All earlier ones are obsolete.
    #[serde(default)]
    pub(super) first: Option<u64>,
    /// Applied in this order.
    pub(super) changes: Vec<Entry>,
    /// Set on all parts but the last. Their changes count only if the last part was written too.
    #[serde(default)]
    pub(super) continued: bool,
    /// Number of directly preceding journal records that this last part completes.
    #[serde(default)]
    pub(super) earlier_parts: u64,
}

impl Group {
    pub(super) fn new(changes: Vec<Entry>) -> Self {
        Self { changes, ..Self::default() }
    }
}

/// Removes the changes of the groups whose last part is missing, because a crash has interrupted the write.
pub(super) fn clear_incomplete(records: &mut [StoredRecord<Group>]) {
    let mut complete_from = u64::MAX;
    for StoredRecord { sequence, record, .. } in records.iter_mut().rev() {
        if !record.continued {
            complete_from = sequence.saturating_sub(record.earlier_parts);
        } else if *sequence < complete_from {
            record.changes.clear();
        }
    }
}

#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Entry {
    pub(super) key: RecordKey,
    /// The encoded record, or `None` if the key is removed.
    #[serde(default)]
    pub(super) record: Option<Bytes>,
}

/// Lists the formats of the journal.
pub(crate) fn formats(list: &mut impl FormatList) {
    let groups =
        CustomCodec { encode: |group| encode_group(group).ok(), decode: |bytes| decode_group(bytes).ok() };
    list.custom::<Group>("agent journal: group", groups);
    let keys = CustomCodec {
        encode: |key| encode(key).ok().map(Vec::from),
        decode: |bytes| rmp_serde::from_slice(bytes).ok(),
    };
    list.custom::<RecordKey>("agent journal: key", keys);
    let records = CustomCodec {
        encode: |record| encode(record).ok().map(Vec::from),
        decode: |bytes| rmp_serde::from_slice(bytes).ok(),
    };
    list.custom::<Record>("agent journal: record", records);
}

pub(super) fn encode_group(group: &Group) -> Result<Vec<u8>, String> {
    let mut bytes = vec![VERSION];
    rmp_serde::encode::write_named(&mut bytes, group).map_err(|error| error.to_string())?;
    Ok(bytes)
}

pub(super) fn decode_group(bytes: &[u8]) -> Result<Group, Fault> {
    match bytes.split_first() {
        Some((&VERSION, rest)) => {
            rmp_serde::from_slice(rest).map_err(|error| Fault::Damaged(error.to_string()))
        }
        Some((version, _)) if *version > VERSION => Err(Fault::Newer(format!(
            "its records have version {version}, the newest supported version is {VERSION}"
        ))),
        _ => Err(Fault::Damaged("a record has no version".to_owned())),
    }
}

/// Encodes a record or its key.
pub(super) fn encode(value: &impl Serialize) -> Result<Bytes, String> {
    rmp_serde::to_vec_named(value).map(Bytes::from).map_err(|error| error.to_string())
}

/// Decodes a record and checks that it belongs to `key`.
pub(super) fn decode(key: &RecordKey, bytes: &[u8]) -> Result<Record, String> {
    let record: Record = rmp_serde::from_slice(bytes).map_err(|error| error.to_string())?;
    if record.key() == *key { Ok(record) } else { Err(format!("the record belongs to {:?}", record.key())) }
}
