//! Restarts of an agent, and what it recovers.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

use libactor::Clock;
use nix::sys::signal::Signal;
use protocol::{Reason, TaskState};

use super::test_cluster::{TestCluster, poll_delay};
use super::test_framework::TestFramework;
use crate::http::TIMEOUT;

/// Returns the path of a file, and a script that exits with this code once the file exists.
fn exit_on_file(cluster: &TestCluster, name: &str, code: u8) -> (PathBuf, String) {
    let exit_file = cluster.shared_dir().join(format!("exit-{name}"));
    let script = format!("while [ ! -e {} ]; do sleep 0.05; done; exit {code}", exit_file.display());
    (exit_file, script)
}

#[test]
fn task_that_exits_while_its_agent_is_down_is_reported_correctly() {
    let mut cluster = TestCluster::start();
    let framework = TestFramework::start(&cluster, "away", true);
    let (exit_file, script) = exit_on_file(&cluster, "away", 3);
    framework.launch("ends", &script);
    let (other_exit_file, script) = exit_on_file(&cluster, "stays", 0);
    framework.launch("stays", &script);
    framework.wait_running("ends");
    framework.wait_running("stays");
    cluster.agent().signal(Signal::SIGTERM);
    let exit = cluster.wait_for_agent_exit();
    assert_eq!(exit.code, Some(0), "{:#?}", exit.log);
    assert!(exit.log.iter().any(|line| line.contains("2 executors keep running")), "{:#?}", exit.log);
    fs::write(exit_file, "").unwrap();
    // Wait until the task has exited before the agent restarts.
    while cluster.processes().iter().any(|process| process.contains("exit-away") && process.contains("sh ")) {
        poll_delay();
    }
    cluster.start_agent(&[], &[]);
    let history = framework.wait_terminated("ends");
    assert_eq!(
        history.states(),
        [TaskState::Starting, TaskState::Running, TaskState::Failed],
        "{history:#?}"
    );
    assert_eq!(history.statuses[2].exit_status, Some(3));
    fs::write(other_exit_file, "").unwrap();
    let history = framework.wait_terminated("stays");
    assert_eq!(
        history.states(),
        [TaskState::Starting, TaskState::Running, TaskState::Finished],
        "{history:#?}"
    );
    assert_eq!((framework.run_count("ends"), framework.run_count("stays")), (1, 1));
    assert_eq!(framework.violations(), [""; 0]);
    cluster.wait_until_clean();
}

#[test]
fn executor_that_dies_while_its_agent_is_down_is_reported() {
    let mut cluster = TestCluster::start();
    let framework = TestFramework::start(&cluster, "dies", true);
    framework.launch("dies", "exec sleep 100000");
    framework.wait_running("dies");
    cluster.kill_agent();
    let executors: Vec<i32> = executors_of(&cluster);
    assert!(!executors.is_empty(), "the executor has not survived its agent");
    for pid in executors {
        nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), Signal::SIGKILL).unwrap();
    }
    cluster.start_agent(&[], &[]);
    let history = framework.wait_terminated("dies");
    assert!(
        matches!(history.states().last(), Some(TaskState::Failed | TaskState::Lost | TaskState::Gone)),
        "{history:#?}"
    );
    assert_eq!(framework.violations(), [""; 0]);
    cluster.wait_until_clean();
}

/// Returns the command executors of the tasks, which are the parents of their processes.
fn executors_of(cluster: &TestCluster) -> Vec<i32> {
    let pids = cluster.processes();
    let pids = pids.iter().filter_map(|process| process.split('"').nth(1)?.parse::<i32>().ok());
    let parents = pids.filter_map(|pid| {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        stat.rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()
    });
    let mut parents: Vec<i32> = parents.filter(|pid| *pid > 1).collect();
    parents.sort_unstable();
    parents.dedup();
    parents
}

#[test]
fn tasks_without_checkpointing_end_with_their_agent() {
    let mut cluster = TestCluster::start();
    let framework = TestFramework::start(&cluster, "forgets", false);
    framework.launch("lost", "exec sleep 100000");
    framework.wait_running("lost");
    cluster.kill_agent();
    cluster.start_agent(&[], &[]);
    framework.wait_terminated("lost");
    assert_eq!(framework.violations(), [""; 0]);
    cluster.wait_until_clean();
}

#[test]
fn cleanup_terminates_all_tasks_and_the_next_agent_gets_a_new_id() {
    let mut cluster = TestCluster::start();
    let framework = TestFramework::start(&cluster, "cleanup", true);
    framework.launch("left", "exec sleep 100000");
    framework.wait_running("left");
    cluster.kill_agent();
    cluster.spawn_agent(&["--recover=cleanup"], &[]);
    let exit = cluster.wait_for_agent_exit();
    assert_eq!(exit.code, Some(0), "{:#?}", exit.log);
    let history = framework.wait_terminated("left");
    assert_ne!(history.states().last(), Some(&TaskState::Finished), "{history:#?}");
    cluster.wait_until_clean();
    cluster.spawn_agent(&[], &[]);
    cluster.agent().wait_for("registered agent_id=");
    framework.launch("new", "exit 0");
    assert_eq!(framework.wait_terminated("new").states().last(), Some(&TaskState::Finished));
    assert_eq!(framework.violations(), [""; 0]);
}

#[test]
fn agent_accepts_additional_resources_and_rejects_incompatible_settings() {
    let mut cluster = TestCluster::start();
    let framework = TestFramework::start(&cluster, "changes", true);
    let (exit_file, script) = exit_on_file(&cluster, "changes", 0);
    framework.launch("runs", &script);
    framework.wait_running("runs");
    cluster.kill_agent();
    // With more resources and a new attribute, the agent keeps its ID.
    let more = "--resources=cpus:10;mem:4096;disk:1024;ports:[31000-31100]";
    cluster.spawn_agent(&[more, "--attributes=rack:r1"], &[]);
    cluster.agent().wait_for("reregistered agent_id=");
    cluster.kill_agent();
    // The policy `equal` rejects every difference, and the error message names it.
    cluster.spawn_agent(&["--reconfiguration_policy=equal"], &[]);
    let rejected = cluster.wait_for_agent_exit();
    assert_eq!(rejected.code, Some(1), "{:#?}", rejected.log);
    let last = rejected.log.last().cloned().unwrap_or_default();
    assert!(last.starts_with("meseta agent: ") && last.contains("reconfiguration_policy"), "{last}");
    // These resources do not suffice for the running task.
    cluster.spawn_agent(&["--resources=cpus:0.01;mem:10;disk:1024"], &[]);
    let rejected = cluster.wait_for_agent_exit();
    assert_eq!(rejected.code, Some(1), "{:#?}", rejected.log);
    let last = rejected.log.last().cloned().unwrap_or_default();
    assert!(last.starts_with("meseta agent: "), "{last}");
    cluster.start_agent(&[more], &[]);
    fs::write(exit_file, "").unwrap();
    let history = framework.wait_terminated("runs");
    assert_eq!(
        history.states(),
        [TaskState::Starting, TaskState::Running, TaskState::Finished],
        "{history:#?}"
    );
    assert_eq!(framework.run_count("runs"), 1);
    assert_eq!(framework.violations(), [""; 0]);
    cluster.wait_until_clean();
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "manual: needs a debug build")]
fn tasks_are_gone_after_a_reboot_and_the_agent_keeps_its_id() {
    let mut cluster = TestCluster::start();
    let boot_id = cluster.shared_dir().join("boot-id");
    fs::write(&boot_id, "another boot\n").unwrap();
    let framework = TestFramework::start(&cluster, "reboot", true);
    framework.launch("gone", "exec sleep 100000");
    framework.wait_running("gone");
    cluster.kill_agent();
    cluster.spawn_agent(&[], &[("MESETA_BOOT_ID_FILE", boot_id.to_str().unwrap())]);
    cluster.agent().wait_for("reregistered agent_id=");
    let history = framework.wait_terminated("gone");
    let last = history.statuses.last().unwrap();
    assert_eq!((last.state, last.reason), (TaskState::Gone, Some(Reason::AgentRestarted)), "{history:#?}");
    assert!(last.message.as_deref().is_some_and(|message| message.contains("rebooted")), "{history:#?}");
    assert_eq!(framework.violations(), [""; 0]);
    cluster.wait_until_clean();
}

#[test]
fn agent_that_unregisters_terminates_its_tasks() {
    let mut cluster = TestCluster::start();
    let framework = TestFramework::start(&cluster, "leaves", true);
    framework.launch("taken", "exec sleep 100000");
    framework.wait_running("taken");
    cluster.agent().signal(Signal::SIGUSR1);
    let exit = cluster.wait_for_agent_exit();
    assert_eq!(exit.code, Some(0), "{:#?}", exit.log);
    let history = framework.wait_terminated("taken");
    assert_ne!(history.states().last(), Some(&TaskState::Finished));
    cluster.wait_until_clean();
}

#[test]
fn executors_exit_if_their_agent_does_not_come_back() {
    let mut cluster = TestCluster::start();
    cluster.kill_agent();
    cluster.start_agent(&["--recovery_timeout=1secs"], &[]);
    let framework = TestFramework::start(&cluster, "alone", true);
    framework.launch("alone", "exec sleep 100000");
    framework.wait_running("alone");
    cluster.kill_agent();
    let clock = Clock::real();
    let start = clock.now();
    while !cluster.processes().is_empty() {
        assert!(clock.now().since(start) < TIMEOUT, "still running: {:#?}", cluster.processes());
        poll_delay();
    }
    cluster.start_agent(&[], &[]);
    framework.wait_terminated("alone");
    assert_eq!(framework.violations(), [""; 0]);
    cluster.wait_until_clean();
}

/// A small file system that is mounted at a directory for the duration of a scope.
struct SmallFileSystem(PathBuf);

impl SmallFileSystem {
    fn mount(path: PathBuf) -> Self {
        fs::create_dir_all(&path).unwrap();
        let mounted =
            Command::new("mount").args(["-t", "tmpfs", "-o", "size=8m", "tmpfs"]).arg(&path).status();
        assert!(mounted.unwrap().success(), "only root can mount a file system");
        Self(path)
    }
}

impl Drop for SmallFileSystem {
    fn drop(&mut self) {
        // Tests that check for leftovers detect a mount that remains.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[test]
#[ignore = "system test: needs root"]
fn agent_waits_for_space_on_a_full_disk() {
    let mut cluster = TestCluster::start();
    cluster.agent().signal(Signal::SIGUSR1);
    assert_eq!(cluster.wait_for_agent_exit().code, Some(0));
    let checkpoint = cluster.work_dir().join("checkpoint");
    fs::remove_dir_all(&checkpoint).unwrap();
    let file_system = SmallFileSystem::mount(checkpoint.clone());
    cluster.start_agent(&[], &[]);
    let framework = TestFramework::start(&cluster, "full", true);
    framework.launch("goes-on", "exec sleep 1000");
    framework.wait_running("goes-on");
    let mut filler = File::create(checkpoint.join("filler")).unwrap();
    while filler.write_all(&[1; 4096]).is_ok() {}
    // More than fits into the space that the agent has allocated before, but not more than the disk has.
    const TASKS: u32 = 14;
    let large = format!("true {}", "x".repeat(60_000));
    (0..TASKS).for_each(|number| framework.launch(&format!("large-{number}"), &large));
    cluster.agent().wait_for("the disk is full: waiting for space");
    assert!(!cluster.agent().has_exited());
    drop(filler);
    fs::remove_file(checkpoint.join("filler")).unwrap();
    for number in 0..TASKS {
        let history = framework.wait_terminated(&format!("large-{number}"));
        assert_eq!(history.states().last(), Some(&TaskState::Finished), "{history:#?}");
    }
    framework.kill("goes-on");
    framework.wait_terminated("goes-on");
    assert_eq!(framework.violations(), [""; 0]);
    drop(file_system);
}

#[test]
#[ignore = "system test: needs root"]
fn container_that_fills_the_disk_is_killed_and_the_agent_continues() {
    let mut cluster = TestCluster::start();
    cluster.agent().signal(Signal::SIGUSR1);
    assert_eq!(cluster.wait_for_agent_exit().code, Some(0));
    let file_system = SmallFileSystem::mount(cluster.work_dir());
    cluster.start_agent(&[], &[]);
    let framework = TestFramework::start(&cluster, "culprit", true);
    framework.launch("small", "exec sleep 1000");
    framework.wait_running("small");
    framework.launch("filler", "while :; do cat /dev/zero >> big 2>/dev/null; sleep 0.01; done");
    let history = framework.wait_terminated("filler");
    let last = history.statuses.last().unwrap();
    assert_eq!(last.reason, Some(Reason::ContainerLimitationDisk), "{history:#?}");
    assert!(last.message.as_deref().is_some_and(|text| text.contains("The disk of the agent was full")));
    // The agent removes the sandbox, and goes on.
    framework.launch("next", "exit 0");
    let history = framework.wait_terminated("next");
    assert_eq!(history.states().last(), Some(&TaskState::Finished), "{history:#?}");
    assert!(!framework.history("small").is_terminated());
    cluster.agent().signal(Signal::SIGUSR1);
    assert_eq!(cluster.wait_for_agent_exit().code, Some(0));
    drop(file_system);
}
