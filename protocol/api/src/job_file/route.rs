//! The routes of ports, and the settings of the ingress that serves them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use protocol::notation::Span;
use serde::{Deserialize, Serialize};

use super::limits::{MAX_DRAIN_TIMEOUT, MAX_HOST_BYTES, MAX_LIST_ITEMS, MAX_ROUTE_PATHS};
use super::validate::{ONLY_FOR_INGRESS, Validity, require, require_at_most};
use super::{JobKind, JobSpec, Notation, PortBalancing, TaskTemplate, ValueError, Written};

/// Default time for which an instance that is being replaced may finish its streams.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The host names and paths under which the ingress serves a port.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct RouteSpec {
    /// Required. The host names, such as "shop.example.com".
    pub hosts: Vec<String>,
    /// The paths, such as "/api", each with everything below it. The longest matching path wins. Default: "/".
    pub paths: Vec<String>,
    /// Remove the matching path from each request, so that "/api/users" arrives as "/users".
    pub strip_path: bool,
    /// The source of the certificates: "acme", "cluster" (the cluster's own authority), "secret:NAME" (a secret
    /// with the chain and the key in PEM format), or "none" for plain HTTP. Default: "acme" if the ingress has an
    /// ACME server, and otherwise "cluster".
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub certificate: Option<Written<CertificateSource>>,
    /// Redirect HTTP requests to HTTPS. Default: true, unless the certificate is "none".
    pub redirect: Option<bool>,
    /// Instruct browsers to use only HTTPS for these host names for the next six months.
    pub hsts: bool,
    /// Connect to the instances with HTTP/2 without TLS, as gRPC servers expect.
    pub http2: bool,
    /// How long an instance that is being replaced may finish its open requests and streams. Default: 1m.
    pub drain_timeout: Option<Written<Span>>,
}

/// The origin of a route's certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateSource {
    /// The ACME server of the ingress.
    Acme,
    /// The cluster's authority for routes.
    Cluster,
    /// The secret with this name.
    Secret(String),
    /// The route uses plain HTTP.
    Disabled,
}

impl Notation for CertificateSource {
    fn read(text: &str) -> Result<Self, ValueError> {
        match text {
            "acme" => Ok(Self::Acme),
            "cluster" => Ok(Self::Cluster),
            "none" => Ok(Self::Disabled),
            _ => text
                .strip_prefix("secret:")
                .filter(|name| !name.is_empty() && !name.contains(':'))
                .map(|name| Self::Secret(name.to_owned()))
                .ok_or_else(|| ValueError::Certificate(text.to_owned())),
        }
    }
}

/// The settings of the ingress. A change of them restarts no task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct IngressSpec {
    /// The port for HTTP. Default: 80, or 8080 on an agent that may not open port 80.
    pub http_port: Option<u16>,
    /// The port for HTTPS. Default: 443, or 8443 on an agent that may not open port 443.
    pub https_port: Option<u16>,
    /// The server that issues certificates. Default: the cluster's own authority issues them.
    pub acme: Option<AcmeSpec>,
}

/// A certificate authority with the ACME protocol, such as Let's Encrypt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct AcmeSpec {
    /// Required. The URL of the server's directory.
    pub server: String,
    /// The contact address of the account.
    pub email: Option<String>,
    /// The certificates with which to verify the server, in PEM format. Default: those of the master's host.
    pub trusted_roots: Option<String>,
}

/// Returns a host name in lowercase and without a final dot.
pub fn canonical_host(host: &str) -> String {
    host.trim_end_matches('.').to_ascii_lowercase()
}

fn is_plain(text: &str, signs: &str) -> bool {
    text.len() <= MAX_HOST_BYTES
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || signs.contains(letter))
}

fn is_host_name(host: &str) -> bool {
    is_plain(host, "-._")
        && host.split('.').all(|label| (1..64).contains(&label.len()) && !label.starts_with('-'))
}

impl RouteSpec {
    /// Returns the distinct host names in their canonical spelling.
    pub fn host_names(&self) -> BTreeSet<String> {
        self.hosts.iter().map(|host| canonical_host(host)).collect()
    }

    /// Returns the distinct paths without a final slash. The path of a whole site is empty.
    pub fn path_prefixes(&self) -> BTreeSet<&str> {
        let whole_site = self.paths.is_empty().then_some("");
        self.paths.iter().map(|path| path.trim_end_matches('/')).chain(whole_site).collect()
    }

    /// Reports whether the route has certificates.
    pub fn has_tls(&self) -> bool {
        self.certificate.as_deref() != Some(&CertificateSource::Disabled)
    }

    /// Reports whether one of the host names gets a certificate. Clients do not name an IP address in their handshake.
    pub fn secures(&self, host: &str) -> bool {
        self.has_tls() && host.parse::<IpAddr>().is_err()
    }

    /// Reports whether HTTP requests are redirected.
    pub fn redirects(&self) -> bool {
        self.redirect.unwrap_or(self.has_tls())
    }

    /// Returns the name of the secret with the certificate.
    pub fn secret(&self) -> Option<&str> {
        let CertificateSource::Secret(name) = self.certificate.as_deref()? else { return None };
        Some(name)
    }

    /// Checks the values that become a part of HAProxy's configuration.
    pub(super) fn check_names(&self, hosts_field: &str, paths_field: &str) -> Validity {
        for host in self.host_names() {
            let problem = format!(
                "has '{:.100}', which is no host name: write each name in full, such as shop.example.com, \
                 without a scheme, a port or a wildcard",
                host.escape_debug().to_string()
            );
            require(is_host_name(&host), hosts_field, &problem)?;
            let problem = "has an IP address, which cannot get a certificate: use a host name, or plain HTTP with certificate = \"none\"";
            require(self.secures(&host) || !self.redirects(), hosts_field, problem)?;
        }
        require_at_most(self.paths.len(), MAX_ROUTE_PATHS, paths_field)?;
        require(
            self.paths.iter().all(|path| path.starts_with('/') && is_plain(path, "-._/~")),
            paths_field,
            "must start with '/', and contain only letters, digits and '-._/~': write /api for everything below /api",
        )
    }

    pub(super) fn validate(&self) -> Validity {
        let problem = format!("must list 1 to {MAX_LIST_ITEMS} host names, such as [\"shop.example.com\"]");
        require((1..=MAX_LIST_ITEMS).contains(&self.hosts.len()), "ports.route.hosts", &problem)?;
        let problem = "needs a certificate: remove it, or remove certificate = \"none\"";
        require(self.has_tls() || !self.redirects(), "ports.route.redirect", problem)?;
        require(self.has_tls() || !self.hsts, "ports.route.hsts", problem)?;
        require(
            !self.strip_path || !self.paths.is_empty(),
            "ports.route.strip_path",
            "has no effect without 'paths': remove it",
        )?;
        require(
            self.drain_timeout.as_ref().is_none_or(|timeout| timeout.0 <= MAX_DRAIN_TIMEOUT),
            "ports.route.drain_timeout",
            "can be at most 24h",
        )?;
        self.check_names("ports.route.hosts", "ports.route.paths")
    }
}

impl TaskTemplate {
    /// Returns the ports that have a route or valid labels of marathon-lb.
    pub fn balanced_ports(&self) -> impl Iterator<Item = PortBalancing> {
        (0..self.ports.len()).filter_map(|index| self.balanced_port(index))
    }

    /// Returns the port at a position, if it has a route or valid labels of marathon-lb.
    pub(super) fn balanced_port(&self, index: usize) -> Option<PortBalancing> {
        let port = self.ports.get(index).filter(|port| port.has_tcp())?;
        let read = PortBalancing::read(&self.labels, index, port.route.as_deref()).ok();
        read.filter(|port| port.is_enabled && port.is_requested())
    }

    /// Reports whether the port at a position has a route or labels of marathon-lb.
    pub fn is_routed(&self, index: usize) -> bool {
        self.balanced_port(index).is_some()
    }

    /// Returns the names of the secrets with the certificates of the job's routes.
    pub fn certificate_secrets(&self) -> impl Iterator<Item = String> {
        self.balanced_ports().filter_map(|port| port.route.secret().map(str::to_owned))
    }

    /// Returns the time for which an instance that is being replaced may finish its streams.
    pub fn drain_timeout(&self) -> Duration {
        let routes = self.ports.iter().filter_map(|port| port.route.as_deref());
        let timeouts =
            routes.map(|route| route.drain_timeout.as_ref().map_or(DRAIN_TIMEOUT, |timeout| timeout.0));
        timeouts.max().unwrap_or(DRAIN_TIMEOUT)
    }
}

impl JobSpec {
    pub(super) fn validate_routes(&self) -> Validity {
        let is_service = self.kind() == JobKind::Service;
        for port in &self.task.ports {
            let Some(route) = port.route.as_deref() else { continue };
            require(is_service, "ports.route", "is only for services: remove it")?;
            require(port.has_tcp(), "ports.route", "needs a TCP port: remove it, or change 'protocol'")?;
            route.validate()?;
        }
        let Some(ingress) = self.ingress() else { return Ok(()) };
        require(self.name.base() == crate::ingress::JOB_NAME, "ingress", ONLY_FOR_INGRESS)?;
        let http_port = ingress.http_port.unwrap_or(crate::ingress::HTTP_PORT);
        require(
            http_port == 0 || http_port != ingress.https_port.unwrap_or(crate::ingress::HTTPS_PORT),
            "ingress.https_port",
            "must differ from the port for HTTP",
        )?;
        require(
            ingress.acme.as_ref().is_none_or(|acme| acme.server.starts_with("https://")),
            "ingress.acme.server",
            "must be a URL that starts with https://",
        )
    }
}
