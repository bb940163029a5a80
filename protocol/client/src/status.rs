//! Status of a cluster's masters, as reported by each of them at `/masters/status`.

use std::collections::BTreeMap;

use protocol::Uuid;
use registry::{ClusterId, MemberId};
use serde::{Deserialize, Deserializer, de};

/// Status of one master, in its own view of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct MasterStatus {
    /// `host:port` at which the master has answered.
    #[serde(skip)]
    pub answered_at: String,
    pub id: MemberId,
    /// `None` until the master belongs to a cluster.
    #[serde(deserialize_with = "cluster_id")]
    pub cluster: Option<ClusterId>,
    /// Master that leads in `term`, if this master knows it.
    pub leader: Option<MemberId>,
    pub term: u64,
    /// Index of the last committed entry of the log.
    pub commit: u64,
    /// Index of the last entry that this master has applied to its registry.
    pub applied: u64,
    /// All members of the cluster.
    pub masters: Vec<Member>,
    /// Describes the change of members that is in progress. Only the leader reports it.
    pub change: Option<String>,
}

/// Member of the cluster, as another master describes it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Member {
    pub id: MemberId,
    /// `host:port`, as registered.
    pub address: String,
    /// Short ID of the registered disk. Older masters do not report it.
    #[serde(default)]
    pub disk: Option<String>,
    pub role: MemberRole,
    /// Index of the last entry that this member has stored. Only the leader reports it.
    pub matched: Option<u64>,
    /// Whether the leader has recently received messages of this member. Only the leader reports it.
    pub active: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberRole {
    Leader,
    Follower,
    /// Receives the log but does not vote yet.
    Learner,
}

/// Statuses of all masters that have answered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterStatus(pub BTreeMap<MemberId, MasterStatus>);

impl ClusterStatus {
    /// Returns the status of the leading master: of the masters that claim to lead, the one with the highest term.
    pub fn leader(&self) -> Option<&MasterStatus> {
        let leads = |status: &&MasterStatus| status.leader == Some(status.id);
        self.0.values().filter(leads).max_by_key(|status| status.term)
    }

    /// Returns the most reliable status: the leader's, or else that of the master with the longest registry.
    pub fn newest(&self) -> Option<&MasterStatus> {
        let newest = self.0.values().max_by_key(|status| (status.applied, status.term));
        self.leader().or(newest)
    }

    /// Explains why no master leads. `None` if one does.
    pub fn leaderless_reason(&self) -> Option<String> {
        if self.leader().is_some() {
            return None;
        }
        let newest = self.newest()?;
        if newest.masters.is_empty() {
            let id = newest.id;
            return Some(format!(
                "master {id} does not belong to a cluster yet; add it with 'meseta masters --master=HOST:PORT add \
                 {id}=HOST:PORT', where --master names a master of the cluster"
            ));
        }
        let voters = newest.masters.iter().filter(|member| member.role != MemberRole::Learner);
        let (answering, all) = voters.fold((0, 0), |(answering, all), member| {
            (answering + usize::from(self.0.contains_key(&member.id)), all + 1)
        });
        let majority = all / 2 + 1;
        Some(if answering < majority {
            format!(
                "no master leads: {answering} of {all} voting masters answer, and {majority} are needed; start the others"
            )
        } else {
            "no master leads at the moment: an election is in progress, try again".to_owned()
        })
    }
}

fn cluster_id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<ClusterId>, D::Error> {
    let Some(text) = Option::<String>::deserialize(deserializer)? else { return Ok(None) };
    let digits = text.replace('-', "");
    match u128::from_str_radix(&digits, 16) {
        Ok(bits) if digits.len() == 32 => Ok(Some(ClusterId(Uuid(bits.to_be_bytes())))),
        _ => Err(de::Error::custom(format!("'{text}' is not the ID of a cluster"))),
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn member(id: u64, role: MemberRole, matched: Option<u64>, active: Option<bool>) -> Member {
        Member { id: MemberId(id), address: format!("host{id}:5050"), disk: None, role, matched, active }
    }

    pub fn status(
        id: u64,
        term: u64,
        leader: Option<u64>,
        applied: u64,
        masters: Vec<Member>,
    ) -> MasterStatus {
        MasterStatus {
            answered_at: format!("host{id}:5050"),
            id: MemberId(id),
            cluster: None,
            leader: leader.map(MemberId),
            term,
            commit: 120,
            applied,
            masters,
            change: None,
        }
    }

    pub fn cluster(statuses: impl IntoIterator<Item = MasterStatus>) -> ClusterStatus {
        ClusterStatus(statuses.into_iter().map(|status| (status.id, status)).collect())
    }

    #[test]
    fn leaderless_clusters_are_explained() {
        let voters = || (1..=3).map(|id| member(id, MemberRole::Follower, None, None)).collect();
        let reason =
            |statuses: Vec<MasterStatus>| cluster(statuses).leaderless_reason().expect("no master leads");
        assert_eq!(
            reason(vec![status(1, 7, None, 9, voters())]),
            "no master leads: 1 of 3 voting masters answer, and 2 are needed; start the others"
        );
        let two = vec![status(1, 7, None, 9, voters()), status(2, 7, None, 9, voters())];
        assert!(reason(two).contains("an election is in progress"));
        assert!(reason(vec![status(4, 0, None, 0, Vec::new())]).contains("add 4=HOST:PORT"));
    }

    #[test]
    fn status_pages_are_parsed() {
        let page = r#"{
            "cluster": "0123abcd-0000-4000-8000-00000000ffff", "id": 2, "leader": 1, "term": 3, "commit": 9, "applied": 8,
            "log": { "first": 1, "last": 9 }, "snapshot": { "index": 0, "bytes": 0 }, "change": null,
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
