//! Unpacks a layer of an image.
//!
//! A thread mounts an overlay of the layers below, and makes it its root directory. The kernel then confines all names and
//! links of the archive to the image, and records deletions in its own format.
//!
//! The host's safety therefore does not depend on a check of each path. Other runtimes have had most of their
//! vulnerabilities in such checks.
#![expect(
    clippy::disallowed_methods,
    reason = "the image is the root directory here, so the kernel confines every path"
)]

use std::cell::Cell;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::{Component, Path, PathBuf};

use agent_base::archive::{MAX_HEADER_BYTES, Rationed, decompress};
use nix::fcntl::AT_FDCWD;
use nix::sys::stat::{Mode, UtimensatFlags, umask, utimensat};
use nix::sys::time::TimeSpec;
use rustix::fs::{XattrFlags, fsetxattr};
use tar::{Entry, EntryType};

use super::digest::{Digest, Hashing};
use super::puller::Puller;
use super::stages::{self, StageInput};
use super::whiteouts::WrittenPaths;
use crate::host::namespace::{self, ID_COUNT, NOBODY};
use crate::host::os::DiskSpace;
use crate::host::{files, rootless};
use crate::plan::Overlay;

/// Maximum number of entries of a layer, with the directories that they imply. The agent needs about 32 bytes for each.
const MAX_ENTRIES: usize = 2_000_000;

/// Unpacks an archive into the writable directory of an overlay, and checks the digest of the uncompressed archive. Returns
/// the size of its files in bytes.
pub(super) fn unpack(
    archive: impl Read + Send,
    expected: &Digest,
    overlay: &Overlay,
    puller: &Puller<'_>,
) -> io::Result<u64> {
    // Inflating, hashing and writing take about the same time.
    let (inflater, inflated) = stages::connect();
    let (hasher, hashed) = stages::connect();
    let mut hashing = Hashing::new(inflated);
    std::thread::scope(|scope| {
        let named = |name: &str| std::thread::Builder::new().name(name.to_owned());
        named("image-inflate").spawn_scoped(scope, || inflater.pass_on(decompress(archive)))?;
        let hash_thread = named("image-hash").spawn_scoped(scope, move || {
            hasher.pass_on(Ok(&mut hashing));
            hashing.digest_so_far()
        })?;
        let bytes = write_files(hashed, overlay, puller)?;
        expected.verify(&hash_thread.join().expect("hashing must not panic"))?;
        Ok(bytes)
    })
}

/// Reads an uncompressed archive to its end, and creates its files. Returns their size in bytes.
fn write_files(archive: StageInput, overlay: &Overlay, puller: &Puller<'_>) -> io::Result<u64> {
    namespace::on_own_thread(|| {
        namespace::unshare_mounts()?;
        overlay.mount()?;
        nix::unistd::chroot(&overlay.directory)?;
        std::env::set_current_dir("/")?;
        umask(Mode::from_bits_truncate(0o022));
        let remaining = Cell::new(MAX_HEADER_BYTES);
        let mut archive = Rationed(archive, &remaining);
        let mut layer = NewLayer {
            first_id: overlay.first_id,
            puller,
            written: WrittenPaths::default(),
            entries: 0,
            bytes: 0,
        };
        // Some tools omit the padding of the last file.
        for entry in tar::Archive::new((&mut archive).chain(&[0; 1024][..])).entries()? {
            let mut entry = entry?;
            puller.progress.check()?;
            puller.ensure_room(DiskSpace::at(Path::new("/"))?)?;
            agent_base::sparse::check_holes(
                entry.header(),
                MAX_HEADER_BYTES.saturating_sub(remaining.get()),
            )?;
            remaining.set(u64::MAX);
            let path = Path::new("/").join(clean(&entry.path()?));
            layer
                .add(&path, &mut entry)
                .map_err(|error| io::Error::other(format!("'{:.200}': {error}", path.to_string_lossy())))?;
            remaining.set(MAX_HEADER_BYTES);
        }
        io::copy(&mut archive, &mut io::sink())?;
        Ok(layer.bytes)
    })
}

struct NewLayer<'a> {
    first_id: u32,
    puller: &'a Puller<'a>,
    written: WrittenPaths,
    entries: usize,
    bytes: u64,
}

impl NewLayer<'_> {
    fn add(&mut self, path: &Path, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        self.count_entry()?;
        let kind = entry.header().entry_type();
        let (Some(parent), Some(name), false) =
            (path.parent(), path.file_name(), kind.is_pax_global_extensions())
        else {
            return Ok(());
        };
        if path.as_os_str().len() >= nix::libc::PATH_MAX as usize {
            return Err(nix::Error::ENAMETOOLONG.into());
        }
        self.create_parents(parent)?;
        match name.as_bytes().strip_prefix(b".wh.") {
            Some(b".wh..opq") => return self.written.hide(parent),
            Some(b"" | b"." | b"..") => return Err(io::Error::other("the whiteout names no file")),
            Some(hidden) => return self.written.hide(&parent.join(OsStr::from_bytes(hidden))),
            None => self.written.insert(path),
        }
        let stays = kind.is_dir() && is_directory(path);
        if !stays {
            files::remove(path)?;
        }
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        match kind {
            EntryType::Directory if stays => {}
            EntryType::Directory => fs::create_dir(path)?,
            EntryType::Symlink => symlink(target, path)?,
            EntryType::Link => return fs::hard_link(target, path),
            EntryType::Fifo => nix::unistd::mkfifo(path, Mode::S_IRUSR)?,
            // Containers get their devices from the agent.
            EntryType::Char | EntryType::Block => return Ok(()),
            _ => self.bytes += self.puller.copy(&mut *entry, &File::create_new(path)?, |_| {})?,
        }
        self.set_metadata(path, entry)
    }

    fn count_entry(&mut self) -> io::Result<()> {
        self.puller.progress.count_file();
        self.entries += 1;
        if self.entries > MAX_ENTRIES {
            Err(io::Error::other("the layer has too many files"))
        } else {
            Ok(())
        }
    }

    fn create_parents(&mut self, parent: &Path) -> io::Result<()> {
        let missing: Vec<&Path> =
            parent.ancestors().take_while(|path| !self.written.contains(path)).collect();
        for directory in missing.into_iter().rev() {
            self.count_entry()?;
            self.written.insert(directory);
            if !directory.is_dir() {
                files::remove(directory)?;
                fs::create_dir(directory)?;
                lchown(directory, Some(self.first_id), Some(self.first_id))?;
            }
        }
        Ok(())
    }

    fn set_metadata(&self, path: &Path, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let header = entry.header();
        let kind = header.entry_type();
        // Some tools leave the numbers empty.
        let on_host = |id: io::Result<u64>| {
            Some(
                self.first_id
                    + u32::try_from(id.unwrap_or(0)).ok().filter(|id| *id < ID_COUNT).unwrap_or(NOBODY),
            )
        };
        // The owner comes first, because a change of it clears set-user-ID bits and capabilities.
        if !rootless::has_single_id() {
            lchown(path, on_host(header.uid()), on_host(header.gid()))?;
        }
        if !kind.is_symlink() {
            fs::set_permissions(path, Permissions::from_mode(header.mode()? & 0o7777))?;
        }
        let time = TimeSpec::new(header.mtime().unwrap_or(0).try_into().unwrap_or(0), 0);
        utimensat(AT_FDCWD, path, &time, &time, UtimensatFlags::NoFollowSymlink)?;
        if !kind.is_file() && !kind.is_dir() {
            return Ok(());
        }
        for extension in entry.pax_extensions()?.into_iter().flatten().flatten() {
            let name = extension.key_bytes().strip_prefix(b"SCHILY.xattr.");
            let Some(name) = name.filter(|name| is_retained_attribute(name)) else { continue };
            let set = fsetxattr(File::open(path)?, name, extension.value_bytes(), XattrFlags::empty());
            match set.map_err(io::Error::from) {
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {}
                set => set?,
            }
        }
        Ok(())
    }
}

/// Returns whether an image may have an extended attribute. The others control overlayfs and security modules.
pub(super) fn is_retained_attribute(name: &[u8]) -> bool {
    (name.starts_with(b"user.") && !name.starts_with(b"user.overlay.")) || name == b"security.capability"
}

pub(super) fn is_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir())
}

/// Returns a relative path without `.` and `..`.
pub(super) fn clean(path: &Path) -> PathBuf {
    let mut cleaned = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => cleaned.push(name),
            Component::ParentDir => drop(cleaned.pop()),
            _ => {}
        }
    }
    cleaned
}
