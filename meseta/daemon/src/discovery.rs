//! `meseta cluster dns` and `meseta cluster lb`, through which clients find the tasks of services.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Args;
use cli::connection::ConnectionArgs;
use cli::output::print;
use client::Client;
use jobs::discovery::name_server::{self, DnsSettings, Domain, ListedTeams};
use jobs::ingress::balancer;
use jobs::ingress::settings::BalancerSettings;

use crate::flags::parsers::{duration, ip_address, port};
use crate::process;
use crate::process::logging::LogFlags;
use crate::process::signals::TerminationSignals;

/// The argument with which `meseta cluster lb` starts itself to become HAProxy.
pub const BECOME_HAPROXY: &str = "become-haproxy";

/// Port of a resolver that names none.
const DNS_PORT: u16 = 53;

/// Replace Mesos-DNS: serve names such as web.jobs.mesos.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "DNS")]
pub struct NameServerFlags {
    /// IP address to listen on; lookups need no login.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1", value_parser = ip_address)]
    bind: IpAddr,
    /// Port for UDP and TCP.
    #[arg(long, value_name = "PORT", default_value = "53", value_parser = port)]
    port: u16,
    /// Port for lookups over HTTP.
    #[arg(long, value_name = "PORT", default_value = "8123", value_parser = port)]
    http_port: u16,
    /// Domain suffix for all names.
    #[arg(long, value_name = "DOMAIN", default_value = "mesos")]
    zone: Domain,
    /// How long clients may cache records.
    #[arg(long, value_name = "DURATION", default_value = "1secs", value_parser = duration)]
    ttl: Duration,
    /// How often to refresh the records of other frameworks' tasks; services always appear within a second.
    #[arg(long, value_name = "DURATION", default_value = "10secs", value_parser = duration)]
    refresh: Duration,
    /// Upstream DNS servers for other domains (default: such queries are refused).
    #[arg(long, value_name = "IP[:PORT],...", value_delimiter = ',', value_parser = resolver)]
    resolvers: Vec<SocketAddr>,
    /// Teams besides 'default' whose tasks get names, which every client can then list; '*' selects all teams.
    #[arg(long, value_name = "TEAM,...", value_delimiter = ',')]
    teams: Vec<ListedTeams>,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    log: LogFlags,
}

impl NameServerFlags {
    /// Serves names until a signal ends the process.
    ///
    /// # Errors
    /// The cluster cannot be read at the start, or a socket fails.
    pub fn run(self) -> Result<ExitCode> {
        self.log.start("dns")?;
        let client = self.connection.connect()?;
        let settings = DnsSettings {
            bind: self.bind,
            port: self.port,
            http_port: self.http_port,
            domain: self.zone,
            ttl: self.ttl,
            refresh: self.refresh,
            resolvers: self.resolvers,
            teams: self.teams,
        };
        process::block_on_as_client(async {
            let mut signals = TerminationSignals::listen()?;
            tokio::select! {
                _ = signals.next() => Ok(ExitCode::SUCCESS),
                failed = name_server::serve(settings, client) => match failed? {},
            }
        })
    }
}

fn resolver(text: &str) -> Result<SocketAddr> {
    let address = text.parse().or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, DNS_PORT)));
    address.ok().context("expected IP addresses")
}

/// Replace marathon-lb: run a load balancer in the foreground.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Load balancer")]
pub struct BalancerFlags {
    /// IP address for all ports (default: 0.0.0.0, or the --ip of 'meseta local').
    #[arg(long, value_name = "ADDRESS", value_parser = ip_address)]
    bind: Option<IpAddr>,
    /// Port for routes over HTTP, opened if a service has one (default: 80, or 8080 without root).
    #[arg(long, value_name = "PORT", value_parser = port)]
    http_port: Option<u16>,
    /// Port for routes over HTTPS, opened if a service has one (default: 443, or 8443 without root).
    #[arg(long, value_name = "PORT", value_parser = port)]
    https_port: Option<u16>,
    /// Run as a task of 'meseta cluster ingress start', with the login and the ports of that job.
    #[arg(long, hide = true, conflicts_with_all = ["http_port", "https_port"])]
    as_job: bool,
    /// Serve only services whose HAPROXY_GROUP label matches (default: all services with a route, HAPROXY_ labels
    /// or a service_port).
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    group: Vec<String>,
    /// HAProxy 2.5 or later.
    #[arg(long, value_name = "PROGRAM", default_value = "haproxy")]
    haproxy: String,
    /// Print the current configuration without its TLS ports, and exit.
    #[arg(long)]
    print: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    log: LogFlags,
}

/// Returns the address on which the cluster publishes its ports.
fn default_bind(client: &Client) -> Result<IpAddr> {
    Ok(client.ingress_status()?.local_ip.unwrap_or(Ipv4Addr::UNSPECIFIED).into())
}

impl BalancerFlags {
    /// Runs HAProxy until a signal ends the process, or prints its configuration.
    ///
    /// # Errors
    /// The services cannot be read at the start, or HAProxy is not installed.
    pub fn run(self) -> Result<ExitCode> {
        self.log.start("lb")?;
        let client = if self.as_job {
            let client = Client::of_enclosing_job()
                .context("--as_job is only for the tasks of 'meseta cluster ingress start'")?;
            client.with_leader_timeout(Duration::MAX)
        } else {
            self.connection.connect()?
        };
        let settings = BalancerSettings {
            bind: self.bind.map_or_else(|| default_bind(&client), Ok)?,
            http_port: self.http_port,
            https_port: self.https_port,
            is_job: self.as_job,
            groups: self.group.into_iter().filter(|group| !group.is_empty()).collect(),
            haproxy: self.haproxy,
            child_arguments: vec!["lb".to_owned(), BECOME_HAPROXY.to_owned()],
        };
        if self.print {
            print(&process::block_on_as_client(async {
                Ok(balancer::configuration(&settings, &client).await?)
            })?);
            return Ok(ExitCode::SUCCESS);
        }
        process::raise_open_file_limit();
        process::block_on_as_client(async {
            let mut signals = TerminationSignals::listen()?;
            let stop = async {
                let signal = signals.next().await;
                tracing::info!(signal, "shutting down");
            };
            balancer::serve(settings, client, Box::pin(stop)).await?;
            Ok(ExitCode::SUCCESS)
        })
    }
}
