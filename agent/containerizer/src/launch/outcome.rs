//! The file in which a supervisor leaves the result of its container for the agent, which may be down at that moment.
//!
//! The supervisor maps the file and closes it. So it can store the result without the agent's privileges,
//! and a task that takes control of it cannot fill the agent's directory.
#![expect(clippy::disallowed_methods, reason = "only the agent and its supervisors write to this directory")]

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::host::syscalls;

/// The content of the file before a result is stored.
const PENDING: u64 = 0;
/// The content after a failed launch.
const NEVER_STARTED: u64 = 1;
/// The bit that marks the lower half of the content as a wait status.
const EXITED: u64 = 1 << 32;

/// The content of this supervisor's file. Its children share it until they execute a program.
static CONTENT: OnceLock<&AtomicU64> = OnceLock::new();

/// How a container has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ContainerOutcome {
    /// The launch has failed, possibly because the agent has exited.
    NeverStarted,
    /// The wait status of the command. An init process cannot end itself by the same signal.
    Exited(i32),
}

/// The paths of one supervisor in the agent's runtime directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SupervisorFiles {
    outcome: PathBuf,
}

impl SupervisorFiles {
    pub(crate) fn new(directory: &Path, pid: i32, start_time: u64) -> Self {
        Self { outcome: directory.join(format!("{pid}-{start_time}")) }
    }

    /// Returns the files to which a path in the directory belongs.
    pub(crate) fn around(path: &Path) -> Self {
        Self { outcome: path.with_extension("") }
    }

    /// Returns the path of the switchboard's socket.
    pub(crate) fn terminal_socket(&self) -> PathBuf {
        self.outcome.with_extension("sock")
    }

    /// Returns the stored result. A supervisor that was killed has left none.
    pub(crate) fn outcome(&self) -> Option<ContainerOutcome> {
        match u64::from_ne_bytes(fs::read(&self.outcome).ok()?.try_into().ok()?) {
            PENDING => None,
            NEVER_STARTED => Some(ContainerOutcome::NeverStarted),
            exited => Some(ContainerOutcome::Exited((exited as u32).cast_signed())),
        }
    }

    pub(crate) fn remove(&self) {
        // Most containers have no terminal, and the next start of the agent removes all that remains.
        let _ = fs::remove_file(self.terminal_socket());
        let _ = fs::remove_file(&self.outcome);
    }
}

/// Creates the file for this process.
pub(super) fn open(files: &SupervisorFiles) -> io::Result<()> {
    let mut file =
        File::options().read(true).write(true).create_new(true).mode(0o600).open(&files.outcome)?;
    file.write_all(&PENDING.to_ne_bytes())?;
    let content = syscalls::map_word(&file)?;
    CONTENT.get_or_init(|| content);
    Ok(())
}

/// Stores the result, unless this process has no file, or the file has a result already.
pub(super) fn store(outcome: ContainerOutcome) {
    let value = match outcome {
        ContainerOutcome::NeverStarted => NEVER_STARTED,
        ContainerOutcome::Exited(status) => EXITED | u64::from(status.cast_unsigned()),
    };
    if let Some(content) = CONTENT.get().filter(|content| syscalls::is_writable(content)) {
        // An error means that an earlier result stands.
        let _ = content.compare_exchange(PENDING, value, Ordering::SeqCst, Ordering::SeqCst);
    }
}
