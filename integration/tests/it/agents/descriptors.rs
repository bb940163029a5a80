//! An agent that has no free file descriptors.

use std::collections::BTreeSet;
use std::process::Command;

use super::test_cluster::TestCluster;
use super::test_framework::TestFramework;

/// Sets the number of files that a process may have open.
fn limit_files(pid: u32, files: usize) {
    let arguments = [format!("--pid={pid}"), format!("--nofile={files}:")];
    assert!(Command::new("prlimit").args(arguments).status().unwrap().success());
}

/// Returns the lowest descriptor that a process does not use.
fn lowest_free_descriptor(pid: u32) -> usize {
    let entries = std::fs::read_dir(format!("/proc/{pid}/fd")).unwrap().flatten();
    let used: BTreeSet<usize> =
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    (0..).find(|number| !used.contains(number)).unwrap()
}

#[test]
fn agent_without_free_descriptors_continues() {
    let mut cluster = TestCluster::start();
    let framework = TestFramework::start(&cluster, "descriptors", true);
    framework.launch("before", "exec sleep 1000");
    framework.wait_running("before");
    let pid = cluster.agent().id();
    limit_files(pid, lowest_free_descriptor(pid));
    framework.launch("without", "true");
    let history = framework.wait_terminated("without");
    let status = history.statuses.last().unwrap();
    assert!(status.message.as_deref().is_some_and(|text| text.contains("Too many open files")), "{status:?}");
    framework.kill("before");
    framework.wait_terminated("before");
    limit_files(pid, 1000);
    framework.launch("after", "true");
    let history = framework.wait_terminated("after");
    assert_eq!(history.states().last(), Some(&protocol::TaskState::Finished), "{history:#?}");
    assert!(!cluster.agent().has_exited());
    assert_eq!(framework.violations(), [""; 0]);
    cluster.wait_until_clean();
}
