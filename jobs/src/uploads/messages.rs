//! The requests between masters.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::TeamName;
use protocol::upload::ChunkHash;
use serde::{Deserialize, Serialize};

use crate::core::Jobs;

/// A request to one master. Only masters may send a message with this name.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "meseta.master.Chunks")]
pub(crate) enum ChunkRequest {
    /// An operation on the chunks of a team.
    OfTeam { team: TeamName, operation: ChunkOperation },
    /// Requests the uploads of the next team that has any. Only the leader knows them.
    References { after: Option<TeamName> },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ChunkOperation {
    /// Reports which chunks exist, and starts their grace period again.
    Renew(Vec<ChunkHash>),
    Write(Bytes),
    Read(ChunkHash),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ChunkResponse {
    /// Whether each of the requested chunks exists.
    Renewed(Vec<bool>),
    /// The chunk is durable.
    Written,
    Content(Bytes),
    Absent,
    /// Absent after the last team.
    References(Option<TeamUploads>),
    /// The chunk was not written, for this reason.
    Rejected(String),
    /// The master does not respond, or cannot answer at present.
    Unavailable,
}

/// The uploads to which the jobs of a team refer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TeamUploads {
    pub(super) team: TeamName,
    /// Those from which tasks may still start.
    pub(super) needed: BTreeSet<ChunkHash>,
    /// Those of ended batch jobs and of unused versions. They are removed when space is scarce.
    pub(super) spare: BTreeSet<ChunkHash>,
}

impl TeamUploads {
    /// Returns the uploads of the first team after the given one that has any.
    pub(crate) fn next(jobs: &Jobs, after: Option<&TeamName>) -> Option<Self> {
        let teams = jobs.tables().jobs.teams().filter(|team| Some(*team) > after);
        teams
            .map(|team| Self::of(jobs, team))
            .find(|found| !found.needed.is_empty() || !found.spare.is_empty())
    }

    fn of(jobs: &Jobs, team: &TeamName) -> Self {
        let mut found = Self { team: team.clone(), ..Self::default() };
        for name in jobs.tables().jobs.names_in(team, "") {
            let running: BTreeSet<u64> = jobs.tasks(name).map(|task| task.version).collect();
            for (age, (_, version)) in jobs.tables().versions.of(name).rev().enumerate() {
                // A stopped service can start again, and a failed update returns to the previous version.
                let may_start = if version.is_finite() { age == 0 && jobs.is_active(name) } else { age <= 1 };
                let is_needed = may_start || running.contains(&version.number);
                let list = if is_needed { &mut found.needed } else { &mut found.spare };
                list.extend(version.spec.task.uploads());
            }
        }
        found
    }
}
