//! The tasks from before a recovery, which the built-in scheduler reads with the changes of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use libactor::Time;
use protocol::messages::AgentEvent;
use protocol::recovery::{AgentInventory, Ledger, RecoveryUpdate, SurvivingTask, TaskOrigin};
use protocol::{AgentId, FrameworkId, Resources, Task};

use crate::core::Master;
use crate::core::agents::Agent;
use crate::core::turn::Turn;

/// Time after a restore in which jobs that are submitted again can use the results of their earlier tasks.
const LEDGER_RETENTION: Duration = Duration::from_secs(7 * 86_400);
/// Maximum number of pages of all ledgers together: about 500 MB if all are full.
const MAX_PAGES: usize = 750_000;

impl Master {
    fn needs_ledgers(&self, turn: &Turn<'_>) -> bool {
        let is_recent = |at: u64| turn.unix_time().0 < (Time::from_nanos(at) + LEDGER_RETENTION).as_nanos();
        self.is_on_hold() || self.recovery.last().is_some_and(|last| is_recent(last.restored_at.0))
    }

    /// Requests the ledger of an agent if that is needed, and releases it otherwise. Each ping repeats this.
    pub(in crate::core) fn request_ledger(&mut self, turn: &mut Turn<'_>, id: &AgentId) {
        if !self.needs_ledgers(turn) {
            self.discard_ledger(id);
        } else if !self.recovery.ledgers.contains_key(id) {
            self.send_to_agent(turn, id, AgentEvent::ReportLedger { epoch: self.recovery.epoch() });
        }
    }

    pub(in crate::core) fn discard_ledger(&mut self, id: &AgentId) {
        if self.recovery.ledgers.remove(id).is_some() {
            self.feed.note_agent(id);
        }
    }

    pub(in crate::core) fn ledger_reported(&mut self, turn: &Turn<'_>, id: &AgentId, mut ledger: Ledger) {
        if !self.needs_ledgers(turn) || self.recovery.ledgers.contains_key(id) {
            return;
        }
        if !ledger.is_valid() {
            tracing::warn!(agent_id = %id, "ignoring a ledger: it exceeds the limits");
            return self.counters.count("invalid_agent_calls");
        }
        let share = MAX_PAGES / self.registry.admitted.len().max(1);
        while ledger.pages.len() > share
            && let Some((_, page)) = ledger.pages.pop_first()
        {
            ledger.dropped_until = ledger.dropped_until.max(page.entries.iter().map(|entry| entry.at).max());
        }
        self.recovery.ledgers.insert(id.clone(), Arc::new(ledger));
        self.feed.note_agent(id);
    }

    /// Updates the inventory of an agent, if a changed task belongs into it.
    pub(in crate::core) fn update_inventory(&mut self, task: &Task) {
        let is_older = self.recovery.last().is_some()
            && self.frameworks.get(&task.framework_id).is_some_and(|framework| framework.info.is_built_in())
            && TaskOrigin::of(task).is_some_and(|origin| origin.work.epoch != self.recovery.epoch());
        if !is_older {
            return;
        }
        if task.state.is_terminal()
            && let Some(ledger) = self.recovery.ledgers.get_mut(&task.agent_id)
        {
            Arc::make_mut(ledger).record(task);
        }
        self.feed.note_agent(&task.agent_id);
    }

    /// Reports whether an agent has told all that it can. An agent of Mesos has no ledger.
    pub(super) fn has_reported(&self, agent: &Agent) -> bool {
        agent.pid.is_libprocess() || self.recovery.ledgers.contains_key(&agent.id)
    }

    /// Returns the agents that a hold waits for.
    pub(super) fn silent_agents(&self) -> impl Iterator<Item = &AgentId> {
        self.recovery.hold.into_iter().flat_map(|hold| {
            let admitted = self.registry.admitted.keys();
            let lost =
                self.agents.unreachable(&self.registry).filter(move |(_, since)| *since >= hold.restored_at);
            admitted
                .filter(|id| !self.agents.get(id).is_some_and(|agent| self.has_reported(agent)))
                .chain(lost.map(|(id, _)| id))
        })
    }

    /// Returns the findings on some agents, unless the scheduler's records must be complete.
    pub(in crate::core) fn recovery_update<'a>(
        &self,
        own: Option<&FrameworkId>,
        agents: impl Iterator<Item = &'a AgentId>,
    ) -> Option<RecoveryUpdate> {
        let last = self.recovery.last();
        if last.is_none()
            && !self.frameworks().values().any(|one| one.info.is_built_in() && Some(&one.id) != own)
        {
            return None;
        }
        let lost_ledgers = self.recovery.hold.map_or(0, |hold| {
            let gone = self.registry.gone.values().filter(|since| **since >= hold.restored_at);
            gone.count() + self.agents().values().filter(|agent| agent.pid.is_libprocess()).count()
        });
        let registered = agents.filter_map(|id| self.agents.get(id));
        Some(RecoveryUpdate {
            epoch: self.recovery.epoch(),
            last,
            missing_agents: self.silent_agents().count(),
            lost_ledgers,
            inventories: registered.map(|agent| (agent.id.clone(), self.inventory(agent, own))).collect(),
        })
    }

    fn inventory(&self, agent: &Agent, own: Option<&FrameworkId>) -> AgentInventory {
        let mut by_executor: BTreeMap<_, Vec<&Task>> = BTreeMap::new();
        for (framework_id, task_id) in &agent.tasks {
            let framework = self.frameworks.get(framework_id).filter(|one| one.info.is_built_in());
            if let Some(record) = framework.and_then(|framework| framework.tasks.get(task_id)) {
                let executor = (framework_id.clone(), record.task.executor_id.clone());
                by_executor.entry(executor).or_default().push(&record.task);
            }
        }
        let ledger = self.recovery.ledgers.get(&agent.id).cloned();
        let mut inventory = AgentInventory { ledger, ..AgentInventory::default() };
        for (executor, tasks) in by_executor {
            let Some((main, origin)) = tasks.iter().find_map(|task| Some((task, TaskOrigin::of(task)?)))
            else {
                if self.is_on_hold() {
                    inventory.unlabeled.insert(executor.1.as_str().into());
                }
                continue;
            };
            let is_recorded = origin.work.epoch == self.recovery.epoch() && Some(&main.framework_id) == own;
            if is_recorded || main.state.is_terminal() {
                continue;
            }
            let of_executor = agent.executors.get(&executor).map(|executor| &executor.info.resources);
            inventory.tasks.push(SurvivingTask {
                id: main.task_id.clone(),
                framework_id: main.framework_id.clone(),
                origin,
                gpus: main.supervision.gpus.clone().filter(|plan| plan.is_valid()),
                resources: tasks.iter().map(|task| &task.resources).chain(of_executor).sum::<Resources>(),
                since: main.statuses.first().and_then(|status| status.timestamp),
            });
        }
        inventory
    }
}
