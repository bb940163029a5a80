//! Agents: registration, failure detection, removal, and the decisions of operators.
//!
//! | file | content |
//! |---|---|
//! | [`table`] | the states of an agent, and every transition between them |
//! | `calls`, `register`, `reregister` | messages from agents; admission of new agents, and the return of known ones |
//! | `takeover` | adopting the tasks and executors that a returning agent runs |
//! | `history` | terminated tasks that a returning agent reports |
//! | `health`, `unreachable`, `removal` | pings, timeouts, and how agents leave |
//! | `silence` | the early opinion about hosts that do not respond, and outages of many hosts |
//! | `refusals` | agents that are alive, but run another release |
//! | `conditions` | everything that is wrong with a host |
//! | `settings`, `drain`, `maintenance` | agents that operators deactivate, drain, mark gone, or take down |
//! | `attributes` | descriptions that agents may not choose freely |
//! | `executor_limit` | agents that are not offered because they run too many executors |
//! | `domains`, `whitelist` | agents that are rejected or not offered because of where they run |
//! | `resources`, `registry_gc`, `validate` | changed resources, old registry records, checks of messages |

mod attributes;
mod calls;
mod conditions;
mod domains;
mod drain;
mod executor_limit;
mod health;
mod history;
mod maintenance;
mod refusals;
mod register;
mod registry_gc;
mod removal;
mod removal_queue;
mod reregister;
mod reregistration;
mod resources;
mod settings;
pub(in crate::core) mod silence;
pub(in crate::core) mod table;
mod takeover;
#[cfg(test)]
mod tests;
mod unreachable;
pub(in crate::core) mod validate;
mod whitelist;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use libactor::{Pid, Time};
use protocol::conditions::HostCondition;
use protocol::version::NodeVersion;
use protocol::{
    AgentId, AgentInfo, ExecutorId, ExecutorInfo, FrameworkId, OfferId, Resources, Role, TaskId, UnixTime,
};

use super::Master;
use super::operations::OperationRecord;
use super::tasks::TaskRecord;
use registry::Drain;

pub use refusals::{AgentClaim, OtherRelease, RefusedAgent};

/// A registered agent and everything on it.
#[derive(Clone, Debug)]
pub struct Agent {
    pub id: AgentId,
    /// The agent's current description of itself. `id` is set.
    pub info: Arc<AgentInfo>,
    pub pid: Pid,
    /// Version of its program.
    pub version: NodeVersion,
    /// The agent has registered on its current link, and the link is up.
    pub connected: bool,
    /// The registry is recording that the agent leaves. Until then it is not used, and its messages are
    /// ignored.
    pub(in crate::core) leaving: bool,
    pub registered_at: Time,
    /// Time of the most recent reregistration.
    pub reregistered_at: Option<Time>,
    /// When this master first saw that the agent is to drain. Absent while it is not.
    pub(in crate::core) draining_since: Option<Time>,
    /// The registry is recording that the agent is drained.
    marking_drained: bool,
    /// The agent has not been told of its drain, because frameworks are moving their tasks.
    awaits_moves: bool,
    /// This master has told the agent to kill its tasks, so the drain can no longer be cancelled.
    drain_sent: bool,
    /// The registry is recording that the drain is cancelled. The drain must not advance meanwhile.
    cancelling_drain: bool,
    /// The conditions that the agent has reported.
    conditions: Vec<HostCondition>,
    /// The agent has reached `--max_executors_per_agent`, and is not offered.
    pub(in crate::core) is_full: bool,
    /// Tasks whose termination their framework has not acknowledged.
    pub tasks: BTreeSet<(FrameworkId, TaskId)>,
    /// Custom executors. Command executors are known to the agent only.
    pub executors: BTreeMap<(FrameworkId, ExecutorId), ExecutorRecord>,
    /// Tasks that still run although their frameworks were told that they are lost. They are being killed.
    pub orphans: BTreeMap<(FrameworkId, TaskId), Orphan>,
    /// Outstanding offers of its resources.
    pub offers: BTreeSet<OfferId>,
    /// Sum of the resources of tasks, executors and orphans. The methods of this type maintain it.
    pub used: Resources,
    /// Sum of the resources in outstanding offers. The methods of this type maintain it.
    pub offered: Resources,
    /// Operations on its resources that are pending or unacknowledged, in the order in which they were sent.
    pub operations: Vec<OperationRecord>,
    /// The agent has sent a message since the master last confirmed its registration.
    responded: bool,
    /// When a connected agent asked to be admitted as a new one. Until it registers again, its process may
    /// have restarted.
    restart_suspected_at: Option<Time>,
    /// The agent has answered the last ping.
    ponged: bool,
    /// Consecutive pings without an answer.
    missed_pings: u32,
    /// The latest caller with the ID and the host name of this connected agent, but with another address.
    rival: Option<Rival>,
}

/// A caller that is either an agent with a new address, or a copy of that agent.
#[derive(Clone, Copy, Debug)]
struct Rival {
    ip: IpAddr,
    /// The agent has responded at its old address since the call.
    is_copy: bool,
}

/// A custom executor on an agent.
#[derive(Clone, Debug)]
pub struct ExecutorRecord {
    /// The framework's description of the executor. `resources` are those that it uses.
    pub info: Arc<ExecutorInfo>,
    /// Role that its resources were offered to.
    pub role: Role,
    /// Set if the agent returned without naming the executor: it may have exited, or the launch was still on
    /// its way. Holds the executor's tasks that the agent did name. Their updates predate the return, so they
    /// do not prove that the executor runs.
    pub doubtful: Option<BTreeSet<TaskId>>,
}

/// A task that is lost for its framework but still runs on its agent.
#[derive(Clone, Debug)]
pub struct Orphan {
    /// Role that its resources were offered to.
    pub role: Role,
    pub resources: Resources,
}

/// The drain of an agent, as the operator API reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draining {
    pub drain: Drain,
    /// When this master first saw the drain: a new master counts from its own start.
    pub since: Time,
}

impl Agent {
    fn new(id: AgentId, info: Arc<AgentInfo>, pid: Pid, version: NodeVersion, now: Time) -> Self {
        Self {
            id,
            info,
            pid,
            version,
            connected: true,
            leaving: false,
            registered_at: now,
            reregistered_at: None,
            draining_since: None,
            marking_drained: false,
            awaits_moves: false,
            drain_sent: false,
            cancelling_drain: false,
            conditions: Vec::new(),
            is_full: false,
            tasks: BTreeSet::new(),
            executors: BTreeMap::new(),
            orphans: BTreeMap::new(),
            offers: BTreeSet::new(),
            used: Resources::new(),
            offered: Resources::new(),
            operations: Vec::new(),
            responded: false,
            restart_suspected_at: None,
            ponged: true,
            missed_pings: 0,
            rival: None,
        }
    }

    /// Returns the resources that are free or offered.
    pub(in crate::core) fn unused(&self) -> Resources {
        self.info.resources.available_besides(&self.used)
    }

    /// Reports whether the agent runs tasks or executors of a framework.
    pub(in crate::core) fn works_for(&self, framework_id: &FrameworkId) -> bool {
        let first = (framework_id.clone(), TaskId::from(""));
        let next = self.tasks.range(first..).next();
        next.is_some_and(|(owner, _)| owner == framework_id)
            || self.executors_of(framework_id).next().is_some()
    }

    /// Returns the custom executors of a framework.
    pub fn executors_of(&self, framework_id: &FrameworkId) -> impl Iterator<Item = &ExecutorId> {
        // Most agents have none, and the bound of the range needs an allocation.
        let range = || self.executors.range((framework_id.clone(), ExecutorId::from(""))..);
        let executors = if self.executors.is_empty() { Default::default() } else { range() };
        executors
            .take_while(move |((owner, _), _)| owner == framework_id)
            .map(|((_, executor_id), _)| executor_id)
    }

    /// Adds a task with its resources, if it uses any.
    pub(in crate::core) fn add_task(&mut self, record: &TaskRecord) {
        if record.uses_resources() {
            self.used += &record.task.resources;
        }
        self.tasks.insert((record.task.framework_id.clone(), record.task.task_id.clone()));
    }

    /// Removes a task with its resources, if it uses any.
    pub(in crate::core) fn remove_task(&mut self, record: &TaskRecord) {
        if record.uses_resources() {
            self.used -= &record.task.resources;
        }
        self.tasks.remove(&(record.task.framework_id.clone(), record.task.task_id.clone()));
    }

    /// Subtracts resources that a task, executor or orphan no longer uses.
    pub(in crate::core) fn release(&mut self, resources: &Resources) {
        self.used -= resources;
    }

    /// Adds a custom executor with its resources.
    pub(in crate::core) fn add_executor(
        &mut self,
        framework_id: &FrameworkId,
        mut info: ExecutorInfo,
        role: Role,
    ) {
        info.remove_secret_values();
        self.used += &info.resources;
        let key = (framework_id.clone(), info.executor_id.clone());
        self.executors.insert(key, ExecutorRecord { info: Arc::new(info), role, doubtful: None });
    }

    pub(in crate::core) fn add_offer(&mut self, id: OfferId, resources: &Resources) {
        self.offered += resources;
        self.offers.insert(id);
    }

    pub(in crate::core) fn remove_offer(&mut self, id: &OfferId, resources: &Resources) {
        self.offered -= resources;
        self.offers.remove(id);
    }

    /// Adds a task that is being killed. If its resources were given to another task in the meantime, it is
    /// added without resources, so that `used` stays within the agent's total.
    fn add_orphan(&mut self, key: &(FrameworkId, TaskId), orphan: &Orphan) {
        if self.orphans.contains_key(key) {
            return;
        }
        let mut orphan = orphan.clone();
        let used = self.used.clone() + orphan.resources.clone();
        if self.info.resources.contains(&used) {
            self.used = used;
        } else {
            orphan.resources = Resources::new();
        }
        self.orphans.insert(key.clone(), orphan);
    }

    /// Removes the executors and orphans of a framework. Returns whether there were any.
    pub(in crate::core) fn remove_framework(&mut self, framework_id: &FrameworkId) -> bool {
        let before = self.executors.len() + self.orphans.len();
        let used = &mut self.used;
        self.executors.retain(|(owner, _), executor| {
            let keep = owner != framework_id;
            if !keep {
                *used -= &executor.info.resources;
            }
            keep
        });
        self.orphans.retain(|(owner, _), orphan| {
            let keep = owner != framework_id;
            if !keep {
                *used -= &orphan.resources;
            }
            keep
        });
        before != self.executors.len() + self.orphans.len()
    }

    /// Returns the drain that the agent is carrying out.
    pub(super) fn draining(&self, registry: &registry::State) -> Option<Draining> {
        Some(Draining { drain: registry.drain(&self.id)?.clone(), since: self.draining_since? })
    }
}

/// Read access for the HTTP edge, tests and the simulator.
impl Master {
    /// Returns the registered agents.
    pub fn agents(&self) -> &BTreeMap<AgentId, Agent> {
        self.agents.registered()
    }

    /// Reports whether the resources of a registered agent may be offered.
    pub fn is_active(&self, agent: &Agent) -> bool {
        agent.connected && !agent.leaving && !self.is_deactivated(agent)
    }

    /// Adds a registered agent to the allocator. `used` are the resources in use by framework and role.
    fn start_allocation(&mut self, id: &AgentId, used: &BTreeMap<(FrameworkId, Role), Resources>) {
        let Some(agent) = self.agents.get(id) else { return };
        let info = agent.info.clone();
        let active = self.is_offered(agent);
        self.inverse_offers.locate(agent);
        self.allocator.add_agent(id, info.resources.clone(), used);
        self.allocator.describe_agent(id, info);
        if !active {
            self.allocator.set_agent_active(id, false);
        }
    }

    /// Reports whether an operator has deactivated a registered agent.
    pub fn is_deactivated(&self, agent: &Agent) -> bool {
        self.registry.is_deactivated(&agent.id)
    }

    /// Returns the drain of a registered agent.
    pub fn draining(&self, agent: &Agent) -> Option<Draining> {
        agent.draining(&self.registry)
    }

    /// Returns the agents that the registry admits and that have not registered with this master yet.
    pub fn recovered_agents(&self) -> impl Iterator<Item = (&AgentId, &Arc<AgentInfo>)> {
        self.agents.recovered(&self.registry)
    }

    /// Returns the agents that stopped responding, and when.
    pub fn unreachable_agents(&self) -> impl Iterator<Item = (&AgentId, UnixTime)> {
        self.agents.unreachable(&self.registry)
    }

    /// Reports whether an agent has stopped responding.
    pub fn is_unreachable(&self, id: &AgentId) -> bool {
        self.agents.unreachable_since(&self.registry, id).is_some()
    }

    /// Returns the number of agents that stopped responding.
    pub fn unreachable_agent_count(&self) -> usize {
        self.agents.unreachable_len(&self.registry)
    }

    /// Returns the agents that an operator has marked gone, and when.
    pub fn gone_agents(&self) -> impl Iterator<Item = (&AgentId, UnixTime)> {
        self.registry.gone.iter().map(|(id, since)| (id, *since))
    }
}
