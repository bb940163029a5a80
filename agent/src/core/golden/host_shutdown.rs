//! Tests of the shutdown of the host, and of its other conditions.

use super::{ScriptRunner, parse};

/// Runs commands, and returns their trace.
fn run(runner: &mut ScriptRunner, commands: &[&str]) -> String {
    for command in commands {
        parse::command(runner, command);
    }
    std::mem::take(&mut runner.trace)
}

/// Returns an agent that runs the task T1 in the container c1.
fn with_task(launch: &str, executor: &str) -> ScriptRunner {
    let mut runner = ScriptRunner::new();
    let subscribe = format!("e1 subscribe C {executor} c1");
    let running = format!("e1 update C {executor} c1 T1 RUNNING #a");
    run(&mut runner, &["detect M", "M registered S0 7500s", launch, "launched c1 100"]);
    run(&mut runner, &[&subscribe, &running, "M ack C T1 #a"]);
    runner
}

#[test]
fn host_shutdown_kills_tasks_and_blames_the_restart() {
    let mut runner = with_task("M run C T1 command sleep 1", "T1");
    let trace = run(&mut runner, &["host-shutdown", "host-shutdown"]);
    let expected = ["M <- conditions [Unhealthy: its host is shutting down]", "e1 <- kill T1 grace=None"];
    assert_eq!(Vec::from_iter(trace.lines()), expected);
    let trace = run(&mut runner, &["e1 update C T1 c1 T1 KILLED #b", "container-exited c1 0"]);
    assert!(trace.contains("TASK_KILLED #b by Executor executor=T1 REASON_AGENT_RESTARTED"), "{trace}");
    assert!(!trace.contains("terminate"), "{trace}");
    let trace = run(&mut runner, &["M ack C T1 #b"]);
    assert!(trace.contains("terminate failed=false") && !trace.contains("unregister"), "{trace}");
}

#[test]
fn end_that_no_master_has_acknowledged_is_reported_after_the_boot() {
    let mut runner = with_task("M run C T1 command sleep 1", "T1");
    run(&mut runner, &["detect none", "host-shutdown", "e1 update C T1 c1 T1 KILLED #b"]);
    let trace = run(&mut runner, &["container-exited c1 0"]);
    assert!(trace.contains("terminate failed=false"), "{trace}");
    run(&mut runner, &["recover boot=second", "found", "detect M", "advance 2s"]);
    let trace = run(&mut runner, &["M reregistered S0 7500s"]);
    assert!(trace.contains("TASK_KILLED #b by Executor executor=T1 REASON_AGENT_RESTARTED"), "{trace}");
    assert!(!trace.contains("conditions"), "{trace}");
}

#[test]
fn host_shutdown_ends_an_executor_only_after_its_tasks() {
    let mut runner = with_task("M run C T1 executor E", "E");
    let trace = run(&mut runner, &["host-shutdown"]);
    assert!(!trace.contains("e1 <- shutdown"), "{trace}");
    let trace = run(&mut runner, &["e1 update C E c1 T1 KILLED #b"]);
    assert!(trace.contains("e1 <- shutdown"), "{trace}");
}

#[test]
fn executor_that_ignores_kills_cannot_hold_up_the_host() {
    let mut runner = with_task("M run C T1 executor E", "E");
    let trace = run(&mut runner, &["host-shutdown", "advance 60s"]);
    assert!(trace.contains("destroy c1") && trace.contains("terminate failed=true"), "{trace}");
}

#[test]
fn host_shutdown_waits_for_the_recovery_of_containers() {
    let mut runner = with_task("M run C T1 command sleep 1", "T1");
    let trace = run(&mut runner, &["crash", "recover", "host-shutdown", "found c1=100"]);
    assert!(!trace.contains("terminate"), "{trace}");
    let trace = run(&mut runner, &["e1 subscribe C T1 c1"]);
    assert!(trace.contains("e1 <- kill T1"), "{trace}");
}

#[test]
fn command_that_does_not_start_is_a_condition_until_it_runs() {
    let mut runner = ScriptRunner::new();
    run(&mut runner, &["detect M", "M registered S0 7500s", "M run C T1 command sleep 1", "launched c1 100"]);
    let trace = run(&mut runner, &["e1 subscribe C T1 c1", "advance 100s"]);
    assert!(trace.contains("M <- conditions [Overdue: the start of a command hangs]"), "{trace}");
    let trace = run(&mut runner, &["e1 update C T1 c1 T1 RUNNING #a"]);
    assert!(trace.contains("M <- conditions []"), "{trace}");
}

#[test]
fn failed_gpu_is_a_condition_that_keeps_no_task_away() {
    let mut runner = ScriptRunner::new();
    let trace = run(&mut runner, &["gpu-problem lost", "detect M", "M registered S0 7500s"]);
    assert!(trace.contains("M <- conditions [Degraded: lost]"), "{trace}");
    let trace = run(&mut runner, &["M run C T1 command sleep 1", "M restore-gpus", "gpus-healthy"]);
    for expected in ["launch c1", "restore-gpus\n", "M <- conditions []"] {
        assert!(trace.contains(expected), "{expected}: {trace}");
    }
}
