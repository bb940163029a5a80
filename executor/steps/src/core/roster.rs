//! The nodes of a job, which the first node collects as they join it.
//!
//! The nodes join, instead of receiving a list, so that the launch of a node has the same size in every large job. A
//! list for each node would grow with the square of the job, and 10,000 long host names exceed the size of a
//! variable. The price is that the first node can name a missing node only by its rank.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use api::allocation::{AllocatedNode, Allocation};
use api::host_list::{HostList, format_counts};

use super::variables::{join, set, set_list};
use crate::VariableMap;
use crate::limits::MAX_NAMED_NODES;

/// The nodes that have not joined the first one.
#[derive(Debug)]
pub struct MissingNodes {
    first: AllocatedNode,
    /// Their positions in the job.
    positions: Vec<usize>,
}

impl fmt::Display for MissingNodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let AllocatedNode { host, ip, server_port, .. } = &self.first;
        let named = join(self.positions.iter().take(MAX_NAMED_NODES));
        write!(f, "{host} ({ip}, port {server_port}) has no connection from node {named}")?;
        if self.positions.len() > MAX_NAMED_NODES {
            write!(f, " and {} more", self.positions.len() - MAX_NAMED_NODES)?;
        }
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) struct Roster {
    job: Allocation,
    /// The nodes that have joined, by their position in the job.
    nodes: BTreeMap<usize, AllocatedNode>,
}

impl Roster {
    /// Returns a roster with only the node of this container.
    pub(crate) fn new(job: Allocation) -> Self {
        let nodes = BTreeMap::from([(job.own_node, job.own.clone())]);
        Self { job, nodes }
    }

    pub(crate) fn job(&self) -> &Allocation {
        &self.job
    }

    /// Adds a node. Repetitions and positions outside the job have no effect.
    pub(crate) fn join(&mut self, position: usize, node: AllocatedNode) {
        if position < self.job.node_count {
            self.nodes.entry(position).or_insert(node);
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.nodes.len() == self.job.node_count
    }

    pub(crate) fn missing(&self) -> MissingNodes {
        let positions = (0..self.job.node_count).filter(|position| !self.nodes.contains_key(position));
        MissingNodes { first: self.job.own.clone(), positions: positions.collect() }
    }

    /// Returns a node, which must have joined.
    pub(crate) fn node(&self, position: usize) -> &AllocatedNode {
        &self.nodes[&position]
    }

    /// Returns the nodes with their positions, in that order.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = (usize, &AllocatedNode)> {
        self.nodes.iter().map(|(position, node)| (*position, node))
    }

    /// Reports whether several nodes run on one machine, as the agents of `meseta local` do.
    pub(crate) fn has_shared_host(&self) -> bool {
        let addresses: BTreeSet<&str> = self.nodes.values().map(|node| node.ip.as_str()).collect();
        let has_loopback = addresses.iter().any(|ip| ip.starts_with("127."));
        addresses.len() < self.nodes.len() || (has_loopback && self.nodes.len() > 1)
    }

    /// Returns the variables of Slurm that depend on all nodes. The scheduler sets the others.
    pub(crate) fn variables(&self) -> VariableMap {
        let job = &self.job;
        let hosts = HostList(self.nodes.values().map(|node| node.host.clone()).collect());
        let cpus: Vec<u32> = self.nodes().map(|(position, node)| job.cpus_on(position, node)).collect();
        let tasks = if job.has_task_count() {
            format_counts((0..job.node_count).map(|position| job.tasks_on(position)))
        } else {
            // mpirun then fills the job's CPUs. Source: Slurm.
            format_counts(cpus.iter().map(|cpus| cpus / job.steps.cpus_per_task.unwrap_or(1)))
        };
        let gpus: u64 = self.nodes.values().map(|node| u64::from(node.gpus)).sum();
        let mut all = VariableMap::new();
        set_list(&mut all, "SLURM_JOB_NODELIST SLURM_NODELIST", &hosts);
        set(&mut all, "SLURM_JOB_CPUS_PER_NODE", format_counts(cpus));
        set(&mut all, "SLURM_TASKS_PER_NODE", tasks);
        if gpus > 0 {
            set(&mut all, "SLURM_GPUS", gpus);
        }
        all
    }
}
