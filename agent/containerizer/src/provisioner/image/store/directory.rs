//! The files of the store. All methods except [`StoreDirectory::path`] may block.
#![expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use libactor::sync::lock;
use protocol::TeamName;

use super::catalog::{ImageRecord, StoredImage};
use crate::host::{files, namespace};
use crate::plan::Overlay;
use crate::provisioner::image::digest::Digest;
use crate::provisioner::image::settings::{ImageBackend, ImageSettings};

/// A layer without files, because an overlay needs at least one.
pub(crate) const EMPTY_LAYER: &str = "_empty";
/// Start of the names of top layers.
pub(crate) const TOP_LAYER_PREFIX: &str = "_top";

/// Separates the name of a layer from its team in the names of downloads.
const TEAM_SEPARATOR: char = '.';

/// Returns the end of the names of a team's downloads.
pub(crate) fn team_suffix(team: &TeamName) -> String {
    format!("{TEAM_SEPARATOR}{}", Digest::of(team.as_str()).short())
}

/// The directory of the store, which the first pull creates.
#[derive(Debug)]
pub(crate) struct StoreDirectory {
    pub(crate) settings: ImageSettings,
    pub(super) root: PathBuf,
    /// Excludes other agents, once the directories exist.
    lock: Mutex<Option<File>>,
    work_dir: PathBuf,
    /// Absent until overlayfs has been tried.
    backend: Mutex<Option<ImageBackend>>,
}

impl StoreDirectory {
    pub(crate) fn new(settings: ImageSettings, work_dir: &Path) -> Self {
        let root = settings.store_dir.clone().unwrap_or_else(|| work_dir.join("images"));
        let backend = Mutex::new(settings.backend);
        Self { settings, root, lock: Mutex::default(), work_dir: work_dir.to_owned(), backend }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    pub(super) fn is_created(&self) -> bool {
        lock(&self.lock).is_some()
    }

    /// Creates and locks the directories, unless this has happened before.
    pub(crate) fn create(&self) -> io::Result<()> {
        let mut held = lock(&self.lock);
        if held.is_some() {
            return Ok(());
        }
        // The store removes the files that it does not know.
        if !self.path("records").exists() && self.path("layers").exists() {
            return Err(io::Error::other(
                "--docker_store_dir has layers of another program; name an empty directory",
            ));
        }
        for name in ["records", "sizes", "downloads", "staging", "trash"] {
            files::create_private(&self.path(name))?;
        }
        files::create_private(&self.path("layers").join(EMPTY_LAYER))?;
        // Any user who can read a directory can lock it, so this is a private one.
        let root = File::open(self.path("records"))?;
        // The work directory has a lock of its own.
        if self.settings.store_dir.is_some() {
            root.try_lock().map_err(|_| io::Error::other("another agent uses --docker_store_dir"))?;
        }
        *held = Some(root);
        Ok(())
    }

    /// Returns the configured backend, or else the best one that works. The directories must exist.
    pub(crate) fn backend(&self) -> io::Result<ImageBackend> {
        let mut known = lock(&self.backend);
        if let Some(backend) = *known {
            return Ok(backend);
        }
        // Pulls write to the store, and containers to the work directory.
        let backend = match [&self.root, &self.work_dir]
            .into_iter()
            .try_for_each(|parent| self.try_overlay(parent))
        {
            Ok(()) => ImageBackend::Overlay,
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                tracing::warn!(%error, "overlayfs is unavailable; each container gets a copy of its image");
                ImageBackend::Copy
            }
            Err(error) => return Err(error),
        };
        Ok(*known.insert(backend))
    }

    fn try_overlay(&self, parent: &Path) -> io::Result<()> {
        let overlay = Overlay {
            store: self.path("layers"),
            layers: vec![EMPTY_LAYER.to_owned()],
            directory: parent.join("overlay-probe"),
            changes: None,
            first_id: 0,
            stored_first_id: None,
        };
        files::remove(&overlay.directory)?;
        let mounted = namespace::on_own_thread(|| namespace::unshare_mounts().and_then(|()| overlay.mount()));
        mounted.and(files::remove(&overlay.directory))
    }

    /// Returns the records of all complete images for the present backend, and removes the others.
    pub(super) fn read_records(&self) -> io::Result<Vec<ImageRecord>> {
        let mut records = Vec::new();
        if !self.path("records").exists() {
            return Ok(records);
        }
        self.create()?;
        // An agent must also start on a full disk. The next pull tries again, and reports the error.
        let backend = self.backend().ok();
        let is_complete =
            |image: &StoredImage| image.layers.iter().all(|layer| self.path("layers").join(layer).exists());
        for key in files::names(&self.path("records"))? {
            let path = self.path("records").join(&key);
            match files::read_json::<StoredImage>(&path) {
                Ok(image)
                    if !image.layers.is_empty()
                        && backend.is_some_and(|backend| backend != image.backend()) =>
                {
                    tracing::info!(
                        image = image.name,
                        "removing an image that was unpacked for another backend"
                    );
                    files::remove(&path)?;
                }
                Ok(image) if !key.contains('.') && is_complete(&image) => {
                    records.push(ImageRecord { key, image })
                }
                _ => {
                    tracing::warn!(path = %path.display(), "removing the record of a damaged image");
                    files::remove(&path)?;
                }
            }
        }
        Ok(records)
    }

    /// Moves an unpacked layer into the store, unless another team's pull has already added it.
    pub(crate) fn add_layer(&self, unpacked: &Path, name: &str) -> io::Result<()> {
        // A rename would replace an empty layer that containers have mounted.
        let _exclusive = lock(&self.lock);
        let layer = self.path("layers").join(name);
        if layer.exists() { Ok(()) } else { fs::rename(unpacked, layer) }
    }

    /// Waits until all layers are durable.
    pub(super) fn sync(&self) -> io::Result<()> {
        linux::durable::sync_file_system(&self.root)
    }

    pub(super) fn write_record(&self, record: &ImageRecord) -> io::Result<()> {
        files::write_json(&self.path("records").join(&record.key), &record.image)
    }

    pub(super) fn remove_record(&self, record: &ImageRecord) -> io::Result<()> {
        files::remove(&self.path("records").join(&record.key))
    }

    /// Returns the size of the files of an image, in bytes.
    pub(super) fn size(&self, image: &StoredImage) -> u64 {
        let size = |layer: &String| files::read_json::<u64>(&self.path("sizes").join(layer)).unwrap_or(0);
        image.layers.iter().map(size).sum()
    }

    /// Removes everything in one of the store's directories.
    pub(super) fn empty(&self, name: &str) -> io::Result<()> {
        files::empty(&self.path(name))
    }

    /// Moves the layers that are not needed to the trash, and their downloads of at least this age.
    pub(super) fn discard_unneeded(
        &self,
        needed: &BTreeSet<String>,
        download_lifetime: Duration,
    ) -> io::Result<()> {
        for kind in ["layers", "sizes", "downloads"] {
            for name in files::names(&self.path(kind))? {
                let layer = name.split(TEAM_SEPARATOR).next().unwrap_or_default();
                if name == EMPTY_LAYER || needed.contains(layer) {
                    continue;
                }
                let path = self.path(kind).join(&name);
                if kind != "downloads"
                    || path.metadata()?.modified()?.elapsed().unwrap_or_default() >= download_lifetime
                {
                    fs::rename(path, self.path("trash").join(format!("{kind}-{name}")))?;
                }
            }
        }
        Ok(())
    }
}
