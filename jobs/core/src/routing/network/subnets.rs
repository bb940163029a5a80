//! The subnets of agents. An agent retains its subnet as long as it may have containers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use api::cluster::AgentCapacity;
use ipnet::Ipv4Net;
use libactor::Time;
use protocol::AgentId;
use protocol::directory::ListedHost;

use super::ClusterNetwork;
use crate::fleet::{Fleet, Host, Obstacle};
use crate::limits::{SUBNET_GRACE, SUBNET_REST};
use crate::store::{SubnetLease, Tables};

impl ClusterNetwork {
    /// Returns an agent's entry without its subnet, if the agent can join the network.
    fn applicant(&self, tables: &Tables, agent: &AgentCapacity) -> Result<ListedHost, Obstacle> {
        let identity = agent.network.ok_or(Obstacle::NoClusterNetwork)?.identity;
        let address = agent.address.parse().map_err(|_| Obstacle::NoClusterNetwork)?;
        if matches!(address, SocketAddr::V4(own) if self.cluster_range(tables).0.contains(own.ip())) {
            return Err(Obstacle::InClusterRange);
        }
        Ok(ListedHost { address, subnet: Ipv4Net::default(), identity })
    }

    /// Checks that an agent is in the network, or would join it for a job.
    pub(crate) fn check_network_on(
        &self,
        tables: &Tables,
        id: &AgentId,
        agent: &AgentCapacity,
    ) -> Result<(), Obstacle> {
        self.applicant(tables, agent)?;
        let subnets = &tables.subnets;
        let has_room =
            subnets.contains_key(id) || subnets.len() < self.cluster_range(tables).subnet_count() as usize;
        if has_room { Ok(()) } else { Err(Obstacle::NoSubnet) }
    }

    /// Reports whether an agent has exactly the subnet that its state calls for, which may be none.
    pub(super) fn has_current_lease(&self, tables: &Tables, fleet: &Fleet, id: &AgentId) -> bool {
        let applicant = fleet.agent(id).and_then(|agent| self.applicant(tables, agent).ok());
        match (tables.subnets.get(id), applicant) {
            (Some(lease), Some(host)) => {
                lease.host == ListedHost { subnet: lease.host.subnet, ..host }
                    && lease.released_at.is_none()
                    && !lease.is_lost
                    && !self.absent.contains_key(id)
            }
            (Some(_), None) => false,
            (None, Some(_)) => self.users.is_empty() && tables.subnets.is_empty(),
            (None, None) => true,
        }
    }

    /// Lets the other hosts reset their connections to an agent's containers, unless they still reach these.
    pub(crate) fn give_up_host(&mut self, tables: &mut Tables, id: &AgentId) {
        if tables.subnets.get(id).is_some_and(|lease| !lease.is_lost) {
            tables.subnets.edit(id).is_lost = true;
            self.reconsider_agents();
        }
    }

    pub(super) fn update_subnets(&mut self, tables: &mut Tables, fleet: &Fleet, now: Time) -> bool {
        fleet.count_steps(fleet.all().len());
        let mut has_joined = false;
        let range = self.cluster_range(tables);
        let entry = |host: &Host| Some((host.id.clone(), self.applicant(tables, &host.capacity).ok()?));
        let applicants: BTreeMap<AgentId, ListedHost> = fleet.all().filter_map(entry).collect();
        self.release_subnets(tables, fleet, now, &applicants);
        let mut taken: BTreeSet<Ipv4Net> = tables.subnets.values().map(|lease| lease.host.subnet).collect();
        for (id, host) in applicants {
            let old = tables.subnets.get(&id);
            let unused = || range.subnets_for(id.as_str()).find(|subnet| taken.insert(*subnet));
            let Some(subnet) = old.map(|lease| lease.host.subnet).or_else(unused) else { continue };
            let is_lost = old.is_some_and(|lease| lease.is_lost) && !fleet.is_connected(&id);
            let lease = SubnetLease {
                range: range.0,
                host: ListedHost { subnet, ..host },
                released_at: None,
                is_lost,
            };
            if old != Some(&lease) {
                tracing::info!(agent_id = %id, %subnet, "agent added to the network 'cluster'");
                tables.subnets.insert(id, lease);
                has_joined = true;
            }
        }
        let listed = tables.subnets.iter().filter(|(_, lease)| lease.released_at.is_none());
        let lost = listed.clone().map(|(_, lease)| lease).filter(|lease| lease.is_lost);
        self.directory.lost_subnets = lost.map(|lease| lease.host.subnet).collect();
        self.directory.hosts = listed.map(|(id, lease)| (id.clone(), lease.host.clone())).collect();
        self.directory.range = range.0;
        has_joined
    }

    fn release_subnets(
        &mut self,
        tables: &mut Tables,
        fleet: &Fleet,
        now: Time,
        applicants: &BTreeMap<AgentId, ListedHost>,
    ) {
        let addresses: BTreeSet<SocketAddr> = applicants.values().map(|host| host.address).collect();
        // WireGuard has one address for each key, so the old entry of a host that has moved would divert its traffic.
        let keys: BTreeSet<_> = applicants
            .values()
            .filter(|host| host.identity.wireguard)
            .map(|host| host.identity.public_key)
            .collect();
        let earlier = std::mem::take(&mut self.absent);
        for id in tables.subnets.keys_where(|_| true).into_iter().filter(|id| !applicants.contains_key(id)) {
            let lease = &tables.subnets[&id];
            let since = earlier.get(&id).map_or(now, |since| now.min(*since));
            let is_empty = fleet.tasks_on(&id).next().is_none() && tables.abandoned.keys_on(&id).is_empty();
            let has_successor =
                addresses.contains(&lease.host.address) || keys.contains(&lease.host.identity.public_key);
            match lease.released_at {
                Some(at) if at + SUBNET_REST <= now => {
                    tables.subnets.remove(&id);
                }
                None if has_successor || (is_empty && since + SUBNET_GRACE <= now) => {
                    tables.subnets.edit(&id).released_at = Some(now);
                }
                Some(_) | None => {}
            }
            self.absent.insert(id, since);
        }
    }
}
