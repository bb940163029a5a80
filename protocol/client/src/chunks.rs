//! Splits content into chunks, and sends those that the masters lack. The content itself determines where a chunk
//! ends, so an insertion changes only the chunks around it.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use api::uploads::UploadQuery;
use api::{ApiError, ErrorCode};
use fastcdc::v2020::FastCDC;
use libactor::Time;
use protocol::sealed_upload::{MARKER, MAX_CONTENT_BYTES, UploadKey, UploadSealer, UploadSecret};
use protocol::upload::{ChunkHash, MAX_CHUNK_BYTES, MAX_CHUNKS, write_index};

use crate::{Client, ClientError};

const MIN_CHUNK_BYTES: usize = 64 << 10;
const AVERAGE_CHUNK_BYTES: usize = 256 << 10;
/// Amount of content about which one request asks, in bytes.
const BATCH_BYTES: usize = 8 << 20;
/// Number of chunks that are sent at the same time, to hide the latency of a distant cluster.
const CONNECTIONS: usize = 4;
/// Interval at which a long upload renews its earlier chunks. It is well below the default of `--upload_grace`.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(120);

/// The masters and the team that receive the uploads of one job.
pub struct UploadTarget<'a> {
    client: &'a Client,
    owner: UploadQuery,
    /// The chunks that the job will need.
    stored: Vec<ChunkHash>,
    renew_at: Time,
    note: fn(&str),
}

impl<'a> UploadTarget<'a> {
    /// Prepares the uploads for one job. `note` prints the reason for a delay.
    pub fn new(client: &'a Client, owner: UploadQuery, note: fn(&str)) -> Self {
        Self { renew_at: client.clock().now() + RENEWAL_INTERVAL, client, owner, note, stored: Vec::new() }
    }

    /// Ensures that the masters have these chunks. Returns the number of bytes that it has sent.
    fn store(&mut self, chunks: &BTreeMap<ChunkHash, Cow<'_, [u8]>>) -> Result<u64, ClientError> {
        let client = self.client;
        let owner = &self.owner;
        let mut first = self.stored.len();
        if client.clock().now() >= self.renew_at {
            self.renew_at = client.clock().now() + RENEWAL_INTERVAL;
            first = 0;
        }
        self.stored.extend(chunks.keys());
        let missing =
            client.patiently(self.note, |client| client.missing_chunks(owner, &self.stored[first..]))?;
        let contents: Vec<&[u8]> =
            missing.iter().filter_map(|hash| chunks.get(hash)).map(|content| &**content).collect();
        thread::scope(|scope| {
            let mut senders = Vec::new();
            for share in contents.chunks(contents.len().div_ceil(CONNECTIONS).max(1)) {
                let send = move || share.iter().try_for_each(|content| client.store_chunk(owner, content));
                match thread::Builder::new().name("upload".into()).spawn_scoped(scope, send) {
                    Ok(sender) => senders.push(sender),
                    Err(_) => send()?,
                }
            }
            for sender in senders {
                sender.join().expect("a request must not panic")?;
            }
            Ok(contents.iter().map(|content| content.len() as u64).sum())
        })
    }
}

/// A complete upload.
pub struct SentUpload {
    /// The name of the upload.
    pub hash: ChunkHash,
    /// The key of a sealed upload, which its job must bring along.
    pub key: Option<UploadKey>,
    /// The size of the chunks that the masters lacked.
    pub sent_bytes: u64,
}

/// The writer of one upload.
pub struct ChunkSender<'a, 'b> {
    /// Absent if only the hash is needed.
    target: Option<&'a mut UploadTarget<'b>>,
    /// Absent for a plain upload.
    sealer: Option<UploadSealer>,
    buffer: Vec<u8>,
    index: Vec<ChunkHash>,
    read_bytes: u64,
    sent_bytes: u64,
    on_progress: &'a mut dyn FnMut(u64),
    /// The reason for a failed write, whose kind an `io::Error` would lose.
    failure: Option<ClientError>,
}

impl<'a, 'b> ChunkSender<'a, 'b> {
    /// Starts an upload. Without a target, it only computes the hash. `on_progress` gets the number of completed bytes.
    pub fn new(target: Option<&'a mut UploadTarget<'b>>, on_progress: &'a mut dyn FnMut(u64)) -> Self {
        Self {
            target,
            sealer: None,
            buffer: Vec::new(),
            index: Vec::new(),
            read_bytes: 0,
            sent_bytes: 0,
            on_progress,
            failure: None,
        }
    }

    /// Encrypts the upload, if there is a salt.
    #[must_use]
    pub fn sealed_with(self, salt: Option<UploadSecret>) -> Self {
        Self { sealer: salt.map(UploadSealer::new), ..self }
    }

    /// Reports whether a write has failed. [`Self::finish`] returns the reason.
    pub fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// Sends the remaining chunks and the index.
    ///
    /// # Errors
    /// The masters have not stored a chunk, or the content is too large.
    pub fn finish(mut self) -> Result<SentUpload, ClientError> {
        if let Some(failure) = self.failure {
            return Err(failure);
        }
        self.drain(0)?;
        let mut chunks = BTreeMap::new();
        let mut key = None;
        if let Some((of_upload, list)) = self.sealer.take().map(UploadSealer::finish) {
            key = Some(of_upload);
            for start in [Cow::Owned(list), Cow::Borrowed(MARKER)] {
                let hash = ChunkHash::of(&start);
                self.index.insert(0, hash);
                chunks.insert(hash, start);
            }
        }
        self.check_size()?;
        let index = write_index(&self.index);
        let hash = ChunkHash::of(&index);
        chunks.insert(hash, index.into());
        if let Some(target) = &mut self.target {
            target.store(&chunks)?;
        }
        Ok(SentUpload { hash, key, sent_bytes: self.sent_bytes })
    }

    fn check_size(&self) -> Result<(), ClientError> {
        if self.index.len() > MAX_CHUNKS {
            let problem = "they are too large for the masters; put large data on a web server or in S3, and give its URL";
            return Err(ApiError::new(ErrorCode::Conflict, problem).into());
        }
        Ok(())
    }

    /// Sends chunks until the buffer has at most this many bytes.
    fn drain(&mut self, remaining: usize) -> Result<(), ClientError> {
        let mut chunks = BTreeMap::new();
        let mut end = 0;
        let max_bytes = if self.sealer.is_some() { MAX_CONTENT_BYTES } else { MAX_CHUNK_BYTES };
        for chunk in FastCDC::new(&self.buffer, MIN_CHUNK_BYTES, AVERAGE_CHUNK_BYTES, max_bytes) {
            if self.buffer.len() - end <= remaining {
                break;
            }
            end = chunk.offset + chunk.length;
            let plain = &self.buffer[chunk.offset..end];
            let content = self.sealer.as_mut().map_or(Cow::Borrowed(plain), |one| one.seal(plain).into());
            let hash = ChunkHash::of(&content);
            self.index.push(hash);
            chunks.insert(hash, content);
        }
        self.check_size()?;
        if let Some(target) = &mut self.target {
            (self.on_progress)(self.read_bytes);
            self.sent_bytes += target.store(&chunks)?;
        }
        self.read_bytes += end as u64;
        self.buffer.drain(..end);
        Ok(())
    }
}

impl Write for ChunkSender<'_, '_> {
    fn write(&mut self, content: &[u8]) -> io::Result<usize> {
        if self.failure.is_none() && self.buffer.len() >= BATCH_BYTES {
            // The end of a chunk that starts later would depend on the end of the buffer.
            self.failure = self.drain(MAX_CHUNK_BYTES).err();
        }
        if self.failure.is_some() {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        self.buffer.extend_from_slice(content);
        Ok(content.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
