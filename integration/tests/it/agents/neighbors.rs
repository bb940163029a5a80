//! Several agents on one host. None of them affects the tasks of another.

use std::fs;
use std::path::Path;
use std::process::Command;

use nix::sched::{CloneFlags, unshare};
use protocol::container::MARK_VARIABLE;
use protocol::{CommandInfo, Operation, Resources, Source, TaskId, TaskInfo, TaskState};

use super::test_cluster::TestCluster;
use super::test_framework::TestFramework;
use crate::daemons::Meseta;

/// Launches the task `t`, and waits until it runs.
fn launch_task(cluster: &TestCluster) -> TestFramework {
    let framework = TestFramework::start(cluster, "neighbors", true);
    framework.launch("t", "exec sleep 1000");
    framework.wait_running("t");
    framework
}

/// Checks that the task `t` still runs, and that its executor is connected to its agent.
fn assert_task_is_unharmed(framework: &TestFramework) {
    framework.kill("t");
    let history = framework.wait_terminated("t");
    let last = history.statuses.last().unwrap();
    assert_eq!((last.state, last.source), (TaskState::Killed, Source::Executor), "{history:#?}");
    assert_eq!(framework.violations(), [""; 0]);
}

fn run(command: &mut Command) {
    assert!(command.status().unwrap().success(), "{command:?}");
}

/// Starts an agent in a mount namespace in which `directory` has the path of the first agent's work directory.
fn start_at_the_same_path(cluster: &TestCluster, directory: &Path) -> Meseta {
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    run(Command::new("mount").args(["--make-rprivate", "/"]));
    run(Command::new("mount").arg("--bind").arg(directory).arg(cluster.work_dir()));
    let mut agent = cluster.spawn_neighbor(&cluster.work_dir(), &[]);
    // The test continues in a further namespace, with the original directory.
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    run(Command::new("umount").arg(cluster.work_dir()));
    agent.wait_for("registered ");
    agent
}

fn has_logged(agent: &mut Meseta, text: &str) -> bool {
    agent.log().iter().any(|line| line.contains(text))
}

#[test]
#[ignore = "system test: needs root"]
fn agent_with_the_same_path_in_another_mount_namespace_kills_no_task() {
    let cluster = TestCluster::start();
    let framework = launch_task(&cluster);
    let directory = cluster.shared_dir().join("second");
    fs::create_dir(&directory).unwrap();
    let mut second = start_at_the_same_path(&cluster, &directory);
    assert!(has_logged(&mut second, "orphans_killed=0"), "{:#?}", second.log());
    assert_task_is_unharmed(&framework);
}

#[test]
#[ignore = "system test: needs root"]
fn copy_at_the_same_path_in_another_mount_namespace_starts_as_a_new_agent() {
    let mut cluster = TestCluster::start();
    let framework = launch_task(&cluster);
    let copy = cluster.shared_dir().join("copy");
    let work_dir = cluster.work_dir();
    cluster.agent().snapshot(&work_dir, &copy);
    let mut second = start_at_the_same_path(&cluster, &copy);
    assert!(has_logged(&mut second, "this work directory is a copy"), "{:#?}", second.log());
    assert_task_is_unharmed(&framework);
}

#[test]
fn agent_whose_work_directory_contains_that_of_another_kills_no_task() {
    let cluster = TestCluster::start();
    let framework = launch_task(&cluster);
    let mut second = cluster.spawn_neighbor(cluster.work_dir().parent().unwrap(), &[]);
    second.wait_for("registered ");
    assert!(has_logged(&mut second, "orphans_killed=0"), "{:#?}", second.log());
    assert_task_is_unharmed(&framework);
}

#[test]
fn task_cannot_replace_the_mark_of_its_container() {
    let cluster = TestCluster::start();
    let framework = TestFramework::start(&cluster, "neighbors", true);
    let script = format!("echo ${MARK_VARIABLE} | grep /$MESOS_CONTAINER_ID");
    let command = CommandInfo::shell(&script).env(MARK_VARIABLE, "0123456789abcdef/submitter");
    let resources: Resources = "cpus:0.1;mem:32".parse().unwrap();
    framework.launch_on(["t"], resources.clone(), move |agent_id| Operation::Launch {
        tasks: vec![TaskInfo::command(TaskId::from("t"), agent_id, resources, command)],
    });
    assert_eq!(framework.wait_terminated("t").states().last(), Some(&TaskState::Finished));
}

#[test]
fn agent_rejects_the_runtime_directory_of_an_agent_that_is_restarting() {
    let mut cluster = TestCluster::without_agent();
    let flag = format!("--runtime_dir={}", cluster.shared_dir().join("run").display());
    cluster.start_agent(&[&flag], &[]);
    let framework = launch_task(&cluster);
    cluster.kill_agent();
    let exit = cluster.spawn_neighbor(&cluster.shared_dir().join("second"), &[&flag]).wait_for_exit();
    assert!(exit.log.concat().contains("has running containers of the agent"), "{:#?}", exit.log);
    cluster.start_agent(&[&flag], &[]);
    assert_task_is_unharmed(&framework);
}

#[test]
fn agent_rejects_the_fetcher_cache_of_another_agent() {
    let mut cluster = TestCluster::without_agent();
    let flag = format!("--fetcher_cache_dir={}", cluster.shared_dir().join("cache").display());
    cluster.start_agent(&[&flag], &[]);
    let exit = cluster.spawn_neighbor(&cluster.shared_dir().join("second"), &[&flag]).wait_for_exit();
    assert!(exit.log.concat().contains("is in use by another agent"), "{:#?}", exit.log);
}
