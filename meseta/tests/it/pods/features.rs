//! The features of a lone command work beside sidecars.

use super::*;
use crate::support::SIDECARS;

#[track_caller]
fn output_of(command: Meseta) -> Vec<String> {
    let (status, stdout, stderr) = command.wait();
    assert!(status.success(), "{stdout:#?} {stderr:#?}");
    stdout
}

#[test]
fn only_the_own_container_has_the_files_and_streams_of_its_job() {
    let cluster = PodCluster::start(&[]);
    fs::write(cluster.path("in"), "input\n").unwrap();
    let fields = r#"command = "cat - a.conf; stat -Lc ' %a' a.conf"
        files = [{ path = "a.conf", content = "text", mode = "640" }]
        streams = { stdin = "$DIR/in", stdout = "$DIR/out" }
        sidecars = [{ name = "s", main = true, command = "echo other; test ! -e a.conf" }]"#;
    output_of(cluster.run("p", fields, &[]));
    assert_eq!(cluster.shell("cat out"), "input\ntext 640");
}

#[test]
fn interactive_job_with_sidecars_gets_its_input_and_its_terminal() {
    let cluster = PodCluster::start(&[]);
    let job = format!("command = 'read status; test -t 0 && exit 1$status; exit $status'\n{SIDECARS}");
    fs::write(cluster.path("job.toml"), job).unwrap();
    for (flags, expected) in [("-i", "result 7"), ("-it", "result 17")] {
        let run = format!("{PROGRAM} run --master={} {flags} --job_file=job.toml", cluster.address);
        let output = cluster.shell(&format!("echo 7 | {run} 2>&1; echo result $?"));
        assert!(output.ends_with(expected), "{flags}: {output}");
    }
}

#[test]
fn signals_of_the_job_and_of_the_agent_reach_the_command_in_a_pod() {
    let cluster = PodCluster::start(&[]);
    let script = "trap 'echo signaled' USR1; trap 'exit 7' USR2; echo up; while :; do sleep 0.05; done";
    let mut run = cluster.run("p", &format!("command = \"{script}\"\n{SIDECARS}"), &[]);
    run.wait_for("| up");
    let container = cluster.running("p");
    output_of(Meseta::start(&["job", "signal", "--master", &cluster.address, "USR1", "p"]));
    run.wait_for("| signaled");
    let kill = json!({ "container_id": container, "signal": Signal::SIGUSR2 as i32 });
    assert_eq!(cluster.call("KILL_CONTAINER", kill).0, 200);
    assert_eq!(run.wait().0.code(), Some(7));
}

#[test]
fn job_with_sidecars_borrows_the_volume_of_another_one() {
    let cluster = PodCluster::start(&[]);
    let file = cluster.path("db.toml");
    let fields =
        "name = 'db'\ntype = 'service'\nupdate.min_healthy_time = 0\nvolumes = [{ path = 'data', size = 2 }]";
    fs::write(&file, format!("{fields}\n{SLEEPER}{SIDECARS}")).unwrap();
    output_of(cluster.meseta(&["submit", "--wait", file.to_str().unwrap()]));
    cluster.exec("db", "echo stored >data/file");
    let fields = "command = 'cat lent/file'\nvolumes = [{ path = 'lent', from = { job = 'db' } }]";
    let output = output_of(cluster.run("p", &format!("{fields}\n{SIDECARS}"), &[]));
    assert_eq!(by_container(&output), ["own | stored"]);
}

#[test]
fn task_that_has_stopped_its_supervisor_is_killed() {
    let cluster = PodCluster::start(&["--isolation=auto,-namespaces/pid"]);
    let directory = tempfile::tempdir().unwrap();
    let mark = directory.path().join("stopped");
    let fields = format!("command = 'kill -STOP $PPID; echo up; touch {}; exec sleep 600'", mark.display());
    let mut run = cluster.run("p", &fields, &["--kill_grace_period=100ms"]);
    crate::support::wait_until("the supervisor is stopped", || mark.exists());
    output_of(cluster.meseta(&["stop", "p"]));
    eventually(json!("TASK_KILLED"), || cluster.task("p")["state"].take());
    run.wait_for("| up");
}

#[test]
fn sidecar_has_its_own_output_after_the_master_has_forgotten_it() {
    let cluster = PodCluster::with_master_flags(&["--max_completed_tasks_per_framework=1"], &[]);
    let file = cluster.path("p.toml");
    let fields = "command = 'echo MAIN'\n[[sidecars]]\nname = 'i'\ninit = true\ncommand = 'echo INIT'";
    fs::write(&file, format!("name = 'p'\ntype = 'batch'\nworkplace = 'sandbox'\n{fields}")).unwrap();
    output_of(cluster.meseta(&["submit", "--wait", file.to_str().unwrap()]));
    let id = cluster.task("p")["id"].as_str().unwrap().to_owned();
    output_of(cluster.meseta(&["submit", "--wait", "--", "true"]));
    eventually(Value::Null, || cluster.task(&format!("{id}+i")));

    assert_eq!(output_of(cluster.meseta(&["logs", &format!("{id}+i")])), ["INIT"]);
    let all = output_of(cluster.meseta(&["logs", "p"])).join("\n");
    assert!(all.contains("INIT") && all.contains("MAIN"), "{all}");
}
