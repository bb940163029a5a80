//! An agent whose disk has many free bytes, but few inodes.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use nix::sched::{CloneFlags, unshare};
use protocol::{Reason, TaskState};

use super::test_cluster::{TestCluster, poll};
use super::test_framework::TestFramework;

/// Number of inodes of the agent's disk.
const INODES: usize = 400;

/// Moves this thread into a new mount namespace, and starts a cluster whose agent has a disk of its own there.
fn start_cluster() -> TestCluster {
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    let mut cluster = TestCluster::without_agent();
    let mount =
        format!("mount --make-rprivate /; mkdir $0; mount -t tmpfs -o size=2g,nr_inodes={INODES} tmpfs $0");
    assert!(Command::new("sh").args(["-ec", &mount]).arg(cluster.work_dir()).status().unwrap().success());
    cluster.start_agent(&[], &[]);
    cluster
}

/// Stops the agent and removes its disk, so that the directory of the cluster can be removed.
fn stop(mut cluster: TestCluster) {
    cluster.kill_agent();
    assert!(Command::new("umount").arg("--lazy").arg(cluster.work_dir()).status().unwrap().success());
}

#[track_caller]
fn assert_finishes(framework: &TestFramework, id: &str) {
    let history = framework.wait_terminated(id);
    assert_eq!(history.states().last(), Some(&TaskState::Finished), "{history:#?}");
}

fn use_up_inodes(directory: &Path) {
    assert!((0..INODES).any(|number| File::create(directory.join(number.to_string())).is_err()));
}

#[test]
#[ignore = "system test: needs root"]
fn old_sandboxes_give_their_inodes_to_new_tasks() {
    let cluster = start_cluster();
    let framework = TestFramework::start(&cluster, "inodes", true);
    // Each sandbox takes at least five inodes.
    for batch in 0..INODES / 16 {
        let ids = [0, 1, 2, 3].map(|number| format!("t{batch}-{number}"));
        ids.iter().for_each(|id| framework.launch(id, "true"));
        ids.iter().for_each(|id| assert_finishes(&framework, id));
    }
    stop(cluster);
}

#[test]
#[ignore = "system test: needs root"]
fn container_that_uses_up_the_inodes_is_killed_and_the_agent_continues() {
    let cluster = start_cluster();
    let framework = TestFramework::start(&cluster, "inodes", true);
    framework.launch("small", "exec sleep 1000");
    framework.wait_running("small");
    framework.launch("filler", "n=0; while :; do n=$((n + 1)); true 2>/dev/null >$n || sleep 0.01; done");
    let history = framework.wait_terminated("filler");
    let last = history.statuses.last().unwrap();
    assert_eq!(last.reason, Some(Reason::ContainerLimitationDisk), "{history:#?}");
    assert!(last.message.as_deref().is_some_and(|text| text.contains("run out of inodes")), "{last:?}");
    framework.launch("next", "true");
    assert_finishes(&framework, "next");
    assert!(!framework.history("small").is_terminated());
    framework.kill("small");
    framework.wait_terminated("small");
    cluster.wait_until_clean();
    stop(cluster);
}

#[test]
#[ignore = "system test: needs root"]
fn agent_starts_on_a_disk_without_free_inodes() {
    let mut cluster = start_cluster();
    poll("the reserve exists", || fs::metadata(cluster.work_dir().join("reserve")).ok());
    cluster.kill_agent();
    let sandbox = cluster.work_dir().join("slaves/S/frameworks/F/executors/e/runs/old");
    fs::create_dir_all(&sandbox).unwrap();
    use_up_inodes(&sandbox);
    cluster.start_agent(&[], &[]);
    let framework = TestFramework::start(&cluster, "inodes", true);
    framework.launch("next", "true");
    assert_finishes(&framework, "next");
    assert!(!sandbox.exists());
    stop(cluster);
}
