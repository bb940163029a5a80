//! A subscriber to events.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use libactor::Clock;
use libactor::http::StreamSender;
use libactor::sync::lock;
use protocol::wire::Format;
use tokio::sync::Semaphore;

use super::records;
use crate::edge::operator::reads;
use crate::edge::snapshot::Snapshot;
use crate::edge::view_rights::ViewRights;

/// Interval between heartbeats. Source: Mesos `DEFAULT_HEARTBEAT_INTERVAL`.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(15);

/// Maximum size of the events that are queued while the first record is encoded, in bytes. A subscriber with more is
/// disconnected. Not in Mesos.
const MAX_BACKLOG: usize = 64 << 20;

/// Maximum number of first records that are encoded at a time. Not in Mesos: they are large.
static ENCODERS: Semaphore = Semaphore::const_new(1);

/// Size of all first records in this process that are not sent yet, in bytes.
static UNSENT_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Maximum of [`UNSENT`]. A subscriber whose first record would exceed it is disconnected. Not in Mesos: enough for
/// some of the largest records.
const MAX_UNSENT_BYTES: usize = 1 << 30;

#[derive(Debug)]
pub(super) struct Subscriber {
    sender: StreamSender,
    format: Format,
    /// Absent if the subscriber may see everything.
    rights: Option<ViewRights>,
    disconnected: AtomicBool,
    phase: Mutex<Phase>,
}

#[derive(Debug)]
enum Phase {
    /// The first record is being encoded; these events follow it.
    CatchingUp { backlog: VecDeque<Bytes>, bytes: usize },
    /// Events are sent immediately.
    Live,
}

impl Subscriber {
    pub(super) fn new(sender: StreamSender, format: Format, rights: Option<ViewRights>) -> Self {
        let phase = Phase::CatchingUp { backlog: VecDeque::new(), bytes: 0 };
        Self { sender, format, rights, disconnected: AtomicBool::new(false), phase: Mutex::new(phase) }
    }

    pub(super) fn format(&self) -> Format {
        self.format
    }

    pub(super) fn rights(&self) -> Option<&ViewRights> {
        self.rights.as_ref()
    }

    /// Returns whether the client has disconnected.
    pub(super) fn is_disconnected(&self) -> bool {
        self.disconnected.load(Ordering::Relaxed)
    }

    /// Ends the stream after the events that were sent.
    pub(super) fn finish(&self) {
        self.disconnected.store(true, Ordering::Relaxed);
        self.sender.finish(None);
    }

    /// Sends an event, or queues it behind the first record.
    pub(super) fn send_or_queue(&self, record: Bytes) {
        match &mut *lock(&self.phase) {
            Phase::CatchingUp { backlog, bytes } => {
                *bytes += record.len();
                backlog.push_back(record);
                if *bytes > MAX_BACKLOG {
                    tracing::warn!(
                        "disconnecting an event subscriber: too many events while its snapshot was encoded"
                    );
                    backlog.clear();
                    self.finish();
                }
            }
            Phase::Live => self.send(record),
        }
    }

    fn send(&self, record: Bytes) {
        if self.sender.send(record).is_err() {
            // The reason was logged when the stream was cut.
            self.disconnected.store(true, Ordering::Relaxed);
        }
    }

    /// Sends the queued events as fast as the client reads, then switches to live events.
    async fn catch_up(&self) {
        loop {
            self.sender.room().await;
            let mut phase = lock(&self.phase);
            let Phase::CatchingUp { backlog, .. } = &mut *phase else { return };
            let Some(record) = backlog.pop_front() else {
                *phase = Phase::Live;
                return;
            };
            self.send(record);
            if self.is_disconnected() {
                return;
            }
        }
    }
}

/// Serves a subscriber until it disconnects: the snapshot, a heartbeat, then events and regular heartbeats.
pub(super) async fn serve(subscriber: Arc<Subscriber>, snapshot: Snapshot, clock: Clock) {
    let told = async {
        let Some(first) = first_record(snapshot, subscriber.clone()).await else {
            subscriber.finish();
            return;
        };
        for piece in first {
            subscriber.sender.room().await;
            subscriber.send(piece.bytes.clone());
        }
        let heartbeat = records::heartbeat(subscriber.format);
        subscriber.send(heartbeat.clone());
        subscriber.catch_up().await;
        while !subscriber.is_disconnected() {
            clock.sleep(HEARTBEAT).await;
            subscriber.send(heartbeat.clone());
        }
    };
    tokio::select! {
        () = told => {}
        () = subscriber.sender.closed() => {}
    }
    subscriber.disconnected.store(true, Ordering::Relaxed);
}

/// Encodes SUBSCRIBED as the pieces of one record. Returns `None` if the runtime is stopping, memory is short, or the
/// client has disconnected.
async fn first_record(snapshot: Snapshot, subscriber: Arc<Subscriber>) -> Option<Vec<Piece>> {
    let writer = ENCODERS.acquire().await.ok()?;
    let written = tokio::task::spawn_blocking(move || {
        // Held until the thread is done, which may be after the subscriber has disconnected.
        let _writer = writer;
        let format = subscriber.format;
        let snapshot = subscriber.rights.as_ref().map_or(snapshot.clone(), |rights| rights.filter(&snapshot));
        let mut pieces = Pieces::new(subscriber);
        let written = reads::subscribed(&mut pieces, &snapshot, format);
        if let Err(error) = &written
            && !pieces.subscriber.is_disconnected()
        {
            tracing::warn!("disconnecting an event subscriber: {error}");
        }
        written.map(|()| pieces.record())
    });
    written.await.ok()?.ok()
}

/// Bytes that count towards [`UNSENT`] until they are dropped.
#[derive(Debug)]
struct Piece {
    bytes: Bytes,
}

impl Piece {
    fn new(bytes: Vec<u8>) -> Self {
        UNSENT_BYTES.fetch_add(bytes.len(), Ordering::Relaxed);
        Self { bytes: bytes.into() }
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        UNSENT_BYTES.fetch_sub(self.bytes.len(), Ordering::Relaxed);
    }
}

/// A record in pieces. Writing fails once the client has disconnected.
struct Pieces {
    subscriber: Arc<Subscriber>,
    full: VecDeque<Piece>,
    last: Vec<u8>,
    bytes: usize,
}

/// Size of a piece, in bytes. Not in Mesos: small records need only one.
const PIECE_BYTES: usize = 1 << 20;

impl Pieces {
    fn new(subscriber: Arc<Subscriber>) -> Self {
        Self { subscriber, full: VecDeque::new(), last: Vec::new(), bytes: 0 }
    }

    /// Returns the pieces, with the length of the record in front.
    fn record(self) -> Vec<Piece> {
        let Self { mut full, last, bytes, .. } = self;
        full.push_back(Piece::new(last));
        let mut head = format!("{bytes}\n").into_bytes();
        if let Some(first) = full.pop_front() {
            head.extend_from_slice(&first.bytes);
        }
        full.push_front(Piece::new(head));
        full.into()
    }
}

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.subscriber.is_disconnected() {
            return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the client has disconnected"));
        }
        self.last.extend_from_slice(bytes);
        self.bytes += bytes.len();
        if self.last.len() >= PIECE_BYTES {
            self.full.push_back(Piece::new(std::mem::take(&mut self.last)));
            if UNSENT_BYTES.load(Ordering::Relaxed) > MAX_UNSENT_BYTES {
                return Err(io::Error::other("not enough memory for the first record"));
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use libactor::http;

    use super::*;

    #[test]
    fn first_record_is_limited_and_ends_with_its_subscriber() {
        let (sender, _body) = http::stream(http::StreamLimits::default());
        let subscriber = Arc::new(Subscriber::new(sender, Format::Json, None));
        let mut pieces = Pieces::new(subscriber.clone());
        assert_eq!(pieces.write(b"abc").unwrap(), 3);
        pieces.write_all(&vec![b'x'; PIECE_BYTES]).unwrap();
        assert!(UNSENT_BYTES.load(Ordering::Relaxed) >= PIECE_BYTES + 3);
        subscriber.finish();
        assert_eq!(pieces.write(b"d").unwrap_err().kind(), io::ErrorKind::BrokenPipe);
        let record = pieces.record();
        assert!(record[0].bytes.starts_with(b"1048579\nabcx") && record.len() == 2);
    }
}
