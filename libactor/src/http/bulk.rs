//! The thread that writes long responses, so that they delay neither other requests nor messages.
//!
//! The thread has no runtime. It polls futures for tasks of the nodes' runtimes, which still provide the sockets and timers.

use std::cell::Cell;
use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::task::{Context, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::sync::lock;

/// The transfers that can make progress. Each connection has at most one, which is queued at most once.
static READY: Mutex<VecDeque<Arc<BulkTransfer>>> = Mutex::new(VecDeque::new());

/// Starts with the first long response of the process.
static THREAD: LazyLock<Option<Thread>> = LazyLock::new(|| {
    let started = thread::Builder::new().name("http-bulk".into()).spawn(poll_transfers);
    let started =
        started.inspect_err(|error| tracing::warn!(%error, "cannot start the thread for long responses"));
    Some(started.ok()?.thread().clone())
});

struct BulkTransfer {
    /// Absent once it is complete or cancelled.
    future: Mutex<Option<Pin<Box<dyn Future<Output = ()> + Send>>>>,
    runtime: Handle,
    is_queued: AtomicBool,
}

impl Wake for BulkTransfer {
    fn wake(self: Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::AcqRel) {
            lock(&READY).push_back(self);
            THREAD.iter().for_each(Thread::unpark);
        }
    }
}

/// Drops the future together with its task, because a timer panics if it is polled after the end of its runtime.
struct CancelTransfer(Arc<BulkTransfer>);

impl Drop for CancelTransfer {
    fn drop(&mut self) {
        *lock(&self.0.future) = None;
    }
}

/// Runs a future on the thread for long responses, or on this one if that cannot start.
pub(super) async fn run<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> T {
    if THREAD.is_none() {
        return future.await;
    }
    let (sender, result) = oneshot::channel();
    let future = AssertUnwindSafe(future).catch_unwind().map(|output| drop(sender.send(output)));
    let transfer = CancelTransfer(Arc::new(BulkTransfer {
        future: Mutex::new(Some(Box::pin(future))),
        runtime: Handle::current(),
        is_queued: AtomicBool::new(false),
    }));
    transfer.0.wake_by_ref();
    let output = result.await.expect("only this task cancels its transfer");
    output.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Lets waiting threads run between two chunks of a long response. Otherwise the kernel may delay them until its next tick, by
/// several milliseconds.
#[expect(
    clippy::disallowed_methods,
    reason = "measures the kernel's scheduler, which a manual clock does not move"
)]
pub(super) fn give_way() {
    /// A thread that keeps the CPU for longer is busy too. Yielding to it after each chunk would starve the response.
    const SHORT_TURN: Duration = Duration::from_millis(2);
    thread_local! {
        static NOT_BEFORE: Cell<Option<Instant>> = const { Cell::new(None) };
    }
    let start = Instant::now();
    if NOT_BEFORE.get() <= Some(start) {
        thread::yield_now();
        let waited = start.elapsed();
        NOT_BEFORE.set((waited > SHORT_TURN).then(|| start + waited * 2));
    }
}

fn poll_transfers() {
    loop {
        let next = lock(&READY).pop_front();
        let Some(transfer) = next else {
            thread::park();
            continue;
        };
        transfer.is_queued.swap(false, Ordering::AcqRel);
        let _runtime = transfer.runtime.enter();
        let waker = Waker::from(transfer.clone());
        lock(&transfer.future)
            .take_if(|future| future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready());
        give_way();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn futures_use_timers_on_the_other_thread_even_after_a_panic() {
        assert!(crate::task::spawn(run(async { panic!("planted") })).await.is_err());
        let thread = run(async {
            tokio::time::sleep(Duration::from_millis(1)).await;
            thread::current()
        });
        assert_eq!(thread.await.name(), Some("http-bulk"));
    }

    #[tokio::test]
    async fn cancelled_future_is_dropped_at_once() {
        let (sender, receiver) = oneshot::channel::<()>();
        assert!(run(receiver).now_or_never().is_none());
        assert!(sender.is_closed());
    }
}
