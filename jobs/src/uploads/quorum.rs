//! The operations that involve a majority of the masters. None of them waits for a master that cannot change its result.

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use protocol::TeamName;
use protocol::upload::{ChunkHash, ChunkReply, UploadError, read_index};

use super::messages::{ChunkOperation, ChunkRequest, ChunkResponse};

/// The way to one master.
pub(super) trait ChunkHolder: Send + Sync {
    /// Sends a request, and waits for a limited time.
    fn ask(&self, request: ChunkRequest) -> BoxFuture<'_, ChunkResponse>;
}

/// The masters of the cluster at one moment.
pub(crate) struct Quorum {
    pub(super) own: Box<dyn ChunkHolder>,
    pub(super) peers: Vec<Box<dyn ChunkHolder>>,
}

fn request(team: &TeamName, operation: ChunkOperation) -> ChunkRequest {
    ChunkRequest::OfTeam { team: team.clone(), operation }
}

impl Quorum {
    fn majority(&self) -> usize {
        let masters = self.peers.len() + 1;
        masters / 2 + 1
    }

    pub(super) fn ask_all(&self, request: &ChunkRequest) -> FuturesUnordered<BoxFuture<'_, ChunkResponse>> {
        self.peers.iter().chain([&self.own]).map(|master| master.ask(request.clone())).collect()
    }

    pub(super) async fn ask_own(&self, team: &TeamName, operation: ChunkOperation) -> ChunkResponse {
        self.own.ask(request(team, operation)).await
    }

    /// Renews chunks, and returns those that no majority has.
    pub(crate) async fn missing(&self, team: &TeamName, chunks: &[ChunkHash]) -> Vec<ChunkHash> {
        let majority = self.majority();
        let mut copies = vec![0; chunks.len()];
        let mut responses = self.ask_all(&request(team, ChunkOperation::Renew(chunks.to_vec())));
        while let Some(response) = responses.next().await {
            if let ChunkResponse::Renewed(present) = response {
                for (count, is_present) in copies.iter_mut().zip(present) {
                    *count += usize::from(is_present);
                }
            }
            if copies.iter().all(|count| *count >= majority || *count + responses.len() < majority) {
                break;
            }
        }
        chunks.iter().zip(copies).filter(|(_, count)| *count < majority).map(|(hash, _)| *hash).collect()
    }

    /// Sends a chunk to all masters, and returns when it is durable on a majority.
    pub(crate) async fn write(&self, team: &TeamName, content: Bytes) -> Result<(), UploadError> {
        let mut lacking = self.majority();
        let mut error = UploadError::Unavailable;
        let mut responses = self.ask_all(&request(team, ChunkOperation::Write(content)));
        while lacking > 0 {
            if responses.len() < lacking {
                return Err(error);
            }
            match responses.next().await {
                Some(ChunkResponse::Written) => lacking -= 1,
                Some(ChunkResponse::Rejected(reason)) => error = UploadError::Rejected(reason),
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns a chunk from this master, or else from another one.
    pub(super) async fn read(&self, team: &TeamName, hash: ChunkHash) -> ChunkReply {
        if let ChunkResponse::Content(content) = self.ask_own(team, ChunkOperation::Read(hash)).await {
            return Ok(content);
        }
        let mut absences = 0;
        let mut responses = self.ask_all(&request(team, ChunkOperation::Read(hash)));
        while let Some(response) = responses.next().await {
            match response {
                ChunkResponse::Content(content) => return Ok(content),
                ChunkResponse::Absent => absences += 1,
                _ => {}
            }
        }
        Err(if absences >= self.majority() { UploadError::Lost } else { UploadError::Unavailable })
    }

    /// Returns the distinct chunks of an upload, including its index.
    pub(super) async fn chunks_of(
        &self,
        team: &TeamName,
        upload: ChunkHash,
    ) -> Result<Vec<ChunkHash>, UploadError> {
        let mut chunks = read_index(&self.read(team, upload).await?)?;
        chunks.sort_unstable();
        chunks.dedup();
        chunks.insert(0, upload);
        Ok(chunks)
    }

    /// Reports whether an upload needs a key.
    pub(crate) async fn is_sealed(&self, team: &TeamName, upload: ChunkHash) -> Result<bool, UploadError> {
        Ok(protocol::sealed_upload::split_index(&read_index(&self.read(team, upload).await?)?).is_some())
    }

    /// Ensures that a majority has each chunk of an upload, and retains it for the grace period.
    pub(crate) async fn secure(&self, team: &TeamName, upload: ChunkHash) -> Result<(), UploadError> {
        let chunks = self.chunks_of(team, upload).await?;
        for hash in self.missing(team, &chunks).await {
            let content = self.read(team, hash).await?;
            self.write(team, content).await?;
        }
        Ok(())
    }
}
