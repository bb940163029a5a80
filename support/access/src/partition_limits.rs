//! The limits of a partition, which is a named set of agents.

use std::collections::BTreeSet;

use protocol::TeamName;
use serde::{Deserialize, Serialize};

/// The jobs that a partition admits. The default admits all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PartitionLimits {
    /// The time limit of batch jobs that have none, in seconds. Default: the longest one.
    pub default_time_secs: Option<u64>,
    /// The longest time limit, in seconds.
    pub max_time_secs: Option<u64>,
    /// The highest number of nodes on which a job starts together.
    pub max_nodes: Option<u32>,
    /// The teams that may use the partition; empty for all.
    pub teams: BTreeSet<TeamName>,
}

impl PartitionLimits {
    /// Reports whether a team may use the partition. The team of the administrators always may.
    pub fn admits_team(&self, team: &TeamName) -> bool {
        self.teams.is_empty() || team.is_default() || self.teams.contains(team)
    }

    /// Reports whether the partition refuses some jobs of a team.
    pub(crate) fn restricts(&self, team: &TeamName) -> bool {
        !self.admits_team(team) || self.max_time_secs.is_some() || self.max_nodes.is_some()
    }
}
