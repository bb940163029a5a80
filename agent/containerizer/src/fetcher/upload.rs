//! Reads uploads from the leading master. Only the agent has the certificate for that, so it pipes the content to the
//! fetcher process.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use libactor::detect::Leader;
use libactor::{Node, Pid, RequestOf};
use protocol::TeamName;
use protocol::upload::{ACTOR, ChunkHash, ChunkReply, FetchChunk, UploadError, read_index};
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::sync::watch;

/// Time for which a download waits for masters that are absent or busy.
pub(super) const OUTAGE_TIMEOUT: Duration = Duration::from_secs(300);
/// Time for a master to deliver a chunk, which it may have to request from the others.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(20);
/// Pause before a request is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The way to the masters. The fetcher exists before the agent's node, so its clones are connected later.
#[derive(Clone, Debug, Default)]
pub struct UploadSource(Arc<OnceLock<LeaderLink>>);

#[derive(Debug)]
struct LeaderLink {
    node: Node,
    leader: watch::Receiver<Option<Leader>>,
}

impl UploadSource {
    /// Lets the fetcher request uploads from the leading master. Only the first call has an effect.
    pub fn connect(&self, node: &Node, leader: watch::Receiver<Option<Leader>>) {
        self.0.get_or_init(|| LeaderLink { node: node.clone(), leader });
    }
}

/// The uploads that one container may read.
#[derive(Clone, Copy)]
pub(crate) struct UploadReader<'a> {
    pub(crate) source: &'a UploadSource,
    pub(crate) team: &'a TeamName,
}

impl UploadReader<'_> {
    /// Writes an upload to the fetcher process.
    pub(super) async fn copy(self, upload: ChunkHash, mut process: ChildStdin) -> Result<(), UploadError> {
        for hash in read_index(&self.read(upload).await?)? {
            let content = self.read(hash).await?;
            if process.write_all(&content).await.is_err() {
                // The process has exited, and reports why.
                break;
            }
        }
        Ok(())
    }

    /// Returns one chunk. Waits for masters that are absent.
    pub(crate) async fn read(self, hash: ChunkHash) -> ChunkReply {
        let link = self.source.0.get().ok_or(UploadError::Unavailable)?;
        let request = FetchChunk { team: self.team.clone(), hash };
        let clock = link.node.clock();
        let deadline = clock.now() + OUTAGE_TIMEOUT;
        loop {
            match link.ask(request.clone()).await {
                Err(UploadError::Unavailable) if clock.now() < deadline => clock.sleep(RETRY_INTERVAL).await,
                reply => return reply,
            }
        }
    }
}

impl LeaderLink {
    async fn ask(&self, request: FetchChunk) -> ChunkReply {
        let mut leaders = self.leader.clone();
        let leader = leaders.borrow_and_update().clone().ok_or(UploadError::Unavailable)?;
        let actor = Pid::new(ACTOR, leader.pid.address());
        let request = RequestOf::<_, ChunkReply>::from(request);
        tokio::select! {
            reply = self.node.ask(&actor, request, CHUNK_TIMEOUT) => reply.unwrap_or_else(|error| {
                tracing::debug!(%error, "no uploaded chunk from the master");
                Err(UploadError::Unavailable)
            }),
            Ok(()) = leaders.changed() => Err(UploadError::Unavailable),
        }
    }
}
