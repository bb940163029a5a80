//! Commands with a directory and with files for their streams.

use std::fs;

use protocol::setup::{OutputFile, TaskSetup, WriteMode};
use protocol::{SecretText, SecretVariable};

use super::*;

fn with_output(directory: &TempDir, path: &str, mode: WriteMode) -> TaskSetup {
    let file = Some(OutputFile { path: path.to_owned(), mode });
    let directory = directory.path().to_str().map(str::to_owned);
    TaskSetup { directory, stdout: file.clone(), stderr: file, ..TaskSetup::default() }
}

async fn start(command: CommandInfo, setup: &TaskSetup) -> TestRunner {
    let mut task = TaskInfo::command("t", "a".into(), Resources::default(), command);
    task.execution.setup = Some(Box::new(setup.clone()));
    TestRunner::run(task).await
}

/// Returns the terminal status and the logged standard output.
async fn complete(command: CommandInfo, setup: &TaskSetup) -> (TaskStatus, String) {
    let mut runner = start(command, setup).await;
    runner.running().await;
    let (status, sandbox) = runner.ended().await;
    (status, fs::read_to_string(sandbox.path().join("stdout")).unwrap())
}

#[tokio::test]
async fn file_and_log_have_both_streams_in_order_when_the_end_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let expected: String = (1..=20_000).map(|number| format!("{number}\n")).collect();
    for (mode, copies) in [(WriteMode::Append, 1), (WriteMode::Share, 2), (WriteMode::Replace, 1)] {
        let command = CommandInfo::shell("echo 1; echo 2 >&2; seq 3 20000");
        let (status, log) = complete(command, &with_output(&directory, "new/out", mode)).await;
        assert_eq!(status.state, TaskState::Finished);
        assert!(log == expected);
        assert!(fs::read_to_string(directory.path().join("new/out")).unwrap() == expected.repeat(copies));
    }
}

#[tokio::test]
async fn full_disk_fails_the_task_but_its_output_is_logged() {
    let setup = with_output(&tempfile::tempdir().unwrap(), "/dev/full", WriteMode::Replace);
    let (status, log) =
        complete(CommandInfo::shell("echo result"), &TaskSetup { directory: None, ..setup }).await;
    assert_eq!((status.state, status.exit_status), (TaskState::Failed, Some(74)));
    assert!(status.message.unwrap().contains("'/dev/full' is incomplete: No space left"));
    assert!(log.starts_with("result\n"), "{log}");
}

#[tokio::test]
async fn unusable_paths_fail_the_launch_without_blocking() {
    let directory = tempfile::tempdir().unwrap();
    nix::unistd::mkfifo(&directory.path().join("fifo"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    let usable = with_output(&directory, "out", WriteMode::Replace);
    for (setup, problem) in [
        (with_output(&directory, "fifo", WriteMode::Replace), "cannot open the output file"),
        (TaskSetup { directory: Some("/absent".to_owned()), ..usable.clone() }, "the directory '/absent'"),
        (TaskSetup { stdin: Some("absent".to_owned()), ..usable }, "cannot open the input file"),
    ] {
        let (status, _) = start(CommandInfo::shell("true"), &setup).await.ended().await;
        assert!(status.message.as_ref().unwrap().contains(problem), "{status:?}");
    }
    assert!(fs::read_to_string(directory.path().join("out")).unwrap().contains("cannot open the input file"));
}

#[tokio::test]
async fn submitter_replaces_the_path_but_no_other_variable_of_the_agent() {
    let directory = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink("/bin/sh", directory.path().join("true")).unwrap();
    let mut command = CommandInfo::argv("true", ["sh", "-c", "echo $MESOS_CONTAINER_ID"]);
    for (name, value) in [("PATH", ".:/bin:/usr/bin"), ("MESOS_CONTAINER_ID", "stale")] {
        command.secrets.push(SecretVariable {
            name: name.to_owned(),
            reference: None,
            value: Some(SecretText::new(value)),
        });
    }
    let (_, log) = complete(command, &with_output(&directory, "/dev/null", WriteMode::Replace)).await;
    assert!(log.starts_with("c-"), "{log}");
}
