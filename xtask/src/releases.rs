//! `cargo xtask record-release`: saves the data that a release writes, which the tests of all later releases must open.

use std::path::Path;
use std::process::Command;

use crate::TaskError;
use crate::process::{self, cargo};

/// The test that fills a cluster, and saves its data in `meseta/tests/releases/`.
const RECORDER: &str = "releases::recording::record_the_data_of_a_release";

/// Gives the cluster a host name and a network of its own, so that its records say nothing about this machine.
const ISOLATE: &str = "hostname release && ip link set lo up && exec \"$@\"";

/// Records the formats and the data of the present program, or only the data of the one that `--program` names.
pub(crate) fn record(options: &[&str]) -> Result<(), TaskError> {
    process::require_root()?;
    // With `--package`, cargo would select other features of the libraries, and compile everything again.
    let test = ["test", "--workspace", "--test", "it", "--", "--ignored", "--exact", RECORDER];
    let mut recorder = Command::new("unshare");
    match options {
        [] => crate::upgrades::record_formats()?,
        ["--program", path] => {
            let program = Path::new(path).canonicalize();
            let program = program.map_err(|error| TaskError::File { path: path.into(), error })?;
            recorder.env("MESETA_RECORDED_PROGRAM", program);
        }
        _ => return Err(TaskError::Usage),
    }
    // The build may need the network. Cargo also reports success if the test does not exist.
    let mut list = cargo(&test);
    if !process::read(list.arg("--list"))?.contains(RECORDER) {
        return Err(TaskError::NoTests);
    }
    for (name, _) in list.get_envs() {
        recorder.env_remove(name);
    }
    recorder
        .args(["--uts", "--net", "--mount", "sh", "-c", ISOLATE, "sh"])
        .arg(list.get_program())
        .args(test);
    process::run(recorder.current_dir(process::workspace()))
}
