//! The priorities between gangs and other frameworks, and the choice of the tasks that are preempted.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use allocator::hashed_map::HashedMap;
use protocol::{AgentId, FrameworkId, Quota, Resources, Role, TaskId};
use registry::State;

use super::GangId;
use crate::core::MasterConfig;
use crate::core::agents::Agent;
use crate::core::frameworks::Framework;
use crate::core::frameworks::table::Frameworks;
use crate::core::tasks::TaskRecord;

/// The tasks whose resources the current plans need.
#[derive(Debug, Default)]
pub(super) struct Victims(pub(super) HashedMap<(AgentId, FrameworkId), BTreeSet<TaskId>>);

/// A framework in a role.
type TaskOwner<'a> = (&'a FrameworkId, &'a Role);

/// The tasks of an owner that a gang may preempt.
#[derive(Clone, Copy, Debug)]
enum Preemptible {
    None,
    /// Those with revocable resources.
    Revocable,
    All,
}

fn owner(record: &TaskRecord) -> (AgentId, FrameworkId) {
    (record.task.agent_id.clone(), record.task.framework_id.clone())
}

/// The facts that decide which framework yields to which.
pub(in crate::core) struct Ranking<'a> {
    pub(super) config: &'a MasterConfig,
    frameworks: &'a BTreeMap<FrameworkId, Framework>,
    quotas: &'a BTreeMap<Role, Quota>,
}

impl<'a> Ranking<'a> {
    pub(super) fn new(config: &'a MasterConfig, frameworks: &'a Frameworks, registry: &'a State) -> Self {
        Self { config, frameworks: frameworks.all(), quotas: &registry.quotas }
    }

    /// Whether the gang of a framework has a higher priority than another framework in a role.
    pub(super) fn gang_outranks(&self, id: &GangId, other: &FrameworkId, role: &Role) -> bool {
        let priority = |id| self.frameworks[id].scheduling.priority;
        self.config.allocator.outranks((&id.role, priority(&id.framework_id)), (role, priority(other)))
    }

    /// Returns the tasks of an agent that are being killed, or that a framework's gang may preempt.
    pub(super) fn evictable_tasks(&self, id: &GangId, agent: &Agent) -> impl Iterator<Item = &TaskRecord> {
        let tasks = self.config.preemption_notice.iter().flat_map(move |_| &agent.tasks);
        // Consecutive tasks usually have the same owner.
        let mut framework: Option<&Framework> = None;
        let records = tasks.map(move |(owner, task_id)| {
            framework = framework.filter(|last| last.id == *owner);
            &framework.get_or_insert_with(|| &self.frameworks[owner]).tasks[task_id]
        });
        let mut last: Option<(TaskOwner<'_>, Preemptible)> = None;
        records.filter(move |record| {
            let owner = (&record.task.framework_id, &record.role);
            last = last.filter(|(other, _)| *other == owner);
            let is_preemptible = match last.get_or_insert_with(|| (owner, self.preemptible_by(id, owner))).1 {
                Preemptible::None => false,
                Preemptible::Revocable => record.task.resources.iter().any(|one| one.revocable),
                Preemptible::All => true,
            };
            record.uses_resources() && (record.kill.is_some() || is_preemptible)
        })
    }

    /// Returns the agents on which tasks are being killed, or have a notice of their preemption.
    pub(super) fn agents_with_leaving_tasks(&self) -> BTreeSet<AgentId> {
        let records = self.frameworks.values().flat_map(|framework| framework.tasks.values());
        records.filter(|one| one.is_leaving()).map(|one| one.task.agent_id.clone()).collect()
    }

    /// Reports whether a role has a guarantee that a rival does not share. It would be offered its resources again.
    pub(in crate::core) fn is_guaranteed_against(&self, role: &Role, rival: &Role) -> bool {
        role.with_ancestors().any(|role| {
            self.quotas.get(&role).is_some_and(|quota| !quota.guarantees.is_empty()) && !rival.is_in(&role)
        })
    }

    /// Returns which tasks of an owner the gang of a framework may preempt.
    fn preemptible_by(&self, id: &GangId, (victim, role): TaskOwner<'_>) -> Preemptible {
        let is_own = *victim == id.framework_id && self.frameworks[victim].info.planning;
        if is_own || !self.gang_outranks(id, victim, role) || self.is_guaranteed_against(role, &id.role) {
            return Preemptible::None;
        }
        let all = self.frameworks[victim].scheduling.preemptible
            || role.with_ancestors().any(|role| self.config.preemptible_roles.contains(&role));
        if all { Preemptible::All } else { Preemptible::Revocable }
    }

    /// Adds the tasks to the victims that must end before an agent has the `missing` resources. Returns whether any task must
    /// end, including those that are being killed already.
    pub(super) fn choose_victims(
        &self,
        id: &GangId,
        agent: &Agent,
        missing: &Resources,
        victims: &mut Victims,
    ) -> bool {
        let mut candidates: Vec<&TaskRecord> = self.evictable_tasks(id, agent).collect();
        let mut spare: Resources = candidates.iter().map(|record| &record.task.resources).sum();
        spare -= missing;
        let is_chosen = |record: &TaskRecord| {
            victims.0.get(&owner(record)).is_some_and(|tasks| tasks.contains(&record.task.task_id))
        };
        candidates.retain(|record| record.kill.is_none() && !is_chosen(record));
        if !spare.is_empty() {
            candidates.sort_by_cached_key(|record| self.sparing_order(record));
        }
        candidates.retain(|record| {
            let is_spared = spare.contains(&record.task.resources);
            if is_spared {
                spare -= &record.task.resources;
            }
            !is_spared
        });
        for records in candidates.chunk_by(|one, other| one.task.framework_id == other.task.framework_id) {
            let tasks = records.iter().map(|record| record.task.task_id.clone());
            victims.0.entry(owner(records[0])).or_default().extend(tasks);
        }
        !missing.is_empty()
    }

    /// Returns the order in which tasks are spared while the rest is enough: those without a notice, high priorities, old tasks.
    fn sparing_order(&self, TaskRecord { task, role, preemption, .. }: &TaskRecord) -> impl Ord + use<> {
        let of_role =
            role.with_ancestors().filter_map(|role| self.config.allocator.priorities.get(&role)).last();
        let priority =
            (of_role.copied().unwrap_or(0), self.frameworks[&task.framework_id].scheduling.priority);
        let started =
            task.statuses.first().and_then(|status| status.timestamp).map_or(u64::MAX, |time| time.0);
        (preemption.is_some(), Reverse(priority), started)
    }
}
