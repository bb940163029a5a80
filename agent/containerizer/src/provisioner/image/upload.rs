//! Reads the archive of an image from the masters' upload store.

use std::io::{self, Read};

use bytes::{Buf, Bytes};
use protocol::TeamName;
use protocol::upload::ChunkHash;
use tokio::runtime::Handle;

use crate::fetcher::{UploadReader, UploadSource, UploadStream};

/// An image that a team has uploaded.
#[derive(Clone)]
pub(crate) struct UploadedImage {
    source: UploadSource,
    team: TeamName,
    hash: ChunkHash,
    /// Drives the requests, because a pull has a thread without a runtime.
    runtime: Handle,
}

/// The unread part of an archive.
struct ChunkStream<'a> {
    runtime: &'a Handle,
    chunks: UploadStream<'a>,
    current: Bytes,
}

impl UploadedImage {
    /// Returns the upload that the name of an image stands for, if any. Must be called within a runtime.
    pub(crate) fn named(name: &str, team: &TeamName, source: &UploadSource) -> Option<Self> {
        let hash = ChunkHash::in_uri(name)?;
        Some(Self { source: source.clone(), team: team.clone(), hash, runtime: Handle::current() })
    }

    /// Returns the archive. Its reads block.
    pub(super) fn open(&self) -> io::Result<impl Read + Send> {
        let reader = UploadReader { source: &self.source, team: &self.team, key: None };
        let chunks = self.runtime.block_on(reader.open(self.hash)).map_err(io::Error::other)?;
        Ok(ChunkStream { runtime: &self.runtime, chunks, current: Bytes::new() })
    }
}

impl Read for ChunkStream<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let next = self.runtime.block_on(self.chunks.next()).map_err(io::Error::other)?;
            let Some(content) = next else { return Ok(0) };
            self.current = content;
        }
        (&mut self.current).reader().read(buffer)
    }
}
