//! The CPUs, the memory and the GPUs that the containers have really used in the last hour.
//!
//! Agents store no history, so the leader asks them in rounds. It does so only if somebody has looked at a chart recently.
//!
//! The leader asks each busy agent every ten seconds, and less often if more than 200 agents are busy. It keeps
//! one sample for each container, so that the same filters and permissions apply as for tasks. The history holds
//! 500,000 samples, which is less than an hour if more than 1,400 containers run. Agents do not push reports, because
//! every cluster would pay for them, even if nobody opens a page.

use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use api::sandboxes::{ExecutorUsage, GpuLoad, UsageCounters};
use libactor::Time;
use libactor::sync::lock;
use protocol::{AgentId, ExecutorId, FrameworkId};
use serde::Serialize;
use tokio::task::JoinSet;

use super::READERS;
use super::history::{INTERVAL, PERIOD};
use crate::edge::Api;
use crate::edge::sandboxes::inspection::read_all_usage;
use crate::edge::snapshot::Snapshot;

/// Time for which the rounds continue after the last reader has left.
const LINGER: Duration = Duration::from_secs(24 * 3600);
/// Time between the first two rounds. The use of CPUs is the difference between two rounds.
const FIRST_INTERVAL: Duration = Duration::from_secs(2);
/// Time that each agent adds to the interval of a large cluster, which limits the requests to 20 per second.
const INTERVAL_PER_AGENT: Duration = Duration::from_millis(50);
/// Maximum number of agents that are asked at the same time.
const MAX_REQUESTS: usize = 16;
/// Maximum number of samples in all rounds: 8 MB without GPUs. The history of a cluster with many containers is therefore shorter.
const MAX_SAMPLES: usize = 500_000;
const BYTES_PER_MEGABYTE: f64 = 1024.0 * 1024.0;

/// Identifies the container of an executor in eight bytes. The hash has a secret key, so nobody can choose a collision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct ContainerHash(u64);

impl ContainerHash {
    pub(super) fn new(agent: &AgentId, framework: &FrameworkId, executor: &ExecutorId) -> Self {
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        Self(HASHER.hash_one((agent, framework, executor)))
    }
}

#[derive(Clone, Copy, Debug)]
struct ContainerSample {
    container: ContainerHash,
    cpus: f32,
    megabytes: f32,
}

#[derive(Debug)]
struct MeasuredRound {
    at: Time,
    samples: Vec<ContainerSample>,
    gpus: HashMap<ContainerHash, GpuLoad>,
}

/// The answers of the agents in one round.
#[derive(Debug, Default)]
pub(super) struct RoundAnswers {
    pub(super) counters: HashMap<ContainerHash, UsageCounters>,
    pub(super) gpus: HashMap<ContainerHash, GpuLoad>,
    /// Number of agents with tasks that have not answered.
    pub(super) silent_agents: usize,
}

/// The rounds of the last hour. Copying them is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct UseHistory {
    rounds: VecDeque<Arc<MeasuredRound>>,
    silent_agents: usize,
    /// Number of rounds in this term.
    pub(super) version: u64,
    /// The time at which the rounds end. Absent while there are no rounds.
    wanted_until: Option<Time>,
}

/// The measured use of some containers.
#[derive(Debug, Serialize)]
pub(super) struct MeasuredUse {
    /// CPUs and megabytes by second. In an object, a new sample is a small change.
    samples: HashMap<u64, [f64; 2]>,
    /// The load of the GPUs by second, while the containers have any.
    gpus: HashMap<u64, GpuLoad>,
    /// Number of agents of the cluster that are missing in the last round.
    silent_agents: usize,
    /// Whether the sums contain only the tasks that the reader may see.
    pub(super) restricted: bool,
}

/// Returns the mean number of busy CPUs between two measurements.
fn busy_cpus(before: &UsageCounters, after: &UsageCounters) -> f64 {
    let total = |counters: &UsageCounters| counters.cpus_user_time_secs + counters.cpus_system_time_secs;
    let elapsed = after.timestamp - before.timestamp;
    if elapsed > 0.0 { (total(after) - total(before)).max(0.0) / elapsed } else { 0.0 }
}

impl UseHistory {
    pub(super) fn push(&mut self, now: Time, before: &RoundAnswers, after: &RoundAnswers) {
        let samples = after.counters.iter().map(|(container, counters)| ContainerSample {
            container: *container,
            cpus: before.counters.get(container).map_or(0.0, |before| busy_cpus(before, counters) as f32),
            megabytes: (counters.mem_rss_bytes as f64 / BYTES_PER_MEGABYTE) as f32,
        });
        self.rounds.push_back(Arc::new(MeasuredRound {
            at: now,
            samples: samples.collect(),
            gpus: after.gpus.clone(),
        }));
        self.silent_agents = after.silent_agents;
        self.version += 1;
        let mut count: usize = self.rounds.iter().map(|round| round.samples.len()).sum();
        while let Some(oldest) = self.rounds.front()
            && (count > MAX_SAMPLES || now.since(oldest.at) > PERIOD)
        {
            count -= oldest.samples.len();
            self.rounds.pop_front();
        }
    }

    /// Returns the sums over some containers, or over all of them.
    pub(super) fn sums(&self, containers: Option<&HashSet<ContainerHash>>) -> MeasuredUse {
        let mut samples = HashMap::new();
        let mut gpus = HashMap::new();
        for round in &self.rounds {
            let mut cpus = 0.0;
            let mut megabytes = 0.0;
            for sample in &round.samples {
                if containers.is_none_or(|wanted| wanted.contains(&sample.container)) {
                    cpus += f64::from(sample.cpus);
                    megabytes += f64::from(sample.megabytes);
                }
            }
            let second = Duration::from_nanos(round.at.as_nanos()).as_secs();
            let loads = round
                .gpus
                .iter()
                .filter(|(container, _)| containers.is_none_or(|wanted| wanted.contains(*container)));
            if let Some(load) = loads.map(|(_, load)| *load).reduce(std::ops::Add::add) {
                gpus.insert(second, load);
            }
            samples.insert(second, [cpus, megabytes].map(|sum: f64| (sum * 100.0).round() / 100.0));
        }
        MeasuredUse { samples, gpus, silent_agents: self.silent_agents, restricted: false }
    }
}

/// Starts the rounds, or prolongs them.
pub(super) fn request(api: &Arc<Api>) {
    let until = api.node.clock().now() + LINGER;
    if lock(&api.live.timeline).measured.wanted_until.replace(until).is_none() {
        libactor::task::spawn(run_rounds(api.clone()));
    }
}

/// Measures until the end of the term, or until nobody wants the results.
async fn run_rounds(api: Arc<Api>) {
    let clock = api.node.clock();
    let mut previous = None;
    let mut interval = Duration::ZERO;
    while api.live.pause(clock, interval).await {
        interval = if previous.is_some() { INTERVAL } else { FIRST_INTERVAL };
        let Some(snapshot) = api.view.snapshot().await else { continue };
        let busy = snapshot.agents.values().filter(|agent| !agent.used.is_empty());
        let busy: Vec<AgentId> = busy.map(|agent| agent.id.clone()).collect();
        interval = interval.max(INTERVAL_PER_AGENT * busy.len() as u32);
        let answers = ask_agents(&api, &snapshot, busy).await;
        // The machine's thread also needs the lock, so the round is added to a copy.
        let mut history = lock(&api.live.timeline).measured.clone();
        if let Some(previous) = &previous {
            history.push(clock.now(), previous, &answers);
        }
        previous = Some(answers);
        let mut timeline = lock(&api.live.timeline);
        history.wanted_until = timeline.measured.wanted_until.filter(|until| clock.now() < *until);
        if history.wanted_until.is_none() {
            timeline.measured = UseHistory::default();
            return;
        }
        timeline.measured = history;
    }
}

async fn ask_agents(api: &Arc<Api>, snapshot: &Snapshot, mut waiting: Vec<AgentId>) -> RoundAnswers {
    let mut answers = RoundAnswers::default();
    let mut requests = JoinSet::new();
    loop {
        while requests.len() < MAX_REQUESTS
            && let Some(agent) = waiting.pop()
        {
            requests.spawn(ask_agent(api.clone(), snapshot.clone(), agent));
        }
        match requests.join_next().await {
            Some(Ok(Some(answer))) if answers.counters.len() + answer.counters.len() <= MAX_SAMPLES => {
                answers.counters.extend(answer.counters);
                answers.gpus.extend(answer.gpus);
            }
            Some(_) => answers.silent_agents += 1,
            None => return answers,
        }
    }
}

/// Returns the counters of an agent's containers, or `None` if the agent gives no valid answer.
async fn ask_agent(api: Arc<Api>, snapshot: Snapshot, agent: AgentId) -> Option<RoundAnswers> {
    let body = read_all_usage(api, snapshot, &agent).await.ok()?;
    let size = body.len();
    let parse = move || {
        let executors: Vec<ExecutorUsage> = serde_json::from_slice(&body).ok()?;
        let mut answer = RoundAnswers::default();
        for one in executors {
            let container = ContainerHash::new(&agent, &one.framework_id, &one.executor_id);
            answer.counters.insert(container, one.statistics);
            answer.gpus.extend(one.gpu_load().map(|load| (container, load)));
        }
        Some(answer)
    };
    READERS.read(size, parse).await?
}
