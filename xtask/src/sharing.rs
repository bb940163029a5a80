//! `cargo xtask sharing`: installs and builds what the experiment in `bench/sharing` needs, and runs it.

use std::process::Command;

use crate::process::{self, cargo, workspace};
use crate::{TaskError, install};

/// Runs the experiment with these flags.
pub(crate) fn run(flags: &[&str]) -> Result<(), TaskError> {
    process::require_root()?;
    install::packages("sharing")?;
    install::clients(&["spark", "java-frameworks"])?;
    if !flags.iter().any(|flag| flag.starts_with("--program")) {
        process::run(&mut cargo(&["build", "--release", "-p", "meseta", "-p", "meseta-libmesos"]))?;
    }
    let mut experiment = Command::new(workspace().join("bench/sharing/run.py"));
    process::run(experiment.arg("--target").arg(install::target()?).args(flags))
}
