//! Master with simulated agents that already run tasks, and a scheduler that launches one task at a time.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use actix::fut::WrapFuture as _;
use actix::{Actor, ActorFutureExt as _, AsyncContext as _};
use libactor::{Clock, Context, Node, NodeConfig, Pid, Random, Receive, Time};
use protocol::messages::{Call, Event};
use protocol::{
    AgentId, AgentInfo, CommandInfo, Filters, FrameworkId, FrameworkInfo, Label, OfferId, Operation,
    Resources, Source, Task, TaskInfo, TaskState, TaskStatus, UnixTime, Uuid,
};
use tokio::sync::mpsc;

use super::Size;
use crate::setup::STALL_TIMEOUT;
use crate::simulated::agents::{self, AgentProfile, FormerAgent};
use crate::simulated::{SchedulerLink, start_master};

/// Number of frameworks to which the tasks belong.
const FRAMEWORKS: usize = 50;
/// The time in every status update.
const TIMESTAMP: UnixTime = UnixTime(1_700_000_000_000_000_000);
/// Pause between two launches.
const LAUNCH_PAUSE: Duration = Duration::from_millis(2);

/// Cluster in one process.
pub(super) struct SimulatedCluster {
    node: Node,
    master: Pid,
}

impl SimulatedCluster {
    /// Starts the cluster and waits until all agents have registered.
    pub(super) async fn start(size: Size) -> anyhow::Result<Self> {
        let node =
            Node::bind(NodeConfig { delegate: Some(master::NAME.into()), ..NodeConfig::default() }).await?;
        let master = start_master(&node).await?;
        let (sender, mut events) = mpsc::channel(size.agents);
        let profile = AgentProfile {
            info,
            version: "1",
            timestamp: Some(TIMESTAMP),
            stores_launches: false,
            retry_interval: None,
        };
        let former = |index| Some(former_agent(index, size.tasks_per_agent));
        let actors = agents::spawn(&node, profile, 0..size.agents, former, &sender)?;
        agents::register(&actors, &master, Duration::ZERO, &mut Random::new(1)).await;
        agents::wait_for_all(&mut events, size.agents, None).await?;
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
            link: SchedulerLink::new(me, master),
            offers: VecDeque::new(),
            awaits_offer: true,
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
            if let Some(time) = tokio::time::timeout(STALL_TIMEOUT, events.recv()).await? {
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

fn info(index: usize) -> AgentInfo {
    AgentInfo {
        domain: None,
        hostname: format!("host-{index}.example.org"),
        port: 5051,
        resources: "cpus:32;mem:131072;disk:1000000;ports:[31000-32000]".parse().expect("resources"),
        attributes: "rack:r1;zone:a".parse().expect("attributes"),
        id: None,
    }
}

fn former_agent(index: usize, tasks: usize) -> FormerAgent {
    let agent_id = AgentId::from(format!("3f9d808c-bench-S{index}"));
    let framework =
        FrameworkInfo { id: Some(framework_id(index)), ..FrameworkInfo::new("a framework of web services") };
    let tasks = (0..tasks).map(|number| web_task(&agent_id, index, number)).collect();
    FormerAgent { agent_id, framework, tasks }
}

/// Returns a running task with the typical fields of a web service.
fn web_task(agent_id: &AgentId, index: usize, number: usize) -> Task {
    let resources = format!("cpus:1;mem:512;ports:[{0}-{0}]", 31_000 + number).parse().expect("resources");
    let id = format!("web_frontend.{index}-{number}");
    let info = TaskInfo {
        name: "frontend.web".into(),
        labels: vec![Label { key: "team".into(), value: Some("web".into()) }],
        ..TaskInfo::command(id, agent_id.clone(), resources, CommandInfo::shell("exec server"))
    };
    let mut status = TaskStatus::new(info.task_id.clone(), TaskState::Running, Source::Executor);
    status.uuid = Some(Uuid::from_random(((index as u128) << 64) | (number as u128 + 1)));
    status.agent_id = Some(agent_id.clone());
    status.timestamp = Some(TIMESTAMP);
    Task { statuses: vec![status], ..Task::new(framework_id(index), &info, TaskState::Running) }
}

struct LaunchingScheduler {
    link: SchedulerLink,
    /// The oldest offer is used first, so that the tasks do not fill one agent.
    offers: VecDeque<(OfferId, AgentId)>,
    /// Whether the next launch is due and only lacks an offer.
    awaits_offer: bool,
    accepted: Option<Time>,
    clock: Clock,
    progress: mpsc::Sender<Duration>,
}

impl LaunchingScheduler {
    fn launch(&mut self) {
        self.awaits_offer = self.offers.is_empty();
        let Some((offer_id, agent_id)) = self.offers.pop_front() else { return };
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
        self.link.call(Call::Accept { offer_ids: vec![offer_id], operations, filters });
    }
}

impl Actor for LaunchingScheduler {
    type Context = Context<Self>;

    fn started(&mut self, _ctx: &mut Self::Context) {
        self.link.subscribe();
    }
}

impl Receive<Event> for LaunchingScheduler {
    fn receive(&mut self, event: Event, _from: Option<Pid>, ctx: &mut Context<Self>) {
        match event {
            Event::Subscribed { framework_id, .. } => self.link.subscribed(framework_id),
            Event::Offers(offers) => {
                self.offers.extend(offers.into_iter().map(|offer| (offer.id, offer.agent_id)));
                if self.awaits_offer {
                    self.launch();
                }
            }
            Event::Update(status) => {
                let Some(acknowledgement) = status.acknowledgement() else {
                    tracing::error!(task = %status.task_id, state = %status.state, "the master rejected a task");
                    return;
                };
                self.link.call(acknowledgement);
                if let Some(accepted) = self.accepted.take() {
                    // Fails at the end of the benchmark, when the receiver is dropped.
                    let _ = self.progress.try_send(self.clock.now().since(accepted));
                }
                // The pause makes the offers last until the next allocation, which offers their unused resources again.
                let pause = self.clock.sleep(LAUNCH_PAUSE);
                ctx.spawn(pause.into_actor(self).map(|(), scheduler, _| scheduler.launch()));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offers_during_a_pause_start_no_second_series_of_launches() {
        libactor::run(async {
            let size = Size { agents: 20, tasks_per_agent: 1, readers: 0 };
            let cluster = SimulatedCluster::start(size).await.unwrap();
            let clock = Clock::real();
            let start = clock.now();
            let launches = cluster.launch_for(Duration::from_secs(1)).await.unwrap();
            let pauses = LAUNCH_PAUSE * u32::try_from(launches.len() - 1).unwrap();
            assert!(launches.iter().sum::<Duration>() + pauses <= clock.now().since(start));
            cluster.stop().await;
        });
    }
}
