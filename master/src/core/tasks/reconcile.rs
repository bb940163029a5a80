//! Reconciliation: frameworks ask for the state of their tasks. The answers have no UUID and are not
//! acknowledged.
//!
//! | task | answer to an explicit reconciliation |
//! |---|---|
//! | known | the newest forwarded state, or TASK_STAGING |
//! | on an unreachable agent, or claimed to be on one | TASK_UNREACHABLE |
//! | claimed to be on an agent that is recovering, returning or leaving | none: the framework asks again later |
//! | claimed to be on a registered agent that does not have it | TASK_GONE |
//! | claimed to be on an agent that an operator marked gone | TASK_GONE_BY_OPERATOR |
//! | without an agent, while any agent is recovering, returning or leaving | none |
//! | other | TASK_UNKNOWN |
//!
//! Frameworks that are not partition-aware receive TASK_LOST in place of the last four states.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use protocol::limits::MAX_TASKS_IN_CALL;
use protocol::messages::{Event, ReconcileTask};
use protocol::{AgentId, FrameworkId, FrameworkInfo, Reason, Source, TaskState, TaskStatus, UnixTime};

use super::{TaskRecord, visible_state};
use crate::core::Master;
use crate::core::turn::Turn;

impl Master {
    /// Reports the state of these tasks, or of all known ones if there are none (implicit reconciliation).
    pub(in crate::core) fn reconcile(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        tasks: Vec<ReconcileTask>,
    ) {
        self.counters.count("messages_reconcile_tasks");
        if tasks.len() > MAX_TASKS_IN_CALL {
            tracing::warn!(framework_id = %id, "ignoring a call with more than {MAX_TASKS_IN_CALL} tasks");
            return self.counters.count("dropped_messages");
        }
        if !tasks.is_empty() {
            return self.reconcile_tasks(turn, id, tasks);
        }
        let Some(framework) = self.frameworks.get_mut(id) else { return };
        let now = turn.unix_time();
        let active = framework.tasks.values().map(|record| latest_status(record, now));
        let unreachable = framework.unreachable.iter();
        let unreachable = unreachable.map(|(_, record)| unreachable_status(&framework.info, record, now));
        let statuses: Vec<_> = active.chain(unreachable).collect();
        for status in statuses {
            framework.send(turn, Event::Update(status));
        }
    }

    /// Reports the states of these tasks, except for those that are not certain yet.
    pub(super) fn reconcile_tasks(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        tasks: Vec<ReconcileTask>,
    ) {
        // The answer needs a visit of all agents, so the tasks of a call share it.
        let any_transition = OnceCell::new();
        // A status can be a thousand times larger than the question, so a call gets it only once.
        let mut answered = BTreeSet::new();
        for task in tasks {
            let Some(framework) = self.frameworks.get(id) else { return };
            if framework.tasks.contains_key(&task.task_id) && !answered.insert(task.task_id.clone()) {
                continue;
            }
            let status = self.current_status(turn.unix_time(), id, task, &any_transition);
            if let (Some(status), Some(framework)) = (status, self.frameworks.get_mut(id)) {
                framework.send(turn, Event::Update(status));
            }
        }
    }

    fn current_status(
        &self,
        now: UnixTime,
        id: &FrameworkId,
        task: ReconcileTask,
        any_transition: &OnceCell<bool>,
    ) -> Option<TaskStatus> {
        let ReconcileTask { task_id, agent_id } = task;
        let framework = self.frameworks.get(id)?;
        if let Some(record) = framework.tasks.get(&task_id) {
            return Some(latest_status(record, now));
        }
        if let Some(record) = framework.unreachable.get(&task_id) {
            return Some(unreachable_status(&framework.info, record, now));
        }
        if self.is_in_transition(agent_id.as_ref(), any_transition) {
            return None;
        }
        let agent = agent_id.as_ref();
        let gone = agent.is_some_and(|id| self.registry.gone.contains_key(id));
        let since = agent.and_then(|id| self.agents.unreachable_since(&self.registry, id));
        let (state, message) = if gone {
            (TaskState::GoneByOperator, "Reconciliation: Task is gone")
        } else if since.is_some() {
            (TaskState::Unreachable, "Reconciliation: Task is unreachable")
        } else if agent.is_some_and(|id| self.agents.get(id).is_some()) {
            (TaskState::Gone, "Reconciliation: Task is unknown to the agent")
        } else {
            (TaskState::Unknown, "Reconciliation: Task is unknown")
        };
        let status = TaskStatus::new(task_id, visible_state(&framework.info, state), Source::Master)
            .because(Reason::Reconciliation, message);
        Some(TaskStatus { agent_id, timestamp: Some(now), unreachable_time: since, ..status })
    }

    /// Reports whether the tasks of an agent are not certain yet. Without an agent: whether those of any
    /// agent are not.
    fn is_in_transition(&self, agent_id: Option<&AgentId>, any_transition: &OnceCell<bool>) -> bool {
        match agent_id {
            Some(id) => {
                self.agents.is_recovered(&self.registry, id)
                    || self.agents.is_returning(id)
                    || self.agents.get(id).is_some_and(|agent| agent.leaving)
            }
            None => *any_transition.get_or_init(|| {
                self.agents.recovered_len(&self.registry) > 0
                    || self.agents.any_returning()
                    || self.agents.registered().values().any(|agent| agent.leaving)
            }),
        }
    }
}

fn latest_status(record: &TaskRecord, now: UnixTime) -> TaskStatus {
    let task = &record.task;
    let mut status = TaskStatus::new(task.task_id.clone(), record.reported_state(), Source::Master)
        .because(Reason::Reconciliation, "Reconciliation: Latest task state");
    status.agent_id = Some(task.agent_id.clone());
    status.executor_id = Some(task.executor_id.clone());
    status.timestamp = Some(now);
    if let Some(last) = task.statuses.iter().rev().find(|last| last.state == status.state) {
        status.healthy = last.healthy;
        status.labels = last.labels.clone();
        status.exit_status = last.exit_status;
        status.cause = last.cause;
        status.launch_fault = last.launch_fault;
        status.usage = last.usage.clone();
        status.images = last.images.clone();
        status.details = last.details.clone();
    }
    status
}

fn unreachable_status(framework: &FrameworkInfo, record: &TaskRecord, now: UnixTime) -> TaskStatus {
    let task = &record.task;
    let state = visible_state(framework, TaskState::Unreachable);
    let mut status = TaskStatus::new(task.task_id.clone(), state, Source::Master)
        .because(Reason::Reconciliation, "Reconciliation: Task is unreachable");
    status.agent_id = Some(task.agent_id.clone());
    status.executor_id = Some(task.executor_id.clone());
    status.timestamp = Some(now);
    status.unreachable_time = record.unreachable_since;
    status
}
