//! Delivers the directory to the agents.
//!
//! A digest of the content names each directory. A new leader first sends only that digest, so a failover costs two small
//! messages for each agent. An agent gets the whole directory only if it lacks the previous one.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use libactor::{Time, Timers};
use protocol::AgentId;
use protocol::directory::{DIRECTORY_EXECUTOR, DirectoryReceipt, DirectoryUpdate, NetworkDirectory};
use protocol::messages::Call;

use super::ClusterNetwork;
use crate::core::alarms::Alarm;
use crate::core::fleet::Fleet;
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
    /// Whether any agent may need an update.
    is_due: bool,
    /// The registered agents that may need one in any case.
    pub(super) due_agents: BTreeSet<AgentId>,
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
        self.is_due = true;
        self.copies.retain(|id, _| directory.hosts.contains_key(id) || fleet.get(id).is_some());
        if self.has_started() && self.directory == *directory {
            return;
        }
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
        if is_current || self.sent_bytes > DIRECTORY_BYTES_PER_ROUND {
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
        let hosts: Vec<_> = if std::mem::take(&mut self.publication.is_due) {
            fleet.all().collect()
        } else {
            due_agents.iter().filter_map(|id| fleet.get(id)).collect()
        };
        let is_new_round = self.publication.sent_bytes == 0;
        // An agent without a subnet needs the reserved ports.
        for host in hosts.into_iter().filter(|host| host.capacity.connected) {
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
        self.publication.sent_bytes = 0;
        self.publication.is_due = true;
        for copy in self.publication.copies.values_mut() {
            copy.is_sent_in_round = false;
        }
    }

    pub(crate) fn record_receipt(&mut self, id: &AgentId, message: &[u8]) {
        let Some(copy) = self.publication.copies.get_mut(id) else { return };
        let Ok(DirectoryReceipt { digest }) = serde_json::from_slice(message) else { return };
        copy.confirmed = digest;
        if digest.is_none() {
            copy.assumed = None;
            self.publication.is_due = true;
        }
    }
}
