//! Hooks of a master: they change or refuse tasks before the machine sees them, and learn of removed agents. Source: Mesos,
//! `masterLaunchTaskLabelDecorator`, `masterLaunchTaskResourceDecorator` and `masterSlaveLostHook`.
//!
//! A hook delays only the framework whose tasks it is called for. Connections over HTTP and libprocess wait for it before they
//! read their next call, and the calls of native drivers wait in [`DriverQueues`].
//!
//! A hook refuses a task by setting `TaskInfo::refusal`, and the machine rejects that task as unauthorized. So
//! offers, task groups and gangs need no second path for rejections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use access::launch::authorize_task;
use access::{SharedPolicy, Subject};
use libactor::Pid;
use libactor::turns::Turns;
use protocol::messages::Call;
use protocol::{AgentId, FrameworkId, FrameworkInfo, Owner};
use serde::Serialize;
use serde_json::Value;
use tokio::sync::mpsc;

use super::launch_review::{LaunchInput, ReviewedTask};
use crate::core::{Change, Input, Master};
use crate::edge::Api;
use crate::edge::admin::external_secrets::ExternalSecrets;
use crate::edge::hook::{Hook, HookError};
use crate::edge::limits::{MAX_CALLS_BEHIND_HOOKS, MAX_HOOK_ITEMS, MAX_RUNNING_HOOKS};
use crate::edge::view::View;

/// The input of the event `agents_removed`.
#[derive(Serialize)]
struct RemovedAgents<'a> {
    agent_ids: &'a [AgentId],
}

/// The hooks of a master, in the order of their calls, for one term.
#[derive(Clone)]
pub(crate) struct Hooks {
    all: Arc<[Arc<dyn Hook>]>,
    /// The calls in progress, by the principals of their schedulers.
    running: Turns<Option<String>>,
    view: Arc<View>,
    policy: SharedPolicy,
    secrets: ExternalSecrets,
}

impl Hooks {
    pub(crate) fn new(
        all: Vec<Arc<dyn Hook>>,
        view: Arc<View>,
        policy: SharedPolicy,
        secrets: ExternalSecrets,
    ) -> Self {
        Self {
            all: all.into(),
            running: Turns::new(MAX_RUNNING_HOOKS, MAX_RUNNING_HOOKS),
            view,
            policy,
            secrets,
        }
    }

    fn delay_launches(&self) -> bool {
        !self.all.is_empty() || self.secrets.has_resolver()
    }

    /// Lets each hook change or refuse the tasks that a call launches, and then fetches their external secrets.
    pub(crate) async fn decorate(
        &self,
        subject: &Subject,
        framework_id: Option<&FrameworkId>,
        call: &mut Call,
    ) {
        if !self.delay_launches() {
            return;
        }
        let mut tasks = ReviewedTask::all_of(call);
        if tasks.is_empty() {
            return;
        }
        let Some(framework) = self.framework(framework_id).await else {
            return self.skip(&mut tasks);
        };
        for hook in &*self.all {
            for tasks in tasks.chunks_mut(MAX_HOOK_ITEMS) {
                let input = LaunchInput::new(subject, &framework, tasks);
                let output = self.call(hook, subject.principal.clone(), "launch", input).await;
                if let Err(error) = output.and_then(|output| ReviewedTask::apply(tasks, output)) {
                    tracing::warn!(?hook, %error, "hook failed");
                    for task in tasks.iter_mut().filter(|_| hook.is_required()) {
                        task.refuse("An admission hook has failed; an administrator finds the cause in the master's log");
                    }
                }
            }
        }
        if self.secrets.has_resolver() {
            self.fetch_secrets(subject, &framework, &tasks).await;
        }
    }

    async fn framework(&self, id: Option<&FrameworkId>) -> Option<Arc<FrameworkInfo>> {
        Some(self.view.snapshot().await?.frameworks.get(id?)?.info.clone())
    }

    /// Handles tasks for which the hooks cannot be called.
    fn skip(&self, tasks: &mut [ReviewedTask<'_>]) {
        tracing::warn!("hooks skipped: the framework is unknown, or too many calls are waiting");
        if self.all.iter().any(|hook| hook.is_required()) {
            for task in tasks {
                task.refuse("The master is too busy to call its admission hooks; launch the task again");
            }
        }
    }

    /// Calls the resolver, but not for owners that the scheduler merely claims. The machine rejects those tasks.
    async fn fetch_secrets(&self, subject: &Subject, framework: &FrameworkInfo, tasks: &[ReviewedTask<'_>]) {
        if subject.check_principal(framework.principal.as_deref()).is_err() {
            return;
        }
        let subject = Subject { level: subject.level, principal: framework.principal.clone() };
        let policy = self.policy.current();
        let mut wanted = BTreeMap::<_, BTreeSet<String>>::new();
        for one in tasks.iter().filter(|one| !one.is_refused()) {
            let names = ExternalSecrets::names_in(one.task, one.executor);
            if !names.is_empty()
                && authorize_task(&policy, &subject, framework, one.executor, one.task).is_ok()
            {
                wanted.entry(Owner::of(&one.task.labels, framework)).or_default().extend(names);
            }
        }
        self.secrets.fetch(wanted, &self.running).await;
    }

    /// Does the same for an input of the machine.
    pub(crate) async fn decorate_input(&self, input: &mut Input) {
        if let Input::Scheduler { subject, call, .. } = input {
            self.decorate(subject, call.framework_id.as_ref(), &mut call.call).await;
        }
    }

    /// Calls the hooks for the agents that a turn has removed, without waiting for them.
    pub(crate) fn report_removed_agents(&self, changes: &[Change]) {
        if self.all.is_empty() {
            return;
        }
        let removed = changes.iter().filter_map(|change| match change {
            Change::AgentRemoved(id) => Some(id.clone()),
            _ => None,
        });
        let removed = Vec::<AgentId>::from_iter(removed);
        let hooks = self.clone();
        if !removed.is_empty() {
            libactor::task::spawn(async move {
                for hook in &*hooks.all {
                    for agent_ids in removed.chunks(MAX_HOOK_ITEMS) {
                        if let Err(error) =
                            hooks.call(hook, None, "agents_removed", RemovedAgents { agent_ids }).await
                        {
                            tracing::warn!(%error, "hook failed");
                        }
                    }
                }
            });
        }
    }

    /// Returns the output of a hook, as soon as it may run.
    async fn call(
        &self,
        hook: &Arc<dyn Hook>,
        principal: Option<String>,
        event: &'static str,
        input: impl Serialize,
    ) -> Result<Value, HookError> {
        let input = serde_json::to_value(input);
        let permit = self.running.acquire(principal).await;
        let hook = hook.clone();
        let called = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            hook.call(event, &input?)
        });
        called.await?
    }
}

/// A queue for each subscribed native driver, if there are hooks. All its inputs pass through it, so that none overtakes a launch.
#[derive(Default)]
pub(crate) struct DriverQueues(BTreeMap<Pid, mpsc::Sender<Input>>);

impl DriverQueues {
    /// Creates the queue of a driver, before it gets its first offer.
    pub(crate) fn open(&mut self, driver: &Pid, api: &Arc<Api>) {
        if !api.hooks.delay_launches() || self.0.contains_key(driver) {
            return;
        }
        let (sender, mut inputs) = mpsc::channel(MAX_CALLS_BEHIND_HOOKS);
        self.0.insert(driver.clone(), sender);
        let api = api.clone();
        libactor::task::spawn(async move {
            while let Some(mut input) = inputs.recv().await {
                api.hooks.decorate_input(&mut input).await;
                if api.feed_in_turn(input).await.is_err() {
                    return;
                }
            }
        });
    }

    /// Queues an input from or about a peer. Returns it if the machine must handle it now: there is no queue, or that is full.
    pub(crate) fn pass(&self, peer: &Pid, input: Input, hooks: &Hooks) -> Option<Input> {
        let mut input = match self.0.get(peer) {
            Some(queue) => queue.try_send(input).err()?.into_inner(),
            // A driver may send a direct launch before its subscription is complete.
            None => input,
        };
        if hooks.delay_launches()
            && let Input::Scheduler { call, .. } = &mut input
            && matches!(call.call, Call::Accept { .. })
        {
            hooks.skip(&mut ReviewedTask::all_of(&mut call.call));
        }
        Some(input)
    }

    /// Closes the queues of drivers that are no longer subscribed, once they are empty.
    pub(crate) fn close_unused(&mut self, master: &Master, changes: &[Change]) {
        let may_disconnect = |change: &Change| {
            matches!(
                change,
                Change::FrameworkUpdated(_) | Change::FrameworkState(_) | Change::FrameworkRemoved(_)
            )
        };
        if !self.0.is_empty() && changes.iter().any(may_disconnect) {
            let subscribed: BTreeSet<&Pid> = master.frameworks().values().flat_map(|one| &one.pid).collect();
            self.0.retain(|driver, _| subscribed.contains(driver));
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::SchedulerCall;
    use protocol::{CommandInfo, Filters, Operation, Resources, TaskInfo};

    use super::*;

    #[derive(Debug)]
    struct RequiredHook;

    impl Hook for RequiredHook {
        fn call(&self, _: &str, _: &Value) -> Result<Value, HookError> {
            Ok(Value::Null)
        }

        fn is_required(&self) -> bool {
            true
        }
    }

    #[test]
    fn launch_that_bypasses_the_queue_of_admission_hooks_is_refused() {
        let view = Arc::new(View::new(Arc::default(), || Input::Inspect, 1));
        let hooks = Hooks::new(
            vec![Arc::new(RequiredHook)],
            view,
            SharedPolicy::default(),
            ExternalSecrets::default(),
        );
        let from: Pid = "driver@10.0.0.1:1".parse().unwrap();
        let (full, _inputs) = mpsc::channel(1);
        full.try_send(Input::Inspect).unwrap();
        for queues in [DriverQueues::default(), DriverQueues([(from.clone(), full)].into())] {
            let tasks =
                vec![TaskInfo::command("t", "S".into(), Resources::new(), CommandInfo::shell("true"))];
            let operations = vec![Operation::Launch { tasks }];
            let call = Call::Accept { offer_ids: Vec::new(), operations, filters: Filters::default() };
            let call = SchedulerCall { framework_id: None, call };
            let input = Input::Scheduler { from: from.clone(), subject: Subject::ADMIN, call };
            let Some(Input::Scheduler { mut call, .. }) = queues.pass(&from, input, &hooks) else {
                panic!("queued")
            };
            assert!(ReviewedTask::all_of(&mut call.call)[0].is_refused());
        }
    }
}
