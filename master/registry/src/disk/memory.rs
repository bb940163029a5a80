//! A disk that persists nothing.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::thread;

use bytes::Bytes;
use libactor::Pid;
use tokio::sync::mpsc::{self, error::TrySendError};

use super::limits::PIECE_BYTES;
use super::{DiskEvent, Storage};
use crate::codec;
use crate::replication::{Body, Parcel, Persist, Snapshot};
use libactor::sync::lock;

/// Stores only the newest snapshot, so that others can fetch it, and reports every write as durable at once. For tests,
/// and for clusters within one process.
#[derive(Debug)]
pub struct Memory {
    events: mpsc::Sender<DiskEvent>,
    /// EventSender that found the channel full; `Some` while a thread forwards them.
    delayed: Arc<Mutex<Option<VecDeque<DiskEvent>>>>,
    snapshot: Option<Snapshot>,
    /// Index and bytes of the snapshot, encoded when they are first needed.
    encoded: Option<(u64, Bytes)>,
}

impl Memory {
    /// Creates a disk that reports to `events`.
    pub fn new(events: mpsc::Sender<DiskEvent>) -> Self {
        Self { events, delayed: Arc::default(), snapshot: None, encoded: None }
    }

    /// Starts with the snapshot of a [`Recovered`](crate::replication::Recovered), so that a new master can fetch it
    /// before there is a newer one.
    #[must_use]
    pub fn holding(mut self, snapshot: Snapshot) -> Self {
        self.hold(snapshot);
        self
    }

    fn hold(&mut self, snapshot: Snapshot) {
        self.snapshot = Some(snapshot);
        self.encoded = None;
    }

    /// Returns the index and bytes of the newest snapshot.
    fn encoded(&mut self) -> Option<(u64, Bytes)> {
        if self.encoded.is_none() {
            let snapshot = self.snapshot.as_ref()?;
            self.encoded = Some((snapshot.position.index, codec::encode_state(&snapshot.state).into()));
        }
        self.encoded.clone()
    }

    fn send(&self, event: DiskEvent) {
        let mut delayed = lock(&self.delayed);
        if let Some(delayed) = &mut *delayed {
            return delayed.push_back(event);
        }
        if let Err(TrySendError::Full(event)) = self.events.try_send(event) {
            *delayed = Some([event].into());
            let events = self.events.clone();
            let delayed = self.delayed.clone();
            thread::spawn(move || forward_delayed(&events, &delayed));
        }
    }
}

/// Forwards the delayed events in order, waiting for room in the channel.
fn forward_delayed(events: &mpsc::Sender<DiskEvent>, delayed: &Mutex<Option<VecDeque<DiskEvent>>>) {
    loop {
        let event = {
            let mut delayed = lock(delayed);
            match delayed.as_mut().and_then(VecDeque::pop_front) {
                Some(event) => event,
                None => {
                    *delayed = None;
                    return;
                }
            }
        };
        // A closed channel means that the replica has stopped.
        let _ = events.blocking_send(event);
    }
}

impl Storage for Memory {
    fn persist(&mut self, persist: Persist) {
        if let Some(snapshot) = persist.install {
            self.hold(snapshot);
        }
        self.send(DiskEvent::Persisted(persist.number));
    }

    fn save(&mut self, snapshot: Snapshot) {
        let newer =
            self.snapshot.as_ref().is_none_or(|contents| contents.position.index <= snapshot.position.index);
        if newer {
            self.hold(snapshot);
        }
        if let Some((index, bytes)) = self.encoded() {
            self.send(DiskEvent::Saved(index, bytes.len() as u64));
        }
    }

    fn compact(&mut self, _before: u64) {}

    fn read_piece(&mut self, to: Pid, mut parcel: Parcel, index: u64, offset: u64) {
        let Some((_, bytes)) = self.encoded().filter(|(contents, _)| *contents == index) else { return };
        let total = bytes.len() as u64;
        if offset <= total {
            let end = total.min(offset + PIECE_BYTES);
            let range = usize::try_from(offset).expect("the range must fit")
                ..usize::try_from(end).expect("the range must fit");
            parcel.body = Body::Piece { index, offset, total, bytes: bytes.slice(range) };
            self.send(DiskEvent::Piece(to, parcel));
        }
    }
}
