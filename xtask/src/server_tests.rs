//! `cargo xtask server-tests`: installs the Debian package on servers with systemd, and follows the manual there.

use std::process::Command;

use crate::process::{self, cargo, workspace};
use crate::{TaskError, install};

/// Runs the tests in `packaging/tests/servers` whose names contain one of the filters, or all of them.
pub(crate) fn run(filters: &[&str]) -> Result<(), TaskError> {
    process::require_root()?;
    install::packages("servers")?;
    // This builds the program and `libmesos.so` with the features that the other tests use.
    process::run(&mut cargo(&["test", "--workspace", "--no-run"]))?;
    let target = install::target()?;
    let mut tests = Command::new(workspace().join("packaging/tests/servers/run.sh"));
    process::run(tests.arg(target.join("servers")).arg(target.join("debug/meseta")).args(filters))
}
