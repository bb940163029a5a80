//! The process of a task: it receives its certificate, and then starts and stops actors for its owner.

use std::convert::Infallible;
use std::fs::{DirBuilder, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use libactor::security::NodeCertificate;
use libactor::{BindError, Dialer, Node, NodeConfig, SpawnError, actor, codec};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::ActorTypes;
use crate::backchannel::{self, DirectDialer, TaskDialer};
use crate::in_process::TaskNode;
use crate::limits::{HEARTBEAT_INTERVAL, LEASE, MAX_GREETING_BYTES, SILENCE};
use crate::messages::{ActorChange, SOCKET_DIRECTORY, SOCKET_NAME, UpdateRun, Welcome};
use crate::notes::{flush_notes, note};
use crate::process::{ActorProcess, NodeThread, RevokedRuns, node_config};
use crate::types::start_here;

/// The first part of the name of each run's [`ActorHost`].
pub(crate) const ROLE: &str = "host";
const OTHER_BUILD: &str = "the executable has other actors than its owner; build both from the same source";

/// Serves as the task of a pool, until the process is killed or loses its owner.
pub(crate) async fn serve(types: ActorTypes) -> io::Result<Infallible> {
    let listener = listen()?;
    let greeted = timeout(LEASE, receive_welcome(&listener)).await;
    let (mut stream, bytes) = greeted.map_err(|_| io::Error::other("its owner has not contacted it"))??;
    let welcome = codec::decode::<Welcome>(&bytes).ok().filter(|welcome| welcome.types == types.names());
    let welcome = welcome.ok_or_else(|| io::Error::other(OTHER_BUILD))?;
    let node = start(welcome, types, Arc::new(DirectDialer), || exit("it has lost its owner")).await?;
    loop {
        // The owner repeats its welcome if the response is lost.
        if let Err(error) = stream.write_all(node.address.to_string().as_bytes()).await {
            tracing::debug!(%error, "cannot respond to a welcome");
        }
        drop(stream);
        (stream, _) = receive_welcome(&listener).await?;
    }
}

pub(crate) fn exit(reason: impl std::fmt::Display) -> ! {
    note(format_args!("the task ends: {reason}"));
    flush_notes();
    std::process::exit(1)
}

/// Creates a socket that only the task's user can reach.
fn listen() -> io::Result<UnixListener> {
    let sandbox =
        std::env::var_os("MESOS_SANDBOX").ok_or_else(|| io::Error::other("it does not run on an agent"))?;
    let path = PathBuf::from(sandbox).join(SOCKET_DIRECTORY);
    DirBuilder::new().mode(0o700).create(&path)?;
    // The whole path may be too long for the address of a socket.
    let directory = File::open(&path)?;
    UnixListener::bind(format!("/proc/self/fd/{}/{SOCKET_NAME}", directory.as_raw_fd()))
}

/// Waits for a connection that delivers a whole message, after its length.
async fn receive_welcome(listener: &UnixListener) -> io::Result<(UnixStream, Vec<u8>)> {
    loop {
        let (mut stream, _) = listener.accept().await?;
        let read = async {
            let length = stream.read_u32().await? as usize;
            let mut bytes = vec![0; length.min(MAX_GREETING_BYTES)];
            stream.read_exact(&mut bytes).await.map(|_| bytes)
        };
        match timeout(SILENCE, read).await.map_err(io::Error::from).flatten() {
            Ok(bytes) => return Ok((stream, bytes)),
            Err(error) => tracing::debug!(%error, "incomplete welcome"),
        }
    }
}

/// Starts the node of a run. It calls `on_orphaned` and ends if the owner is silent for a whole lease.
pub(crate) async fn start(
    welcome: Welcome,
    types: ActorTypes,
    network: Arc<dyn Dialer>,
    on_orphaned: fn(),
) -> io::Result<TaskNode> {
    let Welcome { lease, owner, .. } = welcome;
    let start = async move |_| {
        let dialer = Arc::new(TaskDialer::new(welcome.owner, network));
        let node = bind(&welcome, dialer.clone()).await?;
        let process = ActorProcess::new(node.clone(), types, Some(&welcome))?;
        let pid = |role| welcome.run.pid(role, welcome.pool, node.address());
        dialer.spawn_backchannel(&node, pid(backchannel::ROLE).name()).map_err(io::Error::other)?;
        adopt_workers(&process, welcome.workers).map_err(io::Error::other)?;
        let host = ActorHost { process, revoked: RevokedRuns::default(), applied_serial: 0, started: 0 };
        node.spawn_local(pid(ROLE).name(), host).map_err(io::Error::other)?;
        Ok(node)
    };
    let serve = async move |node: Node, stop: CancellationToken| {
        let orphaned = async {
            // Any bytes count, because a heartbeat can wait behind large messages.
            let mut silence = Duration::ZERO;
            while silence < lease {
                tokio::time::sleep(HEARTBEAT_INTERVAL).await;
                silence = node.silence_of(owner).unwrap_or(silence + HEARTBEAT_INTERVAL);
            }
            on_orphaned();
        };
        stop.run_until_cancelled(orphaned).await;
    };
    let (thread, node) = NodeThread::start(start, serve).await?;
    Ok(TaskNode { address: node.address(), _thread: thread })
}

/// Lets the children of actors find their process too, on whichever thread they run.
fn adopt_workers(process: &Arc<ActorProcess>, workers: usize) -> Result<(), SpawnError> {
    (0..workers).try_for_each(|worker| {
        start_here(process, process.new_actor_id(), None, worker, || None::<ActorHost>)
    })
}

async fn bind(welcome: &Welcome, dialer: Arc<TaskDialer>) -> io::Result<Node> {
    let [certificate, authority, key] = welcome.certificate.clone();
    let certificate = NodeCertificate::new(certificate, authority, key).map_err(io::Error::other)?;
    let config = node_config(certificate, dialer, welcome.workers)?;
    let advertise = Some(SocketAddr::new(welcome.ip, 0));
    let mut listen = SocketAddr::new(welcome.ip, welcome.port);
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

/// Applies the owner's changes. It runs on the node's thread, so it also responds while all actors are busy.
struct ActorHost {
    process: Arc<ActorProcess>,
    revoked: RevokedRuns,
    applied_serial: u64,
    /// Number of actors so far. They take the worker threads in turn.
    started: usize,
}

#[actor]
impl ActorHost {
    fn update(&mut self, UpdateRun { batch, revoked }: UpdateRun) {
        let process = &self.process;
        self.revoked.add(revoked, &process.node);
        if batch.serial <= self.applied_serial {
            return;
        }
        self.applied_serial = batch.serial;
        for change in batch.changes {
            match change {
                ActorChange::Start(spec) => {
                    self.started += 1;
                    if let Err(error) = process.types.start(process, spec, self.started) {
                        note(format_args!("cannot start an actor: {error}"));
                    }
                }
                ActorChange::Stop(id) => drop(process.node.stop(&id.name_in(process.run.number))),
            }
        }
    }
}
