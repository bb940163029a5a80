//! The store's actor, which owns the catalog, and decides when pulls and changes of the store's files run.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};

use libactor::turns::Turns;
use libactor::{Clock, Counter, Node, SpawnError, Timing};
use protocol::TeamName;
use tokio::sync::watch;

use super::catalog::{Catalog, ImageLease, ImageRecord, ImageRequest, StoredImage};
use super::directory::StoreDirectory;
use super::garbage;
use super::handle::ImageStore;
use super::message::{Availability, GarbageScope, SharedPull, StoreMessage, Sweep};
use crate::disk_ledger::survey::DiskUsers;
use crate::host::actor::{Address, DropNotice, Responder, Service, respond};
use crate::host::context::During;
use crate::host::threads::on_thread;
use crate::provisioner::image::error::PullError;
use crate::provisioner::image::login::Logins;
use crate::provisioner::image::progress::PullProgress;
use crate::provisioner::image::settings::ImageSettings;
use crate::sandbox_gc::reclaim::Reclaimer;

/// Maximum number of images that one team pulls at once. Not in Mesos.
const MAX_PULLS_PER_TEAM: usize = 8;
/// Number of concurrent pulls that all teams share. Not in Mesos.
const SHARED_PULLS: usize = 2 * MAX_PULLS_PER_TEAM;

/// A pull that waits until no other works on one of its layers.
struct WaitingClaim {
    layers: BTreeSet<String>,
    responder: Responder<DropNotice<StoreMessage>>,
}

/// A request for a lease that has arrived during a sweep.
struct WaitingLease {
    image: StoredImage,
    responder: Responder<ImageLease>,
}

/// A change of the records or a removal of layers. Changes run one at a time.
enum StoreChange {
    Persist(ImageRecord),
    /// Removes a record that has left the catalog.
    Remove(ImageRecord),
    Collect {
        scope: GarbageScope,
        responder: Responder<io::Result<bool>>,
    },
}

/// The state of the image store, which serves requests once it is spawned.
pub(crate) struct StoreActor {
    store: ImageStore,
    catalog: Catalog,
    /// Queued and running pulls by their team and the name of their record.
    pulls: BTreeMap<(TeamName, String), Weak<SharedPull>>,
    turns: Turns<TeamName>,
    /// Layers that a pull is working on.
    claimed: BTreeSet<String>,
    waiting_claims: Vec<WaitingClaim>,
    /// `Some` during a sweep.
    waiting_leases: Option<Vec<WaitingLease>>,
    changes: VecDeque<StoreChange>,
    is_changing: bool,
    /// Whether recovered containers have their leases.
    is_recovered: bool,
    has_recovery_failed: bool,
    /// Whether the files of abandoned pulls have been removed since the last pull ended.
    is_swept: bool,
    reclaimer: Reclaimer,
    pull_time: Timing,
    pull_errors: Counter,
}

impl Service for StoreActor {
    type Message = StoreMessage;

    fn handle(&mut self, message: StoreMessage) {
        match message {
            StoreMessage::Get { request, responder } => respond(responder, self.get(request)),
            StoreMessage::Pulled { request, pull, outcome } => self.pulled(&request, &pull, outcome),
            StoreMessage::Synced(Ok(records)) => {
                self.changes.extend(records.into_iter().map(StoreChange::Persist))
            }
            StoreMessage::Synced(Err(error)) => warn_unrecorded(&error),
            StoreMessage::Lease { image, responder } => match &mut self.waiting_leases {
                Some(waiting) => waiting.push(WaitingLease { image, responder }),
                None => respond(responder, self.catalog.lease(image)),
            },
            StoreMessage::Claim { layers, responder } => self.claim(WaitingClaim { layers, responder }),
            StoreMessage::Unclaim(layers) => {
                self.claimed.retain(|layer| !layers.contains(layer));
                for claim in std::mem::take(&mut self.waiting_claims) {
                    self.claim(claim);
                }
            }
            StoreMessage::KnownLayers { team, responder } => {
                respond(responder, self.catalog.known_layers(&team))
            }
            StoreMessage::Complete(lease) => self.catalog.complete(&lease),
            StoreMessage::DiskUsers(responder) => respond(responder, self.disk_users()),
            StoreMessage::List(responder) => respond(responder, self.catalog.list()),
            StoreMessage::Recovered => self.is_recovered = true,
            StoreMessage::RecoveryFailed => self.has_recovery_failed = !self.is_recovered,
            // The sandboxes must not wait for images that will never make room.
            StoreMessage::Collect { scope: GarbageScope::Until(_), responder }
                if self.has_recovery_failed =>
            {
                respond(responder, Ok(false))
            }
            StoreMessage::Collect { scope: GarbageScope::Abandoned, responder }
                if self.is_swept || !self.is_recovered =>
            {
                respond(responder, Ok(false))
            }
            StoreMessage::Collect { scope, responder } => {
                self.is_swept |= matches!(scope, GarbageScope::Abandoned);
                self.changes.push_back(StoreChange::Collect { scope, responder })
            }
            StoreMessage::MakeRoom(responder) => self.make_room(responder),
            StoreMessage::UnusedLayers { excluded, responder } => {
                respond(responder, self.catalog.unused_layers(&excluded))
            }
            StoreMessage::StartSweep(responder) => {
                self.waiting_leases.get_or_insert_default();
                let end = self.store.address.tell_on_drop(StoreMessage::SweepEnded);
                respond(responder, Sweep { needed: self.catalog.needed_layers(), _end: end });
            }
            StoreMessage::SweepEnded => {
                for WaitingLease { image, responder } in self.waiting_leases.take().unwrap_or_default() {
                    respond(responder, self.catalog.lease(image));
                }
            }
            StoreMessage::Evict { excluded, responder } => respond(responder, self.catalog.evict(&excluded)),
            StoreMessage::Changed => self.is_changing = false,
        }
        self.start_change();
    }
}

impl StoreActor {
    /// Reads the records of the store. May block.
    pub(crate) fn open(settings: ImageSettings, work_dir: &Path) -> io::Result<Self> {
        let directory = StoreDirectory::new(settings, work_dir);
        Ok(Self {
            catalog: Catalog::new(directory.read_records()?),
            store: ImageStore {
                address: Address::default(),
                directory: Arc::new(directory),
                tag_checks: Arc::default(),
            },
            pulls: BTreeMap::new(),
            turns: Turns::new(MAX_PULLS_PER_TEAM, SHARED_PULLS),
            claimed: BTreeSet::new(),
            waiting_claims: Vec::new(),
            waiting_leases: None,
            changes: VecDeque::new(),
            is_changing: false,
            is_recovered: false,
            has_recovery_failed: false,
            is_swept: false,
            pull_time: Timing::default(),
            pull_errors: Counter::default(),
            reclaimer: Reclaimer::default(),
        })
    }

    /// Returns the handle through which requests reach this actor.
    pub(crate) fn store(&self) -> ImageStore {
        self.store.clone()
    }

    /// Names the reclaimer that makes room for pulls.
    pub(crate) fn reclaim_from(&mut self, reclaimer: Reclaimer) {
        self.reclaimer = reclaimer;
    }

    pub(crate) fn spawn(mut self, node: &Node, name: &str) -> Result<(), SpawnError> {
        self.pull_time = node.metrics().timing("containerizer/mesos/provisioner/docker_store/image_pull_ms");
        self.pull_errors =
            node.metrics().counter("containerizer/mesos/provisioner/docker_store/image_pull_errors");
        self.store.address.clone().spawn(node, name, self)
    }

    fn get(&mut self, request: ImageRequest) -> Result<Availability, PullError> {
        if let Some(lease) = self.catalog.find(&request) {
            return Ok(Availability::Stored(lease));
        }
        self.pulls.retain(|_, pull| pull.upgrade().is_some_and(|pull| pull.outcome.borrow().is_none()));
        // A team never waits for the pull of another one, which may be far back in that team's queue.
        let key = (request.team.clone(), request.key(&request.name));
        if let Some(pull) = self.pulls.get(&key).and_then(Weak::upgrade) {
            return Ok(Availability::Pulling(pull));
        }
        let of_agent = &self.store.directory.settings.logins;
        let logins = of_agent.with(request.login.as_deref()).during("its login is invalid")?;
        let pull = Arc::new(SharedPull { progress: Arc::default(), outcome: watch::Sender::new(None) });
        self.pulls.insert(key, Arc::downgrade(&pull));
        self.start_pull(request, logins, &pull);
        Ok(Availability::Pulling(pull))
    }

    /// Starts a task that pulls an image when its team has a turn, unless the pull is cancelled before.
    fn start_pull(&self, request: ImageRequest, logins: Logins, pull: &Arc<SharedPull>) {
        let store = self.store.clone();
        let turns = self.turns.clone();
        let pull_time = self.pull_time.clone();
        let progress = pull.progress.clone();
        let mut ended = pull.outcome.subscribe();
        let pull = Arc::downgrade(pull);
        libactor::task::spawn(async move {
            let _turn = tokio::select! {
                biased;
                _ = ended.changed() => return,
                turn = turns.acquire(request.team.clone()) => turn,
            };
            let address = store.address.clone();
            let clock = Clock::real();
            let start = clock.now();
            let own = request.clone();
            let outcome = on_thread(move || run_pull(&store, &own, &logins, &progress)).await;
            if outcome.is_ok() {
                pull_time.record(clock.now().since(start));
            }
            address.tell(StoreMessage::Pulled { request, pull, outcome });
        });
    }

    fn pulled(
        &mut self,
        request: &ImageRequest,
        pull: &Weak<SharedPull>,
        outcome: Result<ImageLease, PullError>,
    ) {
        self.is_swept = false;
        if let Ok(ImageLease { image }) = &outcome {
            tracing::info!(image = image.name, id = %image.id, "image pulled");
            let records = self.catalog.insert(request, image);
            self.changes.extend(self.catalog.trim(&request.team).into_iter().map(StoreChange::Remove));
            // The records are written when the layers are durable. Containers need not wait for that.
            let directory = self.store.directory.clone();
            self.store.address.delegate(move || directory.sync().map(|()| records), StoreMessage::Synced);
        }
        if let Some(pull) = pull.upgrade() {
            if outcome.is_err() {
                self.pull_errors.increment();
            }
            pull.outcome.send_replace(Some(outcome.map_err(Arc::new)));
        }
    }

    fn disk_users(&self) -> DiskUsers {
        let paths = |layers: BTreeSet<String>| {
            layers.iter().map(|name| self.store.path("layers").join(name)).collect()
        };
        let layers = self.catalog.layers_of_teams().into_iter().map(|(team, layers)| (team, paths(layers)));
        let pulls = self.pulls.iter().filter_map(|((team, _), pull)| {
            let running =
                pull.upgrade().filter(|pull| pull.outcome.borrow().is_none() && !team.is_default())?;
            Some((team.clone(), running.progress.written()))
        });
        DiskUsers { layers: layers.collect(), pulls: pulls.collect(), ..DiskUsers::default() }
    }

    fn claim(&mut self, claim: WaitingClaim) {
        if !self.claimed.is_disjoint(&claim.layers) {
            return self.waiting_claims.push(claim);
        }
        self.claimed.extend(claim.layers.iter().cloned());
        respond(claim.responder, self.store.address.tell_on_drop(StoreMessage::Unclaim(claim.layers)));
    }

    fn make_room(&self, responder: Responder<io::Result<()>>) {
        let root = self.store.directory.root.clone();
        let reclaimer = self.reclaimer.clone();
        let work = move || garbage::make_room(&root, &reclaimer);
        libactor::task::spawn(async move { respond(responder, on_thread(work).await) });
    }

    fn start_change(&mut self) {
        while !self.is_changing
            && let Some(change) = self.changes.pop_front()
        {
            let store = self.store.clone();
            match change {
                // The image has been removed or replaced since its pull.
                StoreChange::Persist(record) if !self.catalog.is_current(&record) => continue,
                StoreChange::Persist(record) => {
                    self.store.address.delegate(
                        move || store.directory.write_record(&record),
                        |written| {
                            if let Err(error) = written {
                                warn_unrecorded(&error);
                            }
                            StoreMessage::Changed
                        },
                    );
                }
                StoreChange::Remove(record) if self.catalog.contains(&record.key) => continue,
                StoreChange::Remove(record) => {
                    self.store.address.delegate(
                        move || store.directory.remove_record(&record),
                        |removed| {
                            if let Err(error) = removed {
                                tracing::warn!(%error, "cannot remove the record of an image");
                            }
                            StoreMessage::Changed
                        },
                    );
                }
                StoreChange::Collect { scope, responder } => {
                    let is_recovered = self.is_recovered;
                    self.store.address.delegate(
                        move || garbage::collect(&store, &scope, is_recovered),
                        |collected| {
                            respond(responder, collected);
                            StoreMessage::Changed
                        },
                    );
                }
            }
            self.is_changing = true;
        }
    }
}

fn warn_unrecorded(error: &io::Error) {
    tracing::warn!(%error, "cannot record an image; it will be pulled again after a restart");
}

/// Pulls an image. May block for a long time.
fn run_pull(
    store: &ImageStore,
    request: &ImageRequest,
    logins: &Logins,
    progress: &PullProgress,
) -> Result<ImageLease, PullError> {
    store.directory.create().during("cannot create the store")?;
    let outcome = store.puller(request, logins, progress).pull(request.upload.as_ref());
    // The layers of a cancelled pull stay until the next collection, because its task is often launched again.
    if outcome.is_err()
        && progress.check().is_ok()
        && let Err(error) = store.collect(GarbageScope::Remains)
    {
        tracing::warn!(%error, "cannot remove the layers of a failed pull");
    }
    outcome
}
