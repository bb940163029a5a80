//! Delivers the directory to the agents.
//!
//! A digest of the content names each directory. A new leader first sends only that digest, so a failover costs two small
//! messages for each agent. An agent gets the whole directory only if it lacks the previous one.

use std::collections::{BTreeMap, BTreeSet};

use api::jobs::BlockedPort;
use bytes::Bytes;
use libactor::{Time, Timers};
use protocol::AgentId;
use protocol::directory::{DIRECTORY_EXECUTOR, DirectoryReceipt, DirectoryUpdate, NetworkDirectory};
use protocol::features::FIRST_UNPRIVILEGED_PORT;
use protocol::messages::Call;

use super::ClusterNetwork;
use crate::alarms::Alarm;
use crate::fleet::Fleet;
use crate::launch::json_hash;
use crate::limits::{DIRECTORY_BYTES_PER_ROUND, DIRECTORY_ROUND};

/// The last directory, and the progress of its delivery.
#[derive(Debug, Default)]
pub(super) struct Publication {
    directory: NetworkDirectory,
    digest: Option<u64>,
    /// The encoded updates that lead to the directory, by their base.
    updates: BTreeMap<Option<u64>, Bytes>,
    copies: BTreeMap<AgentId, AgentCopy>,
    /// Size of the updates in the present round, in bytes.
    sent_bytes: usize,
    /// The registered agents that may need an update.
    due_agents: BTreeSet<AgentId>,
    /// The agents that need an update in the next round, unless their receipts arrive before it.
    waiting_agents: BTreeSet<AgentId>,
    /// The published ports that registered agents cannot serve. No set is empty.
    blocked_ports: BTreeMap<AgentId, BTreeSet<u16>>,
}

/// The scheduler's picture of one agent's directory.
#[derive(Debug)]
struct AgentCopy {
    incarnation: u64,
    /// The digest that the agent has, unless a message was lost.
    assumed: Option<u64>,
    confirmed: Option<u64>,
    is_sent_in_round: bool,
}

impl Publication {
    pub(super) fn has_started(&self) -> bool {
        self.digest.is_some()
    }

    pub(super) fn set(&mut self, directory: &NetworkDirectory, fleet: &Fleet) {
        if self.has_started() && self.directory == *directory {
            return;
        }
        fleet.count_steps(fleet.all().len());
        self.copies.retain(|id, _| directory.hosts.contains_key(id) || fleet.get(id).is_some());
        self.due_agents = fleet.all().map(|host| host.id.clone()).collect();
        let digest = json_hash(directory);
        let encode = |old: &NetworkDirectory, base: Option<u64>| {
            let update = DirectoryUpdate::between(old, base, directory, digest);
            (base, Bytes::from(serde_json::to_vec(&update).expect("a directory must have only textual keys")))
        };
        let whole = encode(&NetworkDirectory::default(), None);
        self.updates = [encode(&self.directory, self.digest), encode(directory, Some(digest)), whole].into();
        self.directory = directory.clone();
        self.digest = Some(digest);
    }

    pub(super) fn check_rounds(&self) {
        for (id, copy) in &self.copies {
            assert!(
                !copy.is_sent_in_round || self.waiting_agents.contains(id),
                "{id} must be in the next round"
            );
        }
    }

    /// Notes that an agent has registered, or has another state.
    pub(super) fn note_agent(&mut self, id: &AgentId) {
        if self.has_started() {
            self.due_agents.insert(id.clone());
        }
    }

    /// Notes that an agent is no longer registered. If the directory lists that agent, a delta may suffice at its return.
    pub(super) fn remove_agent(&mut self, id: &AgentId) {
        self.blocked_ports.remove(id);
        self.request_receipt(id);
        self.due_agents.remove(id);
        self.waiting_agents.remove(id);
        if !self.directory.hosts.contains_key(id) {
            self.copies.remove(id);
        } else if let Some(copy) = self.copies.get_mut(id) {
            copy.is_sent_in_round = false;
        }
    }

    /// Lets an agent confirm its directory at its return, because a report of its blocked ports may be lost meanwhile.
    pub(super) fn request_receipt(&mut self, id: &AgentId) {
        if let Some(copy) = self.copies.get_mut(id) {
            copy.confirmed = None;
        }
    }

    /// Describes a published port that some connected agents cannot serve.
    pub(super) fn blocked_port(&self, fleet: &Fleet, port: u16) -> Option<BlockedPort> {
        let connected = |id: &AgentId| fleet.agent(id).filter(|agent| agent.connected);
        let reporters = self.blocked_ports.iter().filter(|(_, ports)| ports.contains(&port));
        let mut agents = reporters.filter_map(|(id, _)| connected(id));
        // The agents of one host share its ports.
        let hosts: BTreeSet<_> = agents.clone().map(|agent| &agent.info.hostname).collect();
        let first = hosts.first()?;
        let place = match hosts.len() {
            1 => first.to_string(),
            count => format!("{count} hosts, such as {first}"),
        };
        let needs_root = port < FIRST_UNPRIVILEGED_PORT
            && agents.all(|agent| agent.network.is_some_and(|own| own.identity.is_rootless));
        let message = if needs_root {
            format!("port {port} refuses connections; a cluster without root needs a port from 1024 on")
        } else {
            format!(
                "port {port} belongs to another program on {place}; stop that program, or publish another port"
            )
        };
        let mut members = self.directory.hosts.keys().filter_map(connected).map(|agent| &agent.info.hostname);
        let serving_host = members.find(|name| !hosts.contains(name)).cloned();
        Some(BlockedPort { port, message, serving_host })
    }

    /// Returns the update that an agent needs now.
    fn next_update(&mut self, id: &AgentId, incarnation: u64) -> Option<Bytes> {
        let unknown =
            || AgentCopy { incarnation, assumed: self.digest, confirmed: None, is_sent_in_round: false };
        let copy = self.copies.entry(id.clone()).or_insert_with(unknown);
        if copy.incarnation != incarnation {
            *copy = unknown();
        }
        let is_current =
            copy.assumed == self.digest && (copy.confirmed == self.digest || copy.is_sent_in_round);
        if is_current {
            return None;
        }
        self.waiting_agents.insert(id.clone());
        if self.sent_bytes > DIRECTORY_BYTES_PER_ROUND {
            return None;
        }
        let update = self.updates.get(&copy.assumed).or(self.updates.get(&None))?;
        *copy = AgentCopy { is_sent_in_round: true, ..unknown() };
        self.sent_bytes += update.len();
        Some(update.clone())
    }
}

impl ClusterNetwork {
    pub(crate) fn send_directory(
        &mut self,
        fleet: &Fleet,
        timers: &mut Timers<Alarm>,
        now: Time,
    ) -> Vec<Call> {
        let mut calls = Vec::new();
        let due_agents = std::mem::take(&mut self.publication.due_agents);
        fleet.count_steps(due_agents.len());
        let hosts = due_agents.iter().filter_map(|id| fleet.get(id));
        let is_new_round = self.publication.sent_bytes == 0;
        // An agent without a subnet needs the reserved ports.
        for host in hosts.filter(|host| host.capacity.connected) {
            let publication = &mut self.publication;
            if let Some(data) =
                host.capacity.network.and_then(|own| publication.next_update(&host.id, own.incarnation))
            {
                calls.push(Call::Message {
                    agent_id: host.id.clone(),
                    executor_id: DIRECTORY_EXECUTOR.into(),
                    data,
                });
            }
        }
        if is_new_round && self.publication.sent_bytes > 0 {
            timers.set(Alarm::Directory, now + DIRECTORY_ROUND);
        }
        calls
    }

    /// Allows further updates, and repeats those without a receipt.
    pub(crate) fn start_round(&mut self) {
        let publication = &mut self.publication;
        publication.sent_bytes = 0;
        for id in std::mem::take(&mut publication.waiting_agents) {
            if let Some(copy) = publication.copies.get_mut(&id) {
                copy.is_sent_in_round = false;
            }
            publication.due_agents.insert(id);
        }
    }

    pub(crate) fn record_receipt(&mut self, id: &AgentId, message: &[u8]) {
        let Some(copy) = self.publication.copies.get_mut(id) else { return };
        let Ok(DirectoryReceipt { digest, blocked_ports }) = serde_json::from_slice(message) else { return };
        copy.confirmed = digest;
        if digest.is_none() {
            copy.assumed = None;
        }
        if blocked_ports.is_empty() {
            self.publication.blocked_ports.remove(id);
        } else {
            self.publication.blocked_ports.insert(id.clone(), blocked_ports);
        }
        // After a late receipt of an earlier directory, the agent must confirm the present one again.
        if digest != self.publication.digest {
            self.publication.due_agents.insert(id.clone());
        }
    }
}
