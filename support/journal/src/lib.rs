//! A durable journal: numbered records in sled, with checksums and syncs of our own. Only this crate uses sled.
//!
//! ```text
//! key   = record number u64, value number u16, both big-endian
//! value = crc32 of the key and the rest u32, number of values in the record u16, data
//! ```
//! A record that is longer than the maximum value is split into several. This crate makes up for what sled lacks:
//!
//! - sled's `flush` leaves data in the page cache, so this crate syncs the files itself.
//! - sled moves large leaves into separate files that it never syncs, so values stay small.
//! - On damaged files sled panics, loops forever, or silently truncates the tail. See `mark`, `open` and `verify`.
//!
//! ```text
//! DIRECTORY/journal/  sled's files
//! DIRECTORY/mark      number of the last synced record
//! DIRECTORY/closed    exists while the journal is closed, if it was closed cleanly
//! ```

mod blobs;
mod error;
mod mark;
mod open;
mod records;
mod space;
#[cfg(test)]
mod tests;
mod verify;

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use blobs::Blobs;
use error::IoContext;
use mark::Mark;
use open::{guarded, retry_while_locked};
use space::Space;

pub use error::{Fault, JournalError};
pub use open::{DescribeFault, abort_on_panic, catch_panic, lock};
pub use records::{Records, StoredRecord, read_records, salvage_records};
pub use space::GiveUp;
pub use verify::{verify, verify_with, was_closed};

const KEY_BYTES: usize = 10;
const HEAD_BYTES: usize = 6;

/// Maximum number of values in a record: they are numbered with a `u16`.
const MAX_VALUES: usize = u16::MAX as usize;

/// Sizes that a journal uses.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// Maximum size of a value, in bytes. A leaf of sled holds up to 33 values and must stay well below a quarter of a segment,
    /// or sled moves it into a file of its own.
    pub value_bytes: usize,
    /// Size of sled's segments, the unit in which it writes and reuses space, in bytes. Must be a power of two.
    pub segment_bytes: usize,
    /// Size of sled's cache, in bytes. It can be small: a journal is only read when it is opened.
    pub cache_bytes: u64,
}

impl Config {
    /// Maximum number of values added between two syncs. With what sled rewrites for them (see `max_growth`), they must fill less
    /// than a segment: sled reuses a segment once its contents were replaced, even if the replacement has not reached the disk.
    fn max_unsynced_values(&self) -> usize {
        (self.segment_bytes / 8).div_ceil(self.value_bytes)
    }

    /// Maximum size of a record, in bytes.
    fn max_record_bytes(&self) -> usize {
        MAX_VALUES * (self.value_bytes - HEAD_BYTES)
    }
}

/// A value as sled stores it. It may be damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// Number of the record that it belongs to.
    pub sequence: u64,
    /// Index within the record.
    pub part: u16,
    /// Checksum, count and data.
    pub bytes: Vec<u8>,
}

/// Key of a value: [`Value::sequence`] and [`Value::part`].
pub type Key = (u64, u16);

/// An open journal.
#[derive(Debug)]
pub struct Journal {
    config: Config,
    db: sled::Db,
    home: PathBuf,
    directory: PathBuf,
    /// sled's main file, open so that it can be synced.
    file: File,
    space: Space,
    blobs: Blobs,
    mark: Mark,
    next_sequence: u64,
    /// Keys of values that are no longer needed and wait for their removal.
    discarded: VecDeque<Key>,
}

/// Contents of a journal when it was opened.
#[derive(Debug)]
pub struct Contents {
    /// All values, ordered by key.
    pub values: Vec<Value>,
    /// Number of the last record that is known to have been synced, or 0.
    pub mark: u64,
}

impl Journal {
    /// Opens or creates the journal in a directory and reads all of it.
    ///
    /// `describe` formats the log message that precedes an abort if sled panics: see [`catch_panic`].
    ///
    /// # Errors
    /// The directory can't be used, another process has the journal open, or sled can't read it.
    pub fn open(
        home: &Path,
        config: Config,
        describe: &DescribeFault,
    ) -> Result<(Self, Contents), JournalError> {
        let directory = home.join("journal");
        let mark_path = home.join("mark");
        make_private(home).context("restrict the access to", home)?;
        let (mark, marked) = Mark::open(&mark_path).context("open", &mark_path)?;
        create_directory(&directory)?;
        verify::mark_open(home)?;
        let path = directory.clone();
        let (db, values) = guarded(home, describe, move |progress| {
            let db = retry_while_locked(|| sled_config(&path, config).open())?;
            let mut values = Vec::new();
            for item in db.iter() {
                let (key, value) = item?;
                values.push(read_key(&key, &value)?);
                progress.step();
            }
            Ok((db, values))
        })?;
        let path = directory.join("db");
        let file = File::options().read(true).write(true).open(&path).context("open", &path)?;
        let blobs = directory.join("blobs");
        let mut journal = Self {
            config,
            db,
            home: home.to_owned(),
            directory,
            file,
            space: Space::default(),
            blobs: Blobs::open(&blobs).context("open", &blobs)?,
            mark,
            next_sequence: 1,
            discarded: VecDeque::new(),
        };
        // sled truncates and garbage-collects when it opens, and may have read data that was never synced.
        journal.flush().context("sync", &path)?;
        let directory = &journal.directory;
        let conf = directory.join("conf");
        File::open(&conf).and_then(|file| file.sync_all()).context("sync", &conf)?;
        for path in [&directory.join("blobs"), directory, home] {
            sync_directory(path).context("sync", path)?;
        }
        Ok((journal, Contents { values, mark: marked }))
    }

    /// Sets the number of the next record and discards obsolete values, as [`read_records`] has found them.
    pub fn resume(&mut self, next_sequence: u64, obsolete: impl IntoIterator<Item = Key>) {
        self.next_sequence = next_sequence;
        self.discard(obsolete);
    }

    /// Number of the next record.
    pub fn next_sequence(&self) -> u64 {
        self.next_sequence
    }

    /// Writes a record, which is durable after [`Journal::sync`]. Returns its number and its number of values.
    /// It removes as many discarded values as it adds, so that they cannot pile up while the writer is busy.
    ///
    /// # Errors
    /// The write failed, or the record is too long. After an error of the kind `StorageFull` nothing was written, and the same
    /// record can be tried again.
    pub fn append(&mut self, record: &[u8]) -> io::Result<(u64, u16)> {
        if record.len() > self.config.max_record_bytes() {
            return Err(io::Error::other(format!(
                "a record of {} bytes exceeds the maximum size",
                record.len()
            )));
        }
        let segment = self.config.segment_bytes as u64;
        self.space.reserve(&self.file, &self.home, record.len() as u64, segment)?;
        let sequence = self.next_sequence;
        let values = split(sequence, record, self.config.value_bytes);
        let count = u16::try_from(values.len()).expect("the record length was checked");
        for (position, portion) in values.chunks(self.config.max_unsynced_values()).enumerate() {
            if position > 0 {
                self.flush()?;
            }
            self.insert(portion).map_err(to_io)?;
            self.remove_discarded(portion.len())?;
        }
        self.next_sequence += 1;
        Ok((sequence, count))
    }

    /// Passes values to sled. A batch costs another write to the disk, so only the first record gets one: readers drop
    /// an incomplete last record, but take a journal without any complete record for damaged.
    fn insert(&self, values: &[Value]) -> sled::Result<()> {
        let mut batch = (self.next_sequence == 1).then(sled::Batch::default);
        for value in values {
            assert!(
                value.bytes.len() <= self.config.value_bytes,
                "larger values would go into files that sled never syncs"
            );
            let key = key(value.sequence, value.part);
            if let Some(batch) = &mut batch {
                batch.insert(&key, value.bytes.as_slice());
            } else {
                self.db.insert(key, value.bytes.as_slice())?;
            }
        }
        batch.map_or(Ok(()), |batch| self.db.apply_batch(batch))
    }

    /// Makes writes to a full disk wait for space instead of failing. `release` is called first: it releases other space, and
    /// returns whether there was any.
    pub fn wait_when_full(&mut self, release: impl Fn() -> bool + Send + 'static) -> GiveUp {
        self.space.wait_when_full(Box::new(release))
    }

    /// Makes all appended records durable.
    ///
    /// # Errors
    /// A write or sync failed.
    pub fn sync(&mut self) -> io::Result<()> {
        self.flush()?;
        self.mark.write(self.next_sequence - 1)
    }

    /// Makes the durability mark itself durable. Call this after the first record: from then on, an empty journal counts as
    /// damaged.
    ///
    /// # Errors
    /// The sync failed.
    pub fn sync_mark(&self) -> io::Result<()> {
        self.mark.sync()
    }

    /// Makes everything durable and closes the journal. A journal that is dropped instead must be verified before it is opened
    /// again: see [`was_closed`].
    ///
    /// # Errors
    /// A write or sync failed.
    pub fn close(mut self) -> io::Result<()> {
        self.sync()?;
        verify::mark_closed(&self.home)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.db.flush().map_err(to_io)?;
        self.file.sync_data()?;
        if self.blobs.sync_new()? {
            sync_directory(&self.directory)?;
        }
        Ok(())
    }

    /// Writes a raw value, so that tests can damage a journal.
    ///
    /// # Panics
    /// The write failed.
    #[doc(hidden)]
    pub fn put(&self, value: &Value) {
        let key = key(value.sequence, value.part);
        self.db.insert(key, value.bytes.as_slice()).expect("the disk must be writable");
        self.db.flush().expect("the disk must be writable");
    }

    /// Schedules values for removal by [`Journal::append`] and [`Journal::remove_discarded`]. The record that makes
    /// them obsolete must be durable.
    pub fn discard(&mut self, keys: impl IntoIterator<Item = Key>) {
        self.discarded.extend(keys);
    }

    /// Removes up to `max` discarded values. Returns whether any remain.
    ///
    /// # Errors
    /// The write failed.
    pub fn remove_discarded(&mut self, max: usize) -> io::Result<bool> {
        let count = max.min(self.discarded.len());
        for (sequence, part) in self.discarded.drain(..count) {
            self.db.remove(key(sequence, part)).map_err(to_io)?;
        }
        Ok(!self.discarded.is_empty())
    }
}

fn sled_config(directory: &Path, config: Config) -> sled::Config {
    sled::Config::new()
        .path(directory)
        .cache_capacity(config.cache_bytes)
        .segment_size(config.segment_bytes)
        .flush_every_ms(None)
}

fn key(sequence: u64, part: u16) -> [u8; KEY_BYTES] {
    let mut key = [0; KEY_BYTES];
    key[..8].copy_from_slice(&sequence.to_be_bytes());
    key[8..].copy_from_slice(&part.to_be_bytes());
    key
}

/// Splits a record into values of at most `value_bytes` bytes.
pub fn split(sequence: u64, record: &[u8], value_bytes: usize) -> Vec<Value> {
    let chunks = record.chunks(value_bytes - HEAD_BYTES);
    let count = u16::try_from(chunks.len()).unwrap_or(u16::MAX);
    let values = (0..).zip(chunks).map(|(part, chunk)| {
        let mut bytes = Vec::with_capacity(HEAD_BYTES + chunk.len());
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&count.to_le_bytes());
        bytes.extend_from_slice(chunk);
        let sum = sum(&key(sequence, part), &bytes[4..]);
        bytes[..4].copy_from_slice(&sum.to_le_bytes());
        Value { sequence, part, bytes }
    });
    values.collect()
}

fn sum(key: &[u8], rest: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(rest);
    hasher.finalize()
}

fn read_key(key: &[u8], value: &[u8]) -> Result<Value, sled::Error> {
    let Ok(key) = <[u8; KEY_BYTES]>::try_from(key) else {
        return Err(sled::Error::ReportableBug(format!("a key has {} bytes", key.len())));
    };
    let sequence = u64::from_be_bytes(key[..8].try_into().expect("the slice has eight bytes"));
    let part = u16::from_be_bytes(key[8..].try_into().expect("the slice has two bytes"));
    Ok(Value { sequence, part, bytes: value.to_vec() })
}

/// Joins the values of a record and verifies them.
fn join(sequence: u64, values: &[Value]) -> Result<Vec<u8>, String> {
    let mut record = Vec::new();
    for (part, value) in (0..).zip(values) {
        if value.part != part {
            return Err(format!("value {part} is missing"));
        }
        let (Some(head), Some(rest)) = (value.bytes.get(..4), value.bytes.get(4..)) else {
            return Err(format!("value {part} is too short"));
        };
        if head != sum(&key(sequence, part), rest).to_le_bytes() {
            return Err(format!("value {part} has a wrong checksum"));
        }
        let Some((count, chunk)) = rest.split_first_chunk::<2>() else {
            return Err(format!("value {part} is too short"));
        };
        let count = u16::from_le_bytes(*count);
        if usize::from(count) != values.len() {
            return Err(format!("it has {} values instead of {count}", values.len()));
        }
        record.extend_from_slice(chunk);
    }
    Ok(record)
}

/// Creates a directory and its missing parents durably.
///
/// # Errors
/// A directory can't be created or synced.
pub fn create_directory(path: &Path) -> Result<(), JournalError> {
    if !path.is_dir() {
        if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            create_directory(parent)?;
        }
        match fs::create_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => {}
            created => created.context("create the directory", path)?,
        }
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        sync_directory(parent).context("sync", parent)?;
    }
    Ok(())
}

/// Denies other users access to a directory, and thus to everything in it.
fn make_private(directory: &Path) -> io::Result<()> {
    let mode = fs::metadata(directory)?.permissions().mode() & 0o777;
    if mode & 0o077 == 0 {
        return Ok(());
    }
    fs::set_permissions(directory, fs::Permissions::from_mode(0o700))
}

/// Syncs a directory, so that files created or removed in it stay so after a power failure.
///
/// # Errors
/// The directory can't be opened or synced.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

fn to_io(error: sled::Error) -> io::Error {
    match error {
        sled::Error::Io(error) => error,
        other => io::Error::other(other.to_string()),
    }
}
