//! Assigns the tasks of a step to the nodes, CPUs, GPUs and memory of its job.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use api::job_file::limits::MAX_TASKS_PER_NODE;
use protocol::Ranges;
use serde::{Deserialize, Serialize};

use super::ranks::RankMap;
use super::roster::Roster;
use crate::{StepGpus, StepMemory, StepShape};

/// The reason why a step can never start in its job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LayoutError {
    /// A number of tasks, nodes or CPUs is zero.
    #[error("the numbers of tasks, nodes and CPUs must be at least 1")]
    Zero,
    /// The step names a host that it cannot use.
    #[error("the host '{0}' is not in the job, or is excluded; choose from $SLURM_JOB_NODELIST")]
    UnknownHost(String),
    /// The job has too few nodes.
    #[error("it needs {wanted} node(s), and can use only {usable}; request more nodes for the job")]
    Nodes {
        /// The nodes of the step.
        wanted: usize,
        /// The nodes of the job that the step does not exclude.
        usable: usize,
    },
    /// The nodes are too small.
    #[error(
        "{tasks} task(s) need more CPUs, GPUs or tasks per node than the job has on {nodes} node(s); start fewer \
         tasks, or request more for the job"
    )]
    TooLarge {
        /// The tasks of the step.
        tasks: u32,
        /// The nodes of the step.
        nodes: usize,
    },
    /// The step requests more memory than its job has. Source: Slurm, for the first words.
    #[error("Memory required by task is not available; request less for the step, or more for the job")]
    Memory,
    /// The job has reached its limit of steps.
    #[error("too many steps run or wait already; start fewer at a time")]
    TooManySteps,
}

/// The places of all tasks of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    /// The number of the step, from 0.
    pub(crate) step: u32,
    pub(crate) parts: Vec<Part>,
    pub(crate) ranks: RankMap,
    /// Absent if neither the step nor the job has named a number.
    pub(crate) cpus_per_task: Option<u32>,
    pub(crate) gpus: Option<StepGpus>,
}

/// The share of one node in a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    /// The position of the node in the job.
    pub(crate) node: usize,
    pub(crate) occupied: Room,
}

/// CPUs, GPUs and memory of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Room {
    /// Positions among the CPUs of the container.
    pub(crate) cpus: Ranges,
    /// Positions among the GPUs of the container.
    pub(crate) gpus: Vec<u32>,
    pub(crate) mem_mb: u64,
}

impl Room {
    /// Returns the room on each node of a job without steps in progress.
    pub(crate) fn of_idle(roster: &Roster) -> Vec<Self> {
        let mut rooms = Vec::new();
        for (position, node) in roster.nodes() {
            let last = roster.job().cpus_on(position, node).checked_sub(1);
            let cpus = last.map(|last| (0, u64::from(last))).into_iter().collect();
            rooms.push(Self { cpus, gpus: (0..node.gpus).collect(), mem_mb: node.mem_mb.into() });
        }
        rooms
    }

    /// Returns the first CPUs, or all if there are fewer.
    fn first_cpus(&self, count: u32) -> Ranges {
        let mut missing = u64::from(count);
        let ranges = self.cpus.iter().map_while(|(first, last)| {
            let end = last.min(first + missing.checked_sub(1)?);
            missing -= end - first + 1;
            Some((first, end))
        });
        ranges.collect()
    }
}

/// A shape that is completed from its job, and that fits into the idle job.
#[derive(Clone, Debug)]
pub(crate) struct Demand {
    shape: StepShape,
    tasks: u32,
    nodes: usize,
    candidates: Vec<usize>,
    required: BTreeSet<usize>,
    /// The most CPUs for which the step gets memory on one node.
    max_cpus: u32,
}

impl Demand {
    pub(crate) fn new(shape: &StepShape, roster: &Roster) -> Result<Self, LayoutError> {
        if [shape.tasks, shape.nodes, shape.tasks_per_node, shape.cpus_per_task].contains(&Some(0)) {
            return Err(LayoutError::Zero);
        }
        let mut demand = Self::count(shape, roster)?;
        // The memory is checked last, so that it does not cost the step the defaults of its job.
        demand.shape.memory = None;
        let job = roster.job();
        let idle = Room::of_idle(roster);
        if demand.place(&idle).is_none() {
            return Err(LayoutError::TooLarge { tasks: demand.tasks, nodes: demand.nodes });
        }
        // A step with more tasks than its job still starts, without the sizes that the job has chosen for its own.
        demand.inherit(&idle, |own| own.cpus_per_task = own.cpus_per_task.or(job.steps.cpus_per_task));
        demand.inherit(&idle, |own| own.gpus = own.gpus.or(job.steps.gpus_per_task.map(StepGpus::PerTask)));
        demand.inherit(&idle, |own| own.tasks_per_node = own.tasks_per_node.or(job.steps.tasks_per_node));
        demand.shape.memory = shape.memory;
        if shape.memory.is_some() && demand.place(&idle).is_none() {
            return Err(LayoutError::Memory);
        }
        Ok(demand)
    }

    /// Applies a default of the job, if the step fits with it.
    fn inherit(&mut self, idle: &[Room], apply: impl FnOnce(&mut StepShape)) {
        let mut changed = self.clone();
        apply(&mut changed.shape);
        if changed.place(idle).is_some() {
            *self = changed;
        }
    }

    /// Determines the eligible nodes, and the numbers of nodes and tasks.
    fn count(shape: &StepShape, roster: &Roster) -> Result<Self, LayoutError> {
        let excluded: BTreeSet<&str> = shape.excluded_hosts.iter().map(String::as_str).collect();
        let named: BTreeSet<&str> = shape.hosts.iter().map(String::as_str).collect();
        let mut unknown = named.clone();
        let mut candidates = Vec::new();
        let mut required = BTreeSet::new();
        for (position, node) in roster.nodes().skip(shape.relative.unwrap_or(0) as usize) {
            let names = names_of(&node.host);
            if names.iter().any(|name| excluded.contains(name)) {
                continue;
            }
            candidates.push(position);
            for name in names.into_iter().filter(|name| named.contains(name)) {
                unknown.remove(name);
                required.insert(position);
            }
        }
        if let Some(name) = unknown.pop_first() {
            return Err(LayoutError::UnknownHost(name.to_owned()));
        }
        let wanted = match (shape.nodes, shape.tasks, shape.tasks_per_node) {
            (Some(nodes), _, _) => nodes as usize,
            _ if !required.is_empty() => required.len(),
            (None, Some(tasks), Some(each)) => tasks.div_ceil(each) as usize,
            _ => candidates.len().max(1),
        };
        if wanted > candidates.len() {
            return Err(LayoutError::Nodes { wanted, usable: candidates.len() });
        }
        let nodes = shape.tasks.map_or(wanted, |tasks| wanted.min(tasks as usize));
        if required.len() >= nodes {
            candidates = std::mem::take(&mut required).into_iter().collect();
        } else if shape.relative.is_some() && required.is_empty() {
            candidates.truncate(nodes);
        }
        let defaults = candidates
            .iter()
            .take(nodes)
            .map(|node| shape.tasks_per_node.unwrap_or(roster.job().tasks_on(*node)));
        let tasks = shape.tasks.unwrap_or(defaults.fold(0, u32::saturating_add));
        let max_cpus = if shape.overcommit { roster.job().own.cpus.max(1) } else { u32::MAX };
        Ok(Self { shape: shape.clone(), tasks, nodes, candidates, required, max_cpus })
    }

    /// Returns the places of the tasks, or `None` if the step must wait.
    pub(crate) fn place(&self, free: &[Room]) -> Option<Layout> {
        let capacity = |node: &usize| self.capacity(&free[*node]);
        let mut chosen = self.candidates.clone();
        chosen.sort_by_cached_key(|node| (!self.required.contains(node), Reverse(capacity(node))));
        chosen.truncate(self.nodes);
        chosen.sort_unstable();
        let capacities: Vec<u32> = chosen.iter().map(capacity).collect();
        if capacities.contains(&0) || capacities.iter().sum::<u32>() < self.tasks {
            return None;
        }
        let ranks = RankMap::deal(self.tasks, &capacities, self.shape.distribution);
        let mut parts = Vec::new();
        for (node, count) in chosen.into_iter().zip(ranks.counts.iter().copied()) {
            let occupied = Room {
                cpus: free[node].first_cpus(count.saturating_mul(self.shape.cpus_per_task.unwrap_or(1))),
                gpus: free[node].gpus.iter().copied().take(self.gpus_for(count) as usize).collect(),
                mem_mb: self.memory_for(count),
            };
            parts.push(Part { node, occupied });
        }
        let gpus = match self.shape.gpus {
            Some(StepGpus::PerTask(_)) if self.shape.pools_gpus => {
                Some(StepGpus::Total(self.gpus_for(self.tasks)))
            }
            other => other,
        };
        Some(Layout { step: 0, parts, ranks, cpus_per_task: self.shape.cpus_per_task, gpus })
    }

    /// Returns the number of GPUs that this many tasks need on one node.
    fn gpus_for(&self, tasks: u32) -> u32 {
        match self.shape.gpus {
            None => 0,
            Some(StepGpus::PerTask(each)) => each.saturating_mul(tasks),
            Some(StepGpus::PerNode(count)) => count,
            Some(StepGpus::Total(count)) => count.div_ceil(self.nodes as u32),
        }
    }

    /// Returns the megabytes that this many tasks occupy on one node.
    fn memory_for(&self, tasks: u32) -> u64 {
        match self.shape.memory {
            None => 0,
            Some(StepMemory::PerNode(megabytes)) => megabytes,
            Some(StepMemory::PerCpu(megabytes)) => {
                let cpus = u64::from(tasks) * u64::from(self.shape.cpus_per_task.unwrap_or(1));
                megabytes.saturating_mul(cpus.min(self.max_cpus.into()))
            }
        }
    }

    /// Returns the number of the step's tasks that fit into some room.
    fn capacity(&self, room: &Room) -> u32 {
        let mut most = self.shape.tasks_per_node.unwrap_or(u32::MAX).min(self.tasks).min(MAX_TASKS_PER_NODE);
        if !self.shape.overcommit {
            most = most.min(
                (room.cpus.count() as u32).checked_div(self.shape.cpus_per_task.unwrap_or(1)).unwrap_or(0),
            );
        }
        let fits = |tasks: &u32| {
            self.gpus_for(*tasks) as usize <= room.gpus.len() && self.memory_for(*tasks) <= room.mem_mb
        };
        (1..=most).rev().find(fits).unwrap_or(0)
    }
}

/// Returns the name of a host with and without its domain.
fn names_of(host: &str) -> [&str; 2] {
    [host, host.split_once('.').map_or(host, |(name, _)| name)]
}
