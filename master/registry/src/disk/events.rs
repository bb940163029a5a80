//! Reports events of a disk's threads.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::mpsc::{self, error::TrySendError};

use super::DiskEvent;
use libactor::sync::lock;

/// Interval at which a thread checks whether a full channel has room.
const ROOM_CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// Sends events. No event follows a failure. While the channel is full the sender blocks, unless the disk is being
/// closed.
#[derive(Debug)]
pub(super) struct EventSender {
    sender: mpsc::Sender<DiskEvent>,
    state: Mutex<State>,
    closed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    failed: bool,
    closing: bool,
}

impl EventSender {
    pub(super) fn new(sender: mpsc::Sender<DiskEvent>) -> Self {
        Self { sender, state: Mutex::default(), closed: Condvar::new() }
    }

    pub(super) fn send(&self, event: DiskEvent) {
        let mut state = lock(&self.state);
        if state.failed {
            return;
        }
        state.failed = matches!(event, DiskEvent::Failed(_));
        let mut event = event;
        loop {
            match self.sender.try_send(event) {
                Ok(()) | Err(TrySendError::Closed(_)) => return,
                Err(TrySendError::Full(_)) if state.closing => return,
                Err(TrySendError::Full(back)) => event = back,
            }
            state = self
                .closed
                .wait_timeout(state, ROOM_CHECK_INTERVAL)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
    }

    pub(super) fn failed(&self) -> bool {
        lock(&self.state).failed
    }

    /// Stops waiting for room in the channel: the receiver reads no more events.
    pub(super) fn close(&self) {
        lock(&self.state).closing = true;
        self.closed.notify_all();
    }
}
