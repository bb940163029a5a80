//! Event streams: responses without an end. A sender never waits for its client.
//!
//! Events that the connection has not sent yet are queued, within limits. A client that reads normally never
//! reaches the limits. One that does not is disconnected, so that it cannot use up memory:
//!
//! | at each `send` | effect |
//! |---|---|
//! | at most [`StreamLimits::bytes`] are queued | queued |
//! | more are queued, and the socket has accepted bytes within [`StreamLimits::stalled`] | queued |
//! | more are queued, and it has not | stream cut |
//! | more than [`HTTP_STREAM_MAX_BYTES`] would be queued | stream cut, unless it is a single chunk |
//! | the streams of the node hold more than [`HTTP_STREAMS_BYTES`](crate::limits::HTTP_STREAMS_BYTES) | streams cut: first those that have stalled, the largest first, then the largest |
//!
//! The connection can only report progress between two turns of the thread, so a burst within one turn cuts
//! no stream.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::HttpBody;
use crate::limits::{HTTP_STALLED, HTTP_STREAM_BYTES, HTTP_STREAM_MAX_BYTES};
use crate::net::activity::Activity;
use crate::sync::lock;
use crate::{Counter, Metrics};

/// Limits of one stream.
#[derive(Clone, Debug)]
pub struct StreamLimits {
    /// Number of queued bytes from which on the client must keep reading.
    pub bytes: usize,
    /// Time after which a client that reads nothing has stalled.
    pub stalled: Duration,
    /// Final record that tells the client why the stream was cut. Sent after the queued bytes.
    pub last: Option<Bytes>,
}

impl Default for StreamLimits {
    fn default() -> Self {
        Self { bytes: HTTP_STREAM_BYTES, stalled: HTTP_STALLED, last: None }
    }
}

/// Reason why a stream accepts no more data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamCut {
    /// The client has disconnected, or the response was never sent.
    #[error("the client has disconnected")]
    Gone,
    /// More bytes than the limit are queued, and the client does not read.
    #[error("the client does not read")]
    Stalled,
    /// More bytes are queued than any stream may hold, although the client reads.
    #[error("the client reads too slowly")]
    TooMuch,
    /// The streams of the node hold more bytes than allowed, most of them this one.
    #[error("not enough memory for the stream")]
    NoRoom,
    /// [`StreamSender::finish`] was called.
    #[error("the stream was finished")]
    Finished,
}

impl StreamCut {
    /// Whether the client was still connected, and did not read fast enough.
    pub fn is_slow_client(self) -> bool {
        matches!(self, Self::Stalled | Self::TooMuch | Self::NoRoom)
    }
}

/// Creates a stream and the response body through which it is sent. Sending never waits, and the queue is
/// limited.
pub fn stream(limits: StreamLimits) -> (StreamSender, HttpBody) {
    let closed = CancellationToken::new();
    let drained = Notify::new();
    let shared = Arc::new(Shared { limits, state: Mutex::default(), closed, drained });
    let sender = StreamSender(Arc::new(Sender(shared.clone())));
    (sender, HttpBody::Pushed(StreamBody(shared)))
}

/// Sends chunks to a stream. Clones send to the same stream, which ends when the last one is dropped.
#[derive(Clone)]
pub struct StreamSender(Arc<Sender>);

impl StreamSender {
    /// Queues a chunk, which is sent as one HTTP chunk. Ignores empty chunks, which would end the body.
    ///
    /// # Errors
    /// The stream was cut, before or by this call; the chunk is dropped.
    pub fn send(&self, chunk: Bytes) -> Result<(), StreamCut> {
        self.0.0.send(chunk)
    }

    /// Ends the stream after the queued chunks and `last`. Later chunks are rejected.
    pub fn finish(&self, last: Option<Bytes>) {
        self.0.0.end(StreamCut::Finished, last);
    }

    /// Waits until a chunk can be queued within [`StreamLimits::bytes`], or the stream is closed. For senders
    /// that have much data and can wait.
    ///
    /// # Cancel safety
    /// The future can be dropped and created again.
    pub async fn room(&self) {
        let shared = &self.0.0;
        loop {
            let mut drained = std::pin::pin!(shared.drained.notified());
            drained.as_mut().enable();
            if shared.has_room() {
                return;
            }
            tokio::select! {
                () = drained => {}
                () = shared.closed.cancelled() => return,
            }
        }
    }

    /// Whether the stream accepts no more chunks, so that producing them is useless.
    pub fn is_closed(&self) -> bool {
        self.0.0.closed.is_cancelled()
    }

    /// Returns why the stream accepts no more chunks.
    pub fn ended(&self) -> Option<StreamCut> {
        lock(&self.0.0.state).ended
    }

    /// Waits until the stream accepts no more chunks: the client has disconnected, or the stream was cut or
    /// finished.
    ///
    /// # Cancel safety
    /// The future can be dropped and created again.
    pub async fn closed(&self) {
        self.0.0.closed.cancelled().await;
    }
}

impl fmt::Debug for StreamSender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StreamSender({:?})", lock(&self.0.0.state).ended)
    }
}

/// Finishes the stream when the last clone is dropped.
struct Sender(Arc<Shared>);

impl Drop for Sender {
    fn drop(&mut self) {
        self.0.end(StreamCut::Finished, None);
    }
}

struct Shared {
    limits: StreamLimits,
    state: Mutex<State>,
    closed: CancellationToken,
    /// Notified when there is room again.
    drained: Notify,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Bytes>,
    bytes: usize,
    /// Set when the stream accepts no more chunks.
    ended: Option<StreamCut>,
    /// The connection that sends the stream. `None` until the response is sent.
    connection: Option<StreamConnection>,
    waker: Option<Waker>,
}

#[derive(Clone)]
struct StreamConnection {
    streams: Arc<Streams>,
    number: u64,
    peer: SocketAddr,
    activity: Arc<Activity>,
}

impl State {
    fn push(&mut self, chunk: Bytes) {
        self.bytes += chunk.len();
        if let Some(connection) = &self.connection {
            connection.streams.bytes.fetch_add(chunk.len(), Ordering::Relaxed);
        }
        self.waiting.push_back(chunk);
    }

    fn pop(&mut self) -> Option<Bytes> {
        let chunk = self.waiting.pop_front()?;
        self.forget(chunk.len());
        Some(chunk)
    }

    fn clear(&mut self) {
        self.waiting = VecDeque::new();
        self.forget(self.bytes);
    }

    fn forget(&mut self, bytes: usize) {
        self.bytes -= bytes;
        if let Some(connection) = &self.connection {
            connection.streams.bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
    }

    fn has_stalled(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| connection.activity.has_stalled())
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl Shared {
    fn has_room(&self) -> bool {
        let state = lock(&self.state);
        state.ended.is_some() || state.bytes <= self.limits.bytes
    }

    fn send(&self, chunk: Bytes) -> Result<(), StreamCut> {
        let crowded = {
            let mut state = lock(&self.state);
            if let Some(ended) = state.ended {
                return Err(ended);
            }
            let cut = if state.bytes > self.limits.bytes && state.has_stalled() {
                Some(StreamCut::Stalled)
            } else if state.bytes > 0 && state.bytes + chunk.len() > HTTP_STREAM_MAX_BYTES {
                Some(StreamCut::TooMuch)
            } else {
                None
            };
            if let Some(cut) = cut {
                drop(state);
                self.end(cut, self.limits.last.clone());
                return Err(cut);
            }
            if !chunk.is_empty() {
                state.push(chunk);
                state.wake();
            }
            state
                .connection
                .as_ref()
                .map(|connection| connection.streams.clone())
                .filter(|streams| streams.is_crowded())
        };
        let Some(streams) = crowded else { return Ok(()) };
        streams.make_room();
        lock(&self.state).ended.map_or(Ok(()), Err)
    }

    /// Closes the stream. The first reason is kept.
    fn end(&self, why: StreamCut, last: Option<Bytes>) {
        let connection = {
            let mut state = lock(&self.state);
            if why == StreamCut::NoRoom {
                state.clear();
                if state.ended == Some(StreamCut::Finished) {
                    state.ended = None;
                }
            }
            if let Some(ended) = state.ended {
                if why == StreamCut::NoRoom && ended != StreamCut::Gone {
                    // A stream that was cut before keeps its final record.
                    last.into_iter().for_each(|last| state.push(last));
                }
                return;
            }
            state.ended = Some(why);
            if let Some(last) = last.filter(|last| !last.is_empty()) {
                state.push(last);
            }
            state.connection.clone()
        };
        self.closed.cancel();
        match why {
            StreamCut::Stalled | StreamCut::TooMuch | StreamCut::NoRoom => {
                if let Some(StreamConnection { streams, peer, activity, .. }) = &connection {
                    tracing::warn!("stream to {peer} cut: {why}");
                    streams.cut.increment();
                    activity.cut();
                }
            }
            StreamCut::Gone | StreamCut::Finished => {}
        }
        // After the connection has been notified.
        lock(&self.state).wake();
    }
}

/// Receiving end of [`stream`], which the connection sends.
pub struct StreamBody(Arc<Shared>);

impl StreamBody {
    /// Assigns the stream to the connection that sends it.
    pub(crate) fn assign(&self, streams: &Arc<Streams>, peer: SocketAddr, activity: Arc<Activity>) {
        let number = streams.add(&self.0);
        let stream = Arc::downgrade(&self.0);
        activity.streams(self.0.limits.stalled, move || {
            if let Some(stream) = stream.upgrade() {
                stream.end(StreamCut::Gone, None);
            }
        });
        if activity.is_client_closed() {
            self.0.end(StreamCut::Gone, None);
        }
        let mut state = lock(&self.0.state);
        streams.bytes.fetch_add(state.bytes, Ordering::Relaxed);
        state.connection = Some(StreamConnection { streams: streams.clone(), number, peer, activity });
    }

    pub(crate) fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let mut state = lock(&self.0.state);
        if let Some(chunk) = state.pop() {
            if state.bytes <= self.0.limits.bytes {
                self.0.drained.notify_waiters();
            }
            return Poll::Ready(Some(chunk));
        }
        if state.ended.is_some() {
            return Poll::Ready(None);
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for StreamBody {
    fn drop(&mut self) {
        self.0.end(StreamCut::Gone, None);
        let mut state = lock(&self.0.state);
        state.clear();
        if let Some(connection) = state.connection.take() {
            drop(state);
            connection.streams.remove(connection.number);
        }
    }
}

impl fmt::Debug for StreamBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StreamBody({} bytes)", lock(&self.0.state).bytes)
    }
}

/// All streams of a node that are being sent.
pub(crate) struct Streams {
    /// Total number of queued bytes.
    bytes: AtomicUsize,
    bound: usize,
    open: Mutex<BTreeMap<u64, Weak<Shared>>>,
    next: AtomicU64,
    cut: Counter,
}

impl Streams {
    pub(crate) fn new(metrics: &Metrics, bound: usize) -> Arc<Self> {
        let streams = Arc::new(Self {
            bytes: AtomicUsize::new(0),
            bound,
            open: Mutex::default(),
            next: AtomicU64::new(0),
            cut: metrics.counter("libactor/http_streams_cut"),
        });
        let open = Arc::downgrade(&streams);
        let bytes = Arc::downgrade(&streams);
        let open = move || open.upgrade().map_or(0, |streams| lock(&streams.open).len()) as f64;
        metrics.pulled("libactor/http_streams", open);
        let bytes = move || bytes.upgrade().map_or(0, |streams| streams.bytes.load(Ordering::Relaxed)) as f64;
        metrics.pulled("libactor/http_streams_bytes", bytes);
        streams
    }

    fn add(&self, stream: &Arc<Shared>) -> u64 {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        lock(&self.open).insert(number, Arc::downgrade(stream));
        number
    }

    fn remove(&self, number: u64) {
        lock(&self.open).remove(&number);
    }

    fn is_crowded(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) > self.bound
    }

    /// Cuts streams until the remaining ones are well within the limit: first those that have stalled, then
    /// the others, the largest of each first. Drops their queued chunks except the final record.
    fn make_room(&self) {
        let open: Vec<_> = lock(&self.open).values().filter_map(Weak::upgrade).collect();
        let weigh = |stream: &Arc<Shared>| {
            let state = lock(&stream.state);
            (state.has_stalled() || state.ended.is_some(), state.bytes)
        };
        let enough = self.bound - self.bound / 8;
        let mut open: Vec<_> = open
            .into_iter()
            .map(|stream| (weigh(&stream), stream))
            .filter(|((_, bytes), _)| *bytes > 0)
            .collect();
        open.sort_by_key(|(weight, _)| *weight);
        while let Some((_, stream)) = open.pop()
            && self.bytes.load(Ordering::Relaxed) > enough
        {
            stream.end(StreamCut::NoRoom, stream.limits.last.clone());
        }
    }
}

#[cfg(test)]
mod tests;
