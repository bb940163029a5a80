//! The checks of new versions against the network `cluster`.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobId, JobSpec, PortSpec, VipHost};
use protocol::directory::{VXLAN_PORT, wireguard_port};
use protocol::{Ranges, TeamName};

use super::Admission;
use crate::core::answers::Refusal;
use crate::core::routing::{full_name, is_listed, ports_of};
use crate::core::store::JobVersion;
use crate::limits::{MAX_TEAM_NETWORK_ENTRIES, MAX_TEAM_SEGMENT_RULES};

/// The ports of hosts that no service may take over, with their uses.
const PROTECTED_PORTS: [(u16, &str); 2] = [(22, "SSH"), (VXLAN_PORT, "VXLAN")];

fn address_count(spec: &JobSpec) -> usize {
    1 + spec.task.ports.iter().flat_map(PortSpec::vips).count()
}

fn entry_count(spec: &JobSpec) -> usize {
    let discovery = spec.service().map(|service| &service.discovery);
    address_count(spec) + discovery.map_or(0, |names| names.aliases.len() + names.open_to.len())
}

/// Returns the segments of a job that names some. A host has rules for default segments only while it runs one of their
/// containers, so its addresses bound those rules.
fn named_segments(version: &JobVersion) -> Option<BTreeSet<String>> {
    (!version.spec.task.network_access.segments.is_empty()).then(|| version.spec.segments())
}

impl Admission<'_> {
    /// Bounds the chains that hosts create for each combination of a team's segments.
    pub(super) fn check_segments(&self, team: &TeamName, versions: &[JobVersion]) -> Result<(), Refusal> {
        let growing = versions.iter().filter(|version| !team.is_default() && !self.is_shrinking(version));
        let mut added: BTreeSet<_> = growing.filter_map(named_segments).collect();
        let mut used = BTreeSet::new();
        let mut names = self.tables.jobs.keys_in(team);
        while !added.is_empty()
            && let Some(name) = names.next()
        {
            if self.tables.jobs[name].ended_at.is_some() {
                continue;
            }
            for number in self.tables.used_versions(name) {
                let version = self.tables.find_version(name, number);
                if let Some(segments) = version.and_then(|version| named_segments(version)) {
                    added.remove(&segments);
                    used.insert(segments);
                }
            }
        }
        if added.is_empty() || used.union(&added).map(BTreeSet::len).sum::<usize>() <= MAX_TEAM_SEGMENT_RULES
        {
            return Ok(());
        }
        Err(Refusal::Conflict(format!(
            "the different combinations of segments in the jobs of the team '{team}' can have at most \
             {MAX_TEAM_SEGMENT_RULES} entries in all; use the segments of another job, or stop some jobs"
        )))
    }

    pub(super) fn check_listings(&self, team: &TeamName, versions: &[JobVersion]) -> Result<(), Refusal> {
        let growing =
            versions.iter().filter(|version| is_listed(&version.spec) && !self.is_shrinking(version));
        let mut specs: Vec<&JobSpec> = growing.map(|version| &version.spec).collect();
        // A shared secret restarts many services at once, and each check visits all services of the team.
        specs.retain(|spec| self.tables.active_spec(&spec.name) != Some(spec));
        if specs.is_empty() {
            return Ok(());
        }
        let services = self.catalog.services_in(team, "");
        let active = services.filter(|name| self.tables.is_active(name) && !self.leaving.contains(*name));
        let mut all: BTreeMap<&JobId, &JobSpec> =
            active.map(|name| (name, &self.tables.current(name).spec)).collect();
        all.retain(|_, spec| is_listed(spec));
        let mut addresses = self.tables.addresses.len();
        for spec in specs {
            let old = all.insert(&spec.name, spec);
            addresses += address_count(spec).saturating_sub(old.map_or(0, address_count));
            self.check_listed_ports(spec, old)?;
        }
        if addresses > self.queue.sites.network.cluster_range(self.tables).address_count() as usize {
            return Err(Refusal::Conflict(
                "all virtual addresses are used; the masters need a larger --cluster_network".to_owned(),
            ));
        }
        if !team.is_default()
            && all.values().copied().map(entry_count).sum::<usize>() > MAX_TEAM_NETWORK_ENTRIES
        {
            return Err(Refusal::Conflict(format!(
                "the team '{team}' can have at most {MAX_TEAM_NETWORK_ENTRIES} services, aliases, VIPs and entries of \
                 open_to in the network 'cluster'; stop some of its services"
            )));
        }
        let mut names = BTreeMap::new();
        for spec in all.values().filter(|spec| spec.task.joins_cluster_network()) {
            if let Some(other) = names.insert(full_name(&spec.name), &spec.name) {
                return Err(Refusal::Conflict(format!(
                    "'{other}' and '{}' would have the same name in DNS; rename one of them",
                    spec.name
                )));
            }
        }
        Ok(())
    }

    fn check_listed_ports(&self, spec: &JobSpec, old: Option<&JobSpec>) -> Result<(), Refusal> {
        let range = self.queue.sites.network.cluster_range(self.tables);
        for label in spec.task.ports.iter().flat_map(PortSpec::vips) {
            if let VipHost::Address(address) = label.host
                && (range.0.contains(&address) || self.is_host_address(address))
            {
                return Err(Refusal::Invalid(format!(
                    "the VIP {address} belongs to a host or to the network {range}; choose another address, or a name"
                )));
            }
        }
        let published = |spec: &JobSpec| -> BTreeSet<u16> {
            spec.task
                .ports
                .iter()
                .filter(|_| spec.task.joins_cluster_network())
                .filter_map(|port| port.service_port)
                .collect()
        };
        for port in &published(spec) - &old.map(published).unwrap_or_default() {
            if let Some(holder) = self.use_of_host_port(port) {
                return Err(Refusal::Conflict(format!(
                    "every agent would serve the service port {port} of '{}', but that port is needed for {holder}; \
                     choose another one",
                    spec.name
                )));
            }
        }
        Ok(())
    }

    fn is_host_address(&self, address: std::net::Ipv4Addr) -> bool {
        let prefix = format!("{address}:");
        let agents =
            self.queue.sites.fleet.all().map(|host| &host.capacity).map(|agent| agent.address.as_str());
        agents.chain(self.masters.split(',')).any(|own| own.starts_with(&prefix))
    }

    /// Returns the purpose for which some host needs a port.
    pub(super) fn use_of_host_port(&self, port: u16) -> Option<String> {
        if let Some((_, purpose)) = PROTECTED_PORTS.iter().find(|(number, _)| *number == port) {
            return Some((*purpose).to_owned());
        }
        if ports_of(self.masters).any(|own| own == port) {
            return Some("the masters".to_owned());
        }
        if self.queue.sites.network.port_settings().of_daemons.contains(&port) {
            return Some("a daemon of the cluster".to_owned());
        }
        let wanted = Ranges::from_iter([(u64::from(port), u64::from(port))]);
        let mut agents = self.queue.sites.fleet.all().map(|host| &host.capacity);
        let agent = agents.find(|agent| {
            [agent.info.port, wireguard_port(agent.info.port)].contains(&port)
                || agent.info.resources.ranges("ports").contains(&wanted)
        })?;
        Some(format!("the agent {} or its tasks", agent.info.hostname))
    }
}
