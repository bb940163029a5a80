//! Copies an output file that the command writes itself to the container's log.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};

use linux::durable::check_room;

use super::credential_mask::CredentialMask;
use crate::limits::{MAX_OUTPUT_BACKLOG_BYTES, OUTPUT_CHUNK_BYTES, OUTPUT_FOLLOW_INTERVAL};
use crate::process;

/// Number of bytes by which a follower recognizes its position.
const TAIL_BYTES: usize = 64;

/// A reader at the end of a growing file.
pub(super) struct OutputFollower {
    /// Opened separately, because Linux reports a failed write to a file server only once for each open file.
    file: File,
    /// The position of the next byte to copy.
    offset: u64,
    /// The last bytes before that position.
    tail: Vec<u8>,
}

impl OutputFollower {
    /// Starts at the present end of a regular file.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = process::open_at_once(OpenOptions::new().read(true).write(true), path)?;
        Ok(Self { offset: file.metadata()?.len(), file, tail: Vec::new() })
    }

    /// Copies until `running` has no sender. Returns the first sign that the file is incomplete.
    pub(super) fn run(
        mut self,
        running: &Receiver<()>,
        log: &File,
        mut mask: CredentialMask,
    ) -> io::Result<()> {
        let mut result = check_room(&self.file);
        loop {
            let has_ended = running.recv_timeout(OUTPUT_FOLLOW_INTERVAL) != Err(RecvTimeoutError::Timeout);
            let before = self.offset;
            if let Err(error) = self.copy(log, &mut mask) {
                tracing::debug!(%error, "cannot copy output to the log; the output file continues");
            }
            if has_ended || self.offset != before {
                result = result.and_then(|()| check_room(&self.file));
            }
            if has_ended {
                return result.and_then(|()| super::output_files::make_durable(&self.file));
            }
        }
    }

    fn copy(&mut self, mut log: &File, mask: &mut CredentialMask) -> io::Result<()> {
        let end = self.file.metadata()?.len();
        if end < self.offset || !self.has_only_grown() {
            self.tail.clear();
            self.offset = 0;
        }
        let skipped = (end - self.offset).saturating_sub(MAX_OUTPUT_BACKLOG_BYTES);
        if skipped > 0 {
            self.offset += skipped;
            self.tail.clear();
            writeln!(log, "meseta: the next {skipped} bytes are only in the job's output file")?;
        }
        while self.offset < end {
            let mut written = vec![0; (end - self.offset).min(OUTPUT_CHUNK_BYTES as u64) as usize];
            self.file.read_exact_at(&mut written, self.offset)?;
            let mut masked = written.clone();
            mask.apply(&mut masked);
            for (position, (old, new)) in (self.offset..).zip(written.iter().zip(&masked)) {
                if old != new {
                    self.file.write_all_at(&[*new], position)?;
                }
            }
            self.offset += masked.len() as u64;
            self.tail = masked[masked.len().saturating_sub(TAIL_BYTES)..].to_vec();
            log.write_all(&masked)?;
        }
        Ok(())
    }

    /// Reports whether the last copied bytes are still in their place, which they are not after a truncation.
    fn has_only_grown(&self) -> bool {
        let mut found = vec![0; self.tail.len()];
        self.file.read_exact_at(&mut found, self.offset - self.tail.len() as u64).is_ok()
            && found == self.tail
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_gets_a_file_that_was_replaced_by_a_longer_one() {
        let [output, log] = [(); 2].map(|()| tempfile::NamedTempFile::new().unwrap());
        let mut follower = OutputFollower::open(output.path()).unwrap();
        let mut mask = CredentialMask::of(&protocol::CommandInfo::shell("true"));
        for text in ["one ", "one two ", "three and more ", "4"] {
            std::fs::write(&output, text).unwrap();
            follower.copy(log.as_file(), &mut mask).unwrap();
        }
        assert_eq!(std::fs::read_to_string(&log).unwrap(), "one two three and more 4");
    }
}
