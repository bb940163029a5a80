//! Starts tasks of tokio at a lower cost for the compiler.
//!
//! For each type of future, tokio generates the whole code of a task again. These wrappers box the future first, so
//! that all tasks with the same output share that code.

use futures_util::FutureExt;
use tokio::task::JoinHandle;

/// Starts a task, as [`tokio::spawn`] does.
///
/// # Panics
/// Outside of a runtime.
#[track_caller]
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(future.boxed())
}

/// Starts a task on this thread, as [`tokio::task::spawn_local`] does.
///
/// # Panics
/// Outside of a runtime for actors.
#[track_caller]
pub fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    tokio::task::spawn_local(future.boxed_local())
}
