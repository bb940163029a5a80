//! Persistent volumes. The scheduler of jobs lists and changes them, and their agents serve their files.

use std::fmt;

use protocol::{AgentId, Role, TeamName};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::backups::StoredBackup;
use crate::job_file::JobId;

/// `GET` with a [`VolumeQuery`] returns a [`VolumeList`].
pub const LIST: &str = "/meseta/v1/jobs/volumes";
/// `POST` of a [`VolumeRequest`] starts a change, whose result appears in the list.
pub const CHANGE: &str = "/meseta/v1/jobs/volumes/change";
/// `GET` with a [`VolumeAddress`] returns a [`VolumeUsage`]. Masters relay this and the next two paths to the agent.
pub const USAGE: &str = "/meseta/v1/volumes/usage";
/// `POST` with a [`VolumeAddress`] and [`ExportOptions`] returns a tar archive.
pub const EXPORT: &str = "/meseta/v1/volumes/export";
/// `POST` of a tar archive, with a [`VolumeAddress`] and [`ImportOptions`], returns the [`VolumeUsage`] of its files.
pub const IMPORT: &str = "/meseta/v1/volumes/import";
/// `POST` of a [`ReplacementRequest`] returns a [`VolumeReplacement`].
pub const REPLACE: &str = "/meseta/v1/jobs/volumes/replace";
/// `GET` with a [`VolumeAddress`] returns a [`VolumeBackupList`]. Only the leading master serves this and the next path.
pub const BACKUPS: &str = "/meseta/v1/volume-backups";
/// `POST` with a [`VolumeAddress`] and a [`BackupChoice`] returns a tar archive that is compressed with gzip.
pub const READ_BACKUP: &str = "/meseta/v1/volume-backups/read";
/// The content type of archives.
pub const TAR: &str = "application/x-tar";

/// Identifies a volume in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct VolumeAddress {
    /// The agent that has the volume, or `csi` for a network disk.
    #[schema(value_type = String)]
    #[param(value_type = String)]
    pub agent_id: AgentId,
    /// The role for which the volume is reserved.
    #[schema(value_type = String)]
    #[param(value_type = String)]
    pub role: Role,
    /// The ID of the volume.
    pub volume_id: String,
}

/// Selects a page of volumes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct VolumeQuery {
    /// The ID of a volume, or the name of a job.
    pub name: Option<String>,
    /// Only the volumes of this team.
    #[param(value_type = Option<String>)]
    pub team: Option<TeamName>,
    /// The `next` value from the previous page.
    #[param(value_type = Option<String>)]
    pub after: Option<AgentId>,
}

/// A page of the volumes that the client may see.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VolumeList {
    /// The volumes, sorted by agent.
    pub volumes: Vec<VolumeSummary>,
    /// Pass this as `after` to get the next page. Present only if there may be more results.
    #[schema(value_type = Option<String>)]
    pub next: Option<AgentId>,
}

/// The description of a volume.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VolumeSummary {
    /// The identity of the volume.
    #[serde(flatten)]
    pub address: VolumeAddress,
    /// The team that owns the role that the volume is reserved for.
    #[schema(value_type = String)]
    pub team: TeamName,
    /// The agent's host name.
    pub host: String,
    /// The agent as `ip:port`, if it is registered.
    pub agent_address: Option<String>,
    /// The current use of the volume.
    pub state: VolumeState,
    /// The reserved disk space. While the agent is not registered, this is the size in the job file.
    pub size_bytes: u64,
    /// The job that claims the volume.
    pub job: Option<JobId>,
    /// Index of the job instance that owns the volume.
    pub instance: Option<u32>,
    /// The path in the container.
    pub path: String,
    /// The principal that created the volume; absent for administrators.
    pub creator: Option<String>,
    /// Jobs that have the volume mounted. Use by other frameworks is reflected only in `state`.
    pub used_by: Vec<JobId>,
    /// The profile of a network disk. Absent for a volume on an agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
    /// The full name of a named volume, such as `shop/data`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<JobId>,
    /// Whether the volume has no size, so that it may fill the free space of its agent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unlimited: bool,
    /// The start of the last good backup, in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backed_up_at: Option<u64>,
}

impl VolumeSummary {
    /// Returns a description for people, such as `'shop/data'`. It remains the same when the volume moves to another agent.
    pub fn label(&self) -> String {
        match (&self.name, &self.job) {
            (Some(name), _) => format!("'{name}'"),
            (None, Some(job)) => {
                format!("'{}' of instance {} of '{job}'", self.path, self.instance.unwrap_or(0))
            }
            (None, None) => format!("'{}'", self.address.volume_id),
        }
    }
}

/// The backups of a volume.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct VolumeBackupList {
    /// The backups, the newest first.
    pub backups: Vec<StoredBackup>,
}

/// Selects a backup of a volume.
#[derive(Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct BackupChoice {
    /// A name from the list of the volume's backups.
    pub backup: String,
}

/// A step in the replacement of volumes by new ones, which the client fills.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReplacementRequest {
    /// The volume to replace. The volumes that must be on the same agent are replaced with it.
    pub volume: VolumeAddress,
    /// A random number of the client, which is the same in all steps.
    pub id: u32,
    /// The agent of the new volumes.
    pub destination: VolumeDestination,
    /// Further space for each new volume that has a size.
    #[serde(default)]
    pub growth_bytes: u64,
    /// The step to take.
    pub step: ReplacementStep,
}

/// The agents that may get new volumes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum VolumeDestination {
    /// The present agent if it accepts tasks, and otherwise another one.
    Nearest,
    /// Any agent except the present one.
    Elsewhere,
    /// The agent with this ID or host name.
    Agent(String),
}

/// The steps of a replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReplacementStep {
    /// Describes the replacement, and changes nothing.
    Plan,
    /// Creates the new volumes. No further task gets the old ones.
    Start,
    /// Stops the tasks once the new volumes exist. A replacement is cancelled after a minute without this step.
    Continue,
    /// Gives the new volumes to the jobs, and destroys the old ones.
    Finish,
    /// Destroys the new volumes. The jobs continue with the old ones.
    Cancel,
}

/// The state of a replacement.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VolumeReplacement {
    /// The volumes, with their successors.
    pub volumes: Vec<VolumePair>,
    /// The jobs that cannot use their volumes meanwhile.
    pub jobs: Vec<JobId>,
    /// The stage that the replacement has reached.
    pub stage: ReplacementStage,
}

/// The progress of a replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReplacementStage {
    /// The new volumes do not exist yet.
    Creating,
    /// Tasks still use the old volumes.
    Stopping,
    /// The client can fill the new volumes.
    Copying,
}

/// A volume and its successor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VolumePair {
    /// The volume that the jobs have now.
    pub old: VolumeSummary,
    /// The volume that the client fills.
    pub new: VolumeSummary,
}

/// The current state of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum VolumeState {
    /// A task has the volume mounted.
    InUse,
    /// A job claims the volume, and no task uses it.
    Idle,
    /// No job claims the volume, and no task uses it. It may belong to another framework.
    Unclaimed,
    /// The agent is not connected.
    Unreachable,
    /// The agent is connected, but lacks the volume that a job has used there.
    Missing,
    /// The volume waits for its destruction.
    Removing,
}

impl fmt::Display for VolumeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// Changes a volume. The request is safe to retry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VolumeRequest {
    /// The volume to change.
    pub volume: VolumeAddress,
    /// The requested change.
    pub action: VolumeAction,
}

/// An action to apply to a volume.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum VolumeAction {
    /// Reserves more disk space.
    Grow {
        /// The new size, which is rounded to a thousandth of a megabyte.
        size_bytes: u64,
    },
    /// Destroys the volume and its files.
    Remove {
        /// IDs of the instance's other volumes. Listing them confirms that they will be destroyed too.
        #[serde(default)]
        together_with: Vec<String>,
    },
}

/// The parameters of an export.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub struct ExportOptions {
    /// Export a volume that tasks are using. The archive shows one moment, for which the tasks may pause briefly.
    pub live: bool,
    /// With `live`, read each file as it is, because a command has prepared the files for a copy.
    pub prepared: bool,
}

/// The parameters of an import.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub struct ImportOptions {
    /// Allow the volume's existing files to be deleted.
    pub replace: bool,
    /// Check that the import could start, without reading the archive.
    pub dry_run: bool,
}

/// The amount of data in a volume or an archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeUsage {
    /// Disk space used by the files.
    pub used_bytes: u64,
    /// Number of files, directories and links.
    pub files: u64,
    /// Whether some directories were nested too deeply to be counted.
    pub incomplete: bool,
}

/// Converts an amount of the resource `disk` to bytes.
pub fn to_bytes(amount: protocol::Scalar) -> u64 {
    u64::try_from((u128::from(amount.millis()) << 20) / 1000).unwrap_or(u64::MAX)
}

/// Converts bytes to the nearest amount of the resource `disk`.
pub fn to_amount(bytes: u64) -> protocol::Scalar {
    protocol::Scalar::from_millis(((u128::from(bytes) * 1000 + (1 << 19)) >> 20) as u64)
}
