//! The images of an agent.
//!
//! | directory | contents |
//! |---|---|
//! | `layers`, `sizes` | unpacked layers, which images share, and their sizes |
//! | `records` | one file for each image, written when all its layers are durable |
//! | `downloads` | layers that are being downloaded; a later pull continues them |
//! | `staging`, `trash` | layers that are being unpacked or removed |
//!
//! A layer stays as long as a record or a lease names it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use protocol::wire::v1;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, watch};

use super::digest::Digest;
use super::manifest::RuntimeDefaults;
use super::pull::{PullProgress, Puller};
use super::reference::normalize;
use super::{ImageSettings, Logins, top_layer};
use crate::containerizer::context::During;
use crate::containerizer::files;
use crate::os;

/// A layer without files, because an overlay needs at least one.
pub(crate) const EMPTY_LAYER: &str = "_empty";
/// Maximum number of images that are pulled at once. Not in Mesos.
const MAX_PULLS: usize = 8;
/// Time for which an interrupted download can be continued. Not in Mesos.
const DOWNLOAD_LIFETIME: Duration = Duration::from_secs(3600);
/// Time between two updates of the progress of a pull.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredImage {
    pub(crate) name: String,
    /// Digest of its configuration.
    pub(crate) id: Digest,
    /// Names in the directory `layers`, the lowest first.
    pub(crate) layers: Vec<String>,
    pub(crate) defaults: RuntimeDefaults,
}

impl StoredImage {
    pub(crate) fn without_defaults(&self) -> Self {
        let Self { name, id, layers, .. } = self;
        Self {
            name: name.clone(),
            id: id.clone(),
            layers: layers.clone(),
            defaults: RuntimeDefaults::default(),
        }
    }
}

/// Protects an image from garbage collection, until all clones are dropped.
#[derive(Clone, Debug)]
pub(crate) struct ImageLease {
    pub(crate) image: Arc<StoredImage>,
}

/// An image as operators see it.
#[derive(Clone, Debug, Serialize)]
pub struct ImageSummary {
    pub name: String,
    pub id: String,
    pub layers: usize,
    /// Size of its files, including those of shared layers.
    pub size_bytes: u64,
    pub in_use: bool,
}

/// A pull, which is cancelled when the last launch stops waiting for it.
struct SharedPull {
    progress: Arc<PullProgress>,
    outcome: watch::Sender<Option<Result<ImageLease, String>>>,
}

impl Drop for SharedPull {
    fn drop(&mut self) {
        self.progress.cancelled.store(true, Ordering::Relaxed);
    }
}

#[derive(Default)]
struct Catalog {
    /// Images by the name of their record, with the number of their last use.
    images: BTreeMap<String, (StoredImage, u64)>,
    uses: u64,
    leases: Vec<Weak<StoredImage>>,
    pulls: BTreeMap<String, Weak<SharedPull>>,
    /// Layers that a pull is working on.
    claimed: BTreeSet<String>,
    /// Excludes other agents, once the directories exist.
    lock: Option<File>,
}

impl Catalog {
    fn lease(&mut self, image: StoredImage) -> ImageLease {
        self.leases.retain(|lease| lease.strong_count() > 0);
        let same = self.leased().find(|other| **other == image);
        let image = same.unwrap_or_else(|| {
            let image = Arc::new(image);
            self.leases.push(Arc::downgrade(&image));
            image
        });
        ImageLease { image }
    }

    fn leased(&self) -> impl Iterator<Item = Arc<StoredImage>> {
        self.leases.iter().filter_map(Weak::upgrade)
    }

    fn is_used(&self, image: &StoredImage) -> bool {
        self.leased().any(|leased| leased.id == image.id)
    }
}

/// Pulls images, and removes those that are not needed.
pub struct ImageStore {
    pub(super) settings: ImageSettings,
    directory: PathBuf,
    catalog: Mutex<Catalog>,
    claim_ended: Condvar,
    pulling: Arc<Semaphore>,
    /// Held while records are written or images are removed.
    changing: Mutex<()>,
    /// Whether recovered containers have their leases.
    recovered: AtomicBool,
}

/// The exclusive right to download and unpack some layers.
pub(super) struct LayerClaim<'a>(&'a ImageStore, BTreeSet<String>);

impl Drop for LayerClaim<'_> {
    fn drop(&mut self) {
        self.0.catalog().claimed.retain(|layer| !self.1.contains(layer));
        self.0.claim_ended.notify_all();
    }
}

impl ImageStore {
    /// Reads the records. The first pull creates the directories.
    pub(crate) fn open(settings: ImageSettings, work_dir: &Path) -> io::Result<Self> {
        let store = Self {
            directory: settings.store_dir.clone().unwrap_or_else(|| work_dir.join("images")),
            settings,
            catalog: Mutex::default(),
            claim_ended: Condvar::new(),
            pulling: Arc::new(Semaphore::new(MAX_PULLS)),
            changing: Mutex::default(),
            recovered: AtomicBool::new(false),
        };
        if !store.path("records").exists() {
            return Ok(store);
        }
        store.create()?;
        for key in files::names(&store.path("records"))? {
            let path = store.path("records").join(&key);
            match files::read_json::<StoredImage>(&path) {
                Ok(image)
                    if !key.contains('.')
                        && image.layers.iter().all(|layer| store.path("layers").join(layer).exists()) =>
                {
                    store.catalog().images.insert(key, (image, 0));
                }
                _ => {
                    tracing::warn!(path = %path.display(), "removing the record of a damaged image");
                    files::remove(&path)?;
                }
            }
        }
        Ok(store)
    }

    pub(super) fn create(&self) -> io::Result<()> {
        let mut catalog = self.catalog();
        if catalog.lock.is_some() {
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
        let lock = File::open(&self.directory)?;
        // The work directory has a lock of its own.
        if self.settings.store_dir.is_some() {
            lock.try_lock().map_err(|_| io::Error::other("another agent uses --docker_store_dir"))?;
        }
        catalog.lock = Some(lock);
        Ok(())
    }

    fn catalog(&self) -> MutexGuard<'_, Catalog> {
        self.catalog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    pub(crate) fn lease(&self, image: StoredImage) -> ImageLease {
        self.catalog().lease(image)
    }

    /// Waits until no other pull works on one of these layers.
    pub(super) fn claim(&self, layers: BTreeSet<String>) -> LayerClaim<'_> {
        let catalog =
            self.claim_ended.wait_while(self.catalog(), |catalog| !catalog.claimed.is_disjoint(&layers));
        catalog.unwrap_or_else(PoisonError::into_inner).claimed.extend(layers.iter().cloned());
        LayerClaim(self, layers)
    }

    /// Returns an image, which is pulled if necessary. Its user 0 has the ID `first_id` on the host. Cancel safe.
    pub(crate) async fn get(
        self: &Arc<Self>,
        image: &v1::Image,
        first_id: u32,
        report: impl Fn(String),
    ) -> Result<ImageLease, String> {
        let docker = image.docker.as_ref().ok_or("it has no name")?;
        let name = normalize(&docker.name)?;
        let login =
            docker.config.as_ref().and_then(|secret| secret.value.as_ref()).map(|value| &value.data[..]);
        // A task without the login must not get a private image from the store.
        let key = Digest::of([format!("{first_id} {name} ").as_bytes(), login.unwrap_or_default()].concat())
            .hex()
            .to_owned();
        let pull = {
            let catalog = &mut *self.catalog();
            catalog.uses += 1;
            if let Some((stored, last_use)) = catalog.images.get_mut(&key).filter(|_| image.cached()) {
                *last_use = catalog.uses;
                let stored = stored.clone();
                return Ok(catalog.lease(stored));
            }
            catalog
                .pulls
                .retain(|_, pull| pull.upgrade().is_some_and(|pull| pull.outcome.borrow().is_none()));
            match catalog.pulls.get(&key).and_then(Weak::upgrade) {
                Some(pull) => pull,
                None => {
                    let logins = self.settings.logins.with(login).during("its login is invalid")?;
                    let pull = self.start_pull(key.clone(), name, logins, first_id);
                    catalog.pulls.insert(key, Arc::downgrade(&pull));
                    pull
                }
            }
        };
        let mut outcome = pull.outcome.subscribe();
        loop {
            if let Some(outcome) = outcome.borrow_and_update().clone() {
                return outcome;
            }
            if tokio::time::timeout(PROGRESS_INTERVAL, outcome.changed()).await.is_err() {
                report(pull.progress.describe());
            }
        }
    }

    fn start_pull(
        self: &Arc<Self>,
        key: String,
        name: String,
        logins: Logins,
        first_id: u32,
    ) -> Arc<SharedPull> {
        let pull = Arc::new(SharedPull { progress: Arc::default(), outcome: watch::Sender::new(None) });
        let (store, progress, waiting) = (self.clone(), pull.progress.clone(), Arc::downgrade(&pull));
        let finish =
            move |outcome| drop(waiting.upgrade().map(|pull| pull.outcome.send_replace(Some(outcome))));
        tokio::spawn(async move {
            let permit = store.pulling.clone().acquire_owned().await;
            let fail = finish.clone();
            let work = move || {
                let puller =
                    Puller { store: &store, name: &name, logins: &logins, first_id, progress: &progress };
                let outcome = progress
                    .check()
                    .and_then(|()| store.create())
                    .during("cannot create the store")
                    .and_then(|()| puller.pull());
                let Ok(ImageLease { image }) = &outcome else { return finish(outcome) };
                tracing::info!(image = image.name, id = %image.id, "image pulled");
                let mut catalog = store.catalog();
                let entry = (StoredImage::clone(image), catalog.uses);
                catalog.images.insert(key.clone(), entry);
                drop((catalog, permit));
                finish(outcome);
                if let Err(error) = store.persist(&key) {
                    tracing::warn!(%error, "cannot record an image; it will be pulled again after a restart");
                }
            };
            // A thread of the runtime would delay the exit of the agent.
            if let Err(error) = std::thread::Builder::new().name("image-pull".into()).spawn(work) {
                fail(Err(format!("cannot start a thread: {error}")));
            }
        });
        pull
    }

    /// Writes the record of an image when its layers are durable. Containers need not wait for that.
    fn persist(&self, key: &str) -> io::Result<()> {
        let current = || self.catalog().images.get(key).map(|(image, _)| image.clone());
        let Some(image) = current() else { return Ok(()) };
        nix::unistd::syncfs(File::open(&self.directory)?)?;
        let _changing = self.changing.lock();
        match current().is_some_and(|current| current.id == image.id) {
            true => files::write_json(&self.path("records").join(key), &image),
            false => Ok(()),
        }
    }

    /// Lists the images by name. May block.
    pub fn list(&self) -> Vec<ImageSummary> {
        let catalog = self.catalog();
        let images: BTreeMap<_, _> = catalog
            .images
            .values()
            .map(|(image, _)| {
                ((image.name.clone(), image.id.to_string()), (image.layers.clone(), catalog.is_used(image)))
            })
            .collect();
        drop(catalog);
        let size = |layer: &String| files::read_json::<u64>(&self.path("sizes").join(layer)).unwrap_or(0);
        images
            .into_iter()
            .map(|((name, id), (layers, in_use))| ImageSummary {
                name,
                id,
                layers: layers.len(),
                size_bytes: layers.iter().map(size).sum(),
                in_use,
            })
            .collect()
    }

    /// Removes the remains of interrupted pulls, whose layers a power failure may have damaged. Must be called before the
    /// first pull, when the recovered containers have their leases.
    pub(crate) fn finish_recovery(&self) -> io::Result<()> {
        self.recovered.store(true, Ordering::Release);
        if self.catalog().lock.is_some() {
            crate::sandbox_gc::empty(&self.path("staging"))?;
        }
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
            let used = os::DiskSpace::at(&self.directory)?.used_millionths() as f64 / 1e6;
            Ok(1.0 - used < self.settings.disk_headroom)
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
        crate::sandbox_gc::empty(&self.path("trash"))?;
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
        crate::sandbox_gc::empty(&self.path("trash"))
    }
}
