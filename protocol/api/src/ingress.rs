//! The ingress: the reports of its copies, their certificates, and the addresses that users see.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::job_file::JobId;

/// `GET` returns the [`IngressStatus`].
pub const STATUS: &str = "/meseta/v1/jobs/ingress";
/// `POST` of an [`IngressReport`] returns [`IngressInstructions`].
pub const REPORT: &str = "/meseta/v1/jobs/ingress/report";
/// `GET` with an [`AccessLogQuery`] returns an [`AccessLogPage`].
pub const ACCESS_LOG: &str = "/meseta/v1/jobs/ingress/log";

/// The name of the job that runs the ingress, in the team `default`.
pub const JOB_NAME: &str = "ingress";
/// The default port for HTTP.
pub const HTTP_PORT: u16 = 80;
/// The default port for HTTPS.
pub const HTTPS_PORT: u16 = 443;

/// One copy of the ingress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct IngressCopy {
    /// The ID of its task, or another unique name if the copy is no task.
    pub name: String,
    /// The host on which the copy runs.
    pub host: String,
    /// The version of the ingress's job whose settings the copy has tried to apply; zero if the copy is no task.
    pub version: u64,
    /// The port on which the copy accepts HTTP, if that is open.
    pub http_port: Option<u16>,
    /// The port on which the copy accepts HTTPS, if that is open.
    pub https_port: Option<u16>,
    /// The reason why the copy cannot serve all routes.
    pub problem: Option<String>,
}

/// The state that each copy sends to the leader about once a second.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct IngressReport {
    /// The sender of the report.
    pub copy: IngressCopy,
    /// The services that the copy is configured for.
    #[schema(value_type = BTreeMap<String, ServedService>)]
    pub services: BTreeMap<JobId, ServedService>,
    /// The instances that can still get requests from this copy, or have open streams.
    #[schema(value_type = Vec<String>)]
    pub in_use: BTreeSet<SocketAddr>,
    /// The recent requests of the services that scale by them.
    pub traffic: Vec<crate::scaling::ServiceTraffic>,
    /// The revision of the certificates that the copy has received.
    pub revision: Option<u64>,
    /// The names for which the copy presents a certificate.
    pub secured: BTreeSet<String>,
    /// The names whose newest certificates HAProxy has rejected.
    pub rejected: BTreeSet<String>,
    /// The requests for the routes of each service since the previous report.
    #[schema(value_type = BTreeMap<String, Vec<AccessLine>>)]
    pub requests: BTreeMap<JobId, Vec<AccessLine>>,
}

/// A line of an access log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccessLine {
    /// The time at which the request has ended, in milliseconds since 1970.
    pub at_ms: u64,
    /// The description of a request, or of requests that are missing from the log.
    pub text: String,
}

/// Selects lines from the access log of a service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct AccessLogQuery {
    /// The name of the service.
    pub name: JobId,
    /// The value of `next` in the previous response. Default: start with the oldest line.
    #[serde(default)]
    pub from: u64,
}

/// The recent requests for the routes of a service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AccessLogPage {
    /// The lines, in the order in which the leader has received them.
    pub lines: Vec<AccessLine>,
    /// Number of requested lines that newer ones have displaced.
    pub displaced: u64,
    /// The position after the last line.
    pub next: u64,
}

/// A service at one copy of the ingress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ServedService {
    /// The version of the job whose routes are in effect.
    pub version: u64,
    /// The ports that the copy serves.
    pub ports: Vec<ServedPort>,
}

/// A port of a service at one copy of the ingress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ServedPort {
    /// The position of the port in the job file.
    pub index: usize,
    /// Whether at least one instance accepts connections from the copy.
    pub is_reachable: bool,
    /// The reason why the service port is not open.
    pub problem: Option<String>,
}

/// The leader's response to a report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct IngressInstructions {
    /// The version of the ingress's job.
    pub version: u64,
    /// The port for HTTP, if the administrator has chosen one.
    pub http_port: Option<u16>,
    /// The port for HTTPS, if the administrator has chosen one.
    pub https_port: Option<u16>,
    /// Absent if the copy has the newest revision.
    pub certificates: Option<CertificateBundle>,
}

/// The certificates of all routes, with their private keys.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct CertificateBundle {
    /// Changes whenever another field does.
    pub revision: u64,
    /// The chain and the key in PEM format, by host name or by `:PORT`. For a name without a value, the copy
    /// continues with its previous certificate.
    pub entries: BTreeMap<String, Option<String>>,
    /// The host names for which the copy answers ACME's HTTP challenges.
    pub acme_hosts: BTreeSet<String>,
    /// The thumbprint of the ACME account, which is a part of each answer.
    pub thumbprint: Option<String>,
}

impl fmt::Debug for CertificateBundle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateBundle").field("revision", &self.revision).finish_non_exhaustive()
    }
}

/// The ingress with the addresses that the client may see.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct IngressStatus {
    /// The copies that have reported recently.
    pub copies: Vec<IngressCopy>,
    /// The addresses of services.
    pub addresses: Vec<RouteAddress>,
    /// The URL of the ACME server, if there is one.
    pub acme_server: Option<String>,
    /// The certificate of the cluster's authority for routes, in PEM format. Absent while no copy has reported.
    pub authority: Option<String>,
    /// Present on a local cluster: the only address on which it publishes ports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub local_ip: Option<std::net::Ipv4Addr>,
}

/// An address under which the ingress serves a job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RouteAddress {
    /// The service behind the address.
    pub job: JobId,
    /// The URL, such as `https://shop.example.com/api`. The host of a service port is `*`.
    pub url: String,
    /// Whether requests reach the service.
    pub state: AddressState,
    /// The reason why the address does not work, or details of its certificate.
    pub message: String,
}

/// Whether an address works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AddressState {
    /// Every host of the ingress has the route and its certificate, and reaches an instance.
    Works,
    /// The address should work soon without any action.
    Pending,
    /// Requests fail on at least one host of the ingress.
    Broken,
}

impl fmt::Display for RouteAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { url, message, .. } = self;
        match self.state {
            AddressState::Works if message.is_empty() => write!(f, "{url} works"),
            AddressState::Works => write!(f, "{url} works ({message})"),
            AddressState::Pending => write!(f, "{url} does not work yet: {message}"),
            AddressState::Broken => write!(f, "{url} does not work: {message}"),
        }
    }
}
