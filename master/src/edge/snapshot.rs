//! A snapshot of the machine, made of shared values: cheap to take, and readable on any thread.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use access::SharedMap;
use libactor::{Pid, Time};
use protocol::messages::MasterInfo;
use protocol::version::NodeVersion;
use protocol::{
    AgentId, AgentInfo, ExecutorInfo, FrameworkId, FrameworkInfo, OfferId, Resources, Role, Task, TaskId,
    TaskState,
};

use super::search_index::SearchIndex;
use super::usage::{AgentUsage, AgentUsages};
use crate::core::agents::Draining;
use crate::core::offers::OfferRecord;
use crate::core::operations::OperationRecord;
use allocator::CompiledConstraints;
use registry::{Maintenance, Quota};

/// The master's state at one moment. Copying it is cheap.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub info: Arc<MasterInfo>,
    /// Name of the cluster.
    pub cluster: Option<Arc<str>>,
    /// Start of the master's term.
    pub started_at: Time,
    /// Time of the snapshot.
    pub taken_at: Time,
    pub agents: SharedMap<AgentId, Arc<AgentView>>,
    /// The agents by host name.
    pub(super) hosts: SearchIndex<AgentId>,
    /// Agents from the registry that have not reregistered since the master's term started.
    pub recovered_agents: Arc<Vec<Arc<AgentInfo>>>,
    /// Number of unreachable agents.
    pub unreachable_agents: usize,
    /// Frameworks that are subscribed, disconnected or recovered.
    pub frameworks: SharedMap<FrameworkId, Arc<FrameworkView>>,
    pub completed_frameworks: Arc<Vec<Arc<FrameworkView>>>,
    /// Weights of roles, in thousandths.
    pub weights: Arc<BTreeMap<Role, u64>>,
    pub quotas: Arc<BTreeMap<Role, Quota>>,
    /// Maintenance windows, and machines that are down.
    pub maintenance: Arc<Maintenance>,
    /// Whether the reader may not see the flags of the master.
    pub(super) hides_flags: bool,
    /// Roles that the reader may not see.
    pub(super) hidden_roles: Arc<BTreeSet<Role>>,
    /// All frameworks, if some are hidden from the reader. Only sums of their resources may be shown.
    pub(super) unfiltered_frameworks: Option<SharedMap<FrameworkId, Arc<FrameworkView>>>,
    /// Computed on demand.
    pub(super) usages: Arc<OnceLock<AgentUsages>>,
}

/// An agent in a [`Snapshot`].
#[derive(Clone, Debug, PartialEq)]
pub struct AgentView {
    pub id: AgentId,
    pub info: Arc<AgentInfo>,
    pub pid: Pid,
    /// Version of the agent's program.
    pub version: NodeVersion,
    pub connected: bool,
    /// Whether the agent's resources can be offered.
    pub active: bool,
    /// Whether an operator has deactivated the agent.
    pub deactivated: bool,
    /// The drain that an operator has requested.
    pub draining: Option<Draining>,
    /// The complaint of the agent's health program.
    pub health_problem: Option<String>,
    pub registered_at: Time,
    /// Time of the last reregistration.
    pub reregistered_at: Option<Time>,
    /// Resources of tasks, executors and orphaned tasks.
    pub used: Resources,
    /// Resources in offers.
    pub offered: Resources,
    /// Resources of tasks that are lost for their frameworks but have not terminated yet.
    pub orphans: Vec<(Role, Resources)>,
    /// Operations on the agent's resources that are pending or unacknowledged.
    pub operations: Vec<OperationRecord>,
}

/// A framework in a [`Snapshot`].
#[derive(Clone, Debug)]
pub struct FrameworkView {
    pub id: FrameworkId,
    pub info: Arc<FrameworkInfo>,
    /// Agents from which the framework wants offers.
    pub constraints: Arc<CompiledConstraints>,
    /// Pid of the scheduler's actor or stream; `None` while it is disconnected.
    pub pid: Option<Pid>,
    /// Whether the framework is known only from the registry or from agents: its scheduler has not subscribed at this
    /// master.
    pub recovered: bool,
    /// Whether the framework has a role that it does not suppress.
    pub wants_offers: bool,
    /// Time of the first subscription.
    pub registered_at: Option<Time>,
    /// Time of the last resubscription.
    pub reregistered_at: Option<Time>,
    /// Time of the removal.
    pub unregistered_at: Option<Time>,
    /// Tasks whose terminal state is not acknowledged.
    pub tasks: SharedMap<TaskId, TaskView>,
    /// Tasks on unreachable agents.
    pub unreachable_tasks: SharedMap<TaskId, TaskView>,
    pub completed_tasks: SharedMap<TaskId, TaskView>,
    /// The tasks of these three tables by name, job and agent.
    pub(super) task_index: SearchIndex<TaskId>,
    pub offers: SharedMap<OfferId, Arc<OfferRecord>>,
    /// Custom executors by agent.
    pub executors: SharedMap<AgentId, Arc<Vec<ExecutorView>>>,
}

/// A task in a [`Snapshot`].
#[derive(Clone, Debug)]
pub struct TaskView {
    pub task: Arc<Task>,
    /// Role for which the resources were offered.
    pub role: Role,
}

/// A custom executor in a [`Snapshot`].
#[derive(Clone, Debug)]
pub struct ExecutorView {
    pub info: Arc<ExecutorInfo>,
    /// Role for which the resources were offered.
    pub role: Role,
}

impl TaskView {
    /// Returns whether the task's resources count as used.
    pub fn holds(&self) -> bool {
        !self.task.state.is_terminal() && self.task.state != TaskState::Unreachable
    }
}

impl Snapshot {
    /// Returns the usage of an agent by role. The first call visits all tasks.
    pub(crate) fn usage(&self, agent_id: &AgentId) -> &AgentUsage {
        self.usages.get_or_init(|| AgentUsages::of(self)).of_agent(agent_id)
    }

    /// Returns all frameworks; removed ones come last.
    pub(crate) fn all_frameworks(&self) -> impl Iterator<Item = &Arc<FrameworkView>> {
        self.frameworks.values().chain(self.completed_frameworks.iter())
    }
}

impl FrameworkView {
    /// Returns whether the scheduler is connected.
    pub fn connected(&self) -> bool {
        self.pid.is_some()
    }

    /// Returns the tables of active, unreachable and completed tasks.
    pub(crate) fn task_tables(&self) -> [&SharedMap<TaskId, TaskView>; 3] {
        [&self.tasks, &self.unreachable_tasks, &self.completed_tasks]
    }

    /// Returns the resources of tasks and executors, by role.
    pub(crate) fn used_by_role(&self) -> BTreeMap<Role, Resources> {
        let mut used: BTreeMap<Role, Resources> = BTreeMap::new();
        let tasks = self.tasks.values().filter(|view| view.holds());
        for view in tasks {
            *used.entry(view.role.clone()).or_default() += &view.task.resources;
        }
        for executor in self.executors.values().flat_map(|executors| executors.iter()) {
            *used.entry(executor.role.clone()).or_default() += &executor.info.resources;
        }
        used
    }

    /// Returns the resources in offers, by role.
    pub(crate) fn offered_by_role(&self) -> BTreeMap<Role, Resources> {
        let mut offered: BTreeMap<Role, Resources> = BTreeMap::new();
        for offer in self.offers.values() {
            *offered.entry(offer.role.clone()).or_default() += &offer.resources;
        }
        offered
    }
}
