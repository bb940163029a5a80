//! The node of an owner or of a task, and its thread.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io;
use std::mem::{Discriminant, discriminant};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libactor::http::{HttpLimits, StatusCode};
use libactor::security::{Authority, HttpHead, NodeCertificate, Policy, RemoteClient, Revocations, Security};
use libactor::sync::lock;
use libactor::{AskError, BindError, Clock, Dialer, HttpResponse, Identity, Node, NodeConfig, Pid, Request};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::task::LocalSet;
use tokio_util::sync::CancellationToken;

use crate::drain::CallerPolicy;
use crate::error::PROGRAM_ENDED;
use crate::hosted::HostedActors;
use crate::limits::{MAX_OPEN_CHANGES, MAX_REVOKED_RUNS, RETRY_INTERVAL, SILENCE, START_TIMEOUT};
use crate::messages::{
    ActorAnswer, ActorId, ActorPlace, ActorRequest, OwnerRequest, PoolId, PoolView, RECEPTION, RunKey,
    RunRoute, WatchPool, Welcome,
};
use crate::route::RouteTable;
use crate::workers::WorkerStatus;
use crate::{ActorTypes, Error};

pub(crate) type ViewReceiver = watch::Receiver<Arc<PoolView>>;

thread_local! {
    /// The process whose actors this thread runs. A test has several in one real process.
    static CURRENT: RefCell<Option<Arc<ActorProcess>>> = const { RefCell::new(None) };
    /// The node of this thread, if it belongs to no such process.
    static OWN_NODE: RefCell<Option<Node>> = const { RefCell::new(None) };
}

/// Lifetime of certificates. Their authority ends with its pools, or with the state of its service.
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(3650 * 86_400);
/// Number of open files that a process requests. Source: the maximum of macOS.
const WANTED_FILES: u64 = 10_240;
/// Maximum number of accepted connections. Those of strangers are closed first.
const MAX_CONNECTIONS: usize = 4096;

fn raise_file_limit() -> nix::Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, WANTED_FILES.clamp(soft, hard), hard)
}

/// The names in the certificates of the runs that were replaced last.
#[derive(Debug, Default)]
pub(crate) struct RevokedRuns {
    /// Number of all revocations so far.
    pub(crate) count: u64,
    names: VecDeque<String>,
}

impl RevokedRuns {
    /// Lets a node reject further certificates.
    pub(crate) fn add(&mut self, names: Vec<String>, node: &Node) {
        if names.is_empty() {
            return;
        }
        self.count += names.len() as u64;
        self.names.extend(names);
        self.names.drain(..self.names.len().saturating_sub(MAX_REVOKED_RUNS));
        node.security().set_revoked(Revocations {
            nodes: self.names.iter().cloned().collect(),
            ..Revocations::default()
        });
    }

    /// Returns the names that were added since the count had this value.
    pub(crate) fn since(&self, count: u64) -> Vec<String> {
        self.names.range(self.names.len().saturating_sub((self.count - count) as usize)..).cloned().collect()
    }
}

/// Accepts everything from the nodes of the program, and nothing from others.
struct OwnNodesOnly;

impl Policy for OwnNodesOnly {
    fn accepts(&self, _: &str, _: &str) -> bool {
        true
    }

    fn accepts_libprocess(&self, _: &RemoteClient) -> bool {
        false
    }

    fn authenticate(&self, _: &HttpHead<'_>, _: &RemoteClient) -> Result<Identity, HttpResponse> {
        Err(HttpResponse::text(StatusCode::FORBIDDEN, "This port serves only the actors of one program"))
    }
}

pub(crate) fn issue_certificate(authority: &Authority, ip: IpAddr) -> io::Result<NodeCertificate> {
    authority
        .issue_own("node", &[ip.to_string()], Clock::real().now(), CERTIFICATE_LIFETIME)
        .map_err(io::Error::other)
}

pub(crate) fn node_config(
    certificate: NodeCertificate,
    dialer: Arc<dyn Dialer>,
    workers: usize,
) -> io::Result<NodeConfig> {
    if let Err(error) = raise_file_limit() {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
    let security = Security::closed(Arc::new(OwnNodesOnly), None, None);
    security.set_certificate(certificate).map_err(io::Error::other)?;
    Ok(NodeConfig {
        security,
        workers,
        dialer: Some(dialer),
        resumes_connections: true,
        watches_all_peers: true,
        max_connections: MAX_CONNECTIONS,
        http: HttpLimits { connections: 4, body_bytes: 0, ..HttpLimits::default() },
        silence: SILENCE,
        connect_timeout: START_TIMEOUT,
        // Each response belongs to a request for which a caller of the same program waits.
        max_queued_responses: Semaphore::MAX_PERMITS,
        ..NodeConfig::default()
    })
}

/// Binds the node of a task to its agent's address, and to its allocated port if that is free.
pub(crate) async fn bind_task_node(config: NodeConfig, ip: IpAddr, port: u16) -> io::Result<Node> {
    let advertise = Some(SocketAddr::new(ip, 0));
    let mut listen = SocketAddr::new(ip, port);
    loop {
        let error = match Node::bind(NodeConfig { listen, advertise, ..config.clone() }).await {
            Err(BindError::Listen { source, .. }) => source,
            result => return result.map_err(io::Error::other),
        };
        match error.kind() {
            // The agent advertises the address of a router.
            io::ErrorKind::AddrNotAvailable if !listen.ip().is_unspecified() => {
                listen.set_ip(Ipv4Addr::UNSPECIFIED.into())
            }
            // Several agents share the host, or a process uses a port that it was not given.
            io::ErrorKind::AddrInUse if listen.port() != 0 => listen.set_port(0),
            _ => return Err(io::Error::other(format!("cannot listen on {listen}: {error}"))),
        }
    }
}

/// Sends a request that ends only with its response or its connection.
pub(crate) async fn request<M: Request>(node: &Node, to: &Pid, message: M) -> Result<M::Reply, AskError> {
    node.send_request(to, message).await?.await
}

/// Requests that wait for one another. Starts in a pool without tasks must not delay anything else.
#[derive(PartialEq, Eq, Hash)]
struct RequestLane {
    pool: u32,
    kind: Discriminant<ActorRequest>,
    /// For lookups: the last task of the actor, and whether the actor must wait for that task.
    origin: Option<(u32, bool)>,
}

/// The state that all handles in an owner or in a task share.
pub(crate) struct ActorProcess {
    pub(crate) node: Node,
    pub(crate) types: ActorTypes,
    pub(crate) pool: PoolId,
    pub(crate) run: RunKey,
    /// The name of a task's agent.
    pub(crate) host: Option<String>,
    pub(crate) hosted: HostedActors,
    /// The workers that this task has started, by their positions.
    pub(crate) workers: Mutex<BTreeMap<u32, WorkerStatus>>,
    pub(crate) routes: RouteTable,
    pub(crate) drain: Mutex<CallerPolicy>,
    pub(crate) runtime: Handle,
    pub(crate) owner: SocketAddr,
    /// The handles of the owner's own actors work as long as this view has no end.
    owner_view: watch::Sender<Arc<PoolView>>,
    views: Mutex<BTreeMap<PoolId, ViewReceiver>>,
    next_id: AtomicU64,
    open_changes: Mutex<HashMap<RequestLane, Arc<Semaphore>>>,
}

impl ActorProcess {
    /// Creates the state of a task, or without a welcome that of the owner. Call it on the node's thread.
    pub(crate) fn new(node: Node, types: ActorTypes, welcome: Option<&Welcome>) -> io::Result<Arc<Self>> {
        let random =
            libactor::entropy().ok_or_else(|| io::Error::other("the system provides no random numbers"))?;
        let owner = welcome.map_or(node.address(), |welcome| welcome.owner);
        let runs = vec![Some(RunRoute { number: 0, address: owner, is_connected: true })];
        let owner_view = watch::Sender::new(Arc::new(PoolView {
            version: 1,
            job: "the owner".to_owned(),
            runs,
            ..PoolView::default()
        }));
        let process = Arc::new(Self {
            pool: welcome.map_or(PoolId::OWNER, |welcome| welcome.pool),
            run: welcome.map_or(RunKey { index: 0, number: 0 }, |welcome| welcome.run),
            host: welcome.map(|welcome| welcome.host.clone()),
            owner,
            hosted: HostedActors::default(),
            workers: Mutex::default(),
            routes: RouteTable::default(),
            drain: Mutex::default(),
            runtime: Handle::current(),
            views: Mutex::new([(PoolId::OWNER, owner_view.subscribe())].into()),
            owner_view,
            next_id: AtomicU64::new(random as u64),
            open_changes: Mutex::default(),
            node,
            types,
        });
        process.adopt_thread();
        process.node.set_directory(Arc::downgrade(&process) as _);
        for worker in 0..welcome.map_or(0, |welcome| welcome.workers) {
            let shared = process.clone();
            process.node.run_on_worker(worker, move || shared.adopt_thread()).map_err(io::Error::other)?;
        }
        Ok(process)
    }

    pub(crate) fn current() -> Option<Arc<Self>> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Returns the process for a handle that is being deserialized.
    pub(crate) fn for_handle<E: serde::de::Error>() -> Result<Arc<Self>, E> {
        let directory = libactor::placement::decoding_node().and_then(|node| node.directory());
        directory
            .and_then(|directory| (directory as Arc<dyn std::any::Any + Send + Sync>).downcast().ok())
            .ok_or_else(|| E::custom("a handle can travel only in the messages of its own program"))
    }

    /// Makes this process the current one of a thread that serves no other.
    fn adopt_thread(self: &Arc<Self>) {
        CURRENT.set(Some(self.clone()));
    }

    /// Runs a future on the node's thread, which no code of the user blocks.
    pub(crate) fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(futures_util::FutureExt::boxed(future));
    }

    pub(crate) fn new_actor_id(&self) -> ActorId {
        ActorId(self.next_id.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns the present views of the pools that this process follows.
    pub(crate) fn known_views(&self) -> BTreeMap<PoolId, Arc<PoolView>> {
        lock(&self.views).iter().map(|(pool, view)| (*pool, view.borrow().clone())).collect()
    }

    /// Returns the sender through which the owner publishes the view of a new pool.
    pub(crate) fn add_view(&self, pool: PoolId) -> watch::Sender<Arc<PoolView>> {
        let sender = watch::Sender::default();
        lock(&self.views).insert(pool, sender.subscribe());
        sender
    }

    /// Returns the view of a pool. A task starts to follow the owner's view at the first use.
    pub(crate) fn view(self: &Arc<Self>, pool: PoolId) -> ViewReceiver {
        let follow = || {
            let (sender, receiver) = watch::channel(Arc::default());
            self.spawn(self.clone().copy_view(pool, sender));
            receiver
        };
        lock(&self.views).entry(pool).or_insert_with(follow).clone()
    }

    async fn copy_view(self: Arc<Self>, pool: PoolId, copy: watch::Sender<Arc<PoolView>>) {
        while copy.borrow().end.is_none() {
            let after = copy.borrow().version;
            let Ok(view) = self.ask_owner(WatchPool { pool, after }).await else { return };
            copy.send_replace(view);
        }
    }

    /// Repeats a request until the owner responds. A task that has lost its owner exits after the lease.
    pub(crate) async fn ask_owner<M: Request + Clone + Sync>(&self, message: M) -> Result<M::Reply, Error> {
        let reception = Pid::new(RECEPTION, self.owner);
        while !self.node.is_shut_down() {
            match request(&self.node, &reception, message.clone()).await {
                Ok(reply) => return Ok(reply),
                Err(error) => tracing::debug!(%error, "repeating a request to the owner"),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        Err(Error::program_ended())
    }

    /// Delivers a request in the background.
    pub(crate) fn tell_owner(self: &Arc<Self>, message: OwnerRequest) {
        let process = self.clone();
        // This fails only if the process ends.
        self.spawn(async move { drop(process.change_at_owner(message).await) });
    }

    /// Does the same as [`Self::ask_owner`] for requests of which a program may make very many at once.
    pub(crate) async fn change_at_owner(&self, message: OwnerRequest) -> Result<ActorAnswer, Error> {
        self.request_in_lane(None, message).await
    }

    pub(crate) async fn request_in_lane(
        &self,
        actor: Option<ActorPlace>,
        message: OwnerRequest,
    ) -> Result<ActorAnswer, Error> {
        let origin = actor.map(|place| (place.run.index, place.is_tied));
        let lane = RequestLane { pool: message.pool.0, kind: discriminant(&message.request), origin };
        let turns = lock(&self.open_changes)
            .entry(lane)
            .or_insert_with(|| Arc::new(Semaphore::new(MAX_OPEN_CHANGES)))
            .clone();
        let _turn = turns.acquire().await;
        Box::pin(self.ask_owner(message)).await
    }
}

/// The thread of a node. Dropping it asks its future to end, and waits until the node's sockets are closed.
#[derive(Debug)]
pub(crate) struct NodeThread {
    stop: CancellationToken,
    closed: Mutex<Receiver<()>>,
}

impl NodeThread {
    /// Lets the calling thread shut down a node that belongs to no [`ActorProcess`].
    pub(crate) fn shut_down_at_end(node: &Node) {
        OWN_NODE.set(Some(node.clone()));
    }

    /// Calls `start` on a new thread, which then runs `serve` with the result.
    pub(crate) async fn start<T: Clone + Send + 'static>(
        start: impl AsyncFnOnce(CancellationToken) -> io::Result<T> + Send + 'static,
        serve: impl AsyncFnOnce(T, CancellationToken) + Send + 'static,
    ) -> io::Result<(Self, T)> {
        let stop = CancellationToken::new();
        let (report, started) = oneshot::channel();
        let (is_open, closed) = sync_channel(0);
        let token = stop.clone();
        // A report fails only if the caller has given up, which also cancels the token.
        std::thread::Builder::new().name("meseta-node".into()).spawn(move || {
            let runtime = match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime,
                Err(error) => return drop(report.send(Err(error))),
            };
            LocalSet::new().block_on(&runtime, async {
                let result = start(token.clone()).await;
                let served = result.as_ref().ok().cloned();
                drop(report.send(result));
                if let Some(served) = served {
                    serve(served, token).await;
                }
            });
            // The sockets close first, as at the end of a process, so that peers get no last words of the actors.
            runtime.shutdown_background();
            drop(is_open);
            if let Some(process) = CURRENT.take() {
                let end = Some(PROGRAM_ENDED.to_owned());
                process.owner_view.send_replace(Arc::new(PoolView { end, ..PoolView::default() }));
                process.node.close_calls();
                libactor::run(process.node.shutdown());
            }
            if let Some(node) = OWN_NODE.take() {
                libactor::run(node.shutdown());
            }
        })?;
        let thread = Self { stop, closed: Mutex::new(closed) };
        Ok((thread, started.await.map_err(io::Error::other)??))
    }
}

impl Drop for NodeThread {
    fn drop(&mut self) {
        self.stop.cancel();
        // The thread sends nothing, but drops its end of the channel.
        lock(&self.closed).iter().for_each(drop);
    }
}
