//! The job file, which describes a service, a batch job or a scheduled job.
//!
//! A [`JobFile`] is what users write. [`JobFile::to_spec`] converts it into a [`JobSpec`], in which each kind of job has
//! its own type. `docs/internals/checklists.md` lists the steps for a new field.
//!
//! ```
//! use api::job_file::JobSpec;
//!
//! let spec = JobSpec::parse("name = 'sim'\ntype = 'batch'\ncommand = './sim.sh'\narray = '0-499%20'")?;
//! assert_eq!(spec.size(), 500);
//! # Ok::<(), api::job_file::JobFileError>(())
//! ```

mod autoscale;
mod balancing;
mod calendar;
mod constraint;
mod convert;
pub(crate) mod diagnose;
mod effects;
mod error;
mod fields;
mod file_pattern;
mod files;
mod gpus;
mod habits;
mod id;
mod lifecycle;
pub mod limits;
mod mesos_agents;
mod mounts;
pub(crate) mod nesting;
pub(crate) mod outline;
pub(crate) mod parse;
mod policies;
mod private;
mod project;
mod queue;
mod reach;
mod restrictions;
mod route;
mod runtime;
mod session;
mod shape;
mod sparse;
mod spec;
mod steps;
mod team;
#[cfg(test)]
mod tests;
mod validate;
mod values;
mod words;
mod workplace;
mod write;
mod written;

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::notation::{ByteSize, Span};
use protocol::upload::ChunkHash;
use protocol::{JobClass, Resource, Resources, Role, Scalar};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::actors::{PORT_NAME, SERVICE_PORT_NAME, WORKER_PORT_NAME};

pub use autoscale::AutoscaleSpec;
pub use balancing::PortBalancing;
pub use calendar::{Cron, Interval, Zone, format_time, parse_time};
pub use constraint::{Constraint, Pattern, Rule, read_constraints};
pub use error::{FilePlace, FileProblem, JobFileError, SpecError, ValueError};
pub use fields::{BatchSpec, JobFile, LifecycleSpec, PlacementSpec, RetryPolicy, ServiceSpec, TaskTemplate};
pub use file_pattern::{FilePattern, PatternField, PatternValues};
pub use files::{ChangeReaction, JobFileEntry};
pub use gpus::{GpuCount, GpuFilter, GpuRequest, GpuType};
pub use id::JobId;
pub use lifecycle::{BeforeUpdate, RestartCondition};
pub use mounts::volume_word;
pub use policies::{CheckSpec, ImageCheckSetting, Missed, Overlap, RestartPolicy, Schedule, UpdatePolicy};
pub use private::{can_be_private, private_variable};
pub use queue::{ALL_AGENTS, FEATURES_ATTRIBUTE, PARTITION_ATTRIBUTE, QueueOptions};
pub(crate) use reach::number_container_ports;
pub use reach::{ALL_TEAMS, DEFAULT_SEGMENT, DiscoverySpec, NetworkAccess, VipHost, VipLabel};
pub use route::{AcmeSpec, CertificateSource, IngressSpec, RouteSpec, canonical_host};
pub use runtime::{RuntimeSpec, UlimitBounds, ulimit_type};
pub use session::SessionSpec;
pub use sparse::{SharedDefault, Sparse};
pub use spec::{Gang, JobSpec, Scale, Workload};
pub use steps::StepsSpec;
pub use values::{Array, Dependency, DependencyScope, Portion, Progression};
pub use words::{WordCondition, attribute_words};
pub use workplace::{PRIVATE_SCRIPT, StreamFiles, Workplace};
pub use write::TEMPLATE_NAME;
pub(crate) use write::escape_c1_controls;
pub use written::{Notation, Written};

/// The JSON schema of job files.
pub const SCHEMA: &str = include_str!("../../../../docs/job.schema.json");
/// The role for persistent volumes in the team `default`, because nothing can be reserved for `*`.
const VOLUME_ROLE: &str = "jobs";
/// Default time between SIGTERM and SIGKILL for batch tasks. Source: Slurm.
const BATCH_KILL_GRACE: Duration = Duration::from_secs(30);
/// Default time between SIGTERM and SIGKILL for services without data. Source: Mesos.
const SERVICE_KILL_GRACE: Duration = Duration::from_secs(3);
/// Default time between SIGTERM and SIGKILL for services that may have to save their data. Source: Kubernetes.
const STATEFUL_KILL_GRACE: Duration = Duration::from_secs(30);

/// Omits an unused field from the stored form of a job.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The type of a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum JobKind {
    /// Runs until it is stopped.
    Service,
    /// Runs to completion.
    #[default]
    Batch,
    /// Starts batch runs on a schedule.
    Scheduled,
}

impl std::fmt::Display for JobKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

/// A shell command, or a program with its arguments.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "expected a shell command, or a list with a program and its arguments")]
pub enum CommandLine {
    /// A command line to run with /bin/sh.
    Shell(String),
    /// A program and its arguments.
    Words(Vec<String>),
}

/// The resources that a task requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct TaskSize {
    /// Number of CPUs, such as 0.5. A batch job with GPUs that leaves this out gets a part of the agent for each GPU.
    pub cpus: Written<Scalar>,
    /// Memory, such as "2GB". A plain number means megabytes. A batch job that leaves this out gets a part of the
    /// agent for each GPU, or for each CPU if it has steps or a shared or uploaded workplace.
    pub mem: Written<ByteSize>,
    /// Disk space for the sandbox.
    pub disk: Written<ByteSize>,
    /// Number of GPUs, or a part of one GPU, such as 0.25.
    #[cfg_attr(test, schemars(with = "f64"))]
    pub gpus: GpuCount,
    /// The model of the GPUs, such as "a100", or "a100|h100" for either. Default: any model.
    #[serde(skip_serializing_if = "is_default")]
    pub gpu_type: Option<Box<Written<GpuType>>>,
    /// The minimum memory of each GPU, or of the requested part of a GPU, such as "40GB".
    #[serde(skip_serializing_if = "is_default")]
    pub gpu_mem: Option<Box<Written<ByteSize>>>,
    /// Custom resources to request. Maps each resource name to an amount.
    pub custom: BTreeMap<String, Written<Scalar>>,
}

impl Default for TaskSize {
    fn default() -> Self {
        Self {
            cpus: Written::of("0.1"),
            mem: Written::of("128"),
            disk: Written::of("0"),
            gpus: GpuCount::default(),
            gpu_type: None,
            gpu_mem: None,
            custom: BTreeMap::new(),
        }
    }
}

impl TaskSize {
    /// Returns the size as unreserved resources.
    pub fn resources(&self) -> Resources {
        let gpus = self.gpus.amount();
        let standard =
            [("cpus", *self.cpus), ("mem", self.mem.amount()), ("disk", self.disk.amount()), ("gpus", gpus)];
        let custom = self.custom.iter().map(|(name, amount)| (name.as_str(), **amount));
        standard.into_iter().chain(custom).map(|(name, amount)| Resource::scalar(name, amount)).collect()
    }
}

/// Hard limits on a container's usage. Each limit must be at least as large as the amount that you request in
/// `resources`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct TaskLimits {
    /// CPU limit. The container is throttled if it tries to use more.
    pub cpus: Option<Written<Scalar>>,
    /// Memory limit. The container is killed if it exceeds this.
    pub mem: Option<Written<ByteSize>>,
}

crate::share_defaults!(TaskLimits);

impl TaskLimits {
    /// Reports whether neither limit is set.
    pub fn is_empty(&self) -> bool {
        is_default(self)
    }
}

/// Settings for containers that the Docker daemon runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct DockerSpec {
    /// Run a privileged container.
    pub privileged: bool,
    /// Options for 'docker run', each written as "name=value".
    pub parameters: Vec<String>,
}

/// A file to download into the task's sandbox before the task starts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct FetchSpec {
    /// Required. A URL, or a path on the agent.
    pub uri: String,
    /// Make the file executable.
    pub executable: bool,
    /// Unpack the file if it is an archive. Default: true.
    pub extract: Option<bool>,
    /// Use the agent's cache.
    pub cache: bool,
    /// Name of the file in the sandbox.
    pub output_file: Option<String>,
}

/// A port allocated to a task.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct PortSpec {
    /// The port's name, used in checks, environment variables and SRV records.
    pub name: Option<String>,
    /// A fixed port on the agent. Default: any available port.
    pub host_port: Option<u16>,
    /// The port inside the container, unless the job is in the host's network. Default: the number in $PORT.
    pub container_port: Option<u16>,
    /// The port to publish. Every agent serves it, or only load balancers if the service is outside of the network
    /// "cluster". Default: a free port from 10000 to 20000, for load balancers only.
    pub service_port: Option<u16>,
    /// In the network "cluster": serve the `service_port` only on 127.0.0.1 of each agent.
    #[serde(skip_serializing_if = "is_default")]
    pub loopback: bool,
    /// In the network "cluster": also take any free port of the agent, as all ports in other networks do.
    #[serde(skip_serializing_if = "is_default")]
    pub on_host: bool,
    /// Services: the host names and paths under which the ingress serves this port over HTTPS.
    #[serde(skip_serializing_if = "is_default")]
    pub route: Option<Box<RouteSpec>>,
    /// "tcp" (the default), "udp" or "udp,tcp".
    pub protocol: Option<String>,
    /// Labels for service discovery.
    pub labels: BTreeMap<String, String>,
}

impl PortSpec {
    fn is_for_workers(&self) -> bool {
        self.name.as_deref() == Some(WORKER_PORT_NAME)
    }

    /// Reports whether the port accepts TCP.
    pub fn has_tcp(&self) -> bool {
        self.protocols().any(|protocol| protocol == "tcp")
    }

    /// Returns the names of the port's protocols.
    pub fn protocols(&self) -> impl Iterator<Item = &str> {
        self.protocol.as_deref().unwrap_or("tcp").split(',')
    }
}

/// A volume to mount. Its source is one of `name`, `size`, `local`, `from`, `host_path`, `secret`, `shared`,
/// `scratch` and `tmpfs`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct VolumeSpec {
    /// Required. The mount point in the container. Relative paths are resolved against the sandbox.
    pub path: String,
    /// Create a persistent volume of this size. Without a `profile`, the instance or run is then always placed on
    /// the agent that holds its data. With `name` or `tmpfs`, this is the size of that volume instead.
    pub size: Option<Written<ByteSize>>,
    /// Create the volume as a network disk that follows its instance to other agents. The operator defines the
    /// available profiles with `--disk_profiles`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub profile: Option<String>,
    /// Batch jobs: mount a persistent volume from another job in the same team, even while that job is
    /// running. The task runs on the agent that holds the volume.
    #[serde(skip_serializing_if = "is_default")]
    pub from: Option<VolumeLender>,
    /// Mount this path from the agent's host.
    pub host_path: Option<String>,
    /// Mount this secret as a file.
    pub secret: Option<String>,
    /// Name of a scratch directory shared between a task and its sidecars.
    pub shared: Option<String>,
    /// Mount an in-memory directory.
    pub tmpfs: bool,
    /// Mount the volume read-only.
    pub read_only: bool,
    /// Mount the persistent volume with this name, which all jobs of the application or group share. It is created
    /// on first use, and outlives its jobs. Write "/GROUP/NAME" for a volume of another group in your team.
    #[serde(skip_serializing_if = "is_default")]
    pub name: Option<String>,
    /// Mount only this directory of the named volume.
    #[serde(skip_serializing_if = "is_default")]
    pub subpath: Option<String>,
    /// Let several tasks write to the named volume at once: those of this job, and those of other jobs. Without
    /// this, a second writer is refused, because two servers can damage the files of a database.
    #[serde(skip_serializing_if = "is_default")]
    pub multi_writer: bool,
    /// Upload this file or directory, relative to the job file, and mount a copy of it. With `name`, the directory
    /// is the first content of that volume, and a file is stored at its `subpath`.
    #[serde(skip_serializing_if = "is_default")]
    pub local: Option<String>,
    /// The hash of the uploaded `local` files. The command line sets it; remove it to upload them again.
    #[serde(skip_serializing_if = "is_default")]
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub upload: Option<Box<ChunkHash>>,
    /// With `name` and `local`: delete the files of earlier uploads that `local` no longer has, unless a task has
    /// changed them. Use this for source code.
    #[serde(skip_serializing_if = "is_default")]
    pub prune: bool,
    /// Mount a directory on the disk that lasts as long as the task.
    #[serde(skip_serializing_if = "is_default")]
    pub scratch: bool,
    /// Do not fill an empty named volume or scratch directory with the image's files at `path`.
    #[serde(skip_serializing_if = "is_default")]
    pub no_copy: bool,
    /// Back this persistent volume up regularly, to the place where the backups of the cluster go.
    #[serde(skip_serializing_if = "is_default")]
    pub backup: Option<Box<BackupSpec>>,
}

/// The schedule of the backups of a volume.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct BackupSpec {
    /// Required. The time between two backups, such as "6h".
    pub every: Written<Span>,
    /// A shell command that runs in the task's container before the files are copied, for example to save a snapshot.
    #[serde(default, skip_serializing_if = "is_default")]
    pub command: Option<String>,
    /// A shell command in the task's container that writes a consistent copy of the volume to its standard output, as a
    /// tar archive. That archive is stored instead of the files.
    #[serde(default, skip_serializing_if = "is_default")]
    pub archive: Option<String>,
}

/// The fields of a volume that is a network disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpec<'a> {
    /// The mount point in the container.
    pub path: &'a str,
    /// The name of the operator's profile.
    pub profile: &'a str,
    /// The requested size.
    pub size_bytes: u64,
}

/// A persistent volume that belongs to another job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct VolumeLender {
    /// Required. The name of the job, without a team.
    pub job: String,
    /// Index of the job instance that owns the volume.
    pub instance: u32,
    /// The volume's mount point in the other job. Needed only if that job has several volumes.
    pub path: Option<String>,
}

/// An additional container that runs alongside a task. Fields that a job also has, such as `command`, work
/// the same way here.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Sidecar {
    /// Required. The sidecar's name. Its task ID is the main task's ID followed by '+' and this name.
    pub name: String,
    /// Run to completion before the other containers start.
    pub init: bool,
    /// Batch jobs: let this container run to completion. By default, a sidecar is stopped when the job's main
    /// container exits.
    #[serde(skip_serializing_if = "is_default")]
    pub main: bool,
    /// Let the other containers continue if this one fails.
    #[serde(skip_serializing_if = "is_default")]
    pub may_fail: bool,
    /// A shell command, or a program and its arguments as a list. Default: the image's command.
    pub command: Option<CommandLine>,
    /// A container image. Without one, the container uses the agent's file system.
    pub image: Option<String>,
    /// User to run this container as. The default is the same as for the main container.
    #[serde(skip_serializing_if = "is_default")]
    pub user: Option<String>,
    /// Run the command in a terminal that you can connect to with 'meseta task attach'.
    #[serde(skip_serializing_if = "is_default")]
    pub tty: bool,
    /// Resources to allocate to this container.
    pub resources: TaskSize,
    /// Hard CPU and memory limits. The container may exceed its `resources` up to these limits.
    #[serde(skip_serializing_if = "is_default")]
    pub limits: TaskLimits,
    /// Environment variables to set.
    pub env: BTreeMap<String, String>,
    /// Secrets to expose as environment variables. Maps each variable name to a secret name.
    pub secrets: BTreeMap<String, String>,
    /// Files to download into the sandbox of this container.
    pub fetch: Vec<FetchSpec>,
    /// Volumes to mount in this container.
    pub volumes: Vec<VolumeSpec>,
    /// Health check. The container is killed if this check fails repeatedly.
    pub health: Option<Box<CheckSpec>>,
    /// A check that must pass once before the containers count as running.
    #[serde(skip_serializing_if = "is_default")]
    pub ready: Option<Box<CheckSpec>>,
}

impl TaskTemplate {
    /// Reports whether the tasks have the port of a pool of actors or of workers. A pool also has a lease.
    pub fn has_pool_port(&self) -> bool {
        self.has_worker_port() || self.ports.iter().any(|port| port.name.as_deref() == Some(PORT_NAME))
    }

    /// Reports whether the tasks have the port of an actor service.
    pub fn serves_actors(&self) -> bool {
        self.ports.iter().any(|port| port.name.as_deref() == Some(SERVICE_PORT_NAME))
    }

    /// Reports whether the tasks have the port of a pool of workers.
    pub fn has_worker_port(&self) -> bool {
        self.ports.iter().any(PortSpec::is_for_workers)
    }

    /// Returns the images of the main container and of the sidecars.
    pub fn images(&self) -> impl Iterator<Item = &str> {
        self.image.iter().chain(self.sidecars.iter().flat_map(|sidecar| &sidecar.image)).map(String::as_str)
    }

    /// Returns the images whose tags can move.
    pub fn tagged_images(&self) -> impl Iterator<Item = &str> {
        self.images().filter(|name| protocol::container::has_movable_tag(name))
    }

    /// Returns the persistent volumes on agents with their sizes.
    pub fn persistent_volumes(&self) -> impl Iterator<Item = (&VolumeSpec, Scalar)> {
        let local = self.volumes.iter().filter(|volume| volume.is_per_instance() && volume.profile.is_none());
        local.filter_map(|volume| Some((volume, volume.size.as_ref()?.amount())))
    }

    /// Returns the volume that is a network disk.
    pub fn disk(&self) -> Option<DiskSpec<'_>> {
        self.volumes.iter().find_map(|volume| {
            let profile = volume.profile.as_deref()?;
            Some(DiskSpec { path: &volume.path, profile, size_bytes: volume.size.as_ref()?.bytes() })
        })
    }

    /// Reports whether each instance has data of its own, on its agent or on a network disk.
    pub fn is_stateful(&self) -> bool {
        self.has_data() || self.disk().is_some()
    }

    /// Reports whether the job has persistent volumes on agents.
    pub fn has_data(&self) -> bool {
        self.persistent_volumes().next().is_some()
    }

    /// Returns the volumes that belong to another job.
    pub fn borrowed_volumes(&self) -> impl Iterator<Item = (&VolumeSpec, &VolumeLender)> {
        self.volumes.iter().filter_map(|volume| Some((volume, volume.from.as_ref()?)))
    }

    /// Reports whether own, named or borrowed volumes bind the job's tasks to agents.
    pub fn is_bound(&self) -> bool {
        self.has_data() || self.has_named_volumes() || self.borrowed_volumes().next().is_some()
    }

    /// Returns the port that a check connects to, given the ports that the task listens on.
    pub fn port_of(&self, check: &CheckSpec, ports: &[u16]) -> Option<u16> {
        let Some(wanted) = check.port.as_deref() else { return ports.first().copied() };
        match self.ports.iter().position(|port| port.name.as_ref() == Some(wanted)) {
            Some(position) => ports.get(position).copied(),
            None => wanted.parse().ok(),
        }
    }
}

impl JobSpec {
    /// Returns the class of the job in the queue.
    pub fn class(&self) -> JobClass {
        self.placement.class.unwrap_or(if self.kind() == JobKind::Service {
            JobClass::Service
        } else {
            JobClass::Normal
        })
    }

    /// Returns the time after which a task is killed.
    pub fn time_limit(&self) -> Option<Duration> {
        self.written_time_limit().map(|limit| limit.0)
    }

    /// Returns [`Self::time_limit`] as the job file has it.
    pub fn written_time_limit(&self) -> Option<&Written<Span>> {
        match &self.workload {
            Workload::Service(service) => service.time_limit.as_ref(),
            Workload::Batch(batch) | Workload::Scheduled { run: batch, .. } => batch.time_limit.as_ref(),
        }
    }

    /// Returns the time between SIGTERM and SIGKILL.
    pub fn kill_grace(&self) -> Duration {
        let default = if self.kind() != JobKind::Service {
            BATCH_KILL_GRACE
        } else if self.task.writes_data() {
            STATEFUL_KILL_GRACE
        } else {
            SERVICE_KILL_GRACE
        };
        self.task.kill_grace.as_ref().map_or(default, |grace| grace.0)
    }

    /// Returns the number of instances, array tasks or nodes.
    /// For a service that scales by its load, this is the upper bound.
    pub fn size(&self) -> u32 {
        match self.service().map(|service| &service.scale) {
            Some(Scale::Fixed(instances)) => instances.unwrap_or(1),
            Some(Scale::Auto(rules)) => rules.max,
            Some(Scale::EveryAgent) => 1,
            None => self.elements().saturating_mul(self.members()),
        }
    }

    /// Returns the index that users see for the task at a position.
    pub fn index(&self, position: u32) -> u32 {
        self.array().map_or(position, |array| array.index(self.element(position)))
    }

    /// Returns the role of the job's tasks.
    pub fn role(&self) -> Role {
        self.placement
            .role
            .as_deref()
            .or(self.task.is_bound().then_some(VOLUME_ROLE))
            .map(Role::from)
            .unwrap_or_default()
    }

    /// Returns the job whose volumes this job mounts.
    pub fn lender(&self) -> Option<JobId> {
        let (_, from) = self.task.borrowed_volumes().next()?;
        Some(JobId::from(from.job.as_str()).in_team(&self.name.team()))
    }

    /// Reports whether a task must have ended before its replacement starts.
    pub fn is_exclusive(&self) -> bool {
        self.lifecycle.single || self.task.is_stateful() || self.serves_named_volume()
    }

    /// Returns the job without the fields that can change while its tasks continue.
    pub fn task_fields(&self) -> Self {
        let mut spec = self.clone();
        spec.notify = Sparse::default();
        spec.placement = PlacementSpec { priority: 0, class: None, prefer: Vec::new(), ..spec.placement };
        if spec.placement.queue.qos.is_some() {
            spec.placement.queue.qos = None;
        }
        spec.lifecycle = LifecycleSpec {
            after: Vec::new(),
            restart: Sparse::default(),
            replace_after: None,
            ..spec.lifecycle
        };
        match &mut spec.workload {
            Workload::Service(service) => service.clear_live_fields(),
            Workload::Batch(batch) | Workload::Scheduled { run: batch, .. } => batch.clear_live_fields(),
        }
        for (index, port) in spec.task.ports.iter_mut().enumerate() {
            // In the network of the cluster, a routed port takes a port of its host if the agent has no root.
            let is_mapped = self.task.joins_cluster_network() && self.task.is_routed(index);
            port.route = is_mapped.then(Box::default);
            // Labels take a port of the host and a route does not, so a change between them needs new tasks.
            port.on_host |= is_mapped && self.task.needs_host_port(index);
            port.service_port = None;
            port.loopback = false;
        }
        for volume in &mut spec.task.volumes {
            volume.backup = None;
            volume.multi_writer = false;
        }
        if self.rewrites_files() {
            for file in spec.task.files.iter_mut() {
                file.content = None;
                file.variables.clear();
            }
        }
        spec.task.labels.retain(|name, _| !name.starts_with("HAPROXY_"));
        spec
    }
}

impl JobFile {
    /// Returns the type of a valid job.
    pub fn kind(&self) -> JobKind {
        self.kind.unwrap_or_default()
    }
}
