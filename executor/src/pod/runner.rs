//! Runs the groups of a default executor.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use driver::seed;
use libactor::Machine;
use protocol::serving::WITHDRAW_MESSAGE;
use protocol::time_limit::NewTimeLimit;
use protocol::{Capability, ContainerId, TaskId, TaskInfo, TaskState, TaskStatus, Uuid};
use tokio::sync::{mpsc, watch};

use super::client::AgentClient;
use super::container::TaskContainer;
use super::group::{Input, MemberEvent, Output, PodGroup, StopSignal};
use crate::ExecutorDriver;
use crate::core::{Callback, SessionConfig};
use crate::serving::ServingReporter;

/// Capacity of the channel for events of containers, which wait if it is full.
const EVENT_CAPACITY: usize = 16;

pub(super) struct PodRunner {
    driver: ExecutorDriver,
    agent: Arc<AgentClient>,
    container_id: ContainerId,
    /// Variables that all tasks inherit.
    environment: Vec<(String, String)>,
    /// Time from the request to shut down to the kill of the executor. Tasks may use four fifths of it.
    shutdown_grace: Duration,
    /// Whether the framework has the capability TASK_KILLING_STATE.
    reports_killing: bool,
    /// Whether a shutdown callback is running. It returns when all groups have ended.
    shutting_down: bool,
    groups: Vec<PodGroup>,
    signals: BTreeMap<ContainerId, watch::Sender<Option<StopSignal>>>,
    /// The newest TASK_RUNNING of each task while the agent restarts. Absent while it is connected.
    deferred: Option<BTreeMap<TaskId, TaskStatus>>,
    serving: ServingReporter,
}

impl PodRunner {
    pub(super) fn new(
        driver: ExecutorDriver,
        agent: Arc<AgentClient>,
        config: &SessionConfig,
        environment: Vec<(String, String)>,
    ) -> Self {
        Self {
            driver,
            agent,
            container_id: config.container_id.clone(),
            environment,
            shutdown_grace: config.shutdown_grace,
            reports_killing: false,
            shutting_down: false,
            groups: Vec::new(),
            signals: BTreeMap::new(),
            deferred: None,
            serving: ServingReporter::default(),
        }
    }

    /// Runs until the session is over. Stops the driver when the last group has ended.
    pub(super) async fn run(mut self, mut callbacks: mpsc::Receiver<Callback>) {
        let (sender, mut events) = mpsc::channel(EVENT_CAPACITY);
        let clock = self.agent.clock.clone();
        loop {
            let mut out = Vec::new();
            let deadline = self.groups.iter().filter_map(PodGroup::deadline).min();
            tokio::select! {
                callback = callbacks.recv() => match callback {
                    Some(callback) => self.handle_callback(callback, &mut out),
                    None => return,
                },
                Some((container_id, event)) = events.recv() => {
                    self.feed(&Input::Container { container_id, event }, &mut out);
                }
                () = async { clock.sleep_until(deadline.unwrap_or_default()).await }, if deadline.is_some() => {
                    self.groups.iter_mut().for_each(|group| group.tick(clock.now(), &mut out));
                }
            }
            for output in out {
                self.execute(output, &sender);
            }
            let had_groups = !self.groups.is_empty();
            self.groups.retain(|group| !group.has_ended());
            if self.groups.is_empty() {
                if std::mem::take(&mut self.shutting_down) {
                    self.driver.callback_returned();
                } else if had_groups {
                    self.driver.stop();
                }
            }
        }
    }

    fn handle_callback(&mut self, callback: Callback, out: &mut Vec<Output>) {
        match callback {
            Callback::Registered { framework, .. } => {
                self.reports_killing = framework.can(Capability::TaskKillingState);
            }
            Callback::Launch(task) => self.launch(vec![task], out),
            Callback::LaunchGroup(tasks) => self.launch(tasks, out),
            Callback::Kill { task_id, kill_policy } => {
                self.feed(
                    &Input::Kill { task_id, grace: kill_policy.and_then(|policy| policy.grace_period) },
                    out,
                );
            }
            Callback::Shutdown | Callback::Error(_) => {
                self.shutting_down = true;
                return self.feed(&Input::Shutdown { within: self.shutdown_grace * 4 / 5 }, out);
            }
            Callback::Disconnected => {
                self.serving.set_observable(false);
                self.deferred.get_or_insert_default();
            }
            Callback::Reregistered { .. } => {
                self.serving.set_observable(true);
                out.extend(self.deferred.take().unwrap_or_default().into_values().map(Output::Update));
            }
            Callback::Message(message) if message == WITHDRAW_MESSAGE => self.serving.withdraw(),
            Callback::Message(message) => {
                // A change that arrives before the tasks is not confirmed, so the framework repeats it.
                if let Some(change) = NewTimeLimit::from_message(&message).filter(|_| !self.groups.is_empty())
                {
                    self.feed(&Input::TimeLimit(change), out);
                    self.driver.send_framework_message(message);
                }
            }
        }
        self.driver.callback_returned();
    }

    fn launch(&mut self, tasks: Vec<TaskInfo>, out: &mut Vec<Output>) {
        for task in &tasks {
            self.serving.follow(task, &self.agent.clock);
        }
        let name = || Uuid::from_random(u128::from(seed()) << 64 | u128::from(seed())).to_string();
        let mut group = PodGroup::new(tasks.into_iter().map(|task| (self.container_id.child(&name()), task)));
        group.handle(self.agent.clock.now(), Input::Start, out);
        self.groups.push(group);
    }

    fn feed(&mut self, input: &Input, out: &mut Vec<Output>) {
        let now = self.agent.clock.now();
        self.groups.iter_mut().for_each(|group| group.handle(now, input.clone(), out));
    }

    fn execute(&mut self, output: Output, events: &mpsc::Sender<(ContainerId, MemberEvent)>) {
        match output {
            Output::Launch { container_id, task } => {
                let (sender, signals) = watch::channel(None);
                self.signals.retain(|_, sender| !sender.is_closed());
                self.signals.insert(container_id.clone(), sender);
                let container =
                    TaskContainer { id: container_id, agent: self.agent.clone(), events: events.clone() };
                libactor::task::spawn(container.run(task, self.environment.clone(), signals));
            }
            Output::Signal { container_id, signal } => {
                if let Some(sender) = self.signals.get(&container_id) {
                    sender.send_replace(Some(signal));
                }
            }
            Output::Warn { container_id, warning } => {
                let container =
                    TaskContainer { id: container_id, agent: self.agent.clone(), events: events.clone() };
                libactor::task::spawn(container.warn(warning));
            }
            Output::Update(status) => self.update(status),
        }
    }

    fn update(&mut self, status: TaskStatus) {
        self.serving.observe(&status);
        if let Some(deferred) = &mut self.deferred {
            if status.state == TaskState::Running {
                return drop(deferred.insert(status.task_id.clone(), status));
            }
            if let Some(running) = deferred.remove(&status.task_id) {
                self.driver.send_status_update(running);
            }
        }
        if status.state != TaskState::Killing || self.reports_killing {
            self.driver.send_status_update(status);
        }
    }
}
