//! ACCEPT of a planning framework that names agents in place of offers. Either all operations are applied or none.

use std::collections::{BTreeMap, BTreeSet};

use allocator::{Grant, SpecialResources, Withheld};
use protocol::limits::MAX_TASKS_IN_CALL;
use protocol::messages::AgentOperation;
use protocol::planning::{DirectOffer, LENT_RESOURCES, LaunchConflict};
use protocol::validate::Invalid;
use protocol::{
    AgentId, Filters, FrameworkId, FrameworkInfo, OfferId, Operation, Reason, Resource, Resources, Role,
    TaskId, TaskState, Uuid,
};

use super::Taker;
use super::accept::{Pool, task_count};
use super::atomic::{DryRun, split};
use super::validate::{brief_reason, truncated};
use crate::core::Master;
use crate::core::agents::Agent;
use crate::core::operations::Offered;
use crate::core::turn::Turn;

/// The operations of a call for one agent.
#[derive(Debug)]
struct AgentPart {
    /// The resources that the operations need.
    grant: Grant,
    /// Each launch has one task, or one task group.
    operations: Vec<Operation>,
}

/// The source of the resources for a call.
struct Destinations {
    role: Role,
    /// As in each [`DirectOffer`] of the call.
    is_loan: bool,
    /// The agent of each operation.
    agent_ids: Vec<AgentId>,
}

/// The reason why operations are not applied.
#[derive(Clone, Debug)]
enum Refusal {
    Invalid(Reason, String),
    Conflict(LaunchConflict, String),
}

impl From<Invalid> for Refusal {
    fn from(invalid: Invalid) -> Self {
        Self::Invalid(Reason::TaskInvalid, invalid.0)
    }
}

/// The refusals in a call.
#[derive(Debug, Default)]
struct Refusals {
    /// The message of the first one.
    message: Option<String>,
    tasks: BTreeMap<TaskId, Refusal>,
}

impl Refusals {
    fn add<'a>(&mut self, operations: impl IntoIterator<Item = &'a Operation>, refusal: &Refusal) {
        let (Refusal::Invalid(_, message) | Refusal::Conflict(_, message)) = refusal;
        self.message.get_or_insert_with(|| truncated(message).to_owned());
        let message = brief_reason(message).to_owned();
        let refusal = match refusal {
            Refusal::Invalid(reason, _) => Refusal::Invalid(*reason, message),
            Refusal::Conflict(conflict, _) => Refusal::Conflict(*conflict, message),
        };
        for task in operations.into_iter().flat_map(Operation::tasks) {
            self.tasks.entry(task.task_id.clone()).or_insert_with(|| refusal.clone());
        }
    }
}

impl Master {
    /// Applies all operations of a call to the agents that it names, or reports why none is applied.
    pub(super) fn accept_directly(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        offer_ids: &[OfferId],
        operations: Vec<Operation>,
        filters: Filters,
    ) {
        let Some(framework) = self.frameworks.get_mut(id) else { return };
        for operation in &operations {
            framework.counters.operation(operation);
        }
        let operations: Vec<Operation> = operations.into_iter().flat_map(split).collect();
        let Destinations { role, is_loan, agent_ids } =
            match destinations(&framework.info, offer_ids, &operations) {
                Ok(valid) => valid,
                Err(reason) => {
                    return self.drop_operations(turn, id, offer_ids, operations, filters, &reason.0);
                }
            };
        let mut refusals = Refusals::default();
        if let Err(refusal) = self.check_direct_call(turn, id, &role, &operations) {
            refusals.add(&operations, &refusal);
            return self.refuse(turn, id, operations, &refusals);
        }
        let mut by_agent: BTreeMap<AgentId, Vec<Operation>> = BTreeMap::new();
        for (agent_id, operation) in agent_ids.into_iter().zip(operations) {
            by_agent.entry(agent_id).or_default().push(operation);
        }
        let mut parts = Vec::new();
        let mut reservations = 0;
        for (agent_id, operations) in by_agent {
            self.fill_holds_of_others(turn, id, &agent_id);
            let needed = self.agents.get(&agent_id).map(|agent| needed_resources(id, agent, &operations));
            let grant = Grant {
                framework_id: id.clone(),
                role: role.clone(),
                agent_id,
                resources: needed.unwrap_or_default(),
            };
            let part = AgentPart { grant, operations };
            match self.check_part(turn, &part, &mut refusals) {
                Ok(added) => reservations += added,
                Err(refusal) => refusals.add(&part.operations, &refusal),
            }
            parts.push(part);
        }
        if refusals.message.is_none()
            && let Err(refusal) = self.obtain_parts(turn, &parts, reservations, is_loan)
        {
            refusals.add(parts.iter().flat_map(|part| &part.operations), &refusal);
        }
        for part in parts {
            if refusals.message.is_some() {
                self.refuse(turn, id, part.operations, &refusals);
            } else {
                self.apply_part(turn, part);
            }
        }
    }

    /// Checks the conditions that do not depend on an agent.
    fn check_direct_call(
        &self,
        turn: &Turn<'_>,
        id: &FrameworkId,
        role: &Role,
        operations: &[Operation],
    ) -> Result<(), Refusal> {
        self.check_task_ids(id, operations)?;
        let message = if !self.frameworks()[id].info.roles.contains(role) {
            format!("The framework is not subscribed to the role '{}'", truncated(role.as_str()))
        } else if let Some((agents, _)) = self.pace.missing_agents(&self.agents, &self.registry, turn.now) {
            format!("The new master waits for {agents} more agents, to learn the use of the quotas")
        } else {
            return Ok(());
        };
        Err(Refusal::Conflict(LaunchConflict::Role, message))
    }

    /// Checks the operations on one agent as if they were executed in order, and adds invalid tasks to `refusals`.
    /// Returns the number of reservations and volumes that count for the team of the role.
    fn check_part(&self, turn: &Turn<'_>, part: &AgentPart, refusals: &mut Refusals) -> Result<u64, Refusal> {
        let Grant { framework_id, role, agent_id, resources } = &part.grant;
        let conflict = |message: String| Refusal::Conflict(LaunchConflict::Agent, message);
        let Some(agent) = self.agents.get(agent_id) else {
            return Err(conflict(format!("Agent {} is not registered", truncated(agent_id.as_str()))));
        };
        let hostname = &agent.info.hostname;
        if !self.is_offered(agent) || !self.allocator.admits(framework_id, role, agent_id) {
            return Err(conflict(format!("The agent on {hostname} accepts no tasks of this framework now")));
        }
        let special = SpecialResources::accepted_by(&self.frameworks()[framework_id].info);
        let mut run = DryRun::new(
            agent,
            role,
            resources.filtered(|one| one.allocatable_to(role) && special.allow(one)),
        );
        let mut reservations = 0;
        for operation in &part.operations {
            match operation {
                Operation::Launch { .. } | Operation::LaunchGroup { .. } => {
                    if let Err((reason, message)) = self.check_launch(turn, framework_id, &mut run, operation)
                    {
                        refusals.add([operation], &Refusal::Invalid(reason, message));
                    }
                }
                Operation::Change { change, allocated_to, operation_id } => {
                    let offered = Offered { framework_id, agent_id, role, resources: &run.available };
                    let (change, result) =
                        self.check_change(turn, &offered, change.clone(), allocated_to.as_ref())?;
                    let subject = &turn.subject;
                    let added = self.permissions.added_reservations(
                        &self.frameworks,
                        subject,
                        &run.agent,
                        role,
                        &change,
                    );
                    let operation = AgentOperation {
                        uuid: Uuid::from_random(0),
                        framework_id: Some(framework_id.clone()),
                        operation_id: operation_id.clone(),
                        change,
                    };
                    run.agent.to_mut().add_operation(&operation).map_err(|invalid| conflict(invalid.0))?;
                    run.available = result;
                    reservations += added?;
                }
                Operation::Rejected { reason, .. } => return Err(Invalid(reason.clone()).into()),
            }
        }
        let unused = agent.unused();
        if !unused.contains(resources) {
            let missing = (resources.clone() - unused).to_string();
            return Err(conflict(format!("The agent on {hostname} lacks {}", truncated(&missing))));
        }
        if !self.has_gpu_devices(agent, &part.operations, resources) {
            return Err(conflict(format!("Other tasks use parts of the GPUs on {hostname}")));
        }
        if !self.obtainable(turn.now, &part.grant, Taker::Launch).contains(resources) {
            return Err(conflict(format!(
                "The resources on {hostname} are offered to another framework, or held for it"
            )));
        }
        Ok(reservations)
    }

    /// Frees the resources of all parts, and checks the limits of their role and its team.
    fn obtain_parts(
        &mut self,
        turn: &mut Turn<'_>,
        parts: &[AgentPart],
        reservations: u64,
        is_loan: bool,
    ) -> Result<(), Refusal> {
        let Some(first) = parts.first() else { return Ok(()) };
        self.permissions.check_reservation_room(&self.agents, turn.now, &first.grant.role, reservations)?;
        for part in parts {
            self.obtain(turn, &part.grant, Taker::Launch);
        }
        if self.quotas().is_empty() {
            return Ok(());
        }
        let resources = parts.iter().map(|part| &part.grant.resources).sum();
        let whole = Grant { resources, ..first.grant.clone() };
        let lent = if is_loan { self.lendable_guarantees() } else { Resources::new() };
        let message = match self.make_room_in_quotas(turn, &whole, &lent, Taker::Launch) {
            Ok(()) => return Ok(()),
            Err(Withheld::RoleLimit(role)) => {
                format!("The role '{role}' would exceed the limit of its quota")
            }
            Err(_) => "The resources are kept free for the guarantees of other roles".to_owned(),
        };
        self.pace.allocate_soon(&mut self.timers, turn.now);
        Err(Refusal::Conflict(LaunchConflict::Role, message))
    }

    /// Returns the guaranteed amounts that count as free for a loan. They are at least what the guarantees still need.
    fn lendable_guarantees(&self) -> Resources {
        let guarantees = self.quotas().values().flat_map(|quota| &quota.guarantees);
        let lendable = guarantees.filter(|(name, _)| LENT_RESOURCES.contains(&name.as_str()));
        lendable.map(|(name, amount)| Resource::scalar(name.as_str(), *amount)).collect()
    }

    fn apply_part(&mut self, turn: &mut Turn<'_>, AgentPart { grant, operations }: AgentPart) {
        self.allocator.assign(&grant);
        if self.gangs.uses_whole_hold(&grant) {
            self.gangs.renew_arrival(&grant.framework_id);
        }
        let Grant { framework_id, role, agent_id, resources } = grant;
        let has_gpus = resources.gpus().millis() > 0;
        let mut pool = Pool { agent_id, role, offered: Resources::new(), resources };
        self.apply_operations(turn, &framework_id, &mut pool, operations);
        self.pace.record_used_offer(&framework_id);
        if has_gpus {
            self.rescind_taken_gpus(turn, &pool.agent_id, &framework_id);
        }
        if !pool.resources.is_empty() {
            self.allocator.recover(
                turn.now,
                &framework_id,
                &pool.role,
                &pool.agent_id,
                &pool.resources,
                None,
            );
            self.pace.allocate_soon(&mut self.timers, turn.now);
        }
    }

    /// Reports the tasks and the operations of a call that is not applied.
    fn refuse(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        operations: Vec<Operation>,
        refusals: &Refusals,
    ) {
        let message = refusals.message.clone().unwrap_or_default();
        tracing::debug!(framework_id = %id, reason = message, "direct launch refused");
        let sibling = Refusal::Conflict(
            LaunchConflict::Sibling,
            format!("Another task of the call cannot start: {message}"),
        );
        for operation in operations {
            match operation {
                Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. } => {
                    for task in tasks {
                        match refusals.tasks.get(&task.task_id).unwrap_or(&sibling) {
                            Refusal::Invalid(reason, message) => {
                                self.reject_task(turn, id, task, TaskState::Error, *reason, message)
                            }
                            Refusal::Conflict(conflict, message) => self.reject_task(
                                turn,
                                id,
                                task,
                                TaskState::Dropped,
                                conflict.reason(),
                                message,
                            ),
                        }
                    }
                }
                Operation::Change { change, operation_id, .. } => {
                    self.reject_operation(turn, id, change.kind(), operation_id, message.clone())
                }
                Operation::Rejected { kind, operation_id, reason } => {
                    self.reject_operation(turn, id, kind, operation_id, reason)
                }
            }
        }
    }
}

/// Reads the IDs of a call. A change of resources is for the agent of the next launch.
fn destinations(
    framework: &FrameworkInfo,
    offer_ids: &[OfferId],
    operations: &[Operation],
) -> Result<Destinations, Invalid> {
    if !framework.planning {
        return Err("A direct launch needs the label meseta.planning=true".into());
    }
    if task_count(operations) > MAX_TASKS_IN_CALL {
        return Err(Invalid(format!("A call can launch at most {MAX_TASKS_IN_CALL} tasks")));
    }
    let offers: Option<Vec<DirectOffer>> = offer_ids.iter().map(DirectOffer::from_id).collect();
    let offers = offers.unwrap_or_default();
    let Some(first) = offers.first().filter(|first| offers.iter().all(|other| other.role == first.role))
    else {
        return Err("All IDs of a direct launch must name an agent and the same role".into());
    };
    let is_loan = offers.iter().any(|offer| offer.is_loan);
    if is_loan && !framework.is_built_in() {
        return Err("Only the built-in scheduler can borrow the guarantees of other roles".into());
    }
    let named: BTreeSet<&AgentId> = offers.iter().map(|offer| &offer.agent_id).collect();
    let mut next = (named.len() == 1).then_some(&first.agent_id);
    let mut agent_ids = Vec::new();
    for operation in operations.iter().rev() {
        next = operation.tasks().first().map(|task| &task.agent_id).or(next);
        let agent_id = next.filter(|agent_id| named.contains(agent_id));
        agent_ids.push(agent_id.ok_or("Each operation must be for one of the named agents")?.clone());
    }
    agent_ids.reverse();
    Ok(Destinations { role: first.role.clone(), is_loan, agent_ids })
}

/// Returns the smallest offer of an agent with which some operations could be applied.
fn needed_resources(id: &FrameworkId, agent: &Agent, operations: &[Operation]) -> Resources {
    let mut needed = Resources::new();
    let mut left = Resources::new();
    let mut executors = BTreeSet::new();
    for operation in operations {
        let executor = match operation {
            Operation::Launch { tasks } => tasks.first().and_then(|task| task.executor.as_ref()),
            Operation::LaunchGroup { executor, .. } => Some(executor),
            Operation::Change { change, .. } => {
                // The check of the call reports an invalid change.
                if let Ok(conversion) = change.conversion() {
                    needed += conversion.consumed.clone() - left.clone();
                    left = left - conversion.consumed + conversion.converted;
                }
                continue;
            }
            Operation::Rejected { .. } => continue,
        };
        let new_executor = executor.filter(|one| {
            !agent.executors.contains_key(&(id.clone(), one.executor_id.clone()))
                && executors.insert(&one.executor_id)
        });
        let of_tasks = operation.tasks().iter().map(|task| &task.resources);
        for used in of_tasks.chain(new_executor.map(|one| &one.resources)) {
            let missing = used.clone() - left.clone();
            needed += &missing;
            left = (left + missing).available_besides(used);
        }
    }
    agent.info.resources.describe(needed)
}
