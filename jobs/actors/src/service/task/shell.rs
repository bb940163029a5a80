//! Feeds the machine of a task, and carries out its outputs.

use std::sync::Arc;

use api::actors::MAX_LISTED;
use futures_util::FutureExt;
use libactor::{Behavior, Edge, Machine, Me, Node, Pid, Reply, ShellHandle, SpawnError, Time, actor, shell};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::TaskExit;
use super::queries::QueryServer;
use super::residents::Workers;
use crate::census::CensusBuilder;
use crate::notes::note;
use crate::process::request;
use crate::service::core::{
    Input, LayoutResponse, Output, ServiceTask, StoreFailure, StoreRequest, StoreResponse, TaskConfig,
};
use crate::service::dependencies::Dependencies;
use crate::service::limits::{MAX_OPERATOR_REQUESTS, PROBE_TIMEOUT};
use crate::service::messages::{
    AwaitedCall, BreakCycle, Call, CallContent, CallOutcome, GATEWAY, Inspect, PeerProbe, ProbeAnswer,
    QueryAnswer, QueryFailure, StateQuery, TaskCensus, TraceCall, Wake, gateway_at,
};
use crate::service::store::{MastersStore, RELOCATED, StoreSetup};
use crate::{ActorService, ActorTypes};

type WaitingCaller = Reply<CallOutcome>;
type Inspection = Box<dyn FnOnce(&ServiceTask<WaitingCaller>, Time) + Send>;

enum ShellInput {
    Core(Input<WaitingCaller>),
    Inspect(Inspection),
}

/// The machine, with an input that only reads it.
struct InspectedTask(ServiceTask<WaitingCaller>);

impl Machine for InspectedTask {
    type Input = ShellInput;
    type Output = Output<WaitingCaller>;

    fn handle(&mut self, now: Time, input: ShellInput, out: &mut Vec<Output<WaitingCaller>>) {
        match input {
            ShellInput::Core(input) => self.0.handle(now, input, out),
            ShellInput::Inspect(inspect) => inspect(&self.0, now),
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.0.deadline()
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output<WaitingCaller>>) {
        self.0.tick(now, out);
    }

    fn check(&self) {
        self.0.check();
    }
}

/// Reaches the machine from any thread. Its inputs are dropped when the task has ended.
#[derive(Clone)]
pub(super) struct TaskHandle {
    shell: ShellHandle<ShellInput>,
    runtime: Handle,
}

impl TaskHandle {
    /// Feeds a result without waiting. Each result belongs to an output, so only a limited number can wait for room.
    pub(super) fn feed(&self, input: Input<WaitingCaller>) {
        let handle = self.clone();
        let mut fed = async move { handle.send(ShellInput::Core(input)).await }.boxed();
        if (&mut fed).now_or_never().is_none() {
            self.runtime.spawn(fed);
        }
    }

    async fn send(&self, input: ShellInput) {
        drop(self.shell.feed(input).await);
    }

    /// Reads the machine. Returns `None` if the task has ended.
    pub(super) async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&ServiceTask<WaitingCaller>, Time) -> T + Send + 'static,
    ) -> Option<T> {
        let (report, result) = oneshot::channel();
        self.send(ShellInput::Inspect(Box::new(|task, now| drop(report.send(read(task, now)))))).await;
        result.await.ok()
    }
}

pub(super) struct TaskParts {
    pub(super) masters: MastersStore,
    pub(super) setup: StoreSetup,
    /// Whether the state counts against the quota of the masters' store.
    pub(super) is_in_masters: bool,
    pub(super) types: ActorTypes,
    pub(super) dependencies: Dependencies,
    pub(super) service: ActorService,
    pub(super) threads: usize,
    pub(super) left: CancellationToken,
    pub(super) exit: TaskExit,
}

/// Starts the machine and the gateway. Call it on the node's thread.
pub(super) fn spawn(node: &Node, config: TaskConfig, parts: TaskParts) -> Result<TaskHandle, SpawnError> {
    let task = InspectedTask(ServiceTask::new(config, node.clock().now()));
    let queries =
        Arc::new(QueryServer::new(parts.masters.clone(), parts.setup.state.clone(), parts.types.clone()));
    let service = parts.service.clone();
    let (_, shell) =
        shell::spawn_local(node, "machine", task, TaskEdge { parts: Arc::new(parts), running: None })?;
    let handle = TaskHandle { shell, runtime: Handle::current() };
    let operators = Arc::new(Semaphore::new(MAX_OPERATOR_REQUESTS));
    let gateway = Gateway { machine: handle.clone(), service, queries, operators };
    node.spawn_with(GATEWAY, |_| gateway, <Gateway as Behavior>::install)?;
    Ok(handle)
}

/// Receives the messages of clients and peers.
struct Gateway {
    machine: TaskHandle,
    service: ActorService,
    queries: Arc<QueryServer>,
    /// Has a permit for each further request of an operator.
    operators: Arc<Semaphore>,
}

const BUSY_WITH_OPERATORS: &str = "the task serves too many requests of operators";

#[actor(mailbox = 16384)]
impl Gateway {
    async fn call(&mut self, call: Call, reply: Reply<CallOutcome>) {
        let CallContent::Operator { token, .. } = &call.content else {
            return self.machine.send(ShellInput::Core(Input::Call(call, reply))).await;
        };
        let Ok(permit) = self.operators.clone().try_acquire_owned() else {
            return reply.send(CallOutcome::Postponed(BUSY_WITH_OPERATORS.to_owned()));
        };
        let token = token.clone();
        let queries = self.queries.clone();
        let machine = self.machine.clone();
        libactor::task::spawn(async move {
            match queries.admit(&token).await {
                Ok(()) => machine.send(ShellInput::Core(Input::Call(call, reply))).await,
                Err(QueryFailure::Refused(refusal)) => reply.send(CallOutcome::Refused(refusal)),
                Err(QueryFailure::Unavailable(reason)) => reply.send(CallOutcome::Postponed(reason)),
            }
            drop(permit);
        });
    }

    fn query(&mut self, query: StateQuery, reply: Reply<Result<QueryAnswer, QueryFailure>>) {
        let Ok(permit) = self.operators.clone().try_acquire_owned() else {
            return reply.send(Err(QueryFailure::Unavailable(BUSY_WITH_OPERATORS.to_owned())));
        };
        let queries = self.queries.clone();
        libactor::task::spawn(async move {
            reply.send(queries.answer(query).await);
            drop(permit);
        });
    }

    async fn trace(&mut self, TraceCall(call): TraceCall, reply: Reply<Vec<AwaitedCall>>) {
        let client = self.service.client.clone();
        let trace = move |task: &ServiceTask<WaitingCaller>, _| {
            let awaited = task.request_ahead_of(&call).map(|running| client.waits.of(&call.to, &running));
            reply.send(awaited.unwrap_or_default());
        };
        self.machine.send(ShellInput::Inspect(Box::new(trace))).await;
    }

    async fn break_cycle(&mut self, cycle: BreakCycle) {
        self.machine.send(ShellInput::Core(Input::BreakCycle(cycle))).await;
    }

    async fn wake(&mut self, wake: Wake) {
        self.machine.send(ShellInput::Core(Input::Woken(wake))).await;
    }

    async fn probe(&mut self, probe: PeerProbe, reply: Reply<ProbeAnswer>) {
        self.machine.send(ShellInput::Core(Input::Probed(probe))).await;
        self.machine
            .send(ShellInput::Inspect(Box::new(|task, now| reply.send(task.answer_probe(now)))))
            .await;
    }

    async fn inspect(&mut self, Inspect { searches }: Inspect, reply: Reply<TaskCensus>) {
        let count = move |task: &ServiceTask<WaitingCaller>, now| {
            let mut census = CensusBuilder::new(&searches, MAX_LISTED);
            for row in task.active_actors(now) {
                census.add(&row);
            }
            reply.send(TaskCensus::new(&census.finish(), task.problems(), task.retained_messages()));
        };
        self.machine.send(ShellInput::Inspect(Box::new(count))).await;
    }
}

struct TaskEdge {
    parts: Arc<TaskParts>,
    running: Option<Arc<Workers>>,
}

async fn ask_store(parts: Arc<TaskParts>, request: StoreRequest) -> Input<WaitingCaller> {
    let store = &parts.setup.state;
    Input::Store(match request {
        StoreRequest::Claim(shards) => StoreResponse::Claimed(store.claim(shards).await),
        StoreRequest::Load(ranges) => StoreResponse::Loaded(store.read(ranges).await),
        StoreRequest::Scan(ranges) => StoreResponse::Scanned(store.read(ranges).await),
        StoreRequest::Commit(commit) => StoreResponse::Committed(store.commit(commit).await),
    })
}

fn layout_input(result: Result<LayoutResponse, StoreFailure>) -> Input<WaitingCaller> {
    Input::Layout(result.unwrap_or_else(LayoutResponse::Failed))
}

async fn read_layout(parts: Arc<TaskParts>, machine: TaskHandle) -> Input<WaitingCaller> {
    let read = match parts.masters.read_directory().await {
        Ok(read) => read,
        Err(error) => return layout_input(Err(error.into())),
    };
    if read.location_version != parts.setup.location_version {
        (parts.exit)(RELOCATED);
    } else if read.authority.as_ref() != Some(&parts.setup.authority) {
        (parts.exit)("a deployment has replaced the key of the service's connections");
    }
    if parts.is_in_masters {
        machine.feed(Input::StoreMeasured { used_bytes: read.used_bytes, quota_bytes: read.quota_bytes });
    }
    Input::Layout(LayoutResponse::Read(read.layout, read.time))
}

impl Edge<InspectedTask> for TaskEdge {
    fn started(&mut self, shell: &ShellHandle<ShellInput>) {
        let machine = TaskHandle { shell: shell.clone(), runtime: Handle::current() };
        let TaskParts { left, exit, .. } = &*self.parts;
        let workers = Workers::new(shell.me().node().clone(), machine, &self.parts);
        libactor::task::spawn(super::watchdog::watch(workers.clone(), left.clone(), exit.clone()));
        self.running = Some(workers);
    }

    fn execute(&mut self, output: Output<WaitingCaller>, me: &Me) {
        let workers = self.running.as_ref().expect("outputs must follow the start");
        let parts = || self.parts.clone();
        let result = match output {
            Output::Respond(caller, outcome) => return caller.send(outcome),
            Output::Execute(turn) => return workers.execute(turn),
            Output::Deactivate { actor, activation, is_moving } => {
                return workers.deactivate(actor, activation, is_moving);
            }
            Output::Note(text) => return note(text),
            Output::Left => return self.parts.left.cancel(),
            // If the message is lost, the next regular scan finds the stored ones.
            Output::Wake(address, wake) => return drop(me.node().tell(&gateway_at(address), wake)),
            Output::Store(request) => ask_store(parts(), request).boxed(),
            Output::ReadLayout => read_layout(parts(), workers.machine().clone()).boxed(),
            Output::WriteLayout(layout) => {
                let parts = parts();
                async move { layout_input(parts.masters.write_layout(layout, parts.setup.location_version).await) }.boxed()
            }
            Output::Probe { peer, address, probe } => {
                let node = me.node().clone();
                async move {
                    let answer = timeout(PROBE_TIMEOUT, request(&node, &gateway_at(address), probe)).await;
                    Input::ProbeEnded { peer, answer: answer.ok().and_then(Result::ok) }
                }
                .boxed()
            }
        };
        let machine = workers.machine().clone();
        libactor::task::spawn(async move { machine.send(ShellInput::Core(result.await)).await });
    }

    fn stopped(&mut self, _: &InspectedTask) {
        // The open port would keep the task ready.
        (self.parts.exit)("its machine has failed");
    }

    fn exited(&mut self, _: Pid) -> Option<ShellInput> {
        None
    }
}
