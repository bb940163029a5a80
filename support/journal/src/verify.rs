//! Verification of a journal in a process of its own.
//!
//! sled panics on some kinds of damage, on whichever thread notices it, and a panic aborts the process in a release build. So a
//! daemon opens a journal only if its last user closed it cleanly, or after another process has read all of it.
//!
//! ```text
//! daemon                                      verifying process
//!   was_closed? ── yes ──► Journal::open
//!      │ no
//!      ▼
//!   verify_with ── starts ──────────────────► verify: opens the journal, reads all of it, exits
//!      │ ◄── 0: safe to open ── otherwise: stderr says what is damaged ──┘
//! ```
//!
//! Catching the panic instead would not help, because sled's other threads would then wait for each other.

use std::fs::{self, File};
use std::io;
use std::panic;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Output, Stdio, exit};
use std::sync::Arc;

use super::error::{Fault, IoContext, JournalError};
use super::open::catch_panic;
use super::{Config, Journal, sync_directory};

/// Exit code of a verifying process that found damage.
const DAMAGED: u8 = 3;

/// How much of a verifying process's stderr goes into the error, in bytes.
const MAX_STDERR_BYTES: usize = 2048;

/// The file that exists while the journal is closed.
fn closed_file(home: &Path) -> PathBuf {
    home.join("closed")
}

/// Whether the last user of the journal in this directory closed it cleanly. Also true if there is no journal.
pub fn was_closed(home: &Path) -> bool {
    closed_file(home).exists() || !home.join("journal").exists()
}

/// Records that the journal is in use.
pub(super) fn mark_open(home: &Path) -> Result<(), JournalError> {
    let path = closed_file(home);
    match fs::remove_file(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| sync_directory(home)).context("remove", &path),
    }
}

/// Records that the journal was closed cleanly. All its data must be durable.
pub(super) fn mark_closed(home: &Path) -> io::Result<()> {
    File::create(closed_file(home))?.sync_all()?;
    sync_directory(home)
}

/// Verifies the journal in this directory with `program`, which must call [`verify`] and exit with its result.
///
/// # Errors
/// The journal is damaged, or the process can't be started.
pub fn verify_with(home: &Path, program: &mut Command) -> Result<(), JournalError> {
    let Output { status, stderr, .. } = program
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .output()
        .context("start a process to verify", home)?;
    if status.success() {
        return Ok(());
    }
    let message = String::from_utf8_lossy(&stderr[..stderr.len().min(MAX_STDERR_BYTES)]);
    let message = message.split_whitespace().collect::<Vec<_>>().join(" ");
    let reason = match (status.code(), message.as_str()) {
        (Some(code), message) if code == i32::from(DAMAGED) && !message.is_empty() => message.to_owned(),
        (_, "") => format!("the process that verified it failed with {status}"),
        (_, message) => format!("the process that verified it failed with {status}: {message}"),
    };
    Err(Fault::Damaged(reason).at(home))
}

/// Reads the whole journal in this directory and reports damage on stderr.
///
/// Call it from a process that does nothing else, and exit with the returned code: this installs a panic hook that exits.
#[expect(clippy::print_stderr, reason = "the parent process reads it")]
pub fn verify(home: &Path, config: Config) -> ExitCode {
    let describe = Arc::new(|fault: &Fault| fault.to_string());
    // `catch_panic` installs its own hook on its first call. Make that happen now, so that the hook below replaces it.
    let _ = catch_panic(&(describe.clone() as _), || ());
    panic::set_hook(Box::new(|info| {
        eprintln!("sled panicked: {info}");
        exit(i32::from(DAMAGED));
    }));
    match Journal::open(home, config, &(describe as _)) {
        Err(JournalError::Fault { fault: Fault::Damaged(reason), .. }) => {
            eprintln!("{reason}");
            ExitCode::from(DAMAGED)
        }
        // The daemon meets any other error itself when it opens the journal, and reports it.
        Ok(_) | Err(_) => ExitCode::SUCCESS,
    }
}
