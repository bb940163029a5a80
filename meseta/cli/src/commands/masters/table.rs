//! Shows the status of the masters, as a table or as JSON.

use api::masters::{Member, MemberId, MemberRole};
use client::ClusterStatus;
use serde::Serialize;

use crate::output::units::optional;
use crate::output::{Listing, single_line};

/// The fields around the list of masters, in the output for scripts.
#[derive(Serialize)]
struct ListedCluster<'a> {
    cluster: Option<String>,
    leader: Option<MemberId>,
    term: Option<u64>,
    commit: Option<u64>,
    change: Option<&'a str>,
}

/// A master, in the combined views of the leader and of the master itself.
#[derive(Serialize)]
struct ListedMaster<'a> {
    id: MemberId,
    address: &'a str,
    role: &'static str,
    /// The release of the master, if it has answered.
    version: Option<&'a str>,
    protocol: Option<u32>,
    term: Option<u64>,
    /// Index of the last log entry that the master is known to have.
    index: Option<u64>,
    /// Committed entries that the master has not received yet. Absent without a leader.
    lag: Option<u64>,
    /// Whether the master has answered this command.
    answers: bool,
    /// Whether the leader has recently received its messages. Absent without a leader.
    heard_by_leader: Option<bool>,
}

impl<'a> ListedMaster<'a> {
    fn new(cluster: &'a ClusterStatus, member: &'a Member) -> Self {
        let leader = cluster.leader();
        let own = cluster.0.get(&member.id);
        let matched = leader.and(member.matched);
        let applied = own.map(|status| status.applied);
        Self {
            id: member.id,
            address: &member.address,
            role: match member.role {
                MemberRole::Learner => "learner",
                _ if leader.is_some_and(|leader| leader.id == member.id) => "leader",
                MemberRole::Leader | MemberRole::Follower => "follower",
            },
            version: own.map(|status| status.version.as_str()),
            protocol: own.map(|status| status.protocol),
            term: own.map(|status| status.term),
            index: applied.or(matched),
            lag: leader.zip(matched.or(applied)).map(|(leader, index)| leader.commit.saturating_sub(index)),
            answers: own.is_some(),
            heard_by_leader: leader.and(member.active),
        }
    }

    fn reachable(&self) -> &'static str {
        match self.heard_by_leader {
            Some(false) if self.answers => "from this host only",
            Some(true) if !self.answers => "from the leader only",
            _ if self.answers => "yes",
            _ => "no",
        }
    }
}

/// Lists the members that the most reliable master reports.
pub fn listing(cluster: &ClusterStatus) -> Listing {
    let newest = cluster.newest();
    let mut listing =
        Listing::new(&["ID", "ADDRESS", "ROLE", "TERM", "INDEX", "LAG", "VERSION", "REACHABLE"], &[]);
    for member in newest.iter().flat_map(|newest| &newest.masters) {
        let master = ListedMaster::new(cluster, member);
        let cells = [
            master.id.to_string(),
            master.address.to_owned(),
            master.role.to_owned(),
            optional(master.term),
            optional(master.index),
            optional(master.lag),
            optional(master.version),
            master.reachable().to_owned(),
        ];
        listing.push(cells, &master);
    }
    let document = ListedCluster {
        cluster: newest.and_then(|newest| newest.cluster).map(|id| id.to_string()),
        leader: cluster.leader().map(|leader| leader.id),
        term: newest.map(|newest| newest.term),
        commit: newest.map(|newest| newest.commit),
        change: newest.and_then(|newest| newest.change.as_deref()),
    };
    listing.notes.extend(document.cluster.as_ref().map(|id| format!("cluster {id}")));
    listing.notes.extend(document.change.map(|change| format!("in progress: {}", single_line(change))));
    listing.within(&document, "masters")
}

#[cfg(test)]
mod tests {
    use api::masters::MasterStatus;
    use serde_json::json;

    use super::*;

    fn member(id: u64, role: MemberRole, matched: Option<u64>, active: Option<bool>) -> Member {
        Member { id: MemberId(id), address: format!("host{id}:5050"), disk: None, role, matched, active }
    }

    fn status(id: u64, term: u64, leader: Option<u64>, applied: u64, masters: Vec<Member>) -> MasterStatus {
        let page = json!({
            "id": id, "cluster": null, "leader": leader, "term": term, "commit": 120, "applied": applied,
            "masters": masters, "version": "0.2.0", "protocol": 5,
        });
        serde_json::from_value(page).unwrap()
    }

    fn cluster(statuses: impl IntoIterator<Item = MasterStatus>) -> ClusterStatus {
        ClusterStatus(statuses.into_iter().map(|status| (status.id, status)).collect())
    }

    fn members(matched: [Option<u64>; 3], active: [Option<bool>; 3]) -> Vec<Member> {
        let roles = [MemberRole::Leader, MemberRole::Follower, MemberRole::Learner];
        (0..3).map(|at| member(at as u64 + 1, roles[at], matched[at], active[at])).collect()
    }

    #[test]
    fn the_leaders_view_is_combined_with_each_masters_own_position() {
        let by_leader = members([Some(130), Some(20), None], [Some(true), Some(true), Some(false)]);
        let mut leader = status(1, 7, Some(1), 120, by_leader);
        leader.change = Some("adding master 3".into());
        // Master 2 was disconnected, and still believes that it leads.
        let outdated = status(2, 6, Some(2), 15, members([None; 3], [None; 3]));
        let cluster = cluster([leader, outdated]);
        let expected = "\
ID  ADDRESS     ROLE      TERM  INDEX  LAG  VERSION  REACHABLE
1   host1:5050  leader    7     120    0    0.2.0    yes
2   host2:5050  follower  6     15     100  0.2.0    yes
3   host3:5050  learner   -     -      -    -        no
in progress: adding master 3
";
        assert_eq!(listing(&cluster).text(), expected);
        assert_eq!(cluster.leaderless_reason(), None);
        let json = listing(&cluster).json();
        assert_eq!((&json["leader"], &json["term"], &json["commit"]), (&json!(1), &json!(7), &json!(120)));
        let second = json!({
            "id": 2, "address": "host2:5050", "role": "follower", "term": 6, "index": 15, "lag": 100,
            "answers": true, "heard_by_leader": true, "version": "0.2.0", "protocol": 5,
        });
        assert_eq!(json["masters"][1], second);
        assert_eq!(json["masters"][2]["answers"], json!(false));
    }

    #[test]
    fn unreachable_masters_are_listed_without_a_leader() {
        let voters = (1..=3).map(|id| member(id, MemberRole::Follower, None, None)).collect();
        let text = listing(&cluster([status(1, 7, None, 9, voters)])).text();
        assert!(text.contains("3   host3:5050  follower  -     -      -    -        no"), "{text}");
    }
}
