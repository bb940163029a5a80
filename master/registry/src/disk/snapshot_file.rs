//! Snapshots, each in a file of its own.
//!
//! ```text
//! snapshots/INDEX-TERM.snap = head, state
//! head = "mesetasn", version u32, crc32 of all that follows u32, bytes of the state u64, bytes of the position u32, position
//! ```
//! A file gets its final name when it is durable, and it is used only if the journal names it.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::cursor::{Cursor, Put};
use super::limits::PIECE_BYTES;
use super::record::{put_position, read_position};
use crate::codec;
use crate::replication::{Snapshot, SnapshotPosition};
use journal::Fault;
use journal::sync_directory;

const MAGIC: &[u8; 8] = b"mesetasn";
const VERSION: u32 = 1;
/// Size of the part of the header that the checksum does not cover, in bytes.
const CHECKSUM_END: usize = 16;
const FIXED: usize = CHECKSUM_END + 12;

/// An open snapshot file. It stays readable after a newer snapshot has replaced it.
#[derive(Debug)]
pub(super) struct SnapshotFile {
    file: File,
    path: PathBuf,
    pub(super) position: SnapshotPosition,
    /// Offset of the state within the file, in bytes.
    offset: u64,
    /// Size of the state, in bytes.
    pub(super) bytes: u64,
}

impl SnapshotFile {
    /// Writes a snapshot into a new file, which is durable when this returns.
    pub(super) fn write(directory: &Path, snapshot: &Snapshot) -> io::Result<Self> {
        let position = snapshot.position.clone();
        let state = codec::encode_state(&snapshot.state);
        let head = head(&position, &state);
        let path = path(directory, &position);
        let temporary = path.with_extension("tmp");
        let written = write_durably(&temporary, &[&head, &state])
            .and_then(|file| fs::rename(&temporary, &path).map(|()| file))
            .and_then(|file| sync_directory(directory).map(|()| file));
        match written {
            Ok(file) => {
                Ok(Self { file, path, position, offset: head.len() as u64, bytes: state.len() as u64 })
            }
            Err(error) => {
                // If the removal fails, the next start removes the file.
                let _ = fs::remove_file(&temporary);
                Err(error)
            }
        }
    }

    /// Opens and reads the snapshot that the journal names.
    pub(super) fn read(directory: &Path, position: &SnapshotPosition) -> Result<(Self, Snapshot), Fault> {
        let path = path(directory, position);
        let name = format!("the snapshot {}", path.display());
        let file =
            File::open(&path).map_err(|error| Fault::Damaged(format!("{name} can't be read: {error}")))?;
        let mut bytes = Vec::new();
        (&file)
            .read_to_end(&mut bytes)
            .map_err(|error| Fault::Damaged(format!("{name} can't be read: {error}")))?;
        let (found, state) = parse(&bytes).map_err(|fault| fault.map(|what| format!("{name}: {what}")))?;
        if found != *position {
            return Err(Fault::Damaged(format!(
                "{name} does not have the position that the journal records"
            )));
        }
        let offset = (bytes.len() - state.len()) as u64;
        let state_bytes = state.len() as u64;
        let state = codec::decode_state(state).map_err(|error| {
            let what = format!("{name}: {error}");
            match error {
                codec::Unreadable::Newer { .. } => Fault::Newer(what),
                codec::Unreadable::Corrupt(_) => Fault::Damaged(what),
            }
        })?;
        let snapshot = Snapshot { position: found.clone(), state: state.into() };
        Ok((Self { file, path, position: found, offset, bytes: state_bytes }, snapshot))
    }

    /// Checks the file's checksum.
    pub(super) fn verify(&self) -> io::Result<()> {
        let mut hasher = crc32fast::Hasher::new();
        let mut head = [0; CHECKSUM_END];
        self.file.read_exact_at(&mut head, 0)?;
        let length = self.file.metadata()?.len();
        let mut buffer = vec![0; 1 << 20];
        for offset in (CHECKSUM_END as u64..length).step_by(buffer.len()) {
            buffer.truncate(usize::try_from(length - offset).unwrap_or(usize::MAX));
            self.file.read_exact_at(&mut buffer, offset)?;
            hasher.update(&buffer);
        }
        if head[12..] == hasher.finalize().to_le_bytes() {
            Ok(())
        } else {
            Err(io::Error::new(io::ErrorKind::InvalidData, "its checksum is wrong"))
        }
    }

    /// Reads a piece of the state; `None` if `offset` is at or past its end.
    pub(super) fn piece(&self, offset: u64) -> io::Result<Option<Bytes>> {
        let Some(rest) = self.bytes.checked_sub(offset) else { return Ok(None) };
        let mut bytes = vec![0; usize::try_from(rest.min(PIECE_BYTES)).expect("a piece must fit")];
        self.file.read_exact_at(&mut bytes, self.offset + offset)?;
        Ok(Some(bytes.into()))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

/// Removes the snapshots that are older than `kept`.
pub(super) fn remove_older(directory: &Path, retained: &SnapshotPosition) -> io::Result<()> {
    let keeps = path(directory, retained);
    for (index, path) in list(directory)? {
        if index <= retained.index && path != keeps {
            fs::remove_file(&path)?;
        }
    }
    Ok(())
}

/// Removes all snapshots except `kept`, and temporary files. Must not run while a snapshot is being written.
pub(super) fn remove_others(directory: &Path, retained: Option<&SnapshotPosition>) -> io::Result<()> {
    let keeps = retained.map(|retained| path(directory, retained));
    for entry in fs::read_dir(directory)? {
        let found = entry?.path();
        let ours = found.extension().is_some_and(|extension| extension == "snap" || extension == "tmp");
        if ours && Some(&found) != keeps.as_ref() {
            fs::remove_file(&found)?;
        }
    }
    Ok(())
}

/// Returns the snapshots of a directory with the indices in their names.
pub(super) fn list(directory: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if let Some(index) = name.strip_suffix(".snap").and_then(|name| name.split_once('-')?.0.parse().ok())
        {
            found.push((index, entry.path()));
        }
    }
    Ok(found)
}

fn path(directory: &Path, position: &SnapshotPosition) -> PathBuf {
    directory.join(format!("{}-{}.snap", position.index, position.term))
}

pub(super) fn head(position: &SnapshotPosition, state: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    put_position(&mut encoded, position);
    let mut head = Vec::with_capacity(FIXED + encoded.len());
    head.extend_from_slice(MAGIC);
    head.u32(VERSION);
    head.u32(0);
    head.u64(state.len() as u64);
    head.u32(u32::try_from(encoded.len()).expect("the number of members must fit"));
    head.extend_from_slice(&encoded);
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&head[CHECKSUM_END..]);
    hasher.update(state);
    head[CHECKSUM_END - 4..CHECKSUM_END].copy_from_slice(&hasher.finalize().to_le_bytes());
    head
}

/// Returns the position and the encoded state.
pub(super) fn parse(bytes: &[u8]) -> Result<(SnapshotPosition, &[u8]), Fault> {
    let mut from = Cursor(bytes);
    if from.take(MAGIC.len())? != MAGIC {
        return Err(Fault::Damaged("it is not a snapshot".to_owned()));
    }
    let version = from.u32()?;
    let expected = from.u32()?;
    // The checksum is checked first: a damaged version number must not be taken for a newer version.
    let sum = crc32fast::hash(from.0);
    if sum != expected {
        return Err(Fault::Damaged("its checksum is wrong".to_owned()));
    }
    if version > VERSION {
        return Err(Fault::Newer(format!(
            "it has version {version}, and this program reads versions up to {VERSION}"
        )));
    }
    let length = from.u64()?;
    let position = from.u32()? as usize;
    let mut encoded = Cursor(from.take(position)?);
    let position = read_position(&mut encoded)?;
    encoded.end()?;
    if from.0.len() as u64 != length {
        return Err(Fault::Damaged("its length is wrong".to_owned()));
    }
    Ok((position, from.0))
}

fn write_durably(path: &Path, parts: &[&[u8]]) -> io::Result<File> {
    let mut file = File::options().read(true).write(true).create(true).truncate(true).open(path)?;
    for part in parts {
        file.write_all(part)?;
    }
    file.sync_all()?;
    Ok(file)
}
