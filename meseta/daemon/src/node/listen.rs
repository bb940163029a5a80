//! Code that the commands of the daemons (`master`, `agent`, `local`) share.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use access::{Acls, ParseAclsError};
use libactor::Node;
use libactor::http::{BrowserAccess, HttpLimits};
use libactor::limits::MAX_WORKERS;
use libactor::security::{HttpsCertificate, read_pem};
use master::core::MasterConfig;
use master::group::MasterStart;
use protocol::FaultDomain;
use protocol::notation::ByteSize;
use protocol::wire::{self, Format, convert, v1};

use super::CommandError;
use super::shared_flags::HTTP_LIMITS;
use crate::flags::{FlagError, Flags};
use crate::logging::{self, LogConfig, LogControl, LogError};
use crate::runtime::ListenConfig;
use crate::security::policy::DaemonPolicy;
use crate::version;

/// Default log level of commands that run a job. It hides messages that libactor drops: at the end of a job some are sent
/// to actors that have just stopped, and the command itself reports a lost master.
pub const JOB_LOG_LEVEL: &str = "WARNING,libactor::incident=error";

/// Reads `--ip`, `--port`, `--advertise_ip`, `--advertise_port`, `--join_token`, and the flags for HTTP.
///
/// # Errors
/// A value is invalid.
pub fn listen_config(flags: &Flags) -> Result<ListenConfig, FlagError> {
    let address = |name: &'static str| {
        let parse = |text: &str| text.parse::<IpAddr>();
        flags.text(name).map(parse).transpose().map_err(|_| flags.invalid(name, "expected an IP address"))
    };
    let default = if uses_other_hosts(flags) { Ipv4Addr::UNSPECIFIED } else { Ipv4Addr::LOCALHOST };
    let ip = address("ip")?.unwrap_or(default.into());
    let advertise_ip = address("advertise_ip")?;
    if uses_address_as_hostname(flags) && advertise_ip.is_none() && ip.is_unspecified() {
        return Err(
            flags.invalid("hostname_lookup", "set the address with --ip, or the name with --hostname")
        );
    }
    Ok(ListenConfig {
        ip,
        port: flags.parsed("port").unwrap_or(0),
        advertise_ip,
        advertise_port: flags.parsed("advertise_port"),
        http: http_limits(flags)?,
        policy: DaemonPolicy::from_flags(flags, "master")?,
        join_token: crate::security::join_token(flags)?,
        role: None,
        https: https_certificate(flags)?,
        workers: worker_threads(flags)?,
    })
}

/// Reads `--worker_threads`, which only masters have.
fn worker_threads(flags: &Flags) -> Result<usize, FlagError> {
    let workers = flags.parsed("worker_threads").unwrap_or(0);
    if workers > MAX_WORKERS {
        return Err(flags.invalid("worker_threads", format!("expected at most {MAX_WORKERS}")));
    }
    Ok(workers)
}

/// Returns whether a daemon must be reachable from other hosts: its masters are there, or it has an address for them.
fn uses_other_hosts(flags: &Flags) -> bool {
    let is_local = |host: &str| {
        let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| ip.is_loopback())
    };
    let masters = ["master", "peers", "join"].into_iter().filter_map(|name| flags.text(name));
    let mut hosts = masters.flat_map(|masters| masters.split(',')).filter_map(|master| {
        let address = master.trim().rsplit(['=', '@']).next()?;
        Some(address.rsplit_once(':').map_or(address, |(host, _)| host))
    });
    flags.is_set("advertise_ip") || hosts.any(|host| !host.is_empty() && !is_local(host))
}

/// Reads `--https_certificate` and `--https_key`.
fn https_certificate(flags: &Flags) -> Result<Option<HttpsCertificate>, FlagError> {
    let read = |name: &'static str| {
        let Some(path) = flags.text(name) else { return Ok(None) };
        let sections = read_pem(Path::new(path)).map_err(|error| flags.invalid(name, error.to_string()))?;
        sections.ok_or_else(|| flags.invalid(name, "there is no such file")).map(Some)
    };
    match (read("https_certificate")?, read("https_key")?) {
        (None, None) => Ok(None),
        (Some(chain), Some(key)) => {
            let chain =
                chain.into_iter().filter(|(tag, _)| tag == "CERTIFICATE").map(|(_, der)| der).collect();
            let key = key.into_iter().find(|(tag, _)| tag.ends_with("PRIVATE KEY"));
            let (_, key) =
                key.ok_or_else(|| flags.invalid("https_key", "the file contains no private key"))?;
            let certificate = HttpsCertificate::new(chain, key);
            certificate.map(Some).map_err(|error| flags.invalid("https_certificate", error.to_string()))
        }
        (Some(_), None) => Err(flags.invalid("https_certificate", "it needs --https_key")),
        (None, Some(_)) => Err(flags.invalid("https_key", "it needs --https_certificate")),
    }
}

fn http_limits(flags: &Flags) -> Result<HttpLimits, FlagError> {
    for flag in HTTP_LIMITS.flags {
        let no_bytes = flags.parsed::<ByteSize>(flag.name).is_some_and(|size| size.bytes() == 0);
        let no_time = flags.duration(flag.name).is_some_and(|duration| duration.is_zero());
        if no_bytes || no_time || flags.parsed::<u64>(flag.name) == Some(0) {
            return Err(flags.invalid(flag.name, "expected a value above zero"));
        }
    }
    let default = HttpLimits::default();
    let size = |name, default| {
        let size =
            flags.parsed::<ByteSize>(name).map(|size| usize::try_from(size.bytes()).unwrap_or(usize::MAX));
        size.unwrap_or(default)
    };
    let body_bytes = size("http_max_body_size", default.body_bytes);
    Ok(HttpLimits {
        head_bytes: size("http_max_head_size", default.head_bytes),
        body_bytes,
        // The buffer for all bodies must hold at least one of the maximum size.
        bodies_bytes: default.bodies_bytes.max(body_bytes),
        head_timeout: flags.duration("http_head_timeout").unwrap_or(default.head_timeout),
        body_timeout: flags.duration("http_body_timeout").unwrap_or(default.body_timeout),
        write_timeout: flags.duration("http_write_timeout").unwrap_or(default.write_timeout),
        stream_bytes: size("http_stream_buffer", default.stream_bytes),
        connections: flags.parsed("http_max_connections").unwrap_or(default.connections),
        browsers: browser_access(flags),
    })
}

/// Browsers can always use the name that the daemon reports as its own.
fn browser_access(flags: &Flags) -> BrowserAccess {
    let listed = flags.text("http_browser_hosts").unwrap_or_default().split(',');
    let hosts = listed.map(str::trim).filter(|host| !host.is_empty()).map(Into::into).collect();
    BrowserAccess { hosts, own_name: hostname(flags), jsonp: flags.switch("http_jsonp") }
}

/// Reads `--acls`.
///
/// # Errors
/// The value is invalid, or would have no effect. Permissions are never replaced by a default.
pub fn acls(flags: &Flags) -> Result<Arc<Acls>, FlagError> {
    let Some(json) = flags.text("acls") else { return Ok(Arc::default()) };
    if flags.switch("insecure") {
        let problem =
            "with --insecure, everyone is an administrator, whom ACLs do not restrict; remove one of the two";
        return Err(flags.invalid("acls", problem));
    }
    json.parse().map(Arc::new).map_err(|error: ParseAclsError| flags.invalid("acls", error.to_string()))
}

/// Returns the fault domain of this host, if it is set.
///
/// # Errors
/// The value is not a domain with a region and a zone.
pub fn domain(flags: &Flags) -> Result<Option<FaultDomain>, FlagError> {
    let Some(json) = flags.text("domain").filter(|json| !json.is_empty()) else { return Ok(None) };
    let domain = wire::decode::<v1::DomainInfo>(Format::Json, json.as_bytes());
    let domain = domain.map_err(|error| flags.invalid("domain", error.to_string()))?;
    match convert::fault_domain(domain) {
        Some(domain) => Ok(Some(domain)),
        None => Err(flags.invalid("domain", "'fault_domain' is missing")),
    }
}

/// Starts the log of this process. `default_level` applies if `--logging_level` is not set.
///
/// # Errors
/// See [`LogError`].
pub fn start_log(flags: &Flags, component: &str, default_level: &str) -> Result<LogControl, LogError> {
    let config = LogConfig {
        level: flags.text("logging_level").unwrap_or(default_level).to_owned(),
        quiet: flags.switch("quiet"),
        directory: flags.text("log_dir").map(PathBuf::from),
    };
    logging::start(&config, component)
}

/// Lets `/logging/toggle` change the log level.
pub fn adjust_log_over_http(node: &Node, log: LogControl) {
    node.set_log_level_hook(move |wanted| log.set_level(wanted));
}

/// Logs the version, all flags, and the parts of the configuration that have no effect.
pub fn log_flags(flags: &Flags) {
    let all: Vec<String> = flags.all().map(|(name, value)| format!("--{name}={value}")).collect();
    tracing::info!(version = env!("CARGO_PKG_VERSION"), "started with {}", all.join(" "));
    log_flag_warnings(flags);
}

/// Logs the parts of the configuration that have no effect.
pub fn log_flag_warnings(flags: &Flags) {
    for warning in &flags.warnings {
        tracing::warn!("{warning}");
    }
}

/// Returns whether the host name is the IP address, because of `--no-hostname_lookup`.
fn uses_address_as_hostname(flags: &Flags) -> bool {
    flags.text("hostname").is_none() && flags.is_set("hostname_lookup") && !flags.switch("hostname_lookup")
}

/// Returns `--hostname`, or the name of this host. With `--no-hostname_lookup`, its address replaces the name.
pub fn hostname(flags: &Flags) -> String {
    if uses_address_as_hostname(flags)
        && let Some(address) = flags.text("advertise_ip").or_else(|| flags.text("ip"))
    {
        return address.to_owned();
    }
    let own = || agent::edge::probe::hostname().ok();
    flags.text("hostname").map(Into::into).or_else(own).unwrap_or_else(|| "localhost".into())
}

/// Returns the start parameters of a master: its configuration, and what it reports over HTTP about this process.
pub fn master_start(flags: &Flags, component: &str, config: MasterConfig) -> MasterStart {
    let mut start = MasterStart::new(config);
    ProcessInfo { flags: start.flags, log_file: start.log_file } = ProcessInfo::new(flags, component);
    start.version = version::info();
    start.store_quota = flags.parsed("store_quota").map_or(start.store_quota, ByteSize::bytes);
    let max_subscribers = flags.parsed("max_operator_event_stream_subscribers");
    start.max_event_subscribers = max_subscribers.unwrap_or(start.max_event_subscribers);
    start
}

/// Information about the process that a daemon reports over HTTP.
#[derive(Debug, Default)]
pub struct ProcessInfo {
    /// Values of all flags by name, for `/flags`.
    pub flags: BTreeMap<String, String>,
    /// Log file, for `/files`. `None` if the daemon only logs to standard error.
    pub log_file: Option<PathBuf>,
}

impl ProcessInfo {
    pub fn new(flags: &Flags, component: &str) -> Self {
        let own_file = || Some(logging::log_file(Path::new(flags.text("log_dir")?), component));
        Self {
            flags: flags.all().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            log_file: flags.text("external_log_file").map(PathBuf::from).or_else(own_file),
        }
    }
}

/// Returns a random number.
///
/// # Errors
/// The system has no source of randomness.
pub fn random_seed() -> Result<u64, CommandError> {
    getrandom::u64().map_err(|error| format!("cannot read random numbers from the system: {error}").into())
}
