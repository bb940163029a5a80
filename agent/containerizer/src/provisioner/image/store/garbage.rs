//! Removes the images, layers and downloads that no container needs.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::ImageStore;
use crate::host::disk_space::OtherCache;
use crate::host::files;
use crate::host::os::DiskSpace;
use crate::provisioner::image::reference::normalize;
use crate::provisioner::image::{room, top_layer};
use crate::sandbox_gc::reclaim::Reclaimer;

/// Time for which the download of a cancelled pull can be continued, unless its space is needed. Not in Mesos.
const DOWNLOAD_LIFETIME: Duration = Duration::from_secs(3600);

impl ImageStore {
    /// Removes the remains of interrupted pulls, whose layers a power failure may have damaged. Must be called before the
    /// first pull, when the recovered containers have their leases.
    pub(crate) fn finish_recovery(&self) -> io::Result<()> {
        self.recovered.store(true, Ordering::Release);
        if self.catalog().lock.is_some() {
            crate::host::remove::empty(&self.path("staging"))?;
        }
        self.remove_remains()
    }

    /// Removes the layers that belong to no image, such as those of a pull that has failed.
    pub(super) fn remove_remains(&self) -> io::Result<()> {
        self.remove_unused(&[], DOWNLOAD_LIFETIME, || Ok(false))
    }

    /// Removes all images that no container uses, except the excluded ones. May block.
    ///
    /// # Errors
    /// A file cannot be removed, or the agent is still recovering.
    pub fn prune(&self, excluded: &[String]) -> io::Result<()> {
        self.remove_unused(excluded, Duration::ZERO, || Ok(true))
    }

    /// Removes unused images while the disk has too little room.
    pub(crate) fn collect(&self) -> io::Result<()> {
        self.remove_unused(&[], DOWNLOAD_LIFETIME, || {
            let used = DiskSpace::at(&self.directory)?.used_millionths() as f64 / 1e6;
            Ok(1.0 - used < self.settings.disk_headroom)
        })
    }

    /// Makes room for a pull to continue, or on a full disk: removes abandoned downloads, then unused images, then the
    /// unused files of the other cache, and last the oldest sandboxes, whose files cannot be fetched again. May block.
    ///
    /// # Errors
    /// The disk is still full, or a file cannot be removed.
    pub(crate) fn make_room(&self) -> io::Result<()> {
        // The directory of the store exists from the first pull on.
        let existing = self.directory.ancestors().find(|path| path.exists()).unwrap_or(&self.directory);
        let shortage = || DiskSpace::at(existing).map(room::shortage);
        self.remove_unused(&[], Duration::ZERO, || Ok(shortage()?.is_some()))?;
        if let Some(cache) = self.other_cache.get()
            && shortage()?.is_some()
        {
            cache.evict_unused();
        }
        if let Some(sandboxes) = self.sandboxes.get().filter(|sandboxes| sandboxes.shares_disk_with(existing))
        {
            sandboxes.make_room(|| !shortage().is_ok_and(|shortage| shortage.is_some()));
        }
        match shortage()? {
            None => Ok(()),
            Some(resource) => Err(io::Error::new(
                io::ErrorKind::StorageFull,
                format!(
                    "the disk of the agent is full: it lacks free {resource}, and no unused image or sandbox is left to remove"
                ),
            )),
        }
    }

    /// Names what is removed if the unused images do not make enough room. The first call counts.
    pub(crate) fn reclaim_from(&self, cache: OtherCache, sandboxes: Reclaimer) {
        self.other_cache.get_or_init(|| cache);
        self.sandboxes.get_or_init(|| sandboxes);
    }

    /// Returns the unused images for another part of the agent that needs space.
    pub(crate) fn as_other_cache(self: &Arc<Self>) -> OtherCache {
        let store = Arc::downgrade(self);
        OtherCache::new(move || {
            let Some(store) = store.upgrade() else { return false };
            let before = store.catalog().images.len();
            if let Err(error) = store.prune(&[]) {
                tracing::warn!(%error, "cannot remove unused images");
            }
            store.catalog().images.len() < before
        })
    }

    /// Removes the least recently used images, as long as `needs_room`.
    fn remove_unused(
        &self,
        excluded: &[String],
        download_lifetime: Duration,
        needs_room: impl Fn() -> io::Result<bool>,
    ) -> io::Result<()> {
        if self.catalog().lock.is_none() {
            return Ok(());
        }
        if !self.recovered.load(Ordering::Acquire) {
            return Err(io::Error::other("the agent is still recovering its containers"));
        }
        let _changing = self.changing.lock();
        let excluded: Vec<String> =
            excluded.iter().chain(&self.settings.excluded_images).flat_map(|name| normalize(name)).collect();
        loop {
            self.sweep(download_lifetime)?;
            if !needs_room()? {
                return Ok(());
            }
            let mut catalog = self.catalog();
            let unused = catalog
                .images
                .iter()
                .filter(|(_, (image, _))| !catalog.is_used(image) && !excluded.contains(&image.name));
            let Some((key, (image, _))) = unused.min_by_key(|(_, (_, last_use))| last_use) else {
                return Ok(());
            };
            tracing::info!(image = image.name, "removing an unused image");
            let key = key.clone();
            catalog.images.remove(&key);
            drop(catalog);
            files::remove(&self.path("records").join(key))?;
        }
    }

    /// Removes the layers that no image and no lease names, and old downloads.
    fn sweep(&self, download_lifetime: Duration) -> io::Result<()> {
        crate::host::remove::empty(&self.path("trash"))?;
        let catalog = self.catalog();
        let leased: Vec<_> = catalog.leased().collect();
        let images =
            catalog.images.values().map(|(image, _)| image).chain(leased.iter().map(|image| &**image));
        let needed: BTreeSet<&String> = images.flat_map(|image| &image.layers).collect();
        // Containers of older agents use a top layer without a lease.
        let is_permanent = |name: &str| name.starts_with('_') && !name.starts_with(top_layer::PREFIX);
        for kind in ["layers", "sizes", "downloads"] {
            for name in files::names(&self.path(kind))?
                .iter()
                .filter(|name| !is_permanent(name) && !needed.contains(name))
            {
                let path = self.path(kind).join(name);
                if kind != "downloads"
                    || path.metadata()?.modified()?.elapsed().unwrap_or_default() >= download_lifetime
                {
                    fs::rename(path, self.path("trash").join(format!("{kind}-{name}")))?;
                }
            }
        }
        drop((leased, catalog));
        crate::host::remove::empty(&self.path("trash"))
    }
}
