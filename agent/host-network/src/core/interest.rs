//! The terms in which hosts find out whether they are related.
//!
//! Each host has a list of its containers and of their *topics*: their teams, segments and services. From the topics
//! of a peer, a host derives its *interest* in that peer, and names the interest in each announcement.
//!
//! | interest | condition | the peer sends |
//! |---|---|---|
//! | `Instances` | The peer runs a service that this host uses. | each change, and a heartbeat every 400 ms |
//! | `Containers` | The hosts share a segment, or are two agents with one IP address. | each change |
//! | `Topics` | neither | its list, when it gains a topic |
//!
//! A host *uses* the services to which its containers may connect. All hosts use the services that are open to `"*"`,
//! that have a service port, or that have a VIP label of the team `default`. A host refuses connections to the
//! virtual addresses of all other services. The directory alone decides this, so an old instance does not keep its
//! service in use in a segment that the service has left.
//!
//! Two hosts are *related* if either has more interest than `Topics`. Both then send their changes, because the
//! receiver of a connection checks the sender too. A peer's interest ends only when the peer withdraws it, since the
//! rules in the peer's kernel outlast its process. Of an unrelated peer, a host retains only the topics, and has no
//! timer for it.
//!
//! A receiver accepts the packets of unknown containers. A host therefore announces at least `Containers` until its
//! kernel has applied a view without the permissions for that peer. A new process does not know the old rules. So
//! each peer in which the previous process had an interest announces `Containers` to the new process, which returns
//! that interest until it has applied its first view. The relation ends too early only if both processes are replaced
//! while the old rules remain.
//!
//! When a new container makes hosts related, its task starts after these hosts have sent their lists, or after one
//! second. A host retains a topic for five minutes after its last container, so short tasks and restarts neither wait
//! again nor concern unrelated hosts. It retains at most 128 such topics.
//!
//! The directory does not list where services run. That would make each placement a change of the directory, which
//! costs every host far more than a datagram.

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
