//! A framework with constant load: some tasks that run until the end, and a sequence of short ones. It
//! records the states of its tasks, and states that must not occur.

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use libactor::{Clock, Time};
use protocol::messages::{MasterInfo, ReconcileTask};
use scheduler_driver::protocol::{
    Capability, CommandInfo, Filters, FrameworkId, FrameworkInfo, Offer, Operation, TaskId, TaskInfo,
    TaskState, TaskStatus,
};
use scheduler_driver::{Scheduler, SchedulerDriver, Token};

use crate::http::TIMEOUT;

/// Number of tasks that run until the end.
const LONG_TASKS: usize = 3;
/// Maximum number of active short tasks.
const MAX_SHORT_TASKS: usize = 4;

#[derive(Clone, Debug)]
pub(crate) struct LoadTask {
    pub(crate) launched: Time,
    pub(crate) states: Vec<TaskState>,
}

#[derive(Debug, Default)]
pub(crate) struct LoadState {
    pub(crate) framework_id: Option<FrameworkId>,
    pub(crate) subscribed: usize,
    pub(crate) tasks: BTreeMap<TaskId, LoadTask>,
    pub(crate) violations: Vec<String>,
    next: usize,
}

/// The handle of the framework.
pub(crate) struct LoadFramework {
    clock: Clock,
    state: Arc<(Mutex<LoadState>, Condvar)>,
    driver: SchedulerDriver,
}

impl LoadFramework {
    /// Subscribes the framework, on the network of the calling thread.
    pub(crate) fn start(masters: &str, token: Token) -> Self {
        let clock = Clock::real();
        let state: Arc<(Mutex<LoadState>, Condvar)> = Arc::default();
        let framework = FrameworkInfo {
            failover_timeout: Duration::from_secs(3600),
            checkpoint: true,
            capabilities: [Capability::PartitionAware].into(),
            ..FrameworkInfo::new("load")
        };
        let scheduler = LoadScheduler { clock: clock.clone(), state: state.clone() };
        let driver = SchedulerDriver::builder(scheduler, framework, masters).token(token).build().unwrap();
        driver.start();
        Self { clock, state, driver }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, LoadState> {
        self.state.0.lock().unwrap()
    }

    /// Waits until the state fulfills a condition. Meanwhile, tasks without any update are reconciled.
    pub(crate) fn wait_for(&self, what: &str, condition: impl Fn(&LoadState) -> bool) -> Duration {
        let start = self.clock.now();
        let mut state = self.state();
        while !condition(&state) {
            assert!(self.clock.now().since(start) < TIMEOUT, "timeout while waiting for {what}: {state:#?}");
            let unreported = state.unreported(self.clock.now());
            if !unreported.is_empty() {
                self.driver.reconcile_tasks(unreported);
            }
            state = self.state.1.wait_timeout(state, Duration::from_millis(500)).unwrap().0;
        }
        self.clock.now().since(start)
    }

    /// Waits until all long tasks run.
    pub(crate) fn wait_for_long_tasks(&self) {
        self.wait_for("a running task", |state| {
            let running = state.long().filter(|task| task.states.contains(&TaskState::Running));
            running.count() == LONG_TASKS
        });
    }

    /// Waits until a task runs that was launched after this call. Returns the time that this took.
    pub(crate) fn wait_for_new_task(&self) -> Duration {
        let start = self.clock.now();
        self.wait_for("a new task", |state| {
            let new = |task: &LoadTask| task.launched >= start && task.states.contains(&TaskState::Running);
            state.tasks.values().any(new)
        })
    }

    pub(crate) fn stop(&self) {
        self.driver.stop(false);
        self.driver.join();
    }
}

impl LoadState {
    fn long(&self) -> impl Iterator<Item = &LoadTask> {
        self.tasks.iter().filter(|(id, _)| id.as_str().starts_with("long")).map(|(_, task)| task)
    }

    /// Returns the tasks without any update that were launched a while ago. Their launch may have been lost
    /// with a master.
    fn unreported(&self, now: Time) -> Vec<ReconcileTask> {
        let late =
            |task: &LoadTask| task.states.is_empty() && now.since(task.launched) > Duration::from_secs(2);
        let unreported = self.tasks.iter().filter(|(_, task)| late(task));
        unreported.map(|(task_id, _)| ReconcileTask { task_id: task_id.clone(), agent_id: None }).collect()
    }

    fn record_update(&mut self, status: &TaskStatus) {
        let Some(task) = self.tasks.get_mut(&status.task_id) else {
            return self.violations.push(format!("update of the unknown task {}", status.task_id));
        };
        let long = status.task_id.as_str().starts_with("long");
        let ran = task.states.contains(&TaskState::Running);
        let terminated = task.states.last().is_some_and(|state| state.is_terminal());
        let repeated = task.states.last() == Some(&status.state);
        let violation = match status.state {
            TaskState::Staging | TaskState::Starting | TaskState::Running => terminated,
            TaskState::Finished => long,
            // A task that never ran may have been lost on its way to the agent.
            _ => ran || (terminated && !repeated),
        };
        task.states.push(status.state);
        if violation {
            let states = task.states.clone();
            self.violations
                .push(format!("illegal states of {}: {states:?}: {:?}", status.task_id, status.message));
        }
    }
}

struct LoadScheduler {
    clock: Clock,
    state: Arc<(Mutex<LoadState>, Condvar)>,
}

impl LoadScheduler {
    fn tasks_for(&self, offer: &Offer) -> Vec<TaskInfo> {
        let mut state = self.state.0.lock().unwrap();
        // A launch that was lost with a master stays unknown for ever.
        let is_over = |state: &TaskState| state.is_terminal() || *state == TaskState::Unknown;
        let alive = |task: &&LoadTask| !task.states.last().is_some_and(is_over);
        let long = state.long().filter(alive).count();
        let all = state.tasks.values().filter(alive).count();
        let (name, script) = if long < LONG_TASKS {
            ("long", "exec sleep 100000")
        } else if all < LONG_TASKS + MAX_SHORT_TASKS {
            ("short", "exec sleep 0.1")
        } else {
            return Vec::new();
        };
        state.next += 1;
        let now = self.clock.now();
        let id = format!("{name}-{}", state.next);
        state.tasks.insert(id.as_str().into(), LoadTask { launched: now, states: Vec::new() });
        let resources = "cpus:0.1;mem:32".parse().expect("resources");
        vec![TaskInfo::command(id, offer.agent_id.clone(), resources, CommandInfo::shell(script))]
    }
}

impl Scheduler for LoadScheduler {
    fn registered(&mut self, _: &SchedulerDriver, framework_id: &FrameworkId, _: &MasterInfo) {
        let mut state = self.state.0.lock().unwrap();
        state.framework_id = Some(framework_id.clone());
        state.subscribed += 1;
        self.state.1.notify_all();
    }

    fn reregistered(&mut self, driver: &SchedulerDriver, _: &MasterInfo) {
        self.state.0.lock().unwrap().subscribed += 1;
        driver.reconcile_tasks(Vec::new());
        self.state.1.notify_all();
    }

    fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
        for offer in offers {
            let operations = vec![Operation::Launch { tasks: self.tasks_for(&offer) }];
            driver.accept_offers([offer.id], operations, Filters { refuse: Duration::from_millis(100) });
        }
    }

    fn status_update(&mut self, _: &SchedulerDriver, status: &TaskStatus) {
        self.state.0.lock().unwrap().record_update(status);
        self.state.1.notify_all();
    }

    fn error(&mut self, _: &SchedulerDriver, message: &str) {
        self.state.0.lock().unwrap().violations.push(format!("the driver has stopped: {message}"));
        self.state.1.notify_all();
    }
}
