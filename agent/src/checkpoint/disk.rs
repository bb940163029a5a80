//! Stores the agent's records in a directory.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};

use agent_base::host::crash_points;
use journal::{GiveUp, JournalError};
use tokio::sync::watch;

use super::error::CheckpointError;
use super::open::{Opened, PORTIONS, open};
use super::{OpenCheckpoint, Store, StoreStatus};
use crate::core::checkpoint::Batch;

/// Maximum number of batches that are not durable yet. Each task that ends causes a few, and thousands may end at once. More
/// means that the disk is stuck, which is reported.
const MAX_QUEUED_BATCHES: u64 = 1 << 16;

/// Stores the agent's records in `<work_dir>/checkpoint`, as numbered groups of changes in a
/// [journal](journal). The newest record of each key is valid; obsolete groups are removed as new ones are
/// written.
///
/// A separate thread does the writing. Dropping the store waits until all batches are written.
#[derive(Debug)]
pub struct DiskStore {
    batches: Option<Sender<Batch>>,
    thread: Option<JoinHandle<()>>,
    status: watch::Sender<StoreStatus>,
    /// Ends the thread's wait for a full disk.
    give_up: GiveUp,
}

impl DiskStore {
    /// Opens or creates a directory. Blocks while it reads and syncs the whole checkpoint. With `strict`, unreadable
    /// records are an error; otherwise they are set aside.
    ///
    /// # Errors
    /// The directory cannot be used, is in use by another process, is damaged, or was written by a newer version.
    pub fn open(directory: &Path, strict: bool) -> Result<OpenCheckpoint, CheckpointError> {
        Self::open_verified(directory, strict, &|_| Ok(()))
    }

    /// As [`DiskStore::open`], but first lets `verify` check the journal: see [`looked_at`](journal::verify_with).
    ///
    /// # Errors
    /// As [`DiskStore::open`], and any error of `verify`.
    pub fn open_verified(
        directory: &Path,
        strict: bool,
        verify: &dyn Fn(&Path) -> Result<(), JournalError>,
    ) -> Result<OpenCheckpoint, CheckpointError> {
        let Opened { mut writer, records, errors } = open(directory, strict, verify)?;
        crash_points::reached("checkpoint-opened");
        let (sender, status) = watch::channel(StoreStatus::default());
        #[allow(
            clippy::disallowed_methods,
            reason = "`write` bounds it; a bounded channel would allocate all its slots"
        )]
        let (batches, queue) = channel();
        let thread_status = sender.clone();
        let give_up = writer.wait_when_full();
        let thread = thread::Builder::new()
            .name("checkpoint".to_owned())
            .spawn(move || writer.run(&queue, &thread_status))
            .map_err(|error| CheckpointError::io("start the writer thread for", directory, error))?;
        let disk = Self { batches: Some(batches), thread: Some(thread), status: sender, give_up };
        Ok(OpenCheckpoint { store: Box::new(disk), status, records, errors })
    }
}

impl Store for DiskStore {
    fn write(&mut self, batch: Batch) {
        crash_points::reached("checkpoint-requested");
        let Some(batches) = &self.batches else { return };
        if batch.number.saturating_sub(self.status.borrow().number) > MAX_QUEUED_BATCHES {
            self.batches = None;
            let failure = format!(
                "the disk of the checkpoint is too slow: {MAX_QUEUED_BATCHES} batches are waiting to be written"
            );
            tracing::error!("{failure}");
            self.status.send_modify(|status| status.failure = Some(failure.into()));
        } else if batches.send(batch).is_err() {
            // The thread has exited and reported the reason.
            self.batches = None;
        }
    }
}

impl Drop for DiskStore {
    fn drop(&mut self) {
        self.batches = None;
        self.give_up.give_up();
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            // If the thread has panicked, it has logged why.
            let _ = thread.join();
        }
    }
}

/// As [`journal::verify`], for the checkpoint of an agent. Runs in a process of its own.
pub fn verify(directory: &Path) -> ExitCode {
    journal::verify(directory, PORTIONS)
}

/// Returns the checkpoint directory of an agent with this work directory.
pub fn directory(work_dir: &Path) -> PathBuf {
    agent_base::plan::layout::checkpoint_directory(work_dir)
}
