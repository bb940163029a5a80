//! The conditions of a host: everything that is wrong with it, each with a reason and a time. Not in Mesos.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::{UnixTime, stable_hash};

/// Maximum length of the reason of a condition, in characters.
pub const MAX_REASON_CHARS: usize = 500;

/// The subject of a condition. A host has at most one condition of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConditionKind {
    /// The operator's health program fails, or the host lacks something that its agent needs.
    Unhealthy,
    /// A step of a launch or of a kill has exceeded its deadline. Tasks that do not need that step still work.
    Overdue,
    /// The scheduler of jobs avoids the host, because launches keep failing there.
    Quarantined,
    /// An operator has closed the host to new tasks.
    Deactivated,
    /// An operator has asked that all tasks leave the host.
    Draining,
    /// The agent has no connection to the leading master, which still waits for it.
    Disconnected,
    /// The master has stopped waiting for the agent. The tasks of the host may still run.
    Unreachable,
    /// An operator has started the maintenance of the host, which has ended its agent. The host returns with a new agent.
    Maintenance,
    /// Some GPUs are out of service. The other GPUs and the rest of the host still run tasks.
    Degraded,
    /// The masters refuse the agent, because it runs another release. The host is alive, so its tasks are not replaced.
    OtherRelease,
}

impl std::fmt::Display for ConditionKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

impl ConditionKind {
    /// All kinds, the most serious one last.
    pub const ALL: [Self; 10] = [
        Self::Degraded,
        Self::Overdue,
        Self::Quarantined,
        Self::Unhealthy,
        Self::Deactivated,
        Self::Draining,
        Self::Maintenance,
        Self::Disconnected,
        Self::Unreachable,
        Self::OtherRelease,
    ];

    /// Reports whether the agent detects this condition itself. The masters decide about the others.
    pub fn is_reported_by_agent(self) -> bool {
        matches!(self, Self::Unhealthy | Self::Overdue | Self::Degraded)
    }

    /// Reports whether a host with this condition accepts no tasks at all.
    pub fn blocks_tasks(self) -> bool {
        match self {
            Self::Unhealthy
            | Self::Quarantined
            | Self::Deactivated
            | Self::Draining
            | Self::Disconnected
            | Self::Unreachable
            | Self::OtherRelease
            | Self::Maintenance => true,
            Self::Overdue | Self::Degraded => false,
        }
    }
}

/// Something that is wrong with a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostCondition {
    /// The subject of the condition.
    pub kind: ConditionKind,
    /// An explanation for operators. Users of all teams may read it.
    pub reason: String,
    /// The time at which the host got a condition of this kind. A new reason does not change it.
    pub since: UnixTime,
}

impl HostCondition {
    /// Creates a condition, and shortens its reason to [`MAX_REASON_CHARS`].
    pub fn new(kind: ConditionKind, reason: &str, since: UnixTime) -> Self {
        Self { kind, reason: reason.chars().take(MAX_REASON_CHARS).collect(), since }
    }
}

/// The agent's evidence about a launch that has failed. The command of that container has not run, and never will.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LaunchFault {
    /// A step of the launch has exceeded its deadline, for example because a file server hangs.
    Overdue,
    /// The name service of the host has reported an error when it was asked for the user.
    UserLookup,
    /// The host does not know the user. A mistyped name looks the same as many outages of a directory server.
    UnknownUser,
    /// A mounted file system has reported that its server is gone.
    FileServer,
    /// A path of the task does not exist. That is harmless for a new output file, so the launch may have failed for another
    /// reason. Only a path that has existed before points to an outage.
    MissingPath(PathMark),
}

/// Number of names at the start of a path among which its mount points are expected. Agents inspect each of these
/// directories, and the scheduler remembers each as existing. Not in Mesos.
pub const MAX_MOUNT_DEPTH: usize = 10;

/// A hash that stands for a fact about the files of a host. The agent names a fact that is false, and the scheduler checks
/// whether that fact was true for an earlier task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathMark(pub u64);

impl PathMark {
    /// Returns the mark for "this path exists".
    pub fn exists(path: &Path) -> Self {
        let names = Vec::from_iter(path.iter().map(|name| name.to_string_lossy()));
        Self(stable_hash(&names.join("/")))
    }

    /// Returns the mark for "this directory has entries". A mount point without its file system has none.
    pub fn has_entries(directory: &Path) -> Self {
        // No real name contains a null byte.
        Self::exists(&directory.join("\0"))
    }
}
