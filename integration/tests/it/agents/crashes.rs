//! Repeated crashes of an agent while frameworks run tasks with the command executor, with custom executors
//! that use the library, and with custom executors that use the HTTP API.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use libactor::{Clock, Random, Time};
use protocol::{Reason, TaskInfo, TaskState, TaskStatus};
use scheduler_driver::protocol::{AgentId, Operation};

use super::custom_executor::{ExecutorApi, TaskBehavior, executor_info};
use super::test_cluster::{TestCluster, sleep};
use super::test_framework::{TaskHistory, TestFramework};
use crate::http::TIMEOUT;

/// Number of crashes in an ordinary run; `MESETA_AGENT_KILLS` overrides it.
const CRASHES: usize = 6;
/// Number of active tasks of each framework.
const ACTIVE_TASKS: usize = 4;
/// Number of tasks of each framework that run until the end of the test.
const LONG_TASKS: usize = 1;
/// Number of tasks of each custom executor.
const TASKS_PER_EXECUTOR: usize = 6;
/// Interval at which pending kills and messages are sent again.
const RESEND_INTERVAL: Duration = Duration::from_millis(200);

/// A launched task and its expected result.
#[derive(Debug)]
struct ExpectedTask {
    final_state: TaskState,
    /// The custom executor, if the task has one.
    executor: Option<String>,
    /// Whether the executor crashes with one of its tasks.
    executor_crashes: bool,
    must_be_killed: bool,
    awaits_message: bool,
}

/// A framework and its tasks.
struct Workload {
    framework: TestFramework,
    name: String,
    /// The API of its custom executors; `None` if it runs only commands.
    api: Option<ExecutorApi>,
    tasks: BTreeMap<String, ExpectedTask>,
    /// The long tasks exit as soon as this file exists.
    exit_file: String,
}

impl Workload {
    fn new(cluster: &TestCluster, number: usize, api: Option<ExecutorApi>) -> Self {
        let framework = TestFramework::start(cluster, &format!("framework-{number}"), true);
        let exit_file = cluster.shared_dir().join("exit").display().to_string();
        Self { framework, name: format!("t-{number}"), api, tasks: BTreeMap::new(), exit_file }
    }

    /// Launches tasks until enough are active.
    fn launch_tasks(&mut self, cluster: &TestCluster, random: &mut Random) {
        while self.framework.active_tasks() < ACTIVE_TASKS {
            match self.api {
                None => self.launch_command(random),
                Some(api) => self.launch_custom(cluster, api, random),
            }
        }
    }

    fn launch_command(&mut self, random: &mut Random) {
        let number = self.tasks.len();
        let id = format!("{}-{number}", self.name);
        let (script, final_state) = command(number, random, &self.exit_file);
        self.framework.launch(&id, &script);
        let expected = ExpectedTask {
            final_state,
            executor: None,
            executor_crashes: false,
            must_be_killed: final_state == TaskState::Killed,
            awaits_message: false,
        };
        self.tasks.insert(id, expected);
    }

    /// Launches one task with a custom executor, or a group of two.
    fn launch_custom(&mut self, cluster: &TestCluster, api: ExecutorApi, random: &mut Random) {
        let first = self.tasks.len();
        let executor_number = first / TASKS_PER_EXECUTOR;
        let position = first % TASKS_PER_EXECUTOR;
        let remaining = TASKS_PER_EXECUTOR - position;
        let group = remaining >= 2 && random.below(4) == 0;
        let count = if group { 2 } else { 1 };
        let executor_crashes = executor_number % 4 == 3;
        let executor = format!("{}-e{executor_number}", self.name);
        let mut tasks = Vec::new();
        for index in 0..count {
            let number = first + index;
            let last = index + 1 == remaining;
            let millis = random.below(400);
            let behavior = match random.below(6) {
                _ if last && executor_crashes => TaskBehavior::Crash(millis),
                0 => TaskBehavior::Fail(millis),
                1 => TaskBehavior::AwaitMessage,
                // Killing one task of a group kills the whole group.
                2 if !group => TaskBehavior::RunUntilKilled,
                3 => TaskBehavior::Finish(2_000 + millis),
                _ => TaskBehavior::Finish(millis),
            };
            let id = format!("{}-{number}", self.name);
            let expected = ExpectedTask {
                final_state: behavior.final_state(),
                executor: Some(executor.clone()),
                executor_crashes,
                must_be_killed: behavior == TaskBehavior::RunUntilKilled,
                awaits_message: behavior == TaskBehavior::AwaitMessage,
            };
            self.tasks.insert(id.clone(), expected);
            tasks.push((id, behavior.name(last)));
        }
        let info = executor_info(cluster, &executor, api);
        let ids: Vec<String> = tasks.iter().map(|(id, _)| id.clone()).collect();
        let operation = move |agent_id: AgentId| {
            let task = |(id, name): (String, String)| {
                let resources = "cpus:0.1;mem:32".parse().expect("resources");
                let task = TaskInfo::with_executor(id, agent_id.clone(), resources, info.clone());
                TaskInfo { name, ..task }
            };
            let tasks: Vec<TaskInfo> = tasks.into_iter().map(task).collect();
            if group {
                let tasks = tasks.into_iter().map(|task| TaskInfo { executor: None, ..task }).collect();
                Operation::LaunchGroup { executor: info, tasks }
            } else {
                Operation::Launch { tasks }
            }
        };
        // A bit more than two tasks and an executor need.
        let needed = "cpus:0.5;mem:256;disk:4".parse().expect("resources");
        self.framework.launch_on(ids.iter().map(String::as_str), needed, operation);
    }

    /// Sends the pending kills and messages, since earlier ones may have been lost with the agent.
    fn resend(&self) {
        for (id, history) in self.framework.histories() {
            let expected = &self.tasks[id.as_str()];
            let Some(last) = history.statuses.last().filter(|last| !last.state.is_terminal()) else {
                continue;
            };
            // An earlier kill could end the task before it has recorded its run.
            if expected.must_be_killed && self.framework.run_count(id.as_str()) > 0 {
                self.framework.kill(id.as_str());
            }
            if let (true, Some(executor), Some(agent_id)) =
                (expected.awaits_message, &expected.executor, &last.agent_id)
            {
                self.framework.send_message(executor, agent_id);
            }
        }
    }

    fn started_tasks(&self) -> usize {
        self.tasks.keys().filter(|id| self.framework.run_count(id) > 0).count()
    }

    /// Returns the tasks that did not end as expected.
    fn check(&self) -> Vec<String> {
        let histories = self.framework.histories();
        let mut violations = self.framework.violations();
        for (id, expected) in &self.tasks {
            let runs = self.framework.run_count(id);
            let TaskHistory { statuses } = histories[&id.as_str().into()].clone();
            let last = statuses.last();
            let state = last.map(|status| status.state);
            let failed_with_executor = state == Some(TaskState::Failed)
                && last.is_some_and(|status| status.reason == Some(Reason::ExecutorTerminated));
            let as_expected = match runs {
                // The task never started: it was lost on its way to an agent or executor that was down.
                0 => {
                    let lost = matches!(state, Some(TaskState::Lost | TaskState::Dropped | TaskState::Gone));
                    lost || (expected.executor.is_some() && failed_with_executor)
                }
                1 if expected.executor_crashes => state == Some(expected.final_state) || failed_with_executor,
                1 => state == Some(expected.final_state),
                _ => false,
            };
            if !as_expected {
                let statuses: Vec<String> = statuses.iter().map(summary).collect();
                violations
                    .push(format!("{id}: {runs} runs, expected {:?}: {statuses:#?}", expected.final_state));
            }
        }
        violations
    }
}

/// Returns the script of a task, and the state in which the task must end if it starts.
fn command(number: usize, random: &mut Random, exit_file: &str) -> (String, TaskState) {
    let delay = random.below(40) as f64 / 100.0;
    match random.below(9) {
        _ if number < LONG_TASKS => {
            (format!("while [ ! -e {exit_file} ]; do sleep 0.1; done; exit 0"), TaskState::Finished)
        }
        0 => (format!("sleep {}; exit 0", 3.0 + delay), TaskState::Finished),
        1 => (format!("sleep {delay}; exit 3"), TaskState::Failed),
        2 => (format!("sleep {delay}; kill -9 $$"), TaskState::Failed),
        3 => ("exit 0".to_owned(), TaskState::Finished),
        4 => (format!("(sleep 1000 &) ; sleep {delay}; exit 0"), TaskState::Finished),
        5 => ("exec sleep 100000".to_owned(), TaskState::Killed),
        _ => (format!("sleep {delay}; exit 0"), TaskState::Finished),
    }
}

fn summary(status: &TaskStatus) -> String {
    let TaskStatus { state, source, reason, message, uuid, .. } = status;
    format!("{state} {source:?} {reason:?} {message:?} {uuid:?}")
}

struct CrashTest {
    /// Declared first, so that the frameworks stop before their master.
    workloads: Vec<Workload>,
    cluster: TestCluster,
    random: Random,
    clock: Clock,
    last_resend: Time,
}

impl CrashTest {
    fn resend(&mut self) {
        if self.clock.now().since(self.last_resend) > RESEND_INTERVAL {
            self.last_resend = self.clock.now();
            self.workloads.iter().for_each(Workload::resend);
        }
    }

    /// Keeps the frameworks busy for this time.
    fn run_workloads(&mut self, duration: Duration) {
        let until = self.clock.now() + duration;
        loop {
            let now = self.clock.now();
            if now >= until {
                return;
            }
            for workload in &mut self.workloads {
                workload.launch_tasks(&self.cluster, &mut self.random);
            }
            self.resend();
            sleep(Duration::from_millis(20).min(until.since(now)));
        }
    }

    /// Keeps the frameworks busy until each has started a further task, and most of its tasks have started. On a busy
    /// host, that takes longer than any fixed uptime of the agent.
    fn run_until_progress(&mut self) {
        let start = self.clock.now();
        let before: Vec<usize> = self.workloads.iter().map(Workload::started_tasks).collect();
        let has_progressed = |(workload, before): (&Workload, &usize)| {
            workload.started_tasks() > (workload.tasks.len() / 2).max(*before)
        };
        while !self.workloads.iter().zip(&before).all(has_progressed) {
            assert!(
                self.clock.now().since(start) < TIMEOUT * 2,
                "tasks do not start: {}",
                self.describe_active_tasks()
            );
            self.run_workloads(RESEND_INTERVAL);
        }
    }

    /// Describes the active tasks, and appends the agent's log.
    fn describe_active_tasks(&mut self) -> String {
        let mut text = String::new();
        for workload in &self.workloads {
            let histories = workload.framework.histories();
            for (id, history) in histories.iter().filter(|(_, history)| !history.is_terminated()) {
                let statuses: Vec<String> = history.statuses.iter().map(summary).collect();
                text += &format!("{id}: {:?} {statuses:#?}\n", workload.tasks[id.as_str()]);
            }
        }
        text + &self.cluster.agent().log().join("\n")
    }

    /// Waits until all tasks have terminated.
    fn wait_for_tasks(&mut self) {
        let start = self.clock.now();
        while self.workloads.iter().any(|workload| workload.framework.active_tasks() > 0) {
            if self.clock.now().since(self.last_resend) > RESEND_INTERVAL {
                self.workloads.iter().for_each(|workload| workload.framework.reconcile());
            }
            self.resend();
            assert!(
                self.clock.now().since(start) < TIMEOUT * 2,
                "tasks do not terminate: {}",
                self.describe_active_tasks()
            );
            sleep(Duration::from_millis(20));
        }
    }
}

#[test]
fn task_results_survive_repeated_agent_crashes() {
    let crashes = std::env::var("MESETA_AGENT_KILLS").map_or(CRASHES, |text| text.parse().unwrap());
    let seed = std::env::var("MESETA_AGENT_SEED").map_or(1, |text| text.parse().unwrap());
    let clock = Clock::real();
    let start = clock.now();
    let cluster = TestCluster::start();
    let apis = [None, None, None, Some(ExecutorApi::Library), Some(ExecutorApi::Http)];
    let workloads = apis.into_iter().enumerate().map(|(number, api)| Workload::new(&cluster, number, api));
    let workloads = workloads.collect();
    let random = Random::new(seed);
    let mut test = CrashTest { workloads, cluster, random, clock: clock.clone(), last_resend: start };
    for crash in 0..crashes {
        // The other crashes can also interrupt the recovery.
        if crash % 2 == 0 {
            test.run_until_progress();
        }
        let uptime = Duration::from_millis(50 + test.random.below(1_200));
        test.run_workloads(uptime);
        test.cluster.kill_agent();
        if test.random.below(3) == 0 {
            sleep(Duration::from_millis(test.random.below(400)));
        }
        test.cluster.spawn_agent(&[], &[]);
        for workload in &test.workloads {
            let violations = workload.framework.violations();
            assert!(violations.is_empty(), "after crash {crash}: {violations:#?}");
        }
    }
    test.run_until_progress();
    fs::write(test.cluster.shared_dir().join("exit"), "").unwrap();
    test.wait_for_tasks();
    let CrashTest { cluster, workloads, .. } = &test;
    let violations: Vec<String> = workloads.iter().flat_map(Workload::check).collect();
    assert!(violations.is_empty(), "{violations:#?} {:#?}", cluster.panics());
    cluster.wait_until_clean();
    for workload in workloads {
        let tasks = workload.tasks.len();
        let started = workload.started_tasks();
        let messages = workload.framework.messages();
        println!("{:?}: {started} of {tasks} tasks have started, {messages} messages", workload.api);
    }
    println!("{crashes} crashes, {:?}", clock.now().since(start));
}
