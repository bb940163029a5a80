//! Runs tests by name with cargo-nextest, which ends and names a test that hangs.

use std::process::Command;

use crate::{TaskError, install, process};

/// The script in `xtask/install/` for cargo-nextest.
pub(crate) const NEXTEST: &str = "nextest";

/// Selects how tests are built and run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunMode {
    System,
    /// Allows each test several hours.
    Nightly,
    /// As `Nightly`, but optimized, and with all assertions.
    Simulation,
    /// Runs one test at a time with a release build, and prints its measurements.
    Benchmark,
}

impl RunMode {
    fn cargo_profile(self) -> &'static str {
        match self {
            Self::System | Self::Nightly => "test",
            Self::Simulation => "simulation",
            Self::Benchmark => "release",
        }
    }

    fn nextest_profile(self) -> &'static str {
        if self == Self::System { "default" } else { "nightly" }
    }
}

/// Returns a command that runs these tests, also if they are ignored.
pub(crate) fn test_command(mode: RunMode, tests: &[&str]) -> Result<Command, TaskError> {
    filtered_test_command(mode, tests, "all()")
}

/// As [`test_command`], but runs only the tests that also match a filterset of nextest.
pub(crate) fn filtered_test_command(
    mode: RunMode,
    tests: &[&str],
    filterset: &str,
) -> Result<Command, TaskError> {
    // Without a name, all tests would run.
    if tests.is_empty() {
        return Err(TaskError::NoTests);
    }
    install::clients(&[NEXTEST])?;
    let nextest = install::client_directory(NEXTEST)?.join("bin/cargo-nextest");
    let mut command = process::build_tool(nextest.as_os_str());
    command.args(["nextest", "run", "--workspace", "--cargo-profile", mode.cargo_profile()]);
    command.args(["--profile", mode.nextest_profile(), "--run-ignored=all", "--filterset", filterset]);
    if mode == RunMode::Benchmark {
        command.arg("--no-capture");
    }
    command.args(["--", "--exact"]).args(tests).env("MESETA_IS_BUILT", "1");
    Ok(command)
}

/// Sets a variable for a command, unless the user has set it.
pub(crate) fn set_default(command: &mut Command, name: &str, value: u64) {
    if std::env::var_os(name).is_none() {
        command.env(name, value.to_string());
    }
}
