//! The reports of the agents. The master repeats them for each new scheduler, so none is stored.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use protocol::planning::{Capacity, ClusterUpdate};
use protocol::recovery::{AgentInventory, Epoch, LedgerEntry, RecoveryHold, SurvivingTask, Work};
use protocol::{AgentId, FrameworkId, Reason, TaskId, TaskState, TaskStatus, UnixTime};

use super::findings::is_storable;
use crate::core::Jobs;
use crate::core::store::{Attempt, FrameworkRecord, TaskKey};

/// The master's findings.
#[derive(Debug, Default)]
pub(in crate::core) struct RecoveryMemory {
    pub(crate) epoch: Epoch,
    /// The last recovery, confirmed or not.
    pub(crate) last: Option<RecoveryHold>,
    /// Within a confirmation: the schedules that have had runs since the restored state.
    pub(crate) unsettled: BTreeSet<JobId>,
    /// The adoptions since the last submission, by job.
    pub(super) adoptions: BTreeMap<JobId, Vec<String>>,
    pub(super) missing_agents: usize,
    pub(super) lost_ledgers: usize,
    /// The latest end that any ledger has dropped.
    pub(super) dropped_until: Option<UnixTime>,
    pub(super) agents: BTreeMap<AgentId, AgentEvidence>,
    by_job: BTreeMap<JobId, BTreeMap<AgentId, Mentions>>,
}

#[derive(Debug)]
pub(super) struct AgentEvidence {
    /// The agent as the master has described it, which is without the strays.
    pub(super) capacity: Capacity,
    pub(super) inventory: AgentInventory,
    /// The tasks of the inventory, with the terminal updates that have overtaken the next inventory.
    pub(super) listed: BTreeMap<TaskId, Option<TaskStatus>>,
}

/// The places of one job in an inventory.
#[derive(Debug, Default)]
struct Mentions {
    tasks: Vec<usize>,
    pages: Vec<u64>,
}

/// A running task without a record.
#[derive(Clone, Debug)]
pub(super) struct Stray {
    pub(super) agent_id: AgentId,
    pub(super) task: SurvivingTask,
}

/// A task in a ledger.
#[derive(Clone, Copy)]
pub(super) struct ReportedEnd<'a> {
    pub(super) work: &'a Work,
    pub(super) entry: &'a LedgerEntry,
}

impl ReportedEnd<'_> {
    /// Returns the last part of the task's ID.
    pub(super) fn suffix(&self) -> String {
        format!("{}-{}", self.work.tag, self.entry.serial)
    }
}

/// Returns the last part of a task's ID, which is unique within its job.
pub(super) fn suffix_of(task: &Attempt) -> &str {
    task.id.as_str().rsplit('.').next().unwrap_or_default()
}

fn mentions(inventory: &AgentInventory) -> BTreeMap<&str, Mentions> {
    let mut by_job: BTreeMap<&str, Mentions> = BTreeMap::new();
    for (index, task) in inventory.tasks.iter().enumerate() {
        by_job.entry(&task.origin.work.job).or_default().tasks.push(index);
    }
    for (number, page) in inventory.ledger.iter().flat_map(|ledger| &ledger.pages) {
        by_job.entry(&page.work.job).or_default().pages.push(*number);
    }
    by_job
}

impl RecoveryMemory {
    fn remove(&mut self, id: &AgentId) -> Option<AgentEvidence> {
        let old = self.agents.remove(id)?;
        for name in mentions(&old.inventory).into_keys() {
            if self
                .by_job
                .get_mut(name)
                .is_some_and(|agents| agents.remove(id).is_some() && agents.is_empty())
            {
                self.by_job.remove(name);
            }
        }
        Some(old)
    }

    fn insert(&mut self, id: &AgentId, capacity: Capacity, inventory: AgentInventory) {
        if let Some(same) = self.agents.get_mut(id).filter(|old| old.inventory == inventory) {
            same.capacity = capacity;
            return;
        }
        let mut old = self.remove(id).map(|old| old.listed).unwrap_or_default();
        let listed =
            inventory.tasks.iter().map(|task| (task.id.clone(), old.remove(&task.id).flatten())).collect();
        for (name, places) in mentions(&inventory) {
            self.by_job.entry(name.into()).or_default().insert(id.clone(), places);
        }
        self.dropped_until =
            self.dropped_until.max(inventory.ledger.as_ref().and_then(|ledger| ledger.dropped_until));
        self.agents.insert(id.clone(), AgentEvidence { capacity, inventory, listed });
    }

    /// Returns the jobs and runs that any agent names.
    pub(super) fn jobs(&self) -> impl Iterator<Item = &JobId> {
        self.by_job.keys()
    }

    pub(super) fn runs_of(&self, name: &JobId) -> Vec<JobId> {
        self.by_job.range(name.runs()).map(|(run, _)| run.clone()).collect()
    }

    /// Returns the running tasks of a job, with or without a record.
    pub(super) fn survivors(
        &self,
        name: &JobId,
    ) -> impl Iterator<Item = (&AgentId, &SurvivingTask)> + use<'_> {
        self.by_job.get(name).into_iter().flatten().flat_map(|(id, places)| {
            let tasks = &self.agents[id].inventory.tasks;
            places.tasks.iter().map(move |index| (id, &tasks[*index]))
        })
    }

    /// Returns the ended tasks of a job, in the order of their launches.
    pub(super) fn ends(&self, name: &JobId) -> Vec<ReportedEnd<'_>> {
        let mut ends = BTreeMap::new();
        for (id, places) in self.by_job.get(name).into_iter().flatten() {
            let Some(ledger) = &self.agents[id].inventory.ledger else { continue };
            for page in places.pages.iter().map(|number| &ledger.pages[number]) {
                let work = &page.work;
                for entry in &page.entries {
                    ends.insert((work.submitted_at, work.epoch, entry.serial), ReportedEnd { work, entry });
                }
            }
        }
        ends.into_values().collect()
    }

    /// Returns the version of each running or ended task of a job.
    pub(super) fn works(&self, name: &JobId) -> impl Iterator<Item = &Work> + use<'_> {
        let ended = self.ends(name).into_iter().map(|end| end.work);
        ended.chain(self.survivors(name).map(|(_, task)| &task.origin.work))
    }

    /// Reports whether the agent of a restored task has reported, and does not run it.
    pub(super) fn has_vanished(&self, task: &Attempt) -> bool {
        self.agents.get(&task.agent_id).is_some_and(|agent| {
            agent.inventory.ledger.is_some()
                && !agent.listed.contains_key(&task.id)
                && !agent.inventory.unlabeled.contains(&task.id)
        })
    }
}

impl Jobs {
    /// Applies the changes of the cluster together with the master's findings.
    pub(in crate::core) fn follow_cluster(&mut self, mut update: ClusterUpdate) {
        let Some(mut found) = update.recovery.take() else {
            self.recovery = RecoveryMemory::default();
            return self.update_cluster(update);
        };
        if update.is_complete {
            for id in self.recovery.agents.keys() {
                update.agents.entry(id.clone()).or_default();
            }
        }
        self.recovery.last = found.last;
        if std::mem::replace(&mut self.recovery.epoch, found.epoch) != found.epoch {
            self.enter_epoch();
        }
        self.recovery.missing_agents = found.missing_agents;
        self.recovery.lost_ledgers = found.lost_ledgers;
        let mut named: BTreeSet<JobId> = BTreeSet::new();
        for (id, capacity) in &mut update.agents {
            if let Some((capacity, inventory)) = capacity.as_mut().zip(found.inventories.remove(id)) {
                named.extend(inventory.tasks.iter().map(|task| task.origin.work.job.as_str().into()));
                named.extend(self.tasks_on(id).map(|key| key.job.clone()));
                self.recovery.insert(id, capacity.clone(), inventory);
                *capacity = self.capacity_with_strays(id);
            } else {
                self.recovery.remove(id);
            }
        }
        self.update_cluster(update);
        self.adopt_framework();
        if self.recovery_hold().is_some() {
            for name in named {
                self.adopt_early(&name);
            }
        }
    }

    /// Returns an agent with its strays as the tasks of others. The master has counted those of other frameworks.
    pub(super) fn capacity_with_strays(&self, id: &AgentId) -> Capacity {
        let agent = &self.recovery.agents[id];
        let mut capacity = agent.capacity.clone();
        for task in &agent.inventory.tasks {
            if Some(&task.framework_id) == self.own_framework()
                && !self.tables.task_keys().contains_key(&task.id)
            {
                capacity.used_by_others += &task.resources;
            }
        }
        capacity
    }

    /// Continues as the framework with the most surviving tasks, unless the present one has any: a task cannot move to
    /// another framework. The present one is not torn down, because a missing agent may run tasks of it.
    pub(super) fn adopt_framework(&mut self) {
        let awaits_tasks = self.recovery_hold().is_none() && !self.tables.abandoned.is_empty();
        if self.recovery.last.is_none() || !self.tables.tasks.is_empty() || awaits_tasks {
            return;
        }
        let mut counts: BTreeMap<&FrameworkId, usize> = BTreeMap::new();
        for task in self.recovery.agents.values().flat_map(|agent| &agent.inventory.tasks) {
            *counts.entry(&task.framework_id).or_default() += 1;
        }
        if self.own_framework().is_some_and(|own| counts.contains_key(own)) {
            return;
        }
        counts.retain(|id, _| is_storable(id.as_str()));
        let Some((id, _)) = counts.into_iter().max_by_key(|(_, count)| *count) else { return };
        tracing::info!(framework_id = %id, "framework of jobs adopted from the agents");
        self.tables.frameworks.retain(|_| false);
        self.tables.frameworks.insert(id.clone(), FrameworkRecord::default());
        self.subscription = Default::default();
    }

    pub(super) fn strays(&self, name: &JobId) -> Vec<Stray> {
        let unknown = self.recovery.survivors(name).filter(|(_, task)| {
            !self.tables.task_keys().contains_key(&task.id) && !self.was_given_up(name, &task.id)
        });
        unknown.map(|(agent_id, task)| Stray { agent_id: agent_id.clone(), task: task.clone() }).collect()
    }

    fn was_given_up(&self, name: &JobId, id: &TaskId) -> bool {
        self.tables.abandoned.contains_key(id) || self.tables.ended.of(name).any(|(_, task)| task.id == *id)
    }

    /// Reports whether a task without an active record may be killed. After a recovery, the lack of a record proves nothing.
    pub(in crate::core) fn may_kill_unknown(&self, id: &TaskId) -> bool {
        let is_given_up = || {
            self.tables.abandoned.contains_key(id)
                || self.catalog.with_task(id.as_str()).any(|name| self.was_given_up(name, id))
                || self.is_task_of_thawed_job(id)
        };
        self.recovery.last.is_none() || (self.recovery_hold().is_none() && is_given_up())
    }

    /// Retains the end of a stray, in case a job adopts it before the next inventory arrives.
    pub(in crate::core) fn note_end_of_stray(&mut self, status: &TaskStatus) {
        let agent = status.agent_id.as_ref().and_then(|id| self.recovery.agents.get_mut(id));
        if let Some(end) = agent.and_then(|agent| agent.listed.get_mut(&status.task_id)) {
            *end = Some(status.clone());
        }
    }

    /// Leaves a task that the master does not know to the confirmation: it may have succeeded long ago. Returns whether
    /// the update is such a one.
    pub(in crate::core) fn defer_loss(&mut self, key: &TaskKey, status: &TaskStatus) -> bool {
        let is_deferred = matches!(status.state, TaskState::Gone | TaskState::Unknown)
            && status.reason == Some(Reason::Reconciliation)
            && self.recovery_hold().is_some()
            && self.waits_for_recovery(&key.job);
        if is_deferred {
            let task = self.tables.tasks.edit_in_memory(key);
            task.state = TaskState::Unknown;
            task.confirmed = true;
            task.ready_since = None;
            self.touch_task(key);
        }
        is_deferred
    }
}
