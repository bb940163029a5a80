//! The subnets of agents. An agent retains its subnet as long as it may have containers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use ipnet::Ipv4Net;
use libactor::Time;
use protocol::AgentId;
use protocol::directory::ListedHost;
use protocol::planning::Capacity;
use serde::{Deserialize, Serialize};

use crate::core::{Alarm, Jobs, Obstacle};
use crate::limits::{SUBNET_GRACE, SUBNET_REST};

/// The subnet of an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SubnetLease {
    /// The range of the whole network.
    pub range: Ipv4Net,
    /// The agent's entry in the directory.
    pub host: ListedHost,
    /// The time at which the agent has left the directory. No other agent gets the subnet for a while.
    pub released_at: Option<Time>,
}

impl Jobs {
    /// Returns an agent's entry without its subnet, if the agent can join the network.
    fn applicant(&self, agent: &Capacity) -> Result<ListedHost, Obstacle> {
        let identity = agent.network.ok_or(Obstacle::NoClusterNetwork)?.identity;
        let address = agent.address.parse().map_err(|_| Obstacle::NoClusterNetwork)?;
        if matches!(address, SocketAddr::V4(own) if self.cluster_range().0.contains(own.ip())) {
            return Err(Obstacle::InClusterRange);
        }
        Ok(ListedHost { address, subnet: Ipv4Net::default(), identity })
    }

    /// Checks that an agent is in the network, or would join it for a job.
    pub(in crate::core) fn check_network_on(&self, id: &AgentId, agent: &Capacity) -> Result<(), Obstacle> {
        self.applicant(agent)?;
        let subnets = &self.tables.subnets;
        let has_room =
            subnets.contains_key(id) || subnets.len() < self.cluster_range().subnet_count() as usize;
        if has_room { Ok(()) } else { Err(Obstacle::NoSubnet) }
    }

    pub(super) fn update_subnets(&mut self) {
        let range = self.cluster_range();
        let entry = |id: &AgentId| Some((id.clone(), self.applicant(self.agent(id)?).ok()?));
        let applicants: BTreeMap<AgentId, ListedHost> = self.agent_ids().filter_map(entry).collect();
        self.release_subnets(&applicants);
        let mut taken: BTreeSet<Ipv4Net> =
            self.tables.subnets.values().map(|lease| lease.host.subnet).collect();
        for (id, host) in applicants {
            let old = self.tables.subnets.get(&id);
            let unused = || range.subnets_for(id.as_str()).find(|subnet| taken.insert(*subnet));
            let Some(subnet) = old.map(|lease| lease.host.subnet).or_else(unused) else { continue };
            let lease =
                SubnetLease { range: range.0, host: ListedHost { subnet, ..host }, released_at: None };
            if old != Some(&lease) {
                tracing::info!(agent_id = %id, %subnet, "agent added to the network 'cluster'");
                self.tables.subnets.insert(id, lease);
                self.reconsider_agents();
            }
        }
        let listed = self.tables.subnets.iter().filter(|(_, lease)| lease.released_at.is_none());
        self.network.directory.hosts = listed.map(|(id, lease)| (id.clone(), lease.host.clone())).collect();
        self.network.directory.range = range.0;
    }

    fn release_subnets(&mut self, applicants: &BTreeMap<AgentId, ListedHost>) {
        let now = self.now;
        let addresses: BTreeSet<SocketAddr> = applicants.values().map(|host| host.address).collect();
        // WireGuard has one address for each key, so the old entry of a host that has moved would divert its traffic.
        let keys: BTreeSet<_> = applicants
            .values()
            .filter(|host| host.identity.wireguard)
            .map(|host| host.identity.public_key)
            .collect();
        let with_abandoned: BTreeSet<AgentId> =
            self.tables.abandoned.values().map(|task| task.agent_id.clone()).collect();
        let earlier = std::mem::take(&mut self.network.absent);
        for id in
            self.tables.subnets.keys_where(|_| true).into_iter().filter(|id| !applicants.contains_key(id))
        {
            let lease = &self.tables.subnets[&id];
            let since = earlier.get(&id).map_or(now, |since| now.min(*since));
            let is_empty = self.tasks_on(&id).next().is_none() && !with_abandoned.contains(&id);
            let has_successor =
                addresses.contains(&lease.host.address) || keys.contains(&lease.host.identity.public_key);
            match lease.released_at {
                Some(at) if at + SUBNET_REST <= now => {
                    self.tables.subnets.remove(&id);
                }
                None if has_successor || (is_empty && since + SUBNET_GRACE <= now) => {
                    self.tables.subnets.edit(&id).released_at = Some(now);
                }
                Some(_) | None => {}
            }
            self.network.absent.insert(id, since);
            self.timers.set(Alarm::Subnets, now + SUBNET_GRACE);
        }
    }
}
