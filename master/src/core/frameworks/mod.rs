//! Frameworks: subscription, failover, and removal.
//!
//! | file | content |
//! |---|---|
//! | [`table`] | the states of a framework, and every transition between them |
//! | `subscribe`, `pending` | subscriptions and new descriptions, before and after the registry has them |
//! | `removal` | disconnection, failover timeout, teardown |
//! | `options`, `labels`, `suppress` | offers that a framework wants: constraints, priority, and roles without offers |
//! | `owners` | the limits of tasks, which apply to each owner for whom a framework acts |
//! | `counters`, `validate` | metrics, checks of calls |

mod counters;
mod idle;
mod labels;
mod options;
mod owners;
mod pending;
mod removal;
mod rights;
mod subscribe;
mod suppress;
pub(in crate::core) mod table;
#[cfg(test)]
mod tests;
mod validate;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use libactor::{Pid, Time};
use protocol::messages::Event;
use protocol::planning::LaunchConflict;
use protocol::{
    AgentId, Capability, FrameworkId, FrameworkInfo, OfferId, Role, Scalar, Task, TaskId, TaskState, Uuid,
};

use super::bounded_map::BoundedMap;
use super::tasks::TaskRecord;
use super::turn::Turn;
use super::{Change, Master, MasterConfig};
use allocator::hashed_map::HashedMap;
use allocator::{CompiledConstraints, FrameworkDemand, Quantities};

pub use counters::FrameworkCounters;
pub(in crate::core) use labels::SchedulingLabels;
pub use owners::NamedOwner;

/// A framework with its tasks.
#[derive(Clone, Debug)]
pub struct Framework {
    pub id: FrameworkId,
    /// The framework's current description of itself. `id` is set.
    pub info: FrameworkInfo,
    /// The actor or stream of its scheduler. Absent while it is disconnected.
    pub pid: Option<Pid>,
    /// The framework is known from the registry or from agents. Its scheduler has not subscribed with this
    /// master yet.
    pub recovered: bool,
    pub(in crate::core) recorded: Recorded,
    /// When the framework is removed unless its scheduler subscribes again. Absent while it is connected, and
    /// while it is known from agents alone.
    pub(in crate::core) remove_at: Option<Time>,
    /// Time of the first subscription.
    pub registered_at: Option<Time>,
    /// Time of the most recent subscription after the first.
    pub reregistered_at: Option<Time>,
    /// Time of the most recent disconnection.
    pub(in crate::core) disconnected_at: Option<Time>,
    /// Time of the removal.
    pub unregistered_at: Option<Time>,
    /// Roles that the framework wants no offers for.
    pub suppressed: BTreeSet<Role>,
    /// Agents from which the framework wants offers.
    pub constraints: Arc<CompiledConstraints>,
    /// The settings in the labels of `info`.
    pub(in crate::core) scheduling: SchedulingLabels,
    /// The reason why the last REQUEST was rejected. A driver receives no response, so explanations report it.
    pub(in crate::core) gang_error: Option<String>,
    pub offers: BTreeSet<OfferId>,
    pub counters: FrameworkCounters,
    /// Tasks on registered agents whose termination the framework has not acknowledged.
    pub tasks: HashedMap<TaskId, TaskRecord>,
    /// Number of the `tasks` of each owner.
    task_counts: BTreeMap<NamedOwner, usize>,
    /// Tasks on unreachable agents.
    pub unreachable: BoundedMap<TaskId, TaskRecord, NamedOwner>,
    /// Tasks that have terminated.
    pub completed: BoundedMap<TaskId, Arc<Task>, NamedOwner>,
}

/// Connection of a framework as the registry holds it, once it has committed everything that this master has
/// sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::core) enum Recorded {
    /// The framework is known from agents alone.
    Nothing,
    Connected,
    Disconnected,
}

impl Framework {
    /// Returns a framework that is disconnected and has no tasks.
    pub(in crate::core) fn new(id: FrameworkId, info: FrameworkInfo, config: &MasterConfig) -> Self {
        Self {
            id,
            // Only a master of another version can have accepted invalid ones.
            scheduling: SchedulingLabels::parse(&info).unwrap_or_default(),
            gang_error: None,
            info,
            pid: None,
            recovered: false,
            recorded: Recorded::Nothing,
            remove_at: None,
            registered_at: None,
            reregistered_at: None,
            disconnected_at: None,
            unregistered_at: None,
            suppressed: BTreeSet::new(),
            constraints: Arc::default(),
            offers: BTreeSet::new(),
            counters: FrameworkCounters::default(),
            tasks: HashedMap::default(),
            task_counts: BTreeMap::new(),
            unreachable: BoundedMap::new(config.max_unreachable_tasks_per_framework),
            completed: BoundedMap::new(config.max_completed_tasks_per_framework),
        }
    }

    /// Sends an event to the framework's scheduler. Returns whether it is connected.
    pub(in crate::core) fn send(&mut self, turn: &mut Turn<'_>, mut event: Event) -> bool {
        // Agents choose the causes in statuses. A forged conflict would make the framework launch a running task again.
        if let Event::Update(status) = &mut event {
            LaunchConflict::erase(status);
        }
        self.send_unfiltered(turn, event)
    }

    /// Sends an event that contains no data of an agent. Returns whether the scheduler is connected.
    pub(in crate::core) fn send_unfiltered(&mut self, turn: &mut Turn<'_>, event: Event) -> bool {
        let Some(to) = self.pid.clone() else { return false };
        self.counters.event(&event);
        turn.send_to_scheduler(to, event);
        true
    }

    /// Returns the metrics of the framework, by Mesos's names without the `master/frameworks/<name>/<id>/`.
    pub fn metrics(&self) -> impl Iterator<Item = (Cow<'static, str>, u64)> {
        let gauges = [
            ("subscribed", u64::from(self.pid.is_some())),
            ("tasks/active/task_unreachable", self.unreachable.len() as u64),
        ];
        let roles = self.info.roles.iter().map(|role| {
            (Cow::from(format!("roles/{role}/suppressed")), u64::from(self.suppressed.contains(role)))
        });
        let named = self.counters.named().chain(gauges).map(|(name, value)| (Cow::from(name), value));
        named.chain(roles)
    }

    /// Returns the description that agents receive. The built-in scheduler has a role for each team with waiting
    /// jobs, so its list is long and changes often. It is left out: each task names its own role.
    pub(in crate::core) fn info_for_agents(&self) -> FrameworkInfo {
        let info = &self.info;
        if !info.is_built_in() {
            return info.clone();
        }
        FrameworkInfo {
            user: info.user.clone(),
            name: info.name.clone(),
            id: info.id.clone(),
            roles: BTreeSet::new(),
            hostname: info.hostname.clone(),
            principal: info.principal.clone(),
            webui_url: info.webui_url.clone(),
            capabilities: info.capabilities.clone(),
            labels: info.labels.clone(),
            offer_filters: BTreeMap::new(),
            ..*info
        }
    }

    /// Returns the framework as the allocator sees it.
    pub(in crate::core) fn demand(&self) -> FrameworkDemand {
        let amounts = |amounts: &BTreeMap<String, Scalar>| -> Quantities {
            amounts.iter().map(|(name, amount)| (name.clone(), *amount)).collect()
        };
        let minimum = |(role, alternatives): (&Role, &Vec<_>)| {
            (role.clone(), alternatives.iter().map(amounts).collect())
        };
        FrameworkDemand {
            roles: self.info.roles.clone(),
            suppressed: self.suppressed.clone(),
            gpus: self.info.can(Capability::GpuResources),
            special: allocator::SpecialResources::accepted_by(&self.info),
            active: self.pid.is_some(),
            priority: self.scheduling.priority,
            constraints: self.constraints.clone(),
            region_aware: self.info.can(Capability::RegionAware),
            minimums: self.info.offer_filters.iter().map(minimum).collect(),
        }
    }

    pub(in crate::core) fn add_task(&mut self, record: TaskRecord) {
        self.counters.enter(record.task.state);
        self.count_task(&record.task);
        if let Some(replaced) = self.tasks.insert(record.task.task_id.clone(), record) {
            self.discount_task(&replaced.task);
        }
    }

    pub(in crate::core) fn take_task(&mut self, task_id: &TaskId) -> Option<TaskRecord> {
        let record = self.tasks.swap_remove(task_id)?;
        if self.tasks.len() < self.tasks.capacity() / 8 {
            self.tasks.shrink_to(2 * self.tasks.len());
        }
        self.counters.leave(record.task.state);
        self.discount_task(&record.task);
        Some(record)
    }

    pub(in crate::core) fn take_all_tasks(&mut self) -> HashedMap<TaskId, TaskRecord> {
        let tasks = std::mem::take(&mut self.tasks);
        self.task_counts.clear();
        tasks.values().for_each(|record| self.counters.leave(record.task.state));
        tasks
    }

    /// Moves a task to another state. Returns the previous one and the task, if the states differ.
    pub(in crate::core) fn change_state(
        &mut self,
        task_id: &TaskId,
        next: TaskState,
    ) -> Option<(TaskState, &TaskRecord)> {
        let record = self.tasks.get_mut(task_id).filter(|record| record.task.state != next)?;
        let previous = std::mem::replace(&mut Arc::make_mut(&mut record.task).state, next);
        self.counters.leave(previous);
        self.counters.enter(next);
        self.counters.terminated(next);
        Some((previous, record))
    }

    /// Reports whether the framework was told that a task of this agent has terminated, or uses the task's ID
    /// for another one.
    pub(in crate::core) fn is_terminated(&self, task_id: &TaskId, agent_id: &AgentId) -> bool {
        match self.tasks.get(task_id) {
            Some(record) => record.task.agent_id != *agent_id,
            None => {
                self.completed.get(task_id).is_some_and(|task| task.agent_id == *agent_id)
                    || self.unreachable.get(task_id).is_some_and(|record| record.task.agent_id != *agent_id)
            }
        }
    }

    /// Reports whether this update is the terminal one that the framework was sent for a task of this agent
    /// and has not acknowledged. It may not have arrived.
    pub(in crate::core) fn is_unacknowledged(
        &self,
        task_id: &TaskId,
        agent_id: &AgentId,
        uuid: Option<Uuid>,
    ) -> bool {
        let completed = self.completed.get(task_id).filter(|task| task.agent_id == *agent_id);
        uuid.is_some()
            && !self.tasks.contains_key(task_id)
            && completed.is_some_and(|task| task.status_update_uuid == uuid)
    }

    /// Records that the framework has acknowledged the terminal update of a completed task. Returns whether
    /// that is news.
    pub(in crate::core) fn acknowledge_completed(
        &mut self,
        task_id: &TaskId,
        agent_id: &AgentId,
        uuid: Uuid,
    ) -> bool {
        if let Some(task) = self.completed.get_mut(task_id)
            && task.agent_id == *agent_id
            && task.status_update_uuid == Some(uuid)
        {
            Arc::make_mut(task).status_update_uuid = None;
            return true;
        }
        false
    }

    /// Adds a task to the completed ones. If its owner has too many, their oldest is dropped.
    pub(in crate::core) fn complete(&mut self, turn: &mut Turn<'_>, task: Arc<Task>) {
        let task_id = task.task_id.clone();
        turn.changed(Change::TaskMoved(self.id.clone(), task_id.clone()));
        if let Some(dropped) = self.completed.insert_in(NamedOwner::of(&task.labels), task_id, task) {
            turn.changed(Change::TaskMoved(self.id.clone(), dropped));
        }
    }
}

/// Read access for the HTTP edge, tests and the simulator.
impl Master {
    /// Returns the frameworks that are subscribed, disconnected or recovered.
    pub fn frameworks(&self) -> &BTreeMap<FrameworkId, Framework> {
        self.frameworks.all()
    }

    /// Returns the frameworks that were removed, sorted by ID. The oldest are dropped.
    pub fn completed_frameworks(&self) -> impl Iterator<Item = &Framework> {
        BTreeMap::from_iter(self.frameworks.completed().iter()).into_values()
    }
}
