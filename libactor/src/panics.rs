//! Lets a program abort at every panic, except in code whose state it can discard.
//!
//! By default, a panic ends only its actor or its thread. A daemon that cannot work without those calls
//! [`abort_unless_contained`] at its start, and runs its replaceable parts within [`contain`].

use std::any::Any;
use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// A panic that [`contain`] has caught.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ContainedPanic {
    /// The message, without the location in the code.
    pub message: String,
}

/// Runs code whose panic does not end the process.
///
/// # Errors
/// The code has panicked. The caller must discard the state that the code was changing.
pub fn contain<T>(work: impl FnOnce() -> T) -> Result<T, ContainedPanic> {
    let outer = IS_CONTAINED.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(work));
    IS_CONTAINED.set(outer);
    result.map_err(|payload| ContainedPanic { message: message(&*payload) })
}

/// Returns the message of a panic, as far as it has a text.
pub fn message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "panic without a message".to_owned())
}

/// Reports whether [`contain`] would catch a panic of this thread.
pub fn is_contained() -> bool {
    cfg!(panic = "unwind") && IS_CONTAINED.get()
}

/// Reports whether a panic is unwinding this thread. A guard can use this to detect that its work was interrupted.
pub fn is_unwinding() -> bool {
    std::thread::panicking()
}

/// Makes every panic outside of [`contain`] abort the process, after the present panic hook has reported it.
pub fn abort_unless_contained() {
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        report(info);
        if !is_contained() {
            std::process::abort();
        }
    }));
}
