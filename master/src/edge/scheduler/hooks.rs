//! Hooks of a master: they change the labels of tasks before the machine sees them, and learn of removed agents. Source: Mesos,
//! `masterLaunchTaskLabelDecorator` and `masterSlaveLostHook`.
//!
//! A hook delays only the framework whose tasks it is called for. Connections over HTTP and libprocess wait for it before they
//! read their next call, and the calls of native drivers wait in [`DriverQueues`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use access::Subject;
use libactor::Pid;
use protocol::messages::Call;
use protocol::{AgentId, FrameworkId, Label, Operation, TaskId, TaskInfo};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::{Semaphore, mpsc};

use crate::core::{Change, Input, Master};
use crate::edge::limits::{MAX_CALLS_BEHIND_HOOKS, MAX_HOOK_ITEMS, MAX_RUNNING_HOOKS};
use crate::edge::view::Feeder;

/// Reason why a [`Hook`] has failed. The master only logs it.
pub type HookError = Box<dyn std::error::Error + Send + Sync>;

/// Code that a master calls for launched tasks and removed agents. `docs/plugins.md` lists the events.
pub trait Hook: Debug + Send + Sync {
    /// Handles an event, and returns its output, or `Null` without one. May block.
    ///
    /// # Errors
    /// The reason of a failure. The master logs it, and continues as if there were no output.
    fn call(&self, event: &str, input: &Value) -> Result<Value, HookError>;
}

/// The input of the event `launch`.
#[derive(Serialize)]
struct LaunchInput<'a> {
    framework_id: Option<&'a FrameworkId>,
    principal: Option<&'a str>,
    tasks: Vec<LaunchedTask<'a>>,
}

/// A task as hooks see it.
#[derive(Serialize)]
struct LaunchedTask<'a> {
    task_id: &'a TaskId,
    name: &'a str,
    agent_id: &'a AgentId,
    labels: BTreeMap<&'a str, Option<&'a str>>,
    /// In the notation of flags, such as `cpus:1;mem:64`.
    resources: String,
}

/// The input of the event `agents_removed`.
#[derive(Serialize)]
struct RemovedAgents<'a> {
    agent_ids: &'a [AgentId],
}

/// The output of the event `launch`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct LaunchOutput {
    /// New values by task ID and key. An absent value removes the label.
    labels: BTreeMap<String, BTreeMap<String, Option<String>>>,
}

/// The hooks of a master, in the order of their calls.
#[derive(Clone, Debug)]
pub(crate) struct Hooks {
    all: Arc<[Arc<dyn Hook>]>,
    running: Arc<Semaphore>,
}

impl Hooks {
    pub(crate) fn new(all: Vec<Arc<dyn Hook>>) -> Self {
        Self { all: all.into(), running: Arc::new(Semaphore::new(MAX_RUNNING_HOOKS)) }
    }

    /// Lets each hook change the labels of the tasks that a call launches.
    pub(crate) async fn decorate(
        &self,
        subject: &Subject,
        framework_id: Option<&FrameworkId>,
        call: &mut Call,
    ) {
        let Call::Accept { operations, .. } = call else { return };
        for hook in &*self.all {
            let mut tasks: Vec<&mut TaskInfo> = operations.iter_mut().flat_map(launched_tasks).collect();
            for tasks in tasks.chunks_mut(MAX_HOOK_ITEMS) {
                let input = LaunchInput {
                    framework_id,
                    principal: subject.principal.as_deref(),
                    tasks: tasks.iter().map(|task| describe(task)).collect(),
                };
                let output = self.call(hook, "launch", input).await;
                match Option::<LaunchOutput>::deserialize(output) {
                    Ok(output) => relabel(tasks, &output.unwrap_or_default()),
                    Err(error) => tracing::warn!(?hook, %error, "invalid output of a hook"),
                }
            }
        }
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
            tokio::spawn(async move {
                for hook in &*hooks.all {
                    for agent_ids in removed.chunks(MAX_HOOK_ITEMS) {
                        hooks.call(hook, "agents_removed", RemovedAgents { agent_ids }).await;
                    }
                }
            });
        }
    }

    /// Returns the output of a hook, or `Null` if it has failed.
    async fn call(&self, hook: &Arc<dyn Hook>, event: &'static str, input: impl Serialize) -> Value {
        let input = serde_json::to_value(input);
        let permit = self.running.clone().acquire_owned().await;
        let hook = hook.clone();
        let called = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            hook.call(event, &input?)
        });
        called.await.unwrap_or_else(|error| Err(error.into())).unwrap_or_else(|error| {
            tracing::warn!(%error, "hook failed");
            Value::Null
        })
    }
}

fn launched_tasks(operation: &mut Operation) -> &mut [TaskInfo] {
    match operation {
        Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. } => tasks,
        Operation::Change { .. } | Operation::Rejected { .. } => &mut [],
    }
}

fn describe(task: &TaskInfo) -> LaunchedTask<'_> {
    LaunchedTask {
        task_id: &task.task_id,
        name: &task.name,
        agent_id: &task.agent_id,
        labels: task.labels.iter().map(|label| (label.key.as_str(), label.value.as_deref())).collect(),
        resources: task.resources.to_string(),
    }
}

fn relabel(tasks: &mut [&mut TaskInfo], output: &LaunchOutput) {
    for task in tasks {
        let Some(changes) = output.labels.get(task.task_id.as_str()) else { continue };
        task.labels.retain(|label| !changes.contains_key(&label.key));
        let set = changes.iter().filter(|(_, value)| value.is_some());
        task.labels.extend(set.map(|(key, value)| Label { key: key.clone(), value: value.clone() }));
    }
}

/// A queue for each subscribed native driver, if there are hooks. All its inputs pass through it, so that none overtakes a launch.
#[derive(Default)]
pub(crate) struct DriverQueues(BTreeMap<Pid, mpsc::Sender<Input>>);

impl DriverQueues {
    /// Creates the queue of a driver, before it gets its first offer.
    pub(crate) fn open(&mut self, driver: &Pid, hooks: &Hooks, feeder: &Arc<Feeder>) {
        if hooks.all.is_empty() || self.0.contains_key(driver) {
            return;
        }
        let (sender, mut inputs) = mpsc::channel(MAX_CALLS_BEHIND_HOOKS);
        self.0.insert(driver.clone(), sender);
        let hooks = hooks.clone();
        let feeder = feeder.clone();
        tokio::spawn(async move {
            while let Some(mut input) = inputs.recv().await {
                hooks.decorate_input(&mut input).await;
                if feeder.feed(input).await.is_err() {
                    return;
                }
            }
        });
    }

    /// Queues an input from or about a peer. Returns it if the machine must handle it now: there is no queue, or that is full.
    pub(crate) fn pass(&self, peer: &Pid, input: Input) -> Option<Input> {
        let Some(queue) = self.0.get(peer) else { return Some(input) };
        let input = queue.try_send(input).err()?.into_inner();
        if matches!(&input, Input::Scheduler { call, .. } if matches!(call.call, Call::Accept { .. })) {
            tracing::warn!(%peer, "hooks skipped: too many calls of the framework wait for them");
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
    use protocol::{CommandInfo, Filters};
    use serde_json::json;

    use super::*;

    type HookFunction = fn(&Value) -> Result<Value, HookError>;

    #[derive(Debug)]
    struct FunctionHook(HookFunction);

    impl Hook for FunctionHook {
        fn call(&self, _: &str, input: &Value) -> Result<Value, HookError> {
            self.0(input)
        }
    }

    #[tokio::test]
    async fn hooks_change_labels_in_their_order_and_failures_change_nothing() {
        let functions: [HookFunction; 4] = [
            |_| Ok(json!({"labels": {"t0": {"old": null, "team": "red"}, "t100": {"old": "new"}}})),
            |_| Err("crashed".into()),
            |_| Ok(json!({"labels": {"t0": {"team": "blue"}}, "unknown": 1})),
            |input| Ok(json!({"labels": {"t0": {"seen": input["tasks"][0]["labels"].to_string()}}})),
        ];
        let hooks = Hooks::new(functions.map(|one| Arc::new(FunctionHook(one)) as Arc<dyn Hook>).into());
        let task = |number| TaskInfo {
            labels: vec![Label { key: "old".into(), value: None }],
            ..TaskInfo::command(
                format!("t{number}"),
                "S".into(),
                Default::default(),
                CommandInfo::shell("true"),
            )
        };
        let operations = vec![Operation::Launch { tasks: (0..=MAX_HOOK_ITEMS).map(task).collect() }];
        let mut call = Call::Accept { offer_ids: Vec::new(), operations, filters: Filters::default() };
        hooks.decorate(&Subject::ADMIN, None, &mut call).await;
        let Call::Accept { mut operations, .. } = call else { unreachable!() };
        let labels = Vec::from_iter(
            launched_tasks(&mut operations[0]).iter().map(|task| json!(describe(task).labels)),
        );
        assert_eq!(labels[0], json!({"team": "red", "seen": r#"{"team":"red"}"#}));
        assert_eq!(labels[1], json!({"old": null}));
        assert_eq!(labels[100], json!({"old": "new"}));
    }
}
