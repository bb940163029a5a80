//! Provides the parts of a container that take long or come from other programs: images, networks and volumes of plugins.
//!
//! | step | module | work |
//! |---|---|---|
//! | before the fetcher | `admit` | rejects containers that this agent cannot run |
//! | before the isolators | `provide` | pulls images, adds networks, mounts volumes |
//! | after the isolators | `finish` | completes the launch specification |
//! | after the last process | `release` | removes everything, and retries until that succeeds |
//!
//! Steps that wait for other programs delay no other container. Everything that must be removed is named in the container's
//! directory, `provisioner/ID` in the work directory, which is created first and removed last. The changes to
//! its root file system are in `changes/ID`.

mod admit;
mod finish;
mod provide;
mod release;
mod threads;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use protocol::wire::v1::NetworkInfo;
use protocol::{ContainerId, Resources};

use super::context::During;
use super::docker::{self, DockerDaemon, DockerSettings};
use super::image::overlay::Overlay;
use super::image::store::{ImageLease, StoredImage};
use super::image::top_layer::TopLayers;
use super::image::{ImageSettings, ImageStore};
use super::namespace::{ID_COUNT, create_empty_mounts, create_user_namespace};
use super::network::NetworkSettings;
use super::owner::Owner;
use super::plugins::VolumePlugins;
use super::{ProcessConfig, Usage, files, nofollow, usage};
use crate::core::ContainerSpec;
pub(super) use admit::Provision;
pub(super) use provide::PullReport;
pub(super) use release::RunningContainers;
use threads::on_thread;

/// Default of `--sandbox_directory`. Source: Mesos.
pub const SANDBOX_DIRECTORY: &str = "/mnt/mesos/sandbox";
/// Default of `--user_namespace_first_id`: above the ranges that `useradd` and systemd assign.
const DEFAULT_FIRST_ID: u32 = 0x7000_0000;
/// File with the images of a container that an older agent has launched. Newer ones list them in the container's record.
const IMAGES_FILE: &str = "images.json";
/// File with the daemon of a Docker container.
const DOCKER_FILE: &str = "docker.json";
/// File with the [host ID](Provisioner::host_id) of a container, if that differs from its ID.
const HOST_ID_FILE: &str = "host-id.json";
/// Framework ID in the specification of a standalone container, and of the containers in it.
pub(super) const STANDALONE_FRAMEWORK: &str = "standalone";

/// Settings for images, networks and volumes. The defaults are those of the flags.
#[derive(Clone, Debug)]
pub struct ProvisionerSettings {
    /// Whether `--image_providers` has `docker`.
    pub provides_images: bool,
    pub images: ImageSettings,
    /// Present if `--containerizers` has `docker`.
    pub docker: Option<DockerSettings>,
    /// Whether `--containerizers` lacks `mesos`.
    pub docker_only: bool,
    pub networks: NetworkSettings,
    pub csi_config_dir: Option<PathBuf>,
    /// `--sandbox_directory`: path of the sandbox in an image.
    pub sandbox_directory: PathBuf,
    /// `--user_namespaces`. Absent to use them if the kernel has them.
    pub user_namespaces: Option<bool>,
    /// `--user_namespace_first_id`: ID on the host of the user 0 of images.
    pub first_id: u32,
    /// `--seccomp_config_dir`: contains the profiles.
    pub seccomp_dir: Option<PathBuf>,
    /// `--seccomp_profile_name`: replaces the built-in profile.
    pub seccomp_profile: Option<String>,
    /// Whether containers without an image get the default profile too.
    pub seccomp_for_all: bool,
}

impl Default for ProvisionerSettings {
    fn default() -> Self {
        Self {
            provides_images: true,
            images: ImageSettings::default(),
            docker: None,
            docker_only: false,
            networks: NetworkSettings::default(),
            csi_config_dir: None,
            sandbox_directory: SANDBOX_DIRECTORY.into(),
            user_namespaces: None,
            first_id: DEFAULT_FIRST_ID,
            seccomp_dir: None,
            seccomp_profile: None,
            seccomp_for_all: false,
        }
    }
}

/// A container that has a directory.
#[derive(Default)]
struct Holdings {
    images: Vec<ImageLease>,
    /// See [`Provision::is_local`]. Unknown, and so false, after a restart of the agent.
    is_local: bool,
    networks: Vec<NetworkInfo>,
    docker: Option<DockerDaemon>,
}

pub(super) struct Provisioner {
    config: ProcessConfig,
    owner: Owner,
    pub(super) store: Arc<ImageStore>,
    daemon: Option<DockerDaemon>,
    plugins: VolumePlugins,
    /// The user namespace of all images, once one has needed it. `None` if images have none.
    user_namespace: OnceLock<Option<File>>,
    /// A mount namespace without the mounts of the host, once an image has needed it. `None` if the kernel is too old for it.
    empty_mounts: OnceLock<Option<File>>,
    top_layers: TopLayers,
    containers: Mutex<BTreeMap<ContainerId, Holdings>>,
}

/// Returns the directory of a container, and that with the changes to its root file system. Both count as its disk usage.
pub(super) fn directories(work_dir: &Path, container_id: &ContainerId) -> [PathBuf; 2] {
    [records(work_dir), work_dir.join("changes")].map(|parent| parent.join(container_id.as_str()))
}

/// Returns the directory that names everything which the containers of an agent hold outside its work directory.
pub fn records(work_dir: &Path) -> PathBuf {
    work_dir.join("provisioner")
}

/// Calls a function with a short path of the socket on which a container's executor waits for a restarted agent.
pub(super) fn with_executor_socket<T>(
    directory: &Path,
    call: impl FnOnce(String) -> io::Result<T>,
) -> io::Result<T> {
    let directory = nofollow::open_directory(directory)?;
    call(format!("/proc/self/fd/{}/{}", directory.as_raw_fd(), executor_socket()))
}

/// Returns the [host ID](Provisioner::host_id) with which a container was launched. May block.
fn recorded_host_id(directory: &Path, container_id: &ContainerId) -> Result<ContainerId, String> {
    let recorded = files::read_optional(&directory.join(HOST_ID_FILE)).during("cannot read its record")?;
    Ok(recorded.unwrap_or_else(|| container_id.clone()))
}

/// Returns a path of an open file for other processes, which is valid while this process runs.
fn path_for_launcher(file: &File) -> PathBuf {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()).into()
}

fn executor_socket() -> String {
    format!("executor-{}", libactor::pipe::VERSION)
}

impl Provisioner {
    pub(super) fn new(config: &ProcessConfig, owner: Owner) -> Result<Arc<Self>, String> {
        let (settings, work_dir) = (&config.provisioner, &config.work_dir);
        let provisioner = Self {
            store: Arc::new(
                ImageStore::open(settings.images.clone(), work_dir)
                    .during("cannot open the store of images")?,
            ),
            daemon: settings.docker.as_ref().map(|docker| DockerDaemon::new(docker, owner)),
            plugins: VolumePlugins::new(settings.csi_config_dir.clone(), work_dir),
            user_namespace: OnceLock::new(),
            empty_mounts: OnceLock::new(),
            top_layers: TopLayers::new("/etc"),
            containers: Mutex::default(),
            config: config.clone(),
            owner,
        };
        if settings.user_namespaces == Some(true) {
            provisioner.user_namespace()?;
        }
        if let Some(name) = &settings.seccomp_profile {
            let profile =
                provisioner.profile_path(name).and_then(|path| std::fs::read(&path).during(path.display()));
            profile
                .and_then(|json| super::launch::seccomp::compile(&json, &|_| false))
                .during("invalid --seccomp_profile_name")?;
        }
        Ok(Arc::new(provisioner))
    }

    fn settings(&self) -> &ProvisionerSettings {
        &self.config.provisioner
    }

    fn containers(&self) -> MutexGuard<'_, BTreeMap<ContainerId, Holdings>> {
        self.containers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn directory(&self, container_id: &ContainerId) -> PathBuf {
        let [directory, _] = directories(&self.config.work_dir, container_id);
        directory
    }

    /// Returns the ID by which Docker, plugins and firewall rules know a container. It is unique on the host: the agent's own IDs
    /// are random, but clients may give the same ID to standalone containers of several agents.
    fn host_id(&self, spec: &ContainerSpec) -> ContainerId {
        if spec.framework_id.as_str() == STANDALONE_FRAMEWORK {
            format!("{}-{}", spec.container_id, self.owner).into()
        } else {
            spec.container_id.clone()
        }
    }

    /// Returns the images of a container, with only the fields that a restarted agent needs to protect them.
    pub(super) fn images(&self, container_id: &ContainerId) -> Vec<StoredImage> {
        let containers = self.containers();
        let leases = containers.get(container_id).into_iter().flat_map(|held| &held.images);
        leases.map(|lease| lease.image.without_defaults()).collect()
    }

    /// Returns a path of the user namespace for images, which is valid while this process runs.
    pub(super) fn user_namespace(&self) -> Result<Option<PathBuf>, String> {
        let ProvisionerSettings { user_namespaces, first_id, .. } = *self.settings();
        if user_namespaces != Some(false) && self.user_namespace.get().is_none() {
            let map = format!("0 {first_id} {ID_COUNT}");
            // A passing failure, such as a lack of memory, must not turn the protection off.
            let is_unsupported = |error: &io::Error| {
                matches!(error.raw_os_error(), Some(nix::libc::EPERM | nix::libc::EINVAL | nix::libc::ENOSPC))
            };
            let namespace = match create_user_namespace(&map, &map) {
                Err(error) if user_namespaces.is_none() && is_unsupported(&error) => {
                    tracing::warn!(%error, "cannot create user namespaces; root in an image is root on this host");
                    None
                }
                created => Some(created.during("cannot create a user namespace (--user_namespaces)")?),
            };
            self.user_namespace.get_or_init(|| namespace);
        }
        Ok(self.user_namespace.get().and_then(Option::as_ref).map(path_for_launcher))
    }

    /// Returns a path of an empty mount namespace, from which containers can start faster than from a copy of the host's. May block.
    fn empty_mounts(&self) -> Option<PathBuf> {
        let create = || {
            create_empty_mounts(&self.config.work_dir)
                .inspect_err(|error| tracing::warn!(%error, "cannot create an empty mount namespace; images start more slowly"))
                .ok()
        };
        let namespace = self.empty_mounts.get_or_init(|| Overlay::can_be_detached().then(create).flatten());
        namespace.as_ref().map(path_for_launcher)
    }

    /// Returns the networks of a container with their addresses.
    pub(super) fn networks(&self, container_id: &ContainerId) -> Vec<NetworkInfo> {
        self.containers().get(container_id).map(|held| held.networks.clone()).unwrap_or_default()
    }

    fn daemon_of(&self, container_id: &ContainerId) -> Option<DockerDaemon> {
        self.containers().get(container_id)?.docker.clone()
    }

    /// Returns the first process of a running Docker container.
    pub(super) fn docker_pid(&self, container_id: &ContainerId) -> Option<i32> {
        self.daemon_of(container_id).and_then(|_| docker::first_process(&self.directory(container_id)))
    }

    /// Returns the processes of a Docker container, which are outside the cgroups of its executor.
    pub(super) fn docker_processes(&self, container_id: &ContainerId) -> Vec<i32> {
        let mut all = Vec::from_iter(self.docker_pid(container_id));
        let mut next = 0;
        while let Some(pid) = all.get(next) {
            all.extend(linux::procfs::children(*pid));
            next += 1;
        }
        all
    }

    /// Replaces the usage of an executor by that of its Docker container, if it has one.
    pub(super) fn usage(&self, container_id: &ContainerId, usage: &mut Usage) {
        let Some(own) = usage::of_processes(self.docker_processes(container_id)) else { return };
        let Usage { cpus_limit, mem_limit_bytes, disk_used_bytes, disk_limit_bytes, gpus, .. } =
            std::mem::take(usage);
        *usage = Usage { cpus_limit, mem_limit_bytes, disk_used_bytes, disk_limit_bytes, gpus, ..own };
    }

    /// Changes the limits of a Docker container. Waits until the proxy has started the container.
    pub(super) async fn update(
        &self,
        container_id: &ContainerId,
        resources: &Resources,
        proxy_runs: impl Fn() -> bool,
    ) -> Result<(), String> {
        let Some(daemon) = self.daemon_of(container_id) else { return Ok(()) };
        while self.docker_pid(container_id).is_none() {
            if !proxy_runs() {
                return Ok(());
            }
            tokio::time::sleep(release::FIRST_RETRY).await;
        }
        let limits =
            docker::description::limits(resources, Default::default(), &self.config.settings.cgroups);
        let directory = self.directory(container_id);
        let container_id = container_id.clone();
        on_thread(move || {
            let host_id = recorded_host_id(&directory, &container_id)?;
            daemon.update(&host_id, &limits).during("cannot update the Docker container")
        })
        .await
    }

    /// Connects to the executor of a recovered container, if it waits for that.
    pub(super) async fn reconnect(&self, container_id: &ContainerId) -> Option<UnixStream> {
        self.containers().get(container_id)?;
        let directory = self.directory(container_id);
        let connect = |path: String| {
            Path::new(&path)
                .exists()
                .then(|| super::http::connect_unix(Path::new(&path), release::FIRST_RETRY))
                .transpose()
        };
        let connected = on_thread(move || {
            with_executor_socket(&directory, connect).during("cannot connect to an executor")
        })
        .await;
        connected.inspect_err(|error| tracing::warn!(%container_id, "{error}")).ok()?
    }
}
