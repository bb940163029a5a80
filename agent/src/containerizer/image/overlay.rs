//! Stacks layers with overlayfs.

use std::fs::{self, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};

use nix::mount::{MsFlags, mount};
use nix::unistd::{UnlinkatFlags, unlinkat};
use serde::{Deserialize, Serialize};

use crate::containerizer::{files, nofollow};

/// Layers with a writable directory on top.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overlay {
    /// Directory that contains all layers.
    pub store: PathBuf,
    /// Names of the layers, the lowest first; at least one.
    pub layers: Vec<String>,
    /// Receives the changes in `upper`, and is the mount point.
    pub directory: PathBuf,
    /// ID on the host of the image's user 0.
    pub first_id: u32,
}

impl Overlay {
    /// Removes from a directory what the mount of an overlay has created there, as far as the container has added nothing.
    /// Unlike the removal of a tree, this needs no listings.
    pub(crate) fn remove_unchanged(directory: &Path) {
        let Ok(directory) = nofollow::open_directory(directory) else { return };
        let mark = Path::new("work/work/incompat/volatile/dirty");
        let directories = mark.ancestors().skip(1).take(4).chain([Path::new("upper")]);
        // The caller removes the rest, and reports the errors.
        let _ = unlinkat(&directory, mark, UnlinkatFlags::NoRemoveDir);
        directories.for_each(|path| _ = unlinkat(&directory, path, UnlinkatFlags::RemoveDir));
    }

    /// Creates the directories and mounts the overlay. The caller must have its own mount namespace, and loses its working
    /// directory.
    pub(crate) fn mount(&self) -> io::Result<()> {
        let upper = self.directory.join("upper");
        files::create_private(&upper)?;
        fs::create_dir(self.directory.join("work"))?;
        fs::set_permissions(&upper, Permissions::from_mode(0o755))?;
        chown(&upper, Some(self.first_id), Some(self.first_id))?;
        // The options must fit into one page, and paths in them must not contain commas or colons.
        std::env::set_current_dir(&self.store)?;
        let directory = nofollow::open_directory(&self.directory)?;
        let own = format!("/proc/thread-self/fd/{}", directory.as_raw_fd());
        let lower = Vec::from_iter(self.layers.iter().rev().map(String::as_str)).join(":");
        // Without `volatile`, the end of each container would sync the whole disk.
        let options = format!(
            "lowerdir={lower},upperdir={own}/upper,workdir={own}/work,index=off,metacopy=off,volatile"
        );
        mount(Some("overlay"), &self.directory, Some("overlay"), MsFlags::MS_NODEV, Some(options.as_str())).map_err(|error| {
            io::Error::other(format!("cannot mount an overlay at {}: {error}; it must be on a local file system such as ext4 or XFS", self.directory.display()))
        })
    }
}
