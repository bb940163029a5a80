//! The files that sled creates for large leaves, and never syncs.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use nix::dir::Dir;
use nix::fcntl::OFlag;
use nix::sys::stat::Mode;

use super::sync_directory;

/// The directory of these files. Stays open: a process without free descriptors must be able to write its journal.
#[derive(Debug)]
pub(super) struct Blobs {
    path: PathBuf,
    directory: Dir,
    /// Names of the files that were synced.
    synced: BTreeSet<OsString>,
}

impl Blobs {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
        let directory = Dir::open(path, flags, Mode::empty())?;
        Ok(Self { path: path.to_owned(), directory, synced: BTreeSet::new() })
    }

    /// Syncs the files that were created since the last call, and their directory. Returns whether there were any.
    pub(super) fn sync_new(&mut self) -> io::Result<bool> {
        let mut new = Vec::new();
        for entry in self.directory.iter() {
            let name = OsStr::from_bytes(entry?.file_name().to_bytes()).to_owned();
            if name != "." && name != ".." && !self.synced.contains(&name) {
                new.push(name);
            }
        }
        for name in &new {
            File::open(self.path.join(name))?.sync_data()?;
        }
        let found = !new.is_empty();
        self.synced.extend(new);
        if found {
            sync_directory(&self.path)?;
        }
        Ok(found)
    }
}
