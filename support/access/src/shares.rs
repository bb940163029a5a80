//! The owners to which requests are charged, and their limits.
//!
//! The node limits the connections, bodies and messages of each share. The table here adds the requests for which an
//! endpoint has less room than that. Each number is a fraction of the endpoint's own limit.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use libactor::Identity;
use libactor::security::RequestLimit;
use libactor::sync::lock;

use crate::Level;
use crate::login::network;
use crate::messages::{AGENT, EXECUTOR, LOCAL_USER, MASTER};
use crate::realm::without_delegate;

/// Time for which a request waits for earlier ones that end by themselves.
const WAIT_FOR_RESPONSES: Duration = Duration::from_secs(30);
/// Time for which a request waits for streams. A client that reconnects may just have closed one.
const WAIT_FOR_STREAMS: Duration = Duration::from_secs(1);

/// Maximum number of executors whose team is remembered. Each request adds its executor again.
const MAX_KNOWN_EXECUTORS: usize = 16_384;

/// The claim of an executor's token that names its team, unless that is `default`.
pub const TEAM_CLAIM: &str = "team";

/// Gives all executors of a team one share, so that further executors bring a team no further connections.
#[derive(Debug, Default)]
pub struct ExecutorShares {
    /// Teams by the principals of their executors.
    teams: Mutex<BTreeMap<String, String>>,
}

impl ExecutorShares {
    /// Records the team of an executor that has just logged in.
    pub fn add(&self, principal: &str, team: &str) {
        let mut teams = lock(&self.teams);
        if teams.len() >= MAX_KNOWN_EXECUTORS {
            teams.clear();
        }
        teams.insert(principal.to_owned(), team.to_owned());
    }

    /// Returns the share of a client that is an executor of a team.
    pub fn share_of(&self, identity: &Identity) -> Option<String> {
        let principal = identity.principal().filter(|_| identity.role() == EXECUTOR)?;
        lock(&self.teams).get(principal).map(|team| format!("executors of {team}"))
    }
}

/// Returns the share of a client: its principal, or else its network. Administrators and daemons have none.
pub fn share_of(identity: &Identity, source: IpAddr) -> Option<String> {
    match (identity.role(), identity.principal()) {
        (role, _) if role == Level::Admin.name() || role == MASTER || role == AGENT => None,
        // The rest of the principal differs for each socket.
        (LOCAL_USER, Some(principal)) => principal.split('/').next().map(|user| format!("uid {user}")),
        (_, Some(principal)) => Some(format!("principal {principal}")),
        (_, None) => Some(format!("network {}", network(source))),
    }
}

/// Returns the limit for the requests of one share to a path of a daemon, which is [`MASTER`] or [`AGENT`].
pub fn limit_of(daemon: &str, path: &[String]) -> Option<RequestLimit> {
    let limit = |kind, concurrent, wait| Some(RequestLimit { kind, concurrent, wait });
    let path: Vec<&str> =
        without_delegate(path).into_iter().map(|name| name.trim_end_matches(".json")).collect();
    match path[..] {
        ["files", "download" | "archive", ..] | ["meseta", "v1", "sandbox", "download" | "archive", ..] => {
            limit("downloads", 8, WAIT_FOR_RESPONSES)
        }
        ["files" | "containers" | "monitor", ..]
        | ["meseta", "v1", "sandbox", ..]
        | ["meseta", "v1", "agents", "usage", ..] => {
            limit("reads of files and statistics", 4, WAIT_FOR_RESPONSES)
        }
        ["state" | "state-summary" | "slaves" | "agents" | "frameworks" | "tasks" | "roles", ..]
        | ["meseta", "v1", "operator" | "tasks" | "explain", ..] => {
            limit("reads of the state", 8, WAIT_FOR_RESPONSES)
        }
        ["api", "v1", "scheduler" | "executor", ..] => None,
        ["api", "v1", ..] if daemon == MASTER => {
            limit("calls and event streams of the operator API", 32, WAIT_FOR_RESPONSES)
        }
        ["ui", "api", "watch", ..] => limit("pages of the web interface", 16, WAIT_FOR_STREAMS),
        ["meseta", "v1", "jobs", "uploads", ..] => limit("uploads", 8, WAIT_FOR_RESPONSES),
        ["store", ..] => limit("requests to the store", 32, WAIT_FOR_RESPONSES),
        ["login", ..] => limit("logins", 4, WAIT_FOR_RESPONSES),
        _ => None,
    }
}

/// Returns the position of the entry that a full list evicts: the oldest one of the owner with the most entries, so
/// that a flood displaces nothing of other owners. `owners` starts with the owner of the oldest entry.
pub fn position_to_evict<T: Ord>(owners: impl IntoIterator<Item = T>) -> Option<usize> {
    let mut positions: BTreeMap<T, Vec<usize>> = BTreeMap::new();
    for (position, owner) in owners.into_iter().enumerate() {
        positions.entry(owner).or_default().push(position);
    }
    positions.into_values().min_by_key(|own| (Reverse(own.len()), own[0])).map(|own| own[0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_roles_hosts_and_sockets_give_no_further_share() {
        let share = |role: &str, principal: &str, host: u8| {
            share_of(&Identity::verified(role, Some(principal.into())), [10, 0, 0, host].into())
        };
        assert_eq!(share("viewer", "alice", 1), share("framework", "alice", 2));
        assert_ne!(share("viewer", "alice", 1), share("viewer", "bob", 1));
        assert_eq!(share(LOCAL_USER, "1000/7", 1), share(LOCAL_USER, "1000/8", 1));
        assert_eq!(share("admin", "alice", 1), None);
    }

    #[test]
    fn every_spelling_of_a_path_has_its_limit() {
        let limit =
            |path: &str| limit_of(MASTER, &path.split('/').map(Into::into).collect::<Vec<_>>()).unwrap();
        assert_eq!(limit("master/state.json/more"), limit("state"));
        assert_eq!(limit("master/api/v1/more"), limit("api/v1"));
        assert_eq!(limit("files/archive"), limit("files/download"));
        assert_eq!(limit("meseta/v1/sandbox/archive"), limit("files/download"));
    }
}
