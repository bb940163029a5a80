//! Shows the status of the masters, as a table or as JSON.

use registry::MemberId;
use serde_json::{Value, json};

use crate::master_client::{ClusterStatus, MemberRole};
use crate::output::{Listing, single_line};

struct Row {
    id: MemberId,
    address: String,
    role: &'static str,
    term: Option<u64>,
    /// Index of the last log entry that the master is known to have.
    index: Option<u64>,
    /// Committed entries that the master has not received yet. `None` without a leader.
    lag: Option<u64>,
    reachable: &'static str,
}

fn rows(cluster: &ClusterStatus) -> Vec<Row> {
    let Some(newest) = cluster.newest() else { return Vec::new() };
    let leader = cluster.leader();
    let mut rows = Vec::new();
    for member in &newest.masters {
        let own = cluster.0.get(&member.id);
        let matched = leader.and(member.matched);
        let applied = own.map(|status| status.applied);
        let lag = leader.zip(matched.or(applied));
        rows.push(Row {
            id: member.id,
            address: member.address.clone(),
            role: match member.role {
                MemberRole::Learner => "learner",
                _ if leader.is_some_and(|leader| leader.id == member.id) => "leader",
                MemberRole::Leader | MemberRole::Follower => "follower",
            },
            term: own.map(|status| status.term),
            index: applied.or(matched),
            lag: lag.map(|(leader, index)| leader.commit.saturating_sub(index)),
            reachable: match (own, leader.and(member.active)) {
                (Some(_), Some(false)) => "from this host only",
                (Some(_), _) => "yes",
                (None, Some(true)) => "from the leader only",
                (None, _) => "no",
            },
        });
    }
    rows
}

/// Formats the status as a table for operators.
pub fn listing(cluster: &ClusterStatus) -> Listing {
    let number = |number: Option<u64>| number.map_or("-".to_owned(), |number| number.to_string());
    let headings = ["ID", "ADDRESS", "ROLE", "TERM", "INDEX", "LAG", "REACHABLE"];
    let (mut listing, document) = (Listing::new(&headings, &[]), json(cluster));
    for (position, row) in rows(cluster).into_iter().enumerate() {
        let Row { id, address, role, term, index, lag, reachable } = row;
        let (term, index, lag) = (number(term), number(index), number(lag));
        listing.push(
            [id.to_string(), address, role.into(), term, index, lag, reachable.into()],
            document["masters"][position].clone(),
        );
    }
    if let Some(newest) = cluster.newest() {
        listing.notes.extend(newest.cluster.map(|id| format!("cluster {id}")));
        listing
            .notes
            .extend(newest.change.as_deref().map(|change| format!("in progress: {}", single_line(change))));
    }
    listing.within(document, "masters")
}

/// Formats the status as JSON for scripts.
fn json(cluster: &ClusterStatus) -> Value {
    let newest = cluster.newest();
    let active = |id: MemberId| {
        let members = cluster.leader().map_or(&[][..], |leader| &leader.masters);
        members.iter().find(|member| member.id == id).and_then(|member| member.active)
    };
    let master = |row: Row| {
        let Row { id, address, role, term, index, lag, .. } = row;
        json!({
            "id": id, "address": address, "role": role, "term": term, "index": index, "lag": lag,
            "answers": cluster.0.contains_key(&id), "heard_by_leader": active(id),
        })
    };
    let masters: Vec<_> = rows(cluster).into_iter().map(master).collect();
    json!({
        "cluster": newest.and_then(|newest| newest.cluster).map(|id| id.to_string()),
        "leader": cluster.leader().map(|leader| leader.id),
        "term": newest.map(|newest| newest.term),
        "commit": newest.map(|newest| newest.commit),
        "change": newest.and_then(|newest| newest.change.clone()),
        "masters": masters,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::master_client::Member;
    use crate::master_client::status_tests::{cluster, member, status};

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
ID  ADDRESS     ROLE      TERM  INDEX  LAG  REACHABLE
1   host1:5050  leader    7     120    0    yes
2   host2:5050  follower  6     15     100  yes
3   host3:5050  learner   -     -      -    no
in progress: adding master 3
";
        assert_eq!(listing(&cluster).text(), expected);
        assert_eq!(cluster.leaderless_reason(), None);
        let json = json(&cluster);
        assert_eq!((&json["leader"], &json["term"], &json["commit"]), (&json!(1), &json!(7), &json!(120)));
        let second = json!({
            "id": 2, "address": "host2:5050", "role": "follower", "term": 6, "index": 15, "lag": 100,
            "answers": true, "heard_by_leader": true,
        });
        assert_eq!(json["masters"][1], second);
        assert_eq!(json["masters"][2]["answers"], json!(false));
    }

    #[test]
    fn unreachable_masters_are_listed_without_a_leader() {
        let voters = (1..=3).map(|id| member(id, MemberRole::Follower, None, None)).collect();
        let text = listing(&cluster([status(1, 7, None, 9, voters)])).text();
        assert!(text.contains("3   host3:5050  follower  -     -      -    no"), "{text}");
    }
}
