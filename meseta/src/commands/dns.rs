//! `meseta dns`: serves the names of Mesos-DNS, and its lookups over HTTP.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jobs::discovery::dns::DnsZone;
use jobs::report::ServiceEndpoints;
use libactor::http::HttpResponse;
use libactor::{Context, Install, Node, NodeConfig, Random, Time};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

use super::job::{JobsClient, SCHEDULER_FLAGS};
use super::shared_flags::DAEMON_LOGGING;
use super::{Command, CommandError, daemon, leader};
use crate::exit;
use crate::flags::{Flag, FlagGroup, FlagKind, FlagSources, Flags, Positional};
use crate::output::units;
use crate::runtime::{self, TerminationSignals};

pub const COMMAND: Command = Command {
    name: "dns",
    synopsis: "[flags]",
    actions: &[],
    summary: "run a DNS server for tasks, such as web.jobs.mesos",
    flags: &[
        FlagGroup {
            title: "DNS",
            flags: &[
                Flag::new(
                    "bind",
                    FlagKind::Text("ADDRESS"),
                    "IP address to listen on; lookups need no login",
                )
                .default_value("127.0.0.1"),
                Flag::new("port", FlagKind::Port, "Port for UDP and TCP").default_value("53"),
                Flag::new("http_port", FlagKind::Port, "Port for lookups over HTTP").default_value("8123"),
                Flag::new("zone", FlagKind::Text("DOMAIN"), "The last part of all names")
                    .default_value("mesos"),
                Flag::new("ttl", FlagKind::Duration, "Time for which clients may cache records")
                    .default_value("1secs"),
                Flag::new(
                    "refresh",
                    FlagKind::Duration,
                    "Interval for the tasks of other frameworks; services appear within a second",
                )
                .default_value("10secs"),
                Flag::new(
                    "resolvers",
                    FlagKind::Text("IP[:PORT],..."),
                    "Servers for other domains (default: such queries are refused)",
                ),
            ],
        },
        SCHEDULER_FLAGS,
        DAEMON_LOGGING,
    ],
    hidden: false,
    run: |arguments| runtime::block_on(run(arguments)),
};

/// Time that a TCP client or a resolver has for one message.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of TCP connections, and of forwarded UDP queries.
const MAX_CLIENTS: usize = 256;
/// Maximum number of TCP connections from one address, so that no host excludes the others.
const MAX_CONNECTIONS_OF_HOST: usize = MAX_CLIENTS / 8;
/// Maximum size of a UDP message that is read, in bytes.
const MAX_DATAGRAM_BYTES: usize = 4096;

#[derive(Clone)]
struct NameServer {
    zone: watch::Receiver<DnsZone>,
    resolvers: Arc<[SocketAddr]>,
}

impl actix::Actor for NameServer {
    type Context = Context<Self>;
}

async fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags =
        Flags::load(COMMAND.name, COMMAND.flags, Positional::None, arguments, &FlagSources::of_process())?;
    daemon::start_log(&flags, COMMAND.name, "INFO")?;
    let ip: IpAddr = flags.parsed("bind").ok_or_else(|| flags.invalid("bind", "expected an IP address"))?;
    let [dns, http] =
        ["port", "http_port"].map(|name| SocketAddr::new(ip, flags.parsed(name).unwrap_or_default()));
    let resolvers = flags
        .list("resolvers")
        .into_iter()
        .map(|text| text.parse().or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, 53))));
    let resolvers = resolvers
        .collect::<Result<_, _>>()
        .map_err(|_| flags.invalid("resolvers", "expected IP addresses"))?;
    let mut source = ZoneSource::new(&flags)?;
    source.refresh().await?;
    let server = NameServer { zone: source.zone.subscribe(), resolvers };
    let failed =
        |error: io::Error| format!("cannot listen on {dns}: {error}; choose another --port or --bind");
    let tcp = TcpListener::bind(dns).await.map_err(failed)?;
    let udp = UdpSocket::bind(tcp.local_addr()?).await.map_err(failed)?;
    let node = Node::bind(NodeConfig { listen: http, ..NodeConfig::default() }).await?;
    node.authorize_http(|request| {
        let is_open = !request.actor.is_empty() || ["/health", "/ready"].contains(&request.path.as_str());
        (!is_open).then(HttpResponse::not_found)
    });
    let has_failed = source.has_failed.clone();
    node.readiness().check("dns", move || {
        let reason = "cannot read the state of the cluster, and serves old records; see the log";
        has_failed.load(Ordering::Relaxed).then(|| reason.to_owned())
    });
    node.spawn_with(
        "v1",
        |_| server.clone(),
        |install: &mut Install<NameServer>| {
            let zone = server.zone.clone();
            install.route("/", "hosts/NAME, services/NAME, axfr", move |request| {
                let found = zone.borrow().lookup(request.path.trim_start_matches('/'));
                std::future::ready(
                    found.map_or_else(HttpResponse::not_found, |json| HttpResponse::json(&json)),
                )
            });
        },
    )?;
    let mut signals = TerminationSignals::listen()?;
    tracing::info!(dns = %tcp.local_addr()?, http = %node.address(), "DNS server started");
    tokio::select! {
        _ = signals.next() => {}
        () = source.follow() => {}
        () = server.serve_tcp(tcp) => {}
        failed = server.serve_udp(Arc::new(udp)) => failed?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Keeps the records current.
struct ZoneSource {
    /// Whether the last refresh has failed.
    has_failed: Arc<AtomicBool>,
    client: JobsClient,
    domain: String,
    ttl: u32,
    interval: Duration,
    zone: watch::Sender<DnsZone>,
    serving: BTreeMap<String, bool>,
    due: Time,
}

impl ZoneSource {
    fn new(flags: &Flags) -> Result<Self, CommandError> {
        let domain = flags.required("zone")?.trim_matches('.').to_ascii_lowercase();
        let is_label = |label: &str| {
            (1..64).contains(&label.len())
                && label.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-')
        };
        if domain.len() > 100 || !domain.split('.').all(is_label) {
            return Err(flags.invalid("zone", "expected a domain such as cluster.example").into());
        }
        let [ttl, interval] = ["ttl", "refresh"].map(|name| flags.duration(name).unwrap_or_default());
        let ttl = ttl.as_secs().try_into().unwrap_or(u32::MAX);
        Ok(Self {
            has_failed: Arc::default(),
            client: JobsClient::new(flags)?,
            domain,
            ttl,
            interval,
            zone: watch::Sender::default(),
            serving: BTreeMap::new(),
            due: Time::default(),
        })
    }

    async fn follow(&mut self) {
        loop {
            self.client.masters.pause().await;
            let error = self.refresh().await.err();
            if let (false, Some(error)) = (self.has_failed.swap(error.is_some(), Ordering::Relaxed), error) {
                tracing::warn!("continuing with the last records: {error}");
            }
        }
    }

    /// Reads the state of the cluster if the tasks of services have changed, or the interval has passed.
    async fn refresh(&mut self) -> Result<(), CommandError> {
        let services: Vec<ServiceEndpoints> = match self.client.get("/jobs/endpoints", "").await {
            Err(error) if exit::status_of(&error) == exit::NOT_FOUND => Vec::new(),
            result => result?,
        };
        let (serving, masters) =
            (services.into_iter().flat_map(|service| service.tasks).collect(), &mut self.client.masters);
        if serving == self.serving && masters.clock.now() < self.due {
            return Ok(());
        }
        let state = leader::get(masters, "/state", "cannot read the state").await?;
        // A new leader does not list tasks before their agents have returned, which takes seconds.
        let age = units::now() - state["elected_time"].as_f64().unwrap_or_default();
        if state["recovered_slaves"].get(0).is_some()
            && age.abs() < self.interval.as_secs_f64()
            && self.due != Time::default()
        {
            return Ok(());
        }
        let mut ips = Vec::new();
        for member in units::items(
            &leader::get(masters, "/masters/status", "cannot list the masters").await?["masters"],
        ) {
            // A master whose name does not resolve gets no record.
            ips.extend(
                tokio::net::lookup_host(member["address"].as_str().unwrap_or_default())
                    .await
                    .into_iter()
                    .flatten()
                    .next()
                    .map(|address| address.ip()),
            );
        }
        self.zone.send_replace(DnsZone::new(&self.domain, self.ttl, &state, &ips, &serving));
        (self.serving, self.due) = (serving, masters.clock.now() + self.interval);
        Ok(())
    }
}

async fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await.map(|_| message)
}

async fn write_message(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    stream.write_all(&[&(message.len() as u16).to_be_bytes(), message].concat()).await
}

async fn ask_resolver(resolver: SocketAddr, query: &[u8], is_udp: bool) -> io::Result<Vec<u8>> {
    if !is_udp {
        let mut stream = TcpStream::connect(resolver).await?;
        write_message(&mut stream, query).await?;
        return read_message(&mut stream).await;
    }
    let any: IpAddr =
        if resolver.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let (socket, mut response) = (UdpSocket::bind((any, 0)).await?, Vec::with_capacity(MAX_DATAGRAM_BYTES));
    socket.connect(resolver).await?;
    socket.send(query).await?;
    socket.recv_buf(&mut response).await.map(|_| response)
}

impl NameServer {
    /// Returns the response of the first resolver that answers.
    async fn forward(&self, query: &[u8], is_udp: bool) -> Option<Vec<u8>> {
        for resolver in self.resolvers.iter() {
            if let Ok(Ok(response)) = timeout(MESSAGE_TIMEOUT, ask_resolver(*resolver, query, is_udp)).await {
                return Some(response);
            }
        }
        None
    }

    async fn serve_udp(&self, socket: Arc<UdpSocket>) -> io::Result<()> {
        let (permits, mut random, mut buffer) =
            (Arc::new(Semaphore::new(MAX_CLIENTS)), Random::new(driver::seed()), [0; MAX_DATAGRAM_BYTES]);
        loop {
            let (length, client) = socket.recv_from(&mut buffer).await?;
            let Some(reply) = self.zone.borrow().answer(&buffer[..length], true, &mut random) else {
                continue;
            };
            // A client repeats its query if the response is lost.
            if !reply.is_foreign {
                let _ = socket.send_to(&reply.message, client).await;
            } else if let Ok(permit) = permits.clone().try_acquire_owned() {
                let (server, socket, query) = (self.clone(), socket.clone(), buffer[..length].to_vec());
                tokio::task::spawn_local(async move {
                    let _ = socket
                        .send_to(&server.forward(&query, true).await.unwrap_or(reply.message), client)
                        .await;
                    drop(permit);
                });
            }
        }
    }

    async fn serve_tcp(&self, listener: TcpListener) {
        let permits = Arc::new(Semaphore::new(MAX_CLIENTS));
        // Each connection holds a reference of its host.
        let mut hosts = BTreeMap::<IpAddr, Arc<()>>::new();
        while let Ok(permit) = permits.clone().acquire_owned().await {
            let accepted = listener
                .accept()
                .await
                .inspect_err(|error| tracing::debug!(%error, "cannot accept a DNS connection"));
            let Ok((stream, client)) = accepted else { continue };
            hosts.retain(|_, host| Arc::strong_count(host) > 1);
            let host = hosts.entry(client.ip()).or_default();
            if Arc::strong_count(host) > MAX_CONNECTIONS_OF_HOST {
                continue;
            }
            let (server, host) = (self.clone(), host.clone());
            tokio::task::spawn_local(async move {
                let ended = server.converse(stream).await;
                tracing::debug!(?ended, "DNS connection closed");
                drop((permit, host));
            });
        }
    }

    async fn converse(&self, mut stream: TcpStream) -> io::Result<()> {
        let mut random = Random::new(driver::seed());
        loop {
            let query = timeout(MESSAGE_TIMEOUT, read_message(&mut stream)).await??;
            let Some(reply) = self.zone.borrow().answer(&query, false, &mut random) else { return Ok(()) };
            let forwarded = if reply.is_foreign { self.forward(&query, false).await } else { None };
            timeout(MESSAGE_TIMEOUT, write_message(&mut stream, &forwarded.unwrap_or(reply.message)))
                .await??;
        }
    }
}
