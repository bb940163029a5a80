//! The scheduler's view of the ingress. None of it is durable: the copies report it again to each new leader.
//!
//! | module | content |
//! |---|---|
//! | `access_logs` | the recent requests of each service |
//! | `addresses` | whether the addresses of a service work |

mod access_logs;
mod addresses;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use api::ingress::{IngressReport, JOB_NAME};
use api::job_file::{AcmeSpec, CertificateSource, IngressSpec, JobId};
use libactor::Time;
use protocol::{Owner, TaskId};

pub use self::access_logs::AccessLogs;
use crate::answers::Refusal;
use crate::ingress::port_certificate_name;
use crate::limits::{MAX_COPIES, MAX_STORED_ACCESS_BYTES, REPORT_LIFETIME};
use crate::store::{Attempt, JobVersion, Tables};

/// The domains for which no public authority issues certificates.
const PRIVATE_DOMAINS: [&str; 5] = [".localhost", ".local", ".internal", ".lan", ".home.arpa"];

/// The certificates that the routes of all services need.
#[derive(Clone, Debug, Default)]
pub struct CertificateNeeds {
    /// The ACME server, if the ingress has one.
    pub acme: Option<AcmeSpec>,
    /// The needed certificates by host name or service port.
    pub names: BTreeMap<String, CertificateNeed>,
    /// The oldest revision of the certificates among the copies that accept HTTP.
    pub applied_revision: Option<u64>,
}

/// The certificate for one name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateNeed {
    /// The issuer of the certificate, or the secret that holds it.
    pub source: CertificateSource,
    /// The owner of the service that needs the certificate.
    pub owner: Owner,
}

/// The public facts about the certificate for one name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateCondition {
    /// The issuer of the certificate, or the secret that holds it.
    pub source: CertificateSource,
    /// Absent until there is a certificate.
    pub expires_at: Option<Time>,
    /// The reason why the last attempt to obtain a certificate has failed.
    pub problem: Option<String>,
}

#[derive(Debug)]
struct ReceivedReport {
    report: IngressReport,
    /// On the monotonic clock, as all times of [`IngressMemory`].
    at: Time,
    is_of_task: bool,
}

/// The reports of the copies, and the state of the certificates.
#[derive(Debug, Default)]
pub struct IngressMemory {
    started_at: Time,
    reports: BTreeMap<String, ReceivedReport>,
    /// The time of the last request of a load balancer that may not report.
    refused_at: Option<Time>,
    /// The times at which stopping instances are killed in spite of their streams.
    drains: BTreeMap<TaskId, Time>,
    certificates: BTreeMap<String, CertificateCondition>,
    /// The certificate of the authority for routes, in PEM format.
    authority: Option<String>,
    pub access_logs: AccessLogs,
}

impl IngressMemory {
    pub(crate) fn new(started_at: Time) -> Self {
        Self { started_at, ..Self::default() }
    }

    pub(crate) fn view<'v>(&'v self, tables: &'v Tables, now: Time, reading: Time) -> IngressView<'v> {
        IngressView { ingress: self, tables, now, reading }
    }

    /// Returns the time at which a task is killed in spite of its streams. The first `limit` applies.
    pub(crate) fn drain_deadline(&mut self, id: &TaskId, limit: Time) -> Time {
        *self.drains.entry(id.clone()).or_insert(limit)
    }

    /// Records the report of a copy.
    pub(crate) fn record_report(
        &mut self,
        tables: &Tables,
        reading: Time,
        mut report: IngressReport,
    ) -> Result<(), Refusal> {
        self.reports.retain(|_, received| reading < received.at + REPORT_LIFETIME);
        self.drains.retain(|task_id, _| tables.task_keys().contains_key(task_id));
        let name = report.copy.name.clone();
        if self.reports.len() >= MAX_COPIES && !self.reports.contains_key(&name) {
            return Err(Refusal::Conflict(format!(
                "the ingress can have at most {MAX_COPIES} copies; select agents with 'meseta cluster ingress start --constraint'"
            )));
        }
        let requests = std::mem::take(&mut report.requests);
        for (job, lines) in requests.into_iter().filter(|(job, _)| tables.jobs.contains_key(job)) {
            for line in lines {
                self.access_logs.append(&job, line, MAX_STORED_ACCESS_BYTES);
            }
        }
        let task = tables.task(&name.as_str().into());
        let is_of_task = task.is_some();
        if let Some((_, task)) = task {
            report.copy.host.clone_from(&task.host);
        }

        self.reports.insert(name, ReceivedReport { report, at: reading, is_of_task });
        Ok(())
    }

    pub(crate) fn ingress_report_refused(&mut self, reading: Time) {
        self.refused_at = Some(reading);
    }

    pub fn record_certificates(
        &mut self,
        conditions: BTreeMap<String, CertificateCondition>,
        authority: Option<String>,
    ) {
        self.certificates = conditions;
        self.authority = authority;
    }

    pub fn authority(&self) -> Option<String> {
        self.authority.clone()
    }
}

fn is_public(host: &str) -> bool {
    host.contains('.') && !PRIVATE_DOMAINS.iter().any(|domain| host.ends_with(domain))
}

impl CertificateNeeds {
    /// Adds the routes of a service. A route that names a source decides for the others of its host name.
    pub(crate) fn add(&mut self, version: &JobVersion) {
        let Self { acme, names, .. } = self;
        let need =
            |source: &CertificateSource| CertificateNeed { source: source.clone(), owner: version.owner() };

        for port in version.spec.task.balanced_ports() {
            let hosts = port.route.host_names().into_iter().filter(|host| port.route.secures(host));
            let number = port.port.or(version.service_ports.get(port.index).copied());
            let own = number.filter(|_| port.secures_service_port()).map(port_certificate_name);
            for host in hosts.chain(own) {
                if let Some(source) = port.route.certificate.as_deref() {
                    names.insert(host, need(source));
                } else if acme.is_some() && is_public(&host) {
                    names.entry(host).or_insert_with(|| need(&CertificateSource::Acme));
                } else {
                    names.entry(host).or_insert_with(|| need(&CertificateSource::Cluster));
                }
            }
        }
    }
}

/// Answers questions about the ingress from the reports of its copies.
#[derive(Clone, Copy)]
pub struct IngressView<'v> {
    ingress: &'v IngressMemory,
    tables: &'v Tables,
    now: Time,
    reading: Time,
}

impl<'v> IngressView<'v> {
    /// Returns the settings of the ingress, unless its job is missing or stopped.
    pub fn ingress_settings(&self) -> Option<&'v IngressSpec> {
        let name = JobId::from(JOB_NAME);
        self.tables.active_version(&name)?.spec.ingress()
    }

    /// Returns the last report of each copy that still runs.
    pub fn ingress_reports(self) -> impl Iterator<Item = &'v IngressReport> {
        let is_current = move |received: &&ReceivedReport| {
            self.reading < received.at + REPORT_LIFETIME
                && (!received.is_of_task
                    || self.tables.task(&received.report.copy.name.as_str().into()).is_some())
        };
        self.ingress.reports.values().filter(is_current).map(|received| &received.report)
    }

    /// Reports whether a copy may not have found this leader yet.
    fn awaits_ingress(&self) -> bool {
        self.reading < self.ingress.started_at + REPORT_LIFETIME
            && self.ingress_settings().is_some()
            && self.tables.tasks(&JOB_NAME.into()).count() > self.ingress.reports.len()
    }

    pub(crate) fn is_used_by_ingress(&self, task: &Attempt) -> bool {
        let Ok(ip) = task.ip.parse() else { return false };
        task.ports.iter().any(|port| {
            let addresses = match task.container_ip.filter(|_| *port == 0) {
                Some(own) => SocketAddr::from((own, 0))..=SocketAddr::from((own, u16::MAX)),
                None => SocketAddr::new(ip, *port)..=SocketAddr::new(ip, *port),
            };
            let uses_port = |report: &IngressReport| report.in_use.range(addresses.clone()).next().is_some();
            self.awaits_ingress() || self.ingress_reports().any(uses_port)
        })
    }

    pub(crate) fn needs_without_names(&self) -> CertificateNeeds {
        let acme = self.ingress_settings().and_then(|settings| settings.acme.clone());
        let listening = self.ingress_reports().filter(|report| report.copy.http_port.is_some());
        let applied_revision =
            listening.map(|report| report.revision).min().flatten().filter(|_| !self.awaits_ingress());
        CertificateNeeds { acme, names: BTreeMap::new(), applied_revision }
    }
}
