//! Unmodified third-party clients for Mesos, with a master and an agent as processes: pymesos from PyPI and
//! mesos-framework from npm.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::daemons::MasterAndAgent;

/// Time after which a script gives up, in seconds.
const SCRIPT_TIMEOUT_SECS: &str = "60";

#[test]
#[ignore = "system test: needs pymesos"]
fn pymesos_runs_tasks() {
    run("pymesos_tasks.py", &["8", SCRIPT_TIMEOUT_SECS]);
}

#[test]
#[ignore = "system test: needs pymesos"]
fn pymesos_reconciles_and_kills_a_task() {
    run("pymesos_kill.py", &[SCRIPT_TIMEOUT_SECS]);
}

#[test]
#[ignore = "system test: needs pymesos"]
fn pymesos_receives_a_failed_health_check() {
    run("pymesos_health.py", &[SCRIPT_TIMEOUT_SECS]);
}

#[test]
#[ignore = "system test: needs pymesos"]
fn pymesos_runs_a_custom_executor() {
    run("pymesos_executor.py", &[SCRIPT_TIMEOUT_SECS]);
}

#[test]
#[ignore = "system test: needs Node.js and mesos-framework"]
fn mesos_framework_runs_tasks() {
    let client = installed_client("mesos-framework");
    let mut node = Command::new(client.join("env/bin/node"));
    node.env("NODE_PATH", client.join("node_modules"));
    run_with(node, "mesos_framework.js", &[SCRIPT_TIMEOUT_SECS]);
}

#[test]
#[ignore = "system test: needs the Python clients of Marathon and Chronos"]
fn clients_of_marathon_and_chronos_manage_jobs() {
    run_with(python_with("marathon"), "marathon_apps.py", &[]);
}

/// Returns the directory of a third-party program that `cargo xtask` has installed with `xtask/install/NAME.sh`.
pub(crate) fn installed_client(name: &str) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients").join(name);
    assert!(directory.join("complete").exists(), "{name} is not installed; run 'cargo xtask install {name}'");
    directory
}

/// Returns a Python interpreter that has a client.
fn python_with(client: &str) -> Command {
    Command::new(installed_client(client).join("bin/python3"))
}

fn run(script: &str, arguments: &[&str]) {
    run_with(python_with("pymesos"), script, arguments);
}

/// Runs a script with an interpreter that has the client.
fn run_with(mut command: Command, script: &str, arguments: &[&str]) {
    let directory = tempfile::tempdir().unwrap();
    let daemons = MasterAndAgent::start(directory.path());
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients").join(script);

    command.current_dir(directory.path());
    let output = command.arg(script).arg(daemons.address.to_string()).args(arguments).output().unwrap();
    assert!(
        output.status.success(),
        "{}\n{}",
        text(&output),
        executor_output(&directory.path().join("agent"))
    );
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[output.stdout.as_slice(), &output.stderr].concat()).into_owned()
}

/// Returns everything that executors have written to stdout and stderr.
fn executor_output(folder: &Path) -> String {
    let mut output = String::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
            let path = entry.path();
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                folders.push(path);
            } else if path.ends_with("stdout") || path.ends_with("stderr") {
                output +=
                    &format!("{}:\n{}\n", path.display(), std::fs::read_to_string(&path).unwrap_or_default());
            }
        }
    }
    output
}
