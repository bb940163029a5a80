//! Callbacks: the methods of a user's scheduler or executor.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::{fmt, io, thread};

use tokio::sync::mpsc;

use super::{DriverEvent, DriverHandle, Status};

/// A call of a method that the user implements.
pub trait Callback: Send + 'static {
    /// Whether the callback reports an error that ends the driver. It is the last one then.
    fn is_error(&self) -> bool;
}

/// Sends callbacks to whatever runs them. Dropping it ends the callback thread.
pub struct Callbacks<I, C> {
    /// Has room for one: a session never has more than one callback running.
    sender: mpsc::Sender<C>,
    handle: DriverHandle<I>,
}

impl<I: From<DriverEvent>, C: Callback> Callbacks<I, C> {
    /// Returns the sender of a driver's callbacks and the receiver, which must report each callback that returns with
    /// [`DriverHandle::report`] or [`DriverHandle::try_report`].
    pub fn channel(handle: DriverHandle<I>) -> (Self, mpsc::Receiver<C>) {
        let (sender, receiver) = mpsc::channel(1);
        (Self { sender, handle }, receiver)
    }

    /// Sends a callback. An error callback sets the driver's status to [`Status::Aborted`] first.
    ///
    /// # Errors
    /// If the receiver is closed. The session must get the returned input: it waits for this callback otherwise.
    pub fn send(&self, callback: C) -> Result<(), I> {
        if callback.is_error() {
            self.handle.set_final_status(Status::Aborted);
        }
        let message = || "the callback thread has exited".to_owned();
        self.sender
            .try_send(callback)
            .map_err(|_| DriverEvent::CallbackPanicked { message: message() }.into())
    }
}

impl<I, C> fmt::Debug for Callbacks<I, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Callbacks").finish_non_exhaustive()
    }
}

/// Starts a thread that runs callbacks with `run`, which owns a scheduler or an executor.
///
/// A panic of a callback is reported to the session and ends the thread. `run` is leaked then: its state may be
/// inconsistent, and its destructor could panic again.
///
/// # Errors
/// If the operating system cannot start a thread.
pub(crate) fn spawn_callback_thread<I, C>(
    name: &str,
    handle: DriverHandle<I>,
    mut run: impl FnMut(C) + Send + 'static,
) -> io::Result<Callbacks<I, C>>
where
    I: From<DriverEvent> + Send + 'static,
    C: Callback,
{
    let (callbacks, mut receiver) = Callbacks::channel(handle.clone());
    thread::Builder::new().name(name.to_owned()).spawn(move || {
        handle.set_callback_thread(thread::current().id());
        while let Some(callback) = receiver.blocking_recv() {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| run(callback))) {
                handle.report(DriverEvent::CallbackPanicked { message: libactor::panics::message(&*panic) });
                std::mem::forget(run);
                return;
            }
            handle.report(DriverEvent::CallbackReturned);
        }
    })?;
    Ok(callbacks)
}
