//! Reads files from the [archives](protocol::archive) of a sandbox, and continues a transfer that breaks.
//!
//! The agent may be hostile. Its entries are matched with the requested paths by their order, and their names are ignored.

use std::io::{self, Cursor, ErrorKind, Read};
use std::time::Duration;

use api::sandboxes::{ArchiveRequest, MAX_REQUEST_BYTES, MAX_REQUEST_PATHS, ResumePoint};
use api::{ApiError, ErrorCode};
use libactor::Clock;
use protocol::archive::{BLOCK_BYTES, NOTE_PREFIX, SMALL_FILE_BYTES, SandboxNote, padding};
use tar::{EntryType, Header, PaxExtensions};

use crate::batches::next_batch;
use crate::{ClientError, TaskSandbox};

/// Maximum size of a note or of a long name, in bytes: enough for the longest path as JSON.
const MAX_NOTE_BYTES: u64 = 64 << 10;
/// Room in a request for its other fields than the paths, in bytes.
const RESERVED_REQUEST_BYTES: usize = 2 * MAX_NOTE_BYTES as usize;
/// Number of breaks in a row after which the agent is no longer asked directly.
const DIRECT_BREAKS: u32 = 2;
/// Number of breaks in a row after which a transfer fails.
const MAX_BREAKS: u32 = 4;
/// Time that a transfer may spend waiting, besides the time for its files and its bytes.
const INITIAL_CREDIT: Duration = Duration::from_secs(150);
/// Time for an agent to open a file.
const CREDIT_PER_FILE: Duration = Duration::from_millis(100);
/// A transfer that is slower than this on average is given up, in bytes per second.
const MIN_RATE: u32 = 16 << 10;

/// The servers that may send an archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArchiveRoute {
    AgentFirst,
    MasterOnly,
}

type OpenArchive<'a> = dyn FnMut(&ArchiveRequest, ArchiveRoute) -> Result<Box<dyn Read>, ClientError> + 'a;

/// Returns the first paths that fit into one request, and at least one.
pub(crate) fn fitting_paths(paths: &[String]) -> &[String] {
    let size = |path: &String| serde_json::to_vec(path).expect("a string must have a JSON form").len() + 1;
    next_batch(paths, MAX_REQUEST_PATHS, MAX_REQUEST_BYTES - RESERVED_REQUEST_BYTES, size)
}

/// The requested files of a sandbox, in their order. As a reader, it returns the content of the current file, and fails
/// if that is incomplete.
pub struct FileStream<'a> {
    open: Box<OpenArchive<'a>>,
    sandbox: &'a TaskSandbox,
    paths: &'a [String],
    /// Number of the paths that have been started. The last of them is the current file.
    started: usize,
    archive: Option<Box<dyn Read>>,
    /// Number of the paths up to the end of that archive.
    archive_end: usize,
    /// The content of the current file, if that is small.
    small: Cursor<Vec<u8>>,
    /// The place within the current file, if that is large and incomplete.
    large: Option<ResumePoint>,
    credit: TimeCredit,
    failure: Option<ClientError>,
}

impl<'a> FileStream<'a> {
    pub(crate) fn new(
        sandbox: &'a TaskSandbox,
        paths: &'a [String],
        clock: Clock,
        open: Box<OpenArchive<'a>>,
    ) -> Self {
        Self {
            open,
            sandbox,
            paths,
            started: 0,
            archive: None,
            archive_end: 0,
            small: Cursor::default(),
            large: None,
            credit: TimeCredit { clock, remaining: INITIAL_CREDIT },
            failure: None,
        }
    }

    /// Moves on to the next path, and returns the size of its file in bytes.
    ///
    /// # Errors
    /// The file cannot be read. The further files may still arrive, unless the stream [has failed](Self::has_failed).
    ///
    /// # Panics
    /// After the last path.
    pub fn next_file(&mut self) -> Result<u64, ClientError> {
        // A new request is cheaper than the unread rest of a large file.
        if self.large.take().is_some() {
            self.archive = None;
        }
        self.small = Cursor::default();
        let paths = self.paths;
        let path = &paths[self.started];
        self.started += 1;
        self.credit.add(CREDIT_PER_FILE);
        match self.read_or_reopen(read_entry)? {
            ArchivedFile::Large(start) => Ok(self.large.insert(start).size),
            ArchivedFile::Small(content) => {
                self.end_entry(0);
                self.small = Cursor::new(content);
                Ok(self.small.get_ref().len() as u64)
            }
            ArchivedFile::Skipped(error) => {
                self.end_entry(0);
                Err(if error.code == ErrorCode::NotFound { self.sandbox.missing(path) } else { error.into() })
            }
        }
    }

    /// Reports whether no further file can arrive.
    pub fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// Takes one step in the archive. After a break, it repeats that step with an archive that starts there.
    fn read_or_reopen<T>(
        &mut self,
        mut step: impl FnMut(&mut dyn Read) -> io::Result<T>,
    ) -> Result<T, ClientError> {
        let mut breaks = 0;
        loop {
            if let Some(failure) = &self.failure {
                return Err(failure.clone());
            }
            let route =
                if breaks < DIRECT_BREAKS { ArchiveRoute::AgentFirst } else { ArchiveRoute::MasterOnly };
            let mut archive = self.archive.take().map_or_else(|| self.reopen(route), Ok)?;
            match step(&mut ChargedReader { archive: &mut archive, credit: &mut self.credit }) {
                Ok(value) => {
                    self.archive = Some(archive);
                    return Ok(value);
                }
                Err(error) => {
                    tracing::debug!(%error, "the transfer has broken off");
                    breaks += 1;
                    if breaks == MAX_BREAKS || self.credit.remaining.is_zero() {
                        let reason = format!("the transfer keeps breaking off: {error}");
                        self.failure = Some(ApiError::new(ErrorCode::BadGateway, reason).into());
                    }
                }
            }
        }
    }

    /// Requests the rest of the current file, and the files after it.
    fn reopen(&mut self, route: ArchiveRoute) -> Result<Box<dyn Read>, ClientError> {
        let current = self.started - 1;
        let paths = fitting_paths(&self.paths[current..]).to_vec();
        self.archive_end = current + paths.len();
        let request = ArchiveRequest { paths, resume: self.large.clone() };
        let opened = self.credit.charge(|| (self.open)(&request, route));
        let is_about_file =
            |error: &&ClientError| request.resume.is_some() && error.code() == ErrorCode::Conflict;
        self.failure = opened.as_ref().err().filter(|error| !is_about_file(error)).cloned();
        opened
    }

    /// Skips the zeros after a complete file. After the last file, that frees the connection for the next request.
    fn end_entry(&mut self, padding: usize) {
        let Some(mut archive) = self.archive.take() else { return };
        let has_more = self.started < self.archive_end;
        let limit = if has_more { padding } else { 4 * BLOCK_BYTES } as u64;
        let reader = ChargedReader { archive: &mut archive, credit: &mut self.credit };
        let skipped = io::copy(&mut reader.take(limit), &mut io::sink());
        self.archive = (has_more && skipped.is_ok_and(|count| count == limit)).then_some(archive);
    }
}

impl Read for FileStream<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(&ResumePoint { size, offset, .. }) = self.large.as_ref().filter(|_| !buffer.is_empty())
        else {
            return self.small.read(buffer);
        };
        let read = self.read_or_reopen(|archive| match archive.take(size - offset).read(buffer)? {
            0 => Err(ErrorKind::UnexpectedEof.into()),
            count => Ok(count),
        });
        let count = read.map_err(io::Error::other)?;
        let offset = offset + count as u64;
        self.large = self.large.take().filter(|_| offset < size).map(|point| ResumePoint { offset, ..point });
        if self.large.is_none() {
            self.end_entry(padding(size));
        }
        Ok(count)
    }
}

/// The time that a transfer may still spend waiting for servers. The time of the files' consumer does not count.
struct TimeCredit {
    clock: Clock,
    remaining: Duration,
}

impl TimeCredit {
    fn add(&mut self, time: Duration) {
        self.remaining = self.remaining.saturating_add(time);
    }

    fn charge<T>(&mut self, wait: impl FnOnce() -> T) -> T {
        let start = self.clock.now();
        let value = wait();
        self.remaining = self.remaining.saturating_sub(self.clock.now().since(start));
        value
    }
}

/// Fails if an archive arrives too slowly.
struct ChargedReader<'a> {
    archive: &'a mut dyn Read,
    credit: &'a mut TimeCredit,
}

impl Read for ChargedReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.credit.charge(|| self.archive.read(buffer))?;
        if self.credit.remaining.is_zero() {
            return Err(io::Error::new(ErrorKind::TimedOut, "it is too slow"));
        }
        self.credit.add(Duration::from_secs(count as u64) / MIN_RATE);
        Ok(count)
    }
}

/// The answer of an archive for one path.
enum ArchivedFile {
    Skipped(ApiError),
    Small(Vec<u8>),
    /// The content follows in the archive.
    Large(ResumePoint),
}

fn invalid(problem: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("the archive {problem}"))
}

fn read_entry(archive: &mut dyn Read) -> io::Result<ArchivedFile> {
    let mut version = None;
    // A note and a long name may precede the header of the file.
    for _ in 0..3 {
        let mut block = [0; BLOCK_BYTES];
        archive.read_exact(&mut block)?;
        let header = Header::from_byte_slice(&block);
        let size = header.entry_size().map_err(|_| invalid("lacks a requested file"))?;
        match header.entry_type() {
            EntryType::XGlobalHeader => match parse_note(&read_content(archive, size, MAX_NOTE_BYTES)?)? {
                SandboxNote::Skipped { status, message } => {
                    return Ok(ArchivedFile::Skipped(ApiError::new(ErrorCode::of_status(status), message)));
                }
                SandboxNote::Version(text) => version = Some(text),
            },
            EntryType::GNULongName => drop(read_content(archive, size, MAX_NOTE_BYTES)?),
            EntryType::Regular => {
                return match version.filter(|_| size > SMALL_FILE_BYTES) {
                    Some(version) => Ok(ArchivedFile::Large(ResumePoint { version, size, offset: 0 })),
                    None => read_content(archive, size, SMALL_FILE_BYTES).map(ArchivedFile::Small),
                };
            }
            _ => return Err(invalid("has an entry that is no regular file")),
        }
    }
    Err(invalid("has too many headers"))
}

/// Reads the content of an entry, and skips its padding.
fn read_content(archive: &mut dyn Read, size: u64, max_bytes: u64) -> io::Result<Vec<u8>> {
    if size > max_bytes {
        return Err(invalid("has an oversized entry"));
    }
    let mut content = vec![0; size as usize + padding(size)];
    archive.read_exact(&mut content)?;
    content.truncate(size as usize);
    Ok(content)
}

fn parse_note(records: &[u8]) -> io::Result<SandboxNote> {
    let comment = PaxExtensions::new(records).next().transpose()?;
    let json = comment.and_then(|comment| comment.value_bytes().strip_prefix(NOTE_PREFIX.as_bytes()));
    Ok(serde_json::from_slice(json.ok_or_else(|| invalid("has an unknown note"))?)?)
}

#[cfg(test)]
mod tests;
