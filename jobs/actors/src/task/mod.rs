//! The process of a task: it receives its certificate, and then starts and stops actors for its owner.

mod termination;

use std::convert::Infallible;
use std::fs::{DirBuilder, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use libactor::placement::{UnsentCall, uptime};
use libactor::security::NodeCertificate;
use libactor::{Behavior, Dialer, Node, Reply, StopReason, actor, codec};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

pub(crate) use self::termination::RunTermination;
use crate::ActorTypes;
use crate::backchannel::{self, DirectDialer, TaskDialer};
use crate::census::{CountActors, RunCensus};
use crate::drain::{DrainOrder, DrainReport, ReleaseRun};
use crate::in_process::TaskNode;
use crate::limits::{BATCH_BYTES, HEARTBEAT_INTERVAL, LEASE, MAX_GREETING_BYTES, SILENCE};
use crate::messages::{ActorChange, RunPulse, SOCKET_DIRECTORY, SOCKET_NAME, UpdateRun, Welcome};
use crate::notes::{flush_notes, note};
use crate::process::{ActorProcess, NodeThread, RevokedRuns, bind_task_node, node_config};

/// The first part of the name of each run's [`ActorHost`].
pub(crate) const ROLE: &str = "host";
const OTHER_BUILD: &str = "the executable has other actors than its owner; build both from the same source";

/// Serves as the task of a pool, until the process is killed or loses its owner. `attach` is called before the owner's
/// first message, and returns the future of the exit status.
pub(crate) async fn serve<F: Future<Output = i32> + Send + 'static>(
    types: ActorTypes,
    attach: impl FnOnce(RunTermination) -> io::Result<F>,
) -> io::Result<Infallible> {
    let listener = listen()?;
    let greeted = timeout(LEASE, receive_welcome(&listener)).await;
    let (mut stream, bytes) = greeted.map_err(|_| io::Error::other("its owner has not contacted it"))??;
    let welcome = codec::decode::<Welcome>(&bytes).ok().filter(|welcome| welcome.types == types.names());
    let welcome = welcome.ok_or_else(|| io::Error::other(OTHER_BUILD))?;
    let (node, termination) =
        start(welcome, types, Arc::new(DirectDialer), || exit("it has lost its owner")).await?;
    let status = attach(termination)?;
    libactor::task::spawn(async move {
        let status = status.await;
        flush_notes();
        std::process::exit(status)
    });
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

fn sandbox() -> io::Result<PathBuf> {
    let sandbox = std::env::var_os("MESOS_SANDBOX");
    sandbox.map(PathBuf::from).ok_or_else(|| io::Error::other("it does not run on an agent"))
}

/// Returns the directory that only the task's user can enter.
pub(crate) fn private_directory() -> io::Result<PathBuf> {
    Ok(sandbox()?.join(SOCKET_DIRECTORY))
}

/// Returns a number that changes with the task's output. It spares the owner a request to the agent for each idle task.
fn output_mark() -> Option<u64> {
    let sandbox = sandbox().ok()?;
    ["stdout", "stderr"].into_iter().try_fold(0_u64, |mark, name| {
        let file = sandbox.join(name).metadata().ok()?;
        Some(mark.wrapping_add(file.len()).wrapping_add(file.mtime_nsec() as u64))
    })
}

/// Creates a socket that only the task's user can reach.
fn listen() -> io::Result<UnixListener> {
    let path = private_directory()?;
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
) -> io::Result<(TaskNode, RunTermination)> {
    let Welcome { lease, owner, workers, .. } = welcome;
    let start = async move |_| {
        let dialer = Arc::new(TaskDialer::new(welcome.owner, network));
        let node = bind(&welcome, dialer.clone()).await?;
        let process = ActorProcess::new(node.clone(), types, Some(&welcome))?;
        let pid = |role| welcome.run.pid(role, welcome.pool, node.address());
        dialer.spawn_backchannel(&node, pid(backchannel::ROLE).name()).map_err(io::Error::other)?;
        node.lease().extend(uptime().saturating_add(welcome.active_for));
        let released = CancellationToken::new();
        let termination =
            RunTermination { process: process.clone(), grace: welcome.grace, released: released.clone() };
        let host = ActorHost {
            process,
            revoked: RevokedRuns::default(),
            applied_serial: 0,
            started: 0,
            unsent: Vec::new(),
            released,
        };
        // An actor without handles is not paused with the others.
        node.spawn_with(pid(ROLE).name(), |_| host, <ActorHost as Behavior>::install)
            .map_err(io::Error::other)?;
        Ok(termination)
    };
    let serve = async move |run: RunTermination, stop: CancellationToken| {
        let node = &run.process.node;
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
        run.kill();
    };
    let (thread, termination) = NodeThread::start(start, serve).await?;
    Ok((TaskNode::new(Arc::new(termination.clone()), workers, thread), termination))
}

async fn bind(welcome: &Welcome, dialer: Arc<TaskDialer>) -> io::Result<Node> {
    let [certificate, authority, key] = welcome.certificate.clone();
    let certificate = NodeCertificate::new(certificate, authority, key).map_err(io::Error::other)?;
    let config = node_config(certificate, dialer, welcome.workers)?;
    bind_task_node(config, welcome.ip, welcome.port).await
}

/// Applies the owner's changes. It runs on the node's thread, so it also responds while all actors are busy.
struct ActorHost {
    process: Arc<ActorProcess>,
    revoked: RevokedRuns,
    applied_serial: u64,
    /// Number of actors so far. They take the worker threads in turn.
    started: usize,
    /// The messages that the owner fetches after the end of the actors.
    unsent: Vec<UnsentCall>,
    released: CancellationToken,
}

#[actor]
impl ActorHost {
    fn count(&mut self, request: CountActors, reply: Reply<RunCensus>) {
        let process = self.process.clone();
        self.process.spawn(async move { reply.send(process.count_actors(request).await) });
    }

    fn drain(&mut self, order: DrainOrder) -> DrainReport {
        self.process.follow_order(order)
    }

    async fn release(&mut self, ReleaseRun { received }: ReleaseRun) -> Vec<UnsentCall> {
        self.process.node.lease().revoke();
        self.unsent.extend(self.process.node.take_unsent_calls());
        let rest = self.unsent.get(received..).unwrap_or_default();
        if rest.is_empty() {
            if timeout(SILENCE / 2, self.process.node.await_arrivals()).await != Ok(true) {
                note("the last messages of this task may be lost, because their receiver does not respond");
            }
            if let Some(unfinished) = self.process.unfinished_actors() {
                note(format_args!(
                    "the grace period is over, and {unfinished}; `kill_grace` sets a longer one"
                ));
            }
            self.released.cancel();
        }
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|call| {
            let is_first = bytes == 0;
            bytes += libactor::message_size(call);
            is_first || bytes <= BATCH_BYTES
        });
        fitting.cloned().collect()
    }

    fn update(&mut self, UpdateRun { batch, revoked }: UpdateRun) -> RunPulse {
        let pulse = || RunPulse { uptime: uptime(), output_mark: output_mark() };
        let process = &self.process;
        self.revoked.add(revoked, &process.node);
        let was_paused = !process.node.lease().is_valid();
        process.node.lease().extend(batch.active_until);
        if was_paused && process.node.lease().is_valid() {
            note("the actors have paused while their owner was unreachable, and continue now");
        }
        if batch.serial <= self.applied_serial {
            return pulse();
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
                ActorChange::Stop(id) => {
                    process.node.stop_when_empty(&id.name_in(process.run.number), &StopReason::Stopped)
                }
            }
        }
        pulse()
    }
}
