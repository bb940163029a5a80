//! Requests for the output of a task, and their responses. Not in Mesos.
//!
//! An *offset* counts all bytes that a task has written to one of its two streams, including those that its agent has
//! removed since. A reader sends its [`Cursor`], and receives the following [`OutputPart`] with the next cursor.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::UnixTime;

/// Variable of a task's command. With the value [`ATTACHED`], the task waits for a slow reader instead of losing output.
pub const MODE_VARIABLE: &str = "MESETA_OUTPUT";
/// Value of [`MODE_VARIABLE`] for a task that waits for its reader.
pub const ATTACHED: &str = "attached";
/// Time for which a task with [kept output](crate::task::KeptOutput) waits while its output does not fit on the disk.
pub const FULL_DISK_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum amount of output in one [`OutputPart`], in bytes.
pub const MAX_PART_BYTES: u64 = 512 << 10;
/// Maximum number of pieces in one [`OutputPart`]. With its output, a part then stays below 1 MiB.
pub const MAX_PIECES: usize = 4096;
/// Maximum amount of output that is searched for the last lines of a stream, in bytes.
const MAX_TAIL_BYTES: u64 = 256 << 20;
/// Amount of output that is searched at a time, in bytes. Source: Mesos, whose agents return no more at once.
const TAIL_STEP_BYTES: u64 = 64 << 10;

/// One of the two output streams of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stream {
    /// The standard output of the task.
    Stdout,
    /// The standard error of the task.
    Stderr,
}

impl Stream {
    /// Lists both streams. The position of each is its [`number`](Self::number).
    pub const ALL: [Self; 2] = [Self::Stdout, Self::Stderr];

    /// Returns the name of the stream, which is also that of its file in the sandbox.
    pub fn name(self) -> &'static str {
        match self {
            Self::Stdout => "stdout",
            Self::Stderr => "stderr",
        }
    }

    /// Returns the stream with a name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|stream| stream.name() == name)
    }

    /// Returns the position of the stream in [`Stream::ALL`].
    pub fn number(self) -> usize {
        self as usize
    }
}

/// The offsets at which a reader continues. A stream without an offset is not read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// Offset in the standard output, in bytes.
    pub stdout: Option<u64>,
    /// Offset in the standard error, in bytes.
    pub stderr: Option<u64>,
}

impl Cursor {
    /// Returns the cursor at the start of these streams.
    pub fn start_of(streams: &[Stream]) -> Self {
        let mut cursor = Self::default();
        for stream in streams {
            cursor.set(*stream, Some(0));
        }
        cursor
    }

    /// Returns the offset in a stream, or `None` if the stream is not read.
    pub fn offset(self, stream: Stream) -> Option<u64> {
        match stream {
            Stream::Stdout => self.stdout,
            Stream::Stderr => self.stderr,
        }
    }

    /// Changes the offset in a stream.
    pub fn set(&mut self, stream: Stream, offset: Option<u64>) {
        match stream {
            Stream::Stdout => self.stdout = offset,
            Stream::Stderr => self.stderr = offset,
        }
    }
}

/// A request for the next part of a task's output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputRequest {
    /// The first bytes that the reader has not received yet.
    pub cursor: Cursor,
    /// Skips everything before this number of last lines of each stream.
    pub tail: Option<u64>,
    /// Skips the output that has arrived before this time, by the clock of the agent.
    pub since: Option<UnixTime>,
    /// Maximum amount of output, in bytes. Absent: [`MAX_PART_BYTES`].
    pub length: Option<u64>,
    /// Whether this is the reader for which an attached task waits. The task may then discard everything before the cursor.
    pub attached: bool,
}

/// A parameter of an [`OutputRequest`] has an invalid value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Invalid value of the parameter '{0}'")]
pub struct InvalidParameter(&'static str);

impl OutputRequest {
    /// Parses the parameters of a URL. Without the offset of any stream, both streams are read from their start.
    ///
    /// # Errors
    /// A value is invalid.
    pub fn from_query(query: &BTreeMap<String, String>) -> Result<Self, InvalidParameter> {
        let mut cursor = Cursor { stdout: parameter(query, "stdout")?, stderr: parameter(query, "stderr")? };
        if cursor == Cursor::default() {
            cursor = Cursor::start_of(&Stream::ALL);
        }
        Ok(Self {
            cursor,
            tail: parameter(query, "tail")?,
            since: parameter(query, "since")?.map(UnixTime),
            length: parameter(query, "length")?,
            attached: parameter(query, "attached")?.unwrap_or(false),
        })
    }

    /// Returns the parameters that [`from_query`](Self::from_query) parses.
    pub fn to_query(&self) -> BTreeMap<&'static str, String> {
        let numbers = [
            ("stdout", self.cursor.stdout),
            ("stderr", self.cursor.stderr),
            ("tail", self.tail),
            ("since", self.since.map(|time| time.0)),
            ("length", self.length),
        ];
        let mut query = BTreeMap::new();
        for (name, number) in numbers {
            if let Some(number) = number {
                query.insert(name, number.to_string());
            }
        }
        if self.attached {
            query.insert("attached", "true".to_owned());
        }
        query
    }
}

fn parameter<T: FromStr>(
    query: &BTreeMap<String, String>,
    name: &'static str,
) -> Result<Option<T>, InvalidParameter> {
    query.get(name).map(|text| text.parse().map_err(|_| InvalidParameter(name))).transpose()
}

/// A range of bytes in one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    /// The stream that the task has written to.
    pub stream: Stream,
    /// Number of bytes.
    pub length: u64,
    /// Time at which the bytes have arrived. Absent if that was not recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<UnixTime>,
    /// Whether the agent does not have these bytes: it has removed them, or its disk was full.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub missing: bool,
}

/// Tells whether a task may write more output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OutputState {
    /// More output may arrive.
    Open,
    /// All output has arrived.
    Complete,
    /// The process that stores the output has ended too early, so that the last output may be missing.
    Interrupted,
    /// The task writes directly to files: its agent belongs to Apache Mesos.
    Unrecorded,
}

/// The response to an [`OutputRequest`]. In HTTP it is one line of JSON, followed by [`data`](Self::data).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputPart {
    /// The pieces of both streams, in the order of their arrival.
    pub pieces: Vec<Piece>,
    /// The cursor after the last piece.
    pub next: Cursor,
    /// Whether further output can be read at once.
    pub more: bool,
    /// Whether output may arrive after that.
    pub state: OutputState,
    /// The bytes of all pieces that are not missing.
    #[serde(skip)]
    pub data: Bytes,
}

/// The body of a response is not an [`OutputPart`].
#[derive(Debug, thiserror::Error)]
pub enum MalformedPart {
    /// The first line is not the description of a part.
    #[error("invalid description of the output: {0}")]
    Description(#[from] serde_json::Error),
    /// The response has more or fewer bytes than its pieces.
    #[error("the output does not have the announced length")]
    Length,
}

impl OutputPart {
    /// Returns the body of an HTTP response.
    pub fn encode(&self) -> Bytes {
        let mut body =
            serde_json::to_vec(self).expect("a part must have no map with other keys than strings");
        body.push(b'\n');
        body.extend_from_slice(&self.data);
        body.into()
    }

    /// Parses what [`encode`](Self::encode) returns.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn decode(body: &Bytes) -> Result<Self, MalformedPart> {
        let line_end = body.iter().position(|byte| *byte == b'\n').ok_or(MalformedPart::Length)?;
        let mut part: Self = serde_json::from_slice(&body[..line_end])?;
        part.data = body.slice(line_end + 1..);
        let mut present = part.pieces.iter().filter(|piece| !piece.missing);
        let announced = present.try_fold(0_u64, |sum, piece| sum.checked_add(piece.length));
        if announced != Some(part.data.len() as u64) {
            return Err(MalformedPart::Length);
        }
        Ok(part)
    }

    /// Returns each piece with its bytes. A missing piece has none.
    pub fn contents(&self) -> impl Iterator<Item = (Piece, &[u8])> {
        let mut rest = &self.data[..];
        self.pieces.iter().map(move |piece| {
            let length = if piece.missing { 0 } else { piece.length.min(rest.len() as u64) };
            let (bytes, following) = rest.split_at(length as usize);
            rest = following;
            (*piece, bytes)
        })
    }
}

/// Returns the offset of the last `lines` lines of a stream whose bytes from `first` to `end` exist. `read` takes an offset
/// and a length, and returns these bytes. If there are fewer lines, the result is 0, so that the reader is told about
/// the bytes before `first`.
///
/// # Errors
/// Returns the error of `read`.
pub fn start_of_last_lines<E>(
    lines: u64,
    first: u64,
    end: u64,
    mut read: impl FnMut(u64, u64) -> Result<Vec<u8>, E>,
) -> Result<u64, E> {
    if lines == 0 {
        return Ok(end);
    }
    // The last byte ends a line, whatever it is.
    let mut searched_from = end.saturating_sub(1);
    let mut found = 0;
    while searched_from > first && end - searched_from < MAX_TAIL_BYTES {
        let start = searched_from.saturating_sub(TAIL_STEP_BYTES).max(first);
        let bytes = read(start, searched_from - start)?;
        for (index, byte) in bytes.iter().enumerate().rev() {
            found += u64::from(*byte == b'\n');
            if found == lines {
                return Ok(start.saturating_add(index as u64 + 1));
            }
        }
        searched_from = start;
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_survives_its_query() {
        let request = OutputRequest {
            cursor: Cursor { stdout: None, stderr: Some(7) },
            tail: Some(3),
            since: Some(UnixTime(9)),
            length: Some(0),
            attached: true,
        };
        let mut query: BTreeMap<String, String> =
            request.to_query().into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        assert_eq!(OutputRequest::from_query(&query), Ok(request));
        query.insert("tail".into(), "-1".into());
        assert_eq!(OutputRequest::from_query(&query), Err(InvalidParameter("tail")));
    }

    #[test]
    fn part_with_another_length_than_announced_is_rejected() {
        let piece = |length, missing| Piece { stream: Stream::Stdout, length, time: None, missing };
        let part = OutputPart {
            pieces: vec![piece(2, false), piece(100, true), piece(1, false)],
            next: Cursor::default(),
            more: false,
            state: OutputState::Open,
            data: Bytes::from_static(b"a\nb"),
        };
        let body = part.encode();
        assert_eq!(OutputPart::decode(&body).unwrap(), part);
        assert_eq!(Vec::from_iter(part.contents().map(|(_, bytes)| bytes)), [&b"a\n"[..], b"", b"b"]);
        assert!(matches!(OutputPart::decode(&body.slice(..body.len() - 1)), Err(MalformedPart::Length)));
    }

    #[test]
    fn last_lines_are_found() {
        let long = format!("a\n{}\nb\n", "x".repeat(200_000));
        for (text, lines, expected) in [
            ("", 1, 0),
            ("a\nb\n", 0, 4),
            ("a\nb\n", 1, 2),
            ("a\nb", 1, 2),
            ("a\nb\n", 2, 0),
            ("\n\n\n", 2, 1),
            (&long, 2, 2),
        ] {
            let read = |offset: u64, length: u64| {
                Ok::<_, ()>(text.as_bytes()[offset as usize..][..length as usize].to_vec())
            };
            assert_eq!(start_of_last_lines(lines, 0, text.len() as u64, read), Ok(expected), "{lines}");
        }
    }
}
