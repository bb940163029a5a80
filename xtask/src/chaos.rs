//! `cargo xtask chaos`: builds the programs, and runs the one in `integration/chaos`.

use std::path::PathBuf;
use std::process::Command;

use crate::process::{self, cargo, workspace};
use crate::{TaskError, install};

/// Many clusters share the machine, so the programs are optimized. They keep their assertions.
const PROFILE: &str = "--profile=simulation";

/// Runs the test with these flags.
pub(crate) fn run(flags: &[&str]) -> Result<(), TaskError> {
    process::require_root()?;
    install::packages("chaos")?;
    let has_flag = |name: &str| flags.iter().any(|flag| flag.starts_with(name));
    // `cargo run` would not build the program of the tasks.
    process::run(&mut cargo(&["build", PROFILE, "--package", "meseta-chaos"]))?;
    if has_flag("--bank") {
        build_checker()?;
    }
    let mut test = cargo(&["run", PROFILE, "--package", "meseta-chaos", "--"]);
    test.args(flags);
    if !has_flag("--program") {
        process::run(&mut cargo(&["build", PROFILE, "--package", "meseta"]))?;
    }
    process::run(&mut test)
}

/// Builds the checker of linearizability beside the chaos test, and returns its path.
pub(crate) fn build_checker() -> Result<PathBuf, TaskError> {
    install::packages("bank")?;
    let checker = process::target_directory().join("simulation/linearizability");
    let source = workspace().join("integration/linearizability");
    process::run(
        Command::new("go").args(["build", "-buildvcs=false", "-o"]).arg(&checker).current_dir(source),
    )?;
    Ok(checker)
}
