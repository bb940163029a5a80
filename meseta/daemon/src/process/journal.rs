//! Checks the journal of a daemon in another process before the daemon opens it, because the journal's store
//! panics on some kinds of damage.

use std::path::Path;

use journal::JournalError;

/// The command of that process.
pub const COMMAND: &str = "inspect-journal";

/// Starts a process that checks the journal of a component (`agent` or `master`). A journal that was closed
/// cleanly is checked only with `always`.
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
    journal::verify_with(directory, process.args([COMMAND, component]).arg(directory))
}
