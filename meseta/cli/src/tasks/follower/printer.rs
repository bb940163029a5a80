//! Writes the output of one task to the same streams of this process, in the order of its arrival.

use std::io::{self, IsTerminal as _, Write};

use api::job_file::format_time;
use protocol::UnixTime;
use protocol::output::Stream;
use ratatui::crossterm::style::{Color, Stylize as _};

use super::{CopyOptions, Reader};
use crate::output::{LogFilter, has_colors, single_line};

/// Longest incomplete line that is kept back, in bytes. Not in Mesos.
const MAX_LINE_BYTES: usize = 64 << 10;

pub(super) struct Printer {
    /// Text before each line.
    prefix: String,
    has_timestamps: bool,
    whole_lines: bool,
    streams: [PrintedStream; 2],
    /// Consecutive output of one stream, which is written at once.
    pending: Vec<u8>,
    pending_stream: Stream,
    write_error: Option<io::Error>,
}

#[derive(Default)]
struct PrintedStream {
    /// Absent if the reader gets the exact bytes.
    filter: Option<LogFilter>,
    /// Start of a line whose end has not arrived yet.
    line: Vec<u8>,
    /// Time at which that line has started.
    line_time: Option<UnixTime>,
    /// Whether this stream of the process cannot be written any more.
    is_closed: bool,
}

impl PrintedStream {
    /// A user who has launched a command expects it to control the terminal, but the reader of a log does not.
    fn new(stream: Stream, reader: Reader) -> Self {
        let is_terminal = match stream {
            Stream::Stdout => io::stdout().is_terminal(),
            Stream::Stderr => io::stderr().is_terminal(),
        };
        Self {
            filter: (is_terminal && reader == Reader::Observer).then(LogFilter::default),
            ..Self::default()
        }
    }
}

impl Printer {
    pub(super) fn new(task_id: &str, options: CopyOptions) -> Self {
        Self {
            prefix: if options.has_prefix { prefix(task_id) } else { String::new() },
            has_timestamps: options.has_timestamps,
            whole_lines: options.whole_lines || options.has_prefix || options.has_timestamps,
            streams: Stream::ALL.map(|stream| PrintedStream::new(stream, options.reader)),
            pending: Vec::new(),
            pending_stream: Stream::Stdout,
            write_error: None,
        }
    }

    pub(super) fn has_timestamps(&self) -> bool {
        self.has_timestamps
    }

    pub(super) fn is_closed(&self, stream: Stream) -> bool {
        self.streams[stream.number()].is_closed
    }

    /// Returns why a stream was closed, once.
    pub(super) fn take_write_error(&mut self) -> Option<io::Error> {
        self.write_error.take()
    }

    /// Adds bytes that have arrived at a time. They are written by [`write_pending`](Self::write_pending) at
    /// the latest.
    pub(super) fn print(&mut self, stream: Stream, time: Option<UnixTime>, bytes: &[u8]) {
        let filtered = self.streams[stream.number()].filter.as_mut().map(|filter| filter.pass(bytes));
        let bytes = filtered.as_ref().map_or(bytes, String::as_bytes);
        if !self.whole_lines {
            return self.pending_of(stream).extend_from_slice(bytes);
        }
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            let printed = &mut self.streams[stream.number()];
            if printed.line.is_empty() {
                printed.line_time = time;
            }
            printed.line.extend_from_slice(part);
            if part.ends_with(b"\n") || printed.line.len() >= MAX_LINE_BYTES {
                self.end_line(stream);
            }
        }
    }

    /// Writes everything of a stream, including an incomplete line.
    pub(super) fn flush(&mut self, stream: Stream) {
        self.end_line(stream);
        if let Some(reset) = self.streams[stream.number()].filter.as_mut().map(LogFilter::reset_style) {
            self.pending_of(stream).extend_from_slice(reset.as_bytes());
        }
        self.write_pending();
    }

    fn end_line(&mut self, stream: Stream) {
        let printed = &mut self.streams[stream.number()];
        let line = std::mem::take(&mut printed.line);
        if line.is_empty() {
            return;
        }
        let mut start = self.prefix.clone();
        if let Some(time) = printed.line_time.filter(|_| self.has_timestamps) {
            start.push_str(&format_time(time));
            start.push(' ');
        }
        let pending = self.pending_of(stream);
        pending.extend_from_slice(start.as_bytes());
        pending.extend_from_slice(&line);
        // The start of the next line must not follow in the same one.
        if !start.is_empty() && !line.ends_with(b"\n") {
            pending.push(b'\n');
        }
    }

    /// Returns the buffer for a stream, after writing what it has of the other one.
    fn pending_of(&mut self, stream: Stream) -> &mut Vec<u8> {
        if stream != self.pending_stream {
            self.write_pending();
            self.pending_stream = stream;
        }
        &mut self.pending
    }

    pub(super) fn write_pending(&mut self) {
        let bytes = std::mem::take(&mut self.pending);
        if bytes.is_empty() || self.is_closed(self.pending_stream) {
            return;
        }
        let write = |output: &mut dyn Write| output.write_all(&bytes).and_then(|()| output.flush());
        let written = match self.pending_stream {
            Stream::Stdout => write(&mut io::stdout().lock()),
            Stream::Stderr => write(&mut io::stderr().lock()),
        };
        if let Err(error) = written {
            self.streams[self.pending_stream.number()].is_closed = true;
            self.write_error = Some(error);
        }
    }
}

/// Returns the start of a task's lines. On a terminal, its color depends on the ID.
fn prefix(task_id: &str) -> String {
    let prefix = format!("{} | ", single_line(task_id));
    let color = Color::AnsiValue(2 + task_id.bytes().fold(0, u8::wrapping_add) % 5);
    if has_colors() { prefix.with(color).to_string() } else { prefix }
}
