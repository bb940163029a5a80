//! The proven identity of an agent.

use std::net::IpAddr;

use libactor::login::KeyFingerprint;

/// Node of an agent, as its certificate and its connection have proven it. An agent keeps its key as long as it has its work
/// directory, so only its own host can register under its ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
pub struct AgentNode {
    pub key: KeyFingerprint,
    /// Address of the agent's host. Absent if the agent is behind NAT: its address may belong to several hosts.
    pub ip: Option<IpAddr>,
    /// Name in the certificate, by which the node is revoked. With the key, it identifies an agent whose certificate is
    /// from a retired authority. Absent for agents of Mesos.
    pub name: Option<u64>,
}

impl AgentNode {
    /// Returns the number for the name in the certificate of an agent. No two names have the same number.
    pub fn number_of(name: &str) -> Option<u64> {
        u64::from_str_radix(name, 16).ok().filter(|number| format!("{number:016x}") == name)
    }

    /// Reports whether a sender is certainly another node. Nothing is known about senders in open clusters, and about agents that
    /// have registered there.
    pub fn differ(known: Option<&Self>, sender: Option<&Self>) -> bool {
        known.zip(sender).is_some_and(|(known, sender)| known.key != sender.key)
    }

    /// Returns the identity to store for an agent. The first key counts.
    pub(super) fn update(known: Option<Self>, new: Option<Self>) -> Option<Self> {
        if Self::differ(known.as_ref(), new.as_ref()) { known } else { new.or(known) }
    }
}
