//! Access to the directory of a stopped replica, for the recovery of a cluster.

use std::fs;
use std::io;
use std::path::Path;

use journal::Fault;
use protocol::Uuid;

use super::error::{At, DiskError, IoContext};
use super::identity_file;
use super::store::Opened;
use crate::ClusterId;
use crate::replication::Recovered;

/// File with the ID of the cluster that has replaced that of the replica.
const SUCCESSOR: &str = "successor";

/// Returns the content of a replica's directory, or `None` if there is no replica.
///
/// # Errors
/// The directory is in use, is damaged, or was written by a newer version.
pub fn read(directory: &Path) -> Result<Option<Recovered>, DiskError> {
    let Some(identity) = identity_file::identity(directory) else { return Ok(None) };
    let empty = || Recovered::newcomer(identity.id, identity.disk, identity.cluster);
    Ok(Some(Opened::open(directory, empty)?.recovered))
}

/// Creates the directory of a replica with a durable state. The directory must not exist.
///
/// # Errors
/// An operation of the file system failed.
pub fn create(directory: &Path, mut state: Recovered) -> Result<(), DiskError> {
    fs::create_dir(directory).context("create", directory)?;
    // A whole log can exceed the size of one record.
    let entries = std::mem::take(&mut state.entries);
    let mut opened = Opened::open(directory, || state)?;
    opened.writer.append_log(&entries).context("write into", directory)
}

/// Returns the cluster that has replaced that of a replica, if the replica has met it.
///
/// # Errors
/// The mark exists, but cannot be read.
pub fn successor(directory: &Path) -> Result<Option<ClusterId>, DiskError> {
    let path = directory.join(SUCCESSOR);
    if !path.exists() {
        return Ok(None);
    }
    let bytes = fs::read(&path).context("read", &path)?;
    let damaged = |_| Fault::Damaged(format!("the file '{SUCCESSOR}' has a wrong size")).at(directory);
    Ok(Some(ClusterId(Uuid(bytes.try_into().map_err(damaged)?))))
}

pub(super) fn write_successor(directory: &Path, successor: ClusterId) -> io::Result<()> {
    linux::durable::replace(&directory.join(SUCCESSOR), &successor.0.0)
}
