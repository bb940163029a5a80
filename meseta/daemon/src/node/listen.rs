//! The socket of a daemon: its addresses, and its limits for HTTP clients.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use libactor::http::{BrowserAccess, HttpLimits};
use libactor::security::{HttpsCertificate, NodeRole, Security};
use libactor::{BindError, Node, NodeConfig};
use protocol::notation::ByteSize;
use protocol::wire::common::VersionInfo;
use serde::Deserialize;
use serde_json::Value;

use super::policy::DaemonPolicy;
use crate::flags::parsers::{Names, ip_address, port, positive_duration, positive_number, positive_size};
use crate::flags::{InvalidFlag, invalid};

/// Flags for the address and the name of a master or an agent.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Addresses")]
pub struct AddressFlags {
    /// IP address to listen on (default: 127.0.0.1, or all addresses if the masters are on other hosts).
    #[arg(long, value_name = "ADDRESS", value_parser = ip_address)]
    pub ip: Option<IpAddr>,
    /// Shell command that prints the value of --ip; it runs at each start.
    #[arg(id = "ip_discovery_command", long = "ip_discovery_command", value_name = "COMMAND")]
    _ip_discovery_command: Option<String>,
    /// IP address that other hosts use to reach this process (default: the listening address, or this host's
    /// address).
    #[arg(long, value_name = "ADDRESS", value_parser = ip_address)]
    pub advertise_ip: Option<IpAddr>,
    /// Port that other hosts use to reach this process (default: --port).
    #[arg(long, value_name = "PORT", value_parser = port)]
    pub advertise_port: Option<u16>,
    /// Host name in offers and on the web pages (default: the name of this host).
    #[arg(long, value_name = "NAME")]
    pub hostname: Option<String>,
    /// If --hostname is not set, use this host's name; --no-hostname_lookup uses its IP address instead.
    #[arg(long, default_value_t = true)]
    hostname_lookup: bool,
}

impl AddressFlags {
    /// Returns the flags of a daemon that can only set its IP address.
    pub fn of_ip(ip: IpAddr) -> Self {
        Self {
            ip: Some(ip),
            _ip_discovery_command: None,
            advertise_ip: None,
            advertise_port: None,
            hostname: None,
            hostname_lookup: true,
        }
    }

    /// Returns `--hostname`, or the name of this host. With `--no-hostname_lookup`, its address replaces the
    /// name.
    pub fn hostname(&self) -> String {
        if let Some(name) = &self.hostname {
            return name.clone();
        }
        match self.advertise_ip.or(self.ip) {
            Some(address) if !self.hostname_lookup => address.to_string(),
            _ => agent::edge::probe::hostname().unwrap_or_else(|_| "localhost".into()),
        }
    }

    /// Returns the address to listen on. By default, a daemon is reachable from other hosts only if it has an
    /// address for them, or if one of its `masters` (each `HOST:PORT`) is on another host.
    fn listen_ip(&self, masters: &[String]) -> Result<IpAddr, InvalidFlag> {
        let uses_other_hosts = self.advertise_ip.is_some() || masters.iter().any(|master| is_remote(master));
        let default = if uses_other_hosts { Ipv4Addr::UNSPECIFIED } else { Ipv4Addr::LOCALHOST };
        let ip = self.ip.unwrap_or(default.into());
        let is_named_by_address = self.hostname.is_none() && !self.hostname_lookup;
        if is_named_by_address && self.advertise_ip.is_none() && ip.is_unspecified() {
            return Err(invalid("hostname_lookup", "set the address with --ip, or the name with --hostname"));
        }
        Ok(ip)
    }
}

/// Returns whether an address of the form `HOST:PORT` is that of another host.
fn is_remote(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    !host.eq_ignore_ascii_case("localhost") && !ip.is_ok_and(|ip| ip.is_loopback())
}

/// Heading of the flags that the promise of stability does not cover.
const TUNING: &str = "HTTP limits (for tuning; may change in any release)";

/// Flags that limit the HTTP clients of a daemon.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "HTTP access")]
pub struct HttpFlags {
    /// Maximum size of a request's headers.
    #[arg(long, value_name = "SIZE", default_value = "128KB", value_parser = positive_size)]
    #[arg(help_heading = TUNING)]
    http_max_head_size: ByteSize,
    /// Maximum size of a request's body, uncompressed.
    #[arg(long, value_name = "SIZE", default_value = "16MB", value_parser = positive_size)]
    #[arg(help_heading = TUNING)]
    http_max_body_size: ByteSize,
    /// How long a client may take to send the headers.
    #[arg(long, value_name = "DURATION", default_value = "30secs", value_parser = positive_duration)]
    #[arg(help_heading = TUNING)]
    http_head_timeout: Duration,
    /// How long a client may take to send the body.
    #[arg(long, value_name = "DURATION", default_value = "1mins", value_parser = positive_duration)]
    #[arg(help_heading = TUNING)]
    http_body_timeout: Duration,
    /// Close the connection if the client reads none of the response for this long.
    #[arg(long, value_name = "DURATION", default_value = "1mins", value_parser = positive_duration)]
    #[arg(help_heading = TUNING)]
    http_write_timeout: Duration,
    /// Close an event stream if its client falls behind by more than this much data.
    #[arg(long, value_name = "SIZE", default_value = "1MB", value_parser = positive_size)]
    #[arg(help_heading = TUNING)]
    http_stream_buffer: ByteSize,
    /// Maximum number of connections.
    #[arg(long, value_name = "N", default_value = "8192", value_parser = positive_number::<usize>)]
    #[arg(help_heading = TUNING)]
    http_max_connections: usize,
    /// Additional host names that browsers may use to reach this process, and sites allowed to send it requests.
    #[arg(long, value_name = "NAME,...")]
    http_browser_hosts: Option<Names>,
    /// Allow any website to read responses through JSONP, which the Mesos web interface relies on.
    #[arg(long)]
    http_jsonp: bool,
    /// HTTP paths to disable: {"disabled_endpoints": {"paths": ["/files/browse"]}}.
    #[arg(long, value_name = "JSON|FILE")]
    firewall_rules: Option<FirewallRules>,
}

/// The value of `--firewall_rules`. Source of the JSON: Mesos, `Firewall`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct FirewallRules {
    disabled_endpoints: DisabledEndpoints,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct DisabledEndpoints {
    paths: Vec<String>,
}

impl FromStr for FirewallRules {
    type Err = serde_json::Error;

    fn from_str(json: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(json.as_bytes())
    }
}

impl HttpFlags {
    /// Applies the flags to the limits of a node.
    pub fn apply(&self, limits: &mut HttpLimits) {
        let bytes = |size: ByteSize| usize::try_from(size.bytes()).unwrap_or(usize::MAX);
        limits.head_bytes = bytes(self.http_max_head_size);
        limits.body_bytes = bytes(self.http_max_body_size);
        // The buffer for all bodies must hold at least one of the maximum size.
        limits.bodies_bytes = limits.bodies_bytes.max(limits.body_bytes);
        limits.head_timeout = self.http_head_timeout;
        limits.body_timeout = self.http_body_timeout;
        limits.write_timeout = self.http_write_timeout;
        limits.stream_bytes = bytes(self.http_stream_buffer);
        limits.connections = self.http_max_connections;
        limits.browsers.hosts = Names::of(&self.http_browser_hosts).to_vec();
        limits.disabled_paths = self.firewall_rules.clone().unwrap_or_default().disabled_endpoints.paths;
        limits.browsers.jsonp = self.http_jsonp;
    }
}

/// The socket of a daemon cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}: {problem}")]
pub struct ListenError {
    address: SocketAddr,
    /// Says also how to fix it.
    problem: String,
}

/// Addresses of a daemon and its limits for HTTP clients.
#[derive(Clone, Debug)]
pub struct ListenConfig {
    pub ip: IpAddr,
    /// 0 selects any free port.
    pub port: u16,
    /// Address for other hosts, if it differs from `ip`.
    pub advertise_ip: Option<IpAddr>,
    /// Port for other hosts, if it differs from `port`.
    pub advertise_port: Option<u16>,
    pub http: HttpLimits,
    /// Rules for clients and peers; `None` with `--insecure`.
    pub policy: Option<Arc<DaemonPolicy>>,
    /// How the node gets a certificate. Absent for masters, which issue their own.
    pub role: Option<NodeRole>,
    pub https: Option<HttpsCertificate>,
    /// Number of threads for actors.
    pub workers: usize,
    /// Maximum number of accepted connections.
    pub max_connections: usize,
}

impl ListenConfig {
    /// Returns the configuration of an open node with the default limits. `masters` are the masters that the
    /// daemon connects to, each as `HOST:PORT`.
    ///
    /// # Errors
    /// The flags leave the daemon without a host name.
    pub fn new(address: &AddressFlags, port: u16, masters: &[String]) -> Result<Self, InvalidFlag> {
        // Browsers can always use the name that the daemon reports as its own.
        let browsers = BrowserAccess { own_name: address.hostname(), ..BrowserAccess::default() };
        Ok(Self {
            ip: address.listen_ip(masters)?,
            port,
            advertise_ip: address.advertise_ip,
            advertise_port: address.advertise_port,
            http: HttpLimits { browsers, ..HttpLimits::default() },
            policy: None,
            role: None,
            https: None,
            workers: 0,
            max_connections: libactor::limits::MAX_CONNECTIONS,
        })
    }

    /// Returns the address for other hosts if the flags determine it.
    pub fn configured_ip(&self) -> Option<IpAddr> {
        self.advertise_ip.or((!self.ip.is_unspecified()).then_some(self.ip))
    }

    /// Opens the node's socket. HTTP paths that do not start with the name of an actor go to the actor
    /// `delegate`.
    ///
    /// # Errors
    /// The port is in use, the address does not belong to this host, or there is no address to advertise.
    pub async fn bind(self, delegate: &str, version: &VersionInfo) -> Result<Node, ListenError> {
        let listen = SocketAddr::new(self.ip, self.port);
        let failed = |problem: String| ListenError { address: listen, problem };
        let mut advertise = None;
        if self.advertise_ip.is_some() || self.advertise_port.is_some() {
            let ip = self.configured_ip();
            let ip = ip.ok_or_else(|| failed("--advertise_port needs --advertise_ip or --ip".into()))?;
            advertise = Some(SocketAddr::new(ip, self.advertise_port.unwrap_or(self.port)));
        }
        let version = match serde_json::to_value(version) {
            Ok(Value::Object(fields)) => fields.into_iter().collect(),
            _ => unreachable!("a version must serialize as an object"),
        };
        let security = match self.policy {
            Some(policy) => Security::closed(policy, self.role, self.https),
            None => Security::open(),
        };
        let config = NodeConfig {
            listen,
            security,
            advertise,
            delegate: Some(delegate.to_owned()),
            http: self.http,
            version,
            workers: self.workers,
            max_connections: self.max_connections,
            protocols: protocol::version::DAEMON_PROTOCOLS,
            ..NodeConfig::default()
        };
        Node::bind(config).await.map_err(|error| {
            let BindError::Listen { source, .. } = error else { return failed(error.to_string()) };
            failed(match source.kind() {
                io::ErrorKind::AddrInUse => {
                    "address in use; stop the other process or choose another --port".into()
                }
                io::ErrorKind::AddrNotAvailable => {
                    "this host does not have the address; choose another --ip".into()
                }
                io::ErrorKind::PermissionDenied => "permission denied; choose a --port above 1023".into(),
                _ => source.to_string(),
            })
        })
    }
}
