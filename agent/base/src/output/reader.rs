//! Reads the output of a container from its sandbox, while its logger may be writing.
//!
//! The agent may be root, and the task controls all of these files. So no link is followed, only regular files are
//! opened, and the work for one request is bounded whatever they contain.

use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::rc::Rc;

use files::ReadFile;
use linux::if_present;
use linux::task_dir::TaskDir;
use protocol::UnixTime;
use protocol::output::{
    Cursor, MAX_PART_BYTES, MAX_PIECES, OutputPart, OutputRequest, OutputState, Piece, Stream,
    start_of_last_lines,
};

use super::layout::{
    ACKNOWLEDGED, Acknowledgement, DIRECTORY, IndexRecord, OutputFile, index_name, segment_name,
};

/// Maximum number of files in [`DIRECTORY`]: enough for 4,000 rotated files of each stream.
const MAX_ENTRIES: usize = 1 << 14;
/// Maximum number of contiguous ranges that are searched for the last lines. If they have too few lines, all output is read.
const MAX_TAIL_SPANS: usize = 1 << 14;
/// Maximum number of times that the directory is listed until two lists are equal.
const MAX_LISTS: usize = 8;

/// Reports whether a logger runs or has run in a sandbox, and has received no output so far.
pub fn is_silent(sandbox: &TaskDir) -> bool {
    let is_segment = |name: io::Result<std::ffi::OsString>| {
        name.map_or(true, |name| {
            matches!(name.to_str().and_then(OutputFile::parse), Some(OutputFile::Segment { .. }))
        })
    };
    let names = sandbox.directory(DIRECTORY).and_then(|output| output.names());
    names.is_ok_and(|names| !names.take(MAX_ENTRIES).any(is_segment))
}

/// Answers a request for the output in a sandbox. May block.
///
/// # Errors
/// The file system fails, or the task has damaged the files.
pub fn read_output(sandbox: &TaskDir, request: &OutputRequest) -> io::Result<OutputPart> {
    let mut before = StoredOutput::take(sandbox)?;
    if request.attached {
        before.acknowledge(request.cursor)?;
    }
    let mut start = request.cursor;
    for stream in Stream::ALL {
        if let Some(offset) = request.cursor.offset(stream) {
            start.set(stream, Some(before.streams[stream.number()].skip(offset, request)?));
        }
    }
    let max_bytes = request.length.map_or(MAX_PART_BYTES, |length| length.min(MAX_PART_BYTES));
    let mut spans = before.merge(start, max_bytes)?;
    // The two streams were not inspected at the same moment. Output that has arrived meanwhile may precede some spans.
    let following = StoredOutput::take(sandbox)?.earliest(advanced(start, &spans))?;
    if let Some(following) = &following {
        let in_order = spans.iter().take_while(|span| span.sequence <= following.sequence).count();
        spans.truncate(in_order);
    }
    let mut data = Vec::new();
    for span in &spans {
        span.append_to(&mut data)?;
    }
    Ok(OutputPart {
        pieces: spans.iter().map(|span| span.piece).collect(),
        next: advanced(start, &spans),
        more: following.is_some(),
        state: before.state,
        data: data.into(),
    })
}

/// Reads one stream like a file that has all its output since the start. If the byte at `offset` is missing, the part starts
/// at the next one that exists. Returns `None` if no logger has written to the stream. May block.
///
/// # Errors
/// As [`read_output`].
pub fn read_stream(
    sandbox: &TaskDir,
    stream: Stream,
    offset: Option<u64>,
    length: u64,
) -> io::Result<Option<ReadFile>> {
    let mut snapshot = StoredOutput::take(sandbox)?;
    let reader = &mut snapshot.streams[stream.number()];
    if reader.starts.is_empty() {
        return Ok(None);
    }
    let size = reader.end()?;
    let mut start = offset.unwrap_or(size);
    let mut data = Vec::new();
    for _ in 0..MAX_PIECES {
        let next = start.saturating_add(data.len() as u64);
        let room = (length - data.len() as u64).min(size.saturating_sub(next));
        let Some(span) = reader.span_at(next)?.filter(|_| room > 0) else { break };
        if !span.piece.missing {
            span.limited_to(room).append_to(&mut data)?;
        } else if data.is_empty() {
            start = span.end();
        } else {
            break;
        }
    }
    Ok(Some(ReadFile { offset: start, size, data: data.into() }))
}

fn advanced(mut cursor: Cursor, spans: &[Span]) -> Cursor {
    for span in spans {
        cursor.set(span.piece.stream, Some(span.end()));
    }
    cursor
}

/// A piece of output, and the place of its bytes.
struct Span {
    piece: Piece,
    offset: u64,
    /// See [`IndexRecord::sequence`]. Zero if the order is unknown.
    sequence: u64,
    /// Absent if the bytes are missing.
    file: Option<Rc<File>>,
    position: u64,
}

impl Span {
    fn end(&self) -> u64 {
        self.offset.saturating_add(self.piece.length)
    }

    fn limited_to(mut self, bytes: u64) -> Self {
        if !self.piece.missing {
            self.piece.length = self.piece.length.min(bytes);
        }
        self
    }

    fn append_to(&self, data: &mut Vec<u8>) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let start = data.len();
        data.resize(start + self.piece.length as usize, 0);
        file.read_exact_at(&mut data[start..], self.position)
    }
}

/// The files of both streams, as they were found at one time.
struct StoredOutput {
    /// [`DIRECTORY`]. Absent if no logger has created it.
    directory: Option<Rc<TaskDir>>,
    streams: [StreamReader; 2],
    state: OutputState,
}

impl StoredOutput {
    fn take(sandbox: &TaskDir) -> io::Result<Self> {
        // Opened before the list is read: if that has no segment yet, this file has not been rotated.
        let [stdout, stderr] = Stream::ALL.map(|stream| Segment::unindexed(sandbox, stream));
        let directory = if_present(sandbox.directory(DIRECTORY))?.map(Rc::new);
        let reader = |stream, open| StreamReader {
            stream,
            directory: directory.clone(),
            starts: Vec::new(),
            final_length: None,
            open,
        };
        let mut streams = [reader(Stream::Stdout, stdout?), reader(Stream::Stderr, stderr?)];
        let mut state = OutputState::Unrecorded;
        if let Some(directory) = &directory {
            // Tested first, because a logger records the end before it releases its lock.
            state = if has_logger(directory)? { OutputState::Open } else { OutputState::Interrupted };
            for entry in stable_entries(directory)? {
                match entry {
                    OutputFile::Segment { stream, start } => streams[stream.number()].starts.push(start),
                    OutputFile::End { stdout, stderr } => {
                        streams[0].final_length = Some(stdout);
                        streams[1].final_length = Some(stderr);
                        state = OutputState::Complete;
                    }
                }
            }
        }
        for reader in streams.iter_mut().filter(|reader| !reader.starts.is_empty()) {
            reader.starts.sort_unstable();
            reader.open = None;
        }
        Ok(Self { directory, streams, state })
    }

    /// Passes the progress of a reader to the logger, if the container is attached.
    fn acknowledge(&self, cursor: Cursor) -> io::Result<()> {
        let Some(directory) = self.directory.as_ref().filter(|_| self.state == OutputState::Open) else {
            return Ok(());
        };
        let Some(file) = if_regular(directory.overwrite_file(ACKNOWLEDGED))? else { return Ok(()) };
        if file.metadata()?.len() != Acknowledgement::BYTES as u64 {
            return Ok(());
        }
        let nonce =
            libactor::entropy().ok_or_else(|| io::Error::other("the host provides no randomness"))? as u64;
        file.write_all_at(&Acknowledgement::new(cursor, nonce).encode(), 0)
    }

    /// Returns the spans after a cursor in the order of their arrival.
    fn merge(&mut self, mut cursor: Cursor, mut max_bytes: u64) -> io::Result<Vec<Span>> {
        let mut spans = Vec::new();
        while spans.len() < MAX_PIECES
            && max_bytes > 0
            && let Some(span) = self.earliest(cursor)?
        {
            let span = span.limited_to(max_bytes);
            if !span.piece.missing {
                max_bytes -= span.piece.length;
            }
            cursor.set(span.piece.stream, Some(span.end()));
            spans.push(span);
        }
        Ok(spans)
    }

    /// Returns the span after a cursor that has arrived first.
    fn earliest(&mut self, cursor: Cursor) -> io::Result<Option<Span>> {
        let mut candidates = Vec::new();
        for reader in &mut self.streams {
            if let Some(offset) = cursor.offset(reader.stream) {
                candidates.extend(reader.span_at(offset)?);
            }
        }
        Ok(candidates.into_iter().min_by_key(|span| span.sequence))
    }
}

fn has_logger(directory: &TaskDir) -> io::Result<bool> {
    let lock = directory.reopen()?;
    match lock.try_lock_shared() {
        Ok(()) => lock.unlock().map(|()| false),
        Err(TryLockError::WouldBlock | TryLockError::Error(_)) => Ok(true),
    }
}

/// Lists a directory until two lists are equal. A single list may lack a file and contain a newer one.
fn stable_entries(directory: &TaskDir) -> io::Result<Vec<OutputFile>> {
    let mut previous = entries(directory)?;
    for _ in 0..MAX_LISTS {
        let current = entries(directory)?;
        if current == previous {
            break;
        }
        previous = current;
    }
    Ok(previous)
}

fn entries(directory: &TaskDir) -> io::Result<Vec<OutputFile>> {
    let mut found = Vec::new();
    for (number, name) in directory.names()?.enumerate() {
        if number == MAX_ENTRIES {
            return Err(io::Error::other(format!("{DIRECTORY} has more than {MAX_ENTRIES} files")));
        }
        found.extend(name?.to_str().and_then(OutputFile::parse));
    }
    Ok(found)
}

/// Returns a file that was opened, or `None` if its name is missing or belongs to anything else.
fn if_regular(opened: io::Result<File>) -> io::Result<Option<File>> {
    match opened {
        Ok(file) => Ok(Some(file)),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidInput) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Opens a file with output. A private file of another user counts as missing, because the task may have linked or
/// moved it here without being able to read it.
fn open_output(directory: &TaskDir, name: &str) -> io::Result<Option<File>> {
    let Some(file) = if_regular(directory.read_file(name))? else { return Ok(None) };
    let about = file.metadata()?;
    if about.mode() & 0o004 != 0 {
        return Ok(Some(file));
    }
    let parent = directory.status()?;
    let is_of_only_writer = about.uid() == parent.uid && parent.mode & 0o022 == 0;
    Ok(is_of_only_writer.then_some(file))
}

/// Finds the bytes of one stream by their offsets.
struct StreamReader {
    stream: Stream,
    directory: Option<Rc<TaskDir>>,
    /// Starts of the segments, in ascending order. If there is none, the file in the sandbox is `open`.
    starts: Vec<u64>,
    /// Absent until the logger has recorded the end.
    final_length: Option<u64>,
    /// The segment that was used last.
    open: Option<Segment>,
}

impl StreamReader {
    /// Returns the offset at which a request starts, given that of its cursor.
    fn skip(&mut self, mut offset: u64, request: &OutputRequest) -> io::Result<u64> {
        if let Some(time) = request.since {
            offset = offset.max(self.offset_at(time)?);
        }
        if let Some(lines) = request.tail {
            let first = self.starts.first().copied().unwrap_or(0).max(offset);
            let end = self.end()?;
            // Shared by all steps, because the index of a hostile task may have a gap after each byte.
            let mut remaining_spans = MAX_TAIL_SPANS;
            let read = |start, length| self.read_range(start, length, &mut remaining_spans);
            offset = offset.max(start_of_last_lines(lines, first, end, read)?);
        }
        Ok(offset)
    }

    /// Returns a range of bytes, with zeros in place of missing ones that are followed by others.
    fn read_range(&mut self, start: u64, length: u64, remaining_spans: &mut usize) -> io::Result<Vec<u8>> {
        let mut data = Vec::new();
        while (data.len() as u64) < length
            && *remaining_spans > 0
            && let Some(span) = self.contiguous_at(start + data.len() as u64)?
        {
            *remaining_spans -= 1;
            let room = length - data.len() as u64;
            if !span.piece.missing {
                span.limited_to(room).append_to(&mut data)?;
            } else if span.piece.length < room {
                data.resize(data.len() + span.piece.length as usize, 0);
            } else {
                break;
            }
        }
        Ok(data)
    }

    /// Returns the span that starts at an offset, extended over all further records up to the next gap in its segment.
    fn contiguous_at(&mut self, offset: u64) -> io::Result<Option<Span>> {
        let Some(mut span) = self.span_at(offset)? else { return Ok(None) };
        if let Some(segment) = self.open.as_ref().filter(|_| !span.piece.missing) {
            // Each gap increases the distance between the offsets in the stream and the positions in the file.
            let distance = offset.wrapping_sub(span.position).cast_signed();
            let last = segment.last_record_where(|record| {
                record.offset.wrapping_sub(record.position).cast_signed() <= distance
            })?;
            let stored = segment.size_before.saturating_sub(span.position);
            span.piece.length =
                segment.end_of(last)?.saturating_sub(offset).min(stored).max(span.piece.length);
        }
        Ok(Some(span))
    }

    /// Returns the offset of the first output that has arrived at a time or later. Returns 0 if that may have been removed,
    /// or if no times are recorded.
    fn offset_at(&mut self, time: UnixTime) -> io::Result<u64> {
        let is_earlier = |record: &IndexRecord| record.time.is_none_or(|arrival| arrival < time);
        for start in self.starts.clone().into_iter().rev() {
            let Some(segment) = self.segment_at(start)? else { continue };
            let number = segment.last_record_where(is_earlier)?;
            if number > 0 {
                return segment.end_of(number);
            }
        }
        Ok(0)
    }

    /// Returns the offset after the last byte.
    fn end(&mut self) -> io::Result<u64> {
        let stored = match self.segment_at(u64::MAX)? {
            Some(segment) => segment.end_of(segment.records)?,
            None => self.starts.last().copied().unwrap_or(0),
        };
        Ok(stored.max(self.final_length.unwrap_or(0)))
    }

    /// Returns the last segment that starts at an offset or before, unless it has been removed.
    fn segment_at(&mut self, offset: u64) -> io::Result<Option<&mut Segment>> {
        let Some(directory) = self.directory.as_ref().filter(|_| !self.starts.is_empty()) else {
            return Ok(self.open.as_mut());
        };
        let earlier = &self.starts[..self.starts.partition_point(|start| *start <= offset)];
        let Some(&start) = earlier.last() else { return Ok(None) };
        if self.open.as_ref().is_none_or(|segment| segment.start != start) {
            self.open = Segment::open(directory, self.stream, start)?;
        }
        Ok(self.open.as_mut())
    }

    /// Returns the span that starts at an offset, or `None` at the end of the stream.
    fn span_at(&mut self, offset: u64) -> io::Result<Option<Span>> {
        let stream = self.stream;
        let next_segment = self.starts.get(self.starts.partition_point(|start| *start <= offset)).copied();
        let mut end_of_gap = next_segment.or(self.final_length);
        if let Some(segment) = self.segment_at(offset)? {
            let number = segment.record_at(offset)?;
            let record = segment.record(number)?;
            let end = segment.end_of(number)?;
            if (record.offset..end).contains(&offset) {
                return Ok(Some(Span {
                    piece: Piece { stream, length: end - offset, time: record.time, missing: false },
                    offset,
                    sequence: record.sequence,
                    file: Some(segment.data.clone()),
                    position: record.position.saturating_add(offset - record.offset),
                }));
            }
            if number < segment.records {
                end_of_gap = Some(segment.record(number + 1)?.offset);
            }
        }
        Ok(end_of_gap.filter(|end| *end > offset).map(|end| Span {
            piece: Piece { stream, length: end - offset, time: None, missing: true },
            offset,
            sequence: 0,
            file: None,
            position: 0,
        }))
    }
}

/// An open segment. Its records are numbered from 1; record 0 stands for the bytes before them.
struct Segment {
    start: u64,
    data: Rc<File>,
    index: Option<File>,
    records: u64,
    /// Size of `data` before the records were counted: later bytes may belong to a further record.
    size_before: u64,
    /// Size of `data` after the records were counted: it includes all bytes of every record but the last.
    size_after: u64,
    /// Number of the record that was found last.
    recent: u64,
}

impl Segment {
    fn open(directory: &TaskDir, stream: Stream, start: u64) -> io::Result<Option<Self>> {
        // In this order, because the logger removes the index last.
        let index = open_output(directory, &index_name(stream, start))?;
        let data = open_output(directory, &segment_name(stream, start))?;
        data.map(|data| Self::new(start, data, index)).transpose()
    }

    /// Opens the file of a stream in the sandbox.
    fn unindexed(sandbox: &TaskDir, stream: Stream) -> io::Result<Option<Self>> {
        let data = open_output(sandbox, stream.name())?;
        data.map(|data| Self::new(0, data, None)).transpose()
    }

    fn new(start: u64, data: File, index: Option<File>) -> io::Result<Self> {
        let size_before = data.metadata()?.len();
        let records = match &index {
            Some(index) => index.metadata()?.len() / IndexRecord::BYTES,
            None => 0,
        };
        let size_after = data.metadata()?.len();
        Ok(Self { start, data: Rc::new(data), index, records, size_before, size_after, recent: 0 })
    }

    fn record(&self, number: u64) -> io::Result<IndexRecord> {
        let Some(index) = self.index.as_ref().filter(|_| number > 0) else {
            return Ok(IndexRecord { offset: self.start, ..IndexRecord::default() });
        };
        let mut bytes = [0; IndexRecord::BYTES as usize];
        index.read_exact_at(&mut bytes, (number - 1) * IndexRecord::BYTES)?;
        Ok(IndexRecord::decode(&bytes))
    }

    /// Returns the offset after the last stored byte of a record.
    fn end_of(&self, number: u64) -> io::Result<u64> {
        let record = self.record(number)?;
        let end_position = if number < self.records {
            self.record(number + 1)?.position.min(self.size_after)
        } else {
            self.size_before
        };
        Ok(record.offset.saturating_add(end_position.saturating_sub(record.position)))
    }

    /// Returns the number of the last record that starts at an offset or before.
    fn record_at(&mut self, offset: u64) -> io::Result<u64> {
        // Mostly the records are read one after another.
        for number in self.recent..=self.records.min(self.recent + 1) {
            let is_last = number == self.records || self.record(number + 1)?.offset > offset;
            if is_last && self.record(number)?.offset <= offset {
                self.recent = number;
                return Ok(number);
            }
        }
        self.recent = self.last_record_where(|record| record.offset <= offset)?;
        Ok(self.recent)
    }

    /// Returns the number of the last record of the prefix for which a condition holds, or 0.
    fn last_record_where(&self, condition: impl Fn(&IndexRecord) -> bool) -> io::Result<u64> {
        let mut low = 0;
        let mut high = self.records;
        while low < high {
            let middle = high - (high - low) / 2;
            if condition(&self.record(middle)?) {
                low = middle;
            } else {
                high = middle - 1;
            }
        }
        Ok(low)
    }
}
