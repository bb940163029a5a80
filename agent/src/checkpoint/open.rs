//! Opens and reads a checkpoint, and repairs it if the operator asks for that.

use std::fs;
use std::path::Path;

use journal::{
    Config, Fault, Journal, JournalError, Records as Numbered, create_directory, read_records,
    salvage_records, sync_directory,
};

use super::codec::{self, Entry, Group};
use super::error::{CheckpointError, describe_fault};
use super::index::RecordIndex;
use super::writer::Writer;
use crate::core::checkpoint::{RecordKey, Records};

/// A node of 33 values stays well below a quarter of a segment. Small, so that an idle agent needs little memory.
pub(super) const PORTIONS: Config =
    Config { value_bytes: 2048, segment_bytes: 512 << 10, cache_bytes: 512 << 10 };

/// An open checkpoint whose writer thread has not started.
pub(super) struct Opened {
    pub(super) writer: Writer,
    pub(super) records: Records,
    /// Number of unreadable records that were set aside.
    pub(super) errors: u64,
}

/// Checks a journal before it is opened.
pub(super) type Verify<'a> = &'a dyn Fn(&Path) -> Result<(), JournalError>;

/// Opens the checkpoint in a directory, or creates it.
pub(super) fn open(directory: &Path, strict: bool, verify: Verify<'_>) -> Result<Opened, CheckpointError> {
    create_directory(directory)?;
    let open_journal = || Journal::open(directory, PORTIONS, &describe_fault(directory));
    let (journal, contents) = match verify(directory).and_then(|()| open_journal()) {
        Ok(journal) => journal,
        Err(JournalError::Fault { fault: Fault::Damaged(reason), .. }) if !strict => {
            return replace_damaged(directory, &reason, (RecordIndex::default(), 1));
        }
        Err(error) => return Err(error.into()),
    };
    match read_records(&contents, codec::decode_group, |group| group.first) {
        Ok(Some(numbered)) => resume(directory, journal, numbered, strict),
        Ok(None) => initialize(directory, journal, RecordIndex::default()),
        Err(Fault::Damaged(reason)) if !strict => {
            drop(journal);
            let (mut readable, damaged) = salvage_records(&contents, codec::decode_group);
            codec::clear_incomplete(&mut readable);
            let mut index = RecordIndex::default();
            readable.into_iter().for_each(|record| index.add(record));
            replace_damaged(directory, &reason, (index, damaged.max(1)))
        }
        Err(fault) => Err(CheckpointError::from_fault(fault, directory)),
    }
}

/// Moves a damaged checkpoint away and creates a new one from its readable records. `errors` is the number of
/// unreadable ones.
#[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
fn replace_damaged(
    directory: &Path,
    reason: &str,
    (index, errors): (RecordIndex, u64),
) -> Result<Opened, CheckpointError> {
    let paths = (1..).map(|number| directory.with_extension(format!("damaged-{number}")));
    let backup = paths.into_iter().find(|path| !path.exists()).expect("there are unlimited numbers");
    fs::rename(directory, &backup).map_err(|error| CheckpointError::io("move away", directory, error))?;
    create_directory(directory)?;
    tracing::error!(
        backup = %backup.display(),
        "the checkpoint was damaged and has been moved away; continuing with the readable records: {reason}"
    );
    let (journal, _) = Journal::open(directory, PORTIONS, &describe_fault(directory))?;
    let opened = initialize(directory, journal, index)?;
    Ok(Opened { errors: opened.errors + errors, ..opened })
}

/// Writes the first record of a journal, with the records that are already there.
fn initialize(directory: &Path, journal: Journal, index: RecordIndex) -> Result<Opened, CheckpointError> {
    let (records, unreadable) = decode_records(&index);
    let readable = index.records().filter(|(key, _)| records.0.contains_key(key));
    let changes = readable.map(|(key, bytes)| Entry { key: key.clone(), record: Some(bytes.clone()) });
    let group = Group::new(changes.collect());
    let mut writer = Writer::new(directory, journal, RecordIndex::default());
    writer.initialize(group).map_err(|error| CheckpointError::io("write to", directory, error))?;
    Ok(Opened { writer, records, errors: unreadable.len() as u64 })
}

/// Continues with an existing journal that is complete.
fn resume(
    directory: &Path,
    mut journal: Journal,
    mut numbered: Numbered<Group>,
    strict: bool,
) -> Result<Opened, CheckpointError> {
    journal.resume(numbered.next_sequence, numbered.obsolete);
    if let Some((sequence, reason)) = numbered.truncated {
        tracing::warn!(
            directory = %directory.display(),
            "dropping the incomplete last record {sequence} of the checkpoint, which was never reported as durable: {reason}"
        );
        // Must be removed before its number is used again.
        while journal
            .remove_discarded(usize::MAX)
            .map_err(|error| CheckpointError::io("clean", directory, error))?
        {}
        journal.sync().map_err(|error| CheckpointError::io("sync", directory, error))?;
    }
    let mut index = RecordIndex::default();
    codec::clear_incomplete(&mut numbered.records);
    numbered.records.into_iter().for_each(|record| index.add(record));
    let (records, unreadable) = decode_records(&index);
    let errors = unreadable.len() as u64;
    let mut writer = Writer::new(directory, journal, index);
    if let (true, Some((key, reason))) = (strict, unreadable.first()) {
        let what = format!("cannot decode the record {key:?}: {reason}");
        return Err(CheckpointError::Damaged { directory: directory.to_owned(), what });
    }
    if !unreadable.is_empty() {
        set_aside(directory, writer.index(), &unreadable)?;
        let changes = unreadable.into_iter().map(|(key, _)| Entry { key, record: None }).collect();
        let removed = writer.write(Group::new(changes)).and_then(|()| writer.sync());
        removed.map_err(|error| CheckpointError::io("write to", directory, error))?;
    }
    Ok(Opened { writer, records, errors })
}

/// Saves the bytes of unreadable records, each in a file of its own.
#[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
fn set_aside(
    directory: &Path,
    index: &RecordIndex,
    unreadable: &[(RecordKey, String)],
) -> Result<(), CheckpointError> {
    let target = directory.join("set-aside");
    create_directory(&target)?;
    for (key, reason) in unreadable {
        let Some((_, bytes)) = index.records().find(|(other, _)| *other == key) else { continue };
        let path = (1..).map(|number| target.join(number.to_string())).find(|path| !path.exists());
        let path = path.expect("there are unlimited numbers");
        fs::write(&path, bytes).map_err(|error| CheckpointError::io("write", &path, error))?;
        tracing::error!(?key, path = %path.display(), "cannot decode a record; it is set aside: {reason}");
    }
    sync_directory(&target).map_err(|error| CheckpointError::io("sync", &target, error))
}

/// Decodes all records. Also returns the keys of those that cannot be decoded, with the reasons.
fn decode_records(index: &RecordIndex) -> (Records, Vec<(RecordKey, String)>) {
    let mut records = Records::default();
    let mut unreadable = Vec::new();
    for (key, bytes) in index.records() {
        match codec::decode(key, bytes) {
            Ok(record) => drop(records.0.insert(key.clone(), record)),
            Err(reason) => unreadable.push((key.clone(), reason)),
        }
    }
    (records, unreadable)
}
