//! The files in [`DIRECTORY`] of a sandbox. The logger writes them, and holds a lock on the directory while it runs.
//!
//! | name | content |
//! |---|---|
//! | `stdout.OFFSET` | a *segment*: a hard link to `stdout`, `stdout.1` and so on, whose first byte has this offset |
//! | `stdout.OFFSET.index` | the [`IndexRecord`]s of the segment |
//! | `end.OFFSET.OFFSET` | nothing; the name has the final lengths of both streams |
//! | `acknowledged` | an [`Acknowledgement`] from the agent, if the container is attached |
//!
//! A name never changes, so a rotation cannot confuse a reader. Names also need no free block, so the end and the number
//! of lost bytes are recorded even on a full disk.
//!
//! The task can change all of these files. That may garble its own output, but must not affect anything else.

use bytes::{Buf, BufMut};
use libactor::codec::{CustomCodec, FormatList};
use protocol::UnixTime;
use protocol::output::{Cursor, Stream};
use serde::Deserialize;

/// Access mode of new files, less the umask.
pub const FILE_MODE: u32 = 0o666;

/// Name of the directory in the sandbox. Lists of files omit it.
pub const DIRECTORY: &str = ".meseta-output";
/// Name of the file with the [`Acknowledgement`].
pub const ACKNOWLEDGED: &str = "acknowledged";

/// A file in [`DIRECTORY`] whose name has a meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum OutputFile {
    Segment { stream: Stream, start: u64 },
    End { stdout: u64, stderr: u64 },
}

impl OutputFile {
    pub fn name(self) -> String {
        match self {
            Self::Segment { stream, start } => format!("{}.{start}", stream.name()),
            Self::End { stdout, stderr } => format!("end.{stdout}.{stderr}"),
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        let (kind, numbers) = name.split_once('.')?;
        if let Some(stream) = Stream::named(kind) {
            return Some(Self::Segment { stream, start: numbers.parse().ok()? });
        }
        let (stdout, stderr) = numbers.split_once('.').filter(|_| kind == "end")?;
        Some(Self::End { stdout: stdout.parse().ok()?, stderr: stderr.parse().ok()? })
    }
}

pub fn segment_name(stream: Stream, start: u64) -> String {
    OutputFile::Segment { stream, start }.name()
}

pub fn index_name(stream: Stream, start: u64) -> String {
    format!("{}.index", segment_name(stream, start))
}

/// Describes the bytes of a segment from its position up to that of the next record, or else to the end of the file. It is
/// written before these bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct IndexRecord {
    /// Offset of the first byte in its stream. It jumps over bytes that could not be stored.
    pub offset: u64,
    /// Position of the first byte in the file.
    pub position: u64,
    /// Number of the record among those of both streams, starting with 1.
    pub sequence: u64,
    /// Time of the arrival. Absent for bytes that the file had before the first record.
    pub time: Option<UnixTime>,
}

impl IndexRecord {
    /// Size in the index, in bytes.
    pub const BYTES: u64 = 32;

    pub fn encode(&self) -> Vec<u8> {
        let time = self.time.map_or(0, |time| time.0);
        [self.offset, self.position, self.sequence, time].into_iter().flat_map(u64::to_le_bytes).collect()
    }

    pub fn decode(bytes: &[u8; Self::BYTES as usize]) -> Self {
        let mut bytes = &bytes[..];
        Self {
            offset: bytes.get_u64_le(),
            position: bytes.get_u64_le(),
            sequence: bytes.get_u64_le(),
            time: Some(UnixTime(bytes.get_u64_le())),
        }
    }
}

/// The progress of the reader for which an attached container waits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Acknowledgement {
    /// For each stream, the offset before which the reader needs nothing any more.
    pub offsets: [u64; 2],
    /// Differs for each request, which shows that a reader without progress still exists.
    pub(crate) nonce: u64,
}

impl Acknowledgement {
    /// Size of the file, in bytes.
    pub const BYTES: usize = 24;

    pub fn new(cursor: Cursor, nonce: u64) -> Self {
        Self { offsets: Stream::ALL.map(|stream| cursor.offset(stream).unwrap_or(u64::MAX)), nonce }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_u64_le(self.offsets[0]);
        bytes.put_u64_le(self.offsets[1]);
        bytes.put_u64_le(self.nonce);
        bytes
    }

    pub fn decode(bytes: &[u8; Self::BYTES]) -> Self {
        let mut bytes = &bytes[..];
        Self { offsets: [bytes.get_u64_le(), bytes.get_u64_le()], nonce: bytes.get_u64_le() }
    }
}

/// Lists the formats of these files, through which an agent works with the logger of another release.
pub fn formats(list: &mut impl FormatList) {
    list.constant("output: names", &format!("{DIRECTORY} {ACKNOWLEDGED} {}", index_name(Stream::ALL[0], 7)));
    let names = CustomCodec::<OutputFile> {
        encode: |file| Some(file.name().into_bytes()),
        decode: |bytes| OutputFile::parse(str::from_utf8(bytes).ok()?),
    };
    list.custom("output: name of a file", names);
    let records = CustomCodec::<IndexRecord> {
        encode: |record| Some(record.encode()),
        decode: |bytes| bytes.try_into().ok().map(IndexRecord::decode),
    };
    list.custom("output: record of an index", records);
    let acknowledgements = CustomCodec::<Acknowledgement> {
        encode: |acknowledgement| Some(acknowledgement.encode()),
        decode: |bytes| bytes.try_into().ok().map(Acknowledgement::decode),
    };
    list.custom("output: acknowledgement", acknowledgements);
}
