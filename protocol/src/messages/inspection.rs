//! Reads that a master makes on an agent for one of its clients, who may be unable to reach the agent.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::archive::{ArchiveProgress, FilePosition};
use crate::output::OutputRequest;
use crate::{AgentId, ContainerId, ExecutorId, FrameworkId};

/// Returns the name of the actor that answers inspections for the agent's actor with this name.
pub fn inspector_name(agent: &str) -> String {
    format!("{agent}-inspector")
}

/// A read for a client of the master. The agent applies its own ACLs to this client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inspection {
    /// Role of the client's login.
    pub role: String,
    /// Principal of the client's login. Absent for administrators on the host of the master.
    pub principal: Option<String>,
    /// The data that the client has requested.
    pub target: InspectionTarget,
}

/// The data that an [`Inspection`] reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InspectionTarget {
    /// A part of a file.
    File {
        /// Location of the file.
        location: SandboxLocation,
        /// Start of the part, in bytes. Absent: only the size of the file is needed.
        offset: Option<u64>,
        /// Maximum length of the part, in bytes. Absent: as much as the agent reads at once.
        length: Option<u64>,
    },
    /// The entries of a directory, as JSON.
    Directory(SandboxLocation),
    /// The resource usage of all containers, as JSON.
    Usage,
    /// Like [`File`](Self::File), but the offsets in `stdout` and `stderr` count all output since the start of the task.
    FollowedFile {
        /// Location of the file.
        location: SandboxLocation,
        /// Start of the part, in bytes. Absent: only the size of the file is needed.
        offset: Option<u64>,
        /// Maximum length of the part, in bytes. Absent: as much as the agent reads at once.
        length: Option<u64>,
    },
    /// An encoded [`OutputPart`](crate::output::OutputPart).
    Output {
        /// Location of the task's directory.
        location: SandboxLocation,
        /// Selects the output.
        request: OutputRequest,
    },
    /// The hashes of some parts of files, as JSON. The list ends before the first part that the agent has not read.
    Hashes {
        /// Location of the task's directory.
        location: SandboxLocation,
        /// The parts, with paths that start at that directory.
        parts: Vec<HashedPart>,
    },
    /// One page of the entries of several directories, as JSON.
    Listings {
        /// Location of the task's directory.
        location: SandboxLocation,
        /// The directories, with paths that start at the task's directory.
        directories: Vec<String>,
        /// The name after which the first directory continues.
        after: Option<String>,
        /// The only name that is listed. Absent: all names.
        name: Option<String>,
    },
    /// The next part of an [archive](crate::archive).
    Archive {
        /// Location of the task's directory.
        location: SandboxLocation,
        /// The next files, with paths that start at the task's directory.
        paths: Vec<String>,
        /// The place at which the first file continues.
        position: Option<FilePosition>,
    },
}

/// A part of a file, which has [`HashedPart::BYTES`] unless the file ends earlier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HashedPart {
    /// Path of the file.
    pub path: String,
    /// Counts the parts of the file from 0.
    pub index: u32,
}

impl HashedPart {
    /// Size of a part, in bytes. The sandboxes of uploaded projects have lists of hashes that depend on it.
    pub const BYTES: usize = 4 << 20;
    /// Maximum number of parts in one inspection.
    pub const MAX_COUNT: usize = 500;
    /// Number of bytes after which an agent reads no further part, so that a slow disk still answers in time.
    pub const MAX_TOTAL_BYTES: u64 = 64 << 20;
}

/// A path in the sandbox of an executor, which may have terminated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SandboxLocation {
    /// The agent that has launched the executor.
    pub agent_id: AgentId,
    /// The framework of the executor.
    pub framework_id: FrameworkId,
    /// The executor that owns the sandbox.
    pub executor_id: ExecutorId,
    /// The run of the executor. Absent: the latest one.
    pub container_id: Option<ContainerId>,
    /// Path relative to the sandbox.
    pub path: String,
}

/// The response to an [`Inspection`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectionResult {
    /// HTTP status for the client.
    pub status: u16,
    /// Offset of the part of a file. It is higher than requested if the output before it is missing.
    pub offset: u64,
    /// Size of the whole file in bytes, or zero if no file was read.
    pub size: u64,
    /// The data, or the reason of a failure.
    pub body: Bytes,
    /// The point at which a part of an archive ends.
    pub progress: ArchiveProgress,
    /// The paths in a page or in a part of an archive that the client may not read.
    pub denied: Vec<String>,
}
