//! Custom executors for tests. They are started from this test program, and use the executor library or the
//! HTTP API.
//!
//! The name of a task tells the executor what to do ([`TaskBehavior`]). An executor exits when it has been
//! idle for a while.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::exit;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use executor::{Executor, ExecutorDriver};
use libactor::{Clock, Time};
use protocol::{CommandInfo, ExecutorInfo, KillPolicy, Source, TaskId, TaskInfo, TaskState, TaskStatus};

use super::http_executor;
use super::test_cluster::{CLUSTER_VARIABLE, TestCluster, sleep};

/// Environment variable that makes this program run as an executor, with the [`ExecutorApi`] to use.
const API_VARIABLE: &str = "MESETA_TEST_EXECUTOR";
/// Environment variable with [`TestCluster::shared_dir`].
const SHARED_DIR_VARIABLE: &str = "MESETA_TEST_SHARED_DIR";
/// Time after which an idle executor exits.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which an idle executor exits if it has received its last task.
const IDLE_TIMEOUT_AFTER_LAST_TASK: Duration = Duration::from_secs(1);

/// The API with which an executor talks to its agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExecutorApi {
    Library,
    Http,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TaskBehavior {
    /// Finishes after this number of milliseconds.
    Finish(u64),
    /// Fails after this number of milliseconds.
    Fail(u64),
    /// Finishes when the executor receives a message.
    AwaitMessage,
    RunUntilKilled,
    /// Crashes the executor after this number of milliseconds.
    Crash(u64),
}

impl TaskBehavior {
    /// Returns the name of a task with this behavior. `last`: the executor receives no more tasks.
    pub(crate) fn name(self, last: bool) -> String {
        let text = match self {
            Self::Finish(millis) => format!("finish {millis}"),
            Self::Fail(millis) => format!("fail {millis}"),
            Self::AwaitMessage => "message 0".to_owned(),
            Self::RunUntilKilled => "run 0".to_owned(),
            Self::Crash(millis) => format!("crash {millis}"),
        };
        if last { text + " last" } else { text }
    }

    fn parse(name: &str) -> Self {
        let mut words = name.split(' ');
        let kind = words.next().unwrap();
        let millis = words.next().unwrap().parse().unwrap();
        match kind {
            "finish" => Self::Finish(millis),
            "fail" => Self::Fail(millis),
            "message" => Self::AwaitMessage,
            "run" => Self::RunUntilKilled,
            "crash" => Self::Crash(millis),
            other => panic!("unknown task behavior '{other}'"),
        }
    }

    /// Returns the state in which the task must end if it starts and its executor does not crash.
    pub(crate) fn final_state(self) -> TaskState {
        match self {
            Self::Finish(_) | Self::AwaitMessage => TaskState::Finished,
            Self::Fail(_) | Self::Crash(_) => TaskState::Failed,
            Self::RunUntilKilled => TaskState::Killed,
        }
    }
}

pub(crate) fn executor_info(cluster: &TestCluster, id: &str, api: ExecutorApi) -> ExecutorInfo {
    let program = std::env::current_exe().unwrap().display().to_string();
    let arguments =
        [&program, "--exact", "agents::custom_executor::run_as_executor", "--ignored", "--nocapture"];
    let mut command = CommandInfo::argv(program.clone(), arguments.map(ToOwned::to_owned));
    let variables = [
        (CLUSTER_VARIABLE, cluster.name.clone()),
        (API_VARIABLE, format!("{api:?}")),
        (SHARED_DIR_VARIABLE, cluster.shared_dir().display().to_string()),
    ];
    command.environment.0.extend(variables.map(|(name, value)| (name.to_owned(), value)));
    let mut info = ExecutorInfo::new(id, command);
    info.resources = "cpus:0.1;mem:128;disk:4".parse().unwrap();
    info
}

/// Runs the executor.
#[test]
#[ignore = "helper: agents start it as an executor"]
fn run_as_executor() {
    let api = std::env::var(API_VARIABLE).unwrap();
    let shared_dir = PathBuf::from(std::env::var(SHARED_DIR_VARIABLE).unwrap());
    if api == format!("{:?}", ExecutorApi::Http) {
        return http_executor::run(&shared_dir);
    }
    let driver = ExecutorDriver::new(LibraryExecutor { tasks: None, shared_dir }).unwrap();
    driver.run();
    assert_eq!(driver.error(), None);
}

/// Reports the progress of tasks to the agent.
pub(super) trait StatusReporter: Send + 'static {
    fn report(&self, task_id: &str, state: TaskState);
    /// Called when the executor has been idle for too long.
    fn idle(&self);
}

/// The tasks of an executor. Clones refer to the same tasks.
#[derive(Clone)]
pub(super) struct ExecutorTasks(Arc<Mutex<Inner>>);

struct Inner {
    reporter: Box<dyn StatusReporter>,
    shared_dir: PathBuf,
    active: BTreeMap<String, TaskBehavior>,
    last_task_received: bool,
    idle_since: Time,
}

impl ExecutorTasks {
    pub(super) fn new(reporter: impl StatusReporter, shared_dir: &Path) -> Self {
        let clock = Clock::real();
        let inner = Inner {
            reporter: Box::new(reporter),
            shared_dir: shared_dir.to_owned(),
            active: BTreeMap::new(),
            last_task_received: false,
            idle_since: clock.now(),
        };
        let tasks = Self(Arc::new(Mutex::new(inner)));
        let watched = tasks.clone();
        std::thread::spawn(move || watched.detect_idle(&clock));
        tasks
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap()
    }

    /// Runs until the process exits.
    fn detect_idle(&self, clock: &Clock) {
        loop {
            sleep(Duration::from_millis(100));
            let mut inner = self.lock();
            let timeout = if inner.last_task_received { IDLE_TIMEOUT_AFTER_LAST_TASK } else { IDLE_TIMEOUT };
            if !inner.active.is_empty() {
                inner.idle_since = clock.now();
            } else if clock.now().since(inner.idle_since) > timeout {
                inner.reporter.idle();
            }
        }
    }

    /// Starts a task, and records the start in a file that is named after the task.
    pub(super) fn launch(&self, task_id: &str, name: &str) {
        let mut inner = self.lock();
        let path = inner.shared_dir.join(task_id);
        let mut starts = File::options().create(true).append(true).open(path).unwrap();
        writeln!(starts, "started").unwrap();
        let behavior = TaskBehavior::parse(name);
        inner.last_task_received |= name.ends_with(" last");
        inner.active.insert(task_id.to_owned(), behavior);
        inner.reporter.report(task_id, TaskState::Running);
        drop(inner);
        if let TaskBehavior::Finish(millis) | TaskBehavior::Fail(millis) | TaskBehavior::Crash(millis) =
            behavior
        {
            let tasks = self.clone();
            let task_id = task_id.to_owned();
            std::thread::spawn(move || {
                sleep(Duration::from_millis(millis));
                if matches!(behavior, TaskBehavior::Crash(_)) {
                    exit(7);
                }
                tasks.terminate(&task_id, behavior.final_state());
            });
        }
    }

    fn terminate(&self, task_id: &str, state: TaskState) {
        let mut inner = self.lock();
        if inner.active.remove(task_id).is_some() {
            inner.reporter.report(task_id, state);
        }
    }

    pub(super) fn kill(&self, task_id: &str) {
        self.terminate(task_id, TaskState::Killed);
    }

    /// Finishes the tasks that wait for a message.
    pub(super) fn message_received(&self) {
        let waiting: Vec<String> = self
            .lock()
            .active
            .iter()
            .filter(|(_, behavior)| **behavior == TaskBehavior::AwaitMessage)
            .map(|(id, _)| id.clone())
            .collect();
        waiting.iter().for_each(|task_id| self.terminate(task_id, TaskState::Finished));
    }

    pub(super) fn kill_all(&self) {
        let active: Vec<String> = self.lock().active.keys().cloned().collect();
        active.iter().for_each(|task_id| self.kill(task_id));
    }
}

impl StatusReporter for ExecutorDriver {
    fn report(&self, task_id: &str, state: TaskState) {
        self.send_status_update(TaskStatus::new(task_id.into(), state, Source::Executor));
    }

    fn idle(&self) {
        self.stop();
    }
}

struct LibraryExecutor {
    tasks: Option<ExecutorTasks>,
    shared_dir: PathBuf,
}

impl LibraryExecutor {
    fn tasks(&mut self, driver: &ExecutorDriver) -> &ExecutorTasks {
        let shared_dir = &self.shared_dir;
        self.tasks.get_or_insert_with(|| ExecutorTasks::new(driver.clone(), shared_dir))
    }
}

impl Executor for LibraryExecutor {
    fn launch_task(&mut self, driver: &ExecutorDriver, task: TaskInfo) {
        self.tasks(driver).launch(task.task_id.as_str(), &task.name);
    }

    fn kill_task(&mut self, driver: &ExecutorDriver, task_id: &TaskId, _: Option<KillPolicy>) {
        self.tasks(driver).kill(task_id.as_str());
    }

    fn framework_message(&mut self, driver: &ExecutorDriver, data: Bytes) {
        self.tasks(driver).message_received();
        driver.send_framework_message(data);
    }

    fn shutdown(&mut self, driver: &ExecutorDriver) {
        self.tasks(driver).kill_all();
    }
}
