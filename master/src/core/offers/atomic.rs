//! ACCEPT of a gang: the offers may be of several agents, and either all tasks are launched or none.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use protocol::validate::Invalid;
use protocol::{
    AgentId, ExecutorInfo, Filters, FrameworkId, OfferId, Operation, Reason, Resources, Role, TaskState,
};

use super::accept::Pool;
use super::validate::{LaunchContext, truncated};
use crate::core::Master;
use crate::core::agents::Agent;
use crate::core::turn::Turn;

/// The part of a call for one agent.
#[derive(Debug, Default)]
struct AgentLaunches {
    offer_ids: Vec<OfferId>,
    /// Each has one task, or one task group.
    operations: Vec<Operation>,
}

/// The state of an agent after the operations of a call that were checked so far.
pub(super) struct DryRun<'a> {
    pub(super) agent: Cow<'a, Agent>,
    role: &'a Role,
    pub(super) available: Resources,
}

impl<'a> DryRun<'a> {
    pub(super) fn new(agent: &'a Agent, role: &'a Role, available: Resources) -> Self {
        Self { agent: Cow::Borrowed(agent), role, available }
    }
}

impl Master {
    /// Launches all tasks of a call if each of them is valid. Otherwise all are rejected, and the offers are declined.
    pub(super) fn accept_atomically(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        offer_ids: &[OfferId],
        operations: Vec<Operation>,
        filters: Filters,
    ) {
        let (mut parts, pools) = match self.pools_by_agent(id, offer_ids, &operations) {
            Ok(valid) => valid,
            Err(reason) => return self.drop_operations(turn, id, offer_ids, operations, filters, &reason.0),
        };
        let valid = self.check_task_ids(id, &operations).map_err(|invalid| (Reason::TaskInvalid, invalid.0));
        for operation in operations.into_iter().flat_map(split) {
            let Some(first) = operation.tasks().first() else { continue };
            parts.entry(first.agent_id.clone()).or_default().operations.push(operation);
        }
        let check =
            |(part, pool): (&AgentLaunches, &Pool)| self.check_launches(turn, id, pool, &part.operations);
        let valid = valid.and_then(|()| parts.values().zip(&pools).try_for_each(check));
        for AgentLaunches { offer_ids, mut operations } in parts.into_values() {
            if let Err((reason, message)) = &valid {
                let message = format!("No task of the gang is launched: {}", truncated(message));
                for task in std::mem::take(&mut operations).iter().flat_map(Operation::tasks) {
                    self.reject_task(turn, id, task.clone(), TaskState::Error, *reason, &message);
                }
            }
            self.accept_on_agent(turn, id, &offer_ids, operations, filters);
        }
    }

    /// Groups the offers of a call by agent, and returns their resources in the same order.
    fn pools_by_agent(
        &self,
        id: &FrameworkId,
        offer_ids: &[OfferId],
        operations: &[Operation],
    ) -> Result<(BTreeMap<AgentId, AgentLaunches>, Vec<Pool>), Invalid> {
        let mut parts: BTreeMap<AgentId, AgentLaunches> = BTreeMap::new();
        for offer_id in offer_ids {
            let agent_id = self.pool(id, std::slice::from_ref(offer_id))?.agent_id;
            parts.entry(agent_id).or_default().offer_ids.push(offer_id.clone());
        }
        if !operations
            .iter()
            .all(|one| matches!(one, Operation::Launch { .. } | Operation::LaunchGroup { .. }))
        {
            return Err(Invalid("A call that launches a gang cannot contain other operations".to_owned()));
        }
        if let Some(task) =
            operations.iter().flat_map(Operation::tasks).find(|task| !parts.contains_key(&task.agent_id))
        {
            return Err(Invalid(format!(
                "The call has no offer of agent {}",
                truncated(task.agent_id.as_str())
            )));
        }
        let pools = parts.values().map(|part| self.pool(id, &part.offer_ids)).collect::<Result<_, _>>()?;
        Ok((parts, pools))
    }

    /// Checks that the tasks of a call have different IDs, and that the framework may have all of them.
    pub(super) fn check_task_ids(&self, id: &FrameworkId, operations: &[Operation]) -> Result<(), Invalid> {
        let mut ids = BTreeSet::new();
        if let Some(task) =
            operations.iter().flat_map(Operation::tasks).find(|task| !ids.insert(&task.task_id))
        {
            return Err(Invalid(format!("Task has duplicate ID: {}", task.task_id)));
        }
        let Some(framework) = self.frameworks.get(id) else { return Ok(()) };
        framework
            .check_room(operations.iter().flat_map(Operation::tasks), self.config.bounds.tasks_per_framework)
    }

    /// Checks the launches on one agent as if they were executed in order.
    fn check_launches(
        &self,
        turn: &Turn<'_>,
        id: &FrameworkId,
        pool: &Pool,
        operations: &[Operation],
    ) -> Result<(), (Reason, String)> {
        let mut run = DryRun::new(&self.agents()[&pool.agent_id], &pool.role, pool.resources.clone());
        for operation in operations {
            let named =
                |(reason, message)| (reason, format!("task '{}': {message}", operation.tasks()[0].task_id));
            self.check_launch(turn, id, &mut run, operation).map_err(named)?;
        }
        Ok(())
    }

    /// Checks the launch of one task or task group, and adds it to a dry run.
    pub(super) fn check_launch(
        &self,
        turn: &Turn<'_>,
        id: &FrameworkId,
        run: &mut DryRun<'_>,
        operation: &Operation,
    ) -> Result<(), (Reason, String)> {
        let Some(first) = operation.tasks().first() else { return Ok(()) };
        let context = LaunchContext {
            framework: &self.frameworks()[id],
            agent: &run.agent,
            role: run.role,
            available: &run.available,
            max_tasks: self.config.bounds.tasks_per_framework,
        };
        let (used, new_executor): (Resources, Option<&ExecutorInfo>) = match operation {
            Operation::LaunchGroup { executor, tasks } => {
                let used = self.check_group(turn, context, executor, tasks)?;
                (used.tasks.iter().chain(&used.executor).sum(), used.executor.and(Some(executor)))
            }
            _ => {
                let used = self.check_task(turn, context, first)?;
                (used.executor.iter().chain([&used.task]).sum(), used.executor.and(first.executor.as_ref()))
            }
        };
        run.available = run.available.available_besides(&used);
        if let Some(executor) = new_executor {
            run.agent.to_mut().add_executor(id, executor.clone(), run.role.clone());
        }
        Ok(())
    }
}

/// Splits a launch of independent tasks, which may be for several agents.
pub(super) fn split(operation: Operation) -> Vec<Operation> {
    match operation {
        Operation::Launch { tasks } => {
            tasks.into_iter().map(|task| Operation::Launch { tasks: vec![task] }).collect()
        }
        other => vec![other],
    }
}
