//! Taking over what a returning agent runs.
//!
//! | a task that the agent names | result |
//! |---|---|
//! | belongs to a removed framework | the agent shuts the framework down |
//! | is known to run there | nothing changes: its updates follow |
//! | is unreachable | it is back, and its framework receives its state |
//! | has terminated, as its framework was told | it becomes an orphan and is killed: a terminal state is final |
//! | has an ID that another task uses by now | the same |
//! | is unknown, although the agent was registered here | with teams, the same: no master has authorized it |
//! | is unknown otherwise | it is adopted, since this master is new. Its framework receives its state: it may believe the task lost |
//!
//! The answer asks the agent to reconcile the tasks that the master knows and the agent did not name.
//! Unreachable tasks that it did not name are gone.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::{AgentEvent, Event};
use protocol::{
    AgentId, ExecutorId, ExecutorInfo, FrameworkId, FrameworkInfo, Reason, Resources, Role, Source, Task,
    TaskId, TaskState, TaskStatus,
};

use super::Orphan;
use super::reregistration::Reregistration;
use super::table::Agents;
use super::validate::is_usable_framework;
use crate::core::frameworks::table::Frameworks;
use crate::core::tasks::{Loss, TaskRecord};
use crate::core::turn::Turn;
use crate::core::{Change, Master};
use registry::OperatorSettings;

/// The end of an unreachable task whose agent has returned without it, as a new master would report it.
const UNKNOWN_TO_AGENT: Loss<'static> = Loss {
    state: TaskState::Gone,
    reason: Reason::Reconciliation,
    message: "Reconciliation: Task is unknown to the agent",
    unreachable_since: None,
};

/// What this master knew about an agent that returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReturnKind {
    /// The agent was not registered with this master.
    New,
    /// The agent was disconnected, or has another address, another description or unknown work. Its offers were rescinded.
    Changed,
    /// The agent is connected, and has the same address and description and no unknown work, for example because its call
    /// has crossed the answer to an earlier one. It stays in the allocator, with its offers and their filters.
    Repeated,
}

/// Tasks and executors that an agent must kill, because their frameworks were told that they have terminated.
#[derive(Default)]
struct Kills {
    tasks: Vec<((FrameworkId, TaskId), Orphan)>,
    /// Killed unless they run another task.
    executors: BTreeSet<(FrameworkId, ExecutorId)>,
}

impl Agents {
    /// Returns the resources that are used on an agent, by framework and role.
    pub(in crate::core) fn used_on(
        &self,
        frameworks: &Frameworks,
        id: &AgentId,
    ) -> BTreeMap<(FrameworkId, Role), Resources> {
        let mut used: BTreeMap<(FrameworkId, Role), Resources> = BTreeMap::new();
        let Some(agent) = self.get(id) else { return used };
        for (framework_id, task_id) in &agent.tasks {
            let record = frameworks.get(framework_id).and_then(|framework| framework.tasks.get(task_id));
            if let Some(record) = record.filter(|record| record.uses_resources()) {
                *used.entry((framework_id.clone(), record.role.clone())).or_default() +=
                    &record.task.resources;
            }
        }
        for ((framework_id, _), executor) in &agent.executors {
            let user = (framework_id.clone(), executor.role.clone());
            *used.entry(user).or_default() += &executor.info.resources;
        }
        for ((framework_id, _), orphan) in &agent.orphans {
            *used.entry((framework_id.clone(), orphan.role.clone())).or_default() += &orphan.resources;
        }
        used
    }
}

impl Master {
    /// Adopts what a returning agent runs, and answers the agent.
    pub(super) fn take_over(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        agent: Reregistration,
        kind: ReturnKind,
    ) {
        if kind == ReturnKind::Changed {
            self.allocator.remove_agent(id);
        }
        let new = kind == ReturnKind::New;
        let Reregistration { pid, executors, tasks, frameworks, operations, .. } = agent;
        tracing::info!(agent_id = %id, %pid, tasks = tasks.len(), "agent reregistered");
        let mut removed: BTreeSet<FrameworkId> = BTreeSet::new();
        let mut kills = Kills::default();
        for framework in frameworks.into_iter().filter(is_usable_framework) {
            if let Some(framework_id) = framework.id.clone() {
                self.discover_framework(turn, &framework_id, framework, &mut removed);
            }
        }
        for (framework_id, executor) in executors {
            self.discover_framework(turn, &framework_id, FrameworkInfo::new(""), &mut removed);
            // The executor was launched with its first task.
            let own =
                |task: &&Task| task.framework_id == framework_id && task.executor_id == executor.executor_id;
            let role = tasks.iter().find(own).and_then(allocation_role);
            self.adopt_executor(turn, id, framework_id, executor, role);
        }
        let mut named = BTreeSet::new();
        for task in tasks {
            self.discover_framework(turn, &task.framework_id, FrameworkInfo::new(""), &mut removed);
            named.insert((task.framework_id.clone(), task.task_id.clone()));
            self.adopt_task(turn, id, task, new, &mut kills);
        }
        if new {
            self.lose_unreachable_tasks(turn, id, &UNKNOWN_TO_AGENT);
        }
        if let Some(agent) = self.agents.get_mut(id) {
            kills.tasks.iter().for_each(|(key, orphan)| agent.add_orphan(key, orphan));
            // Insertions in ascending order leave the nodes of a tree half empty.
            agent.tasks = std::mem::take(&mut agent.tasks).into_iter().collect();
        }
        if kind != ReturnKind::Repeated {
            let used = self.agents.used_on(&self.frameworks, id);
            self.start_allocation(id, &used);
        }
        if new {
            self.apply_settings(turn, id, &OperatorSettings::default());
        }
        // The agent repeats the conditions that it still has.
        self.update_conditions(turn, id, &[]);
        self.counters.count("slave_reregistrations");
        self.confirm_reregistration(turn, id, &named);
        self.operations_returned(turn, id, operations);
        for framework_id in removed {
            self.shut_down_framework(turn, id, &framework_id);
        }
        for ((framework_id, task_id), _) in kills.tasks {
            turn.send_to_agent(
                pid.clone(),
                AgentEvent::KillTask { framework_id, task_id, kill_policy: None },
            );
        }
        for (framework_id, executor_id) in kills.executors {
            if !self.is_running_tasks(id, &framework_id, &executor_id) {
                let shutdown = AgentEvent::ShutdownExecutor { framework_id, executor_id };
                turn.send_to_agent(pid.clone(), shutdown);
            }
        }
        self.repeat_kills(turn, id);
        // Tasks may have ended unnoticed.
        self.discard_ledger(id);
        self.send_stamp(turn, id);
        self.ping(turn, id);
        self.pace.allocate_soon(&mut self.timers, turn.now);
    }

    /// Tells an agent that it is registered again, and which tasks it has to report.
    fn confirm_reregistration(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        named: &BTreeSet<(FrameworkId, TaskId)>,
    ) {
        let Some(agent) = self.agents.get(id) else { return };
        let reconcile = agent.tasks.iter().filter(|key| !named.contains(key)).cloned().collect();
        let ping_timeout = self.config.total_ping_timeout();
        let confirmation = AgentEvent::Reregistered { agent_id: id.clone(), ping_timeout, reconcile };
        turn.send_to_agent(agent.pid.clone(), confirmation);
        self.send_drain(turn, id);
        self.check_drain_later(id);
    }

    /// Adds a framework that an agent names, unless this master knows it. If there is no room for it, it is
    /// treated as removed.
    fn discover_framework(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        info: FrameworkInfo,
        removed: &mut BTreeSet<FrameworkId>,
    ) {
        if self.frameworks.get(id).is_some() {
            return;
        }
        if self.is_removed_framework(id) || self.framework_limit_reached() {
            removed.insert(id.clone());
        } else {
            self.add_discovered_framework(turn, id, info);
        }
    }

    fn adopt_executor(
        &mut self,
        turn: &mut Turn<'_>,
        agent_id: &AgentId,
        framework_id: FrameworkId,
        executor: ExecutorInfo,
        role: Option<Role>,
    ) {
        let Some(framework) = self.frameworks.get(&framework_id) else { return };
        let Some(agent) = self.agents.get_mut(agent_id) else { return };
        if agent.executors.contains_key(&(framework_id.clone(), executor.executor_id.clone())) {
            return;
        }
        let role = role.unwrap_or_else(|| guess_role(&executor.resources, &framework.info));
        agent.add_executor(&framework_id, executor, role);
        turn.changed(Change::Executor(framework_id, agent_id.clone()));
    }

    fn adopt_task(
        &mut self,
        turn: &mut Turn<'_>,
        agent_id: &AgentId,
        mut task: Task,
        new_agent: bool,
        kills: &mut Kills,
    ) {
        task.resources = self.interner.intern(task.resources);
        let Some(framework) = self.frameworks.get_mut(&task.framework_id) else { return };
        let Some(agent) = self.agents.get(agent_id) else { return };
        let key = (task.framework_id.clone(), task.task_id.clone());
        if agent.tasks.contains(&key) {
            return;
        }
        let role = allocation_role(&task).unwrap_or_else(|| guess_role(&task.resources, &framework.info));
        let is_invented = !new_agent
            && self.permissions.policy().separates_teams()
            && !framework.unreachable.contains_key(&key.1);
        if is_invented || agent.orphans.contains_key(&key) || framework.is_terminated(&key.1, agent_id) {
            if !task.state.is_terminal() {
                if !task.command_executor {
                    kills.executors.insert((key.0.clone(), task.executor_id));
                }
                kills.tasks.push((key, Orphan { role, resources: task.resources }));
            }
            return;
        }
        let unreachable = match framework.unreachable.get(&key.1) {
            Some(record) if record.task.agent_id == *agent_id => framework.unreachable.remove(&key.1),
            _ => None,
        };
        let was_unreachable = unreachable.is_some();
        let (role, kill) = unreachable.map_or((role, None), |record| (record.role, record.kill));
        let record = TaskRecord { kill, ..TaskRecord::new(task, &role, framework, agent) };
        // Later states follow as updates.
        let state = record.reported_state();
        // Another master may have reported the task as unreachable, or left a reconciliation unanswered.
        let report = was_unreachable || (new_agent && record.task.status_update_state.is_some());
        if report && !state.is_terminal() {
            let mut status = TaskStatus::new(key.1.clone(), state, Source::Master)
                .because(Reason::AgentReregistered, "Agent reregistered");
            status.agent_id = Some(agent_id.clone());
            status.executor_id = Some(record.task.executor_id.clone());
            status.timestamp = Some(turn.unix_time());
            if was_unreachable {
                turn.changed(Change::TaskUpdated { task: record.task.clone(), status: status.clone() });
            }
            framework.send(turn, Event::Update(status));
        }
        turn.changed(if was_unreachable {
            Change::TaskMoved(key.0, key.1)
        } else {
            Change::TaskAdded(record.task.clone())
        });
        self.add_task(record);
    }

    /// Reports whether an executor has a task that has not terminated for its framework.
    fn is_running_tasks(&self, id: &AgentId, framework_id: &FrameworkId, executor_id: &ExecutorId) -> bool {
        let (Some(agent), Some(framework)) = (self.agents.get(id), self.frameworks.get(framework_id)) else {
            return false;
        };
        let own = agent.tasks.iter().filter(|(owner, _)| owner == framework_id);
        let mut tasks = own.filter_map(|(_, task_id)| framework.tasks.get(task_id));
        tasks.any(|record| record.task.executor_id == *executor_id && !record.task.state.is_terminal())
    }

    /// Repeats the kills that frameworks requested while the agent was away.
    fn repeat_kills(&self, turn: &mut Turn<'_>, id: &AgentId) {
        let Some(agent) = self.agents.get(id) else { return };
        for (framework_id, task_id) in &agent.tasks {
            let record = self.frameworks.get(framework_id).and_then(|framework| framework.tasks.get(task_id));
            if let Some(record) = record
                && let Some(kill_policy) = record.kill
                && !record.task.state.is_terminal()
            {
                let framework_id = framework_id.clone();
                let task_id = task_id.clone();
                let kill = AgentEvent::KillTask { framework_id, task_id, kill_policy };
                turn.send_to_agent(agent.pid.clone(), kill);
            }
        }
    }
}

/// Returns the role that a task's resources were offered to, if its agent knows it.
fn allocation_role(task: &Task) -> Option<Role> {
    task.allocated_to.clone().filter(|role| protocol::validate::role(role).is_ok())
}

/// Returns the role that resources of unknown origin count for: the role that they are reserved for if the
/// framework is subscribed to it, else the framework's first role.
fn guess_role(resources: &Resources, framework: &FrameworkInfo) -> Role {
    resources
        .iter()
        .filter(|resource| !resource.reservations.is_empty())
        .map(protocol::Resource::role)
        .find(|role| framework.roles.contains(role))
        .or_else(|| framework.roles.first().cloned())
        .unwrap_or_default()
}
