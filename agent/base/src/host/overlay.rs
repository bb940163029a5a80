//! Stacks layers with overlayfs. An overlay without layers is a bind mount, which needs no overlayfs.

use std::ffi::{CStr, CString};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};

use linux::task_dir::TaskDir;
use nix::libc;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::unistd::fchdir;

use super::namespace::{ID_COUNT, create_user_namespace};
use super::os::kernel_version;
use super::syscalls::{self, MOUNT_NODEV, NewFileSystem};
use super::{detached_mount, files, rootless};
use crate::plan::Overlay;

/// Options of all overlays. Without `volatile`, the end of each container would sync the whole disk.
const OPTIONS: [(&CStr, Option<&CStr>); 3] =
    [(c"index", Some(c"off")), (c"metacopy", Some(c"off")), (c"volatile", None)];

impl Overlay {
    /// Removes the `directory` and the `changes` of an overlay that has both. Unlike the removal of a tree, this needs no
    /// listings.
    ///
    /// # Errors
    /// One of them has further files, or the overlay was never mounted.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub fn remove_unchanged(directory: &Path, changes: &Path) -> io::Result<()> {
        fs::remove_dir(changes)?;
        let base = TaskDir::open(directory)?;
        let mark = Path::new("work/incompat/volatile/dirty");
        base.remove_file(mark)?;
        mark.ancestors().skip(1).take(3).try_for_each(|path| base.remove_directory(path))?;
        fs::remove_dir(directory)
    }

    /// Creates the writable directory, and returns it.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub fn create_upper(&self) -> io::Result<PathBuf> {
        let upper = self.changes.clone().unwrap_or_else(|| self.directory.join("upper"));
        files::create_private(&upper)?;
        fs::set_permissions(&upper, Permissions::from_mode(0o755))?;
        chown(&upper, Some(self.first_id), Some(self.first_id))?;
        Ok(upper)
    }

    /// Creates the upper and the work directory of overlayfs, and returns them.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    fn create_directories(&self) -> io::Result<[PathBuf; 2]> {
        let upper = self.create_upper()?;
        let mut work = self.directory.clone();
        if self.changes.is_none() {
            work.push("work");
            fs::create_dir(&work)?;
        }
        Ok([upper, work])
    }

    /// Creates the directories and mounts the overlay. The caller must have its own mount namespace, and loses its working
    /// directory.
    pub fn mount(&self) -> io::Result<()> {
        if self.layers.is_empty() {
            let copy = syscalls::clone_single_mount(files::locate(&self.create_upper()?)?.as_fd())?;
            let copy = detached_mount::restrict(copy, MsFlags::MS_PRIVATE | MsFlags::MS_NODEV)?;
            return syscalls::attach_mount(copy.as_fd(), files::locate(&self.directory)?.as_fd());
        }
        let [upper, work] = self.create_directories()?.map(|path| TaskDir::open(&path));
        let directories = [upper?, work?];
        let mapped = self.map_store()?;
        if let Some(mapped) = &mapped {
            syscalls::attach_mount(mapped.as_fd(), files::locate(&self.store)?.as_fd())?;
        }
        // The options must fit into one page, and paths in them must not contain commas or colons.
        std::env::set_current_dir(&self.store)?;
        let [upper, work] =
            directories.each_ref().map(|one| format!("/proc/thread-self/fd/{}", one.as_fd().as_raw_fd()));
        let lower = Vec::from_iter(self.layers.iter().rev().map(String::as_str)).join(":");
        let mut options = format!("lowerdir={lower},upperdir={upper},workdir={work}");
        for (name, value) in OPTIONS {
            options.extend([",".into(), name.to_string_lossy()]);
            options.extend(value.into_iter().flat_map(|value| ["=".into(), value.to_string_lossy()]));
        }
        if rootless::is_active() {
            options.push_str(",userxattr");
        }
        mount(Some("overlay"), &self.directory, Some("overlay"), MsFlags::MS_NODEV, Some(options.as_str()))
            .map_err(|error| self.mount_error(&error.into()))?;
        if mapped.is_some() {
            // The overlay has its own copy of the mount. A further overlay could not map this one again.
            umount2(&self.store, MntFlags::MNT_DETACH)?;
        }
        Ok(())
    }

    /// Returns a detached mount of the store in which the layers have the container's IDs, unless they are stored so.
    fn map_store(&self) -> io::Result<Option<OwnedFd>> {
        let Some(stored) = self.stored_first_id else { return Ok(None) };
        // The store itself belongs to root.
        let map = format!("0 0 1\n{stored} {} {ID_COUNT}", self.first_id);
        mapped_copy(&self.store, &create_user_namespace(&map, &map)?).map(Some)
    }

    /// Returns whether layers in a store, which need not exist yet, can have mapped owners. `namespace` has any map.
    #[expect(clippy::disallowed_methods, reason = "only checks that a path exists, and opens nothing")]
    pub fn can_map_layers(store: &Path, namespace: &File) -> bool {
        let existing = store.ancestors().find(|path| path.exists()).unwrap_or(store);
        kernel_version() >= vec![5, 19] && mapped_copy(existing, namespace).is_ok()
    }

    /// Returns whether the kernel supports [`Self::mount_detached`]: older ones accept no more than a few layers that way,
    /// and none in a detached mount.
    pub fn can_be_detached(&self) -> bool {
        // In a user namespace, the kernel only mounts a new /proc while that of the host is visible.
        if rootless::is_active() {
            return false;
        }
        !self.layers.is_empty()
            && kernel_version() >= if self.stored_first_id.is_some() { vec![6, 15] } else { vec![6, 8] }
    }

    /// Creates the directories and returns a mount of the overlay that is attached nowhere. The caller loses its working directory.
    pub fn mount_detached(&self) -> io::Result<OwnedFd> {
        let [upper, work] = self.create_directories()?;
        let create = || {
            let overlay = NewFileSystem::open(c"overlay")?;
            overlay.set(c"source", Some(c"overlay"))?;
            OPTIONS.into_iter().try_for_each(|(name, value)| overlay.set(name, value))?;
            // The kernel resolves each path at once, and accepts only short ones.
            for (name, path) in [(c"upperdir", upper), (c"workdir", work)] {
                std::env::set_current_dir(path)?;
                overlay.set(name, Some(c"."))?;
            }
            let mapped = self.map_store()?;
            match &mapped {
                Some(mapped) => fchdir(mapped)?,
                None => std::env::set_current_dir(&self.store)?,
            }
            for layer in self.layers.iter().rev() {
                overlay.set(c"lowerdir+", Some(&CString::new(layer.as_str())?))?;
            }
            overlay.mount(MOUNT_NODEV)
        };
        create().map_err(|error| self.mount_error(&error))
    }

    fn mount_error(&self, error: &io::Error) -> io::Error {
        let kind = match error.raw_os_error() {
            Some(libc::ENODEV | libc::EINVAL | libc::EPERM | libc::EACCES | libc::EOPNOTSUPP) => {
                io::ErrorKind::Unsupported
            }
            _ => io::ErrorKind::Other,
        };
        io::Error::new(
            kind,
            format!(
                "cannot mount an overlay at {}: {error}; it must be on a local file system such as ext4 or XFS",
                self.directory.display()
            ),
        )
    }
}

fn mapped_copy(directory: &Path, namespace: &File) -> io::Result<OwnedFd> {
    let copy = syscalls::clone_single_mount(files::locate(directory)?.as_fd())?;
    syscalls::map_mount(copy.as_fd(), namespace.as_fd())?;
    Ok(copy)
}
