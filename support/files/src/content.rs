//! Reads files, either in parts or as a stream.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use linux::task_dir::{FileKind, Resolver, TaskDir};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use super::limits::{CHUNK_BYTES, READ_BYTES};
use super::roots::ResolvedPath;
use super::{Files, FilesError};

/// Part of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadFile {
    /// Offset of the part, in bytes. It is the size of the file if only that was requested.
    pub offset: u64,
    /// Size of the whole file, in bytes.
    pub size: u64,
    /// The bytes that were read; empty at and after the end of the file.
    pub data: Bytes,
}

/// An open regular file.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) file: File,
    pub(super) size: u64,
}

/// Opens a regular file. `doing` describes the operation in the error for a directory.
pub(super) fn open(found: &ResolvedPath, resolver: Resolver, doing: &str) -> Result<Opened, FilesError> {
    let failed = |error| FilesError::system(&found.path, &error);
    let located = found.locate_root(resolver).and_then(|root| found.locate_in(&root)).map_err(failed)?;
    let status = located.status().map_err(failed)?;
    match status.kind {
        FileKind::RegularFile => Ok(Opened { file: located.read().map_err(failed)?, size: status.size }),
        FileKind::Directory => Err(FilesError::Invalid(format!("Cannot {doing} a directory."))),
        _ => {
            Err(FilesError::Rejected(format!("'{}' is neither a regular file nor a directory.", found.path)))
        }
    }
}

/// Opens a directory. Any other file counts as missing.
pub(super) fn locate_directory(found: &ResolvedPath) -> Result<TaskDir, FilesError> {
    let located =
        found.locate_root(Resolver::Kernel).and_then(|root| found.locate_in(&root)?.into_directory());
    located.map_err(|error| FilesError::system(&found.path, &error))
}

/// Reads a part of a file. Without an offset, returns only the size.
pub(super) fn read(
    found: &ResolvedPath,
    resolver: Resolver,
    offset: Option<u64>,
    length: Option<u64>,
) -> Result<ReadFile, FilesError> {
    let length = usize::try_from(length.unwrap_or(u64::MAX)).unwrap_or(READ_BYTES).min(READ_BYTES);
    let Opened { file, size } = open(found, resolver, "read")?;
    let offset = offset.unwrap_or(size);
    if offset >= size {
        return Ok(ReadFile { offset, size, data: Bytes::new() });
    }
    let data = read_at(&file, offset, length).map_err(|error| read_failure(found, &error))?;
    Ok(ReadFile { offset, size, data })
}

pub(super) fn read_failure(found: &ResolvedPath, error: &std::io::Error) -> FilesError {
    FilesError::Failed(format!("Failed to read file at '{}': {error}.", found.path))
}

/// Reads up to `length` bytes; fewer at the end of the file.
pub(super) fn read_at(file: &File, offset: u64, length: usize) -> std::io::Result<Bytes> {
    let mut data = vec![0; length];
    let mut have = 0;
    while have < length {
        match file.read_at(&mut data[have..], offset + have as u64) {
            Ok(0) => break,
            Ok(count) => have += count,
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    data.truncate(have);
    Ok(data.into())
}

/// A file that is about to be sent.
#[derive(Debug)]
pub struct Download {
    /// Name of the file without its directory. Invalid UTF-8 is replaced.
    pub name: String,
    /// Size in bytes when the file was opened. No more is sent, even if the file grows.
    pub size: u64,
    path: String,
    file: Arc<File>,
    files: Files,
    place: OwnedSemaphorePermit,
}

impl Download {
    pub(super) fn new(
        files: Files,
        place: OwnedSemaphorePermit,
        found: &ResolvedPath,
        opened: Opened,
    ) -> Self {
        let at = if found.rest.is_empty() { &*found.root } else { Path::new(&found.rest) };
        Self {
            name: at.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            size: opened.size,
            path: found.path.clone(),
            file: Arc::new(opened.file),
            files,
            place,
        }
    }

    /// Returns the file's contents in chunks, as fast as they are received. The stream ends early if the file
    /// has been truncated or cannot be read. A sender that has announced [`size`](Self::size) must then close
    /// its connection, as the HTTP server does.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn chunks(self) -> mpsc::Receiver<Bytes> {
        let (sender, chunks) = mpsc::channel(1);
        libactor::task::spawn(self.send(sender));
        chunks
    }

    /// Sends the chunks. Occupies a thread only while it reads a chunk, never while it waits for the client.
    async fn send(self, sender: mpsc::Sender<Bytes>) {
        let Self { size, path, file, files, place: _place, .. } = self;
        let mut offset = 0;
        while offset < size {
            // The client has disconnected.
            let Ok(room) = sender.reserve().await else { return };
            let length = usize::try_from(size - offset).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
            let file = file.clone();
            let piece = files.run_blocking(move || {
                read_at(&file, offset, length).map_err(|error| FilesError::Failed(error.to_string()))
            });
            match piece.await {
                Ok(piece) if piece.is_empty() => {
                    tracing::warn!(
                        "'{path}' was truncated while it was sent: {offset} of {size} bytes were sent"
                    );
                    return;
                }
                Ok(piece) => {
                    offset += piece.len() as u64;
                    room.send(piece);
                }
                Err(error) => {
                    tracing::warn!("cannot send '{path}' beyond {offset} of {size} bytes: {error}");
                    return;
                }
            }
        }
    }
}
