//! Waits for free file descriptors, of which the process or the host may have none left.

use std::fs::File;
use std::io;
use std::time::Duration;

use super::os;

/// Number of files that the search for a container's processes opens at the same time.
const NEEDED: usize = 2;
/// Interval between two attempts. The kernel does not announce that a descriptor is free.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until this process can open files. Without them, processes of a container would not be found, and survive.
pub async fn wait_until_free() {
    let mut logged = false;
    while open_some().is_err_and(|error| os::lacks_descriptors(&error)) {
        if !std::mem::replace(&mut logged, true) {
            tracing::warn!(
                "no file descriptor is free: waiting to remove a container; raise the limit of open files"
            );
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn open_some() -> io::Result<()> {
    let files: io::Result<Vec<File>> = (0..NEEDED).map(|_| File::open("/dev/null")).collect();
    files.map(drop)
}
