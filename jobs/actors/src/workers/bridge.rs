//! The owner of a script's pools. It is a child of the script, and ends the pools when the script ends.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use bytes::BytesMut;
use client::Cluster;
use nix::unistd::getppid;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{Mutex, Semaphore, mpsc};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::check_protocol;
use super::commands::{CopyOrder, RelayPlace, ScriptCommand, ScriptEvent, WorkerId};
use super::frame::{FrameQueue, ScriptOutput, WorkerFrame, kind, read_frames};
use super::pool::WorkerPool;
use super::task::{AbandonWorker, PullFrames, PushFrames};
use super::values::{CopyFailure, CopyValue, ValueServer, ValueStore, request_until_answered};
use crate::limits::HEARTBEAT_INTERVAL;
use crate::owner::PoolOwner;
use crate::{ActorTypes, Error, Program};

/// Maximum number of frames that wait for the script. Then its workers retain their replies.
const MAX_QUEUED_FRAMES: usize = 64;
/// Maximum number of simultaneous copies to a worker, or from it to the script.
const MAX_COPIES: usize = 4;

/// Owns the pools of the script whose socket is the standard input. `values` is the script's directory with values.
///
/// # Errors
/// The script has another version, or has sent an invalid command.
pub fn serve_script(protocol: u32, cluster: Cluster, values: PathBuf) -> Result<(), Error> {
    check_protocol(protocol, "the Python package")?;
    let socket = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    libactor::run(async {
        let (reader, writer) = UnixStream::from_std(socket)?.into_split();
        let program = Program::own(cluster, ActorTypes::new(), None).await?;
        let (script, unsent) = mpsc::channel(MAX_QUEUED_FRAMES);
        let node = program.owner.process.node.clone();
        let bridge = Rc::new(ScriptBridge {
            owner: program.owner.clone(),
            script: ScriptOutput(script),
            values: ValueServer { node, store: ValueStore(values.clone()), is_owner: true },
            job_changes: Mutex::new(()),
            pools: RefCell::default(),
            links: RefCell::default(),
        });
        let end = tokio::select! {
            end = bridge.read_commands(reader) => end,
            () = write_frames(writer, unsent) => Ok(ScriptEnd::Died),
            () = parent_ended() => Ok(ScriptEnd::Died),
        };
        let workers: Vec<WorkerId> = bridge.links.borrow().keys().copied().collect();
        libactor::join_all(workers.into_iter().map(|worker| bridge.abandon(worker))).await;
        drop(program);
        if matches!(end, Ok(ScriptEnd::Died))
            && let Err(error) = std::fs::remove_dir_all(&values)
        {
            tracing::debug!(%error, "cannot remove the values of a script");
        }
        end.map(drop)
    })
}

enum ScriptEnd {
    /// The script continues without pools, and still needs its values.
    Quit,
    Died,
}

/// Waits for the end of the script. Its socket stays open as long as any process that it has forked.
async fn parent_ended() {
    let parent = getppid();
    while getppid() == parent {
        sleep(HEARTBEAT_INTERVAL).await;
    }
}

/// Returns when the script has closed its socket.
async fn write_frames(mut socket: OwnedWriteHalf, mut frames: mpsc::Receiver<WorkerFrame>) {
    let mut batch = Vec::new();
    let mut buffer = BytesMut::new();
    while frames.recv_many(&mut batch, MAX_QUEUED_FRAMES).await > 0 {
        batch.drain(..).for_each(|frame| frame.write_to(&mut buffer));
        if socket.write_all_buf(&mut buffer).await.is_err() {
            return;
        }
    }
}

/// The way to one worker. It outlasts connections, and delivers each byte once.
struct WorkerLink {
    place: RelayPlace,
    unsent: FrameQueue,
    copies: Semaphore,
    ended: CancellationToken,
}

pub(super) struct ScriptBridge {
    pub(super) owner: Arc<PoolOwner>,
    pub(super) script: ScriptOutput,
    /// Held while a job is submitted or scaled.
    pub(super) job_changes: Mutex<()>,
    values: ValueServer,
    pools: RefCell<BTreeMap<u64, Rc<WorkerPool>>>,
    links: RefCell<BTreeMap<WorkerId, Rc<WorkerLink>>>,
}

impl ScriptBridge {
    async fn read_commands(self: &Rc<Self>, mut socket: OwnedReadHalf) -> Result<ScriptEnd, Error> {
        let mut buffer = BytesMut::new();
        // The socket of a script that has died with unread frames reports an error.
        while let Ok(Some(frames)) = read_frames(&mut socket, &mut buffer).await {
            for WorkerFrame { kind, number, body } in frames {
                if kind == kind::DATA {
                    if let Some(link) = self.link(number) {
                        link.unsent.fill(|bytes| bytes.extend_from_slice(&body));
                    }
                } else if let Some(end) =
                    self.execute(serde_json::from_slice(&body).map_err(io::Error::from)?)
                {
                    return Ok(end);
                }
            }
        }
        Ok(ScriptEnd::Died)
    }

    fn link(&self, worker: WorkerId) -> Option<Rc<WorkerLink>> {
        self.links.borrow().get(&worker).cloned()
    }

    /// Changes a pool. One that is closed has no workers, and needs no change.
    fn with_pool(&self, pool: u64, change: impl FnOnce(&WorkerPool)) {
        if let Some(pool) = self.pools.borrow().get(&pool) {
            change(pool);
        }
    }

    fn execute(self: &Rc<Self>, command: ScriptCommand) -> Option<ScriptEnd> {
        let bridge = self.clone();
        match command {
            ScriptCommand::OpenPool(order) => {
                let id = order.pool;
                let pool = Rc::new(WorkerPool::new(order));
                self.pools.borrow_mut().insert(id, pool.clone());
                libactor::task::spawn_local(async move {
                    pool.serve(&bridge).await;
                    bridge.pools.borrow_mut().remove(&id);
                    bridge.script.report(&ScriptEvent::PoolClosed { pool: id }).await;
                });
            }
            ScriptCommand::ClosePool { pool } => self.with_pool(pool, |pool| pool.closed.cancel()),
            ScriptCommand::AddWorker { pool, worker, rank } => {
                self.with_pool(pool, |pool| pool.change(|roster| roster.add_worker(worker, rank)));
            }
            ScriptCommand::CloseWorker { pool, worker } => {
                self.with_pool(pool, |pool| pool.close_worker(worker))
            }
            ScriptCommand::Copy(order) => {
                libactor::task::spawn_local(async move {
                    let copy = order.copy;
                    let failure = bridge.copy(order).await.err();
                    bridge.script.report(&ScriptEvent::Copied { copy, failure }).await;
                });
            }
            ScriptCommand::Quit {} => return Some(ScriptEnd::Quit),
        }
        None
    }

    /// Opens or ends the link to a worker, before the script receives the event.
    pub(super) fn follow_worker(self: &Rc<Self>, event: &ScriptEvent) {
        match *event {
            ScriptEvent::Connection { worker, place, .. } if self.link(worker).is_none() => {
                let link = Rc::new(WorkerLink {
                    place,
                    unsent: FrameQueue::default(),
                    copies: Semaphore::new(MAX_COPIES),
                    ended: CancellationToken::new(),
                });
                self.links.borrow_mut().insert(worker, link.clone());
                let bridge = self.clone();
                libactor::task::spawn_local(async move {
                    link.ended.run_until_cancelled(bridge.carry_frames(worker, &link)).await;
                });
            }
            ScriptEvent::Lost { worker, .. } => drop(self.end_link(worker)),
            _ => {}
        }
    }

    fn end_link(&self, worker: WorkerId) -> Option<RelayPlace> {
        let link = self.links.borrow_mut().remove(&worker)?;
        link.ended.cancel();
        Some(link.place)
    }

    /// Kills the process of a worker.
    pub(super) async fn abandon(&self, worker: WorkerId) {
        let Some(place) = self.end_link(worker) else { return };
        if let Err(error) =
            self.owner.process.node.ask(&place.relay(), AbandonWorker, HEARTBEAT_INTERVAL).await
        {
            // The worker then ends with its task.
            tracing::debug!(%error, "cannot kill a worker");
        }
    }

    async fn carry_frames(&self, worker: WorkerId, link: &WorkerLink) {
        let node = &self.owner.process.node;
        let relay = link.place.relay();
        let push = async {
            for serial in 1..u64::MAX {
                let chunk = link.unsent.next_chunk().await;
                request_until_answered(node, &relay, PushFrames { serial, chunk }).await;
            }
        };
        let pull = async {
            for serial in 1..u64::MAX {
                let body = request_until_answered(node, &relay, PullFrames { serial }).await;
                self.script.send(WorkerFrame { kind: kind::DATA, number: worker, body }).await;
            }
        };
        tokio::join!(push, pull);
    }

    async fn copy(&self, order: CopyOrder) -> Result<(), CopyFailure> {
        let interrupted = || CopyFailure::Interrupted("the worker has ended".to_owned());
        let link_of =
            |worker: Option<WorkerId>| worker.map(|id| self.link(id).ok_or_else(interrupted)).transpose();
        let source = link_of(order.source)?;
        let target = link_of(order.target)?;
        let main_link = target.as_ref().or(source.as_ref()).ok_or_else(interrupted)?;
        let other_link = source.as_ref().unwrap_or(main_link);
        let request = CopyValue {
            source: source.as_ref().map(|link| link.place.values()),
            source_name: order.source_name,
            target: target.as_ref().map(|link| link.place.values()),
            target_name: order.target_name,
            bytes: order.bytes,
        };
        let copy = async {
            let _turn = main_link.copies.acquire().await;
            match &request.target {
                // The bytes go from task to task.
                Some(target) if request.source.is_some() => {
                    request_until_answered(
                        &self.values.node,
                        target,
                        CopyValue { target: None, ..request.clone() },
                    )
                    .await
                }
                _ => self.values.copy(&request).await,
            }
        };
        tokio::select! {
            result = copy => result,
            () = main_link.ended.cancelled() => Err(interrupted()),
            () = other_link.ended.cancelled() => Err(interrupted()),
        }
    }
}
