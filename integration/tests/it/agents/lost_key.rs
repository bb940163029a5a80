//! An agent whose certificate has another key than the one with which it has registered.

use std::fs;

use super::test_cluster::TestCluster;
use super::test_framework::TestFramework;

#[test]
fn agent_with_another_key_is_rejected_and_tasks_continue() {
    let mut cluster = TestCluster::start();
    let framework = TestFramework::start(&cluster, "key", true);
    framework.launch("t", "exec sleep 1000");
    framework.wait_running("t");
    cluster.kill_agent();
    let directory = cluster.work_dir().join("security");
    let saved = cluster.shared_dir().join("security");
    fs::create_dir(&saved).unwrap();
    for name in ["node.key", "node.crt"] {
        fs::rename(directory.join(name), saved.join(name)).unwrap();
    }
    cluster.spawn_agent(&[], &[]);
    let exit = cluster.wait_for_agent_exit();
    let last = exit.log.last().cloned().unwrap_or_default();
    assert!(exit.code == Some(1) && last.contains("Restore the directory 'security'"), "{:#?}", exit.log);
    assert!(!cluster.processes().is_empty(), "the task continues");
    // The key is enough: the agent requests another certificate for it.
    fs::rename(saved.join("node.key"), directory.join("node.key")).unwrap();
    fs::remove_file(directory.join("node.crt")).unwrap();
    cluster.start_agent(&[], &[]);
    framework.kill("t");
    let history = framework.wait_terminated("t");
    assert_eq!(history.statuses.last().unwrap().source, protocol::Source::Executor, "{history:#?}");
    assert_eq!(framework.violations(), [""; 0]);
}
