//! An agent that starts while the kernel blocks a process of a terminated container.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use super::test_cluster::{TestCluster, poll};
use super::test_framework::TestFramework;

/// A frozen file system. A process that writes to it does not react to SIGKILL until the value is dropped.
struct FrozenFileSystem(PathBuf);

impl FrozenFileSystem {
    fn mount(path: PathBuf) -> Self {
        let this = Self(path);
        assert!(this.run("mkdir $0; mkfs.ext4 -q $0.img 8M; mount -o loop $0.img $0; fsfreeze --freeze $0"));
        this
    }

    fn run(&self, script: &str) -> bool {
        Command::new("sh").args(["-ec", script]).arg(&self.0).status().unwrap().success()
    }
}

impl Drop for FrozenFileSystem {
    fn drop(&mut self) {
        self.run("fsfreeze --unfreeze $0; umount --lazy $0");
    }
}

#[test]
#[ignore = "system test: needs root, loop devices and mkfs.ext4"]
fn recovery_reports_its_progress_and_ends_although_a_killed_process_is_blocked() {
    let mut cluster = TestCluster::without_agent();
    cluster.start_agent(&["--isolation=auto,-namespaces/pid"], &[]);
    let frozen = FrozenFileSystem::mount(cluster.shared_dir().join("frozen"));
    let pid_file = cluster.shared_dir().join("pid");
    // Without checkpoints, the next agent process removes the container.
    let framework = TestFramework::start(&cluster, "blocked", false);
    framework.launch("t", &format!("echo $$ >{}; echo >{}/file", pid_file.display(), frozen.0.display()));
    poll("the task is blocked", || {
        let pid = fs::read_to_string(&pid_file).ok()?;
        fs::read_to_string(format!("/proc/{}/status", pid.trim())).ok()?.contains("State:\tD").then_some(())
    });
    cluster.kill_agent();
    cluster.spawn_agent(&[], &[]);
    cluster.agent().wait_for("container recovery in progress");
    cluster.agent().wait_for("continuing the teardown of a container in the background");
    cluster.agent().wait_for("registered ");
    drop(frozen);
    cluster.wait_until_clean();
}
