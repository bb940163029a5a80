//! The host names and ports of services at load balancers, and their names in DNS.
//!
//! A job holds the claims of its current version until it has ended. The jobs of one team may share a host name, for
//! example with different paths. A service port belongs to one active service, and stays over its updates.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use access::{Action, ActionKind, decide};
use api::job_file::{JobId, JobKind, JobSpec, canonical_host};
use protocol::{Owner, TeamName};

use super::Admission;
use crate::answers::Refusal;
use crate::dns_names::{dns_labels, job_label};
use crate::limits::{MAX_TEAM_ROUTES, SERVICE_PORTS};
use crate::store::{JobOrigin, JobVersion, Tables};

/// A name or a number by which traffic reaches a job.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TrafficClaim {
    HostName(String),
    Port(u16),
    /// Only in the team `default`, which principals share with `--permissions=mesos`. Other teams have their own domains.
    DnsLabel(String),
}

impl fmt::Display for TrafficClaim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HostName(name) => write!(f, "the host name '{name:.255}'"),
            Self::Port(number) => write!(f, "the port {number}"),
            Self::DnsLabel(label) => write!(f, "the DNS name '{label}'"),
        }
    }
}

#[derive(Debug)]
struct Holding {
    /// Those who may share a claim: a team, or one principal in the team `default`.
    claimant: Owner,
    /// In ascending order. A set would reserve space for eleven claims, and most jobs have one.
    claims: Box<[TrafficClaim]>,
}

/// A claim of one job.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct HeldClaim {
    claim: TrafficClaim,
    job: JobId,
}

/// The claims of all jobs that have not ended.
#[derive(Debug, Default)]
pub(crate) struct ClaimIndex {
    holdings: BTreeMap<JobId, Holding>,
    holders: BTreeSet<HeldClaim>,
    counts: BTreeMap<TeamName, u64>,
}

impl ClaimIndex {
    fn insert(&mut self, name: &JobId, holding: Holding) {
        if holding.claims.is_empty() {
            return;
        }
        for claim in &holding.claims {
            self.holders.insert(HeldClaim { claim: claim.clone(), job: name.clone() });
        }
        *self.counts.entry(name.team()).or_default() += holding.claims.len() as u64;
        self.holdings.insert(name.clone(), holding);
    }

    pub(crate) fn release(&mut self, name: &JobId) {
        let Some(Holding { claimant, claims }) = self.holdings.remove(name) else { return };
        for claim in &claims {
            self.holders.remove(&HeldClaim { claim: claim.clone(), job: name.clone() });
        }
        let count = self.counts.entry(claimant.team.clone()).or_default();
        *count -= claims.len() as u64;
        if *count == 0 {
            self.counts.remove(&claimant.team);
        }
    }

    fn holds(&self, name: &JobId, claim: &TrafficClaim) -> bool {
        self.holdings.get(name).is_some_and(|holding| holding.claims.binary_search(claim).is_ok())
    }

    fn holders_of(&self, claim: TrafficClaim) -> impl Iterator<Item = &JobId> {
        let first = HeldClaim { claim: claim.clone(), job: JobId::default() };
        self.holders.range(first..).take_while(move |held| held.claim == claim).map(|held| &held.job)
    }

    pub(super) fn holders_of_host(&self, host: String) -> impl Iterator<Item = &JobId> {
        self.holders_of(TrafficClaim::HostName(host))
    }

    fn holders_of_port(&self, port: u16) -> impl Iterator<Item = &JobId> {
        self.holders_of(TrafficClaim::Port(port))
    }

    /// Replaces the claims of a job by those of its current version.
    pub(crate) fn update_claims(&mut self, tables: &Tables, version: &JobVersion) {
        let name = &version.spec.name;
        let mut claims = requested_claims(version);
        claims.extend(version.service_ports.iter().copied().map(TrafficClaim::Port));
        let holding = Holding { claimant: tables.claimant(version), claims: claims.into_iter().collect() };
        self.release(name);
        self.insert(name, holding);
    }
}

/// Returns the claims that a job file names. Automatic ports are not among them.
fn requested_claims(version: &JobVersion) -> BTreeSet<TrafficClaim> {
    let spec = &version.spec;
    let mut claims = BTreeSet::new();
    if spec.name.team().is_default() && !spec.name.is_run() {
        claims.extend(dns_labels(spec, &version.origin).map(TrafficClaim::DnsLabel));
    }
    if spec.kind() == JobKind::Service {
        let routed =
            spec.task.ports.iter().filter_map(|port| port.route.as_deref()).flat_map(|route| &route.hosts);
        let hosts = label_values(spec, "_VHOST").chain(routed.map(String::as_str));
        claims.extend(hosts.map(canonical_host).map(TrafficClaim::HostName));
        claims.extend(requested_ports(spec).map(TrafficClaim::Port));
    }
    claims
}

/// Returns the words of marathon-lb's labels. All of them are claims, because another load balancer may serve them.
fn label_values<'a>(spec: &'a JobSpec, suffix: &'a str) -> impl Iterator<Item = &'a str> {
    let all = spec.task.labels.iter();
    let labels = all.filter(move |(name, _)| name.starts_with("HAPROXY_") && name.ends_with(suffix));
    labels.flat_map(|(_, list)| list.split(',')).flat_map(str::split_whitespace)
}

pub(super) fn labeled_ports(spec: &JobSpec) -> impl Iterator<Item = u16> {
    label_values(spec, "_PORT").filter_map(|port| port.parse().ok())
}

pub(super) fn requested_ports(spec: &JobSpec) -> impl Iterator<Item = u16> {
    labeled_ports(spec).chain(spec.task.ports.iter().filter_map(|port| port.service_port))
}

impl Tables {
    fn claimant(&self, version: &JobVersion) -> Owner {
        let team = version.spec.name.team();
        let creator = self.jobs.get(&version.spec.name).map_or(&version.principal, |job| &job.owner);
        Owner { submitter: creator.clone().filter(|_| team.is_default()), team }
    }
}

impl Admission<'_> {
    /// Checks the claims of a team's new versions, and gives each port of a service its number.
    pub(super) fn settle_claims(&self, team: &TeamName, versions: &mut [JobVersion]) -> Result<(), Refusal> {
        self.check_claim_count(team, versions)?;
        for version in versions.iter().filter(|version| !self.is_shrinking(version)) {
            for claim in requested_claims(version) {
                self.check_grant(version, &claim)?;
                self.check_holders(version, &claim)?;
            }
            self.check_grouped_name(version)?;
        }
        self.check_service_ports(versions)?;
        self.check_routes(versions)?;
        self.assign_service_ports(team, versions)
    }

    fn check_claim_count(&self, team: &TeamName, versions: &[JobVersion]) -> Result<(), Refusal> {
        if self.requester.is_admin || team.is_default() {
            return Ok(());
        }
        let before = self.claims.counts.get(team).copied().unwrap_or(0);
        let mut after = before;
        for version in versions.iter().filter(|version| version.spec.kind() == JobKind::Service) {
            let spec = &version.spec;
            let automatic = spec.task.ports.iter().filter(|port| port.service_port.is_none()).count();
            after += (requested_claims(version).len() + automatic) as u64;
            after -= self.claims.holdings.get(&spec.name).map_or(0, |holding| holding.claims.len() as u64);
        }
        let limit = MAX_TEAM_ROUTES + self.policy.directory.team(team).ports.count();
        if after > before.max(limit) && !versions.iter().all(|version| self.is_shrinking(version)) {
            return Err(Refusal::Conflict(format!(
                "the team '{team}' can have at most {limit} host names and service ports; stop some of its services"
            )));
        }
        Ok(())
    }

    fn check_grant(&self, version: &JobVersion, claim: &TrafficClaim) -> Result<(), Refusal> {
        let (kind, object) = match claim {
            TrafficClaim::HostName(name) => (ActionKind::ClaimHostName, name.clone()),
            TrafficClaim::Port(number) => (ActionKind::ClaimPort, number.to_string()),
            TrafficClaim::DnsLabel(_) => return Ok(()),
        };
        let name = &version.spec.name;
        let decision =
            decide(self.policy, &version.subject(), &Action::on(kind, &object).in_team(&name.team()));
        if decision.allowed || self.requester.is_admin {
            return Ok(());
        }
        Err(Refusal::Forbidden(decision.explained(format!("the job '{name}' cannot have {claim}"))))
    }

    fn check_holders(&self, version: &JobVersion, claim: &TrafficClaim) -> Result<(), Refusal> {
        // An administrator may choose to share a claim, but does not do so by restarting the job of somebody else.
        let is_chosen_by_admin = self.requester.is_admin && version.principal.is_none();
        if is_chosen_by_admin || self.claims.holds(&version.spec.name, claim) {
            return Ok(());
        }
        let own = self.tables.claimant(version);
        let mut claimants =
            self.claims.holders_of(claim.clone()).map(|name| &self.claims.holdings[name].claimant);
        let Some(Owner { team, .. }) = claimants.find(|other| **other != own) else { return Ok(()) };
        let holder =
            if team.is_default() { "another principal".to_owned() } else { format!("the team '{team}'") };
        Err(Refusal::Forbidden(format!("{claim} belongs to a service of {holder}; choose another one")))
    }

    /// Rejects a new job `a-b/c` beside a service `a/b-c`, which would lose its DNS name.
    fn check_grouped_name(&self, version: &JobVersion) -> Result<(), Refusal> {
        let is_grouped = |version: &JobVersion| {
            version.origin == JobOrigin::Native && version.spec.name.base().contains('/')
        };
        let name = &version.spec.name;
        if !is_grouped(version) || name.is_run() || self.tables.is_active(name) {
            return Ok(());
        }
        let label = job_label(name);
        let has_label = |other: &JobId| {
            other.len() == name.len()
                && other.named_team() == name.named_team()
                && job_label(other) == label
                && !self.leaving.contains(other)
                && self.tables.is_active(other)
                && is_grouped(self.tables.current(other))
        };
        match self.catalog.services_in(&name.team(), "").find(|other| has_label(other)) {
            Some(other) => Err(Refusal::Conflict(format!(
                "the DNS name '{label}' belongs to the service '{other}'; choose another name for the job"
            ))),
            None => Ok(()),
        }
    }

    /// Checks that no two active services would have the same service port.
    fn check_service_ports(&self, versions: &[JobVersion]) -> Result<(), Refusal> {
        let mut requested = BTreeMap::new();
        for JobSpec { name, task, .. } in versions.iter().map(|version| &version.spec) {
            for port in task.ports.iter().filter_map(|port| port.service_port) {
                let has_port = |other: &&JobId| {
                    versions.iter().all(|version| version.spec.name != **other)
                        && !self.leaving.contains(*other)
                        && self.tables.is_active(other)
                        && self.tables.current(other).service_ports.contains(&port)
                };
                let other =
                    requested.insert(port, name).or_else(|| self.claims.holders_of_port(port).find(has_port));
                if let Some(other) = other {
                    let problem = format!(
                        "the service port {port} belongs to '{other}'; choose another one, or stop that job"
                    );
                    return Err(Refusal::Invalid(problem));
                }
            }
        }
        Ok(())
    }

    fn assign_service_ports(&self, team: &TeamName, versions: &mut [JobVersion]) -> Result<(), Refusal> {
        let requested: BTreeSet<u16> =
            versions.iter().flat_map(|version| requested_ports(&version.spec)).collect();
        let ports = versions.iter().flat_map(|version| &version.spec.task.ports);
        let mut taken: BTreeSet<u16> = ports.filter_map(|port| port.service_port).collect();
        let mut candidates = self.automatic_ports(team).filter(|port| !requested.contains(port));
        for version in versions.iter_mut().filter(|version| version.spec.kind() == JobKind::Service) {
            let spec = &version.spec;
            let is_published =
                spec.task.ports.iter().any(|port| port.service_port.is_some() || port.route.is_some());
            if version.is_pool() && !is_published {
                continue;
            }
            let mut chosen = Vec::new();
            for (position, port) in spec.task.ports.iter().enumerate() {
                let is_free = |number: &u16| !taken.contains(number) && self.is_free_port(team, *number);
                let can_stay = |number: &u16| {
                    (self.retains_port(&spec.name, *number) && !taken.contains(number)) || is_free(number)
                };
                let previous = self.previous_service_port(spec, position).filter(can_stay);
                let Some(number) = port.service_port.or(previous).or_else(|| candidates.find(is_free)) else {
                    let problem = "all automatic service ports are used; set service_port";
                    return Err(Refusal::Conflict(problem.to_owned()));
                };
                taken.insert(number);
                chosen.push(number);
            }
            version.service_ports = chosen;
        }
        Ok(())
    }

    /// Returns the ports that were granted to a team, or else the common ones.
    fn automatic_ports(&self, team: &TeamName) -> impl Iterator<Item = u16> + use<> {
        let granted = &self.policy.directory.team(team).ports;
        let port = |number: u64| u16::try_from(number.max(1)).unwrap_or(u16::MAX);
        let span = |(first, last)| port(first)..=port(last);
        let mut ranges = vec![SERVICE_PORTS];
        if !team.is_default() && granted.is_empty() {
            ranges.extend(self.queue.sites.network.port_settings().of_services.iter().map(span));
        } else if !team.is_default() {
            ranges = granted.iter().map(span).collect();
        }
        ranges.into_iter().flatten()
    }

    /// Reports whether no job or daemon has a port, and it was not granted to another team.
    fn is_free_port(&self, team: &TeamName, port: u16) -> bool {
        let directory = &self.policy.directory;
        // The ports that all personal teams get must not restrict the administrators.
        let is_exempt = team.is_default() && !directory.team(team).ports.is_empty();
        self.claims.holders_of_port(port).next().is_none()
            && (is_exempt || directory.may_claim_port(team, port))
            && self.is_service_port_of(team, port)
            && (team.is_default() || self.find_needed_port(&[port].into()).is_none())
    }

    /// Reports whether a job still has a port of its current version. While it stops, another job may get the port.
    fn retains_port(&self, name: &JobId, port: u16) -> bool {
        self.tables.is_active(name) || self.claims.holders_of_port(port).eq([name])
    }

    /// Returns the number that the current version has for a port: by its name, or else by its position.
    fn previous_service_port(&self, spec: &JobSpec, position: usize) -> Option<u16> {
        let old = self.tables.find_current(&spec.name)?;
        let name = &spec.task.ports[position].name;
        let old_position = match name {
            Some(_) => old.spec.task.ports.iter().position(|other| other.name == *name)?,
            None => position,
        };
        old.service_ports.get(old_position).copied()
    }
}
