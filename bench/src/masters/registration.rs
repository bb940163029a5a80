//! B4 and B5: agents register with a new master, or reregister with a master that has just been elected. All run in one
//! process.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use libactor::{Clock, Node, NodeConfig, Random};
use master::core::MasterConfig;
use master::group::Start;
use protocol::{
    AgentId, AgentInfo, CommandInfo, FrameworkId, FrameworkInfo, Task, TaskInfo, TaskState, Uuid,
};
use registry::disk::Sled;
use registry::replication::Recovered;
use registry::{Admitted, DiskId, MemberId, OperatorSettings};
use tokio::sync::mpsc;

use super::DISK_EVENTS;
use crate::measurement::{Measurement, Results};
use crate::setup::Scale;
use crate::setup::random_seed;
use crate::simulated::agents::{self, FormerAgent};

pub(crate) fn register(scale: Scale, directory: &Path) -> Results {
    let sizes: &[usize] = match scale {
        Scale::Quick => &[10_000],
        Scale::Full => &[10_000, 50_000],
    };
    let mut results = Vec::new();
    for &agents in sizes {
        let elapsed = libactor::run(async {
            let node = Node::bind(NodeConfig::default()).await?;
            let start = start_with_disk(&node, &directory.join(agents.to_string()))?;
            register_agents(&node, start, agents, |_| None).await
        })?;
        let metric = "all agents registered";
        results.push(Measurement::new("B4", format!("{agents} agents"), metric, elapsed.as_secs_f64(), "s"));
    }
    Ok(results)
}

pub(crate) fn reregister(scale: Scale) -> Results {
    let sizes: &[(usize, usize)] = match scale {
        Scale::Quick => &[(10_000, 10)],
        Scale::Full => &[(10_000, 10), (40_000, 10), (50_000, 5)],
    };
    let mut results = Vec::new();
    for &(agents, tasks) in sizes {
        let elapsed = libactor::run(async {
            let node = Node::bind(NodeConfig::default()).await?;
            let mut start = Start::alone(&node, MasterConfig::default(), random_seed()?);
            add_to_registry(&mut start.recovered, agents);
            register_agents(&node, start, agents, |index| Some(former_agent(index, tasks))).await
        })?;
        let params = format!("{agents} agents with {tasks} tasks each");
        results.push(Measurement::new("B5", params, "all agents reregistered", elapsed.as_secs_f64(), "s"));
    }
    Ok(results)
}

/// Returns the start parameters of a master whose registry is on disk.
fn start_with_disk(node: &Node, directory: &Path) -> anyhow::Result<Start> {
    let mut start = Start::alone(node, MasterConfig::default(), random_seed()?);
    let (sender, events) = mpsc::channel(DISK_EVENTS);
    let disk = DiskId(Uuid::from_random(u128::from(random_seed()?)));
    let masters = BTreeMap::from([(MemberId(1), node.address().to_string())]);
    let create = |disk| Recovered::founders(MemberId(1), disk, &masters);
    let (storage, recovered) = Sled::open(directory, create, disk, sender)?;
    start.storage = Box::new(storage);
    start.recovered = recovered;
    start.events = events;
    Ok(start)
}

fn agent_id(index: usize) -> AgentId {
    AgentId::from(format!("11111111-2222-3333-4444-555555555555-S{index}"))
}

/// Adds agents to the registry with which a master starts.
fn add_to_registry(recovered: &mut Recovered, agents: usize) {
    let state = Arc::make_mut(&mut recovered.snapshot.state);
    for index in 0..agents {
        let id = agent_id(index);
        let info = Arc::new(AgentInfo { id: Some(id.clone()), ..agents::info(index) });
        state.admitted.insert(id, Admitted { info, settings: OperatorSettings::default(), node: None });
    }
}

fn former_agent(index: usize, tasks: usize) -> FormerAgent {
    let id = FrameworkId::from("11111111-2222-3333-4444-555555555555-0000");
    let framework = FrameworkInfo { id: Some(id.clone()), ..FrameworkInfo::new("bench") };
    let agent = agent_id(index);
    let task = |number: usize| {
        let resources = "cpus:0.5;mem:64".parse().expect("resources");
        let command = CommandInfo::shell("true");
        let info = TaskInfo::command(format!("task-{index}-{number}"), agent.clone(), resources, command);
        Task::new(id.clone(), &info, TaskState::Running)
    };
    FormerAgent { agent_id: agent.clone(), framework, tasks: (0..tasks).map(task).collect() }
}

/// Starts a master and lets agents register with it. Returns the time until the last one has its confirmation.
async fn register_agents(
    node: &Node,
    start: Start,
    agents: usize,
    former: impl Fn(usize) -> Option<FormerAgent>,
) -> anyhow::Result<Duration> {
    let master = master::group::start(node, start)?;
    if !master.leads().await {
        bail!("the master has stopped");
    }
    let (sender, mut events) = mpsc::channel(2 * agents);
    let actors = agents::spawn(node, agents::SMALL_HOST, 0..agents, former, &sender)?;
    let clock = Clock::real();
    let start = clock.now();
    agents::register(&actors, &master.pid(), Duration::ZERO, &mut Random::new(1)).await;
    agents::wait_for_all(&mut events, agents, None).await?;
    let elapsed = clock.now().since(start);
    node.shutdown().await;
    Ok(elapsed)
}
