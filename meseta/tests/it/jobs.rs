//! `meseta run`: output, exit statuses, and jobs that survive trouble.

use nix::sys::signal::Signal;

use crate::support::{
    LocalCluster, Meseta, get, start_agent, start_agent_with, start_master_with, unique_mark, wait_until_gone,
};

fn run(address: &str, arguments: &[&str]) -> Meseta {
    let master = format!("--master={address}");
    Meseta::start(&[&["run", &master, "--resources=cpus:0.1;mem:32"], arguments].concat())
}

#[test]
fn the_output_and_the_status_of_a_task_are_those_of_the_command() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let script = "--command=echo $GREETING; echo problem >&2; printf 'no line break'; exit 7";
    let (status, stdout, stderr) =
        run(&cluster.address, &["--env=GREETING=hello", "--name=one", script]).wait();
    assert_eq!(status.code(), Some(7), "{stderr:?}");
    assert_eq!(stdout, ["hello", "no line break"]);
    assert!(stderr.iter().any(|line| line == "problem"), "{stderr:?}");
    assert!(
        stderr.iter().any(|line| line.starts_with("one.0.")
            && line.contains(" failed on ")
            && line.contains("status 7")),
        "{stderr:?}"
    );
    let (status, stdout, stderr) = run(&cluster.address, &["--quiet", "--", "echo", "quiet"]).wait();
    assert_eq!((status.code(), stdout, stderr), (Some(0), vec!["quiet".to_owned()], Vec::new()));
    let (status, ..) = run(&cluster.address, &["--command=kill -9 $$"]).wait();
    assert_eq!(status.code(), Some(137));
}

#[test]
fn a_job_runs_all_tasks_of_an_array_and_prints_whole_lines() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let script = "--command=for n in 1 2 3; do printf 'a%s' $MESETA_INDEX; echo z; done";
    let (status, mut stdout, stderr) = run(&cluster.address, &["--array=0-4", "--name=many", script]).wait();
    assert_eq!(status.code(), Some(0), "{stdout:?} {stderr:?}");
    stdout.sort();
    let expected: Vec<String> = (0..15).map(|line| format!("a{}z", line / 3)).collect();
    assert_eq!(stdout, expected);
    for index in 0..5 {
        let id = format!("many.{index}.");
        assert!(
            stderr.iter().any(|line| line.starts_with(&id) && line.contains(" finished on ")),
            "{stderr:?}"
        );
    }
}

#[test]
fn output_is_complete_across_rotations() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(directory.path(), &[]);
    let resources = "--resources=cpus:4;mem:1024;disk:1024";
    let _agent = start_agent_with(directory.path(), &address, &[resources, "--max_stdout_size=256KB"], &[]);
    let script = "--command=seq 10000 209999";
    let (status, stdout, stderr) = run(&address, &[script]).wait();
    assert_eq!(status.code(), Some(0), "{stderr:?}");
    let expected: Vec<String> = (10_000..210_000).map(|number| number.to_string()).collect();
    let difference = stdout.iter().zip(&expected).find(|(line, expected)| line != expected);
    assert!(
        difference.is_none() && stdout.len() == expected.len(),
        "{difference:?} {} {stderr:?}",
        stdout.len()
    );
}

/// The agent is frozen, so that the master marks it unreachable, and then continues.
#[test]
fn a_job_continues_when_its_unreachable_agent_returns() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) =
        start_master_with(directory.path(), &["--agent_ping_timeout=1secs", "--max_agent_ping_timeouts=4"]);
    let agent = start_agent(directory.path(), &address);
    let release = directory.path().join("release");
    let script = format!("--command=until [ -e {} ]; do sleep 0.1; done; echo finished", release.display());
    let mut job = run(&address, &["--name=nightly", &script]);
    job.wait_for(" running on ");
    agent.signal(Signal::SIGSTOP);
    job.wait_for(" unreachable on ");
    agent.signal(Signal::SIGCONT);
    job.wait_for(" running on ");
    std::fs::write(release, "").unwrap();
    let (status, stdout, stderr) = job.wait();
    assert_eq!((status.code(), stdout), (Some(0), vec!["finished".to_owned()]), "{stderr:?}");
}

#[test]
fn a_job_survives_its_terminal() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let mark = unique_mark();
    let mut job = run(&cluster.address, &[&format!("--env={mark}"), "--command=sleep 1000"]);
    job.wait_for_start();
    job.signal(Signal::SIGHUP);
    job.wait_for("the terminal was closed (SIGHUP); the job continues");
    job.signal(Signal::SIGTERM);
    let (status, ..) = job.wait();
    assert_eq!(status.code(), Some(143));
    wait_until_gone(&mark);
}

#[test]
fn impossible_and_busy_read_differently() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let master = format!("--master={}", cluster.address);
    let start = |resources: &str, command: &str| {
        Meseta::start(&["run", &master, &format!("--resources={resources}"), &format!("--command={command}")])
    };
    let mut busy = start("cpus:3;mem:32", "sleep 1000");
    busy.wait_for_start();
    let mut waiting = start("cpus:2;mem:32", "true");
    let mut impossible = start("cpus:64;mem:32", "true");
    impossible.wait_for("can never fit here: cpus: 64 needed, 4 available");
    waiting.wait_for("which is busy (cpus: 2 needed, 1 available)");
    impossible.signal(Signal::SIGINT);
    let (status, ..) = impossible.wait();
    assert_eq!(status.code(), Some(130));
    busy.signal(Signal::SIGINT);
    let (status, ..) = waiting.wait();
    assert_eq!(status.code(), Some(0));
    busy.wait();
}

#[test]
fn failures_of_the_cluster_have_their_own_exit_statuses() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let (status, _, stderr) = run(&cluster.address, &["--user=no-such-user", "--", "true"]).wait();
    assert_eq!(status.code(), Some(73), "{stderr:?}");
    let (status, _, stderr) = run("127.0.0.1:1", &["--master_timeout=200ms", "--", "true"]).wait();
    assert_eq!(status.code(), Some(69), "{stderr:?}");
    assert!(stderr.iter().any(|line| line.contains("no master answers (127.0.0.1:1")), "{stderr:?}");
}

#[test]
fn a_job_runs_as_its_caller_and_may_use_gpus() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let mark = unique_mark();
    let mut job = run(&cluster.address, &[&format!("--env={mark}"), "--command=sleep 1000"]);
    job.wait_for_start();
    let answer = get(&cluster.address, "/frameworks");
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    let page: serde_json::Value = serde_json::from_str(body).unwrap();
    let framework = &page["frameworks"][0];
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid()).unwrap().unwrap();
    assert_eq!(framework["tasks"][0]["user"], user.name);
    let capabilities = framework["capabilities"].as_array().unwrap();
    assert!(
        capabilities.contains(&"GPU_RESOURCES".into()) && capabilities.contains(&"PARTITION_AWARE".into())
    );
    job.signal(Signal::SIGINT);
    job.wait();
    wait_until_gone(&mark);
}

#[test]
fn job_is_stopped_when_its_lease_expires() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let mark = unique_mark();
    let mut job = run(
        &cluster.address,
        &["--lease=3s", &format!("--env={mark}"), "--command=sleep 4; echo alive; sleep 1000"],
    );
    job.wait_for("alive");
    job.signal(Signal::SIGSTOP);
    wait_until_gone(&mark);
    job.signal(Signal::SIGCONT);
    let (status, _, stderr) = job.wait();
    assert!(status.code() == Some(143) && stderr.concat().contains("lease"), "{status} {stderr:?}");
}

#[test]
fn run_never_changes_an_active_job_and_repeats_an_ended_one() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let mut first = run(&cluster.address, &["--name=only", "--command=sleep 1000"]);
    first.wait_for_start();
    let (status, _, stderr) = run(&cluster.address, &["--name=only", "--command=true"]).wait();
    assert_eq!(status.code(), Some(65), "{stderr:?}");
    first.signal(Signal::SIGINT);
    assert_eq!(first.wait().0.code(), Some(130));
    for _ in 0..2 {
        assert_eq!(run(&cluster.address, &["--name=only", "--command=echo again"]).wait().1, ["again"]);
    }
}

#[test]
fn run_explains_that_it_needs_the_scheduler_of_jobs() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(directory.path(), &["--no-jobs"]);
    let _agent = start_agent(directory.path(), &address);
    let (status, _, stderr) = run(&address, &["--", "true"]).wait();
    assert!(status.code() == Some(65) && stderr.concat().contains("--no-jobs"), "{status} {stderr:?}");
}
