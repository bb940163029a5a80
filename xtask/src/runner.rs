//! Runs tests by name: with cargo-nextest, which ends and names a test that hangs, or else with `cargo test`.

use std::process::Command;

use crate::TaskError;
use crate::process::{cargo, cargo_has};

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
    // Without a name, all tests would run.
    if tests.is_empty() {
        return Err(TaskError::NoTests);
    }
    let profile = mode.cargo_profile();
    let mut command;
    if cargo_has("nextest") {
        command = cargo(&["nextest", "run", "--workspace", "--cargo-profile", profile]);
        command.args(["--profile", mode.nextest_profile(), "--run-ignored=all"]);
        if mode == RunMode::Benchmark {
            command.arg("--no-capture");
        }
        command.arg("--");
    } else {
        println!("cargo-nextest is not installed, so nothing ends a test that hangs");
        command = cargo(&["test", "--workspace", "--tests", "--profile", profile, "--no-fail-fast"]);
        command.args(["--", "--include-ignored"]);
        // Some system tests measure shares of CPU time, so they must not outnumber the processors.
        let processors = std::thread::available_parallelism().map_or(1, |count| count.get() as u64);
        set_default(&mut command, "RUST_TEST_THREADS", processors);
        if mode == RunMode::Benchmark {
            command.args(["--nocapture", "--test-threads=1"]);
        }
    }
    command.arg("--exact").args(tests).env("MESETA_IS_BUILT", "1");
    Ok(command)
}

/// Sets a variable for a command, unless the user has set it.
pub(crate) fn set_default(command: &mut Command, name: &str, value: u64) {
    if std::env::var_os(name).is_none() {
        command.env(name, value.to_string());
    }
}
