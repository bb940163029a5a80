//! Simulated agents: actors that register with the leader that the benchmark names, and report each task as running at once.

use std::collections::BTreeMap;
use std::time::Duration;

use actix::Actor;
use anyhow::Context as _;
use libactor::{Clock, Context, Me, Node, Pid, Random, Receive, SpawnError};
use protocol::messages::{AgentCall, AgentEvent};
use protocol::{
    AgentId, AgentInfo, FrameworkId, FrameworkInfo, Source, StatusUpdate, Task, TaskId, TaskState,
    TaskStatus, UnixTime, Uuid,
};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::setup::STALL_TIMEOUT;

/// Capacity of an agent's mailbox, in messages.
const MAILBOX: usize = 64;

/// The properties in which the agents of benchmarks differ.
#[derive(Clone, Copy)]
pub(crate) struct AgentProfile {
    /// Returns the description of the agent with an index.
    pub(crate) info: fn(usize) -> AgentInfo,
    pub(crate) version: &'static str,
    /// The time in every status update.
    pub(crate) timestamp: Option<UnixTime>,
    /// Whether the agent stores new tasks, to report them to the next leader.
    pub(crate) stores_launches: bool,
    /// Time after which the agent repeats an unanswered registration.
    pub(crate) retry_interval: Option<Duration>,
}

pub(crate) const SMALL_HOST: AgentProfile =
    AgentProfile { info, version: "bench", timestamp: None, stores_launches: true, retry_interval: None };

/// Event that an agent sends once for each [`Register`], when it has registered, with the address of the master.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Registered(pub(crate) Option<Pid>);

/// Agent from an earlier run of the master: its ID, and the tasks that it runs.
pub(crate) struct FormerAgent {
    pub(crate) agent_id: AgentId,
    pub(crate) framework: FrameworkInfo,
    pub(crate) tasks: Vec<Task>,
}

/// Tells an agent to register with a leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "meseta.bench.Register")]
struct Register {
    leader: Pid,
}

/// Timer for the answer to a registration.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "meseta.bench.RetryRegistration")]
struct RetryRegistration;

/// Starts agents on a node. `former` returns the ID and the tasks of agents that have registered before.
pub(crate) fn spawn(
    node: &Node,
    profile: AgentProfile,
    indices: std::ops::Range<usize>,
    former: impl Fn(usize) -> Option<FormerAgent>,
    events: &mpsc::Sender<Registered>,
) -> Result<Vec<(Node, Pid)>, SpawnError> {
    let mut agents = Vec::new();
    for index in indices {
        let events = events.clone();
        let former = former(index);
        let pid = node.spawn_with(
            &format!("slave({index})"),
            move |me| {
                Agent {
                    me,
                    profile,
                    index,
                    agent_id: None,
                    leader: None,
                    is_registered: false,
                    updates: 0,
                    tasks: BTreeMap::new(),
                    frameworks: BTreeMap::new(),
                    events,
                }
                .with_former(former)
            },
            |install| {
                install
                    .mailbox(MAILBOX)
                    .message::<AgentEvent>()
                    .message::<Register>()
                    .message::<RetryRegistration>();
            },
        )?;
        agents.push((node.clone(), pid));
    }
    Ok(agents)
}

struct Agent {
    me: Me,
    profile: AgentProfile,
    index: usize,
    agent_id: Option<AgentId>,
    leader: Option<Pid>,
    is_registered: bool,
    updates: u64,
    tasks: BTreeMap<TaskId, Task>,
    frameworks: BTreeMap<FrameworkId, FrameworkInfo>,
    events: mpsc::Sender<Registered>,
}

impl Agent {
    fn with_former(mut self, former: Option<FormerAgent>) -> Self {
        let Some(FormerAgent { agent_id, framework, tasks }) = former else { return self };
        self.agent_id = Some(agent_id);
        self.frameworks.extend(framework.id.clone().map(|id| (id, framework)));
        self.tasks.extend(tasks.into_iter().map(|task| (task.task_id.clone(), task)));
        self
    }

    fn send(&self, call: AgentCall) {
        // If the leader has died, the agent registers with the next one.
        if let Some(leader) = &self.leader {
            drop(self.me.tell(leader, call));
        }
    }

    fn register_until_answered(&self) {
        if let Some(interval) = self.profile.retry_interval {
            self.me.tell_after(interval, RetryRegistration);
        }
        self.register();
    }

    fn register(&self) {
        let version = self.profile.version.into();
        let agent = AgentInfo { id: self.agent_id.clone(), ..(self.profile.info)(self.index) };
        self.send(match self.agent_id {
            None => AgentCall::Register { agent, version },
            Some(_) => AgentCall::Reregister {
                agent,
                version,
                executors: Vec::new(),
                tasks: self.tasks.values().cloned().collect(),
                frameworks: self.frameworks.values().cloned().collect(),
                operations: Vec::new(),
                stamp: None,
            },
        });
    }

    fn report_registered(&mut self) {
        // The master may answer each attempt.
        if self.is_registered {
            return;
        }
        self.is_registered = true;
        if self.events.try_send(Registered(self.leader.clone())).is_err() {
            tracing::error!("an event of the benchmark is lost");
        }
    }

    fn run(&mut self, framework: FrameworkInfo, task: &protocol::TaskInfo) {
        let Some(framework_id) = framework.id.clone() else { return };
        self.updates += 1;
        let mut status = TaskStatus::new(task.task_id.clone(), TaskState::Running, Source::Executor);
        status.uuid = Some(Uuid::from_random(((self.index as u128) << 64) | u128::from(self.updates)));
        status.agent_id = self.agent_id.clone();
        status.timestamp = self.profile.timestamp;
        if self.profile.stores_launches {
            let running = Task::new(framework_id.clone(), task, TaskState::Running);
            self.tasks.insert(task.task_id.clone(), running);
            self.frameworks.insert(framework_id.clone(), framework);
        }
        self.send(AgentCall::Update(StatusUpdate { framework_id, status, latest_state: TaskState::Running }));
    }
}

pub(crate) fn info(index: usize) -> AgentInfo {
    let resources = "cpus:10;mem:10240;disk:10240;ports:[31000-32000]".parse().expect("resources");
    AgentInfo::new(format!("host-{index}"), 1, resources)
}

impl Actor for Agent {
    type Context = Context<Self>;
}

impl Receive<Register> for Agent {
    fn receive(&mut self, Register { leader }: Register, _from: Option<Pid>, _ctx: &mut Context<Self>) {
        self.leader = Some(leader);
        self.is_registered = false;
        self.register_until_answered();
    }
}

impl Receive<RetryRegistration> for Agent {
    fn receive(&mut self, _: RetryRegistration, _from: Option<Pid>, _ctx: &mut Context<Self>) {
        if !self.is_registered {
            self.register_until_answered();
        }
    }
}

impl Receive<AgentEvent> for Agent {
    fn receive(&mut self, event: AgentEvent, from: Option<Pid>, _ctx: &mut Context<Self>) {
        if from != self.leader {
            return;
        }
        match event {
            AgentEvent::Registered { agent_id, .. } => {
                self.agent_id = Some(agent_id);
                self.report_registered();
            }
            AgentEvent::Reregistered { .. } => self.report_registered(),
            AgentEvent::RunTask { framework, task, .. } => self.run(framework, &task.containers()[0]),
            AgentEvent::Ping { connected: true } => self.send(AgentCall::Pong),
            AgentEvent::Ping { connected: false } => self.register(),
            _ => {}
        }
    }
}

/// Tells all agents to register with a leader, each after a random delay below `max_delay`.
pub(crate) async fn register(agents: &[(Node, Pid)], leader: &Pid, max_delay: Duration, random: &mut Random) {
    let mut order: Vec<(Duration, usize)> = (0..agents.len())
        .map(|index| (max_delay.mul_f64(random.below(1 << 20) as f64 / (1 << 20) as f64), index))
        .collect();
    order.sort_unstable();
    let clock = Clock::real();
    let start = clock.now();
    for (delay, index) in order {
        // Timers have a resolution of a millisecond, so an agent that is late must not sleep.
        let remaining = delay.saturating_sub(clock.now().since(start));
        if !remaining.is_zero() {
            tokio::time::sleep(remaining).await;
        }
        let (node, pid) = &agents[index];
        if let Err(error) = node.tell(pid, Register { leader: leader.clone() }) {
            tracing::error!(%error, "cannot reach an agent of the benchmark");
        }
    }
}

/// Waits until this many agents have registered, with `leader` if one is given.
///
/// # Errors
/// No agent registers for [`STALL_TIMEOUT`].
pub(crate) async fn wait_for_all(
    events: &mut mpsc::Receiver<Registered>,
    mut missing: usize,
    leader: Option<&Pid>,
) -> anyhow::Result<()> {
    while missing > 0 {
        let event = tokio::time::timeout(STALL_TIMEOUT, events.recv()).await.ok().flatten();
        let event = event.with_context(|| format!("{missing} agents have not registered"))?;
        missing -= usize::from(leader.is_none() || event.0.as_ref() == leader);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use libactor::NodeConfig;

    use super::*;

    /// A master that reports each call to the test, and never answers.
    struct SilentMaster(mpsc::Sender<AgentCall>);

    impl Actor for SilentMaster {
        type Context = Context<Self>;
    }

    impl Receive<AgentCall> for SilentMaster {
        fn receive(&mut self, call: AgentCall, _from: Option<Pid>, _ctx: &mut Context<Self>) {
            // The test needs only the first calls.
            let _ = self.0.try_send(call);
        }
    }

    #[test]
    fn unanswered_registration_is_repeated() {
        libactor::run(async {
            let node = Node::bind(NodeConfig::default()).await.unwrap();
            let (sender, mut calls) = mpsc::channel(2);
            let create = move |_| SilentMaster(sender);
            let master = node.spawn_with("master", create, |install| {
                install.message::<AgentCall>();
            });
            let (events, _registrations) = mpsc::channel(1);
            let profile = AgentProfile { retry_interval: Some(Duration::from_millis(10)), ..SMALL_HOST };
            let agents = spawn(&node, profile, 0..1, |_| None, &events).unwrap();
            register(&agents, &master.unwrap(), Duration::ZERO, &mut Random::new(1)).await;
            for _ in 0..2 {
                let call = tokio::time::timeout(STALL_TIMEOUT, calls.recv()).await.unwrap();
                assert!(matches!(call, Some(AgentCall::Register { .. })));
            }
            node.shutdown().await;
        });
    }
}
