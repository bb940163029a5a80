//! The provisioner, and the resources that it holds for each container.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use libactor::Counter;
use libactor::sync::lock;
use protocol::wire::v1::NetworkInfo;
use protocol::{ContainerId, Resources};

use super::docker;
use super::docker::daemon::{DockerDaemon, first_process};
use super::id_ranges::IdRanges;
use super::image::store::catalog::{ImageLease, StoredImage};
use super::image::store::handle::ImageStore;
use super::image::top_layer::TopLayers;
use super::network::container::ContainerNetwork;
use super::network::request::replaces_host;
use super::network::slirp::Slirp;
use super::plugins::VolumePlugins;
use super::settings::{ProvisionerConfig, ProvisionerSettings};
use crate::host::context::{During, StepError};
use crate::host::files::{self, with_executor_socket};
use crate::host::namespace::create_empty_mounts;
use crate::host::owner::Owner;
use crate::host::threads::on_thread;
use crate::host::{os, rootless, usage};
use crate::launch::seccomp;
use crate::plan::layout::directories;
use crate::plan::{ContainerSpec, Overlay, Usage, UserNamespace};

/// File with the daemon of a Docker container.
pub(super) const DOCKER_FILE: &str = "docker.json";

/// File that exists if a container has a network disk.
pub(super) const DISK_FILE: &str = "disk.json";

/// File with the [host ID](Provisioner::host_id) of a container, if that differs from its ID.
pub(super) const HOST_ID_FILE: &str = "host-id.json";

/// Framework ID in the specification of a standalone container, and of the containers in it.
pub(crate) const STANDALONE_FRAMEWORK: &str = "standalone";

/// A container that has a directory.
#[derive(Default)]
pub(super) struct Holdings {
    pub(super) images: Vec<ImageLease>,
    /// See [`Provision::is_local`]. Unknown, and so false, after a restart of the agent.
    pub(super) is_local: bool,
    /// Whether a scheduler detaches a disk of the container as soon as its end is reported.
    pub(super) has_disk: bool,
    pub(super) networks: Vec<NetworkInfo>,
    /// Connects the container's network if the agent is not root.
    pub(super) slirp: Option<Slirp>,
    pub(super) docker: Option<DockerDaemon>,
}

/// The way in which the users of images get IDs of the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IdMapping {
    /// Images have no user namespaces.
    Off,
    /// The kernel or the file system cannot map the owners of layers, so each team has its own copies.
    CopiedLayers,
    /// All teams share the layers, through ID-mapped mounts.
    SharedLayers,
    /// The agent itself is in a user namespace, whose IDs the images use unchanged.
    Rootless,
}

pub(crate) struct Provisioner {
    pub(super) config: ProvisionerConfig,
    pub(super) owner: Owner,
    pub(crate) store: ImageStore,
    pub(super) daemon: Option<DockerDaemon>,
    pub(super) plugins: VolumePlugins,
    /// Known once an image has needed it.
    pub(super) id_mapping: OnceLock<IdMapping>,
    pub(super) id_ranges: Mutex<IdRanges>,
    /// A mount namespace without the mounts of the host, once an image has needed it. `None` if it cannot be created.
    pub(super) empty_mounts: OnceLock<Option<File>>,
    pub(super) top_layers: TopLayers,
    /// Counts the failed attempts to release a container.
    pub(crate) release_errors: Counter,
    pub(super) containers: Mutex<BTreeMap<ContainerId, Holdings>>,
    /// The generation of nftables at which these containers had all their mapped ports.
    pub(super) checked_ports: Mutex<Option<(u32, Vec<ContainerId>)>>,
}

/// Returns the [host ID](Provisioner::host_id) with which a container was launched. May block.
pub(super) fn recorded_host_id(
    directory: &Path,
    container_id: &ContainerId,
) -> Result<ContainerId, StepError> {
    let recorded = files::read_optional(&directory.join(HOST_ID_FILE)).during("cannot read its record")?;
    Ok(recorded.unwrap_or_else(|| container_id.clone()))
}

/// Returns a path of an open file that is valid while this process runs. Only root of the host can rely on it.
fn path_for_launcher(file: &File) -> PathBuf {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()).into()
}

/// Returns whether the operator has turned user namespaces off. The kernel reports the same error if they are used up.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn allows_no_user_namespaces() -> bool {
    std::fs::read_to_string("/proc/sys/user/max_user_namespaces").is_ok_and(|limit| limit.trim() == "0")
}

impl Provisioner {
    #[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
    pub(crate) fn new(
        config: ProvisionerConfig,
        owner: Owner,
        store: ImageStore,
    ) -> Result<Arc<Self>, StepError> {
        let ProvisionerConfig { settings, work_dir, .. } = &config;
        let provisioner = Self {
            store,
            daemon: settings.docker.as_ref().map(|docker| DockerDaemon::new(docker, owner)),
            plugins: VolumePlugins::new(settings.csi_config_dir.clone(), work_dir),
            id_mapping: OnceLock::new(),
            id_ranges: Mutex::new(IdRanges::new(work_dir, settings.first_id)),
            empty_mounts: OnceLock::new(),
            top_layers: TopLayers::new("/etc"),
            release_errors: Counter::default(),
            containers: Mutex::default(),
            checked_ports: Mutex::default(),
            config,
            owner,
        };
        let settings = provisioner.settings();
        if (settings.networks.limits_bandwidth()
            || settings.networks.replaces_host
            || settings.networks.bridge_prefix.is_some())
            && (rootless::is_active() || !os::is_root())
        {
            return Err(io::Error::other("the agent is not root"))
                .during("cannot use limits of bandwidth, network/port_mapping or --bridge_subnet6");
        }
        if settings.user_namespaces == Some(true) {
            provisioner.id_mapping()?;
        }
        if let Some(name) = &settings.seccomp_profile {
            const INVALID: &str = "invalid --seccomp_profile_name";
            let path = provisioner.profile_path(name).during(INVALID)?;
            let json = std::fs::read(&path).during(path.display()).during(INVALID)?;
            seccomp::compile(&json, &|_| false).during(INVALID)?;
        }
        Ok(Arc::new(provisioner))
    }

    pub(super) fn settings(&self) -> &ProvisionerSettings {
        &self.config.settings
    }

    pub(super) fn containers(&self) -> MutexGuard<'_, BTreeMap<ContainerId, Holdings>> {
        lock(&self.containers)
    }

    pub(super) fn directory(&self, container_id: &ContainerId) -> PathBuf {
        let [directory, _] = directories(&self.config.work_dir, container_id);
        directory
    }

    /// Returns the ID by which Docker, plugins and firewall rules know a container. It is unique on the host: the agent's own IDs
    /// are random, but clients may give the same ID to standalone containers of several agents.
    pub(super) fn host_id(&self, spec: &ContainerSpec) -> ContainerId {
        if spec.framework_id.as_str() == STANDALONE_FRAMEWORK {
            format!("{}-{}", spec.container_id, self.owner).into()
        } else {
            spec.container_id.clone()
        }
    }

    /// Returns the images of a container, with only the fields that a restarted agent needs to protect them.
    pub(crate) fn images(&self, container_id: &ContainerId) -> Vec<StoredImage> {
        let containers = self.containers();
        let leases = containers.get(container_id).into_iter().flat_map(|held| &held.images);
        leases.map(|lease| lease.image.without_defaults()).collect()
    }

    /// Returns what the flags and this host allow. May block.
    pub(super) fn id_mapping(&self) -> Result<IdMapping, StepError> {
        let ProvisionerSettings { user_namespaces, first_id, .. } = *self.settings();
        if rootless::is_active() {
            return Ok(IdMapping::Rootless);
        }
        if user_namespaces == Some(false) {
            return Ok(IdMapping::Off);
        }
        if let Some(known) = self.id_mapping.get() {
            return Ok(*known);
        }
        // A passing failure, such as a lack of memory, must not turn the protection off.
        let is_unsupported = |error: &io::Error| match error.raw_os_error() {
            Some(nix::libc::EPERM | nix::libc::EINVAL) => true,
            Some(nix::libc::ENOSPC) => allows_no_user_namespaces(),
            _ => false,
        };
        let mapping = match (UserNamespace::New { first_id }).open() {
            Ok(namespace) if Overlay::can_map_layers(&self.store.path("layers"), &namespace) => {
                IdMapping::SharedLayers
            }
            Ok(_) => IdMapping::CopiedLayers,
            Err(error) if user_namespaces.is_none() && is_unsupported(&error) => {
                tracing::warn!(%error, "cannot create user namespaces; root in an image is root on this host");
                IdMapping::Off
            }
            Err(error) => return Err(error).during("cannot create a user namespace (--user_namespaces)"),
        };
        Ok(*self.id_mapping.get_or_init(|| mapping))
    }

    /// Returns a path of an empty mount namespace, from which containers can start faster than from a copy of the host's. May block.
    pub(super) fn empty_mounts(&self) -> Option<PathBuf> {
        let create = || {
            create_empty_mounts(&self.config.work_dir)
                .inspect_err(|error| tracing::warn!(%error, "cannot create an empty mount namespace; images start more slowly"))
                .ok()
        };
        let namespace = self.empty_mounts.get_or_init(create);
        namespace.as_ref().map(path_for_launcher)
    }

    /// Returns the networks of a container with their addresses. Empty if clients use the address of the host.
    pub(crate) fn networks(&self, container_id: &ContainerId) -> Vec<NetworkInfo> {
        let containers = self.containers();
        let all = containers.get(container_id).into_iter().flat_map(|held| &held.networks);
        all.filter(|network| !replaces_host(network)).cloned().collect()
    }

    /// Adapts the bandwidth and the mapped ports of a container to its resources, if they depend on those. May block.
    pub(crate) fn update_networks(
        &self,
        container_id: &ContainerId,
        resources: &Resources,
    ) -> Result<(), StepError> {
        let settings = &self.settings().networks;
        let is_scaled = settings.egress.iter().chain(&settings.ingress).any(|limit| limit.per_cpu > 0);
        let is_affected = |held: &Holdings| held.networks.iter().any(|one| is_scaled || replaces_host(one));
        if rootless::is_active() || !self.containers().get(container_id).is_some_and(is_affected) {
            return Ok(());
        }
        let directory = &self.directory(container_id);
        let host_id = &recorded_host_id(directory, container_id)?;
        ContainerNetwork { container_id: host_id, directory }.apply_resources(settings, resources)
    }

    fn daemon_of(&self, container_id: &ContainerId) -> Option<DockerDaemon> {
        self.containers().get(container_id)?.docker.clone()
    }

    pub(crate) fn is_in_docker(&self, container_id: &ContainerId) -> bool {
        self.daemon_of(container_id).is_some()
    }

    /// Returns whether a container has a record of a Docker daemon, even an unreadable one. Works before the recovery.
    /// May block.
    pub(crate) fn is_recorded_in_docker(&self, container_id: &ContainerId) -> bool {
        !matches!(
            files::read_optional::<DockerDaemon>(&self.directory(container_id).join(DOCKER_FILE)),
            Ok(None)
        )
    }

    /// Returns the first process of a running Docker container.
    pub(crate) fn docker_pid(&self, container_id: &ContainerId) -> Option<i32> {
        self.daemon_of(container_id).and_then(|_| first_process(&self.directory(container_id)))
    }

    /// Returns the processes of a Docker container, which are outside the cgroups of its executor.
    pub(crate) fn docker_processes(&self, container_id: &ContainerId) -> Vec<i32> {
        let mut all = Vec::from_iter(self.docker_pid(container_id));
        let mut next = 0;
        while let Some(pid) = all.get(next) {
            all.extend(linux::procfs::children(*pid));
            next += 1;
        }
        all
    }

    /// Adds the limits of bandwidth. Replaces the usage of an executor by that of its Docker container, if it has one.
    pub(crate) fn usage(&self, container_id: &ContainerId, usage: &mut Usage) {
        if self.settings().networks.limits_bandwidth() {
            let network = ContainerNetwork { container_id, directory: &self.directory(container_id) };
            usage.bandwidth = network.rates().unwrap_or_default();
        }
        let Some(own) = usage::of_processes(self.docker_processes(container_id)) else { return };
        let Usage { cpus_limit, mem_limit_bytes, disk_used_bytes, disk_limit_bytes, volumes, gpus, .. } =
            std::mem::take(usage);
        *usage =
            Usage { cpus_limit, mem_limit_bytes, disk_used_bytes, disk_limit_bytes, volumes, gpus, ..own };
    }

    /// Changes the limits of a Docker container. Waits until the proxy has started the container.
    pub(crate) async fn update(
        &self,
        container_id: &ContainerId,
        resources: &Resources,
        proxy_runs: impl Fn() -> bool,
    ) -> Result<(), StepError> {
        let Some(daemon) = self.daemon_of(container_id) else { return Ok(()) };
        while self.docker_pid(container_id).is_none() {
            if !proxy_runs() {
                return Ok(());
            }
            tokio::time::sleep(FIRST_RETRY).await;
        }
        let limits =
            docker::description::limits(resources, Default::default(), &self.config.isolation.cgroups);
        let directory = self.directory(container_id);
        let container_id = container_id.clone();
        on_thread(move || {
            let host_id = recorded_host_id(&directory, &container_id)?;
            daemon.update(&host_id, &limits).during("cannot update the Docker container")
        })
        .await
    }

    /// Connects to the executor of a recovered container, if it waits for that.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub(crate) async fn reconnect(&self, container_id: &ContainerId) -> Option<UnixStream> {
        self.containers().get(container_id)?;
        let directory = self.directory(container_id);
        let connect = |path: String| {
            Path::new(&path)
                .exists()
                .then(|| crate::downloads::http::connect_unix(Path::new(&path), FIRST_RETRY))
                .transpose()
        };
        let connected = on_thread(move || {
            with_executor_socket(&directory, connect).during("cannot connect to an executor")
        })
        .await;
        connected.inspect_err(|error| tracing::warn!(%container_id, "{error}")).ok()?
    }
}

/// Pause after a failed release. Doubled each time. Not in Mesos.
pub(crate) const FIRST_RETRY: Duration = Duration::from_millis(250);
