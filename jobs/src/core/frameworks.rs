//! The frameworks of the scheduler: subscriptions, reconciliation, and requests for offers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use libactor::Time;
use protocol::messages::{Call, ReconcileTask};
use protocol::{AgentId, Capability, FrameworkId, FrameworkInfo, Label, Offer, TaskState};
use scheduler_driver::core::Callback;

use super::gangs::GangRequest;
use super::records::Tenant;
use super::review::Rank;
use super::{Alarm, Capacity, Instance, JobResult, Jobs, Output, Refusal};
use crate::limits::{MAX_FRAMEWORKS, MAX_OWN_FRAMEWORKS, RETRY_INTERVAL, TASKS_PER_TURN};

/// Time for which tasks continue without a scheduler.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);
/// The error for a framework that an operator has removed. Source: Mesos.
const REMOVED: &str = "Framework has been removed";

/// An agent that only jobs of at least a certain priority may use, so that small ones cannot starve a large
/// one.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ReservedAgent {
    pub(super) agent_id: AgentId,
    pub(super) min_priority: i32,
}

/// The state of a framework that a failover discards.
#[derive(Debug, Default)]
pub(super) struct Subscription {
    pub(super) connected: bool,
    /// The reason why the master has rejected the framework.
    pub(super) error: Option<String>,
    /// The jobs that wait for offers.
    pub(super) queue: BTreeSet<Rank>,
    /// Offers that the next tick uses or declines.
    pub(super) offers: Vec<Offer>,
    /// The time at which offers were last used or declined.
    pub(super) offered_at: Option<Time>,
    pub(super) gang: Option<GangRequest>,
    pub(super) reserved: Option<ReservedAgent>,
    pub(super) must_revive: bool,
    is_revived: bool,
    to_reconcile: Vec<ReconcileTask>,
}

impl Tenant {
    /// Returns the description of the tenant's framework, without an ID.
    pub(crate) fn framework(&self) -> FrameworkInfo {
        use Capability::{GpuResources, MultiRole, PartitionAware, ReservationRefinement, TaskKillingState};
        let gangs =
            self.gangs.then(|| Label { key: "meseta.gangs".to_owned(), value: Some("true".to_owned()) });
        FrameworkInfo {
            user: self.user.clone(),
            principal: self.principal.clone(),
            roles: [self.role.clone()].into(),
            failover_timeout: FAILOVER_TIMEOUT,
            checkpoint: true,
            capabilities: [GpuResources, MultiRole, PartitionAware, ReservationRefinement, TaskKillingState]
                .into(),
            labels: gangs.into_iter().collect(),
            ..FrameworkInfo::new(&self.name)
        }
    }
}

impl Jobs {
    pub(super) fn subscription(&mut self, id: &FrameworkId) -> &mut Subscription {
        self.subscriptions.get_mut(id).expect("a recorded framework must have a subscription")
    }

    pub(super) fn framework_of(&self, tenant: &Tenant) -> Option<FrameworkId> {
        self.tables.frameworks.iter().find(|(_, other)| *other == tenant).map(|(id, _)| id.clone())
    }

    pub(super) fn framework_ids(&self) -> Vec<FrameworkId> {
        self.subscriptions.keys().cloned().collect()
    }

    /// Checks that there is room for the frameworks of some tenants.
    pub(super) fn check_tenants(&self, mut tenants: BTreeSet<Tenant>) -> Result<(), Refusal> {
        tenants.retain(|tenant| self.framework_of(tenant).is_none());
        let Some(new) = tenants.first() else { return Ok(()) };
        let all = self.tables.frameworks.values().chain(&tenants);
        let own = all.clone().filter(|tenant| new.principal.is_some() && tenant.principal == new.principal);
        if own.count() > MAX_OWN_FRAMEWORKS || all.count() > MAX_FRAMEWORKS {
            let limits = format!("{MAX_OWN_FRAMEWORKS} for a principal, and {MAX_FRAMEWORKS} in all");
            return Err(Refusal::Conflict(format!(
                "jobs have too many combinations of user and role ({limits}); remove old jobs"
            )));
        }
        Ok(())
    }

    /// Returns the framework of a tenant. The scheduler chooses new IDs itself, so that it can store them
    /// before it subscribes.
    pub(super) fn ensure_framework(&mut self, tenant: Tenant) -> FrameworkId {
        self.framework_of(&tenant).unwrap_or_else(|| {
            let id = FrameworkId::from(format!("{}-{:016x}", tenant.name, self.random.next_u64()));
            self.tables.frameworks.insert(id.clone(), tenant);
            self.subscribe(&id);
            id
        })
    }

    pub(super) fn subscribe(&mut self, id: &FrameworkId) {
        let Some(tenant) = self.tables.frameworks.get(id) else { return };
        self.subscriptions.entry(id.clone()).or_default().is_revived = false;
        self.must_write = true;
        self.held.push(Output::Subscribe(
            id.clone(),
            FrameworkInfo { id: Some(id.clone()), ..tenant.framework() },
        ));
    }

    pub(super) fn callback(&mut self, id: &FrameworkId, callback: Callback, out: &mut Vec<Output>) {
        let Some(subscription) = self.subscriptions.get_mut(id) else { return };
        match callback {
            Callback::Registered { .. } | Callback::Reregistered { .. } => {
                subscription.connected = true;
                subscription.error = None;
                subscription.must_revive = true;
                self.reconcile_all(id);
            }
            Callback::Disconnected => self.disconnected(id),
            Callback::Offers(offers) => subscription.offers.extend(offers),
            Callback::Rescinded(offer_id) => {
                subscription.offers.retain(|offer| offer.id != offer_id);
                subscription.gang = None;
            }
            Callback::Update(status) => self.status_update(id, status, out),
            // Mesos's ERROR event has no code, so its sentence is the only sign of a removal.
            Callback::Error(message) if message == REMOVED => self.remove_framework(id),
            Callback::Error(message) => {
                if subscription.error.replace(message.clone()).as_ref() != Some(&message) {
                    tracing::warn!(framework_id = %id, reason = message, "framework of jobs rejected; retrying");
                }
                self.disconnected(id);
                self.timers.set(Alarm::Subscribe(id.clone()), self.now + RETRY_INTERVAL);
            }
            // Status updates report the effects of these on tasks.
            Callback::InverseOffers(_)
            | Callback::InverseOfferRescinded(_)
            | Callback::OperationUpdate(_)
            | Callback::Message { .. }
            | Callback::AgentLost(_)
            | Callback::ExecutorLost { .. } => {}
        }
    }

    fn disconnected(&mut self, id: &FrameworkId) {
        let subscription = self.subscription(id);
        subscription.connected = false;
        subscription.gang = None;
        subscription.offers.clear();
        for key in self.tables.tasks.keys_where(|task| task.framework_id == *id) {
            self.tables.tasks.edit_in_memory(&key).confirmed = false;
        }
    }

    /// Removes a framework. Its jobs are stopped: their old tasks may still be running, and nothing reports
    /// their end.
    pub(super) fn remove_framework(&mut self, id: &FrameworkId) {
        for key in self.tables.tasks.keys_where(|task| task.framework_id == *id) {
            self.decide(&key.job, JobResult::Stopped, REMOVED.to_owned());
            let task = self.tables.tasks.edit(&key);
            task.state = TaskState::Gone;
            task.reason = None;
            task.message = REMOVED.to_owned();
            self.end_task(&key);
        }
        for rank in self.subscription(id).queue.clone() {
            self.set_demand(&rank.job, None);
            self.decide(&rank.job, JobResult::Stopped, REMOVED.to_owned());
        }
        self.subscriptions.remove(id);
        self.tables.frameworks.remove(id);
        self.held.push(Output::Teardown(id.clone()));
    }

    /// Asks for the state of all tasks, in case a message was lost.
    pub(super) fn reconcile_all(&mut self, id: &FrameworkId) {
        let tasks = self.tables.abandoned.values().chain(self.tables.tasks.values());
        self.subscription(id).to_reconcile =
            tasks.filter(|task| task.framework_id == *id).flat_map(references).collect();
        let stopping = self.tables.tasks.iter().filter(|(_, task)| task.kill_at.is_some());
        self.stale.extend(stopping.map(|(key, _)| key.job.clone()));
        self.reconcile(id);
    }

    /// Asks for the state of the next tasks, until each one is confirmed. The master is silent about agents
    /// that are recovering.
    pub(super) fn reconcile(&mut self, id: &FrameworkId) {
        let Some(Subscription { connected: true, to_reconcile, .. }) = self.subscriptions.get_mut(id) else {
            return;
        };
        if to_reconcile.is_empty() {
            to_reconcile.extend(
                self.tables
                    .tasks
                    .values()
                    .filter(|task| task.framework_id == *id && !task.confirmed)
                    .flat_map(references),
            );
        }
        let tasks = to_reconcile.split_off(to_reconcile.len().saturating_sub(TASKS_PER_TURN));
        if !tasks.is_empty() {
            self.held.push(Output::Call(id.clone(), Call::Reconcile { tasks }));
            self.timers.set(Alarm::Reconcile(id.clone()), self.now + RETRY_INTERVAL);
        }
    }

    /// Revives the frameworks that need resources, and suppresses the others.
    pub(super) fn request_offers(&mut self) {
        for id in self.framework_ids() {
            let subscription = self.subscription(&id);
            if !subscription.connected {
                continue;
            }
            let must_revive = std::mem::take(&mut subscription.must_revive);
            let has_queue = !subscription.queue.is_empty();
            let tenant = &self.tables.frameworks[&id];
            if tenant.gangs {
                self.request_gang(&id, must_revive);
                continue;
            }
            let has_demand =
                has_queue || self.tables.released_volumes().any(|(_, claim)| claim.tenant == *tenant);
            let was_revived = std::mem::replace(&mut self.subscription(&id).is_revived, has_demand);
            if has_demand && (must_revive || !was_revived) {
                self.held.push(Output::Call(id, Call::Revive { roles: BTreeSet::new() }));
            } else if was_revived && !has_demand {
                self.held.push(Output::Call(id, Call::Suppress { roles: BTreeSet::new() }));
            }
        }
    }

    pub(super) fn update_agents(&mut self, agents: BTreeMap<AgentId, Capacity>) {
        let has_changed = !agents.keys().eq(self.agents.keys());
        self.agents = agents;
        self.stale.extend(self.tables.jobs.keys_where(|job| job.rollout.is_some()));
        self.forget_destroyed_volumes();
        for id in self.framework_ids() {
            let reserved = self.agent_to_reserve(&id);
            let is_gang = self.tables.frameworks[&id].gangs;
            let subscription = self.subscription(&id);
            subscription.must_revive |= has_changed || is_gang || subscription.reserved != reserved;
            subscription.reserved = reserved;
        }
    }
}

fn references(task: &Instance) -> impl Iterator<Item = ReconcileTask> {
    task.live_ids()
        .into_iter()
        .map(|task_id| ReconcileTask { task_id, agent_id: Some(task.agent_id.clone()) })
}
