//! Writes the files that a client has named as a [tar archive](protocol::archive), one part at a time.
//!
//! Each file is opened as for a download, so the same paths and rights are rejected.

use std::collections::VecDeque;
use std::fs::{File, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use libactor::http::{HttpBody, HttpResponse, StatusCode};
use libactor::limits::HTTP_WRITE_TIMEOUT;
use linux::task_dir::Resolver;
use protocol::archive::{
    ArchiveProgress, BLOCK_BYTES, FilePosition, NOTE_PREFIX, PART_FILES, SMALL_FILE_BYTES, SandboxNote,
    padding,
};
use serde::Serialize;
use tar::{Builder, EntryType, Header};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use super::content::{Opened, open, read_at, read_failure};
use super::limits::ARCHIVE_PART_BYTES;
use super::{Files, FilesError};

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

/// Produces an archive without its end marker.
pub trait ArchiveParts: Send + Sized + 'static {
    /// The reason why the archive cannot continue.
    type Error: std::fmt::Display + Send;

    /// Returns the next part, and the source of the rest if there is any.
    fn next_part(self) -> impl Future<Output = Result<(Bytes, Option<Self>), Self::Error>> + Send;
}

/// Sends an archive as fast as the client reads it. A failure after the first part aborts the response.
///
/// # Errors
/// The first part cannot be produced.
pub async fn archive_response<P: ArchiveParts>(parts: P) -> Result<HttpResponse, P::Error> {
    let (first, rest) = parts.next_part().await?;
    let (client, chunks) = mpsc::channel(1);
    libactor::task::spawn(async move {
        if let Err(error) = send_parts(first, rest, &client).await {
            tracing::debug!(%error, "archive aborted");
            // An error means that the client has disconnected.
            let _ = client.send(Err(error)).await;
        }
    });
    Ok(HttpResponse::of(StatusCode::OK, "application/x-tar", HttpBody::Interactive(chunks))
        .with_header("x-content-type-options", "nosniff"))
}

async fn send_parts<P: ArchiveParts>(
    first: Bytes,
    mut rest: Option<P>,
    client: &mpsc::Sender<io::Result<Bytes>>,
) -> io::Result<()> {
    let send = |part: Bytes| client.send_timeout(Ok(part), HTTP_WRITE_TIMEOUT);
    let stalled = |_| io::Error::other("the client has stopped reading");
    send(first).await.map_err(stalled)?;
    while let Some(parts) = rest {
        let next = parts.next_part().await.map_err(|error| io::Error::other(error.to_string()))?;
        send(next.0).await.map_err(stalled)?;
        rest = next.1;
    }
    send(Bytes::from_static(&END_MARKER)).await.map_err(stalled)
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

    async fn next_part(self) -> Result<(Bytes, Option<Self>), FilesError> {
        let (part, archive) = self.read_part().await?;
        Ok((part, (!archive.paths.is_empty()).then_some(archive)))
    }
}

impl SandboxArchive {
    /// Sends the whole archive.
    ///
    /// # Errors
    /// There are too many downloads, or the first part cannot be read.
    pub async fn response(mut self) -> Result<HttpResponse, FilesError> {
        self.place = Some(self.files.reserve_download()?);
        archive_response(self).await
    }

    /// Returns only the next part, with the point at which another archive can continue.
    ///
    /// # Errors
    /// The file of the position cannot be continued, or the file system does not respond.
    pub async fn single_part(self) -> Result<(Bytes, ArchiveProgress), FilesError> {
        self.read_part().await.map(|(part, archive)| (part, archive.progress))
    }

    async fn read_part(mut self) -> Result<(Bytes, Self), FilesError> {
        let files = self.files.clone();
        files.run_blocking(move || Ok((self.write_part()?, self))).await
    }

    fn write_part(&mut self) -> Result<Bytes, FilesError> {
        let mut part = Builder::new(Vec::new());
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
        Ok(std::mem::take(part.get_mut()).into())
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
            let version = version(&metadata);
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
        let metadata = file.metadata().map_err(failed)?;
        let changed = || FilesError::Changed("It was replaced or truncated during the transfer.".to_owned());
        if version(&metadata) != position.version || metadata.len() < position.size {
            return Err(changed());
        }
        let length = (position.size - position.offset).min((ARCHIVE_PART_BYTES - part.len()) as u64);
        let content = read_at(&file, position.offset, length as usize).map_err(failed)?;
        if content.is_empty() {
            return Err(changed());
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

/// Returns the identity of a file. File systems reuse inodes at once, so it includes the time of the creation.
fn version(metadata: &Metadata) -> String {
    let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    format!("{}-{}", metadata.ino(), created.unwrap_or_default().as_nanos())
}
