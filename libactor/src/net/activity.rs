//! State of an HTTP connection, shared by the connection, its current response and the source of a stream.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use futures_util::task::AtomicWaker;
use tokio::time::Instant;

use crate::limits::BULK_CHUNKS;
use crate::sync::lock;

/// State of an HTTP connection.
#[derive(Default)]
pub(crate) struct Activity {
    /// Whether a request is being handled: its head is complete, and its response is not.
    serving: AtomicBool,
    /// Whether the body of that request has been read.
    body: AtomicBool,
    /// Number of completed responses.
    ended: AtomicU64,
    /// Whether the client has closed its side.
    gone: AtomicBool,
    /// Whether the client has read nothing for longer than the stream allows.
    stalled: AtomicBool,
    /// Whether the client may stop reading the latest response for any time.
    may_pause: AtomicBool,
    /// Number of full chunks that the current response has sent, unless it is a stream.
    chunks: AtomicU64,
    stream: Mutex<Option<Streaming>>,
    /// Woken at the end of the response, for which the reader waits.
    reader: AtomicWaker,
}

/// The connection's view of the stream that it writes.
struct Streaming {
    stalled: Duration,
    cut: Option<Instant>,
    /// Ends the stream because the client has disconnected.
    end: Box<dyn Fn() + Send>,
}

impl Activity {
    pub(crate) fn is_serving(&self) -> bool {
        self.serving.load(Ordering::Acquire)
    }

    /// Whether a request is being handled whose body has been read.
    pub(crate) fn has_body(&self) -> bool {
        self.body.load(Ordering::Acquire)
    }

    /// Registers the reader to be woken at the end of the response.
    pub(crate) fn wake_at_end(&self, waker: &Waker) {
        self.reader.register(waker);
    }

    pub(crate) fn ended(&self) -> u64 {
        self.ended.load(Ordering::Acquire)
    }

    /// Records that the client has closed its side.
    pub(crate) fn client_closed(&self) {
        self.gone.store(true, Ordering::Release);
        if let Some(stream) = &*lock(&self.stream) {
            (stream.end)();
        }
    }

    pub(crate) fn is_client_closed(&self) -> bool {
        self.gone.load(Ordering::Acquire)
    }

    /// Records that the response is a stream. `end` is called if the client disconnects.
    pub(crate) fn streams(&self, stalled: Duration, end: impl Fn() + Send + 'static) {
        *lock(&self.stream) = Some(Streaming { stalled, cut: None, end: Box::new(end) });
    }

    pub(crate) fn count_chunk(&self) {
        self.chunks.fetch_add(1, Ordering::AcqRel);
    }

    /// Whether the current response is long enough for the thread that writes such responses.
    pub(crate) fn is_bulk(&self) -> bool {
        self.chunks.load(Ordering::Acquire) >= BULK_CHUNKS
    }

    pub(crate) fn allow_pauses(&self) {
        self.may_pause.store(true, Ordering::Release);
    }

    pub(crate) fn may_pause(&self) -> bool {
        self.may_pause.load(Ordering::Acquire)
    }

    /// Records that the stream was cut.
    pub(crate) fn cut(&self) {
        if let Some(stream) = &mut *lock(&self.stream) {
            stream.cut.get_or_insert_with(Instant::now);
        }
    }

    pub(crate) fn cut_at(&self) -> Option<Instant> {
        lock(&self.stream).as_ref()?.cut
    }

    /// Returns how long the client may read nothing before it counts as stalled. `None` if it has stalled, or
    /// if the response is not a stream.
    pub(crate) fn stall_timeout(&self) -> Option<Duration> {
        if self.has_stalled() {
            return None;
        }
        Some(lock(&self.stream).as_ref()?.stalled)
    }

    /// Records that the client has stalled.
    pub(crate) fn set_stalled(&self) {
        self.stalled.store(true, Ordering::Release);
    }

    /// Records that the client is reading.
    pub(crate) fn set_reading(&self) {
        self.stalled.store(false, Ordering::Release);
    }

    pub(crate) fn has_stalled(&self) -> bool {
        self.stalled.load(Ordering::Acquire)
    }
}

/// Guard that marks a request as being handled.
pub(crate) struct RequestGuard(Arc<Activity>);

impl RequestGuard {
    pub(crate) fn new(activity: Arc<Activity>) -> Self {
        activity.serving.store(true, Ordering::Release);
        activity.may_pause.store(false, Ordering::Release);
        Self(activity)
    }

    pub(crate) fn activity(&self) -> &Arc<Activity> {
        &self.0
    }

    /// Records that the request's body has been read.
    pub(crate) fn has_body(&self) {
        self.0.body.store(true, Ordering::Release);
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        *lock(&self.0.stream) = None;
        self.0.body.store(false, Ordering::Release);
        self.0.chunks.store(0, Ordering::Release);
        self.0.ended.fetch_add(1, Ordering::AcqRel);
        self.0.serving.store(false, Ordering::Release);
        self.0.reader.wake();
    }
}
