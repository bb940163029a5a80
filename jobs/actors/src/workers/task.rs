//! The process of a task with workers. It runs none of the user's code, so nothing that a worker does can silence it.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use api::jobs::exit_status::SIGNALED;
use bytes::{Bytes, BytesMut};
use libactor::sync::lock;
use libactor::{ActorRef, Context, Install, LocalAddress, Machine, Node, Pid, Reply, Time, actor, message};
use nix::sys::signal::{Signal, kill};
use serde::Deserialize;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::check_protocol;
use super::commands::RelayPlace;
use super::frame::{FrameQueue, WorkerFrame, kind, read_frames, split_chunk};
use super::relay::{CallRelay, FIRST_DIRECT_CALL, Input, Output, TERMINATED};
use super::values::{ValueServer, ValueStore, WriteValue};
use crate::limits::{HEARTBEAT_INTERVAL, RETRY_INTERVAL};
use crate::notes::note;
use crate::process::ActorProcess;
use crate::task::{self, RunTermination};
use crate::{ActorTypes, Error};

/// The directory for values, within the task's private one. Source: `VALUE_DIRECTORY` in `_wire.py`.
const VALUE_DIRECTORY: &str = "values";
/// The agent sends these to all processes of a task. The worker decides whether they end it.
const PASSED_SIGNALS: [Signal; 8] = [
    Signal::SIGINT,
    Signal::SIGHUP,
    Signal::SIGQUIT,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
    Signal::SIGALRM,
    Signal::SIGXCPU,
    // A value that exceeds the limit for files must fail only its copy.
    Signal::SIGXFSZ,
];
/// Time for which a task without an owner uses its grace period.
const ORPHAN_GRACE: Duration = Duration::from_secs(5);
/// Time in which another task must respond for the first time. Otherwise, the calls to it go through the script.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of workers whose reachability a relay remembers.
const MAX_KNOWN_PEERS: usize = 4096;
/// Maximum number of direct calls that wait for their connection. Further ones make the worker wait.
const MAX_UNSENT_CALLS: usize = 1024;
/// Time without data after which the socket of an exited worker counts as empty. Its children can keep it open.
const LAST_READ: Duration = Duration::from_millis(20);

/// Delivers frames of the script once, however often it arrives.
#[message(reply = ())]
#[derive(Clone)]
pub(super) struct PushFrames {
    /// Counts from 1.
    pub(super) serial: u64,
    pub(super) chunk: Bytes,
}

/// Waits for frames to the script. A repeated request gets the same response.
#[message(reply = Bytes)]
#[derive(Clone)]
pub(super) struct PullFrames {
    /// Counts from 1.
    pub(super) serial: u64,
}

/// Kills the worker, and lets its task end without a grace period.
#[message(reply = ())]
pub(super) struct AbandonWorker;

#[message(reply = ())]
struct ProbeRelay;

/// A frame between two workers, with the files that it names.
#[message]
struct PeerFrame {
    kind: u8,
    body: Bytes,
    files: Vec<WriteValue>,
}

#[message(reply = PeerFrame)]
struct DirectCall(PeerFrame);

#[message]
struct BeginGrace;

#[message]
struct RelayTick;

/// The body of `START`.
#[derive(Deserialize)]
struct StartOrder {
    /// A command for the shell. It gets the socket to the relay as its standard input.
    command: String,
    type_name: String,
    name: String,
    restarts: u64,
}

/// The first line in the body of a direct call or of its reply.
#[derive(Deserialize)]
struct PeerEnvelope {
    /// The relay that receives a call.
    relay: Option<Pid>,
    /// Files in the store that pass to the receiver.
    files: Vec<String>,
}

impl PeerEnvelope {
    fn of(body: &[u8]) -> io::Result<Self> {
        let line = body.split(|byte| *byte == b'\n').next().unwrap_or_default();
        Ok(serde_json::from_slice(line)?)
    }
}

/// The facts about a worker that `meseta status` shows.
#[derive(Clone, Default)]
pub(crate) struct WorkerStatus {
    pub(crate) type_name: String,
    pub(crate) name: String,
    pub(crate) restarts: u64,
    pub(crate) waiting: usize,
    pub(crate) busy_since: Option<Time>,
}

impl RelayPlace {
    /// Returns the actor that passes frames to the worker. Another run at the same port has other names.
    pub(super) fn relay(self) -> Pid {
        Pid::new(format!("relay-{}-{}", self.run, self.process), self.address)
    }

    pub(super) fn values(self) -> Pid {
        Pid::new(format!("values-{}", self.run), self.address)
    }
}

/// Serves as a task with this number of workers, and exits with it.
pub fn serve_workers(protocol: u32, processes: u32) -> ! {
    libactor::run(async {
        if let Err(error) = check_protocol(protocol, "the script") {
            task::exit(error);
        }
        let Err(error) = task::serve(ActorTypes::new(), |run| start_relays(run, processes)).await;
        task::exit(Error::Io(error))
    })
}

/// Spawns the actors of the task, and returns the future of its exit status.
fn start_relays(run: RunTermination, processes: u32) -> io::Result<impl Future<Output = i32> + Send + use<>> {
    for passed in PASSED_SIGNALS {
        // The handler stays installed, and unlike `SIG_IGN`, the worker does not inherit it.
        drop(signal(SignalKind::from_raw(passed as i32))?);
    }
    let mut terminate = signal(SignalKind::terminate())?;
    let process = run.process;
    let node = process.node.clone();
    let store = ValueStore(task::private_directory()?.join(VALUE_DIRECTORY));
    std::fs::create_dir(&store.0)?;
    let place = |position| RelayPlace { address: node.address(), run: process.run.number, process: position };
    let server = ValueServer { node: node.clone(), store: store.clone(), is_owner: false };
    node.spawn(place(0).values().name(), server).map_err(io::Error::other)?;
    let (exit, mut exits) = mpsc::channel(processes.max(1) as usize);
    let mut relays = Vec::new();
    for position in 0..processes {
        let relay = WorkerRelay::new(process.clone(), position, store.clone(), exit.clone());
        relays.push(node.spawn(place(position).relay().name(), relay).map_err(io::Error::other)?);
    }
    Ok(async move {
        let signaled = CancellationToken::new();
        let finished = async {
            // In a grace period, each worker finishes its own call. A crash ends all of them.
            for _ in 0..processes {
                if let Some(status) =
                    exits.recv().await.filter(|status| *status != TERMINATED || !signaled.is_cancelled())
                {
                    return status;
                }
            }
            TERMINATED
        };
        let orphaned = async {
            terminate.recv().await;
            signaled.cancel();
            wait_while_owned(&process, &relays).await;
        };
        tokio::select! {
            status = finished => status,
            () = orphaned => TERMINATED,
        }
    })
}

/// Starts the grace period, and returns when nobody would receive the results of the workers.
async fn wait_while_owned(process: &ActorProcess, relays: &[ActorRef<WorkerRelay>]) {
    if relays.iter().any(|relay| relay.tell(BeginGrace).is_err()) {
        return;
    }
    let mut contact = Instant::now();
    while process.node.lease().is_valid() && contact.elapsed() < ORPHAN_GRACE {
        sleep(RETRY_INTERVAL).await;
        if process.node.silence_of(process.owner).is_some_and(|silence| silence < 2 * HEARTBEAT_INTERVAL) {
            contact = Instant::now();
        }
    }
}

enum WorkerEvent {
    Frames(Vec<WorkerFrame>),
    Ended(io::Result<ExitStatus>),
}

struct OpenDirectCall {
    reply: Reply<PeerFrame>,
    files: Vec<String>,
}

/// The shell of a [`CallRelay`]. Like all actors with handles, it pauses when the task's lease is over.
struct WorkerRelay {
    machine: CallRelay,
    process: Arc<ActorProcess>,
    position: u32,
    store: ValueStore,
    exit: mpsc::Sender<i32>,
    terminate: CancellationToken,
    kill: CancellationToken,
    to_worker: Arc<FrameQueue>,
    from_script: BytesMut,
    pushed_serial: u64,
    to_script: BytesMut,
    /// The serial number and the content of the latest response to a pull.
    pulled_serial: u64,
    pulled_chunk: Bytes,
    waiting_pull: Option<Reply<Bytes>>,
    direct_calls: BTreeMap<i64, OpenDirectCall>,
    next_direct_call: i64,
    /// Whether a direct call was refused for its files. The later ones must not overtake it.
    is_disk_full: bool,
    has_timer: bool,
}

#[actor]
impl WorkerRelay {
    fn install(install: &mut Install<Self>) {
        install.local(|relay: &mut Self, event: WorkerEvent, ctx| relay.follow_worker(event, ctx));
    }

    fn push(&mut self, PushFrames { serial, chunk }: PushFrames, ctx: &mut Context<Self>) {
        if serial > self.pushed_serial {
            self.pushed_serial = serial;
            self.from_script.extend_from_slice(&chunk);
            let frames = WorkerFrame::split_from(&mut self.from_script);
            self.feed(frames.into_iter().map(Input::FromScript), ctx);
        }
    }

    fn pull(&mut self, PullFrames { serial }: PullFrames, reply: Reply<Bytes>) {
        if serial == self.pulled_serial {
            reply.send(self.pulled_chunk.clone());
        } else if serial > self.pulled_serial {
            self.waiting_pull = Some(reply);
            self.answer_pull();
        }
    }

    fn call(&mut self, DirectCall(call): DirectCall, reply: Reply<PeerFrame>, ctx: &mut Context<Self>) {
        if call.kind == kind::DIRECT_CANCEL {
            reply.send(PeerFrame { kind: kind::ADOPTED, body: Bytes::new(), files: Vec::new() });
            return self
                .feed([Input::FromPeer(WorkerFrame { kind: call.kind, number: 0, body: call.body })], ctx);
        }
        let number = self.next_direct_call;
        self.next_direct_call += 1;
        let files = call.files.iter().map(|file| file.name.clone()).collect();
        self.direct_calls.insert(number, OpenDirectCall { reply, files });
        self.is_disk_full =
            self.is_disk_full || call.files.iter().any(|file| self.store.write(file).is_err());
        if !self.is_disk_full {
            self.feed([Input::FromPeer(WorkerFrame { kind: call.kind, number, body: call.body })], ctx);
        } else {
            // The call then goes through the script, which explains a full disk.
            self.answer_peer(WorkerFrame::empty(kind::REFUSED, number));
        }
    }

    fn probe(&mut self, _: ProbeRelay) {}

    fn abandon(&mut self, _: AbandonWorker, ctx: &mut Context<Self>) {
        self.feed([Input::Abandoned], ctx);
    }

    fn begin_grace(&mut self, _: BeginGrace, ctx: &mut Context<Self>) {
        self.feed([Input::Terminated], ctx);
    }

    fn tick(&mut self, _: RelayTick, ctx: &mut Context<Self>) {
        self.has_timer = false;
        let mut outputs = Vec::new();
        self.machine.tick(self.process.node.clock().now(), &mut outputs);
        self.execute(outputs, ctx);
    }
}

impl WorkerRelay {
    fn new(process: Arc<ActorProcess>, position: u32, store: ValueStore, exit: mpsc::Sender<i32>) -> Self {
        Self {
            machine: CallRelay::default(),
            process,
            position,
            store,
            exit,
            terminate: CancellationToken::new(),
            kill: CancellationToken::new(),
            to_worker: Arc::default(),
            from_script: BytesMut::new(),
            pushed_serial: 0,
            to_script: BytesMut::new(),
            pulled_serial: 0,
            pulled_chunk: Bytes::new(),
            waiting_pull: None,
            direct_calls: BTreeMap::new(),
            next_direct_call: FIRST_DIRECT_CALL,
            is_disk_full: false,
            has_timer: false,
        }
    }

    fn follow_worker(&mut self, event: WorkerEvent, ctx: &mut Context<Self>) {
        match event {
            WorkerEvent::Frames(frames) => self.feed(frames.into_iter().map(Input::FromWorker), ctx),
            WorkerEvent::Ended(Ok(status)) => {
                if self.machine.is_end_unexpected()
                    && let Some(Ok(cause)) = status.signal().map(Signal::try_from)
                {
                    note(format_args!("the signal {cause} has ended the worker"));
                }
                let code = status.code().unwrap_or(SIGNALED + status.signal().unwrap_or(0));
                self.feed([Input::WorkerEnded(code)], ctx);
            }
            WorkerEvent::Ended(Err(error)) => {
                note(format_args!("cannot run the worker: {error}"));
                self.feed([Input::WorkerEnded(1)], ctx);
            }
        }
    }

    fn feed(&mut self, inputs: impl IntoIterator<Item = Input>, ctx: &mut Context<Self>) {
        let now = self.process.node.clock().now();
        let mut outputs = Vec::new();
        for input in inputs {
            self.machine.handle(now, input, &mut outputs);
        }
        self.execute(outputs, ctx);
    }

    fn execute(&mut self, outputs: Vec<Output>, ctx: &mut Context<Self>) {
        for output in outputs {
            match output {
                Output::Start(order) => self.start_worker(order, ctx),
                Output::Terminate => self.terminate.cancel(),
                Output::Kill => self.kill.cancel(),
                Output::ToScript(frame) => frame.write_to(&mut self.to_script),
                Output::ToWorker(frame) => self.to_worker.fill(|bytes| frame.write_to(bytes)),
                Output::AnswerPeer(frame) => self.answer_peer(frame),
                // The channel has room for the status of each worker.
                Output::Exit(status) => drop(self.exit.try_send(status)),
            }
        }
        self.answer_pull();
        if let Some(status) = lock(&self.process.workers).get_mut(&self.position) {
            status.waiting = self.machine.waiting_calls();
            status.busy_since = self.machine.busy_since();
        }
        if let Some(due) = self.machine.deadline().filter(|_| !self.has_timer) {
            self.has_timer = true;
            ctx.me().tell_after(due.since(self.process.node.clock().now()), RelayTick);
        }
    }

    fn answer_pull(&mut self) {
        if let Some(reply) = self.waiting_pull.take_if(|_| !self.to_script.is_empty()) {
            self.pulled_serial += 1;
            self.pulled_chunk = split_chunk(&mut self.to_script);
            reply.send(self.pulled_chunk.clone());
        }
    }

    fn answer_peer(&mut self, frame: WorkerFrame) {
        let Some(OpenDirectCall { reply, files }) = self.direct_calls.remove(&frame.number) else { return };
        if frame.kind == kind::REFUSED {
            // A file is missing if it could not be written.
            files.iter().for_each(|name| drop(self.store.remove(name)));
        }
        match take_files(&self.store, &frame) {
            Ok(answer) => reply.send(answer),
            // The dropped reply counts as a loss.
            Err(error) => note(format_args!("cannot read the result of a call: {error}")),
        }
    }

    fn start_worker(&mut self, order: Bytes, ctx: &mut Context<Self>) {
        let relay = LocalAddress::of(ctx.me()).expect("the relay must accept the events of its worker");
        let started =
            serde_json::from_slice::<StartOrder>(&order).map_err(io::Error::from).and_then(|order| {
                let StartOrder { command, type_name, name, restarts } = order;
                let status = WorkerStatus { type_name, name, restarts, ..WorkerStatus::default() };
                lock(&self.process.workers).insert(self.position, status);
                spawn_shell(&command)
            });
        let (to_peers, unsent) = mpsc::channel(MAX_UNSENT_CALLS);
        let caller = PeerCaller {
            node: self.process.node.clone(),
            store: self.store.clone(),
            to_worker: self.to_worker.clone(),
            reachable: Arc::default(),
        };
        libactor::task::spawn_local(caller.send_calls(unsent));
        let worker = WorkerProcess {
            relay,
            to_peers,
            to_worker: self.to_worker.clone(),
            terminate: self.terminate.clone(),
            kill: self.kill.clone(),
        };
        libactor::task::spawn_local(async move {
            let status = match started {
                Ok((child, socket)) => worker.serve(child, socket).await,
                Err(error) => Err(error),
            };
            worker.report(WorkerEvent::Ended(status)).await;
        });
    }
}

fn spawn_shell(command: &str) -> io::Result<(Child, UnixStream)> {
    let (own, other) = std::os::unix::net::UnixStream::pair()?;
    own.set_nonblocking(true)?;
    let child =
        Command::new("/bin/sh").args(["-c", command]).stdin(Stdio::from(OwnedFd::from(other))).spawn()?;
    Ok((child, UnixStream::from_std(own)?))
}

/// Carries the frames between a relay and the process of its worker.
struct WorkerProcess {
    relay: LocalAddress<WorkerEvent>,
    to_peers: mpsc::Sender<WorkerFrame>,
    to_worker: Arc<FrameQueue>,
    terminate: CancellationToken,
    kill: CancellationToken,
}

impl WorkerProcess {
    async fn report(&self, event: WorkerEvent) {
        // An error means that the task is ending.
        drop(self.relay.send(event).await);
    }

    async fn deliver(&self, frames: Vec<WorkerFrame>) {
        let (calls, others): (Vec<_>, Vec<_>) = frames
            .into_iter()
            .partition(|frame| matches!(frame.kind, kind::DIRECT_CALL | kind::DIRECT_CANCEL));
        for call in calls {
            // The receiver lasts as long as this sender.
            drop(self.to_peers.send(call).await);
        }
        if !others.is_empty() {
            self.report(WorkerEvent::Frames(others)).await;
        }
    }

    /// Waits for the process. At the start of the grace period, it gets SIGTERM, but its children do not.
    async fn await_exit(&self, child: &mut Child) -> io::Result<ExitStatus> {
        if let Some(status) = self.terminate.run_until_cancelled(child.wait()).await {
            return status;
        }
        if let Some(pid) = child.id()
            && let Err(error) = kill(nix::unistd::Pid::from_raw(pid.cast_signed()), Signal::SIGTERM)
        {
            note(format_args!("cannot pass SIGTERM to the worker: {error}"));
        }
        child.wait().await
    }

    /// Returns when the process has exited, and its last frames are delivered.
    async fn serve(&self, mut child: Child, socket: UnixStream) -> io::Result<ExitStatus> {
        let (mut reader, mut writer) = socket.into_split();
        let has_exited = CancellationToken::new();
        // A failed read or write means that the worker has closed its socket. Its exit status explains that.
        let write = async { while writer.write_all(&self.to_worker.next_chunk().await).await.is_ok() {} };
        let read = async {
            let mut buffer = BytesMut::new();
            loop {
                let silence = async {
                    has_exited.cancelled().await;
                    sleep(LAST_READ).await;
                };
                let frames = tokio::select! {
                    biased;
                    result = read_frames(&mut reader, &mut buffer) => result,
                    () = silence => return,
                };
                let Ok(Some(frames)) = frames else { return };
                self.deliver(frames).await;
            }
        };
        let wait = async {
            let _exited = has_exited.clone().drop_guard();
            if let Some(status) = self.kill.run_until_cancelled(self.await_exit(&mut child)).await {
                return status;
            }
            child.kill().await?;
            child.wait().await
        };
        let (status, (), _) = tokio::join!(wait, read, has_exited.run_until_cancelled(write));
        status
    }
}

/// Removes the files that a frame names from the store, and returns the message with both.
fn take_files(store: &ValueStore, frame: &WorkerFrame) -> io::Result<PeerFrame> {
    let names = if frame.body.is_empty() { Vec::new() } else { PeerEnvelope::of(&frame.body)?.files };
    let files = names.iter().map(|name| store.take(name)).collect::<io::Result<_>>()?;
    Ok(PeerFrame { kind: frame.kind, body: frame.body.clone(), files })
}

/// Sends the calls of a worker to other workers, in their order.
#[derive(Clone)]
struct PeerCaller {
    node: Node,
    store: ValueStore,
    to_worker: Arc<FrameQueue>,
    /// After one failure, all further calls to a relay are refused, so that none overtakes another.
    reachable: Arc<std::sync::Mutex<BTreeMap<Pid, bool>>>,
}

impl PeerCaller {
    async fn send_calls(self, mut calls: mpsc::Receiver<WorkerFrame>) {
        while let Some(call) = calls.recv().await {
            if self.send(&call).await.is_none() {
                self.respond(&WorkerFrame::empty(kind::REFUSED, call.number));
            }
        }
    }

    fn respond(&self, frame: &WorkerFrame) {
        self.to_worker.fill(|bytes| frame.write_to(bytes));
    }

    /// Returns `None` if the call was not sent. The worker then passes it to the script, which reports lasting problems.
    async fn send(&self, call: &WorkerFrame) -> Option<()> {
        let relay = PeerEnvelope::of(&call.body).ok()?.relay?;
        let message = take_files(&self.store, call).ok();
        let known = lock(&self.reachable).get(&relay).copied();
        let is_reachable = match known {
            Some(is_reachable) => is_reachable,
            None => self.node.ask(&relay, ProbeRelay, PROBE_TIMEOUT).await.is_ok(),
        };
        let Some(message) = message.filter(|_| is_reachable) else {
            self.remember(relay, false);
            return None;
        };
        if known.is_none() {
            self.remember(relay.clone(), true);
        }
        let Ok(response) = self.node.send_request(&relay, DirectCall(message)).await else {
            self.remember(relay, false);
            return None;
        };
        let caller = self.clone();
        let number = call.number;
        libactor::task::spawn_local(async move {
            let answer = response.await.ok().and_then(|answer| caller.store_files(answer, number));
            let answer = answer.unwrap_or(WorkerFrame::empty(kind::LOST, number));
            if matches!(answer.kind, kind::LOST | kind::REFUSED) {
                caller.remember(relay, false);
            }
            caller.respond(&answer);
        });
        Some(())
    }

    fn store_files(&self, answer: PeerFrame, number: i64) -> Option<WorkerFrame> {
        if let Some(failure) = answer.files.iter().find_map(|file| self.store.write(file).err()) {
            note(format_args!("cannot store the result of a call: {failure:?}"));
            return None;
        }
        Some(WorkerFrame { kind: answer.kind, number, body: answer.body })
    }

    fn remember(&self, relay: Pid, is_reachable: bool) {
        let mut reachable = lock(&self.reachable);
        if reachable.len() >= MAX_KNOWN_PEERS {
            reachable.pop_first();
        }
        reachable.insert(relay, is_reachable);
    }
}
