//! Repair of a damaged replica.

use std::fs;
use std::path::{Path, PathBuf};

use journal::{create_directory, sync_directory};

use super::error::{DiskError, IoContext};
use super::store::{Opened, take_lock};
use crate::replication::Recovered;
use crate::{ClusterId, DiskId, MemberId};

/// Moves a replica's directory aside and creates a new one, for a new member of that cluster with the same number and
/// another disk. The member fetches the state from the other masters once one of them has replaced the old disk with
/// the new one. `date`, for example `2026-11-21T10-00-00`, becomes part of the old directory's new name, which is
/// returned; `None` if there was no directory.
///
/// # Errors
/// Another process uses the directory, or an operation of the file system failed. No data is lost: the damaged
/// directory is still at its old path, or already at its new one.
pub fn repair(
    directory: &Path,
    id: MemberId,
    disk: DiskId,
    cluster: ClusterId,
    date: &str,
) -> Result<Option<PathBuf>, DiskError> {
    let retained = if directory.is_dir() { Some(move_aside(directory, date)?) } else { None };
    // Opening makes the initial state durable.
    Opened::open(directory, || Recovered::newcomer(id, disk, Some(cluster)))?;
    Ok(retained)
}

fn move_aside(directory: &Path, date: &str) -> Result<PathBuf, DiskError> {
    let lock = take_lock(directory)?;
    let parent = directory.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    create_directory(parent)?;
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    let names = (1..).map(|number| match number {
        1 => format!("{name}.damaged-{date}"),
        _ => format!("{name}.damaged-{date}-{number}"),
    });
    let free = names
        .map(|name| parent.join(name))
        .find(|path| !path.exists())
        .expect("the sequence of names is infinite");
    fs::rename(directory, &free).context("move aside", directory)?;
    sync_directory(parent).context("sync", parent)?;
    drop(lock);
    Ok(free)
}
