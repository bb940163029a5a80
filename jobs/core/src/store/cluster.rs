//! The records that belong to no single job.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use api::job_file::JobId;
use ipnet::Ipv4Net;
use libactor::Time;
use protocol::directory::ListedHost;
use protocol::recovery::{Epoch, HoldCause};
use protocol::{TeamName, UnixTime};
use serde::{Deserialize, Serialize};

use super::keys::RecordKey;
use super::unreadable::ThawedJob;

/// A framework of the scheduler.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FrameworkRecord {
    /// The jobs whose tasks without a record are killed, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) thawed: Vec<ThawedJob>,
    /// Signs the hashes of tasks' tokens. No token can be derived from it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token_key: Option<[u8; 32]>,
}

/// A recovery that an operator has confirmed. Its first fields are those of its hold.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ConfirmedRecovery {
    pub(crate) cause: HoldCause,
    pub(crate) restored_at: UnixTime,
    pub(crate) state_at: Option<UnixTime>,
    /// Whether agents had not reported by the confirmation.
    #[serde(default)]
    pub(crate) lacked_agents: bool,
}

/// A change of several services that clients of Marathon wait for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Deployment {
    /// The time of the change, which is its version for Marathon's clients.
    pub at: Time,
    /// The changed services, with their versions before the change.
    pub jobs: BTreeMap<JobId, Option<u64>>,
}

/// A group that was created through Marathon's API.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AppGroup {
    /// The time of the last change.
    pub at: Time,
    /// The principal that has created the group; absent for administrators.
    pub owner: Option<String>,
    /// Names of apps and groups.
    pub dependencies: Vec<String>,
}

/// An agent that is in quarantine, or on probation afterwards.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Quarantine {
    /// The time at which the agent is tried again.
    pub until: Time,
    /// The length of this quarantine.
    pub length: Duration,
    /// The job of the last failed launch.
    pub job: JobId,
    /// The error of that launch. It may reveal private details of the job.
    pub message: String,
    /// Whether the time is over, and the agent gets tasks.
    #[serde(skip)]
    pub is_probation: bool,
}

/// The numbers that have been assigned.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct NumberCounter {
    pub(crate) last: u64,
    /// The epoch of the last assignment.
    pub(crate) epoch: Epoch,
}

/// The subnet of an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SubnetLease {
    /// The range of the whole network.
    pub range: Ipv4Net,
    /// The agent's entry in the directory.
    pub host: ListedHost,
    /// The time at which the agent has left the directory. No other agent gets the subnet for a while.
    pub released_at: Option<Time>,
    /// Whether the agent's tasks were given up, and the agent has not returned since.
    #[serde(default)]
    pub(crate) is_lost: bool,
}

/// The use of a team or of a member.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct ShareRecord {
    /// The decayed use until `at`, in thousandths of a CPU times milliseconds.
    pub(crate) used: u64,
    pub(crate) at: Time,
    /// The cost of the tasks that have been active since then, in thousandths of a CPU.
    pub(crate) rate: u64,
}

/// Identifies a team, or a member of a team, in the table of shares.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareKey(pub(crate) Arc<str>);

impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl RecordKey for ShareKey {
    fn parse(text: &str) -> Option<Self> {
        Some(Self(text.into()))
    }
}

/// Identifies a part of an environment by its content.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EnvironmentKey {
    pub(crate) team: TeamName,
    pub(crate) digest: String,
}

impl fmt::Display for EnvironmentKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        JobId::from(self.digest.as_str()).in_team(&self.team).fmt(f)
    }
}

impl RecordKey for EnvironmentKey {
    fn parse(text: &str) -> Option<Self> {
        let name = JobId::from(text);
        Some(Self { team: name.team(), digest: name.base().to_owned() })
    }

    fn team(&self) -> TeamName {
        self.team.clone()
    }
}
