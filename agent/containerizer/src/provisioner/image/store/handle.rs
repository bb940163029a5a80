//! Requests to the image store.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use agent_base::interface::{ImageSummary, StoredImages};
use futures_util::future::BoxFuture;
use libactor::sync::lock;
use protocol::TeamName;
use protocol::container::has_movable_tag;
use protocol::wire::v1;
use tokio::sync::Semaphore;

use super::catalog::{ImageLease, ImageRequest, ListedImage, StoredImage};
use super::directory::{StoreDirectory, team_suffix};
use super::message::{Availability, GarbageScope, StoreMessage};
use crate::disk_ledger::survey::DiskUsers;
use crate::host::actor::{ActorStopped, Address};
use crate::host::context::During;
use crate::host::files;
use crate::host::threads::on_thread;
use crate::plan::ContainerSpec;
use crate::provisioner::image::error::PullError;
use crate::provisioner::image::login::Logins;
use crate::provisioner::image::progress::PullProgress;
use crate::provisioner::image::puller::{LayerKeeper, Puller};
use crate::provisioner::image::reference::normalize;
use crate::provisioner::image::upload::UploadedImage;
use crate::sandbox_gc::caches::{DiskCache, RoomTest};

/// Time between two updates of the progress of a pull.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// Time for which a task waits for the check of a tag, before it uses the stored build.
const TAG_CHECK_TIME: Duration = Duration::from_secs(5);

/// Maximum number of threads that check the tags of one team. A thread outlasts its task if the registry hangs.
const MAX_TEAM_TAG_CHECKS: usize = 16;

/// Pulls images and removes those that are not needed, through the store's actor. Clones refer to the same actor.
#[derive(Clone, Debug)]
pub struct ImageStore {
    pub(super) address: Address<StoreMessage>,
    pub(super) directory: Arc<StoreDirectory>,
    /// The permits for checks of tags. Each team has its own, so that its registry delays no other team.
    pub(super) tag_checks: Arc<Mutex<BTreeMap<TeamName, Arc<Semaphore>>>>,
}

impl StoredImages for ImageStore {
    fn list(&self) -> BoxFuture<'_, io::Result<Vec<ImageSummary>>> {
        Box::pin(self.summaries())
    }

    fn prune(&self, excluded: Vec<String>) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(self.remove_unused(excluded))
    }
}

impl ImageStore {
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path(name)
    }

    /// Returns a container's image, which is pulled if necessary. Its user 0 has the ID `first_id` on the host. Cancel safe.
    pub(crate) async fn get(
        &self,
        image: &v1::Image,
        spec: &ContainerSpec,
        first_id: u32,
        upload: Option<UploadedImage>,
        report: impl Fn(&PullProgress),
    ) -> Result<ImageLease, PullError> {
        let docker = image.docker.as_ref().ok_or(PullError::Unnamed)?;
        let mut request = ImageRequest {
            team: spec.team.clone(),
            given_name: docker.name.clone(),
            name: normalize(&docker.name)?,
            first_id,
            login: docker.config.as_ref().and_then(|secret| Some(secret.value.as_ref()?.data.clone())),
            accepts_stored: image.cached(),
            upload,
        };
        let checks_tag = spec.needs.checks_tag && has_movable_tag(&docker.name);
        let pull = loop {
            let own = request.clone();
            match self.address.ask(|responder| StoreMessage::Get { request: own, responder }).await?? {
                Availability::Pulling(pull) => break pull,
                Availability::Stored(lease)
                    if checks_tag && self.is_outdated(&request, &lease.image).await =>
                {
                    request.accepts_stored = false;
                }
                Availability::Stored(lease) => return Ok(lease),
            }
        };
        let mut outcome = pull.outcome.subscribe();
        while !self.address.is_stopped() {
            if let Some(outcome) = outcome.borrow_and_update().clone() {
                return outcome.map_err(PullError::Shared);
            }
            if tokio::time::timeout(PROGRESS_INTERVAL, outcome.changed()).await.is_err() {
                report(&pull.progress);
            }
        }
        Err(ActorStopped.into())
    }

    /// Reports whether the tag of a stored image names another build by now. Without an answer of the registry, the stored
    /// build counts, so that its outage stops no job. Cancel safe.
    async fn is_outdated(&self, request: &ImageRequest, stored: &StoredImage) -> bool {
        let Some(build) = stored.digest.clone() else { return false };
        let store = self.clone();
        let own = request.clone();
        let permits = self.tag_checks_of(&request.team);
        let check = async {
            let permit = permits.acquire_owned().await.expect("the permits for checks must stay open");
            on_thread(move || {
                let _permit = permit;
                let logins = store
                    .directory
                    .settings
                    .logins
                    .with(own.login.as_deref())
                    .during("its login is invalid")?;
                store.puller(&own, &logins, &PullProgress::default()).is_latest(&build)
            })
            .await
        };
        let timed_out = |_| Err(io::Error::from(io::ErrorKind::TimedOut).into());
        match tokio::time::timeout(TAG_CHECK_TIME, check).await.unwrap_or_else(timed_out) {
            Ok(is_latest) => !is_latest,
            Err(error) => {
                tracing::warn!(image = stored.name, %error, "cannot check the tag of an image; using the stored build");
                false
            }
        }
    }

    fn tag_checks_of(&self, team: &TeamName) -> Arc<Semaphore> {
        let mut all = lock(&self.tag_checks);
        all.retain(|_, permits| Arc::strong_count(permits) > 1);
        all.entry(team.clone()).or_insert_with(|| Arc::new(Semaphore::new(MAX_TEAM_TAG_CHECKS))).clone()
    }

    pub(super) fn puller<'a>(
        &'a self,
        request: &'a ImageRequest,
        logins: &'a Logins,
        progress: &'a PullProgress,
    ) -> Puller<'a> {
        Puller {
            store: &self.directory,
            keeper: self,
            name: &request.name,
            team: &request.team,
            is_public: request.is_public(),
            logins,
            first_id: request.first_id,
            progress,
        }
    }

    /// Lists the images by name.
    ///
    /// # Errors
    /// The agent is terminating, or cannot start a thread.
    async fn summaries(&self) -> io::Result<Vec<ImageSummary>> {
        let images = self.address.ask(StoreMessage::List).await?;
        let directory = self.directory.clone();
        let summarize = move |ListedImage { image, in_use }| ImageSummary {
            size_bytes: directory.size(&image),
            id: image.id.to_string(),
            layers: image.layers.len(),
            name: image.name,
            in_use,
        };
        on_thread(move || Ok(images.into_iter().map(summarize).collect())).await
    }

    /// Removes all images that no container uses, except the excluded ones.
    ///
    /// # Errors
    /// A file cannot be removed, or the agent is still recovering or is terminating.
    async fn remove_unused(&self, excluded: Vec<String>) -> io::Result<()> {
        let scope = GarbageScope::All { excluded };
        self.address.ask(|responder| StoreMessage::Collect { scope, responder }).await?.map(drop)
    }

    /// Collects garbage, and returns whether an image was removed. May block.
    pub(super) fn collect(&self, scope: GarbageScope) -> io::Result<bool> {
        self.address.ask_blocking(|responder| StoreMessage::Collect { scope, responder })?
    }

    /// Removes unused images while the disk has too little room. Returns whether it has removed one. May block.
    pub(crate) fn restore_headroom(&self) -> io::Result<bool> {
        self.collect(GarbageScope::Headroom)
    }

    /// Removes the downloads and layers of cancelled pulls, if a pull has ended since the last call. May block.
    pub(crate) fn remove_abandoned_pulls(&self) -> io::Result<()> {
        self.collect(GarbageScope::Abandoned).map(drop)
    }

    /// Returns the layers, the downloads and the pulls of the teams. May block.
    pub(crate) fn disk_users(&self) -> io::Result<DiskUsers> {
        let mut users = self.address.ask_blocking(StoreMessage::DiskUsers)?;
        let directory = self.path("downloads");
        let names = files::names(&directory)?;
        for team in BTreeSet::from_iter(users.layers.keys().chain(users.pulls.iter().map(|(team, _)| team))) {
            let suffix = team_suffix(team);
            let own = names.iter().filter(|name| name.ends_with(&suffix));
            users.downloads.extend(own.map(|name| (team.clone(), directory.join(name))));
        }
        Ok(users)
    }

    /// Removes the remains of interrupted pulls, whose layers a power failure may have damaged. Must be called
    /// before the first pull, when the recovered containers have their leases. May block.
    pub(crate) fn finish_recovery(&self) -> io::Result<()> {
        self.address.tell(StoreMessage::Recovered);
        if self.directory.is_created() {
            self.directory.empty("staging")?;
        }
        self.collect(GarbageScope::Remains).map(drop)
    }

    pub(crate) fn abandon_recovery(&self) {
        self.address.tell(StoreMessage::RecoveryFailed);
    }

    /// Protects an image from garbage collection. May block.
    pub(crate) fn lease(&self, image: StoredImage) -> io::Result<ImageLease> {
        Ok(self.address.ask_blocking(|responder| StoreMessage::Lease { image, responder })?)
    }

    /// Makes room for a pull or a copy to continue. May block.
    ///
    /// # Errors
    /// The disk is still full.
    pub(crate) fn make_room(&self) -> io::Result<()> {
        self.address.ask_blocking(StoreMessage::MakeRoom)?
    }

    pub(crate) fn stop(&self) {
        self.address.stop();
    }
}

impl DiskCache for ImageStore {
    fn directory(&self) -> &Path {
        &self.directory.root
    }

    fn unused(&self) -> io::Result<Vec<PathBuf>> {
        let excluded =
            self.directory.settings.excluded_images.iter().flat_map(|name| normalize(name)).collect();
        let layers =
            self.address.ask_blocking(|responder| StoreMessage::UnusedLayers { excluded, responder })?;
        Ok(layers.iter().map(|name| self.path("layers").join(name)).collect())
    }

    fn evict(&self, is_enough: RoomTest) -> io::Result<bool> {
        self.collect(GarbageScope::Until(is_enough))
    }
}

impl LayerKeeper for ImageStore {
    fn lease(&self, image: StoredImage) -> io::Result<ImageLease> {
        Self::lease(self, image)
    }

    fn claim(&self, layers: BTreeSet<String>) -> io::Result<Box<dyn Send>> {
        Ok(Box::new(self.address.ask_blocking(|responder| StoreMessage::Claim { layers, responder })?))
    }

    fn known_layers(&self, team: &TeamName) -> io::Result<BTreeSet<String>> {
        let team = team.clone();
        Ok(self.address.ask_blocking(|responder| StoreMessage::KnownLayers { team, responder })?)
    }

    fn add_known_layers(&self, lease: &ImageLease) {
        self.address.tell(StoreMessage::Complete(lease.clone()));
    }

    fn make_room(&self) -> io::Result<()> {
        Self::make_room(self)
    }
}
