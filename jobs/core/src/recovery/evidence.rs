//! The reports of the agents. The master repeats them for each new scheduler, so none is stored.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::cluster::AgentCapacity;
use api::job_file::{JobId, JobSpec};
use libactor::Time;
use protocol::recovery::{
    AgentInventory, Epoch, HoldCause, LedgerEntry, RecoveryHold, RecoveryUpdate, SurvivingTask, Work,
};
use protocol::task::StatusCause;
use protocol::{AgentId, TaskId, TaskStatus, UnixTime};

use super::RecoveryView;
use crate::launch::{sidecar_id, strip_job};
use crate::store::{Attempt, ConfirmedRecovery, TaskKey, ThawedJob};

/// Highest job number that an agent can report. A false report must leave room to continue counting.
const MAX_REPORTED_NUMBER: u64 = 1 << 40;

/// Time within which the last orders of a lost scheduler take effect, by the clocks of the agents.
const KILL_DELIVERY: Duration = Duration::from_secs(10);

/// The master's findings.
#[derive(Debug, Default)]
pub(crate) struct RecoveryMemory {
    pub(super) epoch: Epoch,
    /// The last recovery, confirmed or not.
    pub(super) last: Option<RecoveryHold>,
    /// Within a confirmation: the schedules that have had runs since the restored state.
    pub(super) unsettled: BTreeSet<JobId>,
    /// The adoptions since the last submission, by job.
    pub(super) adoptions: BTreeMap<JobId, Vec<String>>,
    pub(super) missing_agents: usize,
    pub(super) lost_ledgers: usize,
    /// The latest end that any ledger has dropped.
    pub(super) dropped_until: Option<UnixTime>,
    /// The highest job number that any agent has reported.
    last_number: u64,
    /// The kills of recorded tasks that wait for the confirmation.
    deferred_kills: BTreeMap<TaskId, TaskStatus>,
    pub(super) agents: BTreeMap<AgentId, AgentEvidence>,
    by_job: BTreeMap<JobId, BTreeMap<AgentId, Mentions>>,
}

#[derive(Debug)]
pub(crate) struct AgentEvidence {
    /// The agent as the master has described it, which is without the strays.
    pub(super) capacity: AgentCapacity,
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
pub(crate) struct Stray {
    pub(crate) agent_id: AgentId,
    pub(crate) task: SurvivingTask,
}

/// A task in a ledger.
#[derive(Clone, Copy)]
pub(crate) struct ReportedEnd<'a> {
    pub(crate) agent_id: &'a AgentId,
    pub(crate) work: &'a Work,
    pub(crate) entry: &'a LedgerEntry,
}

impl ReportedEnd<'_> {
    /// Returns the last part of the task's ID.
    pub(crate) fn suffix(&self) -> String {
        format!("{}-{}", self.work.tag, self.entry.serial)
    }
}

/// Returns the last part of a task's ID, which is unique within its job.
pub(crate) fn suffix_of(task: &Attempt) -> &str {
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
    pub(crate) fn remove_agent(&mut self, id: &AgentId) -> Option<AgentEvidence> {
        let old = self.agents.remove(id)?;
        for name in mentions(&old.inventory).into_keys() {
            let agents = self.by_job.get_mut(name);
            if agents.is_some_and(|agents| agents.remove(id).is_some() && agents.is_empty()) {
                self.by_job.remove(name);
            }
        }
        Some(old)
    }

    /// Records the report of an agent. Returns whether its inventory has changed.
    pub(crate) fn insert(
        &mut self,
        id: &AgentId,
        capacity: AgentCapacity,
        inventory: AgentInventory,
    ) -> bool {
        if let Some(same) = self.agents.get_mut(id).filter(|old| old.inventory == inventory) {
            same.capacity = capacity;
            return false;
        }
        let mut old = self.remove_agent(id).map(|old| old.listed).unwrap_or_default();
        let listed =
            inventory.tasks.iter().map(|task| (task.id.clone(), old.remove(&task.id).flatten())).collect();
        for (name, places) in mentions(&inventory) {
            self.by_job.entry(name.into()).or_default().insert(id.clone(), places);
        }
        let pages = inventory.ledger.iter().flat_map(|ledger| ledger.pages.values());
        let works = pages.map(|page| &page.work).chain(inventory.tasks.iter().map(|task| &task.origin.work));
        let numbers = works.map(|work| work.last_number).filter(|number| *number <= MAX_REPORTED_NUMBER);
        self.last_number = numbers.fold(self.last_number, u64::max);
        self.dropped_until =
            self.dropped_until.max(inventory.ledger.as_ref().and_then(|ledger| ledger.dropped_until));
        self.agents.insert(id.clone(), AgentEvidence { capacity, inventory, listed });
        true
    }

    /// Returns the jobs and runs that any agent names.
    pub(crate) fn jobs(&self) -> impl Iterator<Item = &JobId> {
        self.by_job.keys()
    }

    pub(crate) fn runs_of(&self, name: &JobId) -> Vec<JobId> {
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
    pub(crate) fn ends(&self, name: &JobId) -> Vec<ReportedEnd<'_>> {
        let mut ends = BTreeMap::new();
        for (id, places) in self.by_job.get(name).into_iter().flatten() {
            let Some(ledger) = &self.agents[id].inventory.ledger else { continue };
            for page in places.pages.iter().map(|number| &ledger.pages[number]) {
                let work = &page.work;
                for entry in &page.entries {
                    ends.insert(
                        (work.submitted_at, work.epoch, entry.serial),
                        ReportedEnd { agent_id: id, work, entry },
                    );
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
    fn is_missing(&self, name: &JobId, task: &Attempt) -> bool {
        // The sidecars that outlast the job's own container have no label.
        let has_ended = || self.ends(name).iter().any(|end| end.suffix() == suffix_of(task));
        self.agents.get(&task.agent_id).is_some_and(|agent| {
            agent.inventory.ledger.is_some()
                && !agent.listed.contains_key(&task.id)
                && (!agent.inventory.unlabeled.contains(&task.id) || has_ended())
        })
    }

    /// Returns the names of the sidecars of a task that are a part of its work, and still run.
    pub(crate) fn working_sidecars(&self, task: &Attempt, spec: &JobSpec) -> BTreeSet<String> {
        let Some(agent) = self.agents.get(&task.agent_id) else { return BTreeSet::new() };
        let names =
            spec.task.sidecars.iter().filter(|sidecar| sidecar.main).map(|sidecar| sidecar.name.clone());
        names.filter(|name| agent.inventory.unlabeled.contains(&sidecar_id(&task.id, name))).collect()
    }

    /// Reports whether the ledger of a task's agent would have the task if its launch had arrived.
    pub(super) fn would_have_trace(&self, task: &Attempt) -> bool {
        let ledger = self.agents.get(&task.agent_id).and_then(|agent| agent.inventory.ledger.as_ref());
        // The time of a dropped entry is that of the agent's clock, and proves nothing about this launch.
        task.started_at.is_none() && ledger.is_some_and(|ledger| ledger.dropped_until.is_none())
    }

    /// Retains the end of a stray, in case a job adopts it before the next inventory arrives.
    pub(crate) fn note_end_of_stray(&mut self, status: &TaskStatus) {
        let Some(agent) = status.agent_id.as_ref().and_then(|id| self.agents.get_mut(id)) else { return };
        // No new inventory follows the end of a sidecar, and an adopted task would wait for it.
        agent.inventory.unlabeled.remove(&status.task_id);
        if let Some(end) = agent.listed.get_mut(&status.task_id) {
            *end = Some(status.clone());
        }
    }

    /// Retains a kill, in case the confirmation precedes the inventory that lists it.
    pub(crate) fn defer_kill(&mut self, status: &TaskStatus) {
        self.deferred_kills.insert(status.task_id.clone(), status.clone());
    }

    pub(crate) fn take_deferred_kills(&mut self) -> Vec<TaskStatus> {
        std::mem::take(&mut self.deferred_kills).into_values().collect()
    }

    pub(crate) fn last_number(&self) -> u64 {
        self.last_number
    }

    pub(crate) fn has_reported(&self, id: &AgentId) -> bool {
        self.agents.contains_key(id)
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the last recovery, confirmed or not.
    pub(crate) fn last_recovery(&self) -> Option<RecoveryHold> {
        self.last
    }

    /// Returns the record for a confirmation of the hold with the present reports.
    pub(crate) fn confirmed(&self, hold: RecoveryHold) -> ConfirmedRecovery {
        let RecoveryHold { cause, restored_at, state_at } = hold;
        ConfirmedRecovery { cause, restored_at, state_at, lacked_agents: self.missing_agents > 0 }
    }

    pub(crate) fn reporting_agents(&self) -> impl Iterator<Item = &AgentId> {
        self.agents.keys()
    }

    /// Records the master's findings other than the inventories. Returns whether a new epoch has begun.
    pub(crate) fn follow(&mut self, found: &RecoveryUpdate) -> bool {
        self.last = found.last;
        self.missing_agents = found.missing_agents;
        self.lost_ledgers = found.lost_ledgers;
        std::mem::replace(&mut self.epoch, found.epoch) != found.epoch
    }

    pub(crate) fn is_unsettled(&self, name: &JobId) -> bool {
        self.unsettled.contains(name)
    }

    /// Replaces the schedules that a confirmation settles last, and returns the previous ones.
    pub(crate) fn replace_unsettled(&mut self, names: BTreeSet<JobId>) -> BTreeSet<JobId> {
        std::mem::replace(&mut self.unsettled, names)
    }

    pub(crate) fn note_adoption(&mut self, name: &JobId, event: String) {
        let job = name.parent().unwrap_or_else(|| name.clone());
        self.adoptions.entry(job).or_default().push(event);
    }

    pub(crate) fn clear_adoptions(&mut self) {
        self.adoptions.clear();
    }

    /// Returns the terminal update of a stray that has overtaken the next inventory.
    pub(crate) fn overtaking_end(&self, stray: &Stray) -> Option<TaskStatus> {
        self.agents[&stray.agent_id].listed[&stray.task.id].clone()
    }
}

impl RecoveryView<'_> {
    /// Reports whether a task from before the recovery no longer runs. No inventory lists the later ones.
    pub(super) fn has_vanished(&self, name: &JobId, task: &Attempt) -> bool {
        self.memory.is_missing(name, task) && !self.is_launch_of_new_masters(name, task)
    }

    /// Only masters without a state launch tasks during a hold, and they have chosen the tags of all their jobs.
    fn is_launch_of_new_masters(&self, name: &JobId, task: &Attempt) -> bool {
        self.memory.last.is_some_and(|hold| hold.cause == HoldCause::NoState)
            && suffix_of(task).rsplit_once('-').is_some_and(|(tag, _)| tag == self.tables.jobs[name].tag)
    }

    /// Reports whether an update may end the grace period of a batch task that the lost scheduler has killed.
    pub(crate) fn is_lost_kill(&self, key: &TaskKey, status: &TaskStatus) -> bool {
        let Some(hold) = self.memory.last else { return false };
        let task = &self.tables.tasks[key];
        let spec = &self.tables.version(&key.job, task.version).spec;
        let restored_at = Time::from_nanos(hold.restored_at.0);
        let ended_at = status.timestamp.map_or(self.now, |at| Time::from_nanos(at.0));
        let is_timely = task.launched_at <= restored_at + KILL_DELIVERY
            && ended_at <= restored_at + spec.kill_grace() + KILL_DELIVERY;
        status.is_ordered_kill()
            && !task.is_stopping()
            && !task.has_failed_sidecar()
            && spec.batch().is_some()
            && (is_timely || status.cause == Some(StatusCause::Interruption))
    }

    pub(crate) fn thawed_jobs(&self) -> impl Iterator<Item = &ThawedJob> {
        let all = self.tables.frameworks.values().flat_map(|framework| &framework.thawed);
        all.filter(|job| job.epoch == self.memory.epoch)
    }

    fn is_task_of_thawed_job(&self, id: &TaskId) -> bool {
        self.thawed_jobs().any(|job| {
            strip_job(id, &job.prefix).is_some_and(|rest| rest.contains(&format!(".{}-", job.tag)))
        })
    }

    /// Returns an agent with its strays as the tasks of others. The master has counted those of other frameworks.
    pub(crate) fn capacity_with_strays(&self, id: &AgentId) -> AgentCapacity {
        let agent = &self.memory.agents[id];
        let mut capacity = agent.capacity.clone();
        for task in &agent.inventory.tasks {
            if Some(&task.framework_id) == self.framework && !self.tables.task_keys().contains_key(&task.id) {
                capacity.used_by_others += &task.resources;
            }
        }
        capacity
    }

    pub(crate) fn strays(&self, name: &JobId) -> Vec<Stray> {
        let unknown = self.memory.survivors(name).filter(|(_, task)| {
            !self.tables.task_keys().contains_key(&task.id) && !self.was_given_up(name, &task.id)
        });
        unknown.map(|(agent_id, task)| Stray { agent_id: agent_id.clone(), task: task.clone() }).collect()
    }

    fn was_given_up(&self, name: &JobId, id: &TaskId) -> bool {
        self.tables.abandoned.contains_key(id) || self.tables.ended.of(name).any(|(_, task)| task.id == *id)
    }

    /// Reports whether a task without an active record may be killed. After a recovery, the lack of a record proves nothing.
    /// `jobs` may have launched the task.
    pub(crate) fn may_kill_unknown<'a>(
        &self,
        id: &TaskId,
        mut jobs: impl Iterator<Item = &'a JobId>,
    ) -> bool {
        let mut is_given_up = || {
            self.tables.abandoned.contains_key(id)
                || jobs.any(|name| self.was_given_up(name, id))
                || self.is_task_of_thawed_job(id)
        };
        self.memory.last.is_none() || (self.hold().is_none() && is_given_up())
    }
}
