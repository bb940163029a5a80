use libactor::detect::Leader;
use libactor::{Machine, Pid, Time};
use protocol::messages::{AgentCall, AgentEvent, ExecutorCallKind};
use protocol::{
    AgentInfo, CommandInfo, ContainerId, ExecutorId, ExecutorInfo, Owner, Source, TaskId, TaskInfo,
    TaskState, TaskStatus, Uuid,
};

use super::*;
use crate::core::limits::{
    MAX_COMPLETED_EXECUTORS, MAX_COMPLETED_EXECUTORS_PER_FRAMEWORK, MAX_COMPLETED_FRAMEWORKS,
    MAX_COMPLETED_TASKS, MAX_COMPLETED_TASKS_PER_EXECUTOR,
};
use crate::core::{AgentConfig, Input, RequestId};

/// An agent whose status updates are acknowledged at once.
pub(in crate::core) struct Harness {
    pub(in crate::core) agent: Agent,
    master: Pid,
    launched: Option<ContainerId>,
    /// Runs whose sandbox was detached, and whether each was the last run of its executor.
    detached: Vec<(ContainerId, bool)>,
    next_task: u128,
}

impl Harness {
    pub(in crate::core) fn new() -> Self {
        let pid: Pid = "slave(1)@10.0.0.9:5051".parse().unwrap();
        let master: Pid = "master@10.0.0.1:5050".parse().unwrap();
        let resources = "cpus:4".parse().unwrap();
        let attributes = Default::default();
        let info =
            AgentInfo { domain: None, hostname: "host".into(), port: 5051, resources, attributes, id: None };
        let agent = Agent::new_recovered(AgentConfig::new(pid, info, ""), 1);
        let mut harness =
            Self { agent, master: master.clone(), launched: None, detached: Vec::new(), next_task: 0 };
        harness.feed(Input::MasterDetected { master: Some(Leader { pid: master, epoch: 1 }) });
        harness.master(AgentEvent::Registered { agent_id: "S".into(), ping_timeout: Default::default() });
        harness
    }

    pub(in crate::core) fn feed(&mut self, input: Input) {
        let mut out = Vec::new();
        self.agent.handle(Time::default(), input, &mut out);
        for output in out {
            match output {
                Output::Checkpoint(batch) => self.feed(Input::Checkpointed { number: batch.number }),
                Output::LaunchContainer(spec) => self.launched = Some(spec.container_id),
                Output::DetachSandbox { container_id, last_run, .. } => {
                    self.detached.push((container_id, last_run))
                }
                Output::ToMaster { call: AgentCall::Update(update), .. } => {
                    let framework_id = update.framework_id;
                    let task_id = update.status.task_id;
                    let uuid = update.status.uuid.unwrap();
                    self.master(AgentEvent::Acknowledge { framework_id, task_id, uuid });
                }
                _ => {}
            }
        }
    }

    pub(in crate::core) fn master(&mut self, event: AgentEvent) {
        self.feed(Input::Master { from: self.master.clone(), event });
    }

    /// Runs a task with an executor. Returns the container if a new one was launched.
    pub(in crate::core) fn run(
        &mut self,
        framework_id: &str,
        executor_id: &str,
    ) -> (TaskId, Option<ContainerId>) {
        self.next_task += 1;
        let task_id = TaskId::from(format!("t{}", self.next_task));
        let framework = FrameworkInfo { id: Some(framework_id.into()), ..FrameworkInfo::new("f") };
        let executor = ExecutorInfo::new(executor_id, CommandInfo::shell("true"));
        let task =
            TaskInfo::with_executor(task_id.clone(), "S".into(), "cpus:0.1".parse().unwrap(), executor);
        self.master(AgentEvent::RunTask { framework, task: task.into(), launch_executor: true });
        (task_id, self.launched.take())
    }

    /// Runs a task whose executor fails to launch.
    fn run_and_fail(&mut self, framework_id: &str, executor_id: &str) -> ContainerId {
        let container_id = self.run(framework_id, executor_id).1.expect("a new executor is launched");
        self.feed(Input::ContainerLaunched { container_id: container_id.clone(), result: Err("no".into()) });
        container_id
    }

    fn run_and_finish(&mut self, framework_id: &str, executor_id: &str) -> TaskId {
        let (task_id, launched) = self.run(framework_id, executor_id);
        let call = |call| Input::HttpCall {
            request_id: RequestId(0),
            framework_id: framework_id.into(),
            executor_id: executor_id.into(),
            stream: Some(Pid::stream(
                &format!("{framework_id}/{executor_id}"),
                "10.0.0.9:5051".parse().unwrap(),
            )),
            call,
        };
        if launched.is_some() {
            self.feed(call(ExecutorCallKind::Subscribe { tasks: Vec::new(), updates: Vec::new() }));
        }
        let mut status = TaskStatus::new(task_id.clone(), TaskState::Finished, Source::Executor);
        status.uuid = Some(Uuid::from_random(self.next_task));
        self.feed(call(ExecutorCallKind::Update(status)));
        task_id
    }
}

#[test]
fn each_list_keeps_its_newest_entries() {
    let mut harness = Harness::new();
    let first = harness.run_and_fail("F", "e");
    let runs: Vec<ContainerId> =
        (0..MAX_COMPLETED_EXECUTORS_PER_FRAMEWORK).map(|_| harness.run_and_fail("F", "e")).collect();
    assert_eq!(harness.detached, [(first, false)], "the executor has newer runs");
    let completed = harness.agent.completed_frameworks().front().unwrap();
    let runs_in_history = completed.completed_executors.iter();
    assert!(
        runs_in_history.map(|run| &run.container_id).eq(&runs),
        "a framework that returns gets its history back"
    );
    assert!(completed.completed_executors.iter().all(|run| run.completed_tasks.len() == 1));
    harness.agent.check();
    harness.detached.clear();
    for number in 0..MAX_COMPLETED_FRAMEWORKS {
        harness.run_and_fail(&format!("G{number}"), "e");
    }
    assert_eq!(harness.agent.completed_frameworks().len(), MAX_COMPLETED_FRAMEWORKS);
    assert!(harness.detached.iter().map(|(id, _)| id).eq(&runs), "the oldest framework is evicted");
    assert_eq!(harness.detached.iter().filter(|(_, last)| *last).count(), 1);
    assert!(harness.detached.last().unwrap().1);
    harness.agent.check();

    let tasks: Vec<TaskId> =
        (0..=MAX_COMPLETED_TASKS_PER_EXECUTOR).map(|_| harness.run_and_finish("H", "e")).collect();
    let executor = &harness.agent.frameworks()[&FrameworkId::from("H")].executors[&ExecutorId::from("e")];
    assert!(executor.completed_tasks.iter().map(|task| &task.task_id).eq(&tasks[1..]));
    harness.agent.check();
}

#[test]
fn total_history_is_bounded() {
    let mut harness = Harness::new();
    for framework in 0..=MAX_COMPLETED_EXECUTORS / MAX_COMPLETED_EXECUTORS_PER_FRAMEWORK {
        let framework_id = format!("F{framework}");
        harness.run(&framework_id, "running");
        for _ in 0..MAX_COMPLETED_EXECUTORS_PER_FRAMEWORK {
            harness.run_and_fail(&framework_id, "e");
        }
    }
    let of_active = harness.agent.frameworks().values().map(|one| one.completed_executors.len());
    let of_completed = harness.agent.completed_frameworks().iter().map(|one| one.completed_executors.len());
    assert_eq!(of_active.chain(of_completed).sum::<usize>(), MAX_COMPLETED_EXECUTORS);
    assert!(!harness.detached.is_empty());
    harness.agent.check();

    let mut harness = Harness::new();
    for executor in 0..=MAX_COMPLETED_TASKS / MAX_COMPLETED_TASKS_PER_EXECUTOR {
        for _ in 0..MAX_COMPLETED_TASKS_PER_EXECUTOR {
            harness.run_and_finish("F", &format!("e{executor}"));
        }
    }
    assert_eq!(harness.agent.workloads.completed_tasks().len(), MAX_COMPLETED_TASKS);
    harness.agent.check();
}

/// A terminated task whose update is not acknowledged is shown with its own run, also if a newer run is active.
#[test]
fn unacknowledged_task_stays_with_its_run() {
    let mut harness = Harness::new();
    harness.feed(Input::Exited { pid: harness.master.clone() });
    let (task_id, old) = harness.run("F", "e");
    harness.feed(Input::ContainerLaunched { container_id: old.unwrap(), result: Err("no".into()) });
    let (other, _) = harness.run("F", "e");
    let framework = &harness.agent.frameworks()[&FrameworkId::from("F")];
    let run = &framework.completed_executors[0];
    let executor = &framework.executors[&ExecutorId::from("e")];
    assert!(framework.unacknowledged_of(run).map(|task| &task.task_id).eq([&task_id]));
    assert!(framework.tasks_of(executor).map(|task| &task.task_id).eq([&other]));
    harness.agent.check();
    // The master returns, receives the update, and acknowledges it.
    let reconcile = Vec::new();
    harness.master(AgentEvent::Reregistered {
        agent_id: "S".into(),
        ping_timeout: Default::default(),
        reconcile,
    });
    let run = &harness.agent.frameworks()[&FrameworkId::from("F")].completed_executors[0];
    assert!(run.completed_tasks.iter().map(|task| &task.task_id).eq([&task_id]));
    assert!(run.unacknowledged.is_empty());
    harness.agent.check();
}

#[test]
fn flood_of_one_owner_evicts_no_run_of_another() {
    let mut harness = Harness::new();
    let framework = FrameworkInfo { id: Some("F".into()), ..FrameworkInfo::new("f") };
    let mut task =
        TaskInfo::command("quiet", "S".into(), "cpus:0.1".parse().unwrap(), CommandInfo::shell("true"));
    task.labels = Owner { team: "lab".parse().unwrap(), submitter: None }.labels();
    harness.master(AgentEvent::RunTask { framework, task: task.into(), launch_executor: true });
    let container_id = harness.launched.take().unwrap();
    harness.feed(Input::ContainerLaunched { container_id, result: Err("no".into()) });
    let flood: Vec<ContainerId> =
        (0..MAX_COMPLETED_EXECUTORS_PER_FRAMEWORK).map(|_| harness.run_and_fail("F", "e")).collect();
    assert_eq!(harness.detached, [(flood[0].clone(), false)]);
}

/// Returns an agent on which a task of the team `lab` has failed, with a label of this size.
fn with_history_of_a_team(label_bytes: usize) -> Harness {
    let mut harness = Harness::new();
    let labels = Owner { team: "lab".parse().unwrap(), submitter: None }.labels();
    let framework = FrameworkInfo { id: Some("F".into()), labels: labels.clone(), ..FrameworkInfo::new("f") };
    let mut task =
        TaskInfo::command("t", "S".into(), "cpus:0.1".parse().unwrap(), CommandInfo::shell("true"));
    task.labels = labels;
    task.labels.push(protocol::Label { key: "note".into(), value: Some("x".repeat(label_bytes)) });
    harness.master(AgentEvent::RunTask { framework, task: task.into(), launch_executor: true });
    let container_id = harness.launched.take().unwrap();
    harness.feed(Input::ContainerLaunched { container_id, result: Err("no".into()) });
    harness
}

#[test]
fn history_drops_large_labels_but_not_the_owner() {
    for (bytes, is_retained) in [(100, true), (100_000, false)] {
        let harness = with_history_of_a_team(bytes);
        let run = &harness.agent.completed_frameworks()[0].completed_executors[0];
        for labels in [&run.info.labels, &run.completed_tasks[0].labels] {
            assert_eq!(labels.iter().any(|label| label.key == "note"), is_retained);
            assert_eq!(Owner::of(labels, &FrameworkInfo::new("")).team.as_str(), "lab");
        }
    }
}

#[test]
fn flood_of_frameworks_evicts_none_of_another_team() {
    let mut harness = with_history_of_a_team(0);
    let flood: Vec<ContainerId> = (0..MAX_COMPLETED_FRAMEWORKS)
        .map(|number| harness.run_and_fail(&format!("G{number}"), "e"))
        .collect();
    assert_eq!(harness.detached, [(flood[0].clone(), true)]);
}

#[test]
fn flood_of_completed_tasks_evicts_no_run_of_another_team() {
    let mut harness = with_history_of_a_team(0);
    for executor in 0..MAX_COMPLETED_TASKS / MAX_COMPLETED_TASKS_PER_EXECUTOR {
        for _ in 0..MAX_COMPLETED_TASKS_PER_EXECUTOR {
            harness.run_and_finish("G", &format!("e{executor}"));
        }
    }
    assert_eq!(harness.detached, []);
    assert_eq!(harness.agent.workloads.completed_tasks().len(), MAX_COMPLETED_TASKS);
}
