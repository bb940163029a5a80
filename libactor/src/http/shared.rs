//! Response bodies that are produced once, on another thread, and sent to many clients.
//!
//! A large response, such as the state of a cluster, takes too long for the thread that the actors share. A
//! [`SharedBody`] is produced beside it. Each client reads from the first byte at its own pace, and the
//! memory is released with the last clone. The compressed form is also produced only once, when a client
//! first requests it.

use std::fmt;
use std::io::{self, Write};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, Weak};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use tokio::sync::{OnceCell, Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use crate::limits::{
    HTTP_WORKERS, SHARED_BODIES_BYTES, SHARED_BODY_BYTES, SHARED_CHUNK_BYTES, SHARED_SMALL_BYTES,
};
use crate::sync::lock;

/// Limits the number of threads of this process that produce bodies.
static WORKERS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(workers()));

/// Total size of all shared bodies, in bytes.
static HELD: AtomicUsize = AtomicUsize::new(0);

/// Returns the maximum number of threads.
pub(crate) fn workers() -> usize {
    std::thread::available_parallelism().map_or(1, |all| all.get() / 2).clamp(1, HTTP_WORKERS)
}

/// Waits for a thread to be available.
pub(crate) async fn worker() -> SemaphorePermit<'static> {
    WORKERS.acquire().await.expect("the semaphore is never closed")
}

/// A body that is complete or still being produced. Clones refer to the same body.
#[derive(Clone)]
pub struct SharedBody(Arc<Forms>);

/// Weak reference to a [`SharedBody`].
#[derive(Clone)]
pub struct WeakBody(Weak<Forms>);

impl WeakBody {
    /// Returns the body, unless its last clone has been dropped.
    pub fn upgrade(&self) -> Option<SharedBody> {
        self.0.upgrade().map(SharedBody)
    }
}

impl fmt::Debug for WeakBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WeakBody({:?})", self.upgrade())
    }
}

struct Forms {
    plain: Arc<Chunks>,
    gzip: OnceCell<Arc<Chunks>>,
}

impl SharedBody {
    /// Lets `f` write a body on another thread, as soon as one is available. If `f` fails or writes too much,
    /// clients receive the bytes up to there and then lose their connection, or status 500 if nothing was
    /// sent yet. Once the last clone of the body is dropped, writing fails; if `f` has not started by then,
    /// it is dropped at once.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn produce(f: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static) -> SharedBody {
        let plain = Arc::new(Chunks::default());
        let pieces = Arc::downgrade(&plain);
        let gone = plain.gone.clone();
        crate::task::spawn(async move {
            let worker = tokio::select! {
                biased;
                () = gone.cancelled() => return,
                worker = worker() => worker,
            };
            // If the runtime shuts down first, the readers end too.
            let _ = tokio::task::spawn_blocking(move || {
                let _worker = worker;
                make(pieces, f);
            })
            .await;
        });
        Self(Arc::new(Forms { plain, gzip: OnceCell::new() }))
    }

    /// Returns a weak reference.
    pub fn downgrade(&self) -> WeakBody {
        WeakBody(Arc::downgrade(&self.0))
    }

    /// Returns a reader that starts at the first byte.
    pub(crate) fn reader(&self) -> SharedReader {
        SharedReader { pieces: self.0.plain.clone(), next: 0 }
    }

    /// Returns a reader of the compressed form.
    pub(crate) async fn gzip_reader(&self) -> SharedReader {
        let pieces = self.0.gzip.get_or_init(|| async { super::gzip::pieces(self.reader()) }).await;
        SharedReader { pieces: pieces.clone(), next: 0 }
    }
}

impl fmt::Debug for SharedBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let made = lock(&self.0.plain.made);
        write!(f, "SharedBody({} bytes{})", made.bytes, if made.end.is_some() { "" } else { " so far" })
    }
}

/// The produced part of a body.
#[derive(Default)]
pub(crate) struct Chunks {
    made: Mutex<ChunkState>,
    /// Cancelled when the last reference is dropped.
    gone: CancellationToken,
}

#[derive(Default)]
struct ChunkState {
    pieces: Vec<Bytes>,
    bytes: usize,
    /// Set at the end, with the error if the body is incomplete.
    end: Option<io::Result<()>>,
    waiting: Vec<Waker>,
}

impl Chunks {
    /// Returns a token that is cancelled when the last reference is dropped.
    pub(crate) fn gone(&self) -> CancellationToken {
        self.gone.clone()
    }

    /// Appends a chunk, if there is memory for it.
    pub(crate) fn push(&self, piece: Bytes) -> io::Result<()> {
        if piece.is_empty() {
            return Ok(());
        }
        let all = HELD.fetch_add(piece.len(), Ordering::Relaxed) + piece.len();
        let mut made = lock(&self.made);
        made.bytes += piece.len();
        let bytes = made.bytes;
        made.pieces.push(piece);
        made.wake();
        drop(made);
        if bytes > SHARED_BODY_BYTES || all > SHARED_BODIES_BYTES {
            return Err(io::Error::other("not enough memory for the body"));
        }
        Ok(())
    }

    pub(crate) fn end(&self, end: io::Result<()>) {
        let mut made = lock(&self.made);
        if made.end.is_some() {
            return;
        }
        if let Err(reason) = &end {
            tracing::warn!("a response body is incomplete: {reason}");
        }
        made.end = Some(end);
        made.wake();
    }
}

impl ChunkState {
    fn wake(&mut self) {
        self.waiting.drain(..).for_each(Waker::wake);
    }

    fn wait(&mut self, waker: &Waker) {
        if !self.waiting.iter().any(|other| other.will_wake(waker)) {
            self.waiting.push(waker.clone());
        }
    }
}

impl Drop for Chunks {
    fn drop(&mut self) {
        HELD.fetch_sub(lock(&self.made).bytes, Ordering::Relaxed);
        self.gone.cancel();
    }
}

/// Splits written bytes into chunks.
struct ChunkWriter {
    pieces: Weak<Chunks>,
    piece: Vec<u8>,
}

impl ChunkWriter {
    fn hand_on(&mut self) -> io::Result<()> {
        let Some(pieces) = self.pieces.upgrade() else {
            return Err(io::Error::new(io::ErrorKind::BrokenPipe, "no client reads the body any more"));
        };
        pieces.push(std::mem::take(&mut self.piece).into())
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.piece.capacity() == 0 {
            self.piece.reserve_exact(SHARED_CHUNK_BYTES);
        }
        let count = bytes.len().min(SHARED_CHUNK_BYTES - self.piece.len());
        self.piece.extend_from_slice(&bytes[..count]);
        if self.piece.len() == SHARED_CHUNK_BYTES {
            self.hand_on()?;
            super::bulk::give_way();
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Guard that ends a body as failed if its writer panics.
struct FailOnDrop(Weak<Chunks>);

impl Drop for FailOnDrop {
    fn drop(&mut self) {
        if let Some(pieces) = self.0.upgrade() {
            pieces.end(Err(io::Error::other("the writer panicked")));
        }
    }
}

fn make(pieces: Weak<Chunks>, f: impl FnOnce(&mut dyn Write) -> io::Result<()>) {
    let _unfinished = FailOnDrop(pieces.clone());
    let mut writer = ChunkWriter { pieces: pieces.clone(), piece: Vec::new() };
    let written = f(&mut writer).and_then(|()| writer.hand_on());
    if let Some(pieces) = pieces.upgrade() {
        pieces.end(written);
    }
}

/// Reads a shared body.
pub(crate) struct SharedReader {
    pieces: Arc<Chunks>,
    next: usize,
}

impl SharedReader {
    /// Returns the next chunk, or an error if the body is incomplete.
    pub(crate) fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, io::Error>>> {
        let mut made = lock(&self.pieces.made);
        if let Some(piece) = made.pieces.get(self.next) {
            self.next += 1;
            return Poll::Ready(Some(Ok(piece.clone())));
        }
        match &made.end {
            Some(Ok(())) => Poll::Ready(None),
            Some(Err(reason)) => Poll::Ready(Some(Err(io::Error::other(reason.to_string())))),
            None => {
                made.wait(cx.waker());
                Poll::Pending
            }
        }
    }

    /// Waits until the body is complete or known to be large. Returns the length of a complete body.
    ///
    /// # Errors
    /// The body failed before it was large.
    pub(crate) async fn length(&self) -> io::Result<Option<usize>> {
        std::future::poll_fn(|cx| {
            let mut made = lock(&self.pieces.made);
            if made.bytes > SHARED_SMALL_BYTES {
                return Poll::Ready(Ok(None));
            }
            match &made.end {
                Some(Ok(())) => Poll::Ready(Ok(Some(made.bytes))),
                Some(Err(reason)) => Poll::Ready(Err(io::Error::other(reason.to_string()))),
                None => {
                    made.wait(cx.waker());
                    Poll::Pending
                }
            }
        })
        .await
    }
}
