//! A minimal framework that runs equal tasks and stores nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use libactor::Clock;
use protocol::wire::v1;
use protocol::{CommandInfo, Filters, FrameworkInfo, Offer, Resources, TaskInfo, TaskState, TaskStatus};
use scheduler_driver::{Scheduler, SchedulerDriver};

/// Resources of each task.
const TASK_RESOURCES: &str = "cpus:0.1;mem:32";
/// Filter for the unused part of an offer. The framework revives its offers when a task has ended.
const UNUSED: Filters = Filters { refuse: Duration::from_secs(60) };
/// Maximum number of unread events. The scheduler blocks when there are more.
const MAX_EVENTS: usize = 1024;
/// Time without a status update after which the benchmark fails.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs tasks on a cluster. Each call subscribes a new framework.
pub(crate) struct TaskRunner {
    /// Address of the master.
    master: String,
    /// Container of all tasks.
    container: Option<v1::ContainerInfo>,
}

/// The times of tasks that have run at once.
pub(crate) struct RunTimes {
    /// Time from the start of the framework until the last task has finished.
    pub(crate) elapsed: Duration,
    /// Time of each task from its first status to its terminal one.
    pub(crate) tasks: Vec<Duration>,
}

impl TaskRunner {
    /// Returns a runner for the master at this address.
    pub(crate) fn new(master: &str, container: Option<v1::ContainerInfo>) -> Self {
        Self { master: master.to_owned(), container }
    }

    /// Runs this many tasks of `true`, as many at once as the cluster allows.
    ///
    /// # Errors
    /// A task does not finish successfully.
    pub(crate) fn run_all(&self, count: usize) -> anyhow::Result<RunTimes> {
        let clock = Clock::real();
        let start = clock.now();
        let framework = self.subscribe(count, CommandInfo::argv("true", ["true"]))?;
        let mut first_updates = BTreeMap::new();
        let mut finished = BTreeMap::new();
        while finished.len() < count {
            let status = framework.next_update()?;
            let first_update = *first_updates.entry(status.task_id.clone()).or_insert(clock.now());
            if status.state.is_terminal() {
                ensure!(status.state == TaskState::Finished, "a task of 'true' has failed: {status:?}");
                finished.entry(status.task_id).or_insert(clock.now().since(first_update));
            }
        }
        let elapsed = clock.now().since(start);
        framework.stop();
        Ok(RunTimes { elapsed, tasks: finished.into_values().collect() })
    }

    /// Starts this many tasks, and returns the time from the request to kill them to the last terminal status.
    ///
    /// # Errors
    /// A task does not start, or does not end.
    pub(crate) fn kill_all(&self, count: usize) -> anyhow::Result<Duration> {
        let framework = self.subscribe(count, CommandInfo::argv("sleep", ["sleep", "1000"]))?;
        let mut running = BTreeSet::new();
        while running.len() < count {
            let status = framework.next_update()?;
            ensure!(!status.state.is_terminal(), "a sleeping task has terminated: {status:?}");
            if status.state == TaskState::Running {
                running.insert(status.task_id);
            }
        }
        let clock = Clock::real();
        let start = clock.now();
        for task_id in &running {
            framework.driver.kill_task(task_id);
        }
        while !running.is_empty() {
            let status = framework.next_update()?;
            if status.state.is_terminal() {
                running.remove(&status.task_id);
            }
        }
        let elapsed = clock.now().since(start);
        framework.stop();
        Ok(elapsed)
    }

    fn subscribe(&self, count: usize, command: CommandInfo) -> anyhow::Result<RunningFramework> {
        let (sender, events) = sync_channel(MAX_EVENTS);
        let scheduler = EqualTasks {
            command,
            container: self.container.clone(),
            resources: TASK_RESOURCES.parse()?,
            unlaunched: count,
            events: sender,
        };
        let driver = SchedulerDriver::new(scheduler, FrameworkInfo::new("bench"), &self.master)?;
        driver.start();
        Ok(RunningFramework { driver, events })
    }
}

struct RunningFramework {
    driver: SchedulerDriver,
    events: Receiver<anyhow::Result<TaskStatus>>,
}

impl RunningFramework {
    fn next_update(&self) -> anyhow::Result<TaskStatus> {
        self.events.recv_timeout(UPDATE_TIMEOUT).context("the framework receives no status update")?
    }

    fn stop(self) {
        // The driver cannot end while the scheduler waits for room in the channel.
        drop(self.events);
        self.driver.stop(false);
        self.driver.join();
    }
}

/// Launches as many tasks on each offer as fit, and reports all updates.
struct EqualTasks {
    command: CommandInfo,
    container: Option<v1::ContainerInfo>,
    resources: Resources,
    unlaunched: usize,
    events: SyncSender<anyhow::Result<TaskStatus>>,
}

impl EqualTasks {
    fn tasks_for(&mut self, offer: &Offer) -> Vec<TaskInfo> {
        let mut remaining = offer.resources.clone();
        let mut tasks = Vec::new();
        while self.unlaunched > 0
            && let Some(resources) = remaining.find(&self.resources, &offer.role)
        {
            remaining -= &resources;
            self.unlaunched -= 1;
            let id = format!("task-{}", self.unlaunched);
            let mut task = TaskInfo::command(id, offer.agent_id.clone(), resources, self.command.clone());
            task.set_details(v1::TaskInfo { container: self.container.clone(), ..Default::default() });
            tasks.push(task);
        }
        tasks
    }

    fn report(&self, event: anyhow::Result<TaskStatus>) {
        // Callbacks run on a thread of their own, which may block.
        if self.events.send(event).is_err() {
            tracing::debug!("the benchmark no longer reads the events of its framework");
        }
    }
}

impl Scheduler for EqualTasks {
    fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
        for offer in offers {
            let tasks = self.tasks_for(&offer);
            if tasks.is_empty() {
                driver.decline_offers([offer.id], UNUSED);
            } else {
                driver.launch_tasks_with([offer.id], tasks, UNUSED);
            }
        }
        if self.unlaunched == 0 {
            driver.suppress_offers([]);
        }
    }

    fn status_update(&mut self, driver: &SchedulerDriver, status: &TaskStatus) {
        if status.state.is_terminal() && self.unlaunched > 0 {
            driver.revive_offers([]);
        }
        self.report(Ok(status.clone()));
    }

    fn error(&mut self, _: &SchedulerDriver, message: &str) {
        self.report(Err(anyhow::anyhow!("the master has rejected the framework: {message}")));
    }
}
