//! B6: tasks through the master. The real master with its allocator runs in one process with simulated agents and a simulated
//! scheduler. Each agent is an actor that reports each task as running at once; the scheduler is an actor that accepts all
//! offers and acknowledges each update.

use std::collections::BTreeMap;
use std::time::Duration;

use actix::Actor;
use anyhow::{Context as _, bail};
use libactor::{Clock, Context, Me, Node, NodeConfig, Pid, Receive, Time};
use protocol::messages::{AgentCall, AgentEvent, Call, Event};
use protocol::{
    AgentId, CommandInfo, Filters, Operation, Resources, Source, StatusUpdate, TaskId, TaskInfo, TaskState,
    TaskStatus, Uuid,
};
use tokio::sync::mpsc;

use crate::measurement::{Measurement, Results};
use crate::setup::{STALL_TIMEOUT, Scale};
use crate::simulated::{SchedulerLink, agents, start_master};

const TASKS_PER_AGENT: usize = 5;
/// Capacity of an agent's mailbox, in messages.
const AGENT_MAILBOX: usize = 64;

pub(super) fn run(scale: Scale) -> Results {
    let agents = match scale {
        Scale::Quick => 1_000,
        Scale::Full => 10_000,
    };
    let durations = libactor::run(measure(agents))?;
    let tasks = agents * TASKS_PER_AGENT;
    let params = format!("{agents} agents, {tasks} tasks");
    let seconds = |metric: &str, duration: Duration| {
        Measurement::new("B6", &params, metric, duration.as_secs_f64(), "s")
    };
    let rate = tasks as f64 / durations.running.as_secs_f64();
    Ok(vec![
        seconds("all agents registered", durations.registered),
        seconds("all tasks running", durations.running).with_percentiles(durations.task_starts),
        Measurement::new("B6", &params, "started tasks", rate, "tasks/s"),
        seconds("all updates acknowledged", durations.acknowledged),
    ])
}

struct Durations {
    registered: Duration,
    /// Time from the subscription of the scheduler until it knows that the last task is running.
    running: Duration,
    /// Time from the subscription until the last acknowledgement has reached its agent.
    acknowledged: Duration,
    /// Time of each task from its acceptance until it is running.
    task_starts: Vec<Duration>,
}

/// Events that the actors report to the benchmark.
enum ThroughputEvent {
    Registered,
    Running(Duration),
    Acknowledged,
}

async fn measure(agents: usize) -> anyhow::Result<Durations> {
    let node = Node::bind(NodeConfig::default()).await?;
    let master = start_master(&node).await?;
    // Each task causes at most two events, and each agent one more.
    let (sender, mut events) = mpsc::channel(agents * (2 * TASKS_PER_AGENT + 1));
    let clock = Clock::real();
    let start = clock.now();
    for index in 0..agents {
        let master = master.clone();
        let progress = sender.clone();
        node.spawn_with(
            &format!("slave({index})"),
            move |me| SimulatedAgent { me, master, index, agent_id: None, updates: 0, progress },
            |install| {
                install.mailbox(AGENT_MAILBOX).message::<AgentEvent>();
            },
        )?;
    }
    for _ in 0..agents {
        tokio::time::timeout(STALL_TIMEOUT, events.recv()).await?.context("the actors have stopped")?;
    }
    let registered = clock.now().since(start);
    let start = clock.now();
    let scheduler_clock = clock.clone();
    node.spawn_with(
        "scheduler",
        move |me| SimulatedScheduler {
            link: SchedulerLink::new(me, master),
            accepted: BTreeMap::new(),
            clock: scheduler_clock,
            progress: sender,
        },
        |install| {
            install.mailbox(agents * (TASKS_PER_AGENT + 1)).message::<Event>();
        },
    )?;
    let tasks = agents * TASKS_PER_AGENT;
    let mut task_starts = Vec::with_capacity(tasks);
    let mut running = Duration::ZERO;
    let mut acknowledged = 0;
    while acknowledged < tasks {
        match tokio::time::timeout(STALL_TIMEOUT, events.recv()).await? {
            Some(ThroughputEvent::Running(duration)) => {
                task_starts.push(duration);
                if task_starts.len() == tasks {
                    running = clock.now().since(start);
                }
            }
            Some(ThroughputEvent::Acknowledged) => acknowledged += 1,
            Some(ThroughputEvent::Registered) => {}
            None => bail!("the actors have stopped"),
        }
    }
    let acknowledged = clock.now().since(start);
    node.shutdown().await;
    Ok(Durations { registered, running, acknowledged, task_starts })
}

/// Unlike the agents of other benchmarks, it needs no message to register, which would add to the measured time.
struct SimulatedAgent {
    me: Me,
    master: Pid,
    index: usize,
    agent_id: Option<AgentId>,
    updates: u64,
    progress: mpsc::Sender<ThroughputEvent>,
}

impl SimulatedAgent {
    fn send(&self, call: AgentCall) {
        if let Err(error) = self.me.tell(&self.master, call) {
            tracing::error!(%error, "the master's mailbox is too small for this benchmark");
        }
    }

    fn report(&self, event: ThroughputEvent) {
        if self.progress.try_send(event).is_err() {
            tracing::error!("an event of the benchmark is lost");
        }
    }
}

impl Actor for SimulatedAgent {
    type Context = Context<Self>;

    fn started(&mut self, _ctx: &mut Self::Context) {
        let agent = agents::info(self.index);
        self.send(AgentCall::Register { agent, version: "bench".into() });
    }
}

impl Receive<AgentEvent> for SimulatedAgent {
    fn receive(&mut self, event: AgentEvent, _from: Option<Pid>, _ctx: &mut Context<Self>) {
        match event {
            AgentEvent::Registered { agent_id, .. } => {
                self.agent_id = Some(agent_id);
                self.report(ThroughputEvent::Registered);
            }
            AgentEvent::RunTask { framework, task, .. } => {
                let Some(framework_id) = framework.id else { return };
                self.updates += 1;
                let mut status = TaskStatus::new(
                    task.containers()[0].task_id.clone(),
                    TaskState::Running,
                    Source::Executor,
                );
                status.uuid =
                    Some(Uuid::from_random(((self.index as u128) << 64) | u128::from(self.updates)));
                status.agent_id = self.agent_id.clone();
                let update = StatusUpdate { framework_id, status, latest_state: TaskState::Running };
                self.send(AgentCall::Update(update));
            }
            AgentEvent::Acknowledge { .. } => self.report(ThroughputEvent::Acknowledged),
            AgentEvent::Ping { .. } => self.send(AgentCall::Pong),
            _ => {}
        }
    }
}

struct SimulatedScheduler {
    link: SchedulerLink,
    accepted: BTreeMap<TaskId, Time>,
    clock: Clock,
    progress: mpsc::Sender<ThroughputEvent>,
}

impl SimulatedScheduler {
    fn accept(&mut self, offer: protocol::Offer) {
        let resources: Resources = "cpus:1;mem:128".parse().expect("resources");
        let now = self.clock.now();
        let task = |index| {
            let id = format!("{}-{index}", offer.agent_id);
            TaskInfo::command(id, offer.agent_id.clone(), resources.clone(), CommandInfo::shell("true"))
        };
        let tasks: Vec<TaskInfo> = (0..TASKS_PER_AGENT).map(task).collect();
        self.accepted.extend(tasks.iter().map(|task| (task.task_id.clone(), now)));
        let filters = Filters { refuse: Duration::from_secs(3600) };
        self.link.call(Call::Accept {
            offer_ids: vec![offer.id],
            operations: vec![Operation::Launch { tasks }],
            filters,
        });
    }
}

impl Actor for SimulatedScheduler {
    type Context = Context<Self>;

    fn started(&mut self, _ctx: &mut Self::Context) {
        self.link.subscribe();
    }
}

impl Receive<Event> for SimulatedScheduler {
    fn receive(&mut self, event: Event, _from: Option<Pid>, _ctx: &mut Context<Self>) {
        match event {
            Event::Subscribed { framework_id, .. } => self.link.subscribed(framework_id),
            Event::Offers(offers) => {
                for offer in offers {
                    self.accept(offer);
                }
            }
            Event::Update(status) => {
                let Some(acknowledgement) = status.acknowledgement() else {
                    tracing::error!(task = %status.task_id, state = %status.state, "the master rejected a task");
                    return;
                };
                if let Some(accepted) = self.accepted.remove(&status.task_id) {
                    let duration = self.clock.now().since(accepted);
                    if self.progress.try_send(ThroughputEvent::Running(duration)).is_err() {
                        tracing::error!("an event of the benchmark is lost");
                    }
                }
                self.link.call(acknowledgement);
            }
            _ => {}
        }
    }
}
