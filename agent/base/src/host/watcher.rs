//! Background threads that scan containers periodically.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use super::context::{During, StepError};

/// A background thread, which stops when this value is dropped.
#[derive(Debug)]
pub struct Watcher {
    _stop: SyncSender<()>,
}

/// Lets a long scan pause, to limit its CPU usage, and notice that it must stop.
pub struct Pacer {
    /// The scan must stop when the other end is dropped.
    pub stopped: Receiver<()>,
}

impl Pacer {
    /// Pauses the scan. Returns whether to continue.
    pub fn pause(&self, duration: Duration) -> bool {
        matches!(self.stopped.recv_timeout(duration), Err(RecvTimeoutError::Timeout))
    }
}

impl Watcher {
    /// Starts a thread that calls `scan` at an interval.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start<T: Send + Sync + 'static>(
        name: &str,
        interval: Duration,
        state: Arc<T>,
        scan: impl Fn(&T, &Pacer) + Send + 'static,
    ) -> Result<Self, StepError> {
        let (stop, stopped) = sync_channel(0);
        let pacer = Pacer { stopped };
        let run = move || {
            while pacer.pause(interval) {
                scan(&state, &pacer);
            }
        };
        let thread = std::thread::Builder::new().name(name.into()).spawn(run);
        thread.during("cannot start its thread")?;
        Ok(Self { _stop: stop })
    }
}
