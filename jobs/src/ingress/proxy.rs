//! Brings the processes of HAProxy to the state that the leader describes.
//!
//! Only a change of routes, ports or certificates needs a reload, which starts another process. The previous
//! process continues for as long as it has connections.
//!
//! Each backend has spare servers, which get their addresses through HAProxy's runtime API. A backend without spare
//! servers needs a reload too. The copy owns the listening sockets, and retires the previous process only when the
//! new one responds.
//!
//! HAProxy refuses to change the servers of a stopping process. While such a process has idle connections, which can
//! each bring one more request, the copy therefore reports all its instances as in use.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use api::ingress::{HTTP_PORT, HTTPS_PORT, IngressInstructions, IngressReport, ServedPort, ServedService};
use api::job_file::JobId;
use api::jobs::ServiceEndpoints;
use libactor::Time;
use protocol::{TeamName, stable_hash};

use super::haproxy::{BoundPort, LUA_SCRIPT, ProxyFrontends, ServerLines, configuration};
use super::key_files::{InheritedFile, KeyFiles, check_files};
use super::limits::RELOAD_PAUSE;
use super::process::{ProxyError, ProxyProcess};
use super::reloads::{ReloadCauses, ReloadPacing, TeamLayouts, process_to_kill};
use super::request_log::RequestLog;
use super::routing::{BackendPool, Routing};
use super::settings::BalancerSettings;
use super::sites::SiteTable;
use super::sockets::{PortUse, ProxySockets};
use super::traffic::TrafficMeter;
use super::waiting_room::WaitingRooms;

/// The ports after an attempt to open all of them.
#[derive(Default)]
struct OpenedPorts {
    frontends: ProxyFrontends,
    /// The reason why the port for HTTP or for HTTPS is closed.
    shared_problem: Option<String>,
    /// The reasons why service ports are closed.
    own_problems: BTreeMap<u16, String>,
}

/// The processes of HAProxy with their sockets and certificates.
pub(super) struct Haproxy<'a> {
    settings: &'a BalancerSettings,
    requests: &'a RequestLog,
    sockets: ProxySockets,
    keys: KeyFiles,
    /// The map of the present routes. HAProxy reads it only at its start.
    site_map: InheritedFile,
    script: InheritedFile,
    rooms: WaitingRooms,
    traffic: TrafficMeter,
    /// The process that accepts connections.
    active: Option<ProxyProcess>,
    /// The configuration of that process without its servers, and its map of routes.
    layout: String,
    /// The teams whose instances do not fit into that process.
    crowded: ReloadCauses,
    /// The teams whose changes wait for a reload.
    delayed: ReloadCauses,
    /// The revision of the certificates in that process.
    revision: Option<u64>,
    /// The names for which that process has certificates.
    secured: BTreeSet<String>,
    pacing: ReloadPacing,
    draining: Vec<ProxyProcess>,
    next_reload: Time,
    warnings: BTreeSet<String>,
    /// The state after the last update.
    pub(super) report: IngressReport,
}

/// Returns a hash of all that each team contributes to the configuration, except its instances.
pub(super) fn team_layouts(
    routing: &Routing<'_>,
    frontends: &ProxyFrontends,
    keys: &KeyFiles,
) -> TeamLayouts {
    let shared_ports = [&frontends.http, &frontends.https].map(|port| port.as_ref().map(|port| port.number));
    let mut layouts = TeamLayouts::new();
    let mut add = |team: TeamName, text: &str| {
        let hash = layouts.entry(team).or_default();
        *hash = hash.wrapping_add(stable_hash(text));
    };
    add(TeamName::default(), &format!("{shared_ports:?} {:?}", frontends.thumbprint));
    for pool in &routing.pools {
        let BackendPool { name, service, rules, own_port, waiting_room, port: _ } = pool;
        let is_open = own_port.is_some_and(|number| frontends.own.contains_key(&number));
        let waiting_room = waiting_room.filter(|_| pool.start_timeout().is_some());
        let mut text = format!("{name} {rules:?} {own_port:?} {is_open} {waiting_room:?} {}", pool.is_http());
        for name in pool.certificate_names() {
            text += keys.text(&name).map_or("", String::as_str);
            text += if frontends.acme_hosts.contains(&name) { "acme" } else { "-" };
        }
        add(service.name.team(), &text);
    }
    layouts
}

impl<'a> Haproxy<'a> {
    pub(super) fn new(
        settings: &'a BalancerSettings,
        requests: &'a RequestLog,
        report: IngressReport,
    ) -> io::Result<Self> {
        Ok(Self {
            settings,
            requests,
            sockets: ProxySockets::new(settings.bind),
            keys: KeyFiles::new()?,
            site_map: InheritedFile::new(String::new())?,
            script: InheritedFile::new(LUA_SCRIPT.to_owned())?,
            rooms: WaitingRooms::new(),
            traffic: TrafficMeter::default(),
            active: None,
            layout: String::new(),
            crowded: ReloadCauses::new(),
            delayed: ReloadCauses::new(),
            revision: None,
            secured: BTreeSet::new(),
            pacing: ReloadPacing::default(),
            draining: Vec::new(),
            next_reload: Time::default(),
            warnings: BTreeSet::new(),
            report,
        })
    }

    /// Applies the services and the instructions, and updates the report.
    pub(super) async fn update(
        &mut self,
        services: &[ServiceEndpoints],
        instructions: &IngressInstructions,
        now: Time,
    ) {
        let mut routing = Routing::new(services, self.settings.served_groups());
        self.requests.follow(&routing);
        self.rooms.update(&mut routing);
        if let Err(error) = self.follow_instances(&routing).await {
            tracing::warn!(%error, "HAProxy has failed; starting it again");
            self.active = None;
        }
        if now >= self.next_reload {
            let mut warnings = routing.warnings.clone();
            match self.configure(&routing, instructions, now).await {
                Ok(ports) => {
                    // A new process has not checked its instances yet.
                    if self.active.as_ref().is_none_or(|active| !active.rows.is_empty()) {
                        self.describe(services, &routing, &ports);
                        self.report.copy.version = instructions.version;
                    }
                    warnings.extend(ports.own_problems.into_values());
                    let delayed = self.delayed.iter().flatten();
                    warnings.extend(delayed.map(|team| format!("delaying frequent reloads team={team}")));
                }
                Err(error) => {
                    self.fail(&error, now);
                    self.report.copy.version = instructions.version;
                    if let ProxyError::Rejected(output) = error {
                        warnings.insert(output);
                    }
                }
            }
            warnings.extend(self.report.copy.problem.clone());
            for warning in warnings.difference(&self.warnings) {
                tracing::warn!("{warning}");
            }
            self.warnings = warnings;
        }
        self.drain(now).await;
        let processes = self.active.iter_mut().chain(&mut self.draining);
        self.report.traffic = self.traffic.measure(&routing, processes, &self.rooms, now);
    }

    async fn follow_instances(&mut self, routing: &Routing<'_>) -> io::Result<()> {
        let Some(active) = &mut self.active else { return Ok(()) };
        self.crowded = active.set_instances(routing).await?;
        if !self.delayed.is_empty() {
            active.empty_removed_pools(routing).await?;
        }
        active.read_statistics().await
    }

    /// Reloads if the configuration has changed, or HAProxy has ended.
    async fn configure(
        &mut self,
        routing: &Routing<'_>,
        instructions: &IngressInstructions,
        now: Time,
    ) -> Result<OpenedPorts, ProxyError> {
        if let Some(bundle) = &instructions.certificates {
            let check = |paths: &[String]| check_files(&self.settings.haproxy, paths);
            self.keys.update(bundle, &routing.teams_of_certificates(), now, check)?;
        }
        let mut ports = self.open_ports(routing, instructions);
        let sites = SiteTable::new(routing).map();
        if sites != self.site_map.text {
            self.site_map = InheritedFile::new(sites)?;
        }
        ports.frontends.site_map = Some(self.site_map.path());
        let layout = configuration(routing, &ports.frontends, ServerLines::Omitted) + &self.site_map.text;
        let of_teams = team_layouts(routing, &ports.frontends, &self.keys);
        let mut causes = self.pacing.changed_teams(&of_teams);
        causes.extend(self.crowded.iter().cloned());
        if causes.is_empty() {
            causes.insert(None);
        }
        self.delayed.clear();
        if self.sockets.is_empty() {
            self.retire(causes, now);
        } else if self.active.is_none() || layout != self.layout || !self.crowded.is_empty() {
            if self.active.is_some() && !self.pacing.permits(&causes, now) {
                self.delayed = causes;
                return Ok(ports);
            }
            let sections = configuration(routing, &ports.frontends, ServerLines::Included);
            let process = ProxyProcess::start(self.settings, &sections, routing).await?;
            if self.active.is_some() {
                self.pacing.charge(&causes, now);
            }
            self.retire(causes, now);
            self.active = Some(process);
            self.layout = layout;
        }
        self.pacing.set_applied(of_teams);
        self.revision = self.keys.revision;
        self.secured = self.keys.names();
        Ok(ports)
    }

    fn fail(&mut self, error: &ProxyError, now: Time) {
        self.next_reload = now + RELOAD_PAUSE;
        self.report.copy.problem = Some(error.to_string());
        if self.active.is_none() {
            // Clients try another host after a refusal, but not while they wait in a queue.
            self.sockets.close_unused();
            self.report.services.clear();
            self.report.copy.http_port = None;
            self.report.copy.https_port = None;
        }
    }

    fn open_ports(&mut self, routing: &Routing<'_>, instructions: &IngressInstructions) -> OpenedPorts {
        let mut ports = OpenedPorts::default();
        let frontends = &mut ports.frontends;
        frontends.script = Some(self.script.path());
        frontends.logging = self.requests.directives();
        if let Some(bundle) = &instructions.certificates {
            frontends.acme_hosts.clone_from(&bundle.acme_hosts);
            frontends.thumbprint.clone_from(&bundle.thumbprint);
        }
        if self.settings.is_job || routing.has_hosts() {
            let https = self.sockets.open_or(instructions.https_port, HTTPS_PORT, PortUse::Sites);
            // The tasks of two agents on one host must not get one port each.
            let opens_http = https.is_ok() || !self.settings.is_job;
            let http = opens_http
                .then(|| self.sockets.open_or(instructions.http_port, HTTP_PORT, PortUse::Plain))
                .transpose();
            let error = https.as_ref().err().or(http.as_ref().err());
            ports.shared_problem = error.map(|error| {
                format!("{error}; free that port, or choose others with --http_port and --https_port")
            });
            frontends.http = http.ok().flatten();
            frontends.https =
                https.ok().map(|port| BoundPort { socket: port.socket + &self.keys.for_sites(), ..port });
        }
        for number in routing.own_ports() {
            let has_tls = routing.owner_of(number).is_some_and(|pool| pool.rules.secures_service_port());
            if frontends.http.as_ref().is_some_and(|http| http.number == number) {
                if has_tls {
                    ports.own_problems.insert(number, format!("uses the port {number} for plain HTTP"));
                }
                continue;
            }
            let tls = if has_tls { self.keys.for_port(number) } else { String::new() };
            match self.sockets.open(number, PortUse::Plain) {
                Ok(port) => frontends.own.insert(number, port.socket + &tls),
                Err(error) => ports.own_problems.insert(number, error.to_string()),
            };
        }
        self.sockets.close_unused();
        ports
    }

    fn describe(&mut self, services: &[ServiceEndpoints], routing: &Routing<'_>, ports: &OpenedPorts) {
        let report = &mut self.report;
        report.copy.http_port = ports.frontends.http.as_ref().map(|port| port.number);
        report.copy.https_port = ports.frontends.https.as_ref().map(|port| port.number);
        report.copy.problem.clone_from(&ports.shared_problem);
        report.revision = self.revision;
        report.secured.clone_from(&self.secured);
        report.rejected = self.keys.rejected.keys().cloned().collect();
        // The routes of a delayed team are not in effect yet.
        let is_delayed = |name: &JobId| self.delayed.contains(&Some(name.team()));
        report.services.retain(|name, _| is_delayed(name));
        for service in
            services.iter().filter(|service| !service.ports.is_empty() && !is_delayed(&service.name))
        {
            report
                .services
                .insert(service.name.clone(), ServedService { version: service.version, ports: Vec::new() });
        }
        let mut taken = BTreeSet::new();
        for BackendPool { name, service, rules, own_port, .. } in &routing.pools {
            let problem = own_port.and_then(|number| {
                if taken.insert(number) {
                    ports.own_problems.get(&number).cloned()
                } else {
                    Some(format!("uses the port {number} for another service"))
                }
            });
            if is_delayed(&service.name) {
                continue;
            }
            let is_reachable = self.active.as_ref().is_some_and(|active| active.reaches(name));
            report.services.entry(service.name.clone()).or_default().ports.push(ServedPort {
                index: rules.index,
                is_reachable,
                problem,
            });
        }
    }

    fn retire(&mut self, causes: ReloadCauses, now: Time) {
        self.crowded.clear();
        if let Some(mut process) = self.active.take() {
            process.retire(causes, now);
            self.draining.push(process);
        }
    }

    /// Closes all ports. The open connections continue.
    pub(super) fn stop_accepting(&mut self, now: Time) {
        self.sockets.close_unused();
        self.retire(ReloadCauses::new(), now);
    }

    /// Follows the previous processes, and returns the number of their streams.
    pub(super) async fn drain(&mut self, now: Time) -> u64 {
        for mut process in std::mem::take(&mut self.draining) {
            if process.drain().await {
                self.draining.push(process);
            }
        }
        let mut loads: Vec<_> = self.draining.iter().map(ProxyProcess::load).collect();
        while let Some(position) = process_to_kill(&loads, now) {
            let load = loads.remove(position);
            self.draining.remove(position);
            tracing::warn!(?load, "previous processes of HAProxy exceed their limits; killed one");
        }
        let processes = self.active.iter().chain(&self.draining);
        self.report.in_use = processes.flat_map(|process| process.instances_in_use(now)).collect();
        self.report.in_use.extend(self.rooms.instances_in_use());
        self.draining.iter().map(ProxyProcess::streams).sum()
    }
}
