//! The progress of a pull.

use std::io::{self, Read};
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use libactor::sync::lock;

use super::digest::Digest;
use crate::disk_ledger::survey::DiskAmount;
use crate::downloads::min_rate::MinRate;
use crate::downloads::retry::Retries;

/// The space that a file or a directory may take besides its content, in bytes: one block.
const FILE_OVERHEAD_BYTES: u64 = 4096;

/// Progress of a pull, shared with the launches that wait for it.
#[derive(Debug, Default)]
pub(crate) struct PullProgress {
    pub(super) received_bytes: AtomicU64,
    pub(super) total_bytes: AtomicU64,
    /// The size and the number of all files that the pull has written, including those that it has removed again.
    /// The downloads of layers do not count.
    pub(super) written_bytes: AtomicU64,
    written_files: AtomicU64,
    /// Number of the layer that is being unpacked, from 1; 0 between two layers.
    pub(super) unpacking: AtomicUsize,
    pub(super) layers: AtomicUsize,
    /// The error after which the pull waits for its next attempt.
    trouble: Mutex<Option<String>>,
    /// The digest to which the registry has resolved the name.
    pub(super) digest: Mutex<Option<Digest>>,
    cancelled: AtomicBool,
}

/// A response that ends when its pull is cancelled, even if it yields no files.
struct CancellableBody<'a, R> {
    body: R,
    progress: &'a PullProgress,
}

impl<R: Read> Read for CancellableBody<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.progress.check()?;
        self.body.read(buffer)
    }
}

impl PullProgress {
    /// Returns a reader of a response, which fails if the server trickles or the pull is cancelled.
    pub(super) fn watch(&self, body: impl Read + Send) -> impl Read + Send {
        CancellableBody { body: MinRate::new(body), progress: self }
    }

    pub(super) fn add(&self, bytes: u64) {
        self.received_bytes.fetch_add(bytes, Relaxed);
    }

    pub(super) fn count_file(&self) {
        self.written_files.fetch_add(1, Relaxed);
        self.written_bytes.fetch_add(FILE_OVERHEAD_BYTES, Relaxed);
    }

    pub(super) fn written(&self) -> DiskAmount {
        DiskAmount { bytes: self.written_bytes.load(Relaxed), inodes: self.written_files.load(Relaxed) }
    }

    pub(super) fn cancel(&self) {
        self.cancelled.store(true, Relaxed);
    }

    /// Fails if no launch waits for the pull any more.
    pub(super) fn check(&self) -> io::Result<()> {
        if self.cancelled.load(Relaxed) { Err(io::Error::other("the pull was cancelled")) } else { Ok(()) }
    }

    /// Waits after a failed attempt, and shows the error meanwhile. Fails if no further attempt follows.
    pub(super) fn wait(&self, retries: &mut Retries, error: io::Error) -> io::Result<()> {
        let waited = retries.wait(error, |message| {
            *lock(&self.trouble) = Some(message.to_owned());
            self.check()
        });
        *lock(&self.trouble) = None;
        waited
    }

    /// Repeats an attempt after passing errors.
    pub(super) fn retry<T>(
        &self,
        retry_time: Duration,
        attempt: impl Fn() -> io::Result<T>,
    ) -> io::Result<T> {
        let mut retries = Retries::new(retry_time);
        loop {
            match attempt() {
                Err(error) => self.wait(&mut retries, error)?,
                done => return done,
            }
        }
    }

    pub(crate) fn digest(&self) -> Option<Digest> {
        lock(&self.digest).clone()
    }

    pub(crate) fn describe(&self) -> String {
        if let Some(error) = &*lock(&self.trouble) {
            return format!("retrying after: {error}");
        }
        let received = self.received_bytes.load(Relaxed);
        let total = self.total_bytes.load(Relaxed);
        let layer = self.unpacking.load(Relaxed);
        if layer > 0 {
            format!("unpacking layer {layer} of {}", self.layers.load(Relaxed))
        } else if total > 0 {
            format!("{} of {} MB", received.min(total) >> 20, total.div_ceil(1 << 20))
        } else {
            format!("{} MB", received >> 20)
        }
    }
}
