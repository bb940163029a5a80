//! The certificates of the runs, and the owner's connections to them: direct ones if possible, and otherwise tunnels.
//!
//! The certificates of the cluster name roles rather than jobs. The owner therefore creates an authority in memory,
//! and passes each run a certificate through a session like that of `meseta exec`. The cluster's permissions thus
//! decide who can become a task's owner.
//!
//! The owner listens only on its loopback address, and opens all connections itself. A task's connection to the owner
//! travels inside the owner's requests (`backchannel.rs`). It thus works whenever the other direction does, and needs
//! no second session.
//!
//! # Connections outlive their sockets
//! A reset by a NAT gateway or the end of a tunnel must not fail calls between two living processes. So TLS runs on a
//! resumable byte stream (`libactor/src/net/resume/`). Each side retains the bytes that the other side has not
//! acknowledged. The dialing side opens a new socket or tunnel, and both sides repeat those bytes. Handles, links and
//! the backchannel notice nothing, so none of them needs its own detection of duplicates.
//!
//! The connection ends after 15 seconds of silence. It ends at once if the port refuses the new socket and no tunnel
//! opens, or if another process listens there.

use std::collections::BTreeMap;
use std::io::{self, Cursor};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use api::jobs::TaskReport;
use api::tasks::{FoundTask, TaskQuery};
use api::{ApiError, ErrorCode};
use client::session::{OpenConsole, TransferError, Tunnel};
use client::{ClientError, ContainerEndpoint};
use futures_util::future::BoxFuture;
use libactor::security::{Authority, NodeCertificate};
use libactor::sync::lock;
use libactor::{Clock, Dialer, codec};
use protocol::interactive::SessionTool;
use protocol::wire::v1;
use protocol::{FrameworkId, TaskId};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::blocking;
use super::login::OwnerLogin;
use crate::Error;
use crate::backchannel::socket_pair;
use crate::limits::{
    DIRECT_TIMEOUT, MAX_AGENT_REQUESTS, MAX_GREETING_BYTES, MAX_RELAYED_RUNS, RETRY_INTERVAL, SILENCE,
    START_TIMEOUT, WATCH_INTERVAL,
};
use crate::messages::{SOCKET_DIRECTORY, SOCKET_NAME, Welcome};
use crate::process::{RevokedRuns, issue_certificate};

/// First pause between two attempts to greet a run, whose process may not listen yet.
const FIRST_PAUSE: Duration = Duration::from_millis(5);

/// The owner's experience with direct connections to a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DirectPath {
    Untried,
    /// A connection has opened, but the run has not responded. The address may lead to another host or to a proxy.
    Doubtful,
    Working,
    /// The path has worked, and now no process listens.
    Refused,
}

/// The way to one run.
#[derive(Debug)]
pub(crate) struct RunPath {
    pub(super) task: TaskReport,
    pub(crate) discarded: CancellationToken,
    direct: Mutex<DirectPath>,
    /// Has a clone for each open tunnel.
    tunnels: Arc<()>,
}

impl RunPath {
    pub(crate) fn new(task: TaskReport) -> Self {
        Self {
            task,
            discarded: CancellationToken::new(),
            direct: Mutex::new(DirectPath::Untried),
            tunnels: Arc::default(),
        }
    }

    /// Records a response on the present connection.
    pub(crate) fn confirm(&self) {
        // The node also dials beside a silent tunnel, which may then deliver the response after all.
        if Arc::strong_count(&self.tunnels) == 1 {
            self.change(DirectPath::Doubtful, DirectPath::Working);
        }
    }

    pub(super) fn is_refused(&self) -> bool {
        *lock(&self.direct) == DirectPath::Refused
    }

    fn change(&self, from: DirectPath, to: DirectPath) -> bool {
        let mut direct = lock(&self.direct);
        let applies = *direct == from;
        if applies {
            *direct = to;
        }
        applies
    }
}

/// Opens sessions in the containers of tasks. Its methods block.
#[derive(Debug)]
pub(super) struct AgentAccess {
    login: Arc<OwnerLogin>,
    has_reached_agent: AtomicBool,
    has_missed_agent: AtomicBool,
}

impl AgentAccess {
    pub(super) fn reaches_agents(&self) -> bool {
        self.has_reached_agent.load(Ordering::Relaxed)
    }

    pub(super) fn find_task(&self, framework: &FrameworkId, id: &TaskId) -> Result<FoundTask, ClientError> {
        let query = TaskQuery {
            id: Some(id.to_string()),
            framework: Some(framework.to_string()),
            ..TaskQuery::default()
        };
        let found = self.login.client().without_retries().find_tasks(&query)?.tasks;
        found
            .into_iter()
            .find(|task| task.id == *id && task.framework_id == *framework)
            .ok_or_else(not_running)
    }

    fn launch(&self, task: &TaskReport, tool: &SessionTool) -> Result<OpenConsole, ClientError> {
        let client = self.login.client().without_retries();
        let found = self.find_task(&task.framework_id, &task.id)?;
        let container: v1::ContainerId = found.container_id.as_ref().ok_or_else(not_running)?.into();
        // A firewall that hides one agent mostly hides all of them.
        if self.reaches_agents() || !self.has_missed_agent.load(Ordering::Relaxed) {
            match ContainerEndpoint::direct(
                &client,
                &task.agent_address,
                &task.agent_id,
                &container.clone().into(),
            ) {
                Ok(agent) => {
                    let open = agent.launch(container.clone(), &tool.to_command(), None);
                    // Behind NAT, the address may belong to another agent.
                    if open.is_ok() {
                        self.has_reached_agent.store(true, Ordering::Relaxed);
                        return open;
                    }
                }
                Err(_) => self.has_missed_agent.store(true, Ordering::Relaxed),
            }
        }
        ContainerEndpoint::through_master(&client, &task.agent_id)?.launch(
            container,
            &tool.to_command(),
            None,
        )
    }
}

fn not_running() -> ClientError {
    ApiError::new(ErrorCode::NotFound, "the master knows no container of the task").into()
}

#[derive(Debug)]
pub(crate) struct OwnerNetwork {
    pub(super) agents: Arc<AgentAccess>,
    pub(super) revoked: Mutex<RevokedRuns>,
    authority: Authority,
    direct: Arc<dyn Dialer>,
    has_tunnels: bool,
    paths: Mutex<BTreeMap<SocketAddr, Arc<RunPath>>>,
    launches: Semaphore,
}

impl OwnerNetwork {
    pub(crate) fn new(
        login: Arc<OwnerLogin>,
        direct: Arc<dyn Dialer>,
        has_tunnels: bool,
    ) -> io::Result<Self> {
        Ok(Self {
            authority: Authority::create(Clock::real().now()).map_err(io::Error::other)?,
            agents: Arc::new(AgentAccess {
                login,
                has_reached_agent: false.into(),
                has_missed_agent: false.into(),
            }),
            revoked: Mutex::default(),
            direct,
            has_tunnels,
            paths: Mutex::default(),
            launches: Semaphore::new(MAX_AGENT_REQUESTS),
        })
    }

    pub(super) fn issue(&self, ip: IpAddr) -> io::Result<NodeCertificate> {
        issue_certificate(&self.authority, ip)
    }

    /// Lets the node connect to a run until that is discarded. An earlier run at the same address has ended.
    pub(crate) fn add_path(&self, address: SocketAddr, path: Arc<RunPath>) {
        let mut paths = lock(&self.paths);
        paths.retain(|_, path| !path.discarded.is_cancelled());
        if let Some(earlier) = paths.insert(address, path) {
            *lock(&earlier.direct) = DirectPath::Refused;
        }
    }

    pub(crate) fn has_path(&self, address: SocketAddr) -> bool {
        self.path(address).is_some_and(|path| !path.discarded.is_cancelled())
    }

    fn path(&self, address: SocketAddr) -> Option<Arc<RunPath>> {
        lock(&self.paths).get(&address).cloned()
    }

    /// Delivers the welcome through a session, and returns the address of the run's node.
    pub(super) async fn greet(&self, task: &TaskReport, welcome: &Welcome) -> Result<SocketAddr, Error> {
        let framed = codec::with_encoded(welcome, MAX_GREETING_BYTES, |bytes| {
            [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
        });
        let framed =
            framed.map_err(|_| Error::Invalid("the program has too many types of actors".to_owned()))?;
        let mut pause = FIRST_PAUSE;
        let mut spent = Duration::ZERO;
        loop {
            let turn = self.launches.acquire().await;
            let start = Clock::real().now();
            let result = timeout(SILENCE, self.exchange(task, &framed)).await;
            drop(turn);
            match result.unwrap_or_else(|late| Err(io::Error::from(late).into())) {
                Ok(address) => return self.check_relays().map(|()| address),
                Err(TransferError::Remote(error)) if error.code() == ErrorCode::Forbidden => {
                    return Err(error.into());
                }
                // This is not the fault of the task.
                Err(TransferError::Remote(ClientError::NoLeader(_) | ClientError::NoMaster(_))) => {}
                Err(error) => {
                    spent += Clock::real().now().since(start) + pause;
                    if spent >= START_TIMEOUT {
                        return Err(Error::FailedStart(format!(
                            "it is unreachable, or has not called `Program::start` in time: {error}"
                        )));
                    }
                }
            }
            sleep(pause).await;
            pause = (2 * pause).min(WATCH_INTERVAL);
        }
    }

    /// Refuses another run if its tunnel could leave the user no room for other requests, such as renewals.
    fn check_relays(&self) -> Result<(), Error> {
        let runs = lock(&self.paths).values().filter(|path| !path.discarded.is_cancelled()).count();
        if self.agents.reaches_agents() || runs < MAX_RELAYED_RUNS {
            return Ok(());
        }
        Err(Error::FailedStart(format!(
            "the master relays at most {MAX_RELAYED_RUNS} tasks; use fewer and larger ones, or run on a host that reaches the agents"
        )))
    }

    async fn exchange(&self, task: &TaskReport, welcome: &[u8]) -> Result<SocketAddr, TransferError> {
        let tunnel = self
            .open_tunnel(task, SessionTool::ConnectSocket(format!("{SOCKET_DIRECTORY}/{SOCKET_NAME}")))
            .await?;
        let mut buffer = [0; 128];
        let mut response = Cursor::new(&mut buffer[..]);
        tunnel.relay(tokio::io::join(welcome, &mut response)).await?;
        let length = response.position() as usize;
        Ok(String::from_utf8_lossy(&buffer[..length]).parse().map_err(io::Error::other)?)
    }

    async fn open_tunnel(&self, task: &TaskReport, tool: SessionTool) -> Result<Tunnel, TransferError> {
        let agents = self.agents.clone();
        let task = task.clone();
        let open = blocking(move || agents.launch(&task, &tool)).await?;
        Ok(Tunnel::open(open.into_streams()?).await?)
    }

    async fn connect_to_run(&self, address: SocketAddr, path: &RunPath) -> io::Result<TcpStream> {
        if !(self.has_tunnels && path.change(DirectPath::Doubtful, DirectPath::Untried)) {
            match timeout(DIRECT_TIMEOUT, self.direct.connect(address))
                .await
                .map_err(io::Error::from)
                .flatten()
            {
                Ok(stream) => {
                    path.change(DirectPath::Untried, DirectPath::Doubtful);
                    path.change(DirectPath::Refused, DirectPath::Working);
                    return Ok(stream);
                }
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                    path.change(DirectPath::Working, DirectPath::Refused);
                }
                // The node tries again after other errors than a refusal.
                Err(error) if !self.has_tunnels => return Err(error),
                Err(error) => tracing::debug!(%address, %error, "no direct connection to a task"),
            }
        }
        if !self.has_tunnels {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let tool = SessionTool::Connect { host: address.ip().to_string(), port: address.port() };
        let tunnel = self.open_tunnel(&path.task, tool).await.map_err(|error| {
            // Without a refusal, the node tries again: the agent or the leader may be about to return.
            let kind =
                if path.is_refused() { io::ErrorKind::ConnectionRefused } else { io::ErrorKind::Other };
            io::Error::new(kind, error)
        })?;
        // The process is alive, so a firewall has refused the connection.
        path.change(DirectPath::Refused, DirectPath::Untried);
        let [near, far] = socket_pair().await?;
        let discarded = path.discarded.clone();
        let counted = path.tunnels.clone();
        libactor::task::spawn(async move {
            let _counted = counted;
            let expired = async {
                discarded.cancelled().await;
                // The node's last bytes notify the run that the connection will not be resumed.
                sleep(RETRY_INTERVAL).await;
            };
            let result = tokio::select! {
                result = tunnel.relay(far) => result,
                () = expired => return,
            };
            if let Err(error) = result {
                tracing::debug!(%address, %error, "tunnel to a task failed");
            }
        });
        Ok(near)
    }
}

impl Dialer for OwnerNetwork {
    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<TcpStream>> {
        Box::pin(async move {
            let path = self.path(address).ok_or(io::ErrorKind::NotConnected)?;
            let connected = path.discarded.run_until_cancelled(self.connect_to_run(address, &path)).await;
            connected.ok_or(io::ErrorKind::NotConnected)?
        })
    }

    fn severed(&self, address: SocketAddr) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(path) = self.path(address) {
                path.discarded.run_until_cancelled(self.direct.severed(address)).await;
            }
        })
    }
}
