//! Accepted offers.
//!
//! All offers in a call must belong to one framework, agent and role, or none of its tasks is launched. Then
//! each task is validated against the resources that the tasks before it have left. An operation that is rejected
//! does not affect the others, and every task and operation gets a status. A disconnected agent has
//! no outstanding offers: accepting one that it had is answered like any offer that is no longer valid.

use std::time::Duration;

use protocol::limits::{MAX_FRAMEWORK_BYTES, MAX_TASKS_IN_CALL};
use protocol::messages::Event;
use protocol::planning::DirectOffer;
use protocol::validate::{Invalid, framework_size};
use protocol::{
    AgentId, Filters, FrameworkId, OfferId, Operation, OperationId, OperationKind, Reason, ResourceChange,
    Resources, Role, Source, TaskInfo, TaskState, TaskStatus,
};

use super::validate::{brief_reason, truncated};
use crate::core::Master;
use crate::core::limits::{MAX_COPIED_DESCRIPTION_BYTES, MAX_OPERATIONS_PER_AGENT};
use crate::core::operations::Offered;
use crate::core::tasks::visible_state;
use crate::core::turn::Turn;

/// The unused resources of the offers in a call.
pub(super) struct Pool {
    pub(super) agent_id: AgentId,
    pub(super) role: Role,
    /// What the offers contained.
    pub(super) offered: Resources,
    pub(super) resources: Resources,
}

impl Master {
    /// Launches tasks on the resources of offers. The filters apply to what is left.
    pub(in crate::core) fn accept(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        offer_ids: &[OfferId],
        operations: Vec<Operation>,
        filters: Filters,
    ) {
        self.counters.count("messages_launch_tasks");
        if let Err(reason) = self.check_description_copies(framework_id, &operations) {
            return self.drop_operations(turn, framework_id, offer_ids, operations, filters, &reason.0);
        }
        if offer_ids.iter().any(|id| DirectOffer::from_id(id).is_some()) {
            return self.accept_directly(turn, framework_id, offer_ids, operations, filters);
        }
        let changes = operations.iter().filter(|operation| operation.tasks().is_empty()).count();
        if changes > MAX_OPERATIONS_PER_AGENT {
            let reason =
                format!("A call can have at most {MAX_OPERATIONS_PER_AGENT} operations that launch no task");
            return self.drop_operations(turn, framework_id, offer_ids, operations, filters, &reason);
        }
        let is_atomic = self.frameworks.get(framework_id).is_some_and(|framework| framework.scheduling.gangs);
        match task_count(&operations) {
            1..=MAX_TASKS_IN_CALL if is_atomic => {
                self.accept_atomically(turn, framework_id, offer_ids, operations, filters)
            }
            _ => self.accept_on_agent(turn, framework_id, offer_ids, operations, filters),
        }
    }

    /// Limits the memory for the framework's description, which is sent with each task or task group.
    fn check_description_copies(&self, id: &FrameworkId, operations: &[Operation]) -> Result<(), Invalid> {
        let copies_for = |operation: &Operation| match operation {
            Operation::Launch { tasks } => tasks.len(),
            Operation::LaunchGroup { .. } => 1,
            Operation::Change { .. } | Operation::Rejected { .. } => 0,
        };
        let copies: usize = operations.iter().map(copies_for).sum();
        if copies <= MAX_COPIED_DESCRIPTION_BYTES / MAX_FRAMEWORK_BYTES {
            return Ok(());
        }
        let bytes =
            self.frameworks.get(id).map_or(0, |framework| framework_size(&framework.info_for_agents()));
        let limit = MAX_COPIED_DESCRIPTION_BYTES / bytes.max(1);
        if copies > limit {
            return Err(Invalid(format!(
                "A framework with a description of {bytes} bytes can launch at most {limit} tasks in a call: use \
                 several calls, or shorten its name, roles or labels"
            )));
        }
        Ok(())
    }

    /// Applies operations to offers of one agent.
    pub(super) fn accept_on_agent(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        offer_ids: &[OfferId],
        operations: Vec<Operation>,
        filters: Filters,
    ) {
        let pool = match task_count(&operations) {
            ..=MAX_TASKS_IN_CALL => self.pool(framework_id, offer_ids),
            tasks => {
                Err(Invalid(format!("A call can launch at most {MAX_TASKS_IN_CALL} tasks, not {tasks}")))
            }
        };
        if let Some(framework) = self.frameworks.get_mut(framework_id) {
            operations.iter().for_each(|operation| framework.counters.operation(operation));
            framework.counters.offers_accepted(if pool.is_ok() { offer_ids.len() } else { 0 });
        }
        match pool {
            Ok(mut pool) => {
                for offer_id in offer_ids {
                    self.remove_offer(turn, offer_id);
                }
                self.apply_operations(turn, framework_id, &mut pool, operations);
                self.return_unused(turn, framework_id, pool, filters);
            }
            Err(reason) => {
                self.drop_operations(turn, framework_id, offer_ids, operations, filters, &reason.0)
            }
        }
    }

    /// Applies each valid operation to the resources of a pool.
    pub(super) fn apply_operations(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        pool: &mut Pool,
        operations: Vec<Operation>,
    ) {
        for operation in operations {
            match operation {
                Operation::Launch { tasks } => self.launch(turn, framework_id, pool, tasks),
                Operation::LaunchGroup { executor, tasks } => {
                    self.launch_group(turn, framework_id, pool, executor, tasks);
                }
                Operation::Change { change, allocated_to, operation_id } => {
                    self.change_pool(turn, framework_id, pool, change, allocated_to, operation_id);
                }
                Operation::Rejected { kind, operation_id, reason } => {
                    self.reject_operation(turn, framework_id, kind, operation_id, reason);
                }
            }
        }
    }

    /// Applies a change to the resources of a pool, or reports why that is not possible.
    fn change_pool(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        pool: &mut Pool,
        change: ResourceChange,
        allocated_to: Option<Role>,
        operation_id: Option<OperationId>,
    ) {
        self.return_extra_copies(turn, framework_id, pool);
        let Pool { agent_id, role, resources, .. } = &*pool;
        let kind = change.kind();
        let id = operation_id.clone();
        let offered = Offered { framework_id, agent_id, role, resources };
        match self.change_offered(turn, &offered, change, allocated_to, operation_id) {
            Ok(resources) => pool.resources = resources,
            Err(reason) => self.reject_operation(turn, framework_id, kind, id, reason.0),
        }
    }

    /// Returns the unused resources to the allocator. The filters do not apply to new reservations and volumes, which the
    /// framework wants to use. A call that has used nothing counts as a decline.
    fn return_unused(&mut self, turn: &Turn<'_>, framework_id: &FrameworkId, pool: Pool, filters: Filters) {
        let Pool { agent_id, role, offered, resources } = pool;
        let is_used = !resources.contains(&offered);
        if is_used {
            self.pace.record_used_offer(framework_id);
        }
        // A framework that launches one task for each offer gets the rest again at once.
        let refuse = if is_used && filters.refuse.is_zero() {
            Duration::ZERO
        } else {
            self.pace.decline_duration(turn.now, filters)
        };
        let converted = resources.clone() - offered;
        let unused = resources - converted.clone();
        for (resources, refuse) in [(converted, None), (unused, Some(refuse))] {
            if !resources.is_empty() {
                self.allocator.recover(turn.now, framework_id, &role, &agent_id, &resources, refuse);
            }
        }
        self.pace.allocate_after_call(&mut self.timers, turn.now, framework_id);
    }

    fn drop_operation(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        kind: OperationKind,
        operation_id: Option<OperationId>,
        reason: &str,
    ) {
        let message = format!("Operation attempted with invalid offers: {reason}");
        // The call has one line in the log, however many operations it has.
        self.report_rejected_operation(turn, framework_id, kind, operation_id, &message);
    }

    /// Combines the resources of offers.
    ///
    /// # Errors
    /// The reason for the framework why they cannot be used together. Source of the sentences: Mesos.
    pub(super) fn pool(&self, framework_id: &FrameworkId, offer_ids: &[OfferId]) -> Result<Pool, Invalid> {
        let mut pool: Option<Pool> = None;
        for (index, offer_id) in offer_ids.iter().enumerate() {
            if offer_ids[..index].contains(offer_id) {
                return Err(Invalid(format!("Duplicate offer {offer_id} in offer list")));
            }
            let Some(offer) = self.offers.of_framework(offer_id, framework_id) else {
                return Err(Invalid(format!("Offer {} is no longer valid", truncated(offer_id.as_str()))));
            };
            match &mut pool {
                None => {
                    pool = Some(Pool {
                        agent_id: offer.agent_id.clone(),
                        role: offer.role.clone(),
                        offered: Resources::new(),
                        resources: offer.resources.clone(),
                    });
                }
                Some(pool) if pool.agent_id != offer.agent_id => {
                    return Err(Invalid(format!(
                        "Aggregated offers must belong to one single agent. Offer {offer_id} uses agent {} \
                         and agent {}",
                        offer.agent_id, pool.agent_id
                    )));
                }
                Some(pool) if pool.role != offer.role => {
                    return Err(Invalid(format!(
                        "Aggregated offers must be allocated to the same role. Offer {offer_id} uses role '{}' \
                         but another is using role '{}'",
                        offer.role, pool.role
                    )));
                }
                Some(pool) => pool.resources += &offer.resources,
            }
        }
        let pool = pool.ok_or_else(|| "No offers specified".to_owned())?;
        Ok(Pool { offered: pool.resources.clone(), ..pool })
    }

    /// Rejects everything in a call whose offers cannot be used. Those that are outstanding are returned.
    pub(super) fn drop_operations(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        offer_ids: &[OfferId],
        operations: Vec<Operation>,
        filters: Filters,
        reason: &str,
    ) {
        tracing::info!(%framework_id, reason, "cannot accept offers");
        for offer_id in offer_ids {
            if self.offers.of_framework(offer_id, framework_id).is_some() {
                self.return_offer(turn, offer_id, Some(filters));
            }
        }
        let message = format!("Task launched with invalid offers: {reason}");
        for operation in operations {
            let tasks = match operation {
                Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. } => tasks,
                Operation::Change { change, operation_id, .. } => {
                    self.drop_operation(turn, framework_id, change.kind(), operation_id, reason);
                    continue;
                }
                Operation::Rejected { kind, operation_id, .. } => {
                    self.drop_operation(turn, framework_id, kind, operation_id, reason);
                    continue;
                }
            };
            for task in tasks {
                let state = TaskState::Dropped;
                let reason = Reason::InvalidOffers;
                self.reject_task(turn, framework_id, task, state, reason, &message);
            }
        }
    }

    /// Reports a task that is not launched. The master does not store it.
    pub(super) fn reject_task(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        task: TaskInfo,
        state: TaskState,
        reason: Reason,
        message: &str,
    ) {
        let Some(framework) = self.frameworks.get_mut(framework_id) else { return };
        let state = visible_state(&framework.info, state);
        let mut status =
            TaskStatus::new(task.task_id, state, Source::Master).because(reason, brief_reason(message));
        self.counters.terminated(status.state, Source::Master, status.reason);
        framework.counters.terminated(status.state);
        status.agent_id = Some(task.agent_id);
        status.timestamp = Some(turn.unix_time());
        framework.send_unfiltered(turn, Event::Update(status));
    }
}

pub(super) fn task_count(operations: &[Operation]) -> usize {
    operations.iter().map(|operation| operation.tasks().len()).sum()
}
