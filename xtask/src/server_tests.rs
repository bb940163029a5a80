//! `cargo xtask server-tests`: installs the Debian package on servers with systemd, and follows the manual there.

use std::fs;
use std::process::Command;

use crate::process::{self, cargo, workspace};
use crate::{TaskError, install};

/// Runs the tests in `packaging/tests/servers` whose names contain one of the filters, or all of them.
pub(crate) fn run(filters: &[&str]) -> Result<(), TaskError> {
    process::require_root()?;
    install::packages("servers")?;
    // This builds the program and `libmesos.so` with the features that the other tests use.
    let mut build = cargo(&["test", "--workspace", "--no-run", "--message-format=json-render-diagnostics"]);
    let target = install::target()?;
    // The report contains the paths of the test programs, some of which run on a server with cgroup v2.
    let report = target.join("servers-build.json");
    fs::write(&report, process::read(&mut build)?)
        .map_err(|error| TaskError::File { path: report.clone(), error })?;
    let mut tests = Command::new(workspace().join("packaging/tests/servers/run.sh"));
    tests.env("SERVERS_BUILD_REPORT", report);
    process::run(tests.arg(target.join("servers")).arg(target.join("debug/meseta")).args(filters))
}
