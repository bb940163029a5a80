//! The checks of new versions against the network `cluster`.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobId, JobSpec, PortSpec, VipHost};
use protocol::TeamName;
use protocol::directory::{VXLAN_PORT, wireguard_port};

use super::Admission;
use crate::answers::Refusal;
use crate::limits::{MAX_TEAM_NETWORK_ENTRIES, MAX_TEAM_SEGMENT_RULES};
use crate::routing::{full_name, is_listed, max_backends, ports_of};
use crate::store::{JobUse, JobVersion};

/// The ports of hosts that no service may take over, with their uses.
const PROTECTED_PORTS: [(u16, &str); 2] = [(22, "SSH"), (VXLAN_PORT, "VXLAN")];

/// Number of addresses of instances that take as much room in the directory as one entry.
const BACKENDS_PER_ENTRY: usize = 16;

fn address_count(spec: &JobSpec) -> usize {
    1 + spec.task.ports.iter().flat_map(PortSpec::vips).count()
}

/// Returns the cost of a job in the directory. A VIP outside of the network lists the addresses of the instances.
fn entry_count(spec: &JobSpec) -> usize {
    let Some(service) = spec.service().filter(|_| is_listed(spec)) else { return 0 };
    let backends = if spec.task.joins_cluster_network() { 0 } else { max_backends(spec) };
    let vips = spec.task.ports.iter().flat_map(PortSpec::vips).count();
    let names = service.discovery.aliases.len() + service.discovery.open_to.len();
    address_count(spec) + vips * (backends / BACKENDS_PER_ENTRY) + names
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
        let mut names = self.tables.jobs_with(JobUse::Segments(team.clone()));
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
        for spec in &specs {
            let old = all.insert(&spec.name, spec);
            addresses += address_count(spec).saturating_sub(old.map_or(0, address_count));
            self.check_listed_ports(spec, old)?;
        }
        if addresses > self.queue.sites.network.cluster_range(self.tables).address_count() as usize {
            return Err(Refusal::Conflict(
                "all virtual addresses are used; the masters need a larger --cluster_network".to_owned(),
            ));
        }
        if !team.is_default() && self.count_entries(team, &specs) > MAX_TEAM_NETWORK_ENTRIES {
            return Err(Refusal::Conflict(format!(
                "the team '{team}' can have at most {MAX_TEAM_NETWORK_ENTRIES} services, aliases, VIPs and entries of \
                 open_to in the network 'cluster', and a VIP of many instances outside of it counts several times; \
                 stop some of its services"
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

    /// Returns the entries that a team can have with new versions. The directory also lists the jobs that are stopping,
    /// and the stable version of a job whose current one has no entry.
    fn count_entries(&self, team: &TeamName, new: &[&JobSpec]) -> usize {
        let mut counts: BTreeMap<&JobId, usize> =
            new.iter().map(|spec| (&spec.name, entry_count(spec))).collect();
        for name in self.catalog.services_in(team, "") {
            if self.tables.jobs[name].ended_at.is_some() || self.leaving.contains(name) {
                continue;
            }
            let count = counts.entry(name).or_default();
            for version in self.tables.fallback(name).into_iter().chain([self.tables.current(name)]) {
                *count = entry_count(&version.spec).max(*count);
            }
        }
        counts.values().sum()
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
        let added = &published(spec) - &old.map(published).unwrap_or_default();
        if let Some(NeededPort { number, holder }) = self.find_needed_port(&added) {
            return Err(Refusal::Conflict(format!(
                "every agent would serve the service port {number} of '{}', but that port is needed for {holder}; \
                 choose another one",
                spec.name
            )));
        }
        Ok(())
    }

    fn is_host_address(&self, address: std::net::Ipv4Addr) -> bool {
        let prefix = format!("{address}:");
        let agents =
            self.queue.sites.fleet.all().map(|host| &host.capacity).map(|agent| agent.address.as_str());
        agents.chain(self.masters.split(',')).any(|own| own.starts_with(&prefix))
    }

    /// Returns one of these ports that some host needs. Visits one of the agents that have the same ports.
    pub(super) fn find_needed_port(&self, ports: &BTreeSet<u16>) -> Option<NeededPort> {
        if ports.is_empty() {
            return None;
        }
        let of_masters = ports_of(self.masters).map(|number| (number, "the masters"));
        let of_daemons = self.queue.sites.network.port_settings().of_daemons.iter();
        let of_daemons = of_daemons.map(|number| (*number, "a daemon of the cluster"));
        let mut fixed = PROTECTED_PORTS.into_iter().chain(of_masters).chain(of_daemons);
        if let Some((number, holder)) = fixed.find(|(number, _)| ports.contains(number)) {
            return Some(NeededPort { number, holder: holder.to_owned() });
        }
        let first_within = |(first, last): (u64, u64)| {
            let number = *ports.range(u16::try_from(first).ok()?..).next()?;
            (u64::from(number) <= last).then_some(number)
        };
        self.queue.sites.fleet.with_distinct_ports().find_map(|host| {
            self.queue.sites.fleet.count_steps(1);
            let agent = &host.capacity.info;
            let own = [agent.port, wireguard_port(agent.port)].into_iter().find(|port| ports.contains(port));
            let number = own.or_else(|| agent.resources.ranges("ports").iter().find_map(first_within))?;
            Some(NeededPort { number, holder: format!("the agent {} or its tasks", agent.hostname) })
        })
    }
}

/// A port that no service may take.
pub(super) struct NeededPort {
    pub(super) number: u16,
    /// The purpose of the port, as a part of a sentence.
    pub(super) holder: String,
}
