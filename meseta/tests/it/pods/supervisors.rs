//! The one process of Meseta in each container.

use super::*;

/// Counts the descendants of the agent that run Meseta's program.
fn own_processes(cluster: &PodCluster) -> usize {
    let agent = cluster.agent.as_ref().unwrap().id();
    let below = "below() { for pid in $(cat /proc/$1/task/*/children); do readlink /proc/$pid/exe; below $pid; done; }";
    cluster.shell(&format!("{below}; below {agent}")).lines().filter(|path| path.ends_with("/meseta")).count()
}

#[test]
#[ignore = "system test: needs root"]
fn pods_terminals_sessions_and_nested_containers_have_one_process_each() {
    assert_root();
    let cluster = PodCluster::start(&[]);
    let launcher = 1;
    let _run = cluster.run("p", &format!("{SLEEPER}tty = true\n[[sidecars]]\nname = 'b'\n{SLEEPER}"), &[]);
    let task = cluster.running("p");
    eventually(launcher + 3, || own_processes(&cluster));

    let mut session = cluster.session(&child(&task, "session"), "echo up; exec cat", true);
    session.expect("up");
    cluster.launch(&child(&task, "nested"), "exec sleep 600");
    cluster.launch(&json!({ "value": "alone" }), "exec sleep 600");
    assert_eq!(own_processes(&cluster), launcher + 6);
}

#[test]
#[ignore = "system test: needs root"]
fn container_in_the_pid_namespace_of_its_parent_outlives_the_agent_and_ends_with_the_parent() {
    assert_root();
    let mut cluster = PodCluster::start(&[]);
    let parent = json!({ "value": "alone" });
    cluster.launch(&parent, "exec sleep 601");
    let go = cluster.path("go");
    let ending = format!("until [ -e {} ]; do sleep 0.05; done; exit 7", go.display());
    for (name, script) in [("ending", ending.as_str()), ("staying", "exec sleep 600")] {
        let container = json!({ "type": "MESOS", "linux_info": { "share_pid_namespace": true } });
        let id = child(&parent, name);
        let fields = json!({ "container_id": id, "command": { "value": script }, "container": container });
        assert_eq!(cluster.call("LAUNCH_CONTAINER", fields), (200, String::new()));
    }
    let namespaces = |cluster: &PodCluster| {
        let links = cluster
            .processes()
            .into_iter()
            .filter_map(|pid| fs::read_link(format!("/proc/{pid}/ns/pid")).ok());
        std::collections::BTreeSet::from_iter(links).len()
    };
    assert_eq!(namespaces(&cluster), 1);

    cluster.agent = None;
    fs::write(go, "").unwrap();
    eventually(2, || cluster.processes().len());
    cluster.start_agent();
    assert_eq!(cluster.wait(&child(&parent, "ending"))["exit_status"], 7 << 8);
    assert_eq!(cluster.on("KILL_CONTAINER", &parent), 200);
    assert_eq!(cluster.wait(&parent)["exit_status"], 9);
    assert_eq!(cluster.processes(), [0; 0]);
}

#[test]
fn task_of_a_pod_that_dies_of_a_signal_without_an_agent_leaves_its_status() {
    let mut cluster = PodCluster::start(&[]);
    let run = cluster.run("p", "command = 'until [ -e $DIR/go ]; do sleep 0.05; done; kill -USR1 $$'", &[]);
    cluster.running("p");
    cluster.agent = None;
    fs::write(cluster.path("go"), "").unwrap();
    eventually(vec![], || cluster.processes());
    cluster.start_agent();
    assert_eq!(run.wait().0.code(), Some(128 + Signal::SIGUSR1 as i32));
}
