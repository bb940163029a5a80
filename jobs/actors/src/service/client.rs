//! Calls the actors of a service.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::io;
use std::marker::PhantomData;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use api::jobs::JobId;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use libactor::codec::named;
use libactor::placement::uptime;
use libactor::security::Authority;
use libactor::sync::lock;
use libactor::{Dialer, Handles, Message, Node, NodeConfig, Pid, Request};
use protocol::TaskState;
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::core::attempts::{AttemptStep, Attempts};
use super::core::layout::Layout;
use super::cycles::{CallingHandler, CycleSearch, HandlerWaits};
use super::limits::{
    FIRST_CYCLE_PAUSE, FIRST_QUERY_TIMEOUT, HANDOVER_INTERVAL, LOGIN_CHECK_INTERVAL, MAX_CALL_BYTES,
    MAX_CYCLE_PAUSE, OPERATOR_TIMEOUT, POLL_INTERVAL, PROBE_TIMEOUT, STORE_PAUSE,
};
use super::messages::{
    AwaitedCall, BreakCycle, Call, CallContent, CallOutcome, Copies, MemberId, QueryAnswer, QueryFailure,
    Refusal, RefusalKind, StateQuery, TraceCall, gateway_at,
};
use super::records::{ActorAddress, ClusterTime, EncodedMessage, RequestId, ShardId};
use super::store::{DirectoryRead, MastersStore};
use super::task::Resident;
use super::types::wire_name;
use crate::Error;
use crate::backchannel::DirectDialer;
use crate::in_process::TestHosts;
use crate::owner::{OwnerLogin, OwnerNetwork, RunPath, blocking, select_cluster, variable};
use crate::process::{NodeThread, issue_certificate, node_config, request};
use crate::types::short_name;

/// Reason why a call to an actor of a service has no reply.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
pub enum ServiceError {
    /// The request has changed nothing, and a repetition would fail too.
    #[error(transparent)]
    Refused(Refusal),
    /// The request has changed nothing, because the service or its store was away until the timeout.
    #[error("{0}; the request has changed nothing")]
    Unavailable(String),
    /// The request may have taken effect, or may still do so. With an
    /// [idempotency key](ServiceActor::with_idempotency_key), you can repeat it safely.
    #[error("the request may have taken effect: {0}")]
    Uncertain(String),
    /// The request has taken effect, but its reply is lost or has another type.
    #[error("the request has taken effect, but {0}")]
    ReplyLost(String),
}

impl fmt::Debug for ServiceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

fn refused(kind: RefusalKind, message: impl ToString) -> ServiceError {
    ServiceError::Refused(Refusal::new(kind, message))
}

/// Connects to a deployed service of your team. Write `NAME@TEAM` for a service of another team in which you may deploy.
///
/// Like the command `meseta`, it uses the current context or the cluster of this host, unless `MESOS_MASTER`,
/// `MESETA_CONTEXT`, `MESETA_TOKEN` or `MESETA_TEAM` select something else. Its futures need a tokio runtime.
///
/// # Errors
/// The cluster cannot be reached, you may not deploy in the team, or the service has never run.
pub async fn connect(name: &str) -> Result<ActorService, Error> {
    ServiceAccess { login: Arc::new(OwnerLogin::new(select_cluster()?)), hosts: None }.connect(name).await
}

/// Returns the job of a service, in the team that the name or the environment selects.
pub(super) fn service_job(name: &str) -> Result<JobId, Error> {
    let job = JobId::from(name);
    let Some(team) = variable("MESETA_TEAM") else { return Ok(job) };
    Ok(job.or_team(&team.parse().map_err(|error| Error::Invalid(format!("MESETA_TEAM: {error}")))?))
}

/// The way of a program to its cluster.
#[derive(Clone)]
pub(crate) struct ServiceAccess {
    pub(crate) login: Arc<OwnerLogin>,
    /// Present if the cluster runs inside this process.
    pub(crate) hosts: Option<Arc<dyn TestHosts>>,
}

impl ServiceAccess {
    pub(crate) async fn connect(self, name: &str) -> Result<ActorService, Error> {
        self.connect_to(service_job(name)?).await
    }

    pub(super) async fn connect_to(self, job: JobId) -> Result<ActorService, Error> {
        let first = MastersStore::patient(self.login.client(), job.clone()).read_directory().await?;
        let Some(authority) = first.authority.clone() else {
            return Err(Error::Invalid(format!("your team has no actor service '{job}'; deploy it first")));
        };
        let start = async move |_| {
            let direct =
                self.hosts.as_ref().map_or(Arc::new(DirectDialer) as _, |hosts| hosts.owner_network());
            let network =
                Arc::new(OwnerNetwork::new(self.login.clone(), direct.clone(), self.hosts.is_none())?);
            let dialer = Arc::new(ClientDialer { network: network.clone(), direct });
            // No task connects to a client, but it must be able to tell its clients apart.
            let [a, b, c, ..] = random()?.to_le_bytes();
            let ip = Ipv4Addr::new(127, a, b, c);
            let config = service_node_config(&authority, ip.into(), dialer, 0)?;
            let node = Node::bind(NodeConfig { advertise: Some((ip, 0).into()), ..config }).await;
            let node = node.map_err(io::Error::other)?;
            NodeThread::shut_down_at_end(&node);
            let source = DirectorySource::Login { login: self.login, job, network };
            let client = ServiceClient::new(node, source)?;
            client.adopt(first).await;
            Ok(client)
        };
        let serve = async |client: Arc<ServiceClient>, stop: CancellationToken| {
            stop.run_until_cancelled(client.follow_directory()).await;
        };
        let (thread, client) = NodeThread::start(start, serve).await?;
        Ok(ActorService { client, _thread: Some(Arc::new(thread)) })
    }
}

/// Connects to the tasks of a service as the owner of a pool does, or directly while the scheduler has not named a task.
#[derive(Debug)]
struct ClientDialer {
    network: Arc<OwnerNetwork>,
    direct: Arc<dyn Dialer>,
}

impl ClientDialer {
    fn dialer_for(&self, address: SocketAddr) -> &dyn Dialer {
        if self.network.has_path(address) { &*self.network } else { &*self.direct }
    }
}

impl Dialer for ClientDialer {
    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<TcpStream>> {
        self.dialer_for(address).connect(address)
    }

    fn severed(&self, address: SocketAddr) -> BoxFuture<'_, ()> {
        self.dialer_for(address).severed(address)
    }
}

pub(super) fn random() -> io::Result<u64> {
    let random =
        libactor::entropy().ok_or_else(|| io::Error::other("the system provides no random numbers"))?;
    Ok(random as u64)
}

/// Returns the settings for a node of a service. Callers repeat their requests, so connections need no resumption.
pub(super) fn service_node_config(
    authority: &str,
    ip: std::net::IpAddr,
    dialer: Arc<dyn Dialer>,
    workers: usize,
) -> io::Result<NodeConfig> {
    let certificate = issue_certificate(&Authority::from_pem(authority).map_err(io::Error::other)?, ip)?;
    Ok(NodeConfig { resumes_connections: false, ..node_config(certificate, dialer, workers)? })
}

/// A connection to an actor service. Clones share it.
#[derive(Clone)]
pub struct ActorService {
    pub(super) client: Arc<ServiceClient>,
    /// Absent within the service's own tasks.
    pub(super) _thread: Option<Arc<NodeThread>>,
}

impl ActorService {
    /// Returns the actor with a type and a key of up to 256 bytes. Every such actor exists: it starts with its first message.
    pub fn actor<A>(&self, key: impl AsRef<str>) -> ServiceActor<A> {
        ServiceActor {
            service: self.clone(),
            address: ActorAddress::new(short_name::<A>(), key.as_ref()),
            idempotency_key: None,
            caller: Weak::new(),
            of: PhantomData,
        }
    }

    /// Returns the addresses at which the running tasks accept HTTP requests. Each task accepts them for all actors.
    ///
    /// # Errors
    /// The masters do not respond.
    pub async fn http_addresses(&self) -> Result<Vec<SocketAddr>, Error> {
        let layout = self.client.store().read_directory().await?.layout.layout;
        Ok(layout
            .members
            .values()
            .filter(|member| !member.is_leaving)
            .flat_map(|member| member.http_address)
            .collect())
    }
}

impl fmt::Debug for ActorService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ActorService({})", self.client.store().job())
    }
}

/// An actor of a service, wherever it runs. Calls follow it through failures and upgrades, and take effect at most once.
///
/// Calls that overlap can take effect in any order. If a call's future is dropped, that call may still take effect.
pub struct ServiceActor<A> {
    service: ActorService,
    address: ActorAddress,
    idempotency_key: Option<Arc<str>>,
    /// The actor that has got this handle from its context.
    caller: Weak<Resident>,
    of: PhantomData<fn() -> A>,
}

impl<A> ServiceActor<A> {
    /// Sends a request, and returns its reply. If the actor is durable, its change is stored by then.
    ///
    /// # Errors
    /// Each variant says whether the request has taken effect.
    pub async fn ask<M: Request>(&self, request: M, timeout: Duration) -> Result<M::Reply, ServiceError>
    where
        A: Handles<M>,
    {
        let reply = self.call(encode_call(request)?, timeout).await?;
        named::decode(&reply)
            .map_err(|error| ServiceError::ReplyLost(format!("its reply has another type: {error}")))
    }

    /// Sends a message that has no reply, and waits until it is handled and its change is stored.
    ///
    /// # Errors
    /// As [`Self::ask`].
    pub async fn send<M: Message>(&self, message: M, timeout: Duration) -> Result<(), ServiceError>
    where
        A: Handles<M>,
    {
        self.call(encode_call(message)?, timeout).await.map(drop)
    }

    /// Deletes the actor's state and its reminders. This also works if the state cannot be read.
    ///
    /// # Errors
    /// As [`Self::ask`].
    pub async fn delete(&self, timeout: Duration) -> Result<(), ServiceError> {
        self.call(CallContent::Delete, timeout).await.map(drop)
    }

    /// Returns a handle whose call takes effect once, even if this or another program repeats it within the
    /// service's [`key_lifetime`](crate::Deployment::key_lifetime), which is ten minutes by default. Calls with an empty key are refused.
    ///
    /// A repetition gets the first reply. Use a new key, such as the number of an order, for each request. An error of a
    /// repetition describes only that repetition, so repeat the call until it succeeds.
    #[must_use]
    pub fn with_idempotency_key(&self, key: &str) -> Self {
        Self { idempotency_key: Some(key.into()), ..self.clone() }
    }

    pub(super) fn called_by(self, caller: &Arc<Resident>) -> Self {
        Self { caller: Arc::downgrade(caller), ..self }
    }

    async fn call(&self, content: CallContent, timeout: Duration) -> Result<Bytes, ServiceError> {
        if self.caller.upgrade().is_some_and(|caller| caller.has_address(&self.address)) {
            let reason =
                format!("{} would wait for itself; call its method, or use `ctx.post`", self.address);
            return Err(refused(RefusalKind::Invalid, reason));
        }
        let handler = self.caller.upgrade().and_then(|caller| caller.running_handler());
        let key = self.idempotency_key.as_deref();
        self.service.client.call(&self.address, content, key, handler.as_ref(), timeout).await
    }
}

fn encode_call<M: Message>(message: M) -> Result<CallContent, ServiceError> {
    let name = wire_name::<M>();
    let body = named::encode(&message, MAX_CALL_BYTES).map_err(|error| {
        let is_large = matches!(error, named::NamedError::TooLarge { .. });
        let kind = if is_large { RefusalKind::TooLarge } else { RefusalKind::Invalid };
        refused(kind, format!("the message '{name}' cannot be sent, because {error}"))
    })?;
    Ok(CallContent::Message(EncodedMessage { name: name.to_owned(), body: body.into() }))
}

impl<A> Clone for ServiceActor<A> {
    fn clone(&self) -> Self {
        Self {
            service: self.service.clone(),
            address: self.address.clone(),
            idempotency_key: self.idempotency_key.clone(),
            caller: self.caller.clone(),
            of: PhantomData,
        }
    }
}

impl<A> fmt::Debug for ServiceActor<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ServiceActor({})", self.address)
    }
}

pub(super) enum DirectorySource {
    /// A program with a user's login, which may need tunnels to reach the tasks.
    Login { login: Arc<OwnerLogin>, job: JobId, network: Arc<OwnerNetwork> },
    /// A task of the service itself.
    Task(MastersStore),
}

impl DirectorySource {
    fn store(&self) -> MastersStore {
        match self {
            Self::Login { login, job, .. } => {
                MastersStore::new(login.client().without_retries(), job.clone(), None)
            }
            Self::Task(store) => store.clone(),
        }
    }
}

/// The way to one task.
struct Route {
    member: MemberId,
    gateway: Pid,
    path: Option<Arc<RunPath>>,
}

/// The owners of the shards, as of the last reading of the layout.
#[derive(Default)]
struct Directory {
    routes: BTreeMap<MemberId, Arc<Route>>,
    owners: BTreeMap<ShardId, Arc<Route>>,
    authority: Option<String>,
    cluster_time: ClusterTime,
    /// The uptime of this host at `cluster_time`.
    read_at: Duration,
    /// The reason why the last attempt to read the layout has failed.
    failure: Option<String>,
}

pub(super) struct ServiceClient {
    node: Node,
    source: DirectorySource,
    directory: watch::Sender<Directory>,
    refresh: Notify,
    session: u64,
    next_number: AtomicU64,
    /// The numbers of the requests that wait for each actor.
    open: Mutex<BTreeMap<ActorAddress, BTreeSet<u64>>>,
    /// The names under which the service stores its renamed types, as far as its tasks have reported them.
    stored_names: Mutex<BTreeMap<Arc<str>, Arc<str>>>,
    /// The ID of the task that has answered the last query.
    last_answering: AtomicU64,
    pub(super) waits: HandlerWaits,
}

/// The end of the attempts of one request.
enum CallEnd {
    Finished(Result<Bytes, ServiceError>),
    /// The request has had no effect, because the actors of its type are stored under this name.
    Redirected(Arc<str>),
}

/// Lists a request in [`ServiceClient::open`] until it is dropped.
struct OpenRequest<'a> {
    client: &'a ServiceClient,
    actor: &'a ActorAddress,
    number: u64,
    first_open: u64,
}

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        let mut open = lock(&self.client.open);
        if open.get_mut(self.actor).is_some_and(|numbers| numbers.remove(&self.number) && numbers.is_empty())
        {
            open.remove(self.actor);
        }
    }
}

impl ServiceClient {
    pub(super) fn new(node: Node, source: DirectorySource) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            node,
            source,
            directory: watch::Sender::default(),
            refresh: Notify::new(),
            session: random()?,
            next_number: AtomicU64::new(RequestId::KEYED + 1),
            open: Mutex::default(),
            stored_names: Mutex::default(),
            last_answering: AtomicU64::new(0),
            waits: HandlerWaits::default(),
        }))
    }

    pub(super) fn store(&self) -> MastersStore {
        self.source.store()
    }

    /// Reads the layout whenever a call needs that. An idle client makes no requests.
    pub(super) async fn follow_directory(&self) {
        loop {
            self.refresh.notified().await;
            match self.source.store().read_directory().await {
                Ok(read) => self.adopt(read).await,
                Err(error) => {
                    if error.is_denied()
                        && let DirectorySource::Login { login, .. } = &self.source
                    {
                        let login = login.clone();
                        blocking(move || login.reload()).await;
                    }
                    self.directory.send_modify(|directory| {
                        directory.failure = Some(error.to_string());
                        if error.is_denied() {
                            directory.owners.clear();
                        }
                    });
                    sleep(STORE_PAUSE).await;
                }
            }
            sleep(HANDOVER_INTERVAL).await;
        }
    }

    async fn adopt(&self, read: DirectoryRead) {
        let read_at = uptime();
        let layout = read.layout.layout;
        let routes = self.routes_to(&layout).await;
        let mut owners = BTreeMap::new();
        for (id, route) in &routes {
            owners.extend(layout.members[id].shards.iter().map(|shard| (*shard, route.clone())));
        }
        // A service whose state was deleted has a new authority.
        if let Some(authority) =
            read.authority.as_ref().filter(|_| read.authority != self.directory.borrow().authority)
            && let Err(error) = self.trust(authority)
        {
            tracing::warn!(%error, "cannot use the authority of an actor service");
        }
        // A new task may run a version with other names.
        if !routes.keys().eq(self.directory.borrow().routes.keys()) {
            lock(&self.stored_names).clear();
        }
        let authority = read.authority;
        self.directory.send_replace(Directory {
            routes,
            owners,
            authority,
            cluster_time: read.time,
            read_at,
            failure: None,
        });
    }

    fn trust(&self, authority: &str) -> io::Result<()> {
        let authority = Authority::from_pem(authority).map_err(io::Error::other)?;
        let certificate = issue_certificate(&authority, self.node.address().ip())?;
        self.node.security().set_certificate(certificate).map_err(io::Error::other)
    }

    /// A tunnel to a member needs its task. A member whose task is not known is reached directly.
    async fn routes_to(&self, layout: &Layout) -> BTreeMap<MemberId, Arc<Route>> {
        let mut routes = self.directory.borrow().routes.clone();
        routes.retain(|id, route| {
            let is_member = layout.members.contains_key(id);
            if !is_member && let Some(path) = &route.path {
                path.discarded.cancel();
            }
            is_member
        });
        let needs_path = matches!(self.source, DirectorySource::Login { .. });
        let is_complete = |id| routes.get(id).is_some_and(|route| route.path.is_some() || !needs_path);
        let new: Vec<_> = layout.members.iter().filter(|(id, _)| !is_complete(*id)).collect();
        let mut tasks = Vec::new();
        if let DirectorySource::Login { login, job, .. } = &self.source
            && !new.is_empty()
        {
            let client = login.client().without_retries();
            let job = job.clone();
            match blocking(move || client.job(&job)).await {
                Ok(details) => tasks = details.tasks,
                Err(error) => tracing::debug!(%error, "cannot list the tasks of an actor service"),
            }
        }
        for (id, member) in new {
            let mut path = None;
            if let DirectorySource::Login { network, .. } = &self.source {
                let mut running =
                    tasks.iter().filter(|task| task.state == TaskState::Running && task.host == member.host);
                let task = running.find(|task| task.ports.first() == Some(&member.allocated_port));
                path = task.map(|task| Arc::new(RunPath::new(task.clone())));
                if let Some(path) = &path {
                    network.add_path(member.address, path.clone());
                }
            }
            routes.insert(*id, Arc::new(Route { member: *id, gateway: gateway_at(member.address), path }));
        }
        routes
    }

    fn open_request<'a>(&'a self, actor: &'a ActorAddress) -> OpenRequest<'a> {
        let mut open = lock(&self.open);
        // Under the lock, so that no request with a higher number is listed earlier.
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let numbers = open.entry(actor.clone()).or_default();
        numbers.insert(number);
        OpenRequest { client: self, actor, number, first_open: numbers.first().copied().unwrap_or(number) }
    }

    pub(super) async fn call(
        &self,
        to: &ActorAddress,
        content: CallContent,
        idempotency_key: Option<&str>,
        caller: Option<&CallingHandler>,
        time_limit: Duration,
    ) -> Result<Bytes, ServiceError> {
        to.validate().map_err(|invalid| refused(RefusalKind::Invalid, invalid))?;
        if idempotency_key == Some("") {
            return Err(refused(RefusalKind::Invalid, "an idempotency key must not be empty"));
        }
        let stored_name = lock(&self.stored_names).get(&to.type_name).cloned();
        let mut is_name_cached = stored_name.is_some();
        let mut address = ActorAddress {
            type_name: stored_name.unwrap_or_else(|| to.type_name.clone()),
            key: to.key.clone(),
        };
        let mut expiry = std::pin::pin!(sleep(time_limit));
        loop {
            let open = self.open_request(&address);
            let call = self.new_call(&open, content.clone(), idempotency_key);
            let id = call.id;
            let mut attempts = Attempts::new(call);
            let watch = async {
                let Some(caller) = caller else { return std::future::pending().await };
                let call = AwaitedCall { to: address.clone(), id };
                let _listed = self.waits.add(caller, open.number, call.clone());
                Box::pin(self.break_cycles(call)).await
            };
            let end = tokio::select! {
                biased;
                end = self.repeat(&mut attempts, address.shard()) => Some(end),
                () = &mut expiry => None,
                never = watch => match never {},
            };
            drop(open);
            match end {
                Some(CallEnd::Finished(Err(ServiceError::Refused(refusal))))
                    if is_name_cached && refusal.kind == RefusalKind::UnknownType =>
                {
                    is_name_cached = false;
                    lock(&self.stored_names).remove(&to.type_name);
                    address.type_name = to.type_name.clone();
                }
                Some(CallEnd::Finished(result)) => return result,
                Some(CallEnd::Redirected(stored_name)) => {
                    lock(&self.stored_names).insert(to.type_name.clone(), stored_name.clone());
                    address.type_name = stored_name;
                }
                None => return Err(attempts.give_up(time_limit)),
            }
        }
    }

    fn new_call(&self, open: &OpenRequest<'_>, content: CallContent, idempotency_key: Option<&str>) -> Call {
        let mut call = Call {
            to: open.actor.clone(),
            content,
            id: RequestId { session: self.session, number: open.number },
            first_open: open.first_open,
            issued: ClusterTime::default(),
            copies: Copies::None,
        };
        if let Some(key) = idempotency_key {
            call.id = RequestId { session: protocol::stable_hash(key), number: RequestId::KEYED };
            call.first_open = 0;
            call.copies = Copies::Keyed;
        }
        call
    }

    /// Searches for a cycle for as long as a handler awaits a call.
    async fn break_cycles(&self, call: AwaitedCall) -> Infallible {
        let mut pause = FIRST_CYCLE_PAUSE;
        loop {
            sleep(pause).await;
            pause = (2 * pause).min(MAX_CYCLE_PAUSE);
            if let Some(cycle) = self.find_cycle(&call).await
                && self.find_cycle(&call).await.as_ref() == Some(&cycle)
                && let Ok(route) = self.locate(call.to.shard()).0
            {
                let actors = cycle.into_iter().map(|call| call.to).collect();
                if let Err(error) = self.node.tell(&route.gateway, BreakCycle { call: call.clone(), actors })
                {
                    tracing::debug!(%error, "cannot report a cycle of calls; the next search repeats that");
                }
            }
        }
    }

    /// A task that does not respond ends its path of this search.
    async fn find_cycle(&self, start: &AwaitedCall) -> Option<Vec<AwaitedCall>> {
        let mut search = CycleSearch::new(start.clone());
        loop {
            let call = search.next_call()?;
            if let Some(cycle) = search.follow(self.trace(call).await.unwrap_or_default()) {
                return Some(cycle);
            }
        }
    }

    async fn trace(&self, call: AwaitedCall) -> Option<Vec<AwaitedCall>> {
        let route = self.locate(call.to.shard()).0.ok()?;
        timeout(PROBE_TIMEOUT, request(&self.node, &route.gateway, TraceCall(call))).await.ok()?.ok()
    }

    /// Sends a query to one task after another, until one of them answers it.
    pub(super) async fn query(&self, query: StateQuery) -> Result<QueryAnswer, ServiceError> {
        let mut obstacle = "its task does not respond".to_owned();
        let ask = async {
            let mut first = MemberId(self.last_answering.load(Ordering::Relaxed));
            let mut time_limit = FIRST_QUERY_TIMEOUT;
            loop {
                obstacle = match self.route_from(first) {
                    Err(reason) => reason,
                    Ok(route) => {
                        first = MemberId(route.member.0.wrapping_add(1));
                        match timeout(time_limit, request(&self.node, &route.gateway, query.clone())).await {
                            Ok(Ok(Ok(answer))) => {
                                self.last_answering.store(route.member.0, Ordering::Relaxed);
                                return Ok(answer);
                            }
                            Ok(Ok(Err(QueryFailure::Refused(refusal)))) => {
                                return Err(ServiceError::Refused(refusal));
                            }
                            Ok(Ok(Err(QueryFailure::Unavailable(reason)))) => reason,
                            Ok(Err(error)) => format!(
                                "{error}; if the service was built before Meseta 0.4.0, deploy a new build"
                            ),
                            Err(_) => {
                                time_limit *= 2;
                                format!("its task at {} does not respond", route.gateway.address())
                            }
                        }
                    }
                };
                self.refresh.notify_one();
                sleep(STORE_PAUSE).await;
            }
        };
        let result = timeout(OPERATOR_TIMEOUT, ask).await;
        result.unwrap_or_else(|_| {
            Err(ServiceError::Unavailable(format!("cannot read the stored actors: {obstacle}")))
        })
    }

    /// Returns the way to a task that owns shards. The search starts at an ID, and wraps around.
    fn route_from(&self, first: MemberId) -> Result<Arc<Route>, String> {
        // This also renews an old directory.
        let (fallback, _) = self.locate(ShardId(0));
        let directory = self.directory.borrow();
        let nearest = directory.owners.values().min_by_key(|route| route.member.0.wrapping_sub(first.0));
        nearest.cloned().map_or(fallback, Ok)
    }

    async fn repeat(&self, attempts: &mut Attempts, shard: ShardId) -> CallEnd {
        loop {
            let (route, now) = self.locate(shard);
            let outcome = match route {
                Ok(route) => self.attempt(&route, shard, attempts.start(now)).await,
                Err(reason) => CallOutcome::Postponed(reason),
            };
            match attempts.finish(outcome) {
                AttemptStep::Finish(result) => return CallEnd::Finished(result),
                AttemptStep::Redirect(stored_name) => return CallEnd::Redirected(stored_name),
                AttemptStep::Repeat(pause) => {
                    self.refresh.notify_one();
                    sleep(pause).await;
                }
            }
        }
    }

    /// Returns the owner of a shard or the reason why it has none, and the masters' time.
    fn locate(&self, shard: ShardId) -> (Result<Arc<Route>, String>, ClusterTime) {
        let directory = self.directory.borrow();
        let missing =
            || directory.failure.clone().unwrap_or_else(|| "no task of the service is running".to_owned());
        let age = uptime().saturating_sub(directory.read_at);
        if age > LOGIN_CHECK_INTERVAL {
            self.refresh.notify_one();
        }
        let now = directory.cluster_time.after(age);
        (directory.owners.get(&shard).cloned().ok_or_else(missing), now)
    }

    async fn attempt(&self, route: &Route, shard: ShardId, call: Call) -> CallOutcome {
        let moved = async {
            loop {
                sleep(POLL_INTERVAL / 2).await;
                if self.locate(shard).0.map(|owner| owner.member) != Ok(route.member) {
                    return;
                }
                self.refresh.notify_one();
            }
        };
        let address = route.gateway.address();
        tokio::select! {
            biased;
            response = request(&self.node, &route.gateway, call) => match response {
                Ok(outcome) => {
                    route.path.as_deref().inspect(|path| path.confirm());
                    outcome
                }
                Err(error) => CallOutcome::Interrupted(format!("its task at {address} has failed to respond: {error}")),
            },
            () = moved => CallOutcome::Interrupted(format!("its task at {address} has lost its shard")),
        }
    }
}
