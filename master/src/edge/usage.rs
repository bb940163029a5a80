//! Usage of each agent: an index over a snapshot's tasks, executors and offers, computed at most once per snapshot.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{AgentId, FrameworkId, Resources, Role};

use super::snapshot::Snapshot;
use super::v0::counts::StateCounts;
use crate::core::Master;
use crate::core::agents::Agent;

/// Usage of an agent.
#[derive(Debug, Default)]
pub(crate) struct AgentUsage {
    /// Resources of tasks, executors and orphaned tasks.
    pub(crate) used: BTreeMap<Role, Resources>,
    /// Resources in offers.
    pub(crate) offered: BTreeMap<Role, Resources>,
    /// Frameworks with tasks on the agent, including unreachable and completed ones.
    pub(crate) frameworks: BTreeSet<FrameworkId>,
    /// Number of tasks by state.
    pub(crate) counts: StateCounts,
}

/// Usage by agent.
#[derive(Debug)]
pub(crate) struct AgentUsages {
    agents: BTreeMap<AgentId, AgentUsage>,
    /// Returned for agents without any usage.
    nothing: AgentUsage,
}

impl AgentUsages {
    pub(crate) fn of(snapshot: &Snapshot) -> Self {
        let mut agents: BTreeMap<AgentId, AgentUsage> = BTreeMap::new();
        for (id, agent) in snapshot.agents.iter() {
            for (role, resources) in &agent.orphans {
                add(&mut agents.entry(id.clone()).or_default().used, role, resources);
            }
        }
        for framework in snapshot.frameworks.values() {
            for view in framework.tasks.values() {
                let usage = agents.entry(view.task.agent_id.clone()).or_default();
                if view.holds() {
                    add(&mut usage.used, &view.role, &view.task.resources);
                }
                usage.counts.add(view.task.state);
                usage.frameworks.insert(framework.id.clone());
            }
            for view in framework.unreachable_tasks.values().chain(framework.completed_tasks.values()) {
                let usage = agents.entry(view.task.agent_id.clone()).or_default();
                usage.counts.add(view.task.state);
                usage.frameworks.insert(framework.id.clone());
            }
            for (agent_id, executors) in framework.executors.iter() {
                let usage = agents.entry(agent_id.clone()).or_default();
                for executor in executors.iter() {
                    add(&mut usage.used, &executor.role, &executor.info.resources);
                }
            }
            for offer in framework.offers.values() {
                let usage = agents.entry(offer.agent_id.clone()).or_default();
                add(&mut usage.offered, &offer.role, &offer.resources);
            }
        }
        Self { agents, nothing: AgentUsage::default() }
    }

    /// Returns the usage for a reader who sees a part of a snapshot: its tasks and frameworks, but the resources of all tasks in
    /// roles that are not hidden.
    pub(crate) fn visible(all: &Snapshot, visible: &Snapshot, hidden_roles: &BTreeSet<Role>) -> Self {
        let mut usages = Self::of(visible);
        let complete = all.usages.get_or_init(|| Self::of(all));
        for (id, usage) in &complete.agents {
            let own = usages.agents.entry(id.clone()).or_default();
            own.used = without_roles(&usage.used, hidden_roles);
            own.offered = without_roles(&usage.offered, hidden_roles);
        }
        usages
    }

    pub(crate) fn of_agent(&self, id: &AgentId) -> &AgentUsage {
        self.agents.get(id).unwrap_or(&self.nothing)
    }
}

impl AgentUsage {
    /// Computes the usage of an agent from the machine itself.
    pub(crate) fn of(master: &Master, agent: &Agent) -> Self {
        let mut usage = Self::default();
        for (framework_id, task_id) in &agent.tasks {
            let framework = master.frameworks().get(framework_id);
            let record = framework.and_then(|framework| framework.tasks.get(task_id));
            if let Some(record) = record.filter(|record| record.uses_resources()) {
                add(&mut usage.used, &record.role, &record.task.resources);
            }
        }
        for executor in agent.executors.values() {
            add(&mut usage.used, &executor.role, &executor.info.resources);
        }
        for orphan in agent.orphans.values() {
            add(&mut usage.used, &orphan.role, &orphan.resources);
        }
        for offer in agent.offers.iter().filter_map(|id| master.offers().get(id)) {
            add(&mut usage.offered, &offer.role, &offer.resources);
        }
        usage
    }

    /// Returns the usage without that of some roles.
    pub(crate) fn without_roles(&self, hidden: &BTreeSet<Role>) -> Self {
        let used = without_roles(&self.used, hidden);
        let offered = without_roles(&self.offered, hidden);
        Self { used, offered, ..Self::default() }
    }
}

fn without_roles(sums: &BTreeMap<Role, Resources>, hidden: &BTreeSet<Role>) -> BTreeMap<Role, Resources> {
    let visible = sums.iter().filter(|(role, _)| !hidden.contains(role));
    visible.map(|(role, resources)| (role.clone(), resources.clone())).collect()
}

fn add(sums: &mut BTreeMap<Role, Resources>, role: &Role, resources: &Resources) {
    *sums.entry(role.clone()).or_default() += resources;
}
