//! Copies an image for a container, on hosts without overlayfs.
//!
//! The layers are merged once by the same confined code that unpacks them, so the copy needs no knowledge of
//! whiteouts. Hard links to the store would let one container change the files of another.
#![expect(
    clippy::disallowed_methods,
    reason = "no task can change either tree yet, and only real directories are entered"
)]

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, lchown, symlink};
use std::path::{Path, PathBuf};

use nix::fcntl::AT_FDCWD;
use nix::sys::stat::{Mode, UtimensatFlags, utimensat};
use nix::sys::time::TimeSpec;
use rustix::fs::{XattrFlags, lgetxattr, llistxattr, lsetxattr};
use rustix::io::Errno;

use super::layer::{is_directory, is_retained_attribute};
use super::room;
use super::store::handle::ImageStore;
use crate::host::context::During;
use crate::host::files;
use crate::host::os::DiskSpace;
use crate::plan::Overlay;

/// Number of bytes between two checks of the free space.
const CHUNK_BYTES: u64 = 4 << 20;
/// Maximum size of an extended attribute, and of the list of their names. Source: Linux.
const MAX_ATTRIBUTE_BYTES: usize = 64 << 10;
/// Maximum depth of directories. Each level takes a descriptor of the agent.
const MAX_DEPTH: usize = 128;
/// Maximum memory for the paths of files with several links, in bytes.
const MAX_LINKED_BYTES: usize = 64 << 20;

/// Copies the layers of an overlay, which have no whiteouts, into its writable directory, and removes them from the
/// overlay. May block for a long time.
pub(crate) fn copy_layers(overlay: &mut Overlay, store: &ImageStore) -> io::Result<()> {
    let root = overlay.create_upper()?;
    for layer in std::mem::take(&mut overlay.layers) {
        let mut copier =
            LayerCopier { overlay, store, root: &root, linked: BTreeMap::new(), linked_bytes: 0 };
        copier.copy_tree(&overlay.store.join(layer))?;
    }
    Ok(())
}

struct LayerCopier<'a> {
    overlay: &'a Overlay,
    store: &'a ImageStore,
    root: &'a Path,
    /// The first copy of each file with several links, by its inode.
    linked: BTreeMap<u64, PathBuf>,
    linked_bytes: usize,
}

impl LayerCopier<'_> {
    fn copy_tree(&mut self, layer: &Path) -> io::Result<()> {
        let mut open = vec![fs::read_dir(layer)?];
        let mut directory = PathBuf::new();
        while let Some(entries) = open.last_mut() {
            let Some(entry) = entries.next().transpose()? else {
                open.pop();
                let source = layer.join(&directory);
                let target = self.root.join(&directory);
                if directory.pop() {
                    self.copy_metadata(&source, &target, &source.symlink_metadata()?)?;
                }
                continue;
            };
            let name = directory.join(entry.file_name());
            let about = entry.metadata()?;
            self.copy_entry(&entry.path(), &self.root.join(&name), &about)
                .during(format_args!("'/{:.200}'", name.to_string_lossy()))?;
            if about.is_dir() {
                if open.len() > MAX_DEPTH {
                    return Err(io::Error::other(format!(
                        "its directories have more than {MAX_DEPTH} levels"
                    )));
                }
                open.push(fs::read_dir(entry.path())?);
                directory = name;
            }
        }
        Ok(())
    }

    fn copy_entry(&mut self, source: &Path, target: &Path, about: &Metadata) -> io::Result<()> {
        if about.is_dir() && is_directory(target) {
            return Ok(());
        }
        // A lower layer may have a link here, which must not be followed.
        files::remove(target)?;
        self.ensure_room()?;
        if about.is_dir() {
            return fs::create_dir(target);
        }
        if let Some(first) = self.linked.get(&about.ino()) {
            return fs::hard_link(first, target);
        }
        if about.is_symlink() {
            symlink(fs::read_link(source)?, target)?;
        } else if about.is_file() {
            let from = File::open(source)?;
            let mut to = File::create_new(target)?;
            while io::copy(&mut (&from).take(CHUNK_BYTES), &mut to)? == CHUNK_BYTES {
                self.ensure_room()?;
            }
        } else {
            // Layers contain no other special files.
            nix::unistd::mkfifo(target, Mode::S_IRUSR)?;
        }
        if about.nlink() > 1 {
            self.linked.insert(about.ino(), target.to_owned());
            self.linked_bytes += target.as_os_str().len();
            if self.linked_bytes > MAX_LINKED_BYTES {
                return Err(io::Error::other("the image has too many hard links"));
            }
        }
        self.copy_metadata(source, target, about)
    }

    fn ensure_room(&self) -> io::Result<()> {
        if room::shortage(DiskSpace::at(self.root)?).is_none() {
            return Ok(());
        }
        self.store.make_room()?;
        // The store may be on another disk.
        match room::shortage(DiskSpace::at(self.root)?) {
            Some(resource) => Err(io::Error::other(format!("the disk of the agent lacks free {resource}"))),
            None => Ok(()),
        }
    }

    fn copy_metadata(&self, source: &Path, target: &Path, about: &Metadata) -> io::Result<()> {
        let Overlay { first_id, stored_first_id, .. } = *self.overlay;
        let owner = |id: u32| stored_first_id.map_or(id, |stored| first_id + id.saturating_sub(stored));
        // The owner comes first, because a change of it clears set-user-ID bits and capabilities.
        lchown(target, Some(owner(about.uid())), Some(owner(about.gid())))?;
        if !about.is_symlink() {
            fs::set_permissions(target, about.permissions())?;
            match copy_attributes(source, target) {
                Err(Errno::NOTSUP) => {}
                copied => copied?,
            }
        }
        let time = TimeSpec::new(about.mtime(), about.mtime_nsec());
        Ok(utimensat(AT_FDCWD, target, &time, &time, UtimensatFlags::NoFollowSymlink)?)
    }
}

fn copy_attributes(source: &Path, target: &Path) -> Result<(), Errno> {
    let mut names = vec![0u8; MAX_ATTRIBUTE_BYTES];
    let length = llistxattr(source, &mut names[..])?;
    for name in names[..length].split(|byte| *byte == 0).filter(|name| is_retained_attribute(name)) {
        let mut value = vec![0u8; MAX_ATTRIBUTE_BYTES];
        let length = lgetxattr(source, name, &mut value[..])?;
        lsetxattr(target, name, &value[..length], XattrFlags::empty())?;
    }
    Ok(())
}
