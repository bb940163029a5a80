//! B5b: failover after the leading master is killed. Three masters are processes; the agents are actors of this process, and
//! the framework uses the scheduler driver as any other.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use access::messages;
use anyhow::Context as _;
use libactor::detect::{self, Address, Leader};
use libactor::security::{NodeRole, Policy, Security};
use libactor::sync::lock;
use libactor::{Clock, Node, NodeConfig, Pid, Random, Time};
use protocol::messages::MasterInfo;
use protocol::{
    CommandInfo, Filters, FrameworkId, FrameworkInfo, Offer, Operation, TaskId, TaskInfo, TaskState,
    TaskStatus,
};
use scheduler_driver::{Scheduler, SchedulerDriver};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::processes::Masters;
use crate::measurement::{Measurement, Results};
use crate::setup::{STALL_TIMEOUT, Scale, Setup};
use crate::simulated::agents::{self, AgentProfile, Registered};

const MASTERS: usize = 3;
/// Agents that share a node, and therefore a connection to the master.
const AGENTS_PER_NODE: usize = 50;
/// Maximum delay of an agent before it reregisters: the default of `--registration_backoff_factor`.
const BACKOFF: Duration = Duration::from_secs(1);

pub(crate) fn run(setup: &Setup, directory: &Path) -> Results {
    let (sizes, rounds): (&[usize], _) = match setup.scale {
        Scale::Quick => (&[1_000], 2),
        Scale::Full => (&[1_000, 10_000], 7),
    };
    let mut results = Vec::new();
    for &agents in sizes {
        let measured =
            libactor::run(measure(setup.program()?, &directory.join(agents.to_string()), agents, rounds))?;
        let params = format!("{MASTERS} masters, {agents} agents, median of {rounds}");
        for (metric, mut times) in [
            ("next leader known to the followers", measured.elected),
            ("first new task running", measured.task_running),
            ("all agents reregistered", measured.agents_reregistered),
        ] {
            times.sort_unstable();
            let median = times[times.len() / 2].as_secs_f64();
            results.push(Measurement::new("B5b", &params, metric, median, "s").with_percentiles(times));
        }
        let unplanned = measured.unplanned_elections.into();
        results.push(Measurement::new(
            "B5b",
            &params,
            "elections without a kill, in total",
            unplanned,
            "elections",
        ));
    }
    Ok(results)
}

struct AgentPolicy;

impl Policy for AgentPolicy {
    fn accepts(&self, role: &str, message: &str) -> bool {
        messages::may_send(role, message)
    }
}

/// Returns the protection of a node with agents: it gets a certificate, because it runs on the host of the masters.
fn security() -> Security {
    let role = NodeRole {
        role: messages::AGENT.to_owned(),
        token: None,
        password: None,
        names: Vec::new(),
        directory: None,
    };
    Security::closed(Arc::new(AgentPolicy), Some(role), None)
}

/// Times from the kill of the leader, one per round.
#[derive(Default)]
struct FailoverTimes {
    elected: Vec<Duration>,
    task_running: Vec<Duration>,
    agents_reregistered: Vec<Duration>,
    /// A leader that gets no CPU for an election timeout is replaced too.
    unplanned_elections: u32,
}

/// The agents and the framework of the benchmark.
struct Followers {
    agents: Vec<(Node, Pid)>,
    registrations: mpsc::Receiver<Registered>,
    running: mpsc::Receiver<()>,
    leaders: LeaderDetector,
    /// The master with which the agents register.
    leader: Pid,
    random: Random,
    unplanned_elections: u32,
}

impl Followers {
    /// Registers all agents with the leader, and with each further one as real agents do. Returns the time at which all were
    /// registered, and that at which a task was running if the framework `has_task`.
    async fn follow(&mut self, backoff: Duration, has_task: bool) -> anyhow::Result<(Time, Time)> {
        let clock = Clock::real();
        let mut running_at = (!has_task).then(|| clock.now());
        loop {
            let register = async {
                agents::register(&self.agents, &self.leader, backoff, &mut self.random).await;
                let agents = self.agents.len();
                let leader = Some(&self.leader);
                agents::wait_for_all(&mut self.registrations, agents, leader).await?;
                anyhow::Ok(clock.now())
            };
            let run_task = async {
                if running_at.is_none() {
                    timeout(STALL_TIMEOUT, self.running.recv()).await.context("the task has not started")?;
                }
                Ok(*running_at.get_or_insert(clock.now()))
            };
            self.leader = tokio::select! {
                biased;
                times = async { tokio::try_join!(register, run_task) } => return times,
                Ok(next) = self.leaders.next(Some(&self.leader)) => next,
            };
            self.unplanned_elections += 1;
        }
    }

    /// Follows a leader that was elected since the last round.
    async fn catch_up(&mut self) -> anyhow::Result<()> {
        let current = self.leaders.next(None).await?;
        if std::mem::replace(&mut self.leader, current) != self.leader {
            self.unplanned_elections += 1;
            self.follow(BACKOFF, false).await?;
        }
        Ok(())
    }
}

async fn measure(
    program: &Path,
    directory: &Path,
    count: usize,
    rounds: usize,
) -> anyhow::Result<FailoverTimes> {
    let mut masters = Masters::start(program, directory, MASTERS)?;
    let mut nodes = Vec::new();
    let (sender, registrations) = mpsc::channel(2 * count);
    let mut agents = Vec::new();
    // A new leader is announced just before it accepts registrations.
    let profile = AgentProfile { retry_interval: Some(BACKOFF), ..agents::SMALL_HOST };
    for first in (0..count).step_by(AGENTS_PER_NODE) {
        let node = Node::bind(NodeConfig { security: security(), ..NodeConfig::default() }).await?;
        let indices = first..count.min(first + AGENTS_PER_NODE);
        agents.extend(agents::spawn(&node, profile, indices, |_| None, &sender)?);
        nodes.push(node);
    }
    let mut leaders = LeaderDetector::start(&nodes[0], &masters)?;
    let leader = leaders.next(None).await?;
    let (launcher, running) = TaskLauncher::new();
    let mut followers = Followers {
        agents,
        registrations,
        running,
        leaders,
        leader,
        random: Random::new(1),
        unplanned_elections: 0,
    };
    let next_task = launcher.next_task.clone();
    let driver = SchedulerDriver::new(
        launcher,
        FrameworkInfo { failover_timeout: Duration::from_secs(3600), ..FrameworkInfo::new("bench") },
        &masters.address_list(),
    )?;
    launch(&next_task, "warmup");
    driver.start();
    followers.follow(Duration::ZERO, true).await?;
    let clock = Clock::real();
    let mut times = FailoverTimes::default();
    for round in 0..rounds {
        followers.catch_up().await?;
        let killed = index_of(&masters, &followers.leader)?;
        launch(&next_task, &format!("task-{round}"));
        let start = clock.now();
        masters.kill(killed);
        followers.leader = followers.leaders.next(Some(&followers.leader)).await?;
        times.elected.push(clock.now().since(start));
        let (reregistered, task_running) = followers.follow(BACKOFF, true).await?;
        times.agents_reregistered.push(reregistered.since(start));
        times.task_running.push(task_running.since(start));
        masters.start_master(killed)?;
        wait_until_following(&nodes[0], &masters, killed).await?;
    }
    driver.stop(false);
    driver.ended().await;
    for node in nodes {
        node.shutdown().await;
    }
    Ok(FailoverTimes { unplanned_elections: followers.unplanned_elections, ..times })
}

/// Detects the leading master as agents and frameworks do.
struct LeaderDetector(watch::Receiver<Option<Leader>>);

impl LeaderDetector {
    fn start(node: &Node, masters: &Masters) -> anyhow::Result<Self> {
        let addresses = Address::list(&masters.address_list())?;
        Ok(Self(detect::spawn(node, "detector", registry::replication::NAME, addresses)?))
    }

    /// Waits for a leader other than `previous`.
    async fn next(&mut self, previous: Option<&Pid>) -> anyhow::Result<Pid> {
        let is_new =
            |leader: &Option<Leader>| leader.as_ref().is_some_and(|leader| Some(&leader.pid) != previous);
        let leader = timeout(STALL_TIMEOUT, self.0.wait_for(is_new)).await??.clone();
        leader.map(|leader| leader.pid).context("no master leads")
    }
}

/// Waits until a restarted master knows the leader.
async fn wait_until_following(node: &Node, masters: &Masters, index: usize) -> anyhow::Result<()> {
    let address = Address::list(&masters.addresses[index].to_string())?;
    let mut leader = detect::spawn(node, &format!("detector-{index}"), registry::replication::NAME, address)?;
    timeout(STALL_TIMEOUT, leader.wait_for(Option::is_some)).await??;
    Ok(())
}

fn index_of(masters: &Masters, leader: &Pid) -> anyhow::Result<usize> {
    let index = masters.addresses.iter().position(|address| *address == leader.address());
    index.with_context(|| format!("{leader} is not one of the masters"))
}

/// Name of the task to launch at each further leader, until it runs. A launch on an offer of a former leader is lost.
type NextTask = Arc<Mutex<Option<String>>>;

fn launch(next_task: &NextTask, id: &str) {
    *lock(next_task) = Some(id.to_owned());
}

/// Scheduler that launches single tasks and reports when they run.
struct TaskLauncher {
    next_task: NextTask,
    /// ID of the task to launch with the next offer.
    due: Option<String>,
    attempts: u32,
    launched: Option<TaskId>,
    running: mpsc::Sender<()>,
}

impl TaskLauncher {
    fn new() -> (Self, mpsc::Receiver<()>) {
        let (running, events) = mpsc::channel(64);
        (Self { next_task: NextTask::default(), due: None, attempts: 0, launched: None, running }, events)
    }

    fn name_next_task(&mut self) {
        self.attempts += 1;
        let name = lock(&self.next_task).clone();
        self.due = name.map(|name| format!("{name}-{}", self.attempts));
    }
}

impl Scheduler for TaskLauncher {
    fn registered(&mut self, _: &SchedulerDriver, _: &FrameworkId, _: &MasterInfo) {
        self.name_next_task();
    }

    fn reregistered(&mut self, _: &SchedulerDriver, _: &MasterInfo) {
        self.name_next_task();
    }

    fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
        for offer in offers {
            let task = self.due.take().map(|id| {
                self.launched = Some(id.as_str().into());
                let resources = "cpus:1;mem:128".parse().expect("resources");
                TaskInfo::command(id, offer.agent_id.clone(), resources, CommandInfo::shell("true"))
            });
            let operations = vec![Operation::Launch { tasks: task.into_iter().collect() }];
            driver.accept_offers([offer.id], operations, Filters { refuse: Duration::ZERO });
        }
    }

    fn status_update(&mut self, _: &SchedulerDriver, status: &TaskStatus) {
        if status.state == TaskState::Running
            && self.launched.take_if(|id| *id == status.task_id).is_some()
            && lock(&self.next_task).take().is_some()
            && self.running.try_send(()).is_err()
        {
            tracing::error!("an event of the benchmark is lost");
        }
    }
}
