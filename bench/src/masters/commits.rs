//! B10: commits to the replicated registry. Three replicas run with their disks, each on its own thread and node, and
//! communicate over loopback TCP. Clients on the leader propose an operation and wait until it is committed.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::anyhow;
use libactor::shell::{self, Accept, Edge, ShellHandle};
use libactor::{Clock, Me, Node, NodeConfig, Pid, Time};
use protocol::{Role, Uuid};
use registry::disk::{DiskEvent, Sled, Storage};
use registry::replication::{Input, NAME, Output, Parcel, Recovered, Replica, ReplicaConfig};
use registry::{DiskId, MemberId, Operation};
use tokio::sync::{mpsc, oneshot, watch};

use super::DISK_EVENTS;
use crate::measurement::{Measurement, Results};
use crate::setup::random_seed;
use crate::setup::{STALL_TIMEOUT, Scale};

const MASTERS: u64 = 3;
/// Number of synced writes that measure the disk alone.
const SYNCS: usize = 500;

pub(crate) fn run(scale: Scale, directory: &Path) -> Results {
    let (single, many) = match scale {
        Scale::Quick => (500, 20_000),
        Scale::Full => (5_000, 500_000),
    };
    let mut results = Vec::new();
    for (clients, commits) in [(1, single), (1_000, many)] {
        let measured = measure(&directory.join(clients.to_string()), clients, commits)?;
        let params = format!("{clients} clients, {commits} commits");
        let rate = commits as f64 / measured.elapsed.as_secs_f64();
        let result = Measurement::new("B10", params, "commits of three masters", rate, "commits/s");
        results.push(result.with_percentiles(measured.latencies));
    }
    results.push(measure_disk_alone(directory)?);
    Ok(results)
}

/// Measures the disk without a cluster: small writes one after the other, each of them synced.
fn measure_disk_alone(directory: &Path) -> anyhow::Result<Measurement> {
    let path = directory.join("disk-alone");
    let mut file = File::create(&path)?;
    let clock = Clock::real();
    let start = clock.now();
    let mut latencies = Vec::with_capacity(SYNCS);
    for _ in 0..SYNCS {
        let write_start = clock.now();
        file.write_all(&[7; 256])?;
        file.sync_data()?;
        latencies.push(clock.now().since(write_start));
    }
    let elapsed = clock.now().since(start);
    std::fs::remove_file(&path)?;
    let rate = SYNCS as f64 / elapsed.as_secs_f64();
    let result = Measurement::new("B10", "no masters", "synced writes of 256 bytes", rate, "syncs/s");
    Ok(result.with_percentiles(latencies))
}

struct Measured {
    elapsed: Duration,
    latencies: Vec<Duration>,
}

/// Replica on its own thread.
struct Member {
    address: SocketAddr,
    /// Dropped to stop the replica.
    running: oneshot::Sender<()>,
    thread: JoinHandle<anyhow::Result<()>>,
}

fn measure(directory: &Path, clients: usize, commits: usize) -> anyhow::Result<Measured> {
    let (done, measured) = sync_channel(1);
    // The replicas start when they get the addresses of all members.
    let (announce, announced) = watch::channel(BTreeMap::new());
    let mut members: Vec<Member> = Vec::new();
    for id in 1..=MASTERS {
        let load = CommitLoad::new(clients, commits, done.clone());
        members.push(start(MemberId(id), &directory.join(id.to_string()), announced.clone(), load)?);
    }
    let addresses: BTreeMap<_, _> =
        (1..).map(MemberId).zip(members.iter().map(|one| one.address.to_string())).collect();
    announce.send(addresses)?;
    let measured = measured.recv_timeout(STALL_TIMEOUT)?;
    for member in members {
        drop(member.running);
        member.thread.join().map_err(|_| anyhow!("the thread of a member has panicked"))??;
    }
    Ok(measured)
}

fn start(
    id: MemberId,
    directory: &Path,
    mut members: watch::Receiver<BTreeMap<MemberId, String>>,
    load: CommitLoad,
) -> anyhow::Result<Member> {
    let (running, stopped) = oneshot::channel::<()>();
    let (bound, address): (_, Receiver<SocketAddr>) = sync_channel(1);
    let directory = directory.to_owned();
    let thread = std::thread::spawn(move || {
        let run = async {
            let node = Node::bind(NodeConfig::default()).await?;
            bound.send(node.address())?;
            members.changed().await?;
            spawn(&node, id, &members.borrow(), &directory, load)?;
            // Returns an error when the sender is dropped.
            drop(stopped.await);
            node.shutdown().await;
            anyhow::Ok(())
        };
        libactor::run(run)
    });
    Ok(Member { address: address.recv_timeout(STALL_TIMEOUT)?, running, thread })
}

fn spawn(
    node: &Node,
    id: MemberId,
    masters: &BTreeMap<MemberId, String>,
    directory: &Path,
    load: CommitLoad,
) -> anyhow::Result<()> {
    let (sender, mut events) = mpsc::channel(DISK_EVENTS);
    let random = || anyhow::Ok(u128::from(random_seed()?) << 64 | u128::from(random_seed()?));
    let create = |disk| Recovered::founders(id, disk, masters);
    let disk = DiskId(Uuid::from_random(random()?));
    let (storage, recovered) = Sled::open(directory, create, disk, sender)?;
    let config = ReplicaConfig::new(node.pid(NAME), node.pid(master::NAME));
    let replica = Replica::new(config, recovered, random_seed()?, node.clock().now());
    let edge = MemberEdge { storage, load, shell: None };
    let (_, shell) = shell::spawn(node, NAME, replica, edge, |install| {
        install.mailbox(64 * 1024);
        install.message::<Parcel>();
    })?;
    tokio::task::spawn_local(async move {
        while let Some(event) = events.recv().await {
            let input = match event {
                DiskEvent::Persisted(number) => Input::Persisted { number },
                DiskEvent::Saved(index, bytes) => Input::SnapshotSaved { index, bytes },
                DiskEvent::SnapshotDamaged(index) => Input::SnapshotDamaged { index },
                DiskEvent::Failed(message) => Input::DiskFailed { message },
                DiskEvent::Piece(..) => continue,
            };
            if shell.feed(input).await.is_err() {
                return;
            }
        }
    });
    Ok(())
}

/// Clients that propose operations.
struct CommitLoad {
    clients: usize,
    /// Operations that have not been proposed yet.
    remaining: usize,
    clock: Clock,
    start: Option<Time>,
    /// Times at which the uncommitted operations were proposed.
    pending: VecDeque<Time>,
    latencies: Vec<Duration>,
    commits: usize,
    done: SyncSender<Measured>,
}

impl CommitLoad {
    fn new(clients: usize, commits: usize, done: SyncSender<Measured>) -> Self {
        Self {
            clients,
            remaining: commits,
            clock: Clock::real(),
            start: None,
            pending: VecDeque::new(),
            latencies: Vec::with_capacity(commits),
            commits,
            done,
        }
    }

    /// Returns the next operation of each idle client.
    fn proposals(&mut self, term: u64, idle: usize) -> Vec<Input> {
        let now = self.clock.now();
        self.start.get_or_insert(now);
        let count = idle.min(self.remaining);
        self.remaining -= count;
        let propose = |index: usize| {
            let role = Role::from(format!("a-role-with-a-name-of-the-usual-length-{index}"));
            let operations = vec![Operation::UpdateWeights { weights: BTreeMap::from([(role, 1000)]) }];
            Input::Propose { term, operations }
        };
        self.pending.extend(std::iter::repeat_n(now, count));
        (0..count).map(propose).collect()
    }

    fn committed(&mut self, count: usize) {
        let now = self.clock.now();
        self.latencies.extend(self.pending.drain(..count).map(|proposed| now.since(proposed)));
        if let Some(start) = self.start
            && self.latencies.len() == self.commits
        {
            let measured =
                Measured { elapsed: now.since(start), latencies: std::mem::take(&mut self.latencies) };
            if self.done.try_send(measured).is_err() {
                tracing::error!("two members have led; the result is that of the first");
            }
        }
    }
}

struct MemberEdge {
    storage: Sled,
    load: CommitLoad,
    shell: Option<ShellHandle<Input>>,
}

impl MemberEdge {
    fn feed(&self, inputs: Vec<Input>) {
        for input in inputs {
            if let Some(shell) = &self.shell
                && shell.try_feed(input).is_err()
            {
                tracing::error!("the replica's mailbox is too small for this benchmark");
            }
        }
    }
}

impl Edge<Replica> for MemberEdge {
    fn started(&mut self, shell: &ShellHandle<Input>) {
        self.shell = Some(shell.clone());
    }

    fn execute(&mut self, output: Output, me: &Me) {
        match output {
            Output::Send { to, parcel } => {
                // Raft resends lost messages.
                drop(me.tell(&to, parcel));
            }
            Output::Link { pid } => me.link(&pid),
            Output::Unlink { pid } => me.unlink(&pid),
            Output::Resolve { id, address } => {
                let pid = address.parse().ok().map(|address| Pid::new(NAME, address));
                self.feed(vec![Input::Resolved { id, pid }]);
            }
            Output::Persist(persist) => self.storage.persist(persist),
            Output::SaveSnapshot(snapshot) => self.storage.save(snapshot),
            Output::Superseded { successor } => self.storage.mark_superseded(successor),
            Output::Compact { before } => self.storage.compact(before),
            Output::Lead { term, .. } => {
                let inputs = self.load.proposals(term, self.load.clients);
                self.feed(inputs);
            }
            Output::Committed { term, operations } => {
                self.load.committed(operations.len());
                let inputs = self.load.proposals(term, operations.len());
                self.feed(inputs);
            }
            Output::End { message, .. } => tracing::error!(message, "a member has stopped"),
            Output::SendPiece { .. }
            | Output::Deposed { .. }
            | Output::Rejected { .. }
            | Output::LeadershipChanged(_)
            | Output::AnnounceLeader { .. }
            | Output::Respond { .. } => {}
        }
    }

    fn exited(&mut self, pid: Pid) -> Option<Input> {
        Some(Input::Exited { pid })
    }
}

impl Accept<Parcel, Replica> for MemberEdge {
    fn input(&mut self, from: Pid, parcel: Parcel) -> Option<Input> {
        Some(Input::Peer { from, parcel })
    }
}
