//! The release of this program, and the description of an agent's program.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::features::MissingFeatures;
use crate::gpus::GpuStock;

/// The release of this program.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The release as a number, such as 1,002,003 for 1.2.3. Nodes compare it when they connect, and nowhere else.
pub const PROTOCOL: u32 = number(env!("CARGO_PKG_VERSION_MAJOR")) * 1_000_000
    + number(env!("CARGO_PKG_VERSION_MINOR")) * 1_000
    + number(env!("CARGO_PKG_VERSION_PATCH"));

/// The releases with which a daemon works: only its own.
pub const DAEMON_PROTOCOLS: RangeInclusive<u32> = PROTOCOL..=PROTOCOL;

/// The releases with which a scheduler or an executor works: that of its library and all later ones, because its messages
/// name their fields. An earlier daemon would ignore the fields that it lacks.
pub const FRAMEWORK_PROTOCOLS: RangeInclusive<u32> = PROTOCOL..=u32::MAX;

const fn number(digits: &str) -> u32 {
    match u32::from_str_radix(digits, 10) {
        Ok(number) => number,
        Err(_) => panic!("Cargo must supply the parts of a version as numbers"),
    }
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
            missing_features: MissingFeatures::default(),
            gpus: Vec::new(),
            network: None,
        }
    }
}

/// Describes this program, given the version of Mesos that it shows.
impl From<&str> for NodeVersion {
    fn from(mesos: &str) -> Self {
        Self { release: Some(RELEASE.to_owned()), ..Self::of_mesos(mesos.to_owned()) }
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
}
