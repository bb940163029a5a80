//! The subscription of the scheduler at the master.
//!
//! ```text
//!   no ID ── a job exists ──► subscribing ──► connected ◄──► disconnected, or rejected
//! ```
//!
//! [`Subscription`] writes no record. It gets the roles that the other parts need, and returns the calls that the master
//! lacks: a new description, requests for offers, and portions of tasks to reconcile.
//!
//! # State
//! `Subscription` has the ID of the framework, the state of the connection, the roles, and the tasks that remain to be
//! reconciled. A new leader starts with only the stored ID.
//!
//! # Invariants
//! - The framework has no user and no principal, because each task names its own.
//! - The chosen roles include the default role and those of the last pass. The others are limited by `MAX_ROLES` and
//!   `MAX_OWN_ROLES`, and the teams take turns.
//! - A role requests offers only while it competes with other frameworks.
//! - The description is sent again after a disconnection, because the master may have missed it.
//! - Reconciliation repeats until each task is confirmed, with at most `TASKS_PER_TURN` tasks in a call.
//!
//! This file has the connection, the description and the reconciliation. `roles` chooses, revives and suppresses roles.

mod roles;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::messages::{Call, ReconcileTask};
use protocol::{Capability, FrameworkId, FrameworkInfo, Role};

pub(super) use roles::{RoleNeed, RoleUse};

use super::store::{Attempt, Tables};
use crate::limits::TASKS_PER_TURN;
use roles::SubscribedRole;

/// The name of the framework.
const NAME: &str = "jobs";
/// Time for which tasks continue without a scheduler.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);

/// The state of the framework that a failover discards.
#[derive(Debug, Default)]
pub(super) struct Subscription {
    /// Absent while there are no jobs.
    id: Option<FrameworkId>,
    /// Whether the master has accepted the ID.
    is_accepted: bool,
    connected: bool,
    /// The reason why the master has rejected the framework.
    error: Option<String>,
    roles: BTreeMap<Role, SubscribedRole>,
    /// Whether the roles must be chosen again.
    has_stale_roles: bool,
    /// Whether the master may have missed the last description.
    must_describe: bool,
    to_reconcile: Vec<ReconcileTask>,
    /// Whether `to_reconcile` has the rest of a round through all tasks.
    is_reconciling_all: bool,
}

pub(super) fn new_framework_id(random: u64) -> FrameworkId {
    format!("{NAME}-{random:016x}").into()
}

impl Subscription {
    pub(super) fn new(id: Option<FrameworkId>) -> Self {
        Self { id, ..Self::default() }
    }

    pub(super) fn id(&self) -> Option<&FrameworkId> {
        self.id.as_ref()
    }

    pub(super) fn accepted_id(&self) -> Option<&FrameworkId> {
        self.id().filter(|_| self.is_accepted)
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connected
    }

    pub(super) fn connect(&mut self) {
        self.is_accepted = true;
        self.connected = true;
        self.error = None;
    }

    pub(super) fn disconnect(&mut self) {
        self.connected = false;
        self.must_describe = true;
    }

    pub(super) fn note_rejection(&mut self, message: String) {
        if let Some(id) = self.id().filter(|_| self.error.as_ref() != Some(&message)) {
            tracing::warn!(framework_id = %id, reason = message, "framework of jobs rejected; retrying");
        }
        self.error = Some(message);
    }

    /// Plans to ask for the states of all active and abandoned tasks.
    pub(super) fn restart_reconciliation(&mut self, tables: &Tables) {
        self.to_reconcile.clear();
        self.add_tasks(tables.abandoned.values().chain(tables.tasks.values()));
        self.is_reconciling_all = !self.to_reconcile.is_empty();
    }

    /// Starts a round through all tasks, unless one is under way. On a large cluster, a round outlasts several sweeps.
    pub(super) fn continue_reconciliation(&mut self, tables: &Tables) {
        if !(self.connected && self.is_reconciling_all) {
            self.restart_reconciliation(tables);
        }
    }

    /// Plans to ask for the states of further tasks.
    pub(super) fn add_tasks<'t>(&mut self, tasks: impl IntoIterator<Item = &'t Attempt>) {
        let reachable = tasks.into_iter().filter(|task| self.reaches(task));
        self.add_probes(reachable.flat_map(references).collect());
    }

    pub(super) fn add_probes(&mut self, probes: Vec<ReconcileTask>) {
        self.to_reconcile.extend(probes);
    }

    /// Reports whether calls about a task reach its framework.
    pub(super) fn reaches(&self, task: &Attempt) -> bool {
        self.connected && self.id.as_ref() == Some(&task.framework_id) && !task.awaits_disk
    }

    /// Returns the description of the framework. It has no user and no principal, because each task names its own.
    pub(super) fn description(&self, id: &FrameworkId) -> FrameworkInfo {
        use Capability::{GpuResources, MultiRole, PartitionAware, ReservationRefinement, TaskKillingState};
        FrameworkInfo {
            id: Some(id.clone()),
            roles: self.roles.keys().cloned().collect(),
            failover_timeout: FAILOVER_TIMEOUT,
            checkpoint: true,
            capabilities: [GpuResources, MultiRole, PartitionAware, ReservationRefinement, TaskKillingState]
                .into(),
            planning: true,
            ..FrameworkInfo::new(NAME)
        }
    }

    /// Asks for the state of the next tasks, until each one is confirmed. The master is silent about agents
    /// that are recovering.
    pub(super) fn next_reconciliation(&mut self, tables: &Tables) -> Option<Call> {
        if !self.connected {
            return None;
        }
        if self.to_reconcile.is_empty() {
            let open = tables.tasks.values().filter(|task| self.reaches(task) && !task.confirmed);
            self.to_reconcile = open.flat_map(references).collect();
        }
        let remaining = self.to_reconcile.len().saturating_sub(TASKS_PER_TURN);
        self.is_reconciling_all &= remaining > 0;
        let tasks = self.to_reconcile.split_off(remaining);
        (!tasks.is_empty()).then_some(Call::Reconcile { tasks })
    }
}

fn references(task: &Attempt) -> impl Iterator<Item = ReconcileTask> {
    task.live_ids()
        .into_iter()
        .map(|task_id| ReconcileTask { task_id, agent_id: Some(task.agent_id.clone()) })
}
