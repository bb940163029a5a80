//! Keeps the output of an attached container until its reader has received it.
//!
//! The logger stops reading a pipe when its next rotation would remove output that the reader has not acknowledged. The
//! task then blocks in `write`, as it would in a pipeline of a shell.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use linux::task_dir::TaskDir;
use protocol::output::Stream;

use super::layout::{ACKNOWLEDGED, Acknowledgement, FILE_MODE};

/// Time for which a container waits for a reader that makes no request at all. A slow reader keeps making requests, and one
/// that has exited must not block its task for ever.
pub(super) const LEASE: Duration = Duration::from_secs(120);

pub(super) struct Hold {
    pub(super) file: File,
    latest: Acknowledgement,
    /// Uptime of the logger when it first saw `latest`. Absent until it has had to look.
    seen_at: Option<Duration>,
}

impl Hold {
    /// Creates the file to which the agent writes the acknowledgements.
    pub(super) fn create(directory: &TaskDir) -> io::Result<Self> {
        let file = directory.create_file(ACKNOWLEDGED, FILE_MODE)?;
        let latest = Acknowledgement::default();
        // Written now, so that later writes need no free block.
        file.write_all_at(&latest.encode(), 0)?;
        Ok(Self { file, latest, seen_at: None })
    }

    /// Returns whether a reader still needs some of the bytes of a stream before `end`.
    pub(super) fn is_needed(&mut self, stream: Stream, end: u64, uptime: Duration) -> bool {
        let mut bytes = [0; Acknowledgement::BYTES];
        // If the task has truncated the file, it looks as if the reader had made no further request.
        if self.file.read_exact_at(&mut bytes, 0).is_ok() && Acknowledgement::decode(&bytes) != self.latest {
            self.latest = Acknowledgement::decode(&bytes);
            self.seen_at = None;
        }
        let seen_at = *self.seen_at.get_or_insert(uptime);
        self.latest.offsets[stream.number()] < end && uptime.saturating_sub(seen_at) < LEASE
    }
}
