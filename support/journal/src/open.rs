//! Guards around sled, which may fail, panic or never return on damaged files.

use std::any::Any;
use std::cell::RefCell;
use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind};
use std::panic::{self, AssertUnwindSafe};
use std::path::Path;
use std::process;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Once};
use std::thread;
use std::time::Duration;

use super::error::{Fault, IoContext, JournalError};

/// Maximum time to read one value. sled may loop forever on a damaged file.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

/// How often to retry sled's lock before giving up: 5 s in all.
const SLED_LOCK_ATTEMPTS: u32 = 500;

/// How often [`lock`] retries before giving up: 1 s in all.
const FILE_LOCK_ATTEMPTS: u32 = 100;

const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Formats the message for an operator whose journal is damaged, including how to repair it.
pub type DescribeFault = Arc<dyn Fn(&Fault) -> String + Send + Sync>;

/// Counts the values that were read, so that a stalled sled is detected.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress(Arc<AtomicU64>);

impl Progress {
    pub(super) fn step(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn steps(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Runs `work` on a thread of its own. Reports a panic or a stall there as damage.
pub(super) fn guarded<T: Send + 'static>(
    home: &Path,
    describe: &DescribeFault,
    work: impl FnOnce(&Progress) -> Result<T, sled::Error> + Send + 'static,
) -> Result<T, JournalError> {
    let progress = Progress::default();
    let (sender, receiver) = mpsc::sync_channel(1);
    let steps = progress.clone();
    let describe = describe.clone();
    let opener = move || {
        let result = catch_panic(&describe, AssertUnwindSafe(|| work(&steps)));
        // The receiver is gone if this took too long.
        let _ = sender.send(result);
    };
    thread::Builder::new().name("disk-open".to_owned()).spawn(opener).context("open", home)?;
    let mut values = 0;
    loop {
        match receiver.recv_timeout(STALL_TIMEOUT) {
            Ok(Ok(Ok(output))) => return Ok(output),
            Ok(Ok(Err(error))) => return Err(from_sled(error, home)),
            Ok(Err(panic)) => return Err(Fault::Damaged(format!("sled panicked: {panic}")).at(home)),
            Err(RecvTimeoutError::Timeout) if progress.steps() > values => values = progress.steps(),
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                let reason = format!("sled stalled after reading {values} values");
                return Err(Fault::Damaged(reason).at(home));
            }
        }
    }
}

/// Opens a sled that no other process uses. Its lock may still be held for a moment after its last user dropped it, because
/// sled's own threads hold it too.
pub(super) fn retry_while_locked(
    open: impl Fn() -> Result<sled::Db, sled::Error>,
) -> Result<sled::Db, sled::Error> {
    for _ in 0..SLED_LOCK_ATTEMPTS {
        match open() {
            Err(sled::Error::Io(error)) if is_locked(&error) => wait_for_lock(),
            result => return result,
        }
    }
    open()
}

/// Locks a file exclusively for this process, and waits up to a second for the lock.
///
/// The wait covers processes that hold a released lock for a moment longer: one that is exiting, or one that was just forked and
/// has inherited the descriptor but not called `exec` yet.
///
/// # Errors
/// Another process holds the lock, or the system call failed.
pub fn lock(file: &File) -> Result<(), TryLockError> {
    for _ in 0..FILE_LOCK_ATTEMPTS {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => wait_for_lock(),
            result => return result,
        }
    }
    file.try_lock()
}

#[allow(clippy::disallowed_methods, reason = "no event announces that another process has released a lock")]
fn wait_for_lock() {
    thread::sleep(LOCK_RETRY_INTERVAL);
}

/// Whether sled failed because its lock is held. It has no error variant for that.
fn is_locked(error: &io::Error) -> bool {
    error.to_string().contains("could not acquire lock")
}

fn from_sled(error: sled::Error, home: &Path) -> JournalError {
    match error {
        sled::Error::Io(error) if is_locked(&error) => JournalError::InUse { directory: home.to_owned() },
        sled::Error::Io(source)
            if !matches!(source.kind(), ErrorKind::UnexpectedEof | ErrorKind::InvalidData) =>
        {
            JournalError::Io { operation: "open the journal in", path: home.to_owned(), source }
        }
        other => Fault::Damaged(format!("sled can't read it: {other}")).at(home),
    }
}

thread_local! {
    /// Set while this thread runs within [`catch_panic`].
    static GUARDED: RefCell<Option<DescribeFault>> = const { RefCell::new(None) };
}

/// Runs `work` and returns the message of its panic, if it panics.
///
/// After [`abort_on_panic`], the process aborts instead. The text from `describe` is logged first, so that the operator
/// learns how to repair the journal.
///
/// # Errors
/// `work` panicked.
pub fn catch_panic<T>(
    describe: &DescribeFault,
    work: impl FnOnce() -> T + panic::UnwindSafe,
) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let guarded = GUARDED.with(|guarded| guarded.borrow().clone());
            match guarded {
                Some(describe) if aborts() => {
                    tracing::error!("{}", describe(&Fault::Damaged(format!("sled panicked: {info}"))));
                    process::abort();
                }
                Some(_) => {}
                None => previous(info),
            }
        }));
    });
    GUARDED.with(|guarded| *guarded.borrow_mut() = Some(describe.clone()));
    let result = panic::catch_unwind(work);
    GUARDED.with(|guarded| *guarded.borrow_mut() = None);
    result.map_err(|panic| panic_message(&*panic))
}

/// The hook of [`catch_panic`] bypasses that of the program, and this crate does not depend on libactor.
static ABORTS: AtomicBool = AtomicBool::new(cfg!(panic = "abort"));

/// Makes a panic within [`catch_panic`] abort the process. After unwinding, the threads of sled can wait for each other.
pub fn abort_on_panic() {
    ABORTS.store(true, Ordering::SeqCst);
}

fn aborts() -> bool {
    ABORTS.load(Ordering::SeqCst)
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    if let Some(message) = panic.downcast_ref::<&str>() {
        (*message).to_owned()
    } else if let Some(message) = panic.downcast_ref::<String>() {
        message.clone()
    } else {
        "no panic message".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_waits_for_a_holder_that_is_about_to_release_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let holder = File::open(file.path()).unwrap();
        holder.try_lock().unwrap();
        let other = File::open(file.path()).unwrap();
        assert!(matches!(lock(&other), Err(TryLockError::WouldBlock)), "the holder keeps it");
        let (started, starts) = mpsc::sync_channel(1);
        let waiting = thread::spawn(move || {
            started.send(()).unwrap();
            lock(&other).map(|()| other)
        });
        starts.recv().unwrap();
        drop(holder);
        waiting.join().unwrap().unwrap();
    }
}
