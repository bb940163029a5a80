//! `meseta local`, with and without a task.

use nix::sys::signal::Signal;

use crate::support::{Meseta, unique_mark, wait_until_gone};

#[test]
fn the_first_command_of_the_readme_prints_the_output_of_the_task() {
    let (status, stdout, stderr) =
        Meseta::start(&["local", "--run", "echo hello from $MESOS_TASK_ID"]).wait();
    assert_eq!(status.code(), Some(0), "{stderr:?}");
    assert_eq!(stdout.len(), 1, "{stdout:?}");
    assert!(stdout[0].starts_with("hello from ") && stdout[0].len() > "hello from ".len(), "{stdout:?}");
}

#[test]
fn standard_error_and_exit_status_are_forwarded() {
    let (status, stdout, stderr) =
        Meseta::start(&["local", "--run", "echo out; echo err >&2; exit 42"]).wait();
    assert_eq!(status.code(), Some(42), "{stderr:?}");
    assert_eq!(stdout, ["out"]);
    assert!(stderr.iter().any(|line| line == "err"), "{stderr:?}");
}

#[test]
fn a_task_killed_by_a_signal_exits_with_128_plus_its_number() {
    let (status, _, _) = Meseta::start(&["local", "--run", "kill -9 $$"]).wait();
    assert_eq!(status.code(), Some(137));
}

#[test]
fn large_outputs_are_complete() {
    let (status, stdout, _) = Meseta::start(&["local", "--run", "seq 1 50000"]).wait();
    assert_eq!(status.code(), Some(0));
    assert_eq!(stdout.len(), 50_000);
    assert!(stdout.iter().enumerate().all(|(index, line)| *line == (index + 1).to_string()));
}

#[test]
fn an_interrupt_stops_the_cluster_and_all_processes() {
    let script = "trap '' TERM; echo ready; while :; do sleep 1; done";
    let mark = unique_mark();
    let environment = [mark.split_once('=').unwrap()];
    let mut local = Meseta::start_with(&["local", "--run", script], &environment);
    local.wait_for("ready");
    local.signal(Signal::SIGINT);
    let (status, _, stderr) = local.wait();
    assert_eq!(status.code(), Some(130), "{stderr:?}");
    wait_until_gone(&mark);
}

#[test]
fn a_cluster_without_a_task_runs_until_sigterm() {
    let mut local = Meseta::start(&["local", "--port=0", "--agents=3"]);
    let address = local.wait_for("Web interface: http://").replace('/', "");
    let master = format!("--master={address}");
    let (status, stdout, stderr) =
        Meseta::start(&["run", &master, "--resources=cpus:0.1;mem:32", "--", "true"]).wait();
    assert_eq!(status.code(), Some(0), "{stdout:?} {stderr:?}");
    local.signal(Signal::SIGTERM);
    let (status, _, stderr) = local.wait();
    assert_eq!(status.code(), Some(0), "{stderr:?}");
}

#[test]
fn a_cluster_runs_tasks_at_every_log_level() {
    for flag in ["--quiet", "--logging_level=ERROR", "--logging_level=OFF"] {
        let mut local = Meseta::start(&["local", "--port=0", "--agents=1", flag]);
        let master = format!("--master={}", local.wait_for("Web interface: http://").replace('/', ""));
        let (status, _, stderr) = Meseta::start(&["run", &master, "--", "true"]).wait();
        assert_eq!(status.code(), Some(0), "{flag}: {stderr:?}");
        local.signal(Signal::SIGTERM);
        let (status, _, stderr) = local.wait();
        assert_eq!(status.code(), Some(0), "{flag}: {stderr:?}");
    }
}
