//! Work directories that were copied or moved.

use std::net::SocketAddr;
use std::path::Path;

use nix::sys::signal::Signal;

use super::test_cluster::{TestCluster, poll};
use super::test_framework::TestFramework;
use crate::daemons::Meseta;
use crate::http::Connection;

/// Returns the ID with which an agent has registered.
fn agent_id(agent: &mut Meseta) -> String {
    let log = agent.log();
    let id = log.iter().rev().find_map(|line| line.split_once("registered agent_id="));
    id.expect("the agent has registered").1.to_owned()
}

fn start(cluster: &TestCluster, work_dir: &Path) -> Meseta {
    let [master, work_dir] =
        [format!("--master={}", cluster.address), format!("--work_dir={}", work_dir.display())];
    Meseta::start(&[
        "agent",
        &master,
        &work_dir,
        "--ip=127.0.0.1",
        "--port=0",
        "--resources=cpus:1;mem:64;disk:64",
    ])
}

#[test]
fn copy_of_a_work_directory_does_not_take_the_place_of_its_agent() {
    let mut cluster = TestCluster::start();
    let framework = TestFramework::start(&cluster, "copy", true);
    framework.launch("t", "exec sleep 1000");
    framework.wait_running("t");
    let id = agent_id(cluster.agent());
    let copy = cluster.shared_dir().join("copy");
    let work_dir = cluster.work_dir();
    cluster.agent().snapshot(&work_dir, &copy);
    let mut second = start(&cluster, &copy);
    second.wait_for("registered ");
    assert_ne!(agent_id(&mut second), id);
    assert!(
        second.log().iter().any(|line| line.contains("this work directory is a copy")),
        "{:#?}",
        second.log()
    );
    // Its executor is still connected to the original agent.
    framework.kill("t");
    let history = framework.wait_terminated("t");
    assert_eq!(history.statuses.last().unwrap().source, protocol::Source::Executor, "{history:#?}");
    assert_eq!(framework.violations(), [""; 0]);
}

#[test]
fn agent_of_a_moved_work_directory_keeps_its_id_or_names_the_reason() {
    let mut cluster = TestCluster::start();
    let id = agent_id(cluster.agent());
    let framework = TestFramework::start(&cluster, "move", true);
    framework.launch("t", "exec sleep 1000");
    framework.wait_running("t");
    cluster.agent().signal(Signal::SIGTERM);
    assert_eq!(cluster.wait_for_agent_exit().code, Some(0));
    let old = cluster.work_dir();
    let new = cluster.shared_dir().join("moved");
    std::fs::rename(&old, &new).unwrap();
    let exit = start(&cluster, &new).wait_for_exit();
    let last = exit.log.last().cloned().unwrap_or_default();
    assert!(last.contains("running executors") && last.contains(&old.display().to_string()), "{last}");
    std::fs::rename(&new, &old).unwrap();
    cluster.start_agent(&[], &[]);
    framework.kill("t");
    framework.wait_terminated("t");
    cluster.wait_until_clean();
    // The checkpoint keeps an executor until its last update is acknowledged.
    let agent = SocketAddr::from(([127, 0, 0, 1], cluster.agent_port()));
    poll("the agent removes the executor", || {
        let state = Connection::open(agent).request("GET", "/state", &[], b"").json();
        state["frameworks"].as_array()?.is_empty().then_some(())
    });
    cluster.agent().signal(Signal::SIGTERM);
    assert_eq!(cluster.wait_for_agent_exit().code, Some(0));
    std::fs::rename(&old, &new).unwrap();
    let flag = format!("--work_dir={}", new.display());
    cluster.start_agent(&[&flag], &[]);
    assert_eq!(agent_id(cluster.agent()), id);
}
