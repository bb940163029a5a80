//! The part of a driver that user code holds: queues calls, reports the status and waits for the end.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::ThreadId;

use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, watch};

use super::{DriverEvent, Outcome, Status};

/// Handle of a driver, for any thread. Clones refer to the same driver. `I` is the session's input type.
pub struct DriverHandle<I>(Arc<Inner<I>>);

struct Inner<I> {
    calls: mpsc::Sender<I>,
    overflowed: Arc<AtomicBool>,
    state: Mutex<State>,
    /// Notified when `State::terminated` is set.
    terminated: Condvar,
    /// As `terminated`, for asynchronous code.
    watch: watch::Sender<bool>,
    /// Whether the status is final, which can precede the end of the session.
    is_final: watch::Sender<bool>,
    killed: tokio::sync::Notify,
}

#[derive(Debug)]
struct State {
    status: Status,
    error: Option<String>,
    /// Whether the session is over and its last messages have been sent.
    terminated: bool,
    /// Thread that runs callbacks. A callback cannot wait for the end of the driver, which waits for the
    /// callback.
    callback_thread: Option<ThreadId>,
}

/// Calls of a driver's user that the session has not handled yet.
#[derive(Debug)]
pub struct Calls<I> {
    receiver: mpsc::Receiver<I>,
    /// Set when a call was lost because the queue was full.
    overflowed: Arc<AtomicBool>,
}

impl<I> DriverHandle<I> {
    /// Creates the handle of a driver that has not been started, and the receiver of its calls. At most
    /// `capacity` calls are queued; if there are more, the session is notified.
    pub fn new(capacity: usize) -> (Self, Calls<I>) {
        let (sender, receiver) = mpsc::channel(capacity);
        let overflowed = Arc::new(AtomicBool::new(false));
        let inner = Inner {
            calls: sender,
            overflowed: overflowed.clone(),
            state: Mutex::new(State {
                status: Status::NotStarted,
                error: None,
                terminated: false,
                callback_thread: None,
            }),
            terminated: Condvar::new(),
            watch: watch::Sender::new(false),
            is_final: watch::Sender::new(false),
            killed: tokio::sync::Notify::new(),
        };
        (Self(Arc::new(inner)), Calls { receiver, overflowed })
    }

    /// Ignores that another thread panicked: every change is one assignment, so the state is never inconsistent.
    fn state(&self) -> MutexGuard<'_, State> {
        libactor::sync::lock(&self.0.state)
    }

    /// Lets an actor that the driver has spawned run no further code, as if its process had been killed.
    pub fn kill_subscriber(&self) {
        self.0.killed.notify_one();
    }

    pub(crate) async fn subscriber_killed(&self) {
        self.0.killed.notified().await;
    }

    /// Returns the driver's status.
    pub fn status(&self) -> Status {
        self.state().status
    }

    /// Returns the error that ended the driver, if an error did.
    pub fn error(&self) -> Option<String> {
        self.state().error.clone()
    }

    /// Returns the number of calls that wait for the session.
    pub fn queued_calls(&self) -> usize {
        self.0.calls.max_capacity() - self.0.calls.capacity()
    }

    /// Changes the status from [`Status::NotStarted`] to [`Status::Running`]. Returns false if the driver was started
    /// before.
    pub fn start(&self) -> bool {
        let mut state = self.state();
        let first = state.status == Status::NotStarted;
        if first {
            state.status = Status::Running;
        }
        first
    }

    /// Queues a call for the session if the driver is running. Never blocks. Returns the status.
    pub fn call(&self, call: I) -> Status {
        let status = self.status();
        if status == Status::Running {
            self.queue(call);
        }
        status
    }

    /// Queues a call that ends the driver, and sets the final status at once. Returns the status.
    pub fn finish(&self, call: I, status: Status) -> Status {
        let current = self.call(call);
        if current != Status::Running {
            return current;
        }
        self.set_final_status(status);
        status
    }

    /// Sets a final status, unless the driver has one.
    pub fn set_final_status(&self, status: Status) {
        let mut state = self.state();
        if !state.status.is_final() {
            state.status = status;
            self.0.is_final.send_replace(true);
        }
    }

    /// Waits until the driver has a final status. Cancel safe.
    pub async fn finished(&self) {
        // An error means that the sender was dropped, and `self` holds it.
        let _ = self.0.is_final.subscribe().wait_for(|is_final| *is_final).await;
    }

    /// Queues an input for the session, even if the driver has a final status. Never blocks.
    pub fn queue(&self, input: I) {
        // An error other than `Full` means that the session is over, which loses nothing.
        if matches!(self.0.calls.try_send(input), Err(TrySendError::Full(_))) {
            self.0.overflowed.store(true, Ordering::Release);
        }
    }

    /// Sets the thread that runs callbacks: [`DriverHandle::join`] does not block there.
    pub fn set_callback_thread(&self, thread: ThreadId) {
        self.state().callback_thread = Some(thread);
    }

    /// Publishes the outcome of the session and wakes the threads that wait for it. Call it after the
    /// session's last messages have been sent.
    pub fn terminate(&self, outcome: Outcome) {
        self.set_final_status(outcome.status);
        let mut state = self.state();
        state.error = state.error.take().or(outcome.error);
        state.terminated = true;
        drop(state);
        self.0.terminated.notify_all();
        self.0.watch.send_replace(true);
    }

    /// Blocks until [`DriverHandle::terminate`] is called. Returns at once if the driver was not started, or if a
    /// callback calls it.
    pub fn join(&self) -> Status {
        let mut state = self.state();
        if state.callback_thread == Some(std::thread::current().id()) {
            return state.status;
        }
        while state.status != Status::NotStarted && !state.terminated {
            state = self.0.terminated.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state.status
    }

    /// Waits until [`DriverHandle::terminate`] is called, without blocking the thread.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect.
    pub async fn ended(&self) -> Status {
        let mut terminated = self.0.watch.subscribe();
        // An error means that the sender was dropped, and `self` holds it.
        let _ = terminated.wait_for(|terminated| *terminated).await;
        self.status()
    }
}

impl<I: From<DriverEvent>> DriverHandle<I> {
    /// Reports an event to the session. Blocks while the queue is full: for the callback thread.
    pub fn report(&self, event: DriverEvent) {
        // An error means that the session is over.
        let _ = self.0.calls.blocking_send(event.into());
    }

    /// Reports an event to the session, and waits while the queue is full.
    pub(crate) async fn report_async(&self, event: DriverEvent) {
        // An error means that the session is over.
        let _ = self.0.calls.send(event.into()).await;
    }

    /// Reports an event to the session. For callbacks that run on the session's own thread, where blocking would be a
    /// deadlock.
    pub fn try_report(&self, event: DriverEvent) {
        self.queue(event.into());
    }
}

impl<I> Clone for DriverHandle<I> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<I> fmt::Debug for DriverHandle<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DriverHandle").field(&*self.state()).finish()
    }
}

impl<I: From<DriverEvent>> Calls<I> {
    fn take_overflow(&self) -> Option<I> {
        self.overflowed.swap(false, Ordering::AcqRel).then(|| DriverEvent::CallsOverflowed.into())
    }

    /// Waits for the next call. Returns [`DriverEvent::CallsOverflowed`] first if calls were lost, and `None` when all
    /// handles are dropped.
    ///
    /// # Cancel safety
    /// No call is lost if the future is dropped.
    pub async fn recv(&mut self) -> Option<I> {
        match self.take_overflow() {
            Some(event) => Some(event),
            None => self.receiver.recv().await,
        }
    }

    /// Returns the next call, if one is queued, as [`Calls::recv`] does.
    pub fn try_recv(&mut self) -> Option<I> {
        self.take_overflow().or_else(|| self.receiver.try_recv().ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq)]
    enum Input {
        Call(u8),
        Driver(DriverEvent),
    }

    impl From<DriverEvent> for Input {
        fn from(event: DriverEvent) -> Self {
            Self::Driver(event)
        }
    }

    const OVERFLOWED: Input = Input::Driver(DriverEvent::CallsOverflowed);

    fn driver(capacity: usize) -> (DriverHandle<Input>, Calls<Input>) {
        DriverHandle::new(capacity)
    }

    #[test]
    fn calls_are_queued_while_running_and_the_first_final_status_stays() {
        let (driver, mut calls) = driver(9);
        assert_eq!(driver.call(Input::Call(1)), Status::NotStarted);
        assert_eq!(driver.join(), Status::NotStarted, "join returns at once before the start");
        assert!(driver.start() && !driver.start());
        assert_eq!(driver.call(Input::Call(2)), Status::Running);
        assert_eq!(driver.finish(Input::Call(3), Status::Stopped), Status::Stopped);
        assert_eq!(driver.call(Input::Call(4)), Status::Stopped);
        assert_eq!(driver.finish(Input::Call(5), Status::Aborted), Status::Stopped);
        driver.terminate(Outcome::aborted("why"));
        assert_eq!((driver.join(), driver.error().as_deref()), (Status::Stopped, Some("why")));
        assert!(!driver.start());
        let queued: Vec<Input> = std::iter::from_fn(|| calls.try_recv()).collect();
        assert_eq!(queued, [Input::Call(2), Input::Call(3)]);
    }

    #[test]
    fn an_overflow_is_reported_once() {
        let (driver, mut calls) = driver(1);
        driver.start();
        driver.try_report(DriverEvent::CallbackReturned);
        driver.call(Input::Call(1));
        driver.call(Input::Call(2));
        assert_eq!(calls.try_recv(), Some(OVERFLOWED));
        assert_eq!(calls.try_recv(), Some(Input::Driver(DriverEvent::CallbackReturned)));
        assert_eq!(calls.try_recv(), None);
        driver.call(Input::Call(3));
        assert_eq!(calls.try_recv(), Some(Input::Call(3)));
    }

    #[test]
    fn calls_after_the_end_are_not_an_overflow() {
        let (driver, calls) = driver(1);
        driver.start();
        let Calls { receiver, overflowed } = calls;
        drop(receiver);
        driver.call(Input::Call(1));
        assert!(!overflowed.load(Ordering::Acquire));
    }

    #[test]
    fn join_blocks_except_in_callbacks() {
        let (driver, _calls) = driver(1);
        driver.start();
        let in_callback = driver.clone();
        let callback = std::thread::spawn(move || {
            in_callback.set_callback_thread(std::thread::current().id());
            in_callback.join()
        });
        assert_eq!(callback.join().unwrap(), Status::Running);
        let outside = driver.clone();
        let waiting = std::thread::spawn(move || outside.join());
        driver.terminate(Outcome { status: Status::Aborted, error: None });
        assert_eq!(waiting.join().unwrap(), Status::Aborted);
    }
}
