//! Decides whether a task can run on an agent, and with which resources. This part has no state, and changes nothing.
//!
//! A [`Placer`] gets a version and the [`Sites`]. For each agent, it returns a [`Fit`] or the first obstacle. The queue
//! chooses among the fitting agents, because that choice must respect its reservations.
//!
//! `Sites` borrows the records, agents, volumes and network from other parts. A `Placer` counts the tasks of its job, for
//! constraints that depend on them. A `Fit` has the resources of each container, and the ports, volumes and GPUs.
//!
//! # Invariants
//! - Starts, reservations, plans and explanations all use `Placer`, so they apply the same rules.
//! - A `Fit` books nothing. The caller passes the free resources, and so can also test those of a later time.
//! - The members of a gang get different agents.
//! - An instance with a persistent volume fits only on the agent that has this volume.
//! - An agent of Apache Mesos gets no job with a field that it would ignore.
//!
//! | module | content |
//! |---|---|
//! | `placer` | constraints, volumes, ports, and the members of a gang |
//! | `roster` | the agents on which a service on every agent has its tasks |
//! | `gpus` | the choice of models and shared devices |
//! | `fair_size` | the CPUs and the memory of jobs that name none |
//! | `partitions` | the partitions that a job asks for, and those whose limits it exceeds |
//! | `features` | warnings about features that all agents lack |
//! | `volume_moves` | the agent for volumes that are moved or restored |

mod fair_size;
mod features;
mod gpus;
mod partitions;
mod placer;
mod roster;
#[cfg(test)]
mod tests;
mod volume_moves;

use std::collections::{BTreeMap, BTreeSet};

use api::allocation::AllocatedNode;
use api::job_file::{JobId, JobSpec};
use protocol::AgentId;

pub(super) use fair_size::has_same_hardware;
pub(super) use gpus::GpuNeed;
pub(super) use placer::{Fit, Placement, Placer, counts_recorded_tasks, counts_tasks};
pub(super) use roster::{AgentPost, Roster, RosterChange};

use super::attempts::LaunchFaults;
use super::fleet::{Fleet, ip_of};
use super::routing::ClusterNetwork;
use super::store::{JobVersion, Tables};
use super::volumes::VolumeView;
use crate::launch::whole_units;
use crate::limits::MAX_TROUBLED_AGENTS;

/// The facts that decide on which agents a task can run.
#[derive(Clone, Copy)]
pub(super) struct Sites<'v> {
    pub(super) tables: &'v Tables,
    pub(super) fleet: &'v Fleet,
    pub(super) volumes: VolumeView<'v>,
    pub(super) network: &'v ClusterNetwork,
    pub(super) faults: &'v LaunchFaults,
    pub(super) rosters: &'v BTreeMap<JobId, Roster>,
    /// The partition of the batch jobs that name none; empty for all agents.
    pub(super) default_partition: &'v [String],
    /// Varies the ports of tasks and the IDs of volumes.
    pub(super) salt: u64,
}

impl<'v> Sites<'v> {
    /// Reports whether an agent is registered, and has the attributes and the partition that a job asks for.
    pub(super) fn meets_constraints(&self, spec: &JobSpec, id: &AgentId) -> bool {
        self.fleet.get(id).is_some_and(|host| {
            spec.placement.constraints.iter().all(|constraint| constraint.admits(host.info()))
                && self.partition_on(spec, host.info()).is_ok()
        })
    }

    /// Returns the agents that can get new tasks, and meet the constraints of a job.
    pub(super) fn matching_agents(&self, spec: &JobSpec) -> BTreeSet<AgentId> {
        let usable = self.fleet.all_usable().map(|host| &host.id);
        usable.filter(|id| self.meets_constraints(spec, id)).cloned().collect()
    }

    /// Returns the agents that the next task at a position uses only if no other has room.
    pub(super) fn avoided_agents(&self, name: &JobId, position: u32) -> Vec<AgentId> {
        let own = self.tables.retry_of(name, position).into_iter().flat_map(|retry| &retry.agents);
        // A task that has failed on all agents returns to that of its oldest failure.
        own.take(self.fleet.usable_agents().saturating_sub(1))
            .chain(self.faults.troubled_agents(name))
            .chain(self.fleet.overdue_agents().take(MAX_TROUBLED_AGENTS))
            .cloned()
            .collect()
    }

    /// Returns the agent on which the next task at a position must start. The job need not exist.
    pub(super) fn vacant_post(&self, name: &JobId, position: u32) -> Option<&'v AgentId> {
        let post = self.rosters.get(name)?.posts().get(&position)?;
        post.task.is_none().then_some(&post.agent_id)
    }

    /// Describes a member of a gang for the other members.
    pub(crate) fn allocated_node(&self, version: &JobVersion, member: &Placement) -> AllocatedNode {
        let agent = &self.fleet.visit(&member.agent_id).capacity;
        let ports = &member.fit.ports[version.spec.task.ports.len()..];
        AllocatedNode {
            host: agent.info.hostname.clone(),
            ip: ip_of(&agent.address),
            port: ports[0],
            server_port: ports.get(1).copied().unwrap_or_default(),
            cpus: whole_units(member.fit.parts[0].cpus()),
            gpus: whole_units(member.fit.parts[0].gpus()),
            mem_mb: whole_units(member.fit.parts[0].mem()),
        }
    }
}
