//! Reassembles the values of a journal into records and detects missing or damaged ones. Pure: it does no I/O.

use super::error::Fault;
use super::{Contents, Key, Value, join};

/// A record with its position in the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRecord<T> {
    pub sequence: u64,
    /// Number of values that the record occupies.
    pub values: u16,
    pub record: T,
}

/// Result of [`read_records`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Records<T> {
    /// Consecutive records: their numbers have no gap.
    pub records: Vec<StoredRecord<T>>,
    /// Values that are no longer needed.
    pub obsolete: Vec<Key>,
    /// Number of the next record.
    pub next_sequence: u64,
    /// The first record of a damaged tail that was never synced, and what is wrong with it. The tail counts as never written.
    pub truncated: Option<(u64, String)>,
}

/// Reads the records of a journal. Returns `None` if it is new.
///
/// `first` returns the number of the oldest record that is still needed, if the given record contains that.
///
/// # Errors
/// A synced record is missing or damaged, or a newer version of the program wrote one.
pub fn read_records<T>(
    contents: &Contents,
    decode: impl Fn(&[u8]) -> Result<T, Fault>,
    first: impl Fn(&T) -> Option<u64>,
) -> Result<Option<Records<T>>, Fault> {
    let Contents { values, mark } = contents;
    let mut stored = decode_all(values, decode)?;
    let oldest = stored.iter().filter_map(|stored| first(stored.record.as_ref().ok()?)).max().unwrap_or(1);
    let keys_of = |selected: &dyn Fn(u64) -> bool| {
        let selected = values.iter().filter(|value| selected(value.sequence));
        selected.map(|value| (value.sequence, value.part)).collect::<Vec<Key>>()
    };
    let mut obsolete = keys_of(&|sequence| sequence < oldest);
    stored.retain(|stored| stored.sequence >= oldest);
    if stored.is_empty() {
        return match *mark {
            0 => Ok(None),
            _ => Err(Fault::Damaged(format!("the journal is empty, but {mark} records were synced"))),
        };
    }
    let truncated = truncate_unsynced(&mut stored, oldest, *mark)?;
    if let Some((first, _)) = truncated {
        obsolete.extend(keys_of(&|sequence| sequence >= first));
    }
    let next_sequence = stored.last().map_or(oldest, |last| last.sequence + 1);
    let intact = stored.into_iter().filter_map(|StoredRecord { sequence, values, record }| {
        Some(StoredRecord { sequence, values, record: record.ok()? })
    });
    Ok(Some(Records { records: intact.collect(), obsolete, next_sequence, truncated }))
}

/// Reads the intact records of a damaged journal, whatever is missing between them. Also returns the number of lost records.
pub fn salvage_records<T>(
    contents: &Contents,
    decode: impl Fn(&[u8]) -> Result<T, Fault>,
) -> (Vec<StoredRecord<T>>, u64) {
    let lenient = |bytes: &[u8]| decode(bytes).map_err(|fault| Fault::Damaged(fault.to_string()));
    let mut intact = Vec::new();
    let mut lost = 0;
    let mut expected = None;
    for StoredRecord { sequence, values, record } in decode_all(&contents.values, lenient).unwrap_or_default()
    {
        lost += expected.map_or(0, |expected| sequence - expected);
        expected = Some(sequence + 1);
        match record {
            Ok(record) => intact.push(StoredRecord { sequence, values, record }),
            Err(_) => lost += 1,
        }
    }
    lost += (contents.mark + 1).saturating_sub(expected.unwrap_or(1));
    (intact, lost)
}

/// Joins and decodes the values of each record. Fails only if a newer version of the program wrote one.
fn decode_all<T>(
    values: &[Value],
    decode: impl Fn(&[u8]) -> Result<T, Fault>,
) -> Result<Vec<StoredRecord<Result<T, String>>>, Fault> {
    let mut all = Vec::new();
    for values in values.chunk_by(|a, b| a.sequence == b.sequence) {
        let sequence = values[0].sequence;
        let record = match join(sequence, values).map(|record| decode(&record)) {
            Ok(Ok(record)) => Ok(record),
            Err(reason) | Ok(Err(Fault::Damaged(reason))) => Err(reason),
            Ok(Err(newer)) => return Err(newer),
        };
        all.push(StoredRecord { sequence, values: u16::try_from(values.len()).unwrap_or(u16::MAX), record });
    }
    Ok(all)
}

/// Removes a damaged tail that was never synced, and returns its first record. Any other damage is an error.
fn truncate_unsynced<T>(
    stored: &mut Vec<StoredRecord<Result<T, String>>>,
    first: u64,
    mark: u64,
) -> Result<Option<(u64, String)>, Fault> {
    let damaged = |sequence: u64, reason: &str| format!("journal record {sequence} is damaged ({reason})");
    let last_intact = stored.iter().rposition(|stored| stored.record.is_ok());
    let tail = stored.split_off(last_intact.map_or(0, |last| last + 1));
    let mut expected = first;
    for stored in stored.iter() {
        if stored.sequence != expected {
            let from = expected;
            let to = stored.sequence - 1;
            return Err(Fault::Damaged(format!("journal records {from} to {to} are missing")));
        }
        if let Err(reason) = &stored.record {
            let damaged = damaged(stored.sequence, reason);
            return Err(Fault::Damaged(format!("{damaged}, but intact records follow it")));
        }
        expected += 1;
    }
    let truncated = tail.into_iter().next();
    let truncated = truncated.map(|stored| (stored.sequence, stored.record.err().unwrap_or_default()));
    if let Some((sequence, reason)) = truncated.as_ref().filter(|(sequence, _)| *sequence <= mark) {
        return Err(Fault::Damaged(format!("{}, although it was synced", damaged(*sequence, reason))));
    }
    if expected <= mark {
        let last = expected - 1;
        return Err(Fault::Damaged(format!(
            "the journal ends at record {last}, but records up to {mark} were synced"
        )));
    }
    match &truncated {
        Some((sequence, reason)) if stored.is_empty() => {
            Err(Fault::Damaged(format!("{}, and no other record exists", damaged(*sequence, reason))))
        }
        _ => Ok(truncated),
    }
}
