//! Preemption: an inverse offer with a deadline, then a kill. A task is spared as soon as no plan needs its resources.
//! The tasks of planning frameworks are killed at once instead, and have the time of the notice to end.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use libactor::Time;
use protocol::messages::Event;
use protocol::{
    AgentId, FrameworkId, InverseOffer, KillPolicy, Resources, Role, TaskId, Unavailability, UnixTime,
};

use super::GangId;
use crate::core::Master;
use crate::core::agents::Agent;
use crate::core::frameworks::Framework;
use crate::core::limits::PREEMPTION_KILL_GRACE;
use crate::core::tasks::TaskRecord;
use crate::core::turn::Turn;
use allocator::hashed_map::HashedMap;

/// The tasks whose resources the current plans need.
#[derive(Debug, Default)]
pub(super) struct Victims(HashedMap<(AgentId, FrameworkId), BTreeSet<TaskId>>);

/// An inverse offer for tasks of one framework on one agent.
#[derive(Debug)]
pub(super) struct PreemptionNotice {
    owner: (AgentId, FrameworkId),
    tasks: BTreeSet<TaskId>,
    deadline: Time,
}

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

impl Master {
    /// Returns the tasks of an agent that are being killed, or that a framework's gang may preempt.
    pub(super) fn evictable_tasks(&self, id: &GangId, agent: &Agent) -> impl Iterator<Item = &TaskRecord> {
        let tasks = self.config.preemption_notice.iter().flat_map(move |_| &agent.tasks);
        // Consecutive tasks usually have the same owner.
        let mut framework: Option<&Framework> = None;
        let records = tasks.map(move |(owner, task_id)| {
            framework = framework.filter(|last| last.id == *owner);
            &framework.get_or_insert_with(|| &self.frameworks()[owner]).tasks[task_id]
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
        let records = self.frameworks().values().flat_map(|framework| framework.tasks.values());
        records.filter(|one| one.is_leaving()).map(|one| one.task.agent_id.clone()).collect()
    }

    /// Reports whether a role has a guarantee that a rival does not share. It would be offered its resources again.
    pub(in crate::core) fn is_guaranteed_against(&self, role: &Role, rival: &Role) -> bool {
        role.with_ancestors().any(|role| {
            self.quotas().get(&role).is_some_and(|quota| !quota.guarantees.is_empty()) && !rival.is_in(&role)
        })
    }

    /// Returns which tasks of an owner the gang of a framework may preempt.
    fn preemptible_by(&self, id: &GangId, (victim, role): TaskOwner<'_>) -> Preemptible {
        let is_own = *victim == id.framework_id && self.frameworks()[victim].scheduling.planning;
        if is_own || !self.gang_outranks(id, victim, role) || self.is_guaranteed_against(role, &id.role) {
            return Preemptible::None;
        }
        let all = self.frameworks()[victim].scheduling.preemptible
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
            (of_role.copied().unwrap_or(0), self.frameworks()[&task.framework_id].scheduling.priority);
        let started =
            task.statuses.first().and_then(|status| status.timestamp).map_or(u64::MAX, |time| time.0);
        (preemption.is_some(), Reverse(priority), started)
    }

    /// Notifies the frameworks of new victims, spares former ones, and kills those whose deadline has passed.
    pub(super) fn preempt(&mut self, turn: &mut Turn<'_>, mut victims: Victims) {
        let Some(period) = self.config.preemption_notice else { return };
        self.spare_tasks(turn, &mut victims);
        self.notify_victims(turn, victims, period);
        let notices = std::mem::take(&mut self.gangs.notices).into_iter();
        let (due, later): (BTreeMap<_, _>, _) = notices.partition(|(_, notice)| notice.deadline <= turn.now);
        self.gangs.notices = later;
        for PreemptionNotice { owner: (agent_id, framework_id), tasks, .. } in due.into_values() {
            tracing::info!(%framework_id, %agent_id, tasks = tasks.len(), "tasks preempted");
            self.counters.add("tasks_preempted", tasks.len() as u64);
            for task_id in tasks {
                let framework = &self.frameworks()[&framework_id];
                let least = if framework.scheduling.planning { period } else { PREEMPTION_KILL_GRACE };
                let own = framework.tasks.get(&task_id).and_then(|record| record.task.kill_policy);
                let grace_period = Some(own.unwrap_or_default().grace().max(least));
                self.kill_task(turn, &framework_id, task_id, Some(KillPolicy { grace_period }));
            }
        }
    }

    /// Removes the tasks from their notices that are no victims any more, and leaves only new ones in `victims`.
    fn spare_tasks(&mut self, turn: &mut Turn<'_>, victims: &mut Victims) {
        self.gangs.notices.retain(|id, PreemptionNotice { owner, tasks, .. }| {
            let Some(framework) = self.frameworks.get_mut(&owner.1) else { return false };
            let wanted = victims.0.entry(owner.clone()).or_default();
            tasks.retain(|task_id| {
                // The ID may belong to a newer task.
                let record =
                    framework.tasks.get_mut(task_id).filter(|one| one.preemption.as_ref() == Some(id));
                let Some(record) = record else { return false };
                let is_victim = wanted.remove(task_id);
                if !is_victim {
                    record.preemption = None;
                }
                is_victim
            });
            if tasks.is_empty() {
                framework.send(turn, Event::RescindInverseOffer(id.clone()));
            }
            !tasks.is_empty()
        });
    }

    fn notify_victims(&mut self, turn: &mut Turn<'_>, victims: Victims, period: Duration) {
        let deadline = turn.now + period;
        let unavailability = Unavailability { start: UnixTime(deadline.as_nanos()), duration: None };
        let mut offers = Vec::new();
        for (owner, tasks) in victims.0.into_iter().filter(|(_, tasks)| !tasks.is_empty()) {
            let (agent_id, framework_id) = owner.clone();
            let Some(framework) = self.frameworks.get_mut(&framework_id) else { continue };
            let id = self.offers.next_id(&self.info.id);
            let mut resources = Resources::new();
            for task_id in &tasks {
                if let Some(record) = framework.tasks.get_mut(task_id) {
                    record.preemption = Some(id.clone());
                    resources += &record.task.resources;
                }
            }
            if framework.scheduling.planning {
                self.gangs.notices.insert(id, PreemptionNotice { owner, tasks, deadline: turn.now });
                continue;
            }
            self.gangs.notices.insert(id.clone(), PreemptionNotice { owner, tasks, deadline });
            offers.push(InverseOffer { id, framework_id, agent_id, unavailability, resources });
        }
        self.send_in_batches(turn, offers, |offer| &offer.framework_id, Event::InverseOffers);
    }
}
