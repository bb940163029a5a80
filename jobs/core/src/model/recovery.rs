//! The ledgers of the agents, and the master's findings after a restore.

use std::collections::{BTreeMap, BTreeSet};

use protocol::recovery::{
    AgentInventory, Epoch, Ledger, RecoveryHold, RecoveryUpdate, SurvivingTask, TaskOrigin,
};
use protocol::{AgentId, FrameworkId, Task, TaskId, TaskInfo, TaskState, TaskStatus};

use super::{ModelCluster, RunningTask};
use crate::launch::SIDECAR_SEPARATOR;

#[derive(Debug, Default)]
pub(crate) struct Witnesses {
    pub(crate) hold: Option<RecoveryHold>,
    pub(crate) ledgers: BTreeMap<AgentId, Ledger>,
    pub(crate) missing_agents: usize,
    /// The slow tasks that have got a final kill.
    pub(crate) cancelled: BTreeSet<TaskId>,
}

impl Witnesses {
    pub(super) fn record(&mut self, framework_id: &FrameworkId, info: &TaskInfo, status: &TaskStatus) {
        let minute_before =
            status.timestamp.map(|end| protocol::UnixTime(end.0.saturating_sub(60_000_000_000)));
        let running = TaskStatus { state: TaskState::Running, timestamp: minute_before, ..status.clone() };
        let task = Task {
            statuses: vec![running, status.clone()],
            ..Task::new(framework_id.clone(), info, status.state)
        };
        self.ledgers.entry(info.agent_id.clone()).or_default().record(&task);
    }
}

fn survivor(task: &RunningTask, witnesses: &Witnesses) -> Option<SurvivingTask> {
    Some(SurvivingTask {
        id: task.info.task_id.clone(),
        framework_id: task.framework_id.clone(),
        gpus: task.info.supervision.gpus.clone(),
        origin: TaskOrigin::of(&Task::new(task.framework_id.clone(), &task.info, TaskState::Running))?,
        resources: task.info.resources.clone(),
        since: None,
        is_cancelled: witnesses.cancelled.contains(&task.info.task_id),
    })
}

impl ModelCluster {
    pub(super) fn recovery_update(&self) -> Option<RecoveryUpdate> {
        let epoch = Epoch(self.witnesses.hold?.restored_at.0);
        let inventory = |id: &AgentId| {
            let mut ledger = self.witnesses.ledgers.get(id).cloned().unwrap_or_default();
            ledger.pages.retain(|_, page| page.work.epoch != epoch);
            let tasks = self
                .running
                .values()
                .filter(|task| task.info.agent_id == *id)
                .filter_map(|task| survivor(task, &self.witnesses));
            let tasks = tasks.filter(|task| task.origin.work.epoch != epoch).collect();
            let on_agent = self.running.values().filter(|task| task.info.agent_id == *id);
            let mut unlabeled = BTreeSet::new();
            for task in on_agent {
                if let Some((own, _)) = task.info.task_id.as_str().split_once(SIDECAR_SEPARATOR) {
                    unlabeled.insert(task.info.task_id.clone());
                    unlabeled.extend(Some(TaskId::from(own)).filter(|own| !self.running.contains_key(own)));
                }
            }
            AgentInventory { tasks, ledger: Some(ledger.into()), unlabeled }
        };
        Some(RecoveryUpdate {
            epoch,
            last: self.witnesses.hold,
            missing_agents: self.witnesses.missing_agents,
            lost_ledgers: 0,
            inventories: self.agents.keys().map(|id| (id.clone(), inventory(id))).collect(),
        })
    }
}
