//! Tasks of tokio that run beside actors.
//!
//! For each type of future, tokio generates the whole code of a task again. [`spawn`] and [`spawn_local`] box the future first, so
//! that all tasks with the same output share that code.

use std::time::Duration;

use futures_util::FutureExt;
use tokio::task::JoinHandle;

/// Time between two uses of the pool for blocking tasks. Its threads exit after 10 idle seconds.
const POOL_USE_INTERVAL: Duration = Duration::from_secs(4);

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

/// Retains a thread for blocking tasks. On a host without free PIDs, tokio panics if it has no such thread, and
/// otherwise queues the task. A longer idle time would retain all threads of a burst.
///
/// # Panics
/// Outside of a runtime, or if not even this thread can be started.
pub fn retain_blocking_thread() {
    tokio::task::spawn_blocking(|| ());
    spawn(async {
        loop {
            tokio::time::sleep(POOL_USE_INTERVAL).await;
            tokio::task::spawn_blocking(|| ());
        }
    });
}
