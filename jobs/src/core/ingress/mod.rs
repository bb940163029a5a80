//! The scheduler's view of the ingress. None of it is durable: the copies report it again to each new leader.
//!
//! | module | content |
//! |---|---|
//! | `admission` | routes and ports that cannot be served beside others |
//! | `addresses` | whether the addresses of a service work |

mod addresses;
mod admission;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use api::ingress::{IngressReport, JOB_NAME};
use api::job_file::{AcmeSpec, CertificateSource, IngressSpec, JobId};
use libactor::Time;
use protocol::{Owner, TaskId};

use super::{Instance, Jobs, Refusal, TaskKey};
use crate::ingress::limits::{MAX_COPIES, REPORT_LIFETIME};
use crate::ingress::port_certificate_name;

/// The domains for which no public authority issues certificates.
const PRIVATE_DOMAINS: [&str; 5] = [".localhost", ".local", ".internal", ".lan", ".home.arpa"];

/// The certificates that the routes of all services need.
#[derive(Clone, Debug, Default)]
pub(crate) struct CertificateNeeds {
    pub(crate) acme: Option<AcmeSpec>,
    pub(crate) names: BTreeMap<String, CertificateNeed>,
    /// The oldest revision of the certificates among the copies that accept HTTP.
    pub(crate) applied_revision: Option<u64>,
}

/// The certificate for one name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CertificateNeed {
    pub(crate) source: CertificateSource,
    pub(crate) owner: Owner,
}

/// The public facts about the certificate for one name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CertificateCondition {
    pub(crate) source: CertificateSource,
    /// Absent until there is a certificate.
    pub(crate) expires_at: Option<Time>,
    /// The reason why the last attempt to obtain a certificate has failed.
    pub(crate) problem: Option<String>,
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
pub(crate) struct IngressMemory {
    started_at: Time,
    reports: BTreeMap<String, ReceivedReport>,
    /// The time of the last request of a load balancer that may not report.
    refused_at: Option<Time>,
    /// The times at which stopping instances are killed in spite of their streams.
    drains: BTreeMap<TaskId, Time>,
    pub(crate) certificates: BTreeMap<String, CertificateCondition>,
    /// The certificate of the authority for routes, in PEM format.
    pub(crate) authority: Option<String>,
}

impl IngressMemory {
    pub(super) fn new(started_at: Time) -> Self {
        Self { started_at, ..Self::default() }
    }
}

fn is_public(host: &str) -> bool {
    host.contains('.') && !PRIVATE_DOMAINS.iter().any(|domain| host.ends_with(domain))
}

impl Jobs {
    /// Returns the settings of the ingress, unless its job is missing or stopped.
    pub(crate) fn ingress_settings(&self) -> Option<&IngressSpec> {
        let name = JobId::from(JOB_NAME);
        self.find_current(&name).filter(|_| self.is_active(&name))?.spec.ingress.as_deref()
    }

    /// Records the report of a copy.
    pub(crate) fn ingress_reported(&mut self, mut report: IngressReport) -> Result<(), Refusal> {
        self.ingress.reports.retain(|_, received| self.reading < received.at + REPORT_LIFETIME);
        self.ingress.drains.retain(|task_id, _| self.task_keys.contains_key(task_id));
        let name = report.copy.name.clone();
        if self.ingress.reports.len() >= MAX_COPIES && !self.ingress.reports.contains_key(&name) {
            return Err(Refusal::Conflict(format!(
                "the ingress can have at most {MAX_COPIES} copies; select agents with 'meseta ingress start --constraint'"
            )));
        }
        let task = self.task(&name.as_str().into());
        let is_of_task = task.is_some();
        if let Some((_, task)) = task {
            report.copy.host.clone_from(&task.host);
        }
        self.traffic_reported(&name, &std::mem::take(&mut report.traffic));
        self.ingress.reports.insert(name, ReceivedReport { report, at: self.reading, is_of_task });
        Ok(())
    }

    /// Records that a load balancer runs whose login does not allow reports.
    pub(crate) fn ingress_report_refused(&mut self) {
        self.ingress.refused_at = Some(self.reading);
    }

    /// Returns the last report of each copy that still runs.
    pub(crate) fn ingress_reports(&self) -> impl Iterator<Item = &IngressReport> {
        let is_current = |received: &&ReceivedReport| {
            self.reading < received.at + REPORT_LIFETIME
                && (!received.is_of_task || self.task(&received.report.copy.name.as_str().into()).is_some())
        };
        self.ingress.reports.values().filter(is_current).map(|received| &received.report)
    }

    /// Reports whether a copy may not have found this leader yet.
    fn awaits_ingress(&self) -> bool {
        self.reading < self.ingress.started_at + REPORT_LIFETIME
            && self.ingress_settings().is_some()
            && self.tasks(&JOB_NAME.into()).count() > self.ingress.reports.len()
    }

    fn is_used_by_ingress(&self, task: &Instance) -> bool {
        let Ok(ip) = task.ip.parse() else { return false };
        task.ports.iter().any(|port| {
            let address = SocketAddr::new(ip, *port);
            self.awaits_ingress() || self.ingress_reports().any(|report| report.in_use.contains(&address))
        })
    }

    /// Reports whether the kill of a stopping instance must wait for its requests and streams. It never waits if
    /// no other instance serves, because that would prolong an outage.
    /// A service that goes to sleep is the exception: a request may have reached its last instance meanwhile.
    pub(super) fn finishes_streams(&mut self, key: &TaskKey) -> bool {
        let task = &self.tables.tasks[key];
        let may_wait = task.ready_since.is_some()
            && task.preempted_at.is_none()
            && self.is_used_by_ingress(task)
            && (self.tasks(&key.job).any(Instance::is_serving) || self.may_sleep(&key.job));
        if !may_wait {
            return false;
        }
        let limit = self.reading + self.current(&key.job).spec.drain_timeout();
        if *self.ingress.drains.entry(task.id.clone()).or_insert(limit) <= self.reading {
            return false;
        }
        // The wait is no fault of the new version.
        if let Some(rollout) = &mut self.tables.jobs.edit_in_memory(&key.job).rollout {
            rollout.progress_at = self.now;
        }
        true
    }

    /// Returns the certificates for all routes. A route that names a source decides for the others of its host name.
    pub(crate) fn certificate_needs(&self) -> CertificateNeeds {
        let acme = self.ingress_settings().and_then(|settings| settings.acme.clone());
        let mut names = BTreeMap::new();
        for name in
            self.catalog().services_after(None).filter(|name| self.tables.jobs[*name].ended_at.is_none())
        {
            let version = self.current(name);
            let need = |source: &CertificateSource| CertificateNeed {
                source: source.clone(),
                owner: version.owner(),
            };
            self.try_view(|| {
                for port in version.spec.balanced_ports() {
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
            });
        }
        let listening = self.ingress_reports().filter(|report| report.copy.http_port.is_some());
        let applied_revision =
            listening.map(|report| report.revision).min().flatten().filter(|_| !self.awaits_ingress());
        CertificateNeeds { acme, names, applied_revision }
    }
}
