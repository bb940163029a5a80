//! The server of `meseta cluster dns`: it serves the names of Mesos-DNS, and its lookups over HTTP.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use access::ActionKind;
use api::job_file::ALL_TEAMS;
use api::masters::{self, MasterStatus};
use api::permissions::PermissionQuestion;
use api::{ApiError, ErrorCode};
use client::{Client, ClientError};
use dns_server::{DnsReply, DnsServer, DnsTransport, Responder};
use futures_util::future::LocalBoxFuture;
use libactor::http::HttpResponse;
use libactor::{Context, Install, Node, NodeConfig, Random, SpawnError, Time};
use protocol::{TaskId, TeamName};
use tokio::net::{TcpListener, UdpSocket, lookup_host};
use tokio::sync::{Semaphore, watch};

use super::dns::DnsZone;
use super::{AskError, ClusterState, ask};
use crate::time::seconds;

/// Interval in which the tasks of services are read.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum length of a domain, in bytes. The names of tasks need the rest of DNS's 253.
const MAX_DOMAIN_BYTES: usize = 100;
/// Maximum number of UDP queries that wait for a resolver.
const MAX_FORWARDS: usize = 256;

/// Settings of the DNS server.
#[derive(Clone, Debug)]
pub struct DnsSettings {
    /// The address to listen on. Lookups need no login.
    pub bind: IpAddr,
    /// The port for UDP and TCP; 0 for any.
    pub port: u16,
    /// The port for lookups over HTTP; 0 for any.
    pub http_port: u16,
    /// The last part of all names.
    pub domain: Domain,
    /// Time for which clients may cache records.
    pub ttl: Duration,
    /// Interval in which the tasks of other frameworks are read. Those of services appear within a second.
    pub refresh: Duration,
    /// Servers for other domains. Without any, such queries are refused.
    pub resolvers: Vec<SocketAddr>,
    /// The teams besides `default` whose tasks get records.
    pub teams: Vec<ListedTeams>,
}

/// An entry of `--teams`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListedTeams {
    /// Every team, written as `*`.
    All,
    /// The team with this name.
    One(TeamName),
}

impl FromStr for ListedTeams {
    type Err = <TeamName as FromStr>::Err;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == ALL_TEAMS { Ok(Self::All) } else { text.parse().map(Self::One) }
    }
}

impl ListedTeams {
    fn includes(&self, team: &TeamName) -> bool {
        match self {
            Self::All => true,
            Self::One(name) => name == team,
        }
    }
}

/// A valid domain in lower case, without the final dot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Domain(String);

/// A text is not a valid [`Domain`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a domain such as cluster.example")]
pub struct InvalidDomain;

impl FromStr for Domain {
    type Err = InvalidDomain;

    fn from_str(text: &str) -> Result<Self, InvalidDomain> {
        let domain = text.trim_matches('.').to_ascii_lowercase();
        let is_label = |label: &str| {
            (1..64).contains(&label.len())
                && label.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-')
        };
        if domain.len() > MAX_DOMAIN_BYTES || !domain.split('.').all(is_label) {
            return Err(InvalidDomain);
        }
        Ok(Self(domain))
    }
}

/// The reason why the DNS server has stopped, or has not started.
#[derive(Debug, thiserror::Error)]
pub enum NameServerError {
    /// The first records could not be read.
    #[error("cannot read the state of the cluster")]
    Cluster(#[source] AskError),
    /// The port for DNS is not available.
    #[error("cannot listen on {address}: {error}; choose another --port or --bind")]
    Listen {
        /// The address of the settings.
        address: SocketAddr,
        /// The error of the system.
        error: io::Error,
    },
    /// The port for HTTP is not available.
    #[error(transparent)]
    Http(Box<dyn std::error::Error + Send + Sync>),
    /// The actor for the lookups could not be started.
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    /// The UDP socket has failed.
    #[error("cannot receive queries: {0}")]
    Receive(io::Error),
}

#[derive(Clone)]
struct NameServer {
    zone: watch::Receiver<DnsZone>,
    resolvers: Arc<[SocketAddr]>,
}

impl actix::Actor for NameServer {
    type Context = Context<Self>;
}

/// Serves DNS until the future is dropped. It must run in a `LocalSet`. If the masters become unreachable,
/// the server continues with the last records.
///
/// # Errors
/// The cluster is unreachable at the start, or a socket fails.
pub fn serve(
    settings: DnsSettings,
    client: Client,
) -> LocalBoxFuture<'static, Result<Infallible, NameServerError>> {
    // With the box, this crate compiles the server, and not the caller.
    Box::pin(run(settings, client))
}

async fn run(settings: DnsSettings, client: Client) -> Result<Infallible, NameServerError> {
    let mut source = ZoneSource::new(&settings, client);
    source.refresh().await.map_err(NameServerError::Cluster)?;
    let server = NameServer { zone: source.zone.subscribe(), resolvers: settings.resolvers.into() };
    let address = SocketAddr::new(settings.bind, settings.port);
    let failed = |error| NameServerError::Listen { address, error };
    let tcp = TcpListener::bind(address).await.map_err(failed)?;
    let bound = tcp.local_addr().map_err(failed)?;
    let udp = UdpSocket::bind(bound).await.map_err(failed)?;
    let listen = SocketAddr::new(settings.bind, settings.http_port);
    let node = Node::bind(NodeConfig { listen, ..NodeConfig::default() })
        .await
        .map_err(|error| NameServerError::Http(error.into()))?;
    server.install_lookups(&node, source.has_failed.clone())?;
    tracing::info!(dns = %bound, http = %node.address(), "DNS server started");
    let server = DnsServer { responder: server, forwards: Arc::new(Semaphore::new(MAX_FORWARDS)) };
    tokio::select! {
        never = source.follow() => match never {},
        error = server.serve(udp, tcp) => Err(NameServerError::Receive(error)),
    }
}

/// Keeps the records current.
struct ZoneSource {
    /// Whether the last refresh has failed.
    has_failed: Arc<AtomicBool>,
    client: Client,
    domain: Domain,
    teams: Vec<ListedTeams>,
    /// Time for which clients may cache records, in seconds.
    ttl: u32,
    interval: Duration,
    zone: watch::Sender<DnsZone>,
    serving: BTreeMap<TaskId, bool>,
    /// The time at which the state is read again. Absent before the first records.
    due: Option<Time>,
}

/// Returns whether each task of a service should get traffic. A cluster without a scheduler has no services.
fn serving_tasks(client: &Client) -> Result<BTreeMap<TaskId, bool>, ClientError> {
    match client.service_endpoints() {
        Ok(services) => Ok(services.into_iter().flat_map(|service| service.tasks).collect()),
        Err(error) if error.code() == ErrorCode::UnknownEndpoint => {
            require_whole_view(client).map(|()| BTreeMap::new())
        }
        Err(error) => Err(error),
    }
}

/// Checks that the master shows this client the tasks of all teams. A scheduler checks that with each list of services.
fn require_whole_view(client: &Client) -> Result<(), ClientError> {
    let question = PermissionQuestion {
        action: ActionKind::ViewTeam.to_string(),
        team: Some(TeamName::default().to_string()),
        ..PermissionQuestion::default()
    };
    match client.can_i(&question) {
        Ok(answer) if !answer.allowed => Err(ApiError::new(ErrorCode::Forbidden, super::PARTIAL_VIEW).into()),
        // A client without a login cannot ask. It sees the state only if that is open to everyone, and then all of it.
        Err(error) if !error.is_denied() && error.code() != ErrorCode::UnknownEndpoint => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

impl ZoneSource {
    fn new(settings: &DnsSettings, client: Client) -> Self {
        Self {
            has_failed: Arc::default(),
            client,
            domain: settings.domain.clone(),
            teams: settings.teams.clone(),
            ttl: settings.ttl.as_secs().try_into().unwrap_or(u32::MAX),
            interval: settings.refresh,
            zone: watch::Sender::default(),
            serving: BTreeMap::new(),
            due: None,
        }
    }

    async fn follow(&mut self) -> Infallible {
        loop {
            self.client.clock().sleep(POLL_INTERVAL).await;
            let result = self.refresh().await;
            let had_failed = self.has_failed.swap(result.is_err(), Ordering::Relaxed);
            if let Err(error) = result
                && !had_failed
            {
                tracing::warn!("continuing with the last records: {error}");
            }
        }
    }

    /// Reads the state of the cluster if the tasks of services have changed, or the interval has passed.
    async fn refresh(&mut self) -> Result<(), AskError> {
        let serving = ask(&self.client, serving_tasks).await?;
        if serving == self.serving && self.due.is_some_and(|due| self.client.clock().now() < due) {
            return Ok(());
        }
        let mut state: ClusterState = ask(&self.client, |client| client.get("/state")).await?;
        state.retain_teams(|team| team.is_default() || self.teams.iter().any(|listed| listed.includes(team)));
        // A new leader lists no tasks before their agents have returned, which takes seconds. Until then, the
        // last records are the better ones.
        let age = seconds(self.client.clock().now().time_of_day()) - state.elected_time.unwrap_or_default();
        let is_recovering = !state.recovered_agents.is_empty() && age.abs() < self.interval.as_secs_f64();
        if is_recovering && self.due.is_some() {
            return Ok(());
        }
        let masters = self.master_ips().await?;
        self.zone.send_replace(DnsZone::new(&self.domain.0, self.ttl, &state, &masters, &serving));
        self.serving = serving;
        self.due = Some(self.client.clock().now() + self.interval);
        Ok(())
    }

    /// Returns the addresses of the masters. One whose name does not resolve gets no record.
    async fn master_ips(&self) -> Result<Vec<IpAddr>, AskError> {
        let status: MasterStatus = ask(&self.client, |client| client.get(masters::STATUS)).await?;
        let mut ips = Vec::new();
        for member in status.masters {
            if let Ok(mut addresses) = lookup_host(member.address).await {
                ips.extend(addresses.next().map(|address| address.ip()));
            }
        }
        Ok(ips)
    }
}

impl NameServer {
    fn install_lookups(&self, node: &Node, has_failed: Arc<AtomicBool>) -> Result<(), SpawnError> {
        // Nobody logs in here, so the node's own endpoints for debugging must stay closed.
        node.authorize_http(|request| {
            let is_open = !request.actor.is_empty() || ["/health", "/ready"].contains(&request.path.as_str());
            (!is_open).then(HttpResponse::not_found)
        });
        node.readiness().check("dns", move || {
            let reason = "cannot read the state of the cluster, and serves old records; see the log";
            has_failed.load(Ordering::Relaxed).then(|| reason.to_owned())
        });
        let zone = self.zone.clone();
        let install = |install: &mut Install<Self>| {
            install.route("/", "hosts/NAME, services/NAME, axfr", move |request| {
                let found = zone.borrow().lookup(request.path.trim_start_matches('/'));
                std::future::ready(
                    found.map_or_else(HttpResponse::not_found, |found| HttpResponse::json(&found)),
                )
            });
        };
        node.spawn_with("v1", |_| self.clone(), install)?;
        Ok(())
    }
}

impl Responder for NameServer {
    fn answer(&self, query: &[u8], transport: DnsTransport) -> Option<DnsReply> {
        self.zone.borrow().answer(query, transport == DnsTransport::Udp, &mut Random::new(driver::seed()))
    }

    fn resolvers(&self) -> Arc<[SocketAddr]> {
        self.resolvers.clone()
    }
}
