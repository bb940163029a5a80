//! Lines for the user. A thread prints them, so that a blocked terminal delays no heartbeat.

use std::io::{self, Write as _};
use std::sync::LazyLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

/// Maximum number of lines that wait for a blocked terminal. Further ones go to the program's log.
const MAX_WAITING_NOTES: usize = 4096;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

struct QueuedNote {
    text: String,
    /// Dropped when the text has been printed.
    _receipt: Option<SyncSender<()>>,
}

static NOTES: LazyLock<SyncSender<QueuedNote>> = LazyLock::new(|| {
    let (sender, notes) = sync_channel::<QueuedNote>(MAX_WAITING_NOTES);
    // Without a standard error, there is no place to report its failure either.
    let print = move || notes.iter().for_each(|note| drop(io::stderr().write_all(note.text.as_bytes())));
    if let Err(error) = std::thread::Builder::new().name("meseta-notes".into()).spawn(print) {
        tracing::warn!(%error, "cannot start the thread for notes");
    }
    sender
});

pub(crate) fn note(text: impl std::fmt::Display) {
    if NOTES.try_send(QueuedNote { text: format!("meseta: {text}\n"), _receipt: None }).is_err() {
        tracing::info!("{text}");
    }
}

/// Waits a moment for the earlier lines, before the process exits.
pub(crate) fn flush_notes() {
    let (receipt, printed) = sync_channel(0);
    if NOTES.try_send(QueuedNote { text: String::new(), _receipt: Some(receipt) }).is_ok() {
        // The wait ends with the receipt or with the timeout. Both are errors.
        let _ = printed.recv_timeout(FLUSH_TIMEOUT);
    }
}
