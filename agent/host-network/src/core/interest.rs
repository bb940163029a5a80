//! The terms in which hosts find out whether they are related.

use protocol::TeamName;
use serde::{Deserialize, Serialize};

use super::announcement::{ServiceTag, short_hash};

/// A group to which a container belongs. Topics only select the hosts that exchange lists, and grant no access.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum NetworkTopic {
    Team(u64),
    Segment(u64),
    Service(ServiceTag),
}

impl NetworkTopic {
    pub(super) fn team(team: &TeamName) -> Self {
        Self::Team(short_hash(team.as_str()))
    }

    pub(super) fn segment(team: &TeamName, name: &str) -> Self {
        Self::Segment(short_hash(&format!("{name}@{team}")))
    }

    pub(super) fn service(key: &str) -> Self {
        Self::Service(ServiceTag::of(key))
    }
}

/// The facts that one host needs from another one. Each level includes the previous ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum PeerInterest {
    /// Only new topics.
    Topics,
    /// Each change of the containers, because the hosts share a segment.
    Containers,
    /// Also heartbeats, because a virtual address or a port may lead to the other host.
    Instances,
}
