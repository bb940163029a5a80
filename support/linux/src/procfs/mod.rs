//! Reads the processes of this host from `/proc`.
//!
//! `/proc` is no snapshot: processes start, exit and are reparented while it is read. [`ProcessTable`] makes up for that, and
//! [`Search`] uses it to stop or kill every process of a kind, even if those keep forking.

mod matches;
mod mounts;
mod stat;
mod table;

pub use matches::{Matches, Search, signal_descendants};
pub use mounts::{MountEntry, mountinfo};
pub use stat::Stat;
pub use table::{ProcessTable, descendants, newest, processes};

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

/// Size of the first read of an environment, in bytes. Most fit.
const FIRST_READ_BYTES: usize = 16 << 10;
/// Larger than any environment that the kernel permits, in bytes.
const MAX_ENVIRONMENT_BYTES: usize = 8 << 20;

/// Initial environment of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Environment {
    /// The entries, `NAME=value`, each followed by a zero byte. May be empty.
    Entries(Vec<u8>),
    /// This user may not read it.
    PermissionDenied,
    /// The process is in the middle of an `exec`, or has exited. It may have left children.
    Unavailable,
}

impl Environment {
    /// Reads the environment of a process.
    pub fn read(process: &Stat) -> Self {
        if process.is_kernel_thread() {
            return Self::Entries(Vec::new());
        }
        let directory = Path::new("/proc").join(process.pid.to_string());
        let result = if process.main_thread_exited() {
            read_from_any_thread(&directory)
        } else {
            read_environ(&directory)
        };
        match result {
            Ok(entries) if !entries.is_empty() => Self::Entries(entries),
            // The file is also empty during an exec.
            Ok(_) if runs_same_program(process) => Self::Entries(Vec::new()),
            Ok(_) => Self::Unavailable,
            // Some kernels give the files of a zombie to root.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && is_alive(process) => {
                Self::PermissionDenied
            }
            Err(_) => Self::Unavailable,
        }
    }

    /// Whether it contains this `NAME=value`.
    pub fn has(&self, entry: &[u8]) -> bool {
        self.entries().any(|candidate| candidate == entry)
    }

    /// Returns the value of a variable.
    pub fn value(&self, name: &str) -> Option<&[u8]> {
        self.entries().find_map(|entry| entry.strip_prefix(name.as_bytes())?.strip_prefix(b"="))
    }

    fn entries(&self) -> impl Iterator<Item = &[u8]> {
        let all = match self {
            Self::Entries(all) => all.as_slice(),
            Self::PermissionDenied | Self::Unavailable => &[],
        };
        all.split(|byte| *byte == 0)
    }
}

fn is_alive(process: &Stat) -> bool {
    Stat::read(process.pid).is_some_and(|now| !now.is_zombie())
}

/// Whether the process has run no `exec` since `process` was read.
fn runs_same_program(process: &Stat) -> bool {
    process.program.0 != 0 && Stat::read(process.pid).is_some_and(|now| now.program == process.program)
}

/// Reads the environment of a process or thread. It has to be a single `read`: after an `exec` the kernel reports the end of the
/// file, so a second one could silently miss the rest.
fn read_environ(directory: &Path) -> io::Result<Vec<u8>> {
    let mut size = FIRST_READ_BYTES;
    loop {
        let mut entries = vec![0; size];
        let length = File::open(directory.join("environ"))?.read(&mut entries)?;
        if length < size || size >= MAX_ENVIRONMENT_BYTES {
            entries.truncate(length);
            return Ok(entries);
        }
        size *= 8;
    }
}

/// Reads the environment of a process whose main thread has exited: `/proc/<pid>/environ` is empty then.
fn read_from_any_thread(directory: &Path) -> io::Result<Vec<u8>> {
    let mut last = Ok(Vec::new());
    for thread in fs::read_dir(directory.join("task"))? {
        match read_environ(&thread?.path()) {
            Ok(entries) if !entries.is_empty() => return Ok(entries),
            other => last = other,
        }
    }
    last
}

/// Reports whether the kernel was built with `CONFIG_PROC_CHILDREN`.
pub fn lists_children() -> bool {
    Path::new("/proc/thread-self/children").exists()
}

/// Returns the children of a process. Empty unless the kernel [lists them](lists_children). The list can miss a child if another
/// one is reaped while it is read.
pub fn children(pid: i32) -> Vec<i32> {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return Vec::new() };
    let lists =
        threads.flatten().filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    lists
        .flat_map(|list| list.split_whitespace().filter_map(|pid| pid.parse().ok()).collect::<Vec<_>>())
        .collect()
}

/// Returns an item for each descriptor of the process with this directory in `/proc`: the inode if it is an open socket.
///
/// # Errors
/// The process has exited, or this user may not inspect it.
pub fn socket_inodes(process: &Path) -> io::Result<impl Iterator<Item = io::Result<Option<u64>>> + use<>> {
    Ok(fs::read_dir(process.join("fd"))?.map(|file| {
        let target = crate::if_present(fs::read_link(file?.path()))?;
        Ok(target
            .and_then(|target| target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()))
    }))
}

#[cfg(test)]
mod tests;
