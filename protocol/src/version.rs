//! The versions of Meseta's messages and records. `docs/internals/upgrades.md` explains how they are used.

use std::ops::RangeInclusive;

pub use libactor_codec::{HintSince, Since};
use serde::{Deserialize, Serialize};

use crate::features::MissingFeatures;
use crate::gpus::GpuStock;

/// The release of this program.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The newest protocol version that this program understands. Each addition to a message or a record
/// raises it by one.
///
/// | version | addition |
/// |---|---|
/// | 1 | the formats of release 0.2.0 |
/// | 2 | `DirectoryReceipt::blocked_ports`; the frames of libactor's typed handles, which no daemon sends |
/// | 3 | `AgentCall::Conditions`, `TaskStatus::launch_fault` |
/// | 4 | `Work::scheduled_at` |
/// | 5 | `JobRecord::proven_need` |
/// | 6 | `account` in the input of the fetcher |
/// | 7 | `AccountEntry::home` |
/// | 8 | `ClusterUpdate::impaired_hosts` |
/// | 9 | `JoinRequest::password`, `JoinReply::PasswordStep` |
/// | 10 | `ContainerNeeds::primary_group` |
/// | 11 | `SubmitterEnvironment::group` |
/// | 12 | `EnvironmentReference::group` |
/// | 13 | `LaunchPlan::primary_group` |
/// | 14 | `JobRecord::is_first_start` |
/// | 15 | `JobRow::awaits_outage` |
/// | 16 | `ClusterUpdate::down_machines`, `ConditionKind::Maintenance` |
/// | 17 | pools of workers, and `time_limit` in a pool |
/// | 18 | `ConditionKind::Degraded`, `AgentEvent::RestoreGpus`, `LaunchPlan::image_edits`, the record of the health of GPUs |
/// | 19 | `Execution::spares_descendants` |
/// | 20 | `CpusetState::is_ingress` |
/// | 21 | the messages and records of actor services |
/// | 22 | `InspectionTarget::Hashes` |
/// | 23 | `Work::submitted_fingerprint` |
/// | 24 | `JobVersion::submitted_fingerprint` |
pub const PROTOCOL: u32 = 24;

/// The protocol version of the oldest release that can be in one cluster with this program.
pub const OLDEST_PROTOCOL: u32 = 1;

/// The versions that a node offers when it connects to another one.
pub const PROTOCOLS: RangeInclusive<u32> = OLDEST_PROTOCOL..=PROTOCOL;

/// The protocol version of all fields that are not declared as [`Since`].
pub const BASELINE_PROTOCOL: u32 = 1;

/// Returns the oldest protocol version whose programs understand everything that is set in a value.
pub fn required_protocol(value: &impl Serialize) -> u32 {
    libactor_codec::required_version(value).max(BASELINE_PROTOCOL)
}

/// Reports whether a program with this protocol version understands a value. It inspects the value only for an older
/// program.
pub fn understands(protocol: u32, value: &impl Serialize) -> bool {
    protocol >= PROTOCOL || protocol >= required_protocol(value)
}

/// The program that an agent runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AgentProgram {
    /// An agent of Meseta.
    #[default]
    Meseta,
    /// An agent of Apache Mesos. It would silently ignore the features that only Meseta has.
    Mesos,
}

/// The versions of an agent's program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVersion {
    /// The version of Mesos whose API the agent offers.
    pub mesos: String,
    /// The release of Meseta. Absent for an agent of Apache Mesos.
    pub release: Option<String>,
    /// The newest protocol version that the agent understands.
    pub protocol: u32,
    /// The features that the agent's host or flags rule out.
    pub missing_features: MissingFeatures,
    /// The agent's GPUs by model.
    pub gpus: Vec<GpuStock>,
    /// Present if the agent can join the network `cluster`.
    pub network: Option<Box<crate::directory::NetworkAbility>>,
}

impl NodeVersion {
    /// Returns the program that the agent runs.
    pub fn program(&self) -> AgentProgram {
        if self.release.is_some() { AgentProgram::Meseta } else { AgentProgram::Mesos }
    }

    /// Reports whether the agent writes the files of tasks, and accepts orders to change them.
    pub fn writes_task_files(&self) -> bool {
        self.program() == AgentProgram::Meseta
    }

    /// Describes an agent of Apache Mesos.
    pub fn of_mesos(mesos: String) -> Self {
        Self {
            mesos,
            release: None,
            protocol: BASELINE_PROTOCOL,
            missing_features: MissingFeatures::default(),
            gpus: Vec::new(),
            network: None,
        }
    }
}

/// Describes this program, given the version of Mesos that it shows.
impl From<&str> for NodeVersion {
    fn from(mesos: &str) -> Self {
        Self { release: Some(RELEASE.to_owned()), protocol: PROTOCOL, ..Self::of_mesos(mesos.to_owned()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_of_mesos_writes_no_files_of_tasks() {
        assert!(!NodeVersion::of_mesos("1.11.0".to_owned()).writes_task_files());
        assert!(NodeVersion::from("1.11.0").writes_task_files());
    }

    #[test]
    fn added_field_raises_the_required_protocol_only_if_it_is_set() {
        type NextField = Since<{ PROTOCOL + 1 }, bool>;
        assert_eq!(required_protocol(&NextField::from(false)), BASELINE_PROTOCOL);
        assert_eq!(required_protocol(&NextField::from(true)), PROTOCOL + 1);
    }
}
