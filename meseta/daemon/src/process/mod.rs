//! The process of a daemon: its runtime, signals, crashes, log, work directory and memory.

pub mod crash;
pub mod crash_allocator;
pub mod journal;
pub mod log_store;
pub mod logging;
pub mod memory;
pub mod signals;
pub mod state_format;
pub mod work_dir;

use std::io;

use anyhow::anyhow;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;

/// Number of tasks that run before tokio polls the sockets again. A task may copy a part of a large HTTP
/// response, so more of them would delay new requests noticeably.
const EVENT_INTERVAL: u32 = 8;

/// Runs a future, and the actors that it starts, on this thread.
///
/// # Errors
/// Returns the error of the future, or that of the runtime if there are no file descriptors left.
pub fn block_on<T, E: From<io::Error>>(future: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    LocalSet::new().block_on(&runtime()?, future)
}

/// Like [`block_on`], but does not wait for blocking tasks at the end. A request to the masters cannot be
/// cancelled, and must not delay the end of a daemon that is their client.
///
/// # Errors
/// As for [`block_on`].
pub fn block_on_as_client<T>(future: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = runtime()?;
    let result = LocalSet::new().block_on(&runtime, future);
    runtime.shutdown_background();
    result
}

fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().event_interval(EVENT_INTERVAL).build()
}

/// Raises the limit of open files to the hard limit, because each connection and container needs some.
/// Systems start processes with 1024, for programs that use `select`. Processes that are started afterwards
/// inherit the new limit.
pub fn raise_open_file_limit() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard));
    if let Err(error) = raised {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
}

/// Returns the limit of open files, or 0 if it cannot be read.
pub fn open_file_limit() -> u64 {
    getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(soft, _)| soft)
}

/// Returns a random number.
///
/// # Errors
/// The system has no source of randomness.
pub fn random_seed() -> anyhow::Result<u64> {
    getrandom::u64().map_err(|error| anyhow!("cannot read random numbers from the system: {error}"))
}

#[cfg(test)]
mod tests {
    use net_client::blocking::{HttpOptions, Timeouts};
    use nix::unistd::{Uid, setuid};

    use super::*;

    #[test]
    fn lack_of_pids_causes_no_panic() {
        if std::env::var_os("TEST_WITHOUT_PIDS").is_none() {
            let mut child = std::process::Command::new("/proc/self/exe");
            let output =
                child.arg("lack_of_pids_causes_no_panic").env("TEST_WITHOUT_PIDS", "1").output().unwrap();
            assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
            return;
        }
        // The limit does not apply to root.
        if Uid::current().is_root() {
            setuid(Uid::from_raw(65534)).unwrap();
        }
        runtime().unwrap().block_on(async {
            libactor::task::retain_blocking_thread();
            setrlimit(Resource::RLIMIT_NPROC, 0, 0).unwrap();
            assert!(std::thread::Builder::new().spawn(|| ()).is_err());
            tokio::task::spawn_blocking(|| ()).await.unwrap();
        });
        let client = HttpOptions::new(Timeouts::Stall(std::time::Duration::from_secs(5))).agent();
        assert!(client.get("http://localhost:1/").call().is_err());
    }
}
