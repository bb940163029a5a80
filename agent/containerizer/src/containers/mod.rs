//! Containers as processes of this host, each with a sandbox, a logger, isolators and a process tree.
//!
//! ```text
//! launch ─► start ──► supervise ──────────► teardown ─► Exited
//!             │ failure  ▲   updates, kill      ▲
//!             │          │                      │
//!             └──────────│──────────────────────┘──────► Launched(Err)
//! restart ─► recover ────┘ running: supervise; else: teardown
//! ```

pub(crate) mod config;
mod control;
pub(crate) mod family;
pub(crate) mod full_disk;
mod logger_process;
mod main_process;
mod provision;
pub(crate) mod records;
mod recover;
mod sandbox;
mod start;
mod supervise;
mod teardown;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use libactor::Metrics;
use protocol::wire::v1::ContainerStatus;
use protocol::{ContainerId, Resources};
use tokio::sync::{Semaphore, mpsc};

use crate::fetcher::actor::Fetcher;
use crate::host::context::StepError;
use crate::host::owner::Owner;
use crate::host::process_tree::{LauncherError, ProcessTree};
use crate::host::watcher::Watcher;
use crate::interface::{ContainerEvent, Containerizer, Meter};
use crate::isolation::devices::DeviceAccess;
use crate::isolation::isolator::IsolatorContext;
use crate::isolation::isolators::{IsolationFlagError, Isolators};
use crate::launch::zygote::Zygote;
use crate::plan::{ContainerSpec, Limitation, Usage};
use crate::provisioner::state::Provisioner;
use crate::sandbox_gc::reclaim::Reclaimer;
use config::ProcessConfig;
use control::Control;
use family::Family;
use family::api::ContainerApi;
use full_disk::DiskGuard;
use records::ContainerRecords;
use recover::recover;
use supervise::launch;

pub use full_disk::make_room_to_start;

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

/// Reason why the agent cannot start its containerizer.
#[derive(Debug, thiserror::Error)]
pub enum ContainerizerError {
    #[error("cannot access --work_dir {path}: {source}")]
    WorkDir { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Launcher(#[from] LauncherError),
    #[error("cannot open the records of running containers in --runtime_dir {path}: {source}")]
    Records { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Isolation(#[from] IsolationFlagError),
    #[error("cannot open the fetcher cache (--fetcher_cache_dir): {0}")]
    FetcherCache(io::Error),
    #[error("cannot watch the free disk space: {0}")]
    DiskGuard(StepError),
    #[error(transparent)]
    Provisioner(StepError),
}

/// A containerizer that runs containers as processes of this host.
pub struct ProcessContainerizer {
    inner: Arc<Inner>,
    _disk_guard: Watcher,
}

/// State that the tasks of all containers share.
struct Inner {
    config: ProcessConfig,
    owner: Owner,
    tree: ProcessTree,
    isolators: Isolators,
    records: ContainerRecords,
    provisioner: Arc<Provisioner>,
    reclaimer: Reclaimer,
    family: Family,
    zygote: Arc<Zygote>,
    fetcher: Fetcher,
    /// Permits for [`MAX_CONCURRENT_STARTS`].
    starting: Semaphore,
    /// The same for containers within others, so that pods and sessions need not wait for a burst of new executors.
    starting_nested: Semaphore,
    /// Permits for [`MAX_CONCURRENT_TEARDOWNS`].
    stopping: Arc<Semaphore>,
    /// Containers that are starting or running.
    controls: Mutex<BTreeMap<ContainerId, Arc<Control>>>,
    events: mpsc::Sender<ContainerEvent>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.tree.close();
    }
}

impl Inner {
    async fn report(&self, event: ContainerEvent) {
        // Fails only if the agent has stopped receiving events.
        let _ = self.events.send(event).await;
    }

    /// Makes a container reachable for [`Containerizer::update`] and [`Containerizer::destroy`].
    fn register(&self, container_id: &ContainerId) -> Arc<Control> {
        let control = Arc::new(Control::default());
        let mut controls = self.controls.lock().unwrap_or_else(PoisonError::into_inner);
        controls.insert(container_id.clone(), control.clone());
        control
    }

    fn unregister(&self, container_id: &ContainerId) {
        self.controls.lock().unwrap_or_else(PoisonError::into_inner).remove(container_id);
    }

    fn control(&self, container_id: &ContainerId) -> Option<Arc<Control>> {
        self.controls.lock().unwrap_or_else(PoisonError::into_inner).get(container_id).cloned()
    }
}

impl ProcessContainerizer {
    /// Creates a containerizer and the channel of its events. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// A directory cannot be created, this host does not support the requested launcher, or `--isolation`
    /// names an unknown or unsupported isolator.
    pub fn new(config: ProcessConfig) -> Result<(Self, mpsc::Receiver<ContainerEvent>), ContainerizerError> {
        let in_work_dir = |source| ContainerizerError::WorkDir { path: config.work_dir.clone(), source };
        std::fs::create_dir_all(&config.work_dir).map_err(in_work_dir)?;
        let owner = Owner::of(&config.work_dir).map_err(in_work_dir)?;
        let tree = ProcessTree::choose(config.kind, &config.cgroups_root, owner)?;
        let records = ContainerRecords::open(&config.runtime_dir)
            .and_then(|records| {
                family::lifecycle::create_runtime_directory(&config.runtime_dir).map(|()| records)
            })
            .map_err(|source| ContainerizerError::Records { path: config.runtime_dir.clone(), source })?;
        let (limitations, exceeded) = mpsc::channel(REPORT_CAPACITY);
        let (total_resources, totals) = mpsc::channel(REPORT_CAPACITY);
        let context = IsolatorContext {
            work_dir: config.work_dir.clone(),
            runtime_dir: config.runtime_dir.clone(),
            cgroup: format!("{}/{owner}", config.cgroups_root),
            process_cgroups: tree.directory(),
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
        let [starting, starting_nested] = [cpus.clamp(2, MAX_CONCURRENT_STARTS); 2].map(Semaphore::new);
        let stopping = Arc::new(Semaphore::new(MAX_CONCURRENT_TEARDOWNS));
        let zygote = config.zygote.clone().unwrap_or_else(|| Zygote::start(config.launcher.clone()));
        let controls = Mutex::default();
        let fetcher = Fetcher::new(config.fetcher.clone(), &config.work_dir)
            .map_err(ContainerizerError::FetcherCache)?;
        let provisioner = Provisioner::new(&config, owner).map_err(ContainerizerError::Provisioner)?;
        let reclaimer = Reclaimer::default();
        provisioner.store.reclaim_from(fetcher.as_other_cache(), reclaimer.clone());
        fetcher.reclaim_from(provisioner.store.as_other_cache());
        let inner = Inner {
            provisioner,
            config,
            owner,
            tree,
            isolators,
            records,
            reclaimer,
            family: Family::default(),
            zygote,
            fetcher,
            starting,
            starting_nested,
            stopping,
            controls,
            events,
        };
        let inner = Arc::new(inner);
        tokio::spawn(kill_limited(Arc::downgrade(&inner), exceeded));
        tokio::spawn(forward_resources(inner.events.downgrade(), totals));
        let disk_guard = DiskGuard::start(Arc::downgrade(&inner)).map_err(ContainerizerError::DiskGuard)?;
        Ok((Self { inner, _disk_guard: disk_guard }, receiver))
    }
}

fn log_features(tree: &ProcessTree, isolators: &Isolators) {
    tracing::info!(launcher = tree.name(), isolation = isolators.names().join(","), "containerizer started");
    for (name, reason) in isolators.disabled() {
        // Most hosts have no GPU, which is nothing to warn about.
        match name.starts_with("gpu/") {
            true => tracing::info!(isolator = name, "isolator disabled: {reason}"),
            false => tracing::warn!(isolator = name, "isolator disabled: {reason}"),
        }
    }
}

/// Kills running containers that exceed a limit.
async fn kill_limited(inner: Weak<Inner>, mut exceeded: mpsc::Receiver<(ContainerId, Limitation)>) {
    while let Some((container_id, limitation)) = exceeded.recv().await {
        let Some(inner) = inner.upgrade() else { return };
        if let Some(control) = inner.control(&container_id) {
            control.kill_for(limitation);
        }
    }
}

async fn forward_resources(events: mpsc::WeakSender<ContainerEvent>, mut totals: mpsc::Receiver<Resources>) {
    while let Some(total) = totals.recv().await {
        let Some(events) = events.upgrade() else { return };
        let _ = events.send(ContainerEvent::Resources { total }).await;
    }
}

impl Containerizer for ProcessContainerizer {
    fn recover(&mut self, containers: Vec<ContainerId>, rebooted: bool) {
        tokio::spawn(recover(self.inner.clone(), containers, rebooted));
    }

    fn launch(&mut self, spec: ContainerSpec) {
        self.inner.family.add_executor(&spec, self.inner.config.work_dir.join(&spec.sandbox));
        let control = self.inner.register(&spec.container_id);
        tokio::spawn(launch(self.inner.clone(), spec, control));
    }

    fn update(&mut self, container_id: &ContainerId, resources: &Resources) {
        if let Some(control) = self.inner.control(container_id) {
            self.inner.family.set_resources(container_id, resources);
            control.update(resources.clone());
        }
    }

    fn destroy(&mut self, container_id: &ContainerId) {
        if let Some(control) = self.inner.control(container_id) {
            control.kill();
        }
    }

    fn register_metrics(&self, metrics: &Metrics) {
        self.inner.fetcher.register_metrics(metrics);
    }

    fn api(&self) -> Option<ContainerApi> {
        Some(ContainerApi(Arc::downgrade(&self.inner)))
    }

    fn reclaimer(&self) -> Reclaimer {
        self.inner.reclaimer.clone()
    }

    fn meter(&self) -> Option<Arc<dyn Meter>> {
        Some(Arc::new(ContainerMeter(Arc::downgrade(&self.inner))))
    }
}

/// Holds a weak reference, so that readers of statistics do not keep the containerizer alive.
struct ContainerMeter(Weak<Inner>);

impl Meter for ContainerMeter {
    fn read(&self, containers: &[(ContainerId, u32)]) -> BTreeMap<ContainerId, Usage> {
        let Some(inner) = self.0.upgrade() else { return BTreeMap::new() };
        let mut all = inner.tree.usage(containers);
        for (container_id, usage) in &mut all {
            inner.isolators.usage(container_id, usage);
            inner.provisioner.usage(container_id, usage);
            let nested = inner.family.limited_children(container_id);
            if !nested.is_empty() {
                self.read(&nested).values().for_each(|child| usage.include(child));
            }
        }
        all
    }

    fn processes(&self, container_id: &ContainerId, main: u32) -> Option<Vec<i32>> {
        let inner = self.0.upgrade()?;
        let mut all = BTreeSet::from_iter(inner.tree.processes(container_id, main));
        all.extend(inner.provisioner.docker_processes(container_id));
        // Listed last, so that a process which starts meanwhile never counts as one of the parent.
        for child in inner.family.children(container_id) {
            let nested = inner.tree.processes_in_cgroup(&child);
            nested.iter().for_each(|pid| _ = all.remove(pid));
        }
        Some(Vec::from_iter(all))
    }

    fn images(&self) -> Option<Arc<crate::provisioner::image::store::handle::ImageStore>> {
        Some(self.0.upgrade()?.provisioner.store.clone())
    }

    fn status(&self, container_id: &ContainerId, status: &mut ContainerStatus) {
        if let Some(inner) = self.0.upgrade() {
            inner.isolators.status(container_id, status);
            status.network_infos.extend(inner.provisioner.networks(container_id));
        }
    }
}

/// Runs blocking work on a thread of its own.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work).await.expect("blocking containerizer work must not panic")
}
