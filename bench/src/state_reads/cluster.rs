//! Master with simulated agents that already run tasks, and a scheduler that launches one task at a time.

use std::net::SocketAddr;
use std::time::Duration;

use actix::fut::WrapFuture as _;
use actix::{Actor, ActorFutureExt as _, AsyncContext as _};
use libactor::{Clock, Context, Me, Node, NodeConfig, Pid, Receive, Time};
use protocol::messages::{AgentCall, AgentEvent, Call, Event, SchedulerCall};
use protocol::{
    AgentId, AgentInfo, Attributes, CommandInfo, Filters, FrameworkId, FrameworkInfo, Label, OfferId,
    Operation, Resources, Source, StatusUpdate, Task, TaskId, TaskInfo, TaskState, TaskStatus, Uuid,
};
use tokio::sync::mpsc;

use super::Size;
use crate::setup::STALL_TIMEOUT;

/// Number of frameworks to which the tasks belong.
const FRAMEWORKS: usize = 50;
/// Pause between two launches.
const LAUNCH_PAUSE: Duration = Duration::from_millis(2);

/// Cluster in one process.
pub(super) struct SimulatedCluster {
    node: Node,
    master: Pid,
}

/// Events that the actors report to the benchmark.
enum Progress {
    Registered,
    /// Time from the acceptance of an offer until its task is running.
    Running(Duration),
}

impl SimulatedCluster {
    /// Starts the cluster and waits until all agents have registered.
    pub(super) async fn start(size: Size) -> anyhow::Result<Self> {
        let node =
            Node::bind(NodeConfig { delegate: Some(master::NAME.into()), ..NodeConfig::default() }).await?;
        let start = master::Start::alone(&node, master::core::MasterConfig::default(), 1);
        let master = master::start(&node, start)?;
        master.leads().await;
        let master = master.pid();
        let (sender, mut events) = mpsc::channel(size.agents);
        for index in 0..size.agents {
            let master = master.clone();
            let progress = sender.clone();
            node.spawn_with(
                &format!("slave({index})"),
                move |me| Agent { me, master, index, tasks: size.tasks_per_agent, updates: 0, progress },
                |install| {
                    install.mailbox(64).message::<AgentEvent>();
                },
            )?;
        }
        for _ in 0..size.agents {
            tokio::time::timeout(STALL_TIMEOUT, events.recv()).await?;
        }
        Ok(Self { node, master })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.node.address()
    }

    /// Launches tasks one after the other, and returns the time that each needed from the acceptance of its offer until it was
    /// running.
    pub(super) async fn launch_for(&self, duration: Duration) -> anyhow::Result<Vec<Duration>> {
        let clock = Clock::real();
        let (sender, mut events) = mpsc::channel(16);
        let master = self.master.clone();
        let scheduler_clock = clock.clone();
        let create = move |me| LaunchingScheduler {
            me,
            master,
            id: None,
            offers: Vec::new(),
            accepted: None,
            clock: scheduler_clock,
            progress: sender,
        };
        let pid = self.node.spawn_with("scheduler", create, |install| {
            install.mailbox(1 << 16).message::<Event>();
        })?;
        let mut durations = Vec::new();
        // The time starts with the first task, because the first offers of a large cluster take a while.
        let mut end = None;
        while end.is_none_or(|end| clock.now() < end) {
            if let Some(Progress::Running(time)) = tokio::time::timeout(STALL_TIMEOUT, events.recv()).await? {
                end.get_or_insert(clock.now() + duration);
                durations.push(time);
            }
        }
        self.node.stop(pid.name());
        self.node.ended(&pid).await;
        Ok(durations)
    }

    pub(super) async fn stop(self) {
        self.node.shutdown().await;
    }
}

fn framework_id(index: usize) -> FrameworkId {
    FrameworkId::from(format!("20261121-000000-{:04}", index % FRAMEWORKS))
}

struct Agent {
    me: Me,
    master: Pid,
    index: usize,
    tasks: usize,
    updates: u64,
    progress: mpsc::Sender<Progress>,
}

impl Agent {
    fn id(&self) -> AgentId {
        AgentId::from(format!("3f9d808c-bench-S{}", self.index))
    }

    fn send(&self, call: AgentCall) {
        if let Err(error) = self.me.tell(&self.master, call) {
            tracing::error!(%error, "the master's mailbox is too small for this benchmark");
        }
    }

    fn status(&mut self, task_id: TaskId) -> TaskStatus {
        self.updates += 1;
        let mut status = TaskStatus::new(task_id, TaskState::Running, Source::Executor);
        status.uuid = Some(Uuid::from_random(((self.index as u128) << 64) | u128::from(self.updates)));
        status.agent_id = Some(self.id());
        status.timestamp = Some(protocol::UnixTime(1_700_000_000_000_000_000));
        status
    }

    /// Returns a running task with the typical fields of a web service.
    fn task(&mut self, number: usize) -> Task {
        let resources: Resources =
            format!("cpus:1;mem:512;ports:[{0}-{0}]", 31_000 + number).parse().expect("resources");
        let id = format!("web_frontend.{}-{number}", self.index);
        let info = TaskInfo {
            name: "frontend.web".into(),
            labels: vec![Label { key: "team".into(), value: Some("web".into()) }],
            ..TaskInfo::command(id, self.id(), resources, CommandInfo::shell("exec server"))
        };
        let mut task = Task::new(framework_id(self.index), &info, TaskState::Running);
        task.statuses = vec![self.status(task.task_id.clone())];
        task
    }
}

impl Actor for Agent {
    type Context = Context<Self>;

    fn started(&mut self, _ctx: &mut Self::Context) {
        let tasks = (0..self.tasks).map(|number| self.task(number)).collect();
        let agent = AgentInfo {
            domain: None,
            hostname: format!("host-{}.example.org", self.index),
            port: 5051,
            resources: "cpus:32;mem:131072;disk:1000000;ports:[31000-32000]".parse().expect("resources"),
            attributes: "rack:r1;zone:a".parse::<Attributes>().expect("attributes"),
            id: Some(self.id()),
        };
        let framework = FrameworkInfo {
            id: Some(framework_id(self.index)),
            ..FrameworkInfo::new("a framework of web services")
        };
        let version = "1".into();
        self.send(AgentCall::Reregister {
            agent,
            version,
            executors: Vec::new(),
            tasks,
            frameworks: vec![framework],
            operations: Vec::new(),
            stamp: None,
        });
    }
}

impl Receive<AgentEvent> for Agent {
    fn receive(&mut self, event: AgentEvent, _from: Option<Pid>, _ctx: &mut Context<Self>) {
        match event {
            AgentEvent::Reregistered { .. } => {
                self.progress.try_send(Progress::Registered).expect("the channel has room for all agents")
            }
            AgentEvent::RunTask { framework, task, .. } => {
                let Some(framework_id) = framework.id else { return };
                let status = self.status(task.containers()[0].task_id.clone());
                let update = StatusUpdate { framework_id, status, latest_state: TaskState::Running };
                self.send(AgentCall::Update(update));
            }
            AgentEvent::Ping { .. } => self.send(AgentCall::Pong),
            _ => {}
        }
    }
}

struct LaunchingScheduler {
    me: Me,
    master: Pid,
    id: Option<FrameworkId>,
    offers: Vec<(OfferId, AgentId)>,
    accepted: Option<Time>,
    clock: Clock,
    progress: mpsc::Sender<Progress>,
}

impl LaunchingScheduler {
    fn call(&self, call: Call) {
        let call = SchedulerCall { framework_id: self.id.clone(), call };
        if let Err(error) = self.me.tell(&self.master, call) {
            tracing::error!(%error, "the master's mailbox is too small for this benchmark");
        }
    }

    fn launch(&mut self) {
        let Some((offer_id, agent_id)) = self.offers.pop() else { return };
        let resources: Resources = "cpus:0.1;mem:32".parse().expect("resources");
        let task = TaskInfo::command(
            format!("launched-{offer_id}"),
            agent_id,
            resources,
            CommandInfo::shell("true"),
        );
        self.accepted = Some(self.clock.now());
        let filters = Filters { refuse: Duration::ZERO };
        let operations = vec![Operation::Launch { tasks: vec![task] }];
        self.call(Call::Accept { offer_ids: vec![offer_id], operations, filters });
    }
}

impl Actor for LaunchingScheduler {
    type Context = Context<Self>;

    fn started(&mut self, _ctx: &mut Self::Context) {
        let framework = FrameworkInfo::new("bench");
        self.call(Call::Subscribe {
            framework,
            suppressed_roles: Default::default(),
            offer_constraints: Default::default(),
        });
    }
}

impl Receive<Event> for LaunchingScheduler {
    fn receive(&mut self, event: Event, _from: Option<Pid>, ctx: &mut Context<Self>) {
        match event {
            Event::Subscribed { framework_id, .. } => self.id = Some(framework_id),
            Event::Offers(offers) => {
                self.offers.extend(offers.into_iter().map(|offer| (offer.id, offer.agent_id)));
                if self.accepted.is_none() {
                    self.launch();
                }
            }
            Event::Update(status) => {
                let (Some(agent_id), Some(uuid)) = (status.agent_id, status.uuid) else {
                    tracing::error!(task = %status.task_id, state = %status.state, "the master rejected a task");
                    return;
                };
                self.call(Call::Acknowledge { agent_id, task_id: status.task_id, uuid });
                if let Some(accepted) = self.accepted.take() {
                    // Fails at the end of the benchmark, when the receiver is dropped.
                    let _ = self.progress.try_send(Progress::Running(self.clock.now().since(accepted)));
                }
                // The pause makes the offers last until the next allocation, which offers their unused resources again.
                let pause = self.clock.sleep(LAUNCH_PAUSE);
                ctx.spawn(pause.into_actor(self).map(|(), scheduler, _| scheduler.launch()));
            }
            _ => {}
        }
    }
}
