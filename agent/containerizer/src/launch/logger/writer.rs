//! Appends the output of a container to the files in its sandbox, and rotates them.
//!
//! This code runs with the rights of the task, so it can do nothing to the sandbox that the task could not do itself. The
//! task may remove, replace, truncate or extend `stdout`; the work for each piece of output is bounded all the same.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::time::Duration;

use linux::task_dir::TaskDir;
use protocol::UnixTime;
use protocol::notation::ByteSize;
use protocol::output::{FULL_DISK_TIMEOUT, Stream};

use super::hold::Hold;
use super::layout::{DIRECTORY, FILE_MODE, IndexRecord, OutputFile, index_name, segment_name};
use super::settings::{LoggerSettings, OutputMode};
use crate::host::account::Account;

/// Longest line that a rotation never cuts in two, in bytes, unless files are smaller than 16 such lines.
const MAX_LINE_BYTES: u64 = 64 << 10;
/// Output of one stream that arrives within this time shares a record, in nanoseconds.
const TIME_RESOLUTION_NANOS: u64 = 1_000_000;
/// Number of records that every segment may have. Beyond it, the index of a segment is limited like its file.
const MIN_RECORDS: u64 = 1 << 16;

/// The present time, by both clocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub(crate) time_of_day: UnixTime,
    /// Time since the start of the logger.
    pub(crate) uptime: Duration,
}

/// The reason why the output of a container is incomplete. Users read it in the status of the task.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OutputLoss {
    #[error(
        "Its {} exceeded {}, so only the end is kept. Request more 'disk', or write to a file",
        .stream.name(), ByteSize(*.max_bytes)
    )]
    TooLarge { stream: Stream, max_bytes: u64 },
    #[error("A part of its {} could not be stored on its host: {source}", .stream.name())]
    NotStored { stream: Stream, source: io::Error },
}

/// The output files of one container.
pub(crate) struct OutputWriter {
    directories: Directories,
    streams: [StreamWriter; 2],
    /// Absent unless the container is attached.
    hold: Option<Hold>,
    /// The size up to which each stream is stored whole. Absent for a log, and after the first loss.
    whole_bytes: Option<u64>,
    /// That loss, until it is reported.
    loss: Option<OutputLoss>,
    /// Set when the container has ended: nothing can be slowed down any more.
    is_finishing: bool,
    /// Sequence number of the latest record.
    sequence: u64,
}

struct Directories {
    sandbox: TaskDir,
    /// [`DIRECTORY`] in the sandbox.
    output: TaskDir,
    /// Holds the lock on `output`, by which readers detect this logger.
    _lock: File,
}

struct StreamWriter {
    stream: Stream,
    max_bytes: u64,
    /// Replaces `max_bytes` until the first rotation, if the stream is stored whole.
    max_first_bytes: Option<u64>,
    max_rotated_files: u64,
    /// The uptime since which the stream waits for space.
    blocked_since: Option<Duration>,
    /// Offset of the next byte.
    offset: u64,
    /// Absent before the first byte, and while no segment can be created.
    current: Option<Segment>,
    /// Starts of the rotated segments, the oldest first.
    rotated: VecDeque<u64>,
}

struct Segment {
    start: u64,
    data: File,
    index: File,
    /// Size of `data`, in bytes.
    size: u64,
    /// Number of records in `index`.
    records: u64,
    latest: IndexRecord,
    ends_with_line: bool,
}

impl OutputWriter {
    /// Creates `stdout`, `stderr` and [`DIRECTORY`] in a sandbox. Continues existing output files.
    ///
    /// # Errors
    /// One of them cannot be created, or the directory exists.
    pub(crate) fn create(sandbox: TaskDir, settings: &LoggerSettings, mode: OutputMode) -> io::Result<Self> {
        let output = sandbox.create_directory(DIRECTORY, 0o755)?;
        let lock = output.reopen()?;
        // Waits only for a reader that tests the lock. If the file system has no locks, readers cannot test it either.
        let _ = lock.lock();
        for stream in Stream::ALL {
            ensure_file(&sandbox, stream.name())?;
        }
        let (hold, whole_bytes) = match mode {
            OutputMode::Log => (None, None),
            OutputMode::Attached => (Some(Hold::create(&output)?), None),
            OutputMode::Whole { max_bytes } => (None, Some(max_bytes)),
        };
        let streams = Stream::ALL.map(|stream| StreamWriter {
            stream,
            max_bytes: settings.max_bytes(stream),
            max_first_bytes: whole_bytes.map(|bytes| bytes.max(settings.max_bytes(stream))),
            max_rotated_files: settings.max_rotated_files,
            blocked_since: None,
            offset: 0,
            current: None,
            rotated: VecDeque::new(),
        });
        Ok(Self {
            directories: Directories { sandbox, output, _lock: lock },
            streams,
            hold,
            whole_bytes,
            loss: None,
            is_finishing: false,
            sequence: 0,
        })
    }

    /// Gives [`DIRECTORY`] to another user, as whom this process will continue.
    pub(crate) fn give_to(&self, user: &Account) -> io::Result<()> {
        if let Some(hold) = &self.hold {
            user.chown(&hold.file)?;
        }
        user.take_over(&self.directories.output)
    }

    /// Appends bytes to a stream. Returns how many were accepted: fewer than all only while the container must wait, for
    /// its reader or for space. Other bytes that cannot be stored count as accepted, and readers learn that they are missing.
    pub(crate) fn append(&mut self, stream: Stream, bytes: &[u8], now: Now) -> usize {
        let mut accepted = 0;
        while accepted < bytes.len() {
            let rest = &bytes[accepted..];
            let writer = &mut self.streams[stream.number()];
            match writer.store(rest, &self.directories, now.time_of_day, &mut self.sequence) {
                Ok(0) => {}
                Ok(length) => {
                    writer.blocked_since = None;
                    accepted += length;
                    continue;
                }
                Err(source) => {
                    let may_wait = self.whole_bytes.is_some() && !self.is_finishing;
                    if may_wait && writer.waits_for_space(&source, now.uptime) {
                        break;
                    }
                    writer.offset = writer.offset.saturating_add(rest.len() as u64);
                    if self.whole_bytes.take().is_some() {
                        self.loss = Some(OutputLoss::NotStored { stream, source });
                    }
                    return bytes.len();
                }
            }
            let is_needed = writer
                .end_of_next_removal()
                .zip(self.hold.as_mut())
                .is_some_and(|(end, hold)| hold.is_needed(stream, end, now.uptime));
            if is_needed && !self.is_finishing {
                break;
            }
            writer.rotate(&self.directories);
            if !is_needed
                && writer.remove_oldest(&self.directories)
                && let Some(max_bytes) = self.whole_bytes.take()
            {
                self.loss = Some(OutputLoss::TooLarge { stream, max_bytes });
            }
        }
        accepted
    }

    /// Returns the first loss of output that should have been stored whole, once.
    pub(crate) fn take_loss(&mut self) -> Option<OutputLoss> {
        self.loss.take()
    }

    /// Accepts all further output at once. What the reader of an attached container needs is kept beyond the limits.
    pub(crate) fn begin_finishing(&mut self) {
        self.is_finishing = true;
    }

    /// Records that the output is complete.
    ///
    /// # Errors
    /// The file cannot be created. Readers then report that the last output may be missing.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        for writer in &mut self.streams {
            writer.notice_changes(&self.directories)?;
        }
        let end = OutputFile::End { stdout: self.streams[0].offset, stderr: self.streams[1].offset };
        self.directories.output.create_file(end.name(), FILE_MODE).map(drop)
    }
}

impl StreamWriter {
    /// Stores some of the bytes in the current segment, and returns their number. Zero means that it must be rotated first.
    fn store(
        &mut self,
        bytes: &[u8],
        directories: &Directories,
        time: UnixTime,
        sequence: &mut u64,
    ) -> io::Result<usize> {
        self.prepare(directories)?;
        match self.fitting_length(bytes) {
            0 => Ok(0),
            length => self.write(&bytes[..length], time, sequence),
        }
    }

    /// Reports whether the cause of an error is a disk that has not been full for long.
    fn waits_for_space(&mut self, error: &io::Error, uptime: Duration) -> bool {
        matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
            && uptime < *self.blocked_since.get_or_insert(uptime) + FULL_DISK_TIMEOUT
    }

    fn segment_limit(&self) -> u64 {
        self.max_first_bytes.unwrap_or(self.max_bytes)
    }

    /// Makes sure that there is a current segment, and that its size is known.
    fn prepare(&mut self, directories: &Directories) -> io::Result<()> {
        self.notice_changes(directories)?;
        if self.current.is_none() {
            self.start_segment(directories, self.offset == 0)?;
        }
        Ok(())
    }

    /// Accounts for what the task has done to the file itself. Bytes that it has appended are a part of its output.
    fn notice_changes(&mut self, directories: &Directories) -> io::Result<()> {
        let Some(segment) = &mut self.current else { return Ok(()) };
        let size = segment.data.metadata()?.len();
        if size >= segment.size {
            self.offset = self.offset.saturating_add(size - segment.size);
            segment.size = size;
            return Ok(());
        }
        // The records describe bytes that no longer exist.
        remove_segment(directories, self.stream, segment.start);
        self.current = None;
        self.start_segment(directories, true)
    }

    /// Starts a segment at the current offset: with the file in the sandbox and its content if `continues_file` is set and
    /// that is possible, and otherwise with a new file.
    fn start_segment(&mut self, directories: &Directories, continues_file: bool) -> io::Result<()> {
        let start = self.offset;
        let opened = open_segment(directories, self.stream, start, continues_file);
        let segment = opened.inspect_err(|_| remove_segment(directories, self.stream, start))?;
        self.offset = start.saturating_add(segment.size);
        self.current = Some(segment);
        Ok(())
    }

    /// Returns how many of the bytes belong into the current segment. Zero means that it must be rotated first.
    fn fitting_length(&self, bytes: &[u8]) -> usize {
        let Some(segment) = &self.current else { return 0 };
        let room_up_to = |limit: u64| limit.saturating_sub(segment.size).min(bytes.len() as u64) as usize;
        // New lines start only below this size, so that they can end below the maximum.
        let max_bytes = self.segment_limit();
        let line_limit = max_bytes - MAX_LINE_BYTES.min(max_bytes / 16);
        let rotates_index = self.has_full_index() && segment.size > 0 && self.max_first_bytes.is_none();
        let room = if rotates_index { 0 } else { room_up_to(line_limit) };
        if room == bytes.len() {
            return room;
        }
        if let Some(last_line_end) = bytes[..room].iter().rposition(|byte| *byte == b'\n') {
            return last_line_end + 1;
        }
        if segment.ends_with_line && segment.size > 0 {
            return 0;
        }
        let room = room_up_to(max_bytes);
        bytes[..room].iter().position(|byte| *byte == b'\n').map_or(room, |line_end| line_end + 1)
    }

    fn has_full_index(&self) -> bool {
        let max_records = MIN_RECORDS.max(self.segment_limit() / IndexRecord::BYTES);
        self.current.as_ref().is_some_and(|segment| segment.records >= max_records)
    }

    /// Writes at least one of the bytes to the current segment, and returns their number.
    fn write(&mut self, bytes: &[u8], time: UnixTime, sequence: &mut u64) -> io::Result<usize> {
        let offset = self.offset;
        let has_full_index = self.has_full_index();
        let segment = self.current.as_mut().expect("a segment must have been prepared");
        let latest = segment.latest;
        let follows_gap = offset - latest.offset != segment.size - latest.position;
        let is_recent = latest.time.is_some_and(|then| then.0.abs_diff(time.0) < TIME_RESOLUTION_NANOS);
        let continues_record = has_full_index || (is_recent && latest.sequence == *sequence);
        if follows_gap || !continues_record {
            let record =
                IndexRecord { offset, position: segment.size, sequence: *sequence + 1, time: Some(time) };
            match segment.add_record(record) {
                Ok(()) => *sequence += 1,
                // Without the record, the bytes would get the offsets of the lost ones.
                Err(error) if follows_gap => return Err(error),
                Err(_) => {}
            }
        }
        let written = segment.add_bytes(bytes)?;
        self.offset = offset.saturating_add(written as u64);
        Ok(written)
    }

    /// Returns the offset before which the next rotation removes all bytes, if it removes any.
    fn end_of_next_removal(&self) -> Option<u64> {
        let current = self.current.as_ref().map(|segment| segment.start);
        let mut starts = self.rotated.iter().copied().chain(current).chain([self.offset]);
        let removed_segments = (self.rotated.len() as u64 + 1).saturating_sub(self.max_rotated_files);
        if removed_segments == 0 {
            return None;
        }
        starts.nth(removed_segments as usize)
    }

    /// Ends the current segment, and renames `stdout` to `stdout.1`, that to `stdout.2`, and so on.
    fn rotate(&mut self, directories: &Directories) {
        self.max_first_bytes = None;
        self.rotated.extend(self.current.take().map(|segment| segment.start));
        let name = |number: u64| match number {
            0 => self.stream.name().to_owned(),
            _ => format!("{}.{number}", self.stream.name()),
        };
        for number in (0..self.max_rotated_files.min(self.rotated.len() as u64)).rev() {
            // Fails if the task has put something in the way. Readers of the output do not need these names.
            let _ = directories.sandbox.rename(name(number), name(number + 1));
        }
    }

    /// Returns whether it has removed a segment.
    fn remove_oldest(&mut self, directories: &Directories) -> bool {
        let count = self.rotated.len();
        while self.rotated.len() as u64 > self.max_rotated_files
            && let Some(start) = self.rotated.pop_front()
        {
            remove_segment(directories, self.stream, start);
        }
        self.rotated.len() < count
    }
}

impl Segment {
    fn add_record(&mut self, record: IndexRecord) -> io::Result<()> {
        // While the disk is full, each record replaces the previous one, which has no bytes.
        let replaces = self.records > 0 && self.latest.position == record.position;
        let number = self.records - u64::from(replaces);
        self.index.write_all_at(&record.encode(), number * IndexRecord::BYTES)?;
        self.records = number + 1;
        self.latest = record;
        Ok(())
    }

    /// Appends as many of the bytes as the disk accepts, and returns their number.
    fn add_bytes(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.data.write(bytes)?;
        let last = bytes[..written].last().ok_or(io::ErrorKind::WriteZero)?;
        self.size += written as u64;
        self.ends_with_line = *last == b'\n';
        Ok(written)
    }
}

fn open_segment(
    directories: &Directories,
    stream: Stream,
    start: u64,
    continues_file: bool,
) -> io::Result<Segment> {
    let Directories { sandbox, output, .. } = directories;
    let name = segment_name(stream, start);
    // First, because readers expect the index of each segment that they find.
    let index = output.create_file(index_name(stream, start), FILE_MODE)?;
    let continued = || {
        sandbox.hard_link(stream.name(), output, &name)?;
        let opened = output.append_to_file(&name);
        opened.inspect_err(|_| remove(output, &name))
    };
    let data = match continues_file.then(continued) {
        Some(Ok(data)) => data,
        Some(Err(_)) | None => {
            let data = output.create_file_to_append(&name, FILE_MODE)?;
            remove(sandbox, stream.name());
            // Fails if the task has put a directory there. Readers of the output do not need this name.
            let _ = output.hard_link(&name, sandbox, stream.name());
            data
        }
    };
    let size = data.metadata()?.len();
    let latest = IndexRecord { offset: start, ..IndexRecord::default() };
    Ok(Segment { start, data, index, size, records: 0, latest, ends_with_line: true })
}

fn remove_segment(directories: &Directories, stream: Stream, start: u64) {
    remove(&directories.output, &segment_name(stream, start));
    remove(&directories.output, &index_name(stream, start));
}

/// Removes a file. That fails only if the task has removed or protected it, and the quota of the sandbox then applies.
fn remove(directory: &TaskDir, name: &str) {
    let _ = directory.remove_file(name);
}

/// Creates an output file, unless a regular file exists to which this user can write. The user may have had the sandbox
/// before, and put a pipe or a link at its name.
fn ensure_file(sandbox: &TaskDir, name: &str) -> io::Result<()> {
    match sandbox.create_file(name, FILE_MODE) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        created => return created.map(drop),
    }
    if sandbox.append_to_file(name).is_ok() {
        return Ok(());
    }
    sandbox.remove_file(name)?;
    sandbox.create_file(name, FILE_MODE).map(drop)
}
