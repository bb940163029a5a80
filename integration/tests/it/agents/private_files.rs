//! Other users of a host cannot read the state of its daemons, which includes the environment of all tasks.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::test_cluster::TestCluster;
use super::test_framework::TestFramework;

fn mode(path: &Path) -> u32 {
    fs::symlink_metadata(path).unwrap().permissions().mode() & 0o777
}

/// Returns everything below a directory that other users can access, except sandboxes and their parents.
fn accessible(directory: &Path, found: &mut Vec<PathBuf>) {
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        // Executors of all users connect to the socket, and the agent checks who they are.
        if path.is_symlink() || path.ends_with("slaves") || path.ends_with("executors.sock") {
            continue;
        }
        // The commands of all users read the addresses of the masters from this file, which contains nothing else.
        let forbidden = if path.ends_with("masters.json") { 0o033 } else { 0o077 };
        if mode(&path) & forbidden != 0 {
            found.push(path.clone());
        }
        if path.is_dir() {
            accessible(&path, found);
        }
    }
}

#[test]
fn state_files_are_private() {
    let mut cluster = TestCluster::start();
    let framework = TestFramework::start(&cluster, "private", true);
    framework.launch("t", "true");
    framework.wait_terminated("t");
    let agent = cluster.work_dir();
    let master = agent.parent().unwrap().join("master");
    let mut found = Vec::new();
    for work_dir in [&agent, &master] {
        assert_eq!(mode(work_dir), 0o755, "users of tasks must pass {}", work_dir.display());
        accessible(work_dir, &mut found);
    }
    assert!(found.is_empty(), "accessible to other users: {found:#?}");
    // A copy of the directory may have other permissions.
    let checkpoint = agent.join("checkpoint");
    fs::set_permissions(&checkpoint, fs::Permissions::from_mode(0o755)).unwrap();
    cluster.kill_agent();
    cluster.start_agent(&[], &[]);
    assert_eq!(mode(&checkpoint), 0o700);
}
