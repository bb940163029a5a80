//! The means with which a pull writes to the store.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read, Write};
use std::sync::atomic::Ordering::Relaxed;

use protocol::TeamName;

use super::login::Logins;
use super::progress::PullProgress;
use super::room;
use super::store::catalog::{ImageLease, StoredImage};
use super::store::directory::{StoreDirectory, team_suffix};
use crate::host::os::DiskSpace;

/// The services that a pull needs from its store. All methods may block.
pub(super) trait LayerKeeper: Sync {
    /// Protects the layers of an image from garbage collection, including those that do not exist yet.
    fn lease(&self, image: StoredImage) -> io::Result<ImageLease>;

    /// Waits until no other pull has claimed one of these [names](Puller::own_name). Excludes others until the result is dropped.
    fn claim(&self, names: BTreeSet<String>) -> io::Result<Box<dyn Send>>;

    /// Returns the layers that a team may use without downloading them: those of its own images, and of public ones.
    fn known_layers(&self, team: &TeamName) -> io::Result<BTreeSet<String>>;

    /// Adds the layers of a complete image to those that are known, as long as the image has a lease.
    fn add_known_layers(&self, lease: &ImageLease);

    /// Removes unused files until a pull can continue. Works on another thread, because the thread that unpacks a
    /// layer has that layer as its root directory.
    fn make_room(&self) -> io::Result<()>;
}

/// One pull of an image.
pub(super) struct Puller<'a> {
    pub(super) store: &'a StoreDirectory,
    pub(super) keeper: &'a dyn LayerKeeper,
    /// Normalized name of the image.
    pub(super) name: &'a str,
    pub(super) team: &'a TeamName,
    /// Whether all teams may use the image, as in [`StoredImage::is_public`].
    pub(super) is_public: bool,
    pub(super) logins: &'a Logins,
    /// ID on the host of the image's user 0.
    pub(super) first_id: u32,
    pub(super) progress: &'a PullProgress,
}

impl Puller<'_> {
    /// Returns the name under which this pull downloads and unpacks a layer. Each team has its own, so that it cannot
    /// delay or continue the download of another one.
    pub(super) fn own_name(&self, layer: &str) -> String {
        format!("{layer}{}", team_suffix(self.team))
    }

    /// Returns when the pull may write to a disk in this state.
    ///
    /// # Errors
    /// The disk is full although everything unused has been removed.
    pub(super) fn ensure_room(&self, disk: DiskSpace) -> io::Result<()> {
        if room::shortage(disk).is_some() { self.keeper.make_room() } else { Ok(()) }
    }

    /// Copies into a file, makes room on the disk as needed, and reports the size of each part. Returns the number of bytes.
    pub(super) fn copy(&self, reader: impl Read, file: &File, copied: impl Fn(u64)) -> io::Result<u64> {
        self.copy_download(reader, file, |count| {
            self.progress.written_bytes.fetch_add(count, Relaxed);
            copied(count);
        })
    }

    /// Like [`Self::copy`], for the download of a layer. Its team is charged with the file, which can outlast this pull.
    pub(super) fn copy_download(
        &self,
        mut reader: impl Read,
        mut file: &File,
        copied: impl Fn(u64),
    ) -> io::Result<u64> {
        let mut buffer = vec![0; 1 << 16];
        let mut total = 0;
        loop {
            let count = match reader.read(&mut buffer) {
                Ok(0) => return Ok(total),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                count => count?,
            };
            self.ensure_room(DiskSpace::of(file)?)?;
            file.write_all(&buffer[..count])?;
            total += count as u64;
            copied(count as u64);
            self.progress.check()?;
        }
    }
}
