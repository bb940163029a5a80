//! The facts by which a task can be traced to its job without any record of the scheduler.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Epoch;
use crate::{FrameworkInfo, Task, UnixTime};

/// Maximum length of the name of a job together with its tag, in bytes.
const MAX_NAME_BYTES: usize = 768;
/// Maximum serial number of a task. It leaves room to continue counting.
pub(super) const MAX_SERIAL: u64 = 1 << 48;

/// A version of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Work {
    /// The name of the job, with its team and the number of a run.
    pub job: String,
    /// Distinguishes the job from a removed one with the same name.
    pub tag: String,
    /// The number of the version.
    pub version: u64,
    /// The number of the first version with the same tasks.
    pub template: u64,
    /// A hash of the fields that describe the tasks.
    pub fingerprint: u64,
    /// The time at which the job was created, or started again.
    pub submitted_at: UnixTime,
    /// Whether the job is a service.
    pub is_service: bool,
    /// The epoch of the launch.
    pub epoch: Epoch,
    /// The highest number that the job or a task of its array has in the cluster.
    pub last_number: u64,
    /// The time for which a run of a schedule was due. The run may have been created much later.
    #[serde(default)]
    pub scheduled_at: Option<UnixTime>,
    /// The fingerprint of the job file before the scheduler chose a network or a size, if that is another one.
    #[serde(default)]
    pub submitted_fingerprint: Option<u64>,
}

impl Work {
    pub(super) fn is_valid(&self) -> bool {
        self.job.len() + self.tag.len() <= MAX_NAME_BYTES
    }
}

/// The place of a task in its job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskOrigin {
    /// The version that the task runs.
    pub work: Work,
    /// The number of the instance, the position in the array, or the rank.
    pub position: u32,
    /// Counts the launches of the job.
    pub serial: u64,
    /// The host port for each port of the job.
    pub ports: Vec<u16>,
    /// The data and the credentials that the task has got.
    pub grants: TaskGrants,
}

/// The parts of a launch that do not follow from the job file. Names appear only as their hashes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskGrants {
    /// The claims of the named volumes that the task mounts.
    pub claims: BTreeSet<u64>,
    /// The network disk.
    pub disk: Option<DiskOrigin>,
    /// The time of the value of each secret whose change replaces the task, in milliseconds since 1970.
    pub secrets: BTreeMap<u64, u64>,
    /// The token for commands inside the task.
    pub token: Option<SignedTokenHash>,
}

/// The facts from which the record of a network disk can be rebuilt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskOrigin {
    /// The name of the disk is a hash of this number and the instance, so an agent cannot name the disk of another job.
    pub seed: u64,
    /// Number of disks that the instance had released before.
    pub generation: u32,
    /// The hash of the name of the profile.
    pub profile: u64,
    /// The requested size.
    pub size_bytes: u64,
}

/// The hash of a task's token, with the proof that the scheduler has issued that token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedTokenHash {
    /// The hash of the token's secret.
    pub hash: [u8; 32],
    /// An HMAC of the hash, the task and its owner.
    pub signature: [u8; 32],
}

impl FrameworkInfo {
    /// Reports whether this is a framework of the built-in scheduler. Where logins are needed, only an administrator
    /// can subscribe without a principal.
    pub fn is_built_in(&self) -> bool {
        self.name == "jobs" && self.principal.is_none() && self.planning
    }
}

impl TaskOrigin {
    /// Returns the origin in the record of a task, unless it is absent or exceeds a limit.
    pub fn of(task: &Task) -> Option<Self> {
        let origin = task.supervision.origin.as_deref()?;
        (origin.work.is_valid() && origin.serial <= MAX_SERIAL).then(|| origin.clone())
    }
}
