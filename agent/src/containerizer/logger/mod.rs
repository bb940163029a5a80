//! Rotates the `stdout` and `stderr` of containers: `--container_logger`.
//!
//! Both are plain files, to which the processes append directly, so that they can write while the agent is
//! down. One thread checks the sizes. When a file exceeds its limit, the thread moves its oldest lines to
//! `stdout.1`, after renaming the older files to `stdout.2` and so on: see [`rotate`].

mod rotate;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use nix::sys::stat::{FileStat, lstat};
use protocol::ContainerId;

pub(crate) use rotate::moved_text;

/// Interval between checks: at least the first, and at least the second for each file. Not in Mesos.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const CHECK_INTERVAL_PER_FILE: Duration = Duration::from_micros(500);
/// Interval between checks while a file is too large or grows fast.
const FAST_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Minimum limit, in bytes. Needed because only whole blocks can be removed from a file.
const MIN_BYTES: u64 = 64 << 10;

/// Settings of the [`Logger`].
#[derive(Clone, Copy, Debug)]
pub struct LoggerSettings {
    /// `--container_logger`: whether output files are rotated.
    pub rotate: bool,
    /// `--max_stdout_size`, in bytes.
    pub max_stdout_bytes: u64,
    /// `--max_stderr_size`, in bytes.
    pub max_stderr_bytes: u64,
    /// `--max_log_files`: number of rotated files to keep for each output file.
    pub max_rotated_files: u64,
}

impl Default for LoggerSettings {
    fn default() -> Self {
        Self { rotate: true, max_stdout_bytes: 10 << 20, max_stderr_bytes: 10 << 20, max_rotated_files: 1 }
    }
}

/// Rotates the output files of containers until it is dropped.
#[derive(Debug)]
pub struct Logger(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    settings: LoggerSettings,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    sandboxes: BTreeMap<ContainerId, PathBuf>,
    /// Sandboxes of terminated containers, which are checked one last time.
    unwatched: Vec<PathBuf>,
    stopped: bool,
}

impl State {
    fn is_idle(&self) -> bool {
        self.sandboxes.is_empty() && self.unwatched.is_empty()
    }
}

impl Logger {
    /// Starts the thread, if rotation is enabled.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn new(settings: LoggerSettings) -> io::Result<Self> {
        let inner = Arc::new(Inner { settings, state: Mutex::default(), changed: Condvar::new() });
        if settings.rotate {
            let inner = inner.clone();
            std::thread::Builder::new().name("logger".into()).spawn(move || inner.run())?;
        }
        Ok(Self(inner))
    }

    /// Starts to rotate the output files in the sandbox of a container.
    pub fn watch(&self, container_id: &ContainerId, sandbox: &Path) {
        if self.0.settings.rotate {
            let mut state = self.0.lock();
            let idle = state.is_idle();
            state.sandboxes.insert(container_id.clone(), sandbox.to_owned());
            // Wakes the thread only if it has nothing to check. Otherwise every start of a container would
            // trigger a check of all others.
            if idle {
                self.0.changed.notify_one();
            }
        }
    }

    /// Stops rotating the output files of a container, after one last check.
    pub fn unwatch(&self, container_id: &ContainerId) {
        let mut state = self.0.lock();
        if let Some(sandbox) = state.sandboxes.remove(container_id) {
            state.unwatched.push(sandbox);
        }
    }
}

impl Drop for Logger {
    fn drop(&mut self) {
        self.0.lock().stopped = true;
        self.0.changed.notify_one();
    }
}

impl Inner {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self) {
        let mut fast = false;
        // Paths are compared by their components, which is slow for long common prefixes.
        let mut before: BTreeMap<OsString, [i64; 2]> = BTreeMap::new();
        loop {
            let idle = |state: &mut State| !state.stopped && state.is_idle();
            let mut state =
                self.changed.wait_while(self.lock(), idle).unwrap_or_else(PoisonError::into_inner);
            let files = u32::try_from(2 * state.sandboxes.len()).unwrap_or(u32::MAX);
            let pause =
                if fast { FAST_CHECK_INTERVAL } else { CHECK_INTERVAL.max(CHECK_INTERVAL_PER_FILE * files) };
            let waited = self.changed.wait_timeout_while(state, pause, |state| !state.stopped);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            if state.stopped {
                return;
            }
            let mut sandboxes = std::mem::take(&mut state.unwatched);
            sandboxes.extend(state.sandboxes.values().cloned());
            drop(state);
            fast = false;
            let mut sizes = BTreeMap::new();
            for sandbox in sandboxes {
                let mut own = before.remove(sandbox.as_os_str()).unwrap_or_default();
                fast |= self.check(&sandbox, &mut own);
                sizes.insert(sandbox.into_os_string(), own);
            }
            before = sizes;
        }
    }

    /// Checks the output files of one sandbox, and updates their sizes. Returns whether one of them is too large, or may soon be.
    fn check(&self, sandbox: &Path, sizes: &mut [i64; 2]) -> bool {
        let settings = &self.settings;
        let mut any = false;
        let limits = [("stdout", settings.max_stdout_bytes), ("stderr", settings.max_stderr_bytes)];
        for ((name, max_bytes), last_size) in limits.into_iter().zip(sizes) {
            let max_bytes = max_bytes.max(MIN_BYTES);
            let path = sandbox.join(name);
            // The file may not have been created yet, or the task may have deleted it.
            let Ok(metadata) = lstat(&path) else { continue };
            let max_size = i64::try_from(max_bytes).unwrap_or(i64::MAX);
            let size = used_bytes(&metadata);
            let before = std::mem::replace(last_size, size);
            // Checks a fast-growing file again soon, before it exceeds its limit by much.
            any |= size - before > max_size / 16;
            if size > max_size {
                match rotate::rotate(sandbox, name, max_bytes, settings.max_rotated_files) {
                    Ok(rotated) => any |= rotated,
                    Err(error) => {
                        tracing::debug!(path = %path.display(), %error, "cannot rotate the output of a container");
                    }
                }
            }
        }
        any
    }
}

/// Returns the size of a file without holes, in bytes. The moved text of some file systems becomes a hole.
fn used_bytes(metadata: &FileStat) -> i64 {
    // POSIX defines the unit of `st_blocks` as 512 bytes.
    metadata.st_size.min(metadata.st_blocks * 512)
}
