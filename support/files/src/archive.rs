//! Writes the files that a client has named as a [tar archive](protocol::archive), one part at a time.
//!
//! Each file is opened as for a download, so the same paths and rights are rejected.

use std::collections::VecDeque;
use std::fs::{File, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use libactor::http::{HttpBody, HttpResponse, PartReporter, StatusCode};
use linux::task_dir::Resolver;
use protocol::archive::{
    ArchiveProgress, BLOCK_BYTES, FilePosition, NOTE_PREFIX, PART_FILES, SMALL_FILE_BYTES, SandboxNote,
    padding,
};
use protocol::upload::ChunkHash;
use serde::Serialize;
use tar::{Builder, EntryType, Header};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use super::content::{Opened, open, read_at, read_failure};
use super::limits::{ARCHIVE_PART_BYTES, VERSION_SAMPLE_BYTES};
use super::{Files, FilesError, report_denied};

const END_MARKER: [u8; 2 * BLOCK_BYTES] = [0; 2 * BLOCK_BYTES];

/// Appends a fact as a comment in a global pax header, which other programs skip silently.
///
/// # Errors
/// The archive cannot be written.
pub fn append_note(archive: &mut Builder<impl Write>, note: &impl Serialize) -> io::Result<()> {
    let text = format!(" comment={NOTE_PREFIX}{}\n", serde_json::to_string(note)?);
    // A pax record starts with its length, which includes the digits of that length.
    let digits = |number: usize| number.to_string().len();
    let record = format!("{}{text}", text.len() + digits(text.len() + digits(text.len())));
    let mut header = Header::new_ustar();
    header.set_entry_type(EntryType::XGlobalHeader);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(record.len() as u64);
    archive.append_data(&mut header, "pax_global_header", record.as_bytes())
}

/// A part of an archive.
#[derive(Debug)]
pub struct ArchivePart {
    /// Entries, or pieces of them.
    pub bytes: Bytes,
    /// The paths that it skips because the client may not read them.
    pub denied: Vec<String>,
}

/// Produces an archive without its end marker.
pub trait ArchiveParts: Send + Sized + 'static {
    /// The reason why the archive cannot continue.
    type Error: std::fmt::Display + Send;

    /// Returns the next part, and the source of the rest if there is any.
    fn next_part(self) -> impl Future<Output = Result<(ArchivePart, Option<Self>), Self::Error>> + Send;
}

/// Sends an archive as fast as the client reads it. A failure after the first part aborts the response, and so does a
/// client that stops reading.
///
/// # Errors
/// The first part cannot be produced.
pub async fn archive_response<P: ArchiveParts>(
    parts: P,
    reporter: PartReporter,
) -> Result<HttpResponse, P::Error> {
    let (first, rest) = parts.next_part().await?;
    let (client, chunks) = mpsc::channel(1);
    libactor::task::spawn(async move {
        if let Err(error) = send_parts(first, rest, &client, &reporter).await {
            tracing::debug!(%error, "archive aborted");
            // An error means that the client has disconnected.
            let _ = client.send(Err(error)).await;
        }
    });
    Ok(HttpResponse::of(StatusCode::OK, "application/x-tar", HttpBody::Abortable(chunks))
        .with_header("x-content-type-options", "nosniff"))
}

async fn send_parts<P: ArchiveParts>(
    first: ArchivePart,
    mut rest: Option<P>,
    client: &mpsc::Sender<io::Result<Bytes>>,
    reporter: &PartReporter,
) -> io::Result<()> {
    let send = |part: ArchivePart| {
        report_denied(reporter, part.denied);
        client.send(Ok(part.bytes))
    };
    let closed = |_| io::Error::other("the connection is closed");
    send(first).await.map_err(closed)?;
    while let Some(parts) = rest {
        let next = parts.next_part().await.map_err(|error| io::Error::other(error.to_string()))?;
        send(next.0).await.map_err(closed)?;
        rest = next.1;
    }
    client.send(Ok(Bytes::from_static(&END_MARKER))).await.map_err(closed)
}

/// An archive that is being written. It occupies a thread only while it reads a part.
#[derive(Debug)]
pub struct SandboxArchive {
    files: Files,
    /// The virtual path at which the paths start.
    directory: String,
    /// The paths that are not finished.
    paths: VecDeque<String>,
    progress: ArchiveProgress,
    /// The file of the position, once it has been opened.
    file: Option<File>,
    /// The place among the downloads. A single part needs none, so that slow clients cannot block the relay of a master.
    place: Option<OwnedSemaphorePermit>,
}

impl Files {
    /// Prepares an archive of files below a virtual path. With a position, it starts within the first file.
    ///
    /// # Errors
    /// The position is not within a file.
    pub fn archive(
        &self,
        directory: &str,
        paths: Vec<String>,
        position: Option<FilePosition>,
    ) -> Result<SandboxArchive, FilesError> {
        if position.as_ref().is_some_and(|position| paths.is_empty() || position.offset >= position.size) {
            return Err(FilesError::Invalid("The point to resume is not within a file.".to_owned()));
        }
        Ok(SandboxArchive {
            files: self.clone(),
            directory: directory.to_owned(),
            paths: paths.into(),
            progress: ArchiveProgress { finished: 0, position },
            file: None,
            place: None,
        })
    }
}

impl ArchiveParts for SandboxArchive {
    type Error = FilesError;

    async fn next_part(self) -> Result<(ArchivePart, Option<Self>), FilesError> {
        let (part, archive) = self.read_part().await?;
        Ok((part, (!archive.paths.is_empty()).then_some(archive)))
    }
}

impl SandboxArchive {
    /// Sends the whole archive.
    ///
    /// # Errors
    /// There are too many downloads, or the first part cannot be read.
    pub async fn response(mut self, reporter: PartReporter) -> Result<HttpResponse, FilesError> {
        self.place = Some(self.files.reserve_download()?);
        archive_response(self, reporter).await
    }

    /// Returns only the next part, with the point at which another archive can continue.
    ///
    /// # Errors
    /// The file of the position cannot be continued, or the file system does not respond.
    pub async fn single_part(self) -> Result<(ArchivePart, ArchiveProgress), FilesError> {
        self.read_part().await.map(|(part, archive)| (part, archive.progress))
    }

    async fn read_part(mut self) -> Result<(ArchivePart, Self), FilesError> {
        let files = self.files.clone();
        files.run_blocking(move || Ok((self.write_part()?, self))).await
    }

    fn write_part(&mut self) -> Result<ArchivePart, FilesError> {
        let mut part = Builder::new(Vec::new());
        let mut denied = Vec::new();
        let last = self.progress.finished + PART_FILES;
        while part.get_ref().len() < ARCHIVE_PART_BYTES
            && self.progress.finished < last
            && let Some(path) = self.paths.front().cloned()
        {
            if self.progress.position.is_none() {
                if let Err(error) = self.start_file(&path, &mut part) {
                    let note =
                        SandboxNote::Skipped { status: error.status().as_u16(), message: error.to_string() };
                    append_note(&mut part, &note).map_err(|error| FilesError::Failed(error.to_string()))?;
                    denied.extend(error.is_denial().then_some(path));
                }
            } else if let Err(error) = self.continue_file(&path, part.get_mut()) {
                // The client receives the earlier files first. The next part then fails at its start.
                if !part.get_ref().is_empty() {
                    break;
                }
                return Err(FilesError::Changed(format!("Cannot send the rest of '{path}'. {error}")));
            }
            if self.progress.position.is_none() {
                self.paths.pop_front();
                self.progress.finished += 1;
            }
        }
        Ok(ArchivePart { bytes: std::mem::take(part.get_mut()).into(), denied })
    }

    /// Writes a small file, or the header of a large one. Writes nothing if it fails.
    fn start_file(&mut self, path: &str, part: &mut Builder<Vec<u8>>) -> Result<(), FilesError> {
        let found = self.files.find_below(&self.directory, path)?;
        let failed = |error| read_failure(&found, &error);
        let Opened { file, size } = open(&found, Resolver::Kernel, "download")?;
        let metadata = file.metadata().map_err(failed)?;
        let mut header = Header::new_gnu();
        header.set_mode(metadata.mode() & 0o777);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(u64::try_from(metadata.mtime()).unwrap_or(0));
        let name = path.trim_start_matches('/');
        let mut entry = Builder::new(Vec::new());
        if size <= SMALL_FILE_BYTES {
            let content = read_at(&file, 0, size as usize).map_err(failed)?;
            header.set_size(content.len() as u64);
            entry.append_data(&mut header, name, &content[..]).map_err(failed)?;
        } else {
            let version =
                format!("{}@{}", identity(&file, &metadata, size).map_err(failed)?, modified(&metadata));
            append_note(&mut entry, &SandboxNote::Version(version.clone())).map_err(failed)?;
            header.set_size(size);
            entry.append_data(&mut header, name, io::empty()).map_err(failed)?;
            self.progress.position = Some(FilePosition { version, size, offset: 0 });
            self.file = Some(file);
        }
        part.get_mut().append(entry.get_mut());
        Ok(())
    }

    /// Writes the next bytes of a large file.
    fn continue_file(&mut self, path: &str, part: &mut Vec<u8>) -> Result<(), FilesError> {
        let failed = |error: io::Error| FilesError::Failed(format!("It cannot be read: {error}."));
        let Some(position) = &mut self.progress.position else { return Ok(()) };
        let file = match self.file.take() {
            Some(file) => file,
            None => open(&self.files.find_below(&self.directory, path)?, Resolver::Kernel, "download")?.file,
        };
        let length = (position.size - position.offset).min((ARCHIVE_PART_BYTES - part.len()) as u64);
        let content = read_at(&file, position.offset, length as usize).map_err(failed)?;
        // The check follows the read, so that it also covers the last bytes.
        if content.is_empty() || !is_unchanged(&file, position).map_err(failed)? {
            return Err(FilesError::Changed("It was changed during the transfer.".to_owned()));
        }
        part.extend_from_slice(&content);
        position.offset += content.len() as u64;
        if position.offset < position.size {
            self.file = Some(file);
        } else {
            part.resize(part.len() + padding(position.size), 0);
            self.progress.position = None;
        }
        Ok(())
    }
}

/// Reports whether a file still has the content of its header. The log of a running task may have grown since.
fn is_unchanged(file: &File, position: &FilePosition) -> io::Result<bool> {
    let metadata = file.metadata()?;
    let Some((announced, time)) = position.version.split_once('@') else { return Ok(false) };
    let may_be_same =
        metadata.len() > position.size || (metadata.len() == position.size && time == modified(&metadata));
    Ok(may_be_same && identity(file, &metadata, position.size)? == announced)
}

fn modified(metadata: &Metadata) -> String {
    format!("{}.{}", metadata.mtime(), metadata.mtime_nsec())
}

/// Returns the facts about the first `size` bytes of a file that stay the same while it grows.
///
/// File systems reuse inodes at once, so they include the time of the creation. Both survive if the file is written
/// anew, which the samples of its content reveal.
fn identity(file: &File, metadata: &Metadata, size: u64) -> io::Result<String> {
    let length = size.min(VERSION_SAMPLE_BYTES);
    let samples = [read_at(file, 0, length as usize)?, read_at(file, size - length, length as usize)?];
    let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let created = created.unwrap_or_default().as_nanos();
    Ok(format!("{}-{created}-{}", metadata.ino(), ChunkHash::of(&samples.concat())))
}
