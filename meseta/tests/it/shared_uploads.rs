//! Tasks that share the unpacked files of their project, in real containers.

use std::process::Command;

/// Runs a script with a master and an agent of its own, in a private network.
fn run(script: &str) {
    let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../xtask/manual/sandbox/run.sh"))
        .args([
            env!("CARGO_BIN_EXE_meseta"),
            &[include_str!("shared_uploads/start.sh"), script].concat(),
            "root",
        ])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
#[ignore = "system test: needs root and BusyBox"]
fn sandbox_is_an_ordinary_directory_and_no_other_task_sees_its_changes() {
    run(include_str!("shared_uploads/changes.sh"));
}

#[test]
#[ignore = "system test: needs root and BusyBox"]
fn ended_tasks_of_a_team_and_user_share_one_copy_that_needs_no_tree() {
    run(include_str!("shared_uploads/copies.sh"));
}

#[test]
#[ignore = "system test: needs root and BusyBox"]
fn project_counts_once_against_the_disk_of_each_task() {
    run(include_str!("shared_uploads/limits.sh"));
}

#[test]
#[ignore = "system test: needs root, BusyBox and mkfs.xfs"]
fn running_tasks_share_their_files_through_reflinks() {
    run(include_str!("shared_uploads/reflinks.sh"));
}

#[test]
#[ignore = "system test: needs root and BusyBox"]
fn executable_of_a_pool_comes_from_the_cached_chunks() {
    run(include_str!("shared_uploads/executable.sh"));
}
