//! The members of a cluster, and changes of them.
//!
//! These paths have no version. They are served by a master's replica, which answers before the master
//! belongs to a cluster, and by which clients and masters of every version find the leader.

pub use protocol::MemberId;
use protocol::Uuid;
use serde::{Deserialize, Serialize};

/// Message of a master that cannot serve a request because no master leads.
pub const NO_LEADER: &str =
    "no master leads; if most masters are lost for good, use 'meseta cluster master recover'";

/// `GET` returns a [`MasterStatus`].
pub const STATUS: &str = "/masters/status";
/// The value of [`ReplaceMaster::disk`] for a master without a registered disk.
pub const NO_DISK: &str = "none";

/// Status of one master, in its own view of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterStatus {
    /// `host:port` at which the master has answered. The client sets it.
    #[serde(skip)]
    pub answered_at: String,
    /// The number of this master.
    pub id: MemberId,
    /// The release that this master runs.
    pub version: String,
    /// The release of this master as a number, such as 4000 for 0.4.0.
    pub protocol: u32,
    /// The ID of the cluster. Absent until the master belongs to one.
    #[serde(with = "crate::text::optional_uuid")]
    pub cluster: Option<Uuid>,
    /// Master that leads in `term`, if this master knows it.
    pub leader: Option<MemberId>,
    /// The current term of Raft.
    pub term: u64,
    /// Index of the last committed entry of the log.
    pub commit: u64,
    /// Index of the last entry that this master has applied to its registry.
    pub applied: u64,
    /// The entries that this master stores.
    #[serde(default)]
    pub log: LogRange,
    /// The snapshot that replaces the earlier entries.
    #[serde(default)]
    pub snapshot: SnapshotSize,
    /// All members of the cluster.
    pub masters: Vec<Member>,
    /// Describes the change of members that is in progress. Only the leader reports it.
    pub change: Option<String>,
}

/// A range of entries of the replicated log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRange {
    /// Index of the oldest entry.
    pub first: u64,
    /// Index of the newest entry.
    pub last: u64,
}

/// The extent of a snapshot of the registry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotSize {
    /// Index of the last entry that the snapshot contains.
    pub index: u64,
    /// Size of the encoded snapshot.
    pub bytes: u64,
}

/// Member of the cluster, as another master describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The number of this member.
    pub id: MemberId,
    /// `host:port`, as registered.
    pub address: String,
    /// Short ID of the registered disk. Absent until the master has contacted a leader.
    pub disk: Option<String>,
    /// Its part in elections.
    pub role: MemberRole,
    /// Index of the last entry that this member has stored. Only the leader reports it.
    pub matched: Option<u64>,
    /// Whether the leader has recently received messages of this member. Only the leader reports it.
    pub active: Option<bool>,
}

/// The part of a member in elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberRole {
    /// Has won the last election.
    Leader,
    /// Votes, and may be elected.
    Follower,
    /// Receives the log but does not vote yet.
    Learner,
}

/// Body of `POST /masters/add`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AddMaster {
    /// The number of the new master.
    pub id: MemberId,
    /// Its address as `host:port`.
    pub address: String,
}

/// Body of `POST /masters/remove`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RemoveMaster {
    /// The number of the master.
    pub id: MemberId,
}

/// Body of `POST /masters/replace`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplaceMaster {
    /// The master that is removed.
    pub old: MemberId,
    /// The master that is added. It may equal `old` if its work directory is empty.
    pub new: MemberId,
    /// Address of the new master as `host:port`.
    pub address: String,
    /// The disk that is replaced, only if both IDs are equal. With it, a repeated request cannot remove the
    /// new disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<String>,
}

/// Body of `POST /masters/transfer`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TransferLeadership {
    /// The master that shall lead. Absent: the leader chooses.
    pub to: Option<MemberId>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_pages_are_parsed() {
        let page = r#"{
            "cluster": "0123abcd-0000-4000-8000-00000000ffff", "id": 2, "leader": 1, "term": 3, "commit": 9,
            "applied": 8, "log": { "first": 1, "last": 9 }, "snapshot": { "index": 0, "bytes": 0 },
            "change": null, "version": "0.2.0", "protocol": 1,
            "masters": [{ "id": 1, "address": "a:5050", "role": "leader", "matched": null, "active": null }]
        }"#;
        let status: MasterStatus = serde_json::from_str(page).unwrap();
        let cluster = status.cluster.expect("the cluster has an ID");
        assert_eq!(cluster.to_string(), "0123abcd-0000-4000-8000-00000000ffff");
        assert_eq!((status.id, status.leader, status.applied), (MemberId(2), Some(MemberId(1)), 8));
        assert_eq!(status.masters[0].role, MemberRole::Leader);
        assert!(serde_json::from_str::<MasterStatus>(&page.replace("0123abcd", "0123")).is_err());
    }
}
