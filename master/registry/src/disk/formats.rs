//! The files of a replica that other releases read.

use libactor::codec::{CustomCodec, FormatList};

use super::record::{Part, Record, decode};
use super::snapshot_file::{CHECKSUM_END, head, parse};

/// Lists the formats of the journal and of snapshots, for the tests of compatibility.
pub fn formats(list: &mut impl FormatList) {
    let parts = CustomCodec { encode: |part| Some(encode(part)), decode: |bytes| decode(bytes).ok()?.pop() };
    list.custom("registry: record of the journal", parts);
    let heads = CustomCodec {
        encode: |position| Some(head(position, 0, &crc32fast::Hasher::new())),
        decode: |bytes| Some(parse(bytes, crc32fast::hash(bytes.get(CHECKSUM_END..)?)).ok()?.position),
    };
    list.custom("registry: head of a snapshot", heads);
}

fn encode(part: &Part) -> Vec<u8> {
    let mut record = Record::default();
    match part {
        Part::Identity(identity) => record.identity(identity),
        Part::HardState(hard_state) => record.hard_state(*hard_state),
        Part::Snapshot { position, replaces_log } => record.snapshot(position, *replaces_log),
        Part::First(sequence) => record.first(*sequence),
        Part::Entries(entries) => record.entries(entries),
    }
    record.bytes().to_vec()
}
