//! The addresses of a service, and whether they work according to the copies of the ingress.

use std::collections::BTreeMap;

use api::ingress::{AddressState, HTTP_PORT, HTTPS_PORT, IngressCopy, IngressReport, RouteAddress};
use api::job_file::{CertificateSource, JobId, JobKind, PortBalancing};

use super::IngressView;
use crate::ingress::port_certificate_name;
use crate::limits::{MAX_ADDRESSES, REPORT_LIFETIME};
use crate::time::format_time;
use AddressFault::{Broken, Pending};

/// The reason why an address does not work. The greater one is worse.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum AddressFault {
    Pending(String),
    Broken(String),
}

/// A host name of a port, or its service port.
struct Entrance<'a> {
    job: &'a JobId,
    port: &'a PortBalancing,
    /// The name of the certificate; absent without TLS.
    certificate: Option<String>,
}

impl Entrance<'_> {
    fn shared_port_at(&self, copy: &IngressCopy) -> Option<u16> {
        if self.certificate.is_some() { copy.https_port } else { copy.http_port }
    }

    fn scheme(&self) -> &'static str {
        if self.certificate.is_some() { "https" } else { "http" }
    }
}

impl IngressView<'_> {
    /// Returns the addresses of an existing job at the ingress, without those whose state cannot be known.
    pub fn addresses_of(&self, job: &JobId) -> Vec<RouteAddress> {
        let version = self.tables.current(job);
        let mut all = Vec::new();
        if !self.tables.is_active(job) || version.spec.kind() != JobKind::Service {
            return all;
        }
        for port in version.spec.task.balanced_ports().filter(|port| !self.may_be_served_unseen(job, port)) {
            for host in port.route.host_names().into_iter().take(MAX_ADDRESSES.saturating_sub(all.len())) {
                let entrance = Entrance {
                    job,
                    port: &port,
                    certificate: port.route.secures(&host).then(|| host.clone()),
                };
                let site = self.address(&entrance, self.site_url(&entrance, &host));
                for path in port.route.path_prefixes() {
                    all.push(RouteAddress { url: format!("{}{path}", site.url), ..site.clone() });
                }
            }
            let number = port.port.or(version.service_ports.get(port.index).copied());
            if let Some(number) = number.filter(|_| port.route.hosts.is_empty()) {
                let certificate = port.secures_service_port().then(|| port_certificate_name(number));
                let entrance = Entrance { job, port: &port, certificate };
                let scheme = if port.is_http == Some(true) { entrance.scheme() } else { "tcp" };
                all.push(self.address(&entrance, format!("{scheme}://*:{number}")));
            }
        }
        all
    }

    /// Reports whether a port is left to marathon-lb, or to a `meseta cluster lb` that may not report.
    fn may_be_served_unseen(&self, job: &JobId, port: &PortBalancing) -> bool {
        let has_labels = self.tables.current(job).spec.task.ports[port.index].route.is_none();
        let has_silent_copy = self.ingress.refused_at.is_some_and(|at| self.reading < at + REPORT_LIFETIME);
        let entrance = Entrance { job, port, certificate: None };
        (has_labels || has_silent_copy)
            && self.ingress_settings().is_none()
            && self.ingress_reports().all(|report| self.check_copy(&entrance, report).is_none())
    }

    fn site_url(&self, entrance: &Entrance<'_>, host: &str) -> String {
        let default = if entrance.certificate.is_some() { HTTPS_PORT } else { HTTP_PORT };
        let open = self.ingress_reports().filter_map(|report| entrance.shared_port_at(&report.copy));
        let suffix = open.min().filter(|number| *number != default).map(|number| format!(":{number}"));
        format!("{}://{host}{}", entrance.scheme(), suffix.unwrap_or_default())
    }

    fn address(&self, entrance: &Entrance<'_>, url: String) -> RouteAddress {
        let address = |state, message| RouteAddress { job: entrance.job.clone(), url, state, message };
        match self.check_entrance(entrance) {
            Ok(details) => address(AddressState::Works, details),
            Err(Pending(reason)) => address(AddressState::Pending, reason),
            Err(Broken(reason)) => address(AddressState::Broken, reason),
        }
    }

    /// Returns the details of the certificate if an address works.
    fn check_entrance(&self, entrance: &Entrance<'_>) -> Result<String, AddressFault> {
        if self.ingress_reports().next().is_none() {
            return Err(match self.ingress_settings() {
                Some(_) => Pending(
                    "no copy of the ingress has reported; 'meseta status ingress' shows its tasks".to_owned(),
                ),
                None => Broken("no ingress runs; start it with 'meseta cluster ingress start'".to_owned()),
            });
        }
        // Of several copies on one host, only one can have the ports.
        let mut hosts: BTreeMap<&str, Vec<Option<AddressFault>>> = BTreeMap::new();
        for report in self.ingress_reports() {
            if let Some(result) = self.check_copy(entrance, report) {
                hosts.entry(&report.copy.host).or_default().push(result.err());
            }
        }
        if hosts.is_empty() {
            return Err(Broken(
                "no load balancer serves its group; set HAPROXY_GROUP to 'external', or run 'meseta cluster lb --group'".to_owned(),
            ));
        }
        let worst = hosts.into_values().filter_map(|copies| copies.into_iter().min().flatten()).max();
        worst.map_or_else(|| self.check_certificate(entrance), Err)
    }

    /// Returns `None` for a copy that serves other groups.
    fn check_copy(
        &self,
        entrance: &Entrance<'_>,
        report: &IngressReport,
    ) -> Option<Result<(), AddressFault>> {
        let IngressCopy { host, problem, .. } = &report.copy;
        let version = self.tables.current(entrance.job);
        let broken = |problem: &String| Broken(format!("the ingress on {host} {problem}"));
        let unapplied = || {
            problem
                .as_ref()
                .map_or_else(|| Pending(format!("the ingress on {host} is loading the route")), broken)
        };
        let Some(service) =
            report.services.get(entrance.job).filter(|service| service.version == version.number)
        else {
            return Some(Err(unapplied()));
        };
        let port = service.ports.iter().find(|port| port.index == entrance.port.index)?;
        let fault = if entrance.port.route.hosts.is_empty() {
            port.problem.as_ref().map(broken)
        } else {
            entrance.shared_port_at(&report.copy).is_none().then(unapplied)
        };
        let fault = fault.or_else(|| self.check_certificate(entrance).err()).or_else(|| {
            let name = entrance.certificate.as_ref().filter(|name| !report.secured.contains(*name))?;
            Some(if report.rejected.contains(name) {
                Broken(format!(
                    "HAProxy on {host} rejects the certificate; its key or its signature may be too weak"
                ))
            } else {
                unapplied()
            })
        });
        Some(fault.map_or_else(|| self.check_instances(entrance, host, port.is_reachable), Err))
    }

    fn check_instances(
        &self,
        entrance: &Entrance<'_>,
        host: &str,
        is_reachable: bool,
    ) -> Result<(), AddressFault> {
        if self.tables.is_asleep(entrance.job) {
            return Ok(());
        }
        let serving = self.tables.tasks(entrance.job).filter(|task| task.is_serving());
        let Some(since) = serving.filter_map(|task| task.ready_since).min() else {
            return Err(Broken("no instance is ready".to_owned()));
        };
        if is_reachable {
            return Ok(());
        }
        let mut reason = format!(
            "the ingress on {host} cannot connect to any instance; make sure that the program listens on \
             all addresses (0.0.0.0), and on the route's container_port or else on $PORT"
        );
        if self.tables.current(entrance.job).spec.task.joins_cluster_network() {
            reason.push_str(
                "; a load balancer that does not run as root on an agent's host needs on_host = true",
            );
        }
        Err(if self.now < since + REPORT_LIFETIME { Pending(reason) } else { Broken(reason) })
    }

    fn check_certificate(&self, entrance: &Entrance<'_>) -> Result<String, AddressFault> {
        let Some(name) = &entrance.certificate else { return Ok(String::new()) };
        let waiting = || Pending("its certificate is being issued".to_owned());
        let wanted = entrance.port.route.certificate.as_deref();
        let condition = self.ingress.certificates.get(name);
        let condition = condition
            .filter(|condition| wanted.is_none_or(|wanted| *wanted == condition.source))
            .ok_or_else(waiting)?;
        let Some(expires_at) = condition.expires_at.filter(|expires_at| *expires_at > self.now) else {
            return Err(condition
                .problem
                .as_ref()
                .map_or_else(waiting, |problem| Broken(format!("it has no valid certificate: {problem}"))));
        };
        let until = format_time(expires_at);
        let details = match &condition.source {
            CertificateSource::Acme => format!("certificate from ACME, valid until {until:.10}"),
            CertificateSource::Secret(secret) => {
                format!("certificate from the secret '{secret}', valid until {until:.10}")
            }
            CertificateSource::Cluster | CertificateSource::Disabled => {
                "certificate from the cluster's authority".to_owned()
            }
        };
        if self.ingress_reports().any(|report| report.rejected.contains(name)) {
            return Ok("with its previous certificate, because HAProxy rejects the new one".to_owned());
        }
        Ok(match &condition.problem {
            Some(problem) => format!("{details}; it cannot be renewed: {problem}"),
            None => details,
        })
    }
}
