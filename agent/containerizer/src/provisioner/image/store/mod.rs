//! The images of an agent.
//!
//! | directory | contents |
//! |---|---|
//! | `layers`, `sizes` | unpacked layers, which images share, and their sizes |
//! | `records` | one file for each image, written when all its layers are durable |
//! | `downloads` | layers that are being downloaded; a later pull continues those of a cancelled one |
//! | `staging`, `trash` | layers that are being unpacked or removed |
//!
//! A layer stays as long as a record or a lease names it.

mod garbage;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use protocol::wire::v1;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, watch};

use super::digest::Digest;
use super::login::Logins;
use super::manifest::RuntimeDefaults;
use super::pull::{PullProgress, Puller};
use super::reference::{ImageName, normalize};
use super::room::RoomMaker;
use super::settings::ImageSettings;
use crate::host::context::During;
use crate::host::disk_space::OtherCache;
use crate::host::files;
use crate::sandbox_gc::reclaim::Reclaimer;

/// A layer without files, because an overlay needs at least one.
pub(crate) const EMPTY_LAYER: &str = "_empty";
/// Maximum number of images that are pulled at once. Not in Mesos.
const MAX_PULLS: usize = 8;
/// Time between two updates of the progress of a pull.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredImage {
    pub(crate) name: String,
    /// Digest of its configuration.
    pub(crate) id: Digest,
    /// Digest by which its registry serves it. Absent for archives, and in records of older agents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) digest: Option<Digest>,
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
            digest: None,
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

/// An image as one task requests it.
struct ImageRequest {
    /// Name of the image in its normalized form.
    name: String,
    /// ID on the host of the image's user 0.
    first_id: u32,
    login: Option<Bytes>,
}

impl ImageRequest {
    /// Returns the name of the record for a name. A task without the login must not get a private image from the store.
    fn key(&self, name: &str) -> String {
        let login = self.login.as_deref().unwrap_or_default();
        Digest::of([format!("{} {name} ", self.first_id).as_bytes(), login].concat()).hex().to_owned()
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

    /// Returns a stored image, and counts its use. With a digest, only that build is accepted.
    fn find(&mut self, key: &str, digest: Option<&Digest>) -> Option<ImageLease> {
        let (stored, last_use) = self.images.get_mut(key)?;
        if digest.is_some() && stored.digest.as_ref() != digest {
            return None;
        }
        *last_use = self.uses;
        let stored = stored.clone();
        Some(self.lease(stored))
    }

    /// Adds a pulled image. If its tag has moved, the earlier build stays under its digest, for the jobs that are pinned to it.
    /// Returns the keys that have changed.
    fn insert(&mut self, request: &ImageRequest, image: &StoredImage) -> Vec<String> {
        let key = request.key(&request.name);
        let replaced = self.images.insert(key.clone(), (image.clone(), self.uses));
        let mut changed = vec![key];
        if let Some((earlier, last_use)) = replaced
            && earlier.digest.is_some()
            && earlier.digest != image.digest
            && let Ok(tagged) = ImageName::parse(&request.name)
        {
            let name = ImageName { digest: earlier.digest.clone(), ..tagged }.to_string();
            let key = request.key(&name);
            self.images.insert(key.clone(), (StoredImage { name, ..earlier }, last_use));
            changed.insert(0, key);
        }
        changed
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
    other_cache: OnceLock<OtherCache>,
    sandboxes: OnceLock<Reclaimer>,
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
            other_cache: OnceLock::new(),
            sandboxes: OnceLock::new(),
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
        report: impl Fn(&PullProgress),
    ) -> Result<ImageLease, String> {
        let docker = image.docker.as_ref().ok_or("it has no name")?;
        let login = docker.config.as_ref().and_then(|secret| Some(secret.value.as_ref()?.data.clone()));
        let request = ImageRequest { name: normalize(&docker.name)?, first_id, login };
        let key = request.key(&request.name);
        let pull = {
            let catalog = &mut *self.catalog();
            catalog.uses += 1;
            if image.cached() {
                // `NAME:TAG@DIGEST` may have been pulled by its tag.
                let by_tag = |catalog: &mut Catalog| {
                    let pinned = ImageName::parse(&docker.name).ok()?;
                    let digest = pinned.digest.clone()?;
                    let tagged = ImageName { digest: None, ..pinned };
                    catalog.find(&request.key(&tagged.to_string()), Some(&digest))
                };
                if let Some(lease) = catalog.find(&key, None).or_else(|| by_tag(catalog)) {
                    return Ok(lease);
                }
            }
            catalog
                .pulls
                .retain(|_, pull| pull.upgrade().is_some_and(|pull| pull.outcome.borrow().is_none()));
            match catalog.pulls.get(&key).and_then(Weak::upgrade) {
                Some(pull) => pull,
                None => {
                    let logins =
                        self.settings.logins.with(request.login.as_deref()).during("its login is invalid")?;
                    let pull = self.start_pull(request, logins);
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
                report(&pull.progress);
            }
        }
    }

    fn start_pull(self: &Arc<Self>, request: ImageRequest, logins: Logins) -> Arc<SharedPull> {
        let pull = Arc::new(SharedPull { progress: Arc::default(), outcome: watch::Sender::new(None) });
        let (store, progress, waiting) = (self.clone(), pull.progress.clone(), Arc::downgrade(&pull));
        let finish =
            move |outcome| drop(waiting.upgrade().map(|pull| pull.outcome.send_replace(Some(outcome))));
        tokio::spawn(async move {
            let permit = store.pulling.clone().acquire_owned().await;
            let fail = finish.clone();
            let work = move || {
                let pull = |room: &RoomMaker| {
                    let ImageRequest { name, first_id, .. } = &request;
                    Puller {
                        store: &store,
                        name,
                        logins: &logins,
                        first_id: *first_id,
                        progress: &progress,
                        room,
                    }
                    .pull()
                };
                let outcome = progress
                    .check()
                    .and_then(|()| store.create())
                    .during("cannot create the store")
                    .and_then(|()| RoomMaker::with(&store, pull).during("cannot start a thread")?);
                let Ok(ImageLease { image }) = &outcome else {
                    // The layers of a cancelled pull stay until the next collection, because its task is often launched again.
                    if progress.check().is_ok()
                        && let Err(error) = store.remove_remains()
                    {
                        tracing::warn!(%error, "cannot remove the layers of a failed pull");
                    }
                    return finish(outcome);
                };
                tracing::info!(image = image.name, id = %image.id, "image pulled");
                let changed = store.catalog().insert(&request, image);
                drop(permit);
                finish(outcome);
                if let Err(error) = changed.iter().try_for_each(|key| store.persist(key)) {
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
}
