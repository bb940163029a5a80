//! Nested containers while their agent is killed and started again.

use std::os::unix::process::ExitStatusExt;

use super::framework::HttpFramework;
use super::*;

#[test]
#[ignore = "system test: takes too long for every run"]
fn fifty_pods_survive_their_agent_and_sessions_do_not() {
    let mut cluster = PodCluster::start(&[]);
    let group = format!("{SLEEPER}[[sidecars]]\nname = 'b'\nmain = true\n{SLEEPER}");
    let _run = cluster.run("p", &group, &["--array=0-49"]);
    let running = |cluster: &PodCluster| {
        cluster.page("/meseta/v1/tasks?limit=200").to_string().matches("TASK_RUNNING").count()
    };
    eventually((100, 100), || (running(&cluster), cluster.processes().len()));
    let mut exec = cluster.meseta(&["exec", "p.7.", "--", "sh", "-c", "echo up; exec sleep 600"]);
    exec.wait_for("up");
    let before = cluster.processes();

    cluster.agent = None;
    assert_eq!(exec.wait().0.code(), Some(69));
    eventually(100, || cluster.processes().len());
    cluster.start_agent();
    let sidecars = cluster.page("/meseta/v1/tasks?name=p%2Bb")["tasks"].take();
    assert_eq!(sidecars.as_array().unwrap().len(), 50);
    for id in sidecars.as_array().unwrap().iter().map(|task| task["id"].as_str().unwrap()) {
        cluster.session(&child(&cluster.running(id), "again"), "echo $MESOS_TASK_ID", false).expect(id);
    }
    assert!(cluster.meseta(&["task", "kill", "p.7."]).wait().0.success());
    eventually((98, 98), || (running(&cluster), cluster.processes().len()));
    assert!(cluster.processes().iter().all(|pid| before.contains(pid)));
}

#[test]
fn results_terminals_and_checks_survive_the_agent() {
    for flags in [&[][..], &["--launcher=posix", "--isolation=posix/cpu"]] {
        let mut cluster = PodCluster::start(flags);
        let ending = "command = 'until [ -e $DIR/go ]; do sleep 0.05; done; exit 9'";
        let checked = "command = ['cat', '-n']\ntty = true\n\
                       health = { command = 'touch $DIR/probed; sleep 0.5', interval = 0.1, failures = 1, grace = 0 }";
        let ending = cluster.run("ending", ending, &[]);
        let _checked = cluster.run("checked", checked, &[]);
        cluster.running("ending");
        let terminal = cluster.running("checked");
        let root = json!({ "value": "alone" });
        let done = child(&root, "done");
        cluster.launch(&root, "exec sleep 600");
        cluster.launch(&done, "exit 4");
        cluster.wait(&done);
        eventually(true, || cluster.path("probed").exists());

        cluster.agent = None;
        fs::write(cluster.path("go"), "").unwrap();
        eventually(2, || cluster.processes().len());
        fs::remove_file(cluster.path("probed")).unwrap();
        cluster.start_agent();
        assert_eq!(ending.wait().0.code(), Some(9));
        assert_eq!(cluster.wait(&done)["exit_status"], 4 << 8);
        assert_eq!(cluster.on("KILL_CONTAINER", &root), 200);
        assert_eq!(cluster.wait(&root)["exit_status"], 9);
        eventually(true, || cluster.path("probed").exists());
        let mut screen =
            RecordReader::new(cluster.open("ATTACH_CONTAINER_OUTPUT", json!({ "container_id": terminal })));
        cluster.press(&terminal, "line\r");
        screen.expect("1\tline");
    }
}

#[test]
fn tasks_end_with_their_executor_even_without_an_agent() {
    let mut cluster = PodCluster::start(&[]);
    let (run, task) = cluster.sleeper(&[]);
    cluster.launch(&child(&task, "inner"), "sleep 600");
    let listed: Value = serde_json::from_str(&cluster.call("GET_CONTAINERS", json!({})).1).unwrap();
    let main = &listed["get_containers"]["containers"][0]["container_status"]["executor_pid"];
    cluster.agent = None;
    cluster.shell(&format!("kill -9 $(cat /proc/{main}/task/*/children) {main}"));
    eventually(vec![], || cluster.processes());
    cluster.start_agent();
    assert!(!run.wait().0.success());
    assert_eq!(cluster.on("WAIT_CONTAINER", &task), 404);
    assert_eq!(cluster.shell("ls agent/run/supervisors"), "");
}

#[test]
fn tasks_without_checkpointing_get_sigterm_when_their_agent_dies() {
    kill_agent_and_expect_sigterm(&["--isolation=auto,-namespaces/pid"]);
}

#[test]
#[ignore = "system test: needs root"]
fn tasks_without_checkpointing_get_sigterm_when_their_agent_dies_in_a_pid_namespace() {
    assert_root();
    kill_agent_and_expect_sigterm(&["--isolation=auto,namespaces/pid"]);
}

fn kill_agent_and_expect_sigterm(flags: &[&'static str]) {
    let mut cluster = PodCluster::start(flags);
    let log = cluster.path("signals");
    let read_log = || fs::read_to_string(&log).unwrap_or_default();
    let mut framework = HttpFramework::subscribe(&cluster);
    let executor = json!({ "type": "DEFAULT", "executor_id": { "value": "e" }, "resources": resources(64) });
    let tasks = [("main", 0.3), ("sidecar", 0.0)].map(|(kind, delay)| {
        let trap = format!("trap 'sleep {delay}; echo {kind}; exit' TERM");
        let mut task =
            framework.task(kind, &format!("exec >>{}; {trap}; echo up; sleep 600 & wait", log.display()));
        task["labels"] = json!({ "labels": [{ "key": "meseta.pod.kind", "value": kind }] });
        task
    });
    framework.accept("LAUNCH_GROUP", json!({ "executor": executor, "task_group": { "tasks": tasks } }));
    eventually("up\nup\n".to_owned(), read_log);
    cluster.agent.as_ref().unwrap().signal(Signal::SIGKILL);
    eventually("up\nup\nmain\nsidecar\n".to_owned(), read_log);
    drop(framework);
    cluster.agent = None;
    // The next agent process removes the cgroups.
    cluster.start_agent();
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "a release build has no crash points")]
fn launch_that_fails_while_the_agent_dies_has_no_exit_status() {
    let mut cluster = PodCluster::start(&[]);
    let id = json!({ "value": "alone" });
    let command = json!({ "shell": false, "value": "no-such-program" });
    let fields = json!({ "container_id": id, "command": command, "resources": resources(64) });
    for crash_point in ["recorded", "executing"] {
        cluster.agent = None;
        cluster.start_agent_in(&[("MESETA_DIE_AT", crash_point)]);
        let launch =
            cluster.post().content_type("application/json").send(call("LAUNCH_CONTAINER", fields.clone()));
        let error = launch.expect_err("the agent must crash");
        let (status, _, log) = cluster.agent.take().unwrap().wait();
        assert_eq!(status.signal(), Some(Signal::SIGKILL as i32), "{crash_point}: {error}: {log:#?}");
        let has_exited = "cd agent/run/supervisors && grep -qs . * && ! grep -qs '^State:.[^Z]' /proc/$(ls | cut -d- -f1)/status; echo $?";
        eventually("0".to_owned(), || cluster.shell(has_exited));
        cluster.start_agent();
        let (_, reason) = cluster.call("LAUNCH_CONTAINER", fields.clone());
        assert!(reason.contains("cannot execute 'no-such-program'"), "{crash_point}: {reason}");
    }
}

#[test]
fn container_ends_when_its_supervisor_is_killed() {
    for is_recovered in [false, true] {
        let mut cluster = PodCluster::start(&[]);
        let run = cluster.run("p", &format!("{SLEEPER}tty = true"), &[]);
        cluster.running("p");
        if is_recovered {
            cluster.agent = None;
            cluster.start_agent();
        }
        let supervisor = cluster.shell("cd agent/run/supervisors; ls *.sock | cut -d- -f1");
        assert_eq!(cluster.shell(&format!("kill -9 {supervisor}")), "");
        assert!(!run.wait().0.success());
        assert_eq!(cluster.task("p")["state"], "TASK_FAILED");
        eventually(vec![], || cluster.processes());
    }
}

#[test]
fn task_of_a_pod_has_its_role_but_no_variable_of_the_agent() {
    let mut cluster = PodCluster::start(&[]);
    cluster.agent = None;
    cluster.start_agent_in(&[("ONLY_OF_AGENT", "leaked")]);
    let group = "command = 'echo $MESOS_ALLOCATION_ROLE $ONLY_OF_AGENT'";
    assert_eq!(by_container(&cluster.run("p", group, &["--role=web"]).wait().1), ["own | web"]);
}
