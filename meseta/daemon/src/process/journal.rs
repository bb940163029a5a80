//! `meseta inspect-journal`: process in which a daemon checks its journal before it opens it, because the journal's store
//! panics on some kinds of damage.

use std::path::Path;
use std::process::ExitCode;

use journal::JournalError;

use super::{Command, CommandError};

pub const COMMAND: Command = Command {
    name: "inspect-journal",
    synopsis: "",
    actions: &[],
    summary: "check the journal of a daemon (started by the daemon)",
    flags: &[],
    hidden: true,
    run,
};

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    match arguments {
        [component, directory] if component == "agent" => Ok(agent::checkpoint::verify(Path::new(directory))),
        [component, directory] if component == "master" => Ok(registry::disk::verify(Path::new(directory))),
        _ => Err("expected agent or master, and a directory".into()),
    }
}

/// Starts a process that checks the journal of a component (`agent` or `master`). A journal that was closed cleanly is
/// checked only with `always`.
///
/// # Errors
/// The journal is damaged, or the process can't be started.
pub fn inspect(component: &str, directory: &Path, always: bool) -> Result<(), JournalError> {
    let closed = journal::was_closed(directory);
    if closed && !(always && directory.join("journal").exists()) {
        return Ok(());
    }
    let program = std::env::current_exe().map_err(|source| JournalError::Io {
        operation: "find the program that verifies",
        path: directory.to_owned(),
        source,
    })?;
    let mut process = std::process::Command::new(program);
    journal::verify_with(directory, process.args([COMMAND.name, component]).arg(directory))
}
