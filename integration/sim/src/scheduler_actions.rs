//! What simulated schedulers do with offers, and on their own initiative.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use libactor::Time;
use libactor::sim::Context;
use protocol::messages::{Call, ReconcileTask};
use protocol::{AgentId, Filters, Offer, OfferId, Operation, Role, TaskId, TaskState};
use scheduler_driver::core::Input;

use super::framework::{Behavior, FrameworkHost, LaunchedTask, Timer};
use super::{Message, RunPhase};

/// Maximum number of active tasks of a framework.
const MAX_ACTIVE_TASKS: usize = 12;
/// Interval at which a scripted framework looks for new orders.
const ORDER_INTERVAL: Duration = Duration::from_millis(100);

impl FrameworkHost {
    pub(super) fn behavior(&self) -> Behavior {
        self.setup.store.borrow().behavior
    }

    /// Accepts or declines all offers.
    pub(super) fn use_offers(&mut self, now: Time, cx: &mut Context<Message>) {
        let mut groups: BTreeMap<(AgentId, Role), Vec<Offer>> = BTreeMap::new();
        for offer in std::mem::take(&mut self.offers).into_values() {
            groups.entry((offer.agent_id.clone(), offer.role.clone())).or_default().push(offer);
        }
        for offers in groups.into_values() {
            let offer_ids: Vec<OfferId> = offers.iter().map(|offer| offer.id.clone()).collect();
            self.forget_offers(&offer_ids);
            if self.setup.store.borrow().stateful && !self.is_quiet() && self.random.chance(500) {
                let operations = self.change_resources(&offers);
                self.call(now, Call::Accept { offer_ids, operations, filters: Filters::default() }, cx);
                continue;
            }
            let operation = match self.behavior() {
                Behavior::Greedy => Some(self.use_completely(&offers, 10)),
                Behavior::Scripted => {
                    let first = self.setup.store.borrow().tasks.is_empty();
                    first.then(|| self.use_completely(&offers, 100_000_000))
                }
                _ => self.random_operation(&offers),
            };
            let call = match operation {
                Some(operation) => {
                    let filters = Filters { refuse: Duration::from_secs(self.random.below(10)) };
                    Call::Accept { offer_ids, operations: vec![operation], filters }
                }
                None => {
                    let refuse = self.random.below(60);
                    Call::Decline { offer_ids, filters: Filters { refuse: Duration::from_secs(refuse) } }
                }
            };
            self.call(now, call, cx);
        }
        if self.is_quiet() {
            self.call(now, Call::Suppress { roles: BTreeSet::new() }, cx);
        }
    }

    /// Launches tasks or a task group on some offers, or nothing.
    fn random_operation(&mut self, offers: &[Offer]) -> Option<Operation> {
        let active_tasks = self.active_tasks().len();
        if self.is_quiet() || active_tasks >= MAX_ACTIVE_TASKS || self.random.chance(300) {
            return None;
        }
        Some(if self.random.chance(150) {
            self.make_group(offers)
        } else {
            Operation::Launch { tasks: self.make_tasks(offers) }
        })
    }

    /// Returns the tasks that may still run.
    pub(super) fn active_tasks(&self) -> Vec<(TaskId, AgentId)> {
        self.tasks_where(|state| !state.is_terminal())
    }

    fn tasks_where(&self, selected: impl Fn(TaskState) -> bool) -> Vec<(TaskId, AgentId)> {
        let store = self.setup.store.borrow();
        let mine = |task: &LaunchedTask| Some(&task.framework_id) == store.id.as_ref();
        let tasks = store.tasks.iter().filter(|(_, task)| mine(task) && selected(task.state));
        tasks.map(|(task_id, task)| (task_id.clone(), task.agent_id.clone())).collect()
    }

    /// Kills all tasks at the end of a run. A trusting framework does so once. It does not know which tasks have
    /// returned with their agents, so it includes lost ones.
    fn kill_all(&mut self, now: Time, cx: &mut Context<Message>) {
        use TaskState::{Dropped, Error, Failed, Finished, Killed};
        let trusting = self.behavior() == Behavior::Trusting;
        let tasks = if trusting {
            self.tasks_where(|state| !matches!(state, Finished | Failed | Killed | Error | Dropped))
        } else {
            self.active_tasks()
        };
        if trusting && (self.session.master().is_none() || self.setup.store.borrow().has_killed_all) {
            return;
        }
        self.setup.store.borrow_mut().has_killed_all = true;
        for (task_id, _) in tasks {
            self.call(now, Call::Kill { task_id, agent_id: None, kill_policy: None }, cx);
        }
    }

    fn kill_one(&mut self, now: Time, active_tasks: &[(TaskId, AgentId)], cx: &mut Context<Message>) {
        let Some((task_id, _)) = self.random.pick(active_tasks) else { return };
        let first = self.setup.store.borrow_mut().killed.insert(task_id.clone());
        if first || self.behavior() != Behavior::Trusting {
            self.call(now, Call::Kill { task_id, agent_id: None, kill_policy: None }, cx);
        }
    }

    pub(super) fn act(&mut self, now: Time, cx: &mut Context<Message>) {
        match self.behavior() {
            Behavior::Greedy => {}
            Behavior::Scripted => {
                let orders = std::mem::take(&mut self.setup.store.borrow_mut().orders);
                orders.into_iter().for_each(|call| self.call(now, call, cx));
                self.timers.set(Timer::Act, now + ORDER_INTERVAL);
            }
            behavior => {
                let again = now + self.random.delay(20_000);
                self.timers.set(Timer::Act, again);
                if self.setup.phase.get() == RunPhase::Teardown {
                    self.kill_all(now, cx);
                } else if !self.is_quiet() {
                    if behavior == Behavior::Hostile {
                        // More often than it acts as intended, to find offers that others have not used yet.
                        let soon = now + self.random.delay(2_000);
                        self.timers.set(Timer::Act, soon);
                        self.misbehave(now, cx);
                    }
                    if behavior != Behavior::Hostile || self.random.chance(100) {
                        self.perform_random_action(now, cx);
                    }
                }
            }
        }
    }

    fn perform_random_action(&mut self, now: Time, cx: &mut Context<Message>) {
        let active_tasks = self.active_tasks();
        match self.random.below(100) {
            0..40 => self.kill_one(now, &active_tasks, cx),
            40..65 if self.behavior() == Behavior::Trusting => {}
            40..55 => self.call(now, Call::Reconcile { tasks: Vec::new() }, cx),
            55..65 => self.reconcile(now, cx),
            65..75 => {
                self.call(now, Call::Suppress { roles: BTreeSet::new() }, cx);
                let at = now + self.random.delay(30_000);
                self.timers.set(Timer::Revive, at);
            }
            75..85 => self.call(now, Call::Revive { roles: BTreeSet::new() }, cx),
            85..91 => {
                if let Some((_, agent_id)) = self.random.pick(&active_tasks) {
                    let executor_id = format!("{}-x{}", self.setup.info.name, self.random.below(3)).into();
                    if self.random.chance(500) {
                        self.call(now, Call::Shutdown { executor_id, agent_id }, cx);
                    } else {
                        let data = Bytes::from_static(b"hello");
                        self.call(now, Call::Message { agent_id, executor_id, data }, cx);
                    }
                }
            }
            91..97 => self.feed(now, Input::Stop { failover: true }, cx),
            97..98 => {
                self.setup.store.borrow_mut().id = None;
                self.feed(now, Input::Stop { failover: false }, cx);
            }
            _ => {}
        }
    }

    /// Reconciles all active tasks explicitly and then implicitly, as every framework should do periodically.
    pub(super) fn reconcile(&mut self, now: Time, cx: &mut Context<Message>) {
        let active_tasks = self.active_tasks().into_iter();
        let tasks: Vec<_> = active_tasks
            .map(|(task_id, agent_id)| ReconcileTask { task_id, agent_id: Some(agent_id) })
            .collect();
        if !tasks.is_empty() {
            self.call(now, Call::Reconcile { tasks }, cx);
        }
        self.call(now, Call::Reconcile { tasks: Vec::new() }, cx);
    }
}
