//! Work in the background, which must not delay keys.

use std::convert::Infallible;
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

/// Results of a function that runs on a thread of its own. The thread ends after this is dropped.
pub struct Poller<T> {
    results: Receiver<anyhow::Result<T>>,
    /// Dropping it ends the pause of the thread.
    _alive: Option<SyncSender<Infallible>>,
}

impl<T: Send + 'static> Poller<T> {
    /// Calls a function again and again, with a pause after each result was taken.
    pub fn repeat(
        pause: Duration,
        mut fetch: impl FnMut() -> anyhow::Result<T> + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, results) = sync_channel(0);
        let (alive, dropped) = sync_channel(0);
        std::thread::Builder::new().spawn(move || {
            while sender.send(fetch()).is_ok() {
                if dropped.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
                    break;
                }
            }
        })?;
        Ok(Self { results, _alive: Some(alive) })
    }

    /// Calls a function one time.
    pub fn once(work: impl FnOnce() -> anyhow::Result<T> + Send + 'static) -> io::Result<Self> {
        let (sender, results) = sync_channel(1);
        std::thread::Builder::new().spawn(move || sender.send(work()).is_ok())?;
        Ok(Self { results, _alive: None })
    }

    /// Returns the next result, if it is ready.
    pub fn take(&self) -> Option<anyhow::Result<T>> {
        self.results.try_recv().ok()
    }
}
