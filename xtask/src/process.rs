//! Starts cargo and other programs.

use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};

use crate::TaskError;

/// Number of arguments that messages show. A command may name a thousand tests.
const SHOWN_ARGUMENTS: usize = 8;

/// Returns the root directory of the workspace.
pub(crate) fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the package must be in the workspace")
}

/// Returns a command of cargo that runs in the root of the workspace.
pub(crate) fn cargo(arguments: &[&str]) -> Command {
    let mut command = build_tool(&std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(arguments);
    command
}

/// Returns a command for a program that builds the workspace, such as cargo or cargo-nextest.
pub(crate) fn build_tool(program: &OsStr) -> Command {
    let mut command = Command::new(program);
    command.current_dir(workspace());
    // `cargo run` has set these for this package. Some build scripts watch them, and everything above them would be rebuilt.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Returns a command in which a script of this repository starts another command, in the root of the workspace.
pub(crate) fn wrapped(script: &str, inner: &Command) -> Command {
    let mut command = Command::new(workspace().join(script));
    command.arg(inner.get_program()).args(inner.get_args()).current_dir(workspace());
    for (name, value) in inner.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command
}

/// Whether a subcommand of cargo, such as `fuzz`, is installed.
pub(crate) fn cargo_has(subcommand: &str) -> bool {
    cargo(&[subcommand, "--version"]).output().is_ok_and(|output| output.status.success())
}

/// Returns the directory into which Cargo builds.
pub(crate) fn target_directory() -> std::path::PathBuf {
    workspace().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

pub(crate) fn require_root() -> Result<(), TaskError> {
    let path = Path::new("/proc/self");
    let process = path.metadata().map_err(|error| TaskError::File { path: path.to_owned(), error })?;
    if process.uid() == 0 { Ok(()) } else { Err(TaskError::NotRoot) }
}

/// Runs a command, which must succeed.
pub(crate) fn run(command: &mut Command) -> Result<(), TaskError> {
    println!("== {}", describe(command));
    let status = command.status().map_err(|error| TaskError::Start { command: describe(command), error })?;
    check(command, status)
}

/// Runs a command, which must succeed, and returns its standard output.
pub(crate) fn read(command: &mut Command) -> Result<String, TaskError> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| TaskError::Start { command: describe(command), error })?;
    check(command, output.status)?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn check(command: &Command, status: ExitStatus) -> Result<(), TaskError> {
    if status.success() { Ok(()) } else { Err(TaskError::Failed { command: describe(command), status }) }
}

fn describe(command: &Command) -> String {
    let program = Path::new(command.get_program()).file_name().unwrap_or_default();
    let mut words = vec![program.to_string_lossy()];
    words.extend(command.get_args().take(SHOWN_ARGUMENTS).map(|argument| argument.to_string_lossy()));
    if command.get_args().len() > SHOWN_ARGUMENTS {
        words.push("...".into());
    }
    words.join(" ")
}
