//! The keys of records. Their texts are a part of the stored format.

use std::fmt;
use std::ops::RangeInclusive;

use api::job_file::JobId;
use protocol::{AgentId, FrameworkId, TaskId, TeamName};

/// Separates the name of a job from a number. The last one counts, because a name with a team contains it too.
const SEPARATOR: char = '@';
/// Ends the key of a named volume.
const NAMED_SUFFIX: &str = "@named";

/// The key of a table.
pub trait RecordKey: Clone + Ord + fmt::Display {
    /// Reads a key as [`fmt::Display`] has written it.
    fn parse(text: &str) -> Option<Self>;

    /// Returns the team to which the record is charged.
    fn team(&self) -> TeamName {
        TeamName::default()
    }

    /// Returns the job that a change of the record concerns, in a table that marks jobs for review.
    fn job(&self) -> Option<&JobId> {
        None
    }
}

/// A key that belongs to a job. The keys of one job are adjacent.
pub trait JobKey: RecordKey {
    /// Returns the range that contains exactly the keys of a job.
    fn all_of(job: &JobId) -> RangeInclusive<Self>;
}

macro_rules! textual_keys {
    ($($key:ty),*) => {$(
        impl RecordKey for $key {
            fn parse(text: &str) -> Option<Self> {
                Some(text.into())
            }
        }
    )*};
}

textual_keys!(AgentId, FrameworkId, TaskId);

impl RecordKey for u64 {
    fn parse(text: &str) -> Option<Self> {
        text.parse().ok()
    }
}

impl RecordKey for JobId {
    fn job(&self) -> Option<&JobId> {
        Some(self)
    }

    fn parse(text: &str) -> Option<Self> {
        Some(text.into())
    }

    fn team(&self) -> TeamName {
        JobId::team(self)
    }
}

/// Identifies the record of a task, while it is active and after it has ended.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskKey {
    /// The job that has launched the task.
    pub job: JobId,
    /// Counts the launches of the job from 1.
    pub serial: u64,
}

impl fmt::Display for TaskKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{SEPARATOR}{:012}", self.job, self.serial)
    }
}

impl RecordKey for TaskKey {
    fn job(&self) -> Option<&JobId> {
        Some(&self.job)
    }

    fn team(&self) -> TeamName {
        self.job.team()
    }

    fn parse(text: &str) -> Option<Self> {
        let (job, serial) = text.rsplit_once(SEPARATOR)?;
        Some(Self { job: job.into(), serial: serial.parse().ok()? })
    }
}

impl JobKey for TaskKey {
    fn all_of(job: &JobId) -> RangeInclusive<Self> {
        Self { job: job.clone(), serial: 0 }..=Self { job: job.clone(), serial: u64::MAX }
    }
}

/// Identifies a version of a job.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VersionKey {
    pub(crate) job: JobId,
    pub(crate) number: u64,
}

impl VersionKey {
    /// Returns the key of the version with this number.
    pub fn new(job: &JobId, number: u64) -> Self {
        Self { job: job.clone(), number }
    }
}

impl fmt::Display for VersionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{SEPARATOR}{:012}", self.job, self.number)
    }
}

impl RecordKey for VersionKey {
    fn job(&self) -> Option<&JobId> {
        Some(&self.job)
    }

    fn team(&self) -> TeamName {
        self.job.team()
    }

    fn parse(text: &str) -> Option<Self> {
        let (job, number) = text.rsplit_once(SEPARATOR)?;
        Some(Self { job: job.into(), number: number.parse().ok()? })
    }
}

impl JobKey for VersionKey {
    fn all_of(job: &JobId) -> RangeInclusive<Self> {
        Self::new(job, 0)..=Self::new(job, u64::MAX)
    }
}

/// Identifies the persistent volumes of an instance, or a named volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VolumeKey {
    /// The volumes belong to an instance of a job.
    Instance {
        /// The name of the job.
        job: JobId,
        /// The number of the instance.
        position: u32,
    },
    /// The named volume with this full name, which belongs to no job.
    Named(JobId),
    /// The volumes with this claim belong to no job any more, and wait for their destruction.
    Released(String),
}

impl VolumeKey {
    /// Returns the full name of a named volume.
    pub(crate) fn name(&self) -> Option<&JobId> {
        if let Self::Named(name) = self { Some(name) } else { None }
    }

    /// Returns the key for a task of a job. All runs of a scheduled job have the same volumes.
    pub(crate) fn of_instance(job: &JobId, position: u32) -> Self {
        Self::Instance { job: job.parent().unwrap_or_else(|| job.clone()), position }
    }
}

impl fmt::Display for VolumeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Instance { job, position } => write!(f, "{job}{SEPARATOR}{position:012}"),
            Self::Named(name) => write!(f, "{name}{NAMED_SUFFIX}"),
            Self::Released(claim) => write!(f, "{SEPARATOR}{claim}"),
        }
    }
}

impl RecordKey for VolumeKey {
    fn team(&self) -> TeamName {
        match self {
            Self::Instance { job, .. } => job.team(),
            Self::Named(name) => name.team(),
            Self::Released(_) => TeamName::default(),
        }
    }

    fn parse(text: &str) -> Option<Self> {
        if let Some(claim) = text.strip_prefix(SEPARATOR) {
            return Some(Self::Released(claim.to_owned()));
        }
        if let Some(name) = text.strip_suffix(NAMED_SUFFIX) {
            return Some(Self::Named(name.into()));
        }
        let (job, rest) = text.rsplit_once(SEPARATOR)?;
        Some(Self::Instance { job: job.into(), position: rest.parse().ok()? })
    }
}

impl JobKey for VolumeKey {
    fn all_of(job: &JobId) -> RangeInclusive<Self> {
        // A run owns no volumes, so that its removal destroys none.
        Self::Instance { job: job.clone(), position: 0 }..=Self::Instance {
            job: job.clone(),
            position: u32::MAX,
        }
    }
}
