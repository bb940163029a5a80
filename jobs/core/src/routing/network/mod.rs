//! The leader's part of the network `cluster`. A cluster in which no job has used the network stores nothing.
//!
//! | module | content |
//! |---|---|
//! | `range` | the division of the addresses |
//! | `subnets` | the agents in the network |
//! | `services` | names and virtual addresses |
//! | `ports` | the ports that the tasks of teams cannot bind |
//! | `publication` | the delivery of the directory |
//!
//! # Slow facts and fast facts
//! The leader decides the slow facts, and stores them: each agent's subnet, and each service's names, virtual address
//! and permitted teams. They travel as a *directory*, which agents keep on their disks. The agent of each instance
//! decides the fast facts: the instance's address, and whether it is ready. These travel directly between the hosts.
//!
//! So traffic, names and changes of readiness need no leader. On each host, one process combines both kinds of facts,
//! answers DNS, and brings the kernel to the resulting state. It outlives its agent, as tasks do, so that a restart
//! of the agent interrupts nothing. The kernel carries all traffic: WireGuard between hosts that both have it, VXLAN
//! between the others, and nftables for virtual addresses and for the separation of teams.
//!
//! A virtual address forwards all ports, because Compose files rarely declare them. A port takes a port of the host
//! only if something outside the network needs it. An explicit `service_port` is served by every agent, as in Docker
//! Swarm.
//!
//! The scheduler builds the directory once the first job uses the network, and sends the agents only the differences.
//! After a restore, it sends nothing until the recovery is confirmed. The search for a free subnet or address starts
//! at the hash of a name, so a restored cluster repeats its lost choices unless two names had collided.

mod ports;
mod publication;
mod range;
mod services;
mod subnets;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::ops::Range;

use access::AccessPolicy;
use api::job_file::JobId;
use libactor::{Time, Timers};
use protocol::AgentId;
use protocol::directory::NetworkDirectory;

pub use ports::PortSettings;
pub(crate) use ports::ports_of;
pub(crate) use range::CONTAINER_ADDRESSES;
pub use range::{ClusterRange, InvalidClusterRange};
pub(crate) use services::group_of;
pub(crate) use services::{full_name, is_listed, max_backends};

use crate::alarms::Alarm;
use crate::fleet::Fleet;
use crate::limits::{DIRECTORY_PAUSE_PER_AGENT, DIRECTORY_ROUND, FREE_DIRECTORY_AGENTS, SUBNET_GRACE};
use crate::store::Tables;

/// The state of the network that a new leader derives from the records.
#[derive(Debug, Default)]
pub(crate) struct ClusterNetwork {
    /// The range that the operator has chosen.
    configured: ClusterRange,
    /// The jobs that use the network, and have not ended.
    users: BTreeSet<JobId>,
    /// The values of the table of virtual addresses.
    taken: BTreeSet<Ipv4Addr>,
    /// Since when each agent with a subnet has not been registered.
    absent: BTreeMap<AgentId, Time>,
    ports: PortSettings,
    opened: ports::OpenedPorts,
    directory: NetworkDirectory,
    /// Whether the inputs of the directory have changed since the last publication.
    is_outdated: bool,
    /// Whether the policy or the masters' addresses have changed since the reserved ports were derived.
    may_have_other_ports: bool,
    /// Whether agents have changed since the last publication. They change all the time in a large cluster.
    have_agents_changed: bool,
    /// Whether the next update may give an agent a subnet.
    has_applicant: bool,
    /// The time after the last update in which the changes of agents are collected.
    pause: Range<Time>,
    publication: publication::Publication,
}

impl ClusterNetwork {
    pub(crate) fn set_cluster_range(&mut self, tables: &Tables, range: ClusterRange) {
        self.configured = range;
        self.is_outdated = true;
        if self.cluster_range(tables) != range {
            tracing::warn!(used = %self.cluster_range(tables), "--cluster_network applies only after all jobs in that network have ended");
        }
    }

    pub(crate) fn cluster_range(&self, tables: &Tables) -> ClusterRange {
        let stored = tables.subnets.values().next().and_then(|lease| lease.range.try_into().ok());
        stored.unwrap_or(self.configured)
    }

    pub(crate) fn index_network(&mut self, tables: &Tables) {
        self.taken = tables.addresses.values().copied().collect();
        self.is_outdated = true;
    }

    /// Reports whether an update is due, and starts the pause after it. An update concerns all agents, because each has a
    /// copy of the directory.
    fn start_update(&mut self, fleet: &Fleet, timers: &mut Timers<Alarm>, now: Time) -> bool {
        if !self.is_outdated && !self.have_agents_changed {
            return false;
        }
        if !self.is_outdated && self.pause.contains(&now) {
            timers.set_at_latest(Alarm::Subnets, self.pause.end);
            return false;
        }
        self.is_outdated = false;
        self.have_agents_changed = false;
        self.has_applicant = false;
        let further = fleet.all().len().saturating_sub(FREE_DIRECTORY_AGENTS) as u32;
        self.pause = now..now + (DIRECTORY_PAUSE_PER_AGENT * further).min(DIRECTORY_ROUND);
        true
    }

    /// Brings the directory up to date. Returns whether an agent has joined the network.
    pub(crate) fn update_directory(
        &mut self,
        tables: &mut Tables,
        fleet: &Fleet,
        policy: &AccessPolicy,
        masters: &str,
        timers: &mut Timers<Alarm>,
        now: Time,
    ) -> bool {
        if std::mem::take(&mut self.may_have_other_ports) {
            self.is_outdated |= !self.publication.has_started()
                || self.reserved_ports(tables, policy, masters) != self.directory.reserved_ports;
        }
        if !self.start_update(fleet, timers, now) {
            return false;
        }
        self.release_addresses(tables);
        if self.users.is_empty() && self.cluster_range(tables) != self.configured {
            tables.subnets.retain(|_| false);
        }
        self.directory.reserved_ports = self.reserved_ports(tables, policy, masters);
        if self.users.is_empty() && tables.subnets.is_empty() {
            // Even an empty directory is necessary, because the agents may have the ports of a previous leader.
            if self.publication.has_started() || policy.separates_teams() {
                let reserved_ports = self.directory.reserved_ports.clone();
                self.publication
                    .set(&NetworkDirectory { reserved_ports, ..NetworkDirectory::default() }, fleet);
            }
            return false;
        }
        let has_joined = self.update_subnets(tables, fleet, now);
        if !self.absent.is_empty() {
            timers.set(Alarm::Subnets, now + SUBNET_GRACE);
        }
        self.publication.set(&self.directory, fleet);
        has_joined
    }

    pub(crate) fn check_network(&self, tables: &Tables) {
        assert_eq!(self.taken.len(), tables.addresses.len(), "virtual addresses must be unique");
        let subnets: BTreeSet<_> = tables.subnets.values().map(|lease| lease.host.subnet).collect();
        assert_eq!(subnets.len(), tables.subnets.len(), "subnets must be unique");
        self.publication.check_rounds();
    }

    /// Lets the next update apply a new policy, or new addresses of the masters, to the reserved ports.
    pub(crate) fn reconsider_ports(&mut self) {
        self.may_have_other_ports = true;
    }

    /// Notes that an agent has come or gone, or has another state. It gets the present directory despite a pause, because
    /// its first tasks must not bind the reserved ports.
    pub(crate) fn note_agent(&mut self, tables: &Tables, fleet: &Fleet, id: &AgentId) {
        if !self.has_current_lease(tables, fleet, id) {
            self.reconsider_agents();
        }
        let Some(agent) = fleet.agent(id) else {
            self.publication.remove_agent(id);
            return;
        };
        if !agent.connected {
            self.publication.request_receipt(id);
        }
        self.publication.note_agent(id);
        self.has_applicant |= !self.users.is_empty()
            && tables.subnets.get(id).is_none_or(|lease| lease.released_at.is_some())
            && self.check_network_on(tables, id, agent).is_ok();
    }

    /// Ends the pause if an agent waits for its subnet, and a job in the network waits for agents.
    pub(crate) fn admit_applicants(&mut self, has_demand: impl Fn(&JobId) -> bool) {
        self.is_outdated |= self.has_applicant && self.users.iter().any(has_demand);
    }

    /// Lets the next update compare the agents with their subnets.
    pub(crate) fn reconsider_agents(&mut self) {
        self.have_agents_changed = true;
    }
}
