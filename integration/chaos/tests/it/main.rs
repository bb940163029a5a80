//! Runs the program of generated jobs without a cluster.

use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use comparison::{Ending, HostNumber, PROGRAM_VARIABLE, Program};
use programs::{RECORDER_VARIABLE, RunRecorder, read_results};

fn start(sandbox: &Path, program: &Program) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_comparison-program"));
    command.current_dir(sandbox).env_clear().env(PROGRAM_VARIABLE, serde_json::json!(program).to_string());
    command.envs([
        ("HOST", "h1"),
        ("MESOS_TASK_ID", "task"),
        ("MESETA_JOB", "job"),
        (RECORDER_VARIABLE, "socket"),
    ]);
    command.spawn().expect("the program must start")
}

#[test]
fn only_finished_work_leaves_a_complete_result() {
    let sandbox = tempfile::tempdir().unwrap();
    let recorder = RunRecorder::listen(&sandbox.path().join("socket")).unwrap();
    for (host, status, ending) in [(1, 1, Ending::UnfitHost), (2, 3, Ending::Completed)] {
        let unfit_host = Some(HostNumber(host));
        let program =
            Program { work: Some(Duration::ZERO), exit_status: 3, unfit_host, ..Program::default() };
        assert_eq!(start(sandbox.path(), &program).wait().unwrap().code(), Some(status));
        assert!(recorder.runs().last().unwrap().has_ended(ending));
        assert_eq!(read_results(sandbox.path()).unwrap()[0].is_complete, ending == Ending::Completed);
    }
}

#[test]
fn killed_program_ends_before_its_successor_finds_its_row() {
    let sandbox = tempfile::tempdir().unwrap();
    std::fs::create_dir(sandbox.path().join("data")).unwrap();
    let recorder = RunRecorder::listen(&sandbox.path().join("socket")).unwrap();
    let mut first = start(sandbox.path(), &Program::default());
    while recorder.runs().is_empty() && first.try_wait().unwrap().is_none() {
        std::thread::yield_now();
    }
    first.kill().unwrap();
    first.wait().unwrap();
    start(sandbox.path(), &Program { work: Some(Duration::ZERO), ..Program::default() }).wait().unwrap();
    let runs = recorder.runs();
    assert!(runs[0].has_ended(Ending::Vanished));
    assert!(runs[0].end.unwrap().at < runs[1].started_at);
    assert_eq!(runs[1].rows_found, Some(1));
}
