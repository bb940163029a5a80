//! Tests that every component with a journal runs: with killed processes, power failures, full file systems
//! and damaged files. Components include this module with `#[path]` and implement [`JournalUser`].

mod crash;
mod damage;
mod mounts;

use std::fmt::Debug;
use std::path::Path;

pub(crate) use crash::{full_disk, killed_process, power_loss, write};
pub(crate) use damage::{copy, random_damage};

/// A component with a journal. Its tests write records with consecutive numbers, across restarts.
pub(crate) trait JournalUser {
    /// Full name of the ignored test that calls [`write`].
    const WRITER_TEST: &str;
    /// Name of the component's directory.
    const DIRECTORY: &str;
    /// Size of a tmpfs that the component fills, in the form of the mount option `size=`.
    const FULL_DISK_SIZE: &str;
    /// Remedy in the error message for damaged files.
    const REMEDY: &str;

    /// An open journal with its contents.
    type Open;
    /// The contents of a journal.
    type Contents: Debug + PartialEq;

    /// Opens the journal in a directory.
    fn open(directory: &Path) -> Result<Self::Open, OpenError>;

    /// Returns the contents that were read when the journal was opened.
    fn contents(open: &Self::Open) -> &Self::Contents;

    /// Asserts that the contents are as they were written, and returns the number of the newest record, or 0
    /// if there is none. With `keep_all`, no record may be missing.
    fn check(contents: &Self::Contents, keep_all: bool) -> u64;

    /// Writes records as fast as possible until an error occurs, and returns it. Calls `report` with the
    /// number of each durable record.
    fn write(open: Self::Open, keep_all: bool, kept: impl FnMut(u64)) -> String;

    /// Creates a journal with several runs below `root`, and copies it to `killed` in the state that a killed
    /// process leaves. Returns the contents.
    fn create_sample(root: &Path, killed: &Path) -> Self::Contents;

    /// Tests the repair of a damaged journal.
    fn salvage(_directory: &Path, _held: &Self::Contents, _how: &str) {}
}

/// Error when a journal is opened.
#[derive(Debug)]
pub(crate) struct OpenError {
    /// Whether the files are damaged.
    pub(crate) damaged: bool,
    /// The error message.
    pub(crate) message: String,
}
