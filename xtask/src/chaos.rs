//! `cargo xtask chaos`: builds the programs, and runs the one in `integration/chaos`.

use crate::process::{self, cargo};
use crate::{TaskError, install, upgrades};

/// Runs the test with these flags.
pub(crate) fn run(flags: &[&str]) -> Result<(), TaskError> {
    process::require_root()?;
    install::packages("chaos")?;
    process::run(&mut cargo(&["build", "--package", "meseta"]))?;
    let mut test = cargo(&["run", "--package", "meseta-chaos", "--"]);
    test.args(flags);
    if !flags.iter().any(|flag| flag.starts_with("--other_program")) {
        test.arg("--other_program").arg(upgrades::build(&upgrades::baseline()?)?);
    }
    process::run(&mut test)
}
