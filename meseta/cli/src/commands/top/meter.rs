//! Measures the CPUs, memory and GPUs that the executors of agents use.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use anyhow::Context as _;
use api::mesos::Amounts;
use api::sandboxes::{ExecutorUsage, GpuLoad, UsageCounters};
use api::tasks::{FoundTask, TaskList, TaskQuery};
use client::{Client, ClientError};
use protocol::{AgentId, ExecutorId, FrameworkId};
use serde::Serialize;

use crate::commands::agents::{Inventory, InventoryScope, KnownAgent, ListedAgent};
use crate::commands::common::in_parallel;
use crate::output::units::{megabytes, optional, size};
use crate::output::{Listing, single_line};
use crate::tasks::{check_agent_name, state_cell};

/// Maximum number of agents that are measured. Each needs requests of its own.
const MAX_AGENTS: usize = 32;

/// The result of one measurement, with the busiest rows first.
pub struct UsageLists {
    pub agents: Listing,
    pub tasks: Listing,
}

/// Compares each measurement with the one before.
pub struct UsageMeter {
    client: Client,
    /// ID or host of the only agent to measure.
    agent: Option<String>,
    previous: BTreeMap<MeasuredExecutor, UsageCounters>,
}

/// Identifies an executor within the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MeasuredExecutor {
    agent: AgentId,
    framework: FrameworkId,
    executor: ExecutorId,
}

/// Resources that are in use.
#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Load {
    cpus: f64,
    mem_rss_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    gpus: Option<GpuLoad>,
}

/// An agent or a task as scripts get it.
#[derive(Serialize)]
struct WithLoad<T> {
    #[serde(flatten)]
    object: T,
    /// Absent if it could not be measured.
    usage: Option<Load>,
}

/// The responses about one agent.
struct AgentSample {
    usage: Result<Vec<ExecutorUsage>, ClientError>,
    tasks: Result<TaskList, ClientError>,
}

impl UsageMeter {
    /// Creates a meter for the agents with the most tasks, or for the one with the ID or host `agent`.
    pub fn new(client: Client, agent: Option<String>) -> Self {
        Self { client, agent, previous: BTreeMap::new() }
    }

    /// Returns a meter that reports a missing leader at once.
    pub fn without_retries(self) -> Self {
        Self { client: self.client.without_retries(), ..self }
    }

    /// Returns the agents and their tasks. An agent that does not answer is listed without its use.
    ///
    /// # Errors
    /// The master does not list the agents or the tasks.
    pub fn measure(&mut self) -> anyhow::Result<UsageLists> {
        let mut agents = self.select_agents()?;
        let has_gpus = agents.iter().any(|agent| agent.total.number("gpus").is_some_and(|count| count > 0.0));
        let mut lists = UsageLists {
            agents: usage_list(["HOST_ID", "HOST", "STATE", "TASKS"], &[], has_gpus),
            tasks: usage_list(["TASK", "HOST", "STATE", "HOST_ID"], &["FRAMEWORK"], has_gpus),
        };
        if agents.len() > MAX_AGENTS {
            let note =
                format!("{MAX_AGENTS} of {} hosts are measured; --host selects another one", agents.len());
            lists.agents.notes.push(note);
            agents.truncate(MAX_AGENTS);
        }
        let client = self.client.without_retries();
        let samples = in_parallel(&agents, |agent| AgentSample {
            usage: client.agent_usage(&agent.id),
            tasks: client
                .find_tasks(&TaskQuery { agent: Some(agent.id.to_string()), ..TaskQuery::default() }),
        });
        let before = std::mem::take(&mut self.previous);
        for (agent, sample) in agents.iter().zip(samples) {
            if let Err(error) = &sample.usage {
                lists.agents.notes = vec![single_line(&format!("{}: {error}", agent.id.abbreviated()))];
            }
            let loads = sample.usage.ok().map(|usage| self.record(&agent.id, usage, &before));
            for task in sample.tasks.context("cannot list the tasks")?.tasks {
                let executor = MeasuredExecutor {
                    agent: task.agent_id.clone(),
                    framework: task.framework_id.clone(),
                    executor: task.executor_id.clone(),
                };
                push_task(
                    &mut lists.tasks,
                    &task,
                    loads.as_ref().and_then(|loads| loads.get(&executor).copied()),
                );
            }
            push_agent(&mut lists.agents, agent, loads.map(|loads| total(loads.into_values())));
        }
        for list in [&mut lists.agents, &mut lists.tasks] {
            list.sort_by(list.columns[0])?;
            list.sort_by("-cpu")?;
        }
        Ok(lists)
    }

    /// Returns the agents that the user wants to see, those with the most tasks first.
    fn select_agents(&self) -> anyhow::Result<Vec<KnownAgent>> {
        let inventory = Inventory::read(&self.client, InventoryScope::Visible)?;
        let mut agents: Vec<KnownAgent> = inventory.agents.into_values().collect();
        if let Some(name) = &self.agent {
            check_agent_name(name, agents.iter().map(|agent| agent.id.as_str()))?;
            agents.retain(|agent| agent.id.is_named(name) || agent.hostname.as_ref() == Some(name));
        }
        agents.sort_by_key(|agent| Reverse(agent.tasks));
        Ok(agents)
    }

    /// Stores the counters of an agent for the next measurement, and returns the loads of its executors.
    fn record(
        &mut self,
        agent: &AgentId,
        usage: Vec<ExecutorUsage>,
        before: &BTreeMap<MeasuredExecutor, UsageCounters>,
    ) -> BTreeMap<MeasuredExecutor, Load> {
        let cpu_time =
            |counters: &UsageCounters| counters.cpus_user_time_secs + counters.cpus_system_time_secs;
        let mut loads = BTreeMap::new();
        for one in usage {
            let gpus = one.gpu_load();
            let ExecutorUsage { framework_id, executor_id, statistics: now, .. } = one;
            let executor =
                MeasuredExecutor { agent: agent.clone(), framework: framework_id, executor: executor_id };
            let cpus = match before.get(&executor).filter(|then| then.timestamp < now.timestamp) {
                Some(then) => (cpu_time(&now) - cpu_time(then)).max(0.0) / (now.timestamp - then.timestamp),
                None => 0.0,
            };
            self.previous.insert(executor.clone(), now);
            loads.insert(executor, Load { cpus, mem_rss_bytes: now.mem_rss_bytes, gpus });
        }
        loads
    }
}

fn total(loads: impl Iterator<Item = Load>) -> Load {
    loads.fold(Load::default(), |sum, load| Load {
        cpus: sum.cpus + load.cpus,
        mem_rss_bytes: sum.mem_rss_bytes.saturating_add(load.mem_rss_bytes),
        gpus: sum.gpus.into_iter().chain(load.gpus).reduce(std::ops::Add::add),
    })
}

fn cpu_cell(load: Option<Load>) -> String {
    optional(load.map(|load| format!("{:.0}%", load.cpus * 100.0)))
}

fn memory_cell(load: Option<Load>) -> String {
    optional(load.map(|load| size(load.mem_rss_bytes)))
}

fn gpu_cell(load: Option<Load>) -> String {
    let gpus = load.and_then(|load| load.gpus).filter(|gpus| gpus.measured > 0.0);
    optional(gpus.map(|gpus| format!("{:.0}%", gpus.busy / gpus.measured * 100.0)))
}

fn gpu_memory_cell(load: Option<Load>) -> String {
    optional(load.and_then(|load| load.gpus).map(|gpus| size(gpus.memory_used_bytes)))
}

/// Returns an empty list. In a cluster without GPUs, only its wide form has the columns for their load.
fn usage_list(first: [&'static str; 4], wide: &[&'static str], has_gpus: bool) -> Listing {
    let mut columns = first.to_vec();
    columns.extend(["CPU", "RSS", "CPUS", "MEM", "GPUS", "GPU", "VRAM"]);
    let narrow = if has_gpus { columns.len() } else { columns.len() - 2 };
    columns.extend(wide);
    Listing::new(&columns[..narrow], &columns[narrow..])
}

/// Formats the allocation of a resource. Memory has a unit.
fn amount_cell(amounts: &Amounts, name: &str) -> String {
    let amount = amounts.number(name);
    if name == "mem" { optional(amount.map(megabytes)) } else { optional(amount) }
}

fn push_task(list: &mut Listing, task: &FoundTask, usage: Option<Load>) {
    let cells = [
        task.id.to_string(),
        optional(task.host.as_ref()),
        state_cell(task),
        task.agent_id.abbreviated(),
        cpu_cell(usage),
        memory_cell(usage),
        amount_cell(&task.resources, "cpus"),
        amount_cell(&task.resources, "mem"),
        amount_cell(&task.resources, "gpus"),
        gpu_cell(usage),
        gpu_memory_cell(usage),
        task.framework.clone(),
    ];
    list.push(cells, &WithLoad { object: task, usage });
}

fn push_agent(list: &mut Listing, agent: &KnownAgent, usage: Option<Load>) {
    let share = |name| format!("{}/{}", amount_cell(&agent.used, name), amount_cell(&agent.total, name));
    let cells = [
        agent.id.abbreviated(),
        optional(agent.hostname.as_ref()),
        agent.state(),
        optional(agent.tasks),
        cpu_cell(usage),
        memory_cell(usage),
        share("cpus"),
        share("mem"),
        share("gpus"),
        gpu_cell(usage),
        gpu_memory_cell(usage),
    ];
    list.push(cells, &WithLoad { object: ListedAgent::from(agent), usage });
}
