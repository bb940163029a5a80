//! Status of a cluster's masters, as each of them reports it.

use std::collections::BTreeMap;

use api::masters::{MasterStatus, MemberId, MemberRole};
use libactor::detect::Lineage;

/// Statuses of all masters that have answered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterStatus(pub BTreeMap<MemberId, MasterStatus>);

fn supersedes(newer: &MasterStatus, older: &MasterStatus) -> bool {
    let lineage = |status: &MasterStatus| status.cluster.map(|cluster| Lineage::of_uuid(cluster.0));
    lineage(newer).zip(lineage(older)).is_some_and(|(newer, older)| newer.supersedes(older))
}

impl ClusterStatus {
    /// Adds the status of a master, and drops those of the masters from before a recovery.
    pub(crate) fn add(&mut self, status: MasterStatus) {
        self.0.retain(|_, known| !supersedes(&status, known));
        if !self.0.values().any(|known| supersedes(known, &status)) {
            self.0.insert(status.id, status);
        }
    }

    /// Reports whether the leader has lost contact with a member, on whose host the cluster may have been recovered.
    pub(crate) fn leader_misses_member(&self) -> bool {
        self.leader().is_some_and(|leader| leader.masters.iter().any(|member| member.active == Some(false)))
    }

    /// Returns the status of the leading master: of the masters that claim to lead, the one with the highest
    /// term.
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
                "master {id} does not belong to a cluster yet; add it with 'meseta cluster master --master=HOST:PORT add \
                 {id}=HOST:PORT', where --master names a master of the cluster"
            ));
        }
        let voters = newest.masters.iter().filter(|member| member.role != MemberRole::Learner);
        let all = voters.clone().count();
        let answering = voters.filter(|member| self.0.contains_key(&member.id)).count();
        let majority = all / 2 + 1;
        Some(if answering < majority {
            format!(
                "no master leads: {answering} of {all} voting masters answer, and {majority} are needed; start the others, \
                 or use 'meseta cluster master recover' if they are lost for good"
            )
        } else {
            "no master leads at the moment: an election is in progress, try again".to_owned()
        })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use api::masters::Member;

    use super::*;

    pub(crate) fn member(id: u64, role: MemberRole, matched: Option<u64>, active: Option<bool>) -> Member {
        Member { id: MemberId(id), address: format!("host{id}:5050"), disk: None, role, matched, active }
    }

    pub(crate) fn status(
        id: u64,
        term: u64,
        leader: Option<u64>,
        applied: u64,
        masters: Vec<Member>,
    ) -> MasterStatus {
        MasterStatus {
            version: "0.2.0".to_owned(),
            protocol: 1,
            answered_at: format!("host{id}:5050"),
            id: MemberId(id),
            cluster: None,
            leader: leader.map(MemberId),
            term,
            commit: 120,
            applied,
            log: Default::default(),
            snapshot: Default::default(),
            masters,
            change: None,
        }
    }

    pub(crate) fn cluster(statuses: impl IntoIterator<Item = MasterStatus>) -> ClusterStatus {
        ClusterStatus(statuses.into_iter().map(|status| (status.id, status)).collect())
    }

    #[test]
    fn leader_from_before_a_recovery_is_ignored_despite_its_term() {
        let leader = |id, term, generation| MasterStatus {
            cluster: Some(protocol::Uuid(Lineage { origin: 7, generation }.to_uuid())),
            ..status(id, term, Some(id), 9, Vec::new())
        };
        for answers in [[leader(1, 3, 2), leader(2, 90, 1)], [leader(2, 90, 1), leader(1, 3, 2)]] {
            let mut cluster = ClusterStatus::default();
            for answer in answers {
                cluster.add(answer);
            }
            assert_eq!(cluster.leader().unwrap().id, MemberId(1));
        }
    }

    #[test]
    fn leaderless_clusters_are_explained() {
        let voters = || (1..=3).map(|id| member(id, MemberRole::Follower, None, None)).collect();
        let reason =
            |statuses: Vec<MasterStatus>| cluster(statuses).leaderless_reason().expect("no master leads");
        assert_eq!(
            reason(vec![status(1, 7, None, 9, voters())]),
            "no master leads: 1 of 3 voting masters answer, and 2 are needed; start the others, \
                 or use 'meseta cluster master recover' if they are lost for good"
        );
        let two = vec![status(1, 7, None, 9, voters()), status(2, 7, None, 9, voters())];
        assert!(reason(two).contains("an election is in progress"));
        assert!(reason(vec![status(4, 0, None, 0, Vec::new())]).contains("add 4=HOST:PORT"));
    }
}
