//! The agent's handle to the containerizer: creates its parts, and sends requests to its actor.

use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use libactor::turns::Turns;
use libactor::{Clock, Node, SpawnError};
use protocol::{ContainerId, Resources};
use tokio::sync::mpsc;

use super::actor::ContainerActor;
use super::config::ProcessConfig;
use super::disk_users;
use super::error::ContainerizerError;
use super::family::api::FamilyApi;
use super::family::lifecycle;
use super::family::table::Family;
use super::full_disk::DiskGuard;
use super::idle::{self, IdleContainers};
use super::ledger::UsageLedger;
use super::message::ContainerMessage;
use super::meter::{self, ContainerMeter};
use super::records::ContainerRecords;
use super::shared::ContainerParts;
use super::steps::PendingSteps;
use crate::fetcher::actor::FetcherActor;
use crate::host::actor::{ActorStopped, Address};
use crate::host::owner::Owner;
use crate::host::process_tree::ProcessTree;
use crate::host::watcher::Watcher;
use crate::interface::ContainerApi;
use crate::interface::ContainerEvent;
use crate::interface::{Containerizer, Meter};
use crate::isolation::devices::DeviceAccess;
use crate::isolation::isolator::{ChangedResources, IsolatorContext};
use crate::isolation::isolators::Isolators;
use crate::launch::zygote::Zygote;
use crate::plan::{ContainerSpec, Limitation};
use crate::provisioner::image::store::actor::StoreActor;
use crate::provisioner::settings::ProvisionerConfig;
use crate::provisioner::state::Provisioner;
use crate::sandbox_gc::reclaim::Reclaimer;

/// Maximum number of concurrent container starts on a host with at least as many CPUs; further launches
/// queue. Starting a process is work inside the kernel, where more threads would only wait for each other.
/// Not in Mesos.
const MAX_CONCURRENT_STARTS: usize = 4;

/// Maximum number of concurrent teardowns. The kernel removes cgroups and mounts one at a time. Not in Mesos.
const MAX_CONCURRENT_TEARDOWNS: usize = 2;

/// Capacity of the channel for [`ContainerEvent`]s.
const EVENT_CAPACITY: usize = 1024;

/// Capacity of the channels on which isolators report limitations and changed resources. Not in Mesos.
const REPORT_CAPACITY: usize = 64;

/// Time between two searches for overdue steps. Not in Mesos.
const OVERDUE_INTERVAL: Duration = Duration::from_secs(2);

/// A containerizer that runs containers as processes of this host. Dropping it stops its actors, but leaves the
/// containers running.
pub struct ProcessContainerizer {
    parts: Arc<ContainerParts>,
    /// Absent once they are spawned.
    unspawned: Option<SupportingActors>,
    _disk_guard: Watcher,
    _sampler: Watcher,
}

/// The actors that work for the containerizer.
struct SupportingActors {
    fetcher: FetcherActor,
    images: StoreActor,
}

impl Drop for ProcessContainerizer {
    fn drop(&mut self) {
        idle::destroy_all(&self.parts);
        self.parts.actor.stop();
        self.parts.fetcher.stop();
        self.parts.provisioner.store.stop();
    }
}

impl ProcessContainerizer {
    /// Creates a containerizer and the channel of its events. Must be called on a tokio runtime, and may
    /// block. The containerizer handles requests after [`Containerizer::spawn`].
    ///
    /// # Errors
    /// A directory cannot be created, this host does not support the requested launcher, or `--isolation`
    /// names an unknown or unsupported isolator.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub fn new(config: ProcessConfig) -> Result<(Self, mpsc::Receiver<ContainerEvent>), ContainerizerError> {
        let in_work_dir = |source| ContainerizerError::WorkDir { path: config.work_dir.clone(), source };
        std::fs::create_dir_all(&config.work_dir).map_err(in_work_dir)?;
        let owner = Owner::of(&config.work_dir).map_err(in_work_dir)?;
        let tree = ProcessTree::choose(config.kind, &config.cgroups_root, owner)?;
        let records = open_records(&config.runtime_dir, &tree)
            .map_err(|source| ContainerizerError::Records { path: config.runtime_dir.clone(), source })?;
        let (idle, additions) = IdleContainers::new(&config.work_dir).map_err(in_work_dir)?;
        let (limitations, exceeded) = mpsc::channel(REPORT_CAPACITY);
        let (total_resources, totals) = mpsc::channel(REPORT_CAPACITY);
        let context = IsolatorContext {
            work_dir: config.work_dir.clone(),
            runtime_dir: config.runtime_dir.clone(),
            cgroup: format!("{}/{owner}", config.cgroups_root),
            process_cgroups: tree.directory(),
            cgroup_names: tree.names(),
            settings: Arc::new(config.settings.clone()),
            limitations,
            total_resources,
            devices: DeviceAccess::default(),
        };
        let mut isolators = Isolators::from_names(&config.isolation, &context)?;
        if let Some(previous) = &config.previous_isolation {
            isolators.retire(previous, &context);
        }
        log_features(&tree, &isolators);
        let (events, receiver) = mpsc::channel(EVENT_CAPACITY);
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let concurrent_starts = cpus.clamp(2, MAX_CONCURRENT_STARTS);
        let zygote = config.zygote.clone().unwrap_or_else(|| Zygote::start(config.launcher.clone()));
        let (actors, reclaimer) = SupportingActors::new(&config)?;
        let provisioner = Provisioner::new(provisioner_config(&config), owner, actors.images.store());
        let parts = Arc::new(ContainerParts {
            provisioner: provisioner.map_err(ContainerizerError::Provisioner)?,
            steps: PendingSteps::new(config.step_timeout, Clock::real()),
            config,
            owner,
            tree,
            isolators,
            records,
            reclaimer,
            overdrawn_teams: Default::default(),
            family: Family::default(),
            idle,
            ledger: UsageLedger::default(),
            lookup_turns: Default::default(),
            zygote,
            fetcher: actors.fetcher.fetcher(),
            preparing: Default::default(),
            making_room: Default::default(),
            starting: Turns::new(concurrent_starts, concurrent_starts),
            starting_nested: Turns::new(concurrent_starts, concurrent_starts),
            stopping: Turns::new(MAX_CONCURRENT_TEARDOWNS, MAX_CONCURRENT_TEARDOWNS),
            actor: Address::default(),
            events,
        });
        libactor::task::spawn(forward_limitations(parts.actor.clone(), exceeded));
        libactor::task::spawn(forward_resources(parts.events.downgrade(), totals));
        libactor::task::spawn(report_overdue_steps(Arc::downgrade(&parts)));
        libactor::task::spawn(idle::expire(Arc::downgrade(&parts), parts.config.idle_time, additions));
        let weak = Arc::downgrade(&parts);
        parts.reclaimer.ledger.connect(move || disk_users::list(&*weak.upgrade().ok_or(ActorStopped)?));
        let disk_guard = DiskGuard::start(Arc::downgrade(&parts)).map_err(ContainerizerError::DiskGuard)?;
        let sampler = meter::start_sampling(Arc::downgrade(&parts)).map_err(ContainerizerError::Sampler)?;
        Ok((Self { parts, unspawned: Some(actors), _disk_guard: disk_guard, _sampler: sampler }, receiver))
    }

    /// Returns the isolators that `--isolation=auto` has not enabled, each with the reason.
    pub fn disabled_isolators(&self) -> &[(&'static str, String)] {
        self.parts.isolators.disabled()
    }

    /// Reports whether containers can have exclusive CPUs.
    pub fn assigns_cpus(&self) -> bool {
        self.parts.isolators.names().contains(&"cgroups/cpuset")
    }

    /// Returns the features that this host or the settings rule out.
    pub fn missing_features(&self) -> protocol::features::MissingFeatures {
        self.parts.provisioner.missing_features(&self.parts.isolators.names())
    }
}

impl SupportingActors {
    /// Creates both actors, and the reclaimer that empties their caches when the disk is full.
    fn new(config: &ProcessConfig) -> Result<(Self, Reclaimer), ContainerizerError> {
        let mut fetcher = FetcherActor::new(config.fetcher.clone(), &config.work_dir)
            .map_err(ContainerizerError::FetcherCache)?;
        let mut images = StoreActor::open(config.provisioner.images.clone(), &config.work_dir)
            .map_err(ContainerizerError::ImageStore)?;
        let reclaimer = Reclaimer::new(vec![
            fetcher.tree_cache(),
            fetcher.chunk_cache(),
            Arc::new(images.store()),
            fetcher.cache(),
        ]);
        images.reclaim_from(reclaimer.clone());
        fetcher.reclaim_from(reclaimer.caches.clone());
        Ok((Self { fetcher, images }, reclaimer))
    }
}

/// Reads the records of the previous agent process, and tells the tree the names of their cgroups.
fn open_records(runtime_dir: &Path, tree: &ProcessTree) -> io::Result<ContainerRecords> {
    let records = ContainerRecords::open(runtime_dir)?;
    lifecycle::create_runtime_directory(runtime_dir)?;
    for record in records.all() {
        if let Some(cgroups) = record.used_cgroups {
            tree.names().assign(&record.container_id, cgroups);
        }
    }
    Ok(records)
}

fn provisioner_config(config: &ProcessConfig) -> ProvisionerConfig {
    ProvisionerConfig {
        work_dir: config.work_dir.clone(),
        launcher: config.launcher.clone(),
        settings: config.provisioner.clone(),
        isolation: config.settings.clone(),
    }
}

fn log_features(tree: &ProcessTree, isolators: &Isolators) {
    tracing::info!(launcher = tree.name(), isolation = isolators.names().join(","), "containerizer started");
    for (name, reason) in isolators.disabled() {
        // Most hosts have no GPU, which is nothing to warn about.
        if name.starts_with("gpu/") {
            tracing::info!(isolator = name, "isolator disabled: {reason}")
        } else {
            tracing::warn!(isolator = name, "isolator disabled: {reason}")
        }
    }
}

/// Passes the limits that running containers exceed from the isolators to the actor.
async fn forward_limitations(
    actor: Address<ContainerMessage>,
    mut exceeded: mpsc::Receiver<(ContainerId, Limitation)>,
) {
    while let Some((container_id, limitation)) = exceeded.recv().await {
        actor.tell(ContainerMessage::Limit { container_id, limitation });
    }
}

async fn report_overdue_steps(parts: Weak<ContainerParts>) {
    let mut reported = None;
    loop {
        tokio::time::sleep(OVERDUE_INTERVAL).await;
        let Some(parts) = parts.upgrade() else { return };
        let overdue = parts.steps.overdue();
        if overdue != reported {
            reported.clone_from(&overdue);
            parts.report(ContainerEvent::Overdue(overdue)).await;
        }
    }
}

async fn forward_resources(
    events: mpsc::WeakSender<ContainerEvent>,
    mut totals: mpsc::Receiver<ChangedResources>,
) {
    while let Some(ChangedResources { total, gpus, gpu_problem }) = totals.recv().await {
        let Some(events) = events.upgrade() else { return };
        let _ = events.send(ContainerEvent::Resources { total, gpus }).await;
        let _ = events.send(ContainerEvent::GpuProblem(gpu_problem)).await;
    }
}

impl Containerizer for ProcessContainerizer {
    fn spawn(&mut self, node: &Node, agent: &str) -> Result<(), SpawnError> {
        let SupportingActors { fetcher, images } =
            self.unspawned.take().expect("a containerizer is spawned only once");
        fetcher.spawn(node, &format!("{agent}-fetcher"))?;
        images.spawn(node, &format!("{agent}-image-store"))?;
        let errors = self.parts.provisioner.release_errors.clone();
        node.metrics()
            .pulled("containerizer/mesos/provisioner/remove_container_errors", move || errors.value() as f64);
        self.parts.actor.spawn(
            node,
            &format!("{agent}-containerizer"),
            ContainerActor::new(self.parts.clone()),
        )
    }

    fn recover(&mut self, containers: Vec<ContainerId>, rebooted: bool) {
        self.parts.actor.tell(ContainerMessage::Recover { containers, rebooted });
    }

    fn launch(&mut self, spec: ContainerSpec) {
        self.parts.actor.tell(ContainerMessage::Launch(Box::new(spec)));
    }

    fn update(&mut self, container_id: &ContainerId, resources: &Resources) {
        self.parts.isolators.announce(container_id, resources);
        self.parts.actor.tell(ContainerMessage::Update {
            container_id: container_id.clone(),
            resources: resources.clone(),
        });
    }

    fn destroy(&mut self, container_id: &ContainerId) {
        self.parts.actor.tell(ContainerMessage::Destroy(container_id.clone()));
    }

    fn terminate(&mut self, container_id: &ContainerId) {
        self.parts.actor.tell(ContainerMessage::Terminate(container_id.clone()));
    }

    fn restore_gpus(&mut self) {
        self.parts.isolators.restore_devices();
    }

    fn set_drained(&mut self, is_drained: bool) {
        self.parts.isolators.set_drained(is_drained);
    }

    fn api(&self) -> Option<Arc<dyn ContainerApi>> {
        Some(Arc::new(FamilyApi(Arc::downgrade(&self.parts))))
    }

    fn reclaimer(&self) -> Reclaimer {
        self.parts.reclaimer.clone()
    }

    fn meter(&self) -> Option<Arc<dyn Meter>> {
        Some(Arc::new(ContainerMeter(Arc::downgrade(&self.parts))))
    }
}
