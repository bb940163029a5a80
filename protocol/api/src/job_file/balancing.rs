//! The labels of marathon-lb, which are another notation for routes. Source of the labels: marathon-lb.
//!
//! The scheduler and the load balancer read them with the same function, so an accepted job can be served.

use std::collections::BTreeMap;

use super::limits::MAX_BALANCER_GROUP_BYTES;
use super::validate::{Validity, require};
use super::{JobKind, JobSpec, RouteSpec, SpecError};

/// With the value `false`, this label leaves the labels of a job to another load balancer.
const OPT_OUT_LABEL: &str = "MESETA_INGRESS";
/// The labels that a `route` replaces.
const OF_ROUTE: [&str; 7] =
    ["VHOST", "PATH", "SSL_CERT", "REDIRECT_TO_HTTPS", "USE_HSTS", "HTTP_BACKEND_PROXYPASS_PATH", "ENABLED"];
const OF_PORT: [&str; 5] = ["GROUP", "PORT", "MODE", "BALANCE", "STICKY"];
/// Labels that restrict access. A stored job with such an unsupported label is not served rather than served to everyone.
const PROTECTIVE: [&str; 5] = ["AUTH", "ACL", "SSL", "HTTPS", "BIND"];
const ALGORITHMS: [&str; 6] = ["roundrobin", "leastconn", "source", "first", "random", "static-rr"];
/// The memory that a parsed word takes besides its letters, in bytes.
const WORD_OVERHEAD_BYTES: usize = 48;
const UNSUPPORTED: &str = "is not supported by the ingress: remove it, or add the label MESETA_INGRESS=false if \
                           another load balancer serves this job";

/// The way in which load balancers serve one port, from its route and its job's labels.
#[derive(Clone, Debug, PartialEq)]
pub struct PortBalancing {
    /// The position of the port in the job file.
    pub index: usize,
    /// Without host names, the port is reachable only through its service port.
    pub route: RouteSpec,
    /// Whether the route comes from labels. Its paths then match any start of a path, and its service port is open.
    pub is_labeled: bool,
    /// Whether no label excludes the port.
    pub is_enabled: bool,
    /// The load balancers that serve the port.
    pub groups: Vec<String>,
    /// The replacement for the service port.
    pub port: Option<u16>,
    /// Whether the traffic is HTTP. Absent if the job does not specify it.
    pub is_http: Option<bool>,
    /// Whether a cookie keeps each client with its instance.
    pub is_sticky: bool,
    /// The name of HAProxy's algorithm.
    pub algorithm: &'static str,
}

/// The labels of one port, without their common start.
struct PortLabels<'a> {
    prefix: String,
    values: BTreeMap<&'a str, &'a str>,
}

fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ' ']).filter(|word| !word.is_empty())
}

fn is_supported(name: &str) -> bool {
    OF_ROUTE.contains(&name) || OF_PORT.contains(&name)
}

fn opts_out(labels: &BTreeMap<String, String>) -> bool {
    labels.get(OPT_OUT_LABEL).is_some_and(|value| value == "false")
}

impl<'a> PortLabels<'a> {
    fn new(labels: &'a BTreeMap<String, String>, index: usize) -> Self {
        let prefix = format!("HAPROXY_{index}_");
        let mut values = BTreeMap::new();
        if !opts_out(labels) {
            values.extend(labels.get("HAPROXY_GROUP").map(|groups| ("GROUP", groups.as_str())));
            let own = labels.range(prefix.clone()..);
            values.extend(own.map_while(|(name, value)| Some((name.strip_prefix(&prefix)?, value.trim()))));
        }
        Self { prefix, values }
    }

    fn field(&self, name: &str) -> String {
        format!("labels.{}{}", self.prefix, name.escape_debug())
    }

    fn invalid(&self, name: &str, problem: &str) -> SpecError {
        SpecError { field: self.field(name), problem: problem.to_owned() }
    }

    fn list(&self, name: &str) -> Vec<String> {
        self.values.get(name).map_or_else(Vec::new, |list| words(list).map(str::to_owned).collect())
    }

    /// Every port reads the label of the whole job, so a stored job must obey the limit too.
    fn groups(&self) -> Result<Vec<String>, SpecError> {
        if self.values.get("GROUP").is_some_and(|text| text.len() > MAX_BALANCER_GROUP_BYTES) {
            let problem = format!("and HAPROXY_GROUP can have at most {MAX_BALANCER_GROUP_BYTES} bytes each");
            return Err(self.invalid("GROUP", &problem));
        }
        Ok(self.list("GROUP"))
    }

    fn flag(&self, name: &str) -> Result<Option<bool>, SpecError> {
        let Some(value) = self.values.get(name) else { return Ok(None) };
        match value.to_ascii_lowercase().as_str() {
            "true" | "t" | "yes" | "y" => Ok(Some(true)),
            "false" | "f" | "no" | "n" | "" => Ok(Some(false)),
            _ => Err(self.invalid(name, "must be true or false")),
        }
    }

    fn route(&self) -> Result<RouteSpec, SpecError> {
        let mut route = RouteSpec {
            hosts: self.list("VHOST"),
            paths: self.list("PATH"),
            redirect: Some(self.flag("REDIRECT_TO_HTTPS")?.unwrap_or(false)),
            hsts: self.flag("USE_HSTS")?.unwrap_or(false),
            ..RouteSpec::default()
        };
        if let Some(path) = self.values.get("SSL_CERT") {
            // A team must not read the files of the load balancer's host, so the name of the file names a secret.
            let name = path.strip_prefix("secret:").or(path.rsplit('/').next()).unwrap_or(path);
            let source = format!("secret:{name}").parse();
            route.certificate =
                Some(source.map_err(|_| self.invalid("SSL_CERT", "must be the name of a secret"))?);
        }
        if let Some(path) = self.values.get("HTTP_BACKEND_PROXYPASS_PATH") {
            let is_own_path = route.path_prefixes().into_iter().eq([path.trim_end_matches('/')]);
            require(
                is_own_path,
                &self.field("HTTP_BACKEND_PROXYPASS_PATH"),
                "must equal the label PATH of its port",
            )?;
            route.strip_path = true;
        }
        route.check_names(&self.field("VHOST"), &self.field("PATH"))?;
        let problem = format!("needs a host name: add the label {}VHOST", self.prefix);
        let has_hosts = !route.hosts.is_empty();
        require(has_hosts || !route.redirects(), &self.field("REDIRECT_TO_HTTPS"), &problem)?;
        require(has_hosts || route.secret().is_some() || !route.hsts, &self.field("USE_HSTS"), &problem)?;
        Ok(route)
    }

    fn is_http(&self, needs_http: bool) -> Result<Option<bool>, SpecError> {
        match self.values.get("MODE").copied() {
            None => Ok(needs_http.then_some(true)),
            Some("http") => Ok(Some(true)),
            Some("tcp") if !needs_http => Ok(Some(false)),
            Some(_) => {
                Err(self.invalid("MODE", "must be http, or tcp for a port without host names and cookies"))
            }
        }
    }

    fn port(&self) -> Result<Option<u16>, SpecError> {
        let Some(text) = self.values.get("PORT") else { return Ok(None) };
        let number = text.parse().ok().filter(|number| *number > 0);
        number.map(Some).ok_or_else(|| self.invalid("PORT", "must be a number from 1 to 65535"))
    }

    fn algorithm(&self) -> Result<&'static str, SpecError> {
        let wanted = self.values.get("BALANCE").unwrap_or(&ALGORITHMS[0]);
        let known = ALGORITHMS.into_iter().find(|known| known == wanted);
        known.ok_or_else(|| self.invalid("BALANCE", &format!("must be one of {}", ALGORITHMS.join(", "))))
    }
}

impl PortBalancing {
    /// Combines the labels of a job with the route of the port at a position.
    ///
    /// # Errors
    /// The port cannot be served.
    pub fn read(
        of_job: &BTreeMap<String, String>,
        index: usize,
        own: Option<&RouteSpec>,
    ) -> Result<Self, SpecError> {
        let labels = PortLabels::new(of_job, index);
        for name in labels.values.keys() {
            if !is_supported(name) && PROTECTIVE.iter().any(|word| name.contains(word)) {
                return Err(labels.invalid(name, UNSUPPORTED));
            }
            if own.is_some() && OF_ROUTE.contains(name) {
                return Err(labels.invalid(name, "and the route of its port replace each other: remove one"));
            }
        }
        let route = match own {
            Some(route) => route.validate().map(|()| route.clone())?,
            None => labels.route()?,
        };
        let is_sticky = labels.flag("STICKY")?.unwrap_or(false);
        Ok(Self {
            index,
            is_labeled: own.is_none() && !labels.values.is_empty(),
            is_enabled: labels.flag("ENABLED")?.unwrap_or(own.is_some() || !opts_out(of_job)),
            groups: labels.groups()?,
            port: labels.port()?,
            is_http: labels.is_http(is_sticky || route.hsts || !route.hosts.is_empty())?,
            is_sticky,
            algorithm: labels.algorithm()?,
            route,
        })
    }

    /// Reports whether the port has a route or labels.
    pub fn is_requested(&self) -> bool {
        self.is_labeled || !self.route.hosts.is_empty()
    }

    /// Reports whether the service port itself uses TLS, as with marathon-lb's `SSL_CERT`.
    pub fn secures_service_port(&self) -> bool {
        self.is_labeled && self.route.secret().is_some()
    }
}

impl JobSpec {
    /// Returns the labels that [`PortBalancing::read`] needs for the ports of this job.
    pub fn balancer_labels(&self) -> impl Iterator<Item = (&String, &String)> {
        let labels = &self.task.labels;
        let has_ports = !self.task.ports.is_empty();
        let opts_out = opts_out(labels);
        labels.iter().filter(move |(name, _)| {
            let is_of_port =
                |rest: &str| rest == "GROUP" || rest.starts_with(|first: char| first.is_ascii_digit());
            let is_read = if opts_out {
                *name == OPT_OUT_LABEL
            } else {
                name.strip_prefix("HAPROXY_").is_some_and(is_of_port)
            };
            has_ports && is_read
        })
    }

    /// Returns the size of the labels, host names and paths once a load balancer has parsed them, in bytes.
    pub fn balancer_bytes(&self) -> usize {
        let parsed_size = |text: &String| text.len() + words(text).count() * WORD_OVERHEAD_BYTES;
        let routes = self.task.ports.iter().filter_map(|port| port.route.as_deref());
        let mut bytes =
            routes.flat_map(|route| route.hosts.iter().chain(&route.paths)).map(parsed_size).sum();
        for (name, value) in self.balancer_labels() {
            let copies = if name == "HAPROXY_GROUP" { self.task.ports.len() } else { 1 };
            bytes += name.len() + copies * parsed_size(value);
        }
        bytes
    }

    /// Checks that the ingress applies every label that starts with `HAPROXY_`. Stored jobs may break this rule.
    ///
    /// # Errors
    /// The first label that is unsupported, invalid, or without effect.
    pub fn validate_balancer_labels(&self) -> Result<(), SpecError> {
        if opts_out(&self.task.labels) {
            return Ok(());
        }
        for name in self.task.labels.keys().filter_map(|name| name.strip_prefix("HAPROXY_")) {
            self.check_balancer_label(name)?;
        }
        for (index, port) in self.task.ports.iter().enumerate() {
            let route = PortBalancing::read(&self.task.labels, index, port.route.as_deref())?.route;
            require(
                route.paths.is_empty() || !route.hosts.is_empty(),
                &format!("labels.HAPROXY_{index}_PATH"),
                &format!("needs a host name: add the label HAPROXY_{index}_VHOST"),
            )?;
        }
        Ok(())
    }

    fn check_balancer_label(&self, name: &str) -> Validity {
        let field = format!("labels.HAPROXY_{}", name.escape_debug());
        require(self.kind() == JobKind::Service, &field, "is only for services: remove it")?;
        // Tools for blue-green deployments store their own state in these labels.
        if ["GROUP", "APP_ID"].contains(&name) || name.starts_with("DEPLOYMENT_") {
            return Ok(());
        }
        let (number, name) = name.split_once('_').unwrap_or_default();
        require(is_supported(name), &field, UNSUPPORTED)?;
        let mut ports = self.task.ports.iter().enumerate();
        let has_port =
            ports.any(|(index, port)| index.to_string() == number && (port.has_tcp() || name == "ENABLED"));
        require(
            has_port,
            &field,
            "names no TCP port of the job: add the port, or correct its position, which starts at 0",
        )
    }
}
