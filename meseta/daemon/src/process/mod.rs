//! The process of a daemon: its runtime, signals, crashes, log, work directory and memory.

pub mod crash;
pub mod crash_allocator;
pub mod journal;
pub mod log_store;
pub mod logging;
pub mod memory;
pub mod signals;
pub mod work_dir;

use std::io;
use std::time::Duration;

use anyhow::anyhow;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;

/// Number of tasks that run before tokio polls the sockets again. A task may copy a part of a large HTTP
/// response, so more of them would delay new requests noticeably.
const EVENT_INTERVAL: u32 = 8;

/// Time that a daemon has to close its files. Its state survives an exit without that, as it survives a crash.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for the last line of the log, which may be on the disk that hangs, in seconds.
const LAST_LINE_SECS: u32 = 2;

/// Ends this process soon, even if a thread waits for a disk or a server.
pub fn limit_shutdown() {
    let watchdog = || {
        #[expect(clippy::disallowed_methods, reason = "the runtime of the node's clock ends earlier")]
        std::thread::sleep(SHUTDOWN_TIMEOUT);
        // SIGALRM ends the process, whether or not this thread gets any further.
        nix::unistd::alarm::set(LAST_LINE_SECS);
        tracing::error!("shutdown overdue: a disk or a server hangs; exiting without waiting for it");
    };
    if let Err(error) = std::thread::Builder::new().name("shutdown".to_owned()).spawn(watchdog) {
        tracing::warn!(%error, "cannot limit the time of the shutdown");
    }
}

/// Runs a future, and the actors that it starts, on this thread.
///
/// # Errors
/// Returns the error of the future, or that of the runtime if there are no file descriptors left.
pub fn block_on<T, E: From<io::Error>>(future: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    let runtime = runtime()?;
    let result = LocalSet::new().block_on(&runtime, future);
    // A thread that waits for a server must not cost the process its exit status.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT / 2);
    result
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
    fn hanging_shutdown_is_cut_short() {
        if std::env::var_os("TEST_HANGING_SHUTDOWN").is_some() {
            limit_shutdown();
            return std::thread::park_timeout(10 * SHUTDOWN_TIMEOUT);
        }
        let mut child = std::process::Command::new("/proc/self/exe");
        let output =
            child.arg("hanging_shutdown_is_cut_short").env("TEST_HANGING_SHUTDOWN", "1").output().unwrap();
        let signal = std::os::unix::process::ExitStatusExt::signal(&output.status);
        assert_eq!(signal, Some(nix::libc::SIGALRM));
    }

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
