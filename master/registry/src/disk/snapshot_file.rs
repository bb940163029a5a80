//! Snapshots, each in a file of its own.
//!
//! ```text
//! snapshots/INDEX-TERM.snap = head, state
//! head = "mesetasn", version u32, crc32 of all that follows u32, bytes of the state u64, bytes of the position u32, position
//! ```
//! A file gets its final name when it is durable, and it is used only if the journal names it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use crc32fast::Hasher;

use super::cursor::{FieldReader, Put};
use super::limits::{PIECE_BYTES, UNSYNCED_SNAPSHOT_BYTES};
use super::record::{put_position, read_position};
use crate::codec::{self, StateDecoder, Unreadable};
use crate::replication::{Snapshot, SnapshotPosition};
use journal::Fault;
use journal::sync_directory;

const MAGIC: &[u8; 8] = b"mesetasn";
/// Version of the layout of the file.
const VERSION: u32 = 2;
/// Size of the part of the header that the checksum does not cover, in bytes.
pub(super) const CHECKSUM_END: usize = 16;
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
    checksums: PieceChecksums,
}

/// The checksum of each piece of a state, from the time when its file was written or recovered. They reveal later damage.
#[derive(Debug, Default)]
struct PieceChecksums {
    pieces: Vec<Hasher>,
    /// Free space in the last piece, in bytes.
    room: usize,
}

impl PieceChecksums {
    /// Adds the next bytes of the state.
    fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.room == 0 {
                self.pieces.push(Hasher::new());
                self.room = PIECE_BYTES as usize;
            }
            let (fitting, rest) = bytes.split_at(self.room.min(bytes.len()));
            self.pieces.last_mut().expect("a piece must be open").update(fitting);
            self.room -= fitting.len();
            bytes = rest;
        }
    }

    fn matches(&self, number: u64, piece: &[u8]) -> bool {
        self.pieces[number as usize].clone().finalize() == crc32fast::hash(piece)
    }
}

impl SnapshotFile {
    /// Writes a snapshot into a new file, which is durable when this returns.
    pub(super) fn write(directory: &Path, snapshot: &Snapshot) -> io::Result<Self> {
        let path = path(directory, &snapshot.position);
        let temporary = path.with_extension("tmp");
        let written = write_durably(&temporary, snapshot)
            .and_then(|file| fs::rename(&temporary, &path).map(|()| file))
            .and_then(|file| sync_directory(directory).map(|()| file));
        match written {
            Ok(file) => Ok(Self { path, ..file }),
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
        let unreadable = |error: io::Error| Fault::Damaged(format!("{name} can't be read: {error}"));
        let invalid = |fault: Fault| fault.map(|what| format!("{name}: {what}"));
        let file = File::open(&path).map_err(unreadable)?;
        let length = file.metadata().map_err(unreadable)?.len();
        let start = read_piece(&file, 0, length).map_err(unreadable)?;
        let checksum = checksum(&file).map_err(unreadable)?;
        let head = parse(&start, checksum).map_err(invalid)?;
        if length - head.offset != head.state_bytes {
            return Err(invalid(Fault::Damaged("its length is wrong".to_owned())));
        }
        if head.position != *position {
            return Err(Fault::Damaged(format!(
                "{name} does not have the position that the journal records"
            )));
        }
        let undecodable = |error: Unreadable| match error {
            Unreadable::Newer { .. } => invalid(Fault::Newer(error.to_string())),
            Unreadable::Corrupt(_) => invalid(Fault::Damaged(error.to_string())),
        };
        let mut decoder = StateDecoder::default();
        let mut checksums = PieceChecksums::default();
        for piece in pieces(&file, head.offset, length) {
            let piece = piece.map_err(unreadable)?;
            checksums.update(&piece);
            decoder.push(&piece).map_err(undecodable)?;
        }
        let state = decoder.finish().map_err(undecodable)?;
        let snapshot = Snapshot { position: head.position.clone(), state: state.into() };
        Ok((
            Self {
                file,
                path,
                position: head.position,
                offset: head.offset,
                bytes: head.state_bytes,
                checksums,
            },
            snapshot,
        ))
    }

    /// Reads the state from `offset` to the end of its piece; `None` if `offset` is at or past the end of the state.
    ///
    /// # Errors
    /// The piece is unreadable or damaged.
    pub(super) fn piece(&self, offset: u64) -> io::Result<Option<Bytes>> {
        if offset >= self.bytes {
            return Ok(None);
        }
        let number = offset / PIECE_BYTES;
        let piece = read_piece(&self.file, self.offset + number * PIECE_BYTES, self.offset + self.bytes)?;
        if !self.checksums.matches(number, &piece) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "its checksum is wrong"));
        }
        Ok(Some(Bytes::from(piece).slice((offset % PIECE_BYTES) as usize..)))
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

/// Returns the head for a state of this size and checksum. The size of the head depends only on the position.
pub(super) fn head(position: &SnapshotPosition, state_bytes: u64, state_checksum: &Hasher) -> Vec<u8> {
    let mut encoded = Vec::new();
    put_position(&mut encoded, position);
    let mut head = Vec::with_capacity(FIXED + encoded.len());
    head.extend_from_slice(MAGIC);
    head.u32(VERSION);
    head.u32(0);
    head.u64(state_bytes);
    head.u32(u32::try_from(encoded.len()).expect("the number of members must fit"));
    head.extend_from_slice(&encoded);
    let mut hasher = Hasher::new();
    hasher.update(&head[CHECKSUM_END..]);
    hasher.combine(state_checksum);
    head[CHECKSUM_END - 4..CHECKSUM_END].copy_from_slice(&hasher.finalize().to_le_bytes());
    head
}

/// The content of a file's head.
pub(super) struct SnapshotHead {
    pub(super) position: SnapshotPosition,
    /// Offset of the state within the file, in bytes.
    offset: u64,
    state_bytes: u64,
}

/// Decodes the head from the first bytes of a file that has this checksum.
pub(super) fn parse(bytes: &[u8], checksum: u32) -> Result<SnapshotHead, Fault> {
    let mut from = FieldReader(bytes);
    if from.take(MAGIC.len())? != MAGIC {
        return Err(Fault::Damaged("it is not a snapshot".to_owned()));
    }
    let version = from.u32()?;
    let expected = from.u32()?;
    // The checksum is checked first: a damaged version number must not be taken for a newer version.
    if checksum != expected {
        return Err(Fault::Damaged("its checksum is wrong".to_owned()));
    }
    if version > VERSION {
        return Err(Fault::Newer(format!(
            "it has version {version}, and this program reads versions up to {VERSION}"
        )));
    }
    let state_bytes = from.u64()?;
    let position = from.u32()? as usize;
    let mut encoded = FieldReader(from.take(position)?);
    let position = read_position(&mut encoded)?;
    encoded.end()?;
    Ok(SnapshotHead { position, offset: (bytes.len() - from.0.len()) as u64, state_bytes })
}

/// Computes the checksum that the head of a file must contain.
fn checksum(file: &File) -> io::Result<u32> {
    let mut hasher = Hasher::new();
    for piece in pieces(file, CHECKSUM_END as u64, file.metadata()?.len()) {
        hasher.update(&piece?);
    }
    Ok(hasher.finalize())
}

fn pieces(file: &File, start: u64, end: u64) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    (start..end).step_by(PIECE_BYTES as usize).map(move |offset| read_piece(file, offset, end))
}

/// Reads at most [`PIECE_BYTES`] between two offsets.
fn read_piece(file: &File, start: u64, end: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(PIECE_BYTES.min(end - start)).expect("a piece must fit")];
    file.read_exact_at(&mut bytes, start)?;
    Ok(bytes)
}

fn write_durably(path: &Path, snapshot: &Snapshot) -> io::Result<SnapshotFile> {
    let position = snapshot.position.clone();
    let mut file = File::options().read(true).write(true).create(true).truncate(true).open(path)?;
    let mut checksum = Hasher::new();
    let placeholder = head(&position, 0, &checksum);
    file.write_all(&placeholder)?;
    let mut checksums = PieceChecksums::default();
    let mut bytes = 0;
    let mut synced = 0;
    for part in codec::state_parts(&snapshot.state) {
        file.write_all(&part)?;
        checksum.update(&part);
        checksums.update(&part);
        bytes += part.len() as u64;
        if bytes - synced >= UNSYNCED_SNAPSHOT_BYTES {
            file.sync_data()?;
            synced = bytes;
        }
    }
    file.write_all_at(&head(&position, bytes, &checksum), 0)?;
    file.sync_all()?;
    Ok(SnapshotFile {
        file,
        path: path.to_owned(),
        position,
        offset: placeholder.len() as u64,
        bytes,
        checksums,
    })
}
