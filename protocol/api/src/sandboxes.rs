//! Files, output and resource usage of tasks, which the master reads from their agents.

use protocol::archive::FilePosition;
use protocol::{AgentId, ExecutorId, FrameworkId, TaskId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::{ApiError, ErrorCode};

/// `GET` with a [`SandboxQuery`] and the parameters of a [`protocol::output::OutputRequest`] returns an
/// encoded [`protocol::output::OutputPart`].
pub const OUTPUT: &str = "/meseta/v1/sandbox/output";
/// `GET` with a [`SandboxQuery`] and a [`FileRange`] returns a part of a file.
pub const READ: &str = "/meseta/v1/sandbox/read";
/// `GET` with a [`SandboxQuery`] returns a list of [`FileEntry`].
pub const BROWSE: &str = "/meseta/v1/sandbox/browse";
/// `GET` with a [`SandboxQuery`] returns a whole file.
pub const DOWNLOAD: &str = "/meseta/v1/sandbox/download";
/// `POST` with a [`SandboxQuery`] and a [`HashRequest`] returns [`PartHashes`].
pub const HASHES: &str = "/meseta/v1/sandbox/hashes";
/// `POST` with a [`SandboxQuery`] and a [`ListingRequest`] returns a [`ListingPage`].
pub const LIST: &str = "/meseta/v1/sandbox/list";
/// `POST` with a [`SandboxQuery`] and an [`ArchiveRequest`] returns an [archive](protocol::archive).
pub const ARCHIVE: &str = "/meseta/v1/sandbox/archive";
/// The same as [`LIST`] at an agent, where the parameter `path` names the sandbox.
pub const LIST_AT_AGENT: &str = "/files/list";
/// The same as [`ARCHIVE`] at an agent, where the parameter `path` names the sandbox.
pub const ARCHIVE_AT_AGENT: &str = "/files/archive";
/// `GET` with an [`AgentQuery`] returns a list of [`ExecutorUsage`].
pub const USAGE: &str = "/meseta/v1/agents/usage";
/// `POST` with an [`AgentQuery`] relays a call of Mesos's agent API on a container.
pub const CONTAINERS: &str = "/meseta/v1/agents/containers";

/// Maximum size of a [`ListingRequest`] or an [`ArchiveRequest`] as JSON, in bytes.
pub const MAX_REQUEST_BYTES: usize = 1 << 20;
/// Maximum number of paths in such a request.
pub const MAX_REQUEST_PATHS: usize = 50_000;

/// Parses a [`ListingRequest`] or an [`ArchiveRequest`]. `paths` returns its paths.
///
/// # Errors
/// The body is invalid, or exceeds a limit.
pub fn parse_request<T: DeserializeOwned>(body: &[u8], paths: fn(&T) -> &[String]) -> Result<T, ApiError> {
    let too_large = || {
        let limits = format!("{MAX_REQUEST_BYTES} bytes and {MAX_REQUEST_PATHS} paths");
        ApiError::new(ErrorCode::TooLarge, format!("A request can have {limits}; send several"))
    };
    if body.len() > MAX_REQUEST_BYTES {
        return Err(too_large());
    }
    let request = serde_json::from_slice(body).map_err(ApiError::invalid)?;
    if paths(&request).len() > MAX_REQUEST_PATHS { Err(too_large()) } else { Ok(request) }
}

/// Names a file in the sandbox of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SandboxQuery {
    /// The framework that launched the task.
    #[param(value_type = String)]
    pub framework_id: FrameworkId,
    /// The task that owns the sandbox.
    #[param(value_type = String)]
    pub task_id: TaskId,
    /// The task's agent. Set this to reach the sandbox of a task that the master no longer lists.
    #[param(value_type = Option<String>)]
    pub agent_id: Option<AgentId>,
    /// Path within the sandbox. Default: the sandbox itself.
    pub path: Option<String>,
}

/// Selects a part of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct FileRange {
    /// Byte offset to start reading from. If omitted, only the file size is returned.
    pub offset: Option<u64>,
    /// Maximum number of bytes.
    pub length: Option<u64>,
}

/// Names one agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct AgentQuery {
    /// The full agent ID.
    #[param(value_type = String)]
    pub agent_id: AgentId,
}

/// A file or directory in a task's sandbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FileEntry {
    /// The name within the directory.
    pub name: String,
    /// Size in bytes.
    pub size: u64,
    /// Time of the last change, in seconds since 1970.
    pub mtime: i64,
    /// Type and permissions, as `ls` shows them.
    pub mode: String,
    /// The target of a symbolic link. If that is in the sandbox, the size, the time and the mode are those of the target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
}

/// The directories whose entries a client needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ListingRequest {
    /// Paths of the directories, relative to the path in the query.
    pub directories: Vec<String>,
    /// Continues the first directory after this name.
    pub after: Option<String>,
    /// Lists only the entry with this name.
    pub name: Option<String>,
}

/// The entries of the first requested directories.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ListingPage {
    /// One listing for each directory, in the order of the request. Request the remaining directories again.
    pub listings: Vec<DirectoryListing>,
    /// Present if the last listing is incomplete. To continue, request its directory with this value.
    pub after: Option<String>,
}

/// The entries of one directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DirectoryListing {
    /// The entries, sorted by name. A file has none.
    pub entries: Vec<FileEntry>,
    /// The reason why the directory cannot be listed.
    pub error: Option<ApiError>,
}

/// The files that a client needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ArchiveRequest {
    /// Paths of regular files, relative to the path in the query.
    pub paths: Vec<String>,
    /// Continues a broken archive within the first file. The response then starts with the rest of that file's content.
    pub resume: Option<ResumePoint>,
}

/// The place within a file at which an archive has broken off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ResumePoint {
    /// The value from the note before the file.
    pub version: String,
    /// The size in the file's header, in bytes.
    pub size: u64,
    /// Number of bytes of the content that have arrived.
    pub offset: u64,
}

impl From<ResumePoint> for FilePosition {
    fn from(ResumePoint { version, size, offset }: ResumePoint) -> Self {
        Self { version, size, offset }
    }
}

/// The parts of files whose hashes a client needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HashRequest {
    /// At most 500 parts.
    pub parts: Vec<FilePart>,
}

/// A part of a file, which has 4 MiB unless the file ends earlier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FilePart {
    /// Path of the file, relative to the path in the query.
    pub path: String,
    /// Counts the parts of the file from 0.
    pub index: u32,
}

/// The hashes of the requested parts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartHashes {
    /// The SHA-256 hashes in hexadecimal, in the order of the request. The list ends early if the agent has read 64 MiB,
    /// or cannot read a part.
    pub hashes: Vec<String>,
}

/// The resource usage of an executor's container, in the format of the Mesos `/monitor/statistics` endpoint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ExecutorUsage {
    /// The framework of the executor.
    #[schema(value_type = String)]
    pub framework_id: FrameworkId,
    /// The executor ID, which is unique per framework and agent.
    #[schema(value_type = String)]
    pub executor_id: ExecutorId,
    /// The measurement. Zero until the container has started.
    #[serde(default)]
    pub statistics: UsageCounters,
    /// The container's GPUs. Not in Mesos.
    #[serde(default)]
    pub gpus: Vec<GpuReading>,
}

/// The present load of one GPU. A value is absent if the driver does not report it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct GpuReading {
    /// The UUID of the GPU or of the MIG instance.
    pub uuid: String,
    /// The PCI address.
    pub pci_bus_id: Option<String>,
    /// The percentage of time in which the whole device was computing.
    pub utilization_percent: Option<u32>,
    /// The memory in use. That of a shared GPU is divided among its containers by their parts.
    pub memory_used_bytes: Option<u64>,
    /// The memory of the GPU, or of the container's part.
    pub memory_total_bytes: Option<u64>,
    /// The container's part of a shared GPU, in thousandths.
    pub part_millis: Option<u64>,
}

/// The sums over some readings of GPUs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct GpuLoad {
    /// Number of GPUs whose utilization is known.
    pub measured: f64,
    /// The same, each multiplied by its utilization.
    pub busy: f64,
    /// The memory in use.
    pub memory_used_bytes: u64,
    /// The memory of the GPUs.
    pub memory_total_bytes: u64,
}

impl std::ops::Add for GpuLoad {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            measured: self.measured + other.measured,
            busy: self.busy + other.busy,
            memory_used_bytes: self.memory_used_bytes.saturating_add(other.memory_used_bytes),
            memory_total_bytes: self.memory_total_bytes.saturating_add(other.memory_total_bytes),
        }
    }
}

impl GpuReading {
    fn load(&self) -> GpuLoad {
        let part = self.part_millis.map_or(1.0, |millis| millis as f64 / 1000.0);
        GpuLoad {
            measured: if self.utilization_percent.is_some() { part } else { 0.0 },
            busy: part * f64::from(self.utilization_percent.unwrap_or(0)) / 100.0,
            memory_used_bytes: self.memory_used_bytes.unwrap_or(0),
            memory_total_bytes: self.memory_total_bytes.unwrap_or(0),
        }
    }
}

impl ExecutorUsage {
    /// Returns the load of the container's GPUs, if it has any.
    pub fn gpu_load(&self) -> Option<GpuLoad> {
        // Several containers of a pod can report the same device.
        let mut seen = std::collections::BTreeSet::new();
        self.gpus
            .iter()
            .filter(|gpu| seen.insert(gpu.uuid.clone()))
            .map(GpuReading::load)
            .reduce(std::ops::Add::add)
    }
}

/// Resource usage, in the format of the Mesos `ResourceStatistics` message. Only the main fields are listed
/// here, but responses contain the other fields too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct UsageCounters {
    /// Time of the measurement, in seconds since 1970.
    pub timestamp: f64,
    /// Total CPU time spent in user mode.
    pub cpus_user_time_secs: f64,
    /// Total CPU time spent in kernel mode.
    pub cpus_system_time_secs: f64,
    /// Size of the resident memory.
    pub mem_rss_bytes: u64,
}
