//! The roles of nodes and people, and the messages that each may send.

use std::fmt;
use std::str::FromStr;

use crate::validate::Invalid;

/// Role of a master in its certificate.
pub const MASTER: &str = "master";
/// Role of an agent in its certificate.
pub const AGENT: &str = "agent";
/// Role that a scheduler requests. Its certificate names the [`Level`] of its token instead.
pub const CLIENT: &str = "client";
/// Role of an executor that has logged in with its token.
pub const EXECUTOR: &str = "executor";

/// Role of a process without a login that belongs to an ordinary user of the host. It can only be an executor. Its principal has the
/// form `<user ID>/<inode of its socket>`.
pub const LOCAL_USER: &str = "user";

/// Kinds of requests that a subject can make. Each level includes the rights of the levels below it, except that viewers
/// cannot act as frameworks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// Reads the state of the cluster.
    Viewer,
    /// Also subscribes as a framework, and runs tasks.
    Framework,
    /// Also changes the cluster: agents, weights, frameworks of others.
    Operator,
    /// Also changes masters, tokens and secrets. ACLs do not restrict administrators.
    Admin,
}

impl Level {
    /// All levels, from the lowest.
    pub const ALL: [Self; 4] = [Self::Viewer, Self::Framework, Self::Operator, Self::Admin];

    /// Returns the name that tokens and messages use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Framework => "framework",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Level {
    type Err = Invalid;

    fn from_str(name: &str) -> Result<Self, Invalid> {
        let level = Self::ALL.into_iter().find(|level| level.name() == name);
        level.ok_or_else(|| {
            Invalid(format!("unknown role '{name}': expected admin, operator, framework or viewer"))
        })
    }
}

/// Senders of a kind of message.
enum Senders {
    /// Nodes with this role.
    Role(&'static str),
    /// Schedulers of this level or a higher one.
    Schedulers,
    /// Every node with a certificate.
    Nodes,
}

/// The start of the names of messages, and who may send them. Closed nodes drop all others. docs/internals/flows.md explains the table.
const SENDERS: &[(&str, Senders)] = &[
    // Raft, and its snapshots.
    ("meseta.master.", Senders::Role(MASTER)),
    ("libactor.detect.Leads", Senders::Role(MASTER)),
    ("libactor.detect.Watch", Senders::Nodes),
    ("libactor.publish.Update", Senders::Role(MASTER)),
    ("libactor.publish.Subscribe", Senders::Role(AGENT)),
    ("meseta.agent.Event", Senders::Role(MASTER)),
    ("meseta.agent.Call", Senders::Role(AGENT)),
    ("meseta.agent.FetchChunk", Senders::Role(AGENT)),
    ("meseta.agent.Inspect", Senders::Role(MASTER)),
    ("meseta.agent.IssueTicket", Senders::Role(MASTER)),
    ("meseta.scheduler.Event", Senders::Role(MASTER)),
    ("meseta.scheduler.Call", Senders::Schedulers),
    ("meseta.scheduler.Upload", Senders::Schedulers),
    ("meseta.store.Request", Senders::Schedulers),
    ("meseta.executor.Event", Senders::Role(AGENT)),
    ("meseta.executor.Call", Senders::Role(EXECUTOR)),
];

/// Reports whether a node with this role may send messages with this name.
pub fn may_send(role: &str, message: &str) -> bool {
    let senders = SENDERS.iter().find(|(start, _)| message.starts_with(start)).map(|(_, senders)| senders);
    let level = role.parse::<Level>().ok();
    match senders {
        Some(Senders::Role(sender)) => role == *sender,
        Some(Senders::Schedulers) => level.is_some_and(|level| level >= Level::Framework),
        Some(Senders::Nodes) => role == MASTER || role == AGENT || level.is_some(),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_send_only_the_messages_of_their_role() {
        let senders = |message: &str| {
            let roles = [MASTER, AGENT, EXECUTOR, "admin", "operator", "framework", "viewer", CLIENT, ""];
            roles.into_iter().filter(|role| may_send(role, message)).collect::<Vec<_>>().join(" ")
        };
        for (message, expected) in [
            ("meseta.master.Parcel", "master"),
            ("meseta.agent.Event", "master"),
            ("meseta.agent.Inspect", "master"),
            ("meseta.agent.FetchChunk", "agent"),
            ("meseta.agent.Call", "agent"),
            ("meseta.scheduler.Call", "admin operator framework"),
            ("meseta.scheduler.Upload", "admin operator framework"),
            ("meseta.store.Request", "admin operator framework"),
            ("meseta.executor.Call", "executor"),
            ("libactor.detect.Watch", "master agent admin operator framework viewer"),
            ("libactor.publish.Update", "master"),
            ("libactor.publish.Subscribe", "agent"),
            ("unknown", ""),
        ] {
            assert_eq!(senders(message), expected, "{message}");
        }
    }
}
