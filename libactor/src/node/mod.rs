//! Nodes: a listening socket and its actors.

mod actor_table;
mod end;
mod environment;
#[cfg(feature = "http")]
mod http;
mod in_place;
mod lease;
mod links;
mod log_level;
mod refusals;
mod send;
mod shutdown;
mod spawn;
mod workers;

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock, Weak};
use std::thread::ThreadId;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use actor_table::ActorTable;
pub(crate) use end::finish_newest_first;
pub use environment::EnvironmentError;
pub use in_place::InPlace;
pub use lease::ActorLease;
pub use log_level::LogLevelError;
use log_level::LogLevelHook;
pub use refusals::RefusedPeer;
pub(crate) use send::AwaitedFrame;
pub(crate) use spawn::Naming;
use workers::Workers;

use crate::actor::ActorEntry;
#[cfg(feature = "http")]
use crate::http::HttpLimits;
use crate::http::HttpServer;
use crate::incident::{Incident, Incidents};
use crate::links::Links;
use crate::net::frame::ConnectionError;
use crate::net::{Connections, Peer};
use crate::security::Security;
use crate::sync::{lock, read, write};
use crate::{
    BindError, Clock, Counter, Delivery, Filter, Metrics, Pid, Rejection, Verdict, limits, net, system,
};

/// Configuration of a node.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Address to listen on; port 0 selects a free port.
    pub listen: SocketAddr,
    /// Address of the node's actors for other nodes. Defaults to the listening address; if that is the
    /// wildcard address, to the address from which the host connects to others.
    pub advertise: Option<SocketAddr>,
    /// Clock for the times of actors. Sockets use the real time.
    pub clock: Clock,
    /// Interval at which a peer with links must show that it is alive.
    pub heartbeat: Duration,
    /// Time after which a silent peer with links is considered dead.
    pub silence: Duration,
    /// Whether `heartbeat` and `silence` also apply to peers without links.
    pub watches_all_peers: bool,
    /// Timeout for connecting to a peer.
    pub connect_timeout: Duration,
    /// Maximum number of accepted connections.
    pub max_connections: usize,
    /// Maximum number of responses that wait for one connection. Further ones are dropped and counted.
    pub max_queued_responses: usize,
    /// Opens the connections to other nodes. By default, the node connects to their addresses.
    pub dialer: Option<Arc<dyn net::Dialer>>,
    /// Whether a connection with TLS continues on a new TCP connection if its own breaks or falls silent, so that no message
    /// is lost. This must succeed within `silence`. All nodes to which this one connects need the same setting.
    pub resumes_connections: bool,
    /// HTTP limits of the node.
    #[cfg(feature = "http")]
    pub http: HttpLimits,
    /// Actor that serves HTTP paths that do not start with the name of an actor: `/state` becomes
    /// `/store/state` if the delegate is `store`.
    #[cfg(feature = "http")]
    pub delegate: Option<String>,
    /// Content of `/version`.
    pub version: BTreeMap<String, serde_json::Value>,
    /// The versions of the program's own protocol that this node can work with. Two nodes connect only if they have
    /// one in common. By default, the node accepts all.
    pub protocols: std::ops::RangeInclusive<u32>,
    /// Protection of the connections. By default, the node trusts everyone who reaches it.
    pub security: Security,
    /// Number of threads for actors, besides the one that binds the node and serves its connections.
    pub workers: usize,
    /// Whether shells call [`Machine::check`](crate::Machine::check) after every input.
    #[doc(hidden)]
    pub check_machines: bool,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            listen: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0),
            advertise: None,
            clock: Clock::real(),
            heartbeat: Duration::from_secs(5),
            silence: Duration::from_secs(15),
            watches_all_peers: false,
            connect_timeout: limits::CONNECT_TIMEOUT,
            max_connections: limits::MAX_CONNECTIONS,
            max_queued_responses: limits::ANSWER_QUEUE,
            dialer: None,
            resumes_connections: false,
            #[cfg(feature = "http")]
            http: HttpLimits::default(),
            #[cfg(feature = "http")]
            delegate: None,
            version: BTreeMap::from([("version".to_owned(), env!("CARGO_PKG_VERSION").into())]),
            protocols: 0..=u32::MAX,
            security: Security::open(),
            workers: 0,
            check_machines: false,
        }
    }
}

/// Result of a request to another node.
pub(crate) enum RemoteResponse {
    Body(Bytes),
    /// With an explanation as text, which may be empty.
    Rejected(Rejection, Bytes),
}

struct Pending {
    to: Pid,
    /// Dropped when the connection is lost.
    tell: oneshot::Sender<RemoteResponse>,
}

/// A listening socket and its actors. Clones refer to the same node, which runs until [`Node::shutdown`].
#[derive(Clone)]
pub struct Node(Arc<Inner>);

struct Inner {
    config: NodeConfig,
    address: SocketAddr,
    bound: SocketAddr,
    runtime: Handle,
    thread: ThreadId,
    metrics: Metrics,
    readiness: crate::Readiness,
    incidents: Incidents,
    frames_sent: Counter,
    bytes_sent: Counter,
    actors: RwLock<ActorTable>,
    peers: Mutex<BTreeMap<SocketAddr, Arc<Peer>>>,
    links: Mutex<Links>,
    /// Accepted connections by the address at which the peer listens, with the tokens that close them.
    accepted: Mutex<HashMap<SocketAddr, BTreeMap<u64, CancellationToken>>>,
    asks: Mutex<HashMap<u64, Pending>>,
    filter: RwLock<Option<Filter>>,
    refusals: Mutex<Option<mpsc::Sender<RefusedPeer>>>,
    #[cfg(feature = "http")]
    hooks: http::HttpHooks,
    log_level: RwLock<Option<LogLevelHook>>,
    log_level_now: AtomicU32,
    /// Shared by all listening sockets, which own it.
    http: Mutex<Weak<HttpServer>>,
    /// Incremented by each change of the log level.
    toggled: AtomicU64,
    /// Limits the total size of received large frames, in bytes.
    received: Arc<Semaphore>,
    /// Allows one received frame at a time to exceed that limit: incomplete frames could otherwise wait for each other.
    excess: Arc<Semaphore>,
    connections: Arc<Connections>,
    filtered: AtomicBool,
    next_number: AtomicU64,
    workers: Workers,
    lease: ActorLease,
    calls: crate::handle::NodeCalls,
    /// Cancelled when no more actors can be spawned.
    stopping: CancellationToken,
    /// Cancelled when the queues accept no more frames and are written.
    closing: CancellationToken,
    /// Cancelled when all tasks must end.
    closed: CancellationToken,
    tasks: TaskTracker,
}

impl Node {
    /// Binds a socket and serves it. Actors must be spawned on the calling thread, within a `LocalSet`.
    ///
    /// # Errors
    /// The socket cannot be bound.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub async fn bind(config: NodeConfig) -> Result<Self, BindError> {
        if config.security.policy().is_none() && environment::cluster_directory().is_some() {
            return Err(BindError::ClusterIgnored);
        }
        let listen = config.listen;
        let rejected = |source| BindError::Listen { address: listen, source };
        let listener = net::listen(listen).map_err(rejected)?;
        let bound = listener.local_addr().map_err(rejected)?;
        let address = advertised_address(config.advertise, bound).await;
        let metrics = Metrics::default();
        let closed = CancellationToken::new();
        let tasks = TaskTracker::new();
        let workers =
            Workers::start(config.workers, &closed, || tasks.token()).map_err(BindError::Threads)?;
        #[cfg(feature = "http")]
        let max_http = config.http.connections;
        #[cfg(not(feature = "http"))]
        let max_http = 0;
        let node = Self(Arc::new(Inner {
            address,
            bound,
            runtime: Handle::current(),
            thread: std::thread::current().id(),
            readiness: crate::Readiness::default(),
            incidents: Incidents::new(&metrics),
            frames_sent: metrics.counter("libactor/frames_sent"),
            bytes_sent: metrics.counter("libactor/bytes_sent"),
            actors: RwLock::default(),
            peers: Mutex::default(),
            links: Mutex::default(),
            accepted: Mutex::default(),
            asks: Mutex::default(),
            filter: RwLock::default(),
            refusals: Mutex::default(),
            #[cfg(feature = "http")]
            hooks: http::HttpHooks::new(&config),
            log_level: RwLock::default(),
            log_level_now: AtomicU32::new(0),
            http: Mutex::default(),
            toggled: AtomicU64::new(0),
            connections: Connections::new(config.max_connections, max_http),
            excess: Arc::new(Semaphore::new(1)),
            received: Arc::new(Semaphore::new(limits::RECEIVED_BYTES)),
            filtered: AtomicBool::new(false),
            next_number: AtomicU64::new(1),
            stopping: CancellationToken::new(),
            closing: CancellationToken::new(),
            workers,
            lease: ActorLease::new(),
            calls: crate::handle::NodeCalls::new(),
            closed,
            tasks,
            metrics,
            config,
        }));
        node.publish_gauges();
        let http = HttpServer::new(&node);
        *lock(&node.0.http) = Arc::downgrade(&http);
        node.serve_tcp(listener, http);
        crate::runtime::bound(&node);
        Ok(node)
    }

    /// Starts to accept connections. As part of an `async fn`, the whole server would be compiled again in each crate
    /// that awaits that function.
    #[inline(never)]
    fn serve_tcp(&self, listener: TcpListener, http: Arc<HttpServer>) {
        self.spawn_task(net::accept(self.clone(), listener, http));
    }

    /// Returns the checks that decide whether the process can do its work.
    pub fn readiness(&self) -> &crate::Readiness {
        &self.0.readiness
    }

    /// Also serves HTTP on a Unix socket, until the node stops. Its clients have the address `0.0.0.0:0`, and must log
    /// in like those of other hosts.
    pub fn serve_unix(&self, listener: tokio::net::UnixListener) {
        if let Some(http) = lock(&self.0.http).upgrade() {
            self.spawn_task(net::accept_unix(self.clone(), listener, http));
        }
    }

    /// Also accepts connections at another address of this host, for peers that know the node by it. The
    /// address of the node's actors does not change.
    ///
    /// # Errors
    /// The address is in use, or does not belong to this host.
    pub async fn listen_also(&self, address: SocketAddr) -> Result<(), BindError> {
        let rejected = |source| BindError::Listen { address, source };
        let bound = self.bound_address();
        if bound.ip().is_unspecified() && bound.port() == address.port() {
            // The socket of the node covers all addresses of the host, so only check that this is one.
            return TcpListener::bind((address.ip(), 0)).await.map(drop).map_err(rejected);
        }
        let listener = TcpListener::bind(address).await.map_err(rejected)?;
        if let Some(http) = lock(&self.0.http).upgrade() {
            self.serve_tcp(listener, http);
        }
        Ok(())
    }

    /// Returns the address of the node's actors.
    pub fn address(&self) -> SocketAddr {
        self.0.address
    }

    /// Returns the address of the socket. It differs from [`Node::address`] if another address is advertised.
    pub fn bound_address(&self) -> SocketAddr {
        self.0.bound
    }

    /// Whether an address is that of this node's actors, in either notation of an IPv4 address.
    pub(crate) fn is_own_address(&self, address: SocketAddr) -> bool {
        let own = self.address();
        address.port() == own.port() && address.ip().to_canonical() == own.ip().to_canonical()
    }

    /// Returns the clock for the times of actors.
    pub fn clock(&self) -> &Clock {
        &self.0.config.clock
    }

    /// Returns the counters and gauges of the node.
    pub fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }

    /// Returns the address of the actor with this name, whether it exists or not.
    pub fn pid(&self, name: &str) -> Pid {
        self.entry(name).map_or_else(|| Pid::new(name, self.address()), |entry| entry.pid.clone())
    }

    /// Whether there is an actor with this name.
    pub fn has_actor(&self, name: &str) -> bool {
        self.entry(name).is_some()
    }

    /// Returns what an actor of this node is doing.
    pub fn activity(&self, name: &str) -> Option<crate::ActorActivity> {
        self.entry(name).map(|entry| entry.snapshot(|pid| self.describe(pid)))
    }

    /// Returns the nodes that the handles of this node have lately failed to reach.
    #[doc(hidden)]
    pub fn unreachable_peers(&self) -> Vec<SocketAddr> {
        let is_missed = |peer: &&Arc<Peer>| {
            peer.has_calls.load(Ordering::Relaxed) && peer.is_unreachable.load(Ordering::Relaxed)
        };
        let mut missed: Vec<_> =
            lock(&self.0.peers).values().filter(is_missed).map(|peer| peer.address).collect();
        if !missed.is_empty() {
            // Without further calls, nothing would show that a node has returned.
            let called = self.called_nodes();
            missed.retain(|address| called.contains(address));
        }
        missed
    }

    /// Returns the permission of this node to run the actors that have handles.
    #[doc(hidden)]
    pub fn lease(&self) -> &ActorLease {
        &self.0.lease
    }

    pub(crate) fn calls(&self) -> &crate::handle::NodeCalls {
        &self.0.calls
    }

    /// Returns the time since bytes have arrived from the node at an address, if it has a connection to this one.
    #[doc(hidden)]
    pub fn silence_of(&self, address: SocketAddr) -> Option<Duration> {
        self.0.connections.silence_of(address)
    }

    /// Sets a filter for the messages to this node's actors, or removes it with `None`. For tests.
    pub fn set_filter(&self, filter: Option<Filter>) {
        self.0.filtered.store(filter.is_some(), Ordering::Release);
        *write(&self.0.filter) = filter;
    }

    /// Returns the actors, sorted by name.
    pub(crate) fn entries(&self) -> Vec<Arc<ActorEntry>> {
        let mut entries: Vec<_> = read(&self.0.actors).values().cloned().collect();
        entries.sort_by(|a, b| a.pid.name().cmp(b.pid.name()));
        entries
    }

    /// Returns the semaphore that limits the total size of received large frames.
    pub(crate) fn received_limit(&self) -> &Arc<Semaphore> {
        &self.0.received
    }

    /// Returns the semaphore with which a single frame can exceed that limit.
    pub(crate) fn excess_frame(&self) -> &Arc<Semaphore> {
        &self.0.excess
    }

    /// Returns the accepted connections.
    pub(crate) fn connections(&self) -> &Arc<Connections> {
        &self.0.connections
    }

    /// Returns the protection of the node's connections.
    pub fn security(&self) -> &Security {
        &self.0.config.security
    }

    pub(crate) fn config(&self) -> &NodeConfig {
        &self.0.config
    }

    pub(crate) fn closing(&self) -> &CancellationToken {
        &self.0.closing
    }

    pub(crate) fn entry(&self, name: &str) -> Option<Arc<ActorEntry>> {
        read(&self.0.actors).get(name).cloned()
    }

    /// Returns a number that is unique within this node.
    pub(crate) fn next_number(&self) -> u64 {
        self.0.next_number.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the counters of sent frames and bytes.
    pub(crate) fn sent_counters(&self) -> (Counter, Counter) {
        (self.0.frames_sent.clone(), self.0.bytes_sent.clone())
    }

    pub(crate) fn report_incident(&self, incident: Incident, about: &dyn fmt::Display) {
        self.0.incidents.report(incident, about);
    }

    pub(crate) fn count_losses(&self, incident: Incident, count: u64) {
        self.0.incidents.count(incident, count);
    }

    pub(crate) fn report_incidents(&self, incident: Incident, count: u64, about: &dyn fmt::Display) {
        self.0.incidents.report_many(incident, count, about);
    }

    /// Counts incidents of an actor. Those of a user's actor are also visible in a program without a log.
    pub(crate) fn report_about(
        &self,
        actor: &ActorEntry,
        incident: Incident,
        count: u64,
        text: fmt::Arguments<'_>,
    ) {
        if !actor.accepted.serves_handles {
            self.report_incidents(incident, count, &format_args!("'{}' {text}", actor.pid));
        } else if let Some(unsaid) = self.0.incidents.count_for_actor(actor.incarnation, incident, count) {
            let others = if unsaid > 0 {
                format!(" (omitted warnings before this one: {unsaid})")
            } else {
                String::new()
            };
            self.warn_user(format_args!("{} {text}{others}", self.describe(&actor.pid)));
        }
    }

    /// Counts the reason for which a connection was closed.
    pub(crate) fn report_connection_error(&self, peer: SocketAddr, error: &ConnectionError) {
        let incident = match error {
            ConnectionError::BadPreface => Incident::BadPreface,
            ConnectionError::Version(_) | ConnectionError::Protocols { .. } => Incident::VersionMismatch,
            ConnectionError::ForgedAddress(_) => Incident::ForgedSender,
            ConnectionError::Handshake => Incident::HandshakeTimeout,
            ConnectionError::Oversized(_) => Incident::Oversized,
            ConnectionError::Truncated => Incident::Truncated,
            ConnectionError::BadFrame(_) => Incident::BadFrame,
            ConnectionError::Names => Incident::NameTable,
            ConnectionError::Links => Incident::TooManyLinks,
            ConnectionError::NoRoom => Incident::NoRoom,
            ConnectionError::Silent(_) | ConnectionError::Stuck => Incident::SilentPeer,
            ConnectionError::Tls(_)
            | ConnectionError::Validity(_)
            | ConnectionError::Join(_)
            | ConnectionError::Unprotected
            | ConnectionError::Revoked
            | ConnectionError::NotAccepted
            | ConnectionError::BadLogin => Incident::Unauthenticated,
            // Nodes without certificate try this first.
            ConnectionError::TlsRequired
            | ConnectionError::Closed
            | ConnectionError::Suspected
            | ConnectionError::Io(_) => return,
        };
        self.report_incident(incident, &format_args!("{peer}: {error}"));
    }

    /// Runs a task on the node's runtime until it ends or the node has shut down.
    pub(crate) fn spawn_task(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Without a box, each future around the task would have room for two copies of it.
        self.spawn_boxed(Box::pin(task));
    }

    fn spawn_boxed(&self, task: BoxFuture<'static, ()>) {
        let closed = self.0.closed.clone();
        self.0.tasks.spawn_on(
            async move {
                // Tasks that must clean up end by themselves when the node closes; this ends all others.
                closed.run_until_cancelled_owned(task).await;
            },
            &self.0.runtime,
        );
    }

    /// Whether the filter, if there is one, lets the message pass.
    pub(crate) fn passes(&self, from: Option<&Pid>, to: &Pid, message: &str) -> bool {
        if !self.0.filtered.load(Ordering::Acquire) {
            return true;
        }
        let Some(filter) = read(&self.0.filter).clone() else { return true };
        match filter(&Delivery { from, to, message }) {
            Verdict::Pass => true,
            Verdict::Drop => {
                self.report_incident(Incident::Filtered, &format_args!("'{message}' to '{to}'"));
                false
            }
        }
    }

    fn publish_gauges(&self) {
        let gauge = |name: &str, read: fn(&Inner) -> usize| {
            let inner = Arc::downgrade(&self.0);
            let read = move || inner.upgrade().map_or(0, |inner| read(&inner)) as f64;
            self.0.metrics.pulled(&format!("libactor/{name}"), read);
        };
        gauge("connections", |inner| inner.connections.count());
        gauge("actors", |inner| read(&inner.actors).len());
        gauge("peers", |inner| lock(&inner.peers).len());
        gauge("asks_pending", |inner| lock(&inner.asks).len());
        gauge("links_out", |inner| lock(&inner.links).counts().0);
        gauge("links_in", |inner| lock(&inner.links).counts().1);
        gauge("queued_deliveries", |inner| {
            read(&inner.actors).values().map(|entry| entry.mailbox.len()).sum()
        });
        system::publish(&self.0.metrics);
        gauge("queued_to_peers", |inner| lock(&inner.peers).values().map(|peer| peer.outbox.len()).sum());
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Node({})", self.address())
    }
}

/// Returns the address that other nodes use.
async fn advertised_address(result: Option<SocketAddr>, bound: SocketAddr) -> SocketAddr {
    let mut address = result.unwrap_or(bound);
    if address.port() == 0 {
        address.set_port(bound.port());
    }
    if address.ip().is_unspecified() {
        address.set_ip(outgoing_ip(address.ip()).await);
    }
    address
}

/// Returns the address from which this host connects to others. Connecting a datagram socket determines it
/// without sending anything.
async fn outgoing_ip(unspecified: IpAddr) -> IpAddr {
    let (any, somewhere, loopback) = match unspecified {
        IpAddr::V4(_) => ("0.0.0.0:0", "192.0.2.1:9", IpAddr::V4(Ipv4Addr::LOCALHOST)),
        IpAddr::V6(_) => ("[::]:0", "[2001:db8::1]:9", IpAddr::V6(std::net::Ipv6Addr::LOCALHOST)),
    };
    let pick = async {
        let socket = tokio::net::UdpSocket::bind(any).await?;
        socket.connect(somewhere).await?;
        Ok::<_, std::io::Error>(socket.local_addr()?.ip())
    };
    pick.await.unwrap_or(loopback)
}
