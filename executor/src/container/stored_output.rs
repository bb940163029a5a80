//! Determines whether the container's logger has stored all output of a command that has ended.

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use protocol::output::FULL_DISK_TIMEOUT;

use crate::process;

/// Time for a logger to empty the pipes. They stay full while it waits for the slow reader of an attached task, and that
/// reader itself waits for the rest.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for output that must be whole. The logger gives up earlier, and reports its reason.
const WHOLE_TIMEOUT: Duration = FULL_DISK_TIMEOUT.saturating_add(Duration::from_secs(30));
/// Maximum size of the logger's reason for a loss, in bytes.
const MAX_LOSS_BYTES: usize = 1024;

/// Waits for the logger, and returns a sentence for the user if output that `must_be_whole` is not.
pub(super) async fn wait_for_logger(logger: Option<&UnixStream>, must_be_whole: bool) -> Option<String> {
    let Some(logger) = logger.filter(|_| must_be_whole) else {
        process::wait_for_stored_output(LOG_TIMEOUT).await;
        return None;
    };
    let is_stored = process::wait_for_stored_output(WHOLE_TIMEOUT).await;
    match read_loss(logger) {
        Ok(loss) => Some(loss),
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
            Some(format!("Its output may be incomplete, because its logger has failed: {error}"))
        }
        Err(_) if is_stored => None,
        Err(_) => Some("Its output may be incomplete, because its logger did not finish".to_owned()),
    }
}

/// Does not wait: the logger writes its reason before it removes the lost bytes from their pipe.
fn read_loss(mut logger: &UnixStream) -> io::Result<String> {
    logger.set_nonblocking(true)?;
    let mut buffer = [0; MAX_LOSS_BYTES];
    match logger.read(&mut buffer)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        length => Ok(String::from_utf8_lossy(&buffer[..length]).into_owned()),
    }
}
