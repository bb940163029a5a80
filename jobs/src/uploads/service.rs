//! Serves the chunks of a master to agents and to the other masters, and runs their upkeep.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, Weak};

use access::{RequestSlots, SharedPolicy, Subject};
use futures_util::future::BoxFuture;
use libactor::sync::lock;
use libactor::turns::Turns;
use libactor::{Install, Node, Pid, RequestOf, SpawnError, Stateless};
use protocol::TeamName;
use protocol::upload::{ACTOR, ChunkReply, FetchChunk, ProgramReply, ProgramRequest, UploadError};
use tokio::sync::Semaphore;
use tokio::task::{spawn_blocking, spawn_local};

use super::messages::{ChunkRequest, ChunkResponse};
use super::programs;
use super::quorum::{ChunkHolder, Quorum};
use super::store::{ChunkStore, UploadLimits};
use crate::limits::{
    CHUNK_TIMEOUT, MAX_CHUNK_FETCHES, MAX_CHUNK_OPERATIONS, MAX_PEER_CHUNK_OPERATIONS, MAX_UPKEEP_INTERVAL,
    RETRY_INTERVAL,
};
use crate::shell::JobsService;

/// The source of the cluster's members.
pub trait PeerList: fmt::Debug + Send + Sync {
    /// Returns the other voting masters as `host:port`, unless this master is stopping or overloaded.
    fn peers(&self) -> BoxFuture<'_, Option<Vec<String>>>;
}

/// The settings of the uploads on one master.
#[derive(Debug)]
pub struct UploadConfig {
    /// The directory of the chunks.
    pub directory: PathBuf,
    /// The limits of their size and age.
    pub limits: tokio::sync::watch::Receiver<UploadLimits>,
    /// The masters that store copies.
    pub members: Box<dyn PeerList>,
}

/// The uploads of one master.
#[derive(Debug)]
pub(crate) struct Uploads {
    node: Node,
    config: UploadConfig,
    scheduler: Weak<JobsService>,
    /// Opened at its first use, so that many chunks do not delay the start of the master.
    store: OnceLock<ChunkStore>,
    /// The operations on the disk, by their teams. Upkeep has none.
    disk_slots: Turns<Option<TeamName>>,
    fetch_slots: Semaphore,
    /// Apart from those of agents, so that no scheduler can delay the start of tasks.
    program_slots: RequestSlots,
    peer_slots: Mutex<BTreeMap<String, Turns<Option<TeamName>>>>,
}

/// Returns the response, unless it takes too long.
async fn in_time(node: &Node, response: impl Future<Output = Option<ChunkResponse>>) -> ChunkResponse {
    tokio::select! {
        response = response => response.unwrap_or(ChunkResponse::Unavailable),
        () = node.clock().sleep(CHUNK_TIMEOUT) => ChunkResponse::Unavailable,
    }
}

impl Uploads {
    /// Starts the actor and the upkeep, on the node's thread.
    pub(crate) fn start(
        node: &Node,
        config: UploadConfig,
        policy: SharedPolicy,
        scheduler: Weak<JobsService>,
    ) -> Result<Arc<Self>, SpawnError> {
        let uploads = Arc::new(Self {
            node: node.clone(),
            config,
            scheduler,
            store: OnceLock::new(),
            disk_slots: Turns::new(MAX_CHUNK_OPERATIONS, MAX_CHUNK_OPERATIONS),
            fetch_slots: Semaphore::new(MAX_CHUNK_FETCHES),
            program_slots: RequestSlots::new(MAX_CHUNK_FETCHES),
            peer_slots: Mutex::default(),
        });
        let for_masters = uploads.clone();
        let for_agents = uploads.clone();
        let for_schedulers = uploads.clone();
        let install = |install: &mut Install<Stateless>| {
            install.request_with::<RequestOf<ChunkRequest, ChunkResponse>>(move |_, request, _, reply, _| {
                let uploads = for_masters.clone();
                spawn_local(async move { reply.send(uploads.ask(request.message).await) });
            });
            install.request_with::<RequestOf<FetchChunk, ChunkReply>>(move |_, request, _, reply, _| {
                let uploads = for_agents.clone();
                spawn_local(async move { reply.send(uploads.serve_agent(request.message).await) });
            });
            install.request_with::<RequestOf<ProgramRequest, ProgramReply>>(
                move |_, request, (_, identity), reply, _| {
                    let subject = Subject::new(identity.role(), identity.principal());
                    if let Err(error) = programs::check(&policy.current(), &subject, &request.message) {
                        return reply.send(Err(error));
                    }
                    let uploads = for_schedulers.clone();
                    spawn_local(async move {
                        reply.send(uploads.serve_scheduler(subject, request.message).await)
                    });
                },
            );
        };
        node.spawn_with(ACTOR, |_| Stateless, install)?;
        spawn_local(uploads.clone().maintain());
        Ok(uploads)
    }

    /// Returns the present masters.
    pub(crate) async fn quorum(self: &Arc<Self>) -> Result<Quorum, UploadError> {
        let addresses = self.config.members.peers().await.ok_or(UploadError::Unavailable)?;
        let mut all_slots = lock(&self.peer_slots);
        all_slots.retain(|address, _| addresses.contains(address));
        let mut quorum = Quorum { own: Box::new(self.clone()), peers: Vec::new() };
        for address in addresses {
            let slots = all_slots
                .entry(address.clone())
                .or_insert_with(|| Turns::new(MAX_PEER_CHUNK_OPERATIONS, MAX_PEER_CHUNK_OPERATIONS));
            quorum.peers.push(Box::new(RemoteMaster {
                node: self.node.clone(),
                address,
                slots: slots.clone(),
            }));
        }
        Ok(quorum)
    }

    async fn serve_agent(self: Arc<Self>, request: FetchChunk) -> ChunkReply {
        let _slot = self.fetch_slots.try_acquire().map_err(|_| UploadError::Unavailable)?;
        self.quorum().await?.read(&request.team, request.hash).await
    }

    async fn serve_scheduler(self: Arc<Self>, subject: Subject, request: ProgramRequest) -> ProgramReply {
        let _slot = self.program_slots.try_acquire(subject).ok_or(UploadError::Unavailable)?;
        programs::execute(&self.quorum().await?, request).await
    }

    /// Uses the store on another thread. The result is absent if the process is ending.
    async fn with_store<T: Send + 'static>(
        self: Arc<Self>,
        team: Option<TeamName>,
        work: impl FnOnce(&ChunkStore) -> T + Send + 'static,
    ) -> Option<T> {
        let slot = self.disk_slots.acquire(team).await;
        let thread = spawn_blocking(move || {
            let _slot = slot;
            let open = || {
                ChunkStore::open(
                    self.config.directory.clone(),
                    self.config.limits.clone(),
                    self.node.clock().now(),
                )
            };
            work(self.store.get_or_init(open))
        });
        thread.await.ok()
    }

    async fn answer(self: Arc<Self>, request: ChunkRequest) -> Option<ChunkResponse> {
        match request {
            ChunkRequest::OfTeam { team, operation } => {
                let now = self.node.clock().now();
                self.with_store(Some(team.clone()), move |store| store.execute(&team, operation, now)).await
            }
            ChunkRequest::References { after } => self.scheduler.upgrade()?.upload_references(after).await,
        }
    }

    async fn maintain(self: Arc<Self>) {
        let stored = self.node.metrics().gauge("uploads/stored_bytes");
        let incomplete = self.node.metrics().gauge("uploads/incomplete");
        let mut pause = RETRY_INTERVAL;
        loop {
            self.node.clock().sleep(pause).await;
            let interval = (self.config.limits.borrow().grace / 3).clamp(RETRY_INTERVAL, MAX_UPKEEP_INTERVAL);
            match self.clone().sweep().await {
                Ok(count) => {
                    incomplete.set(count.into());
                    pause = interval;
                }
                Err(error) => {
                    tracing::debug!(%error, "upkeep of uploads postponed");
                    pause = interval.min(pause * 2);
                }
            }
            if let Some(bytes) = self.clone().with_store(None, ChunkStore::charged_bytes).await {
                stored.set(bytes as f64);
            }
        }
    }

    /// Copies missing chunks, and removes unused ones. Returns the number of incomplete uploads.
    async fn sweep(self: Arc<Self>) -> Result<u32, UploadError> {
        let listed_at = self.node.clock().now();
        let quorum = self.quorum().await?;
        let references = quorum.references().await?;
        let incomplete = quorum.repair(&references).await?;
        if let Some(Err(error)) =
            self.with_store(None, move |store| store.collect(&references, listed_at)).await
        {
            tracing::error!(%error, "cannot remove unused uploads");
        }
        Ok(incomplete)
    }
}

impl ChunkHolder for Arc<Uploads> {
    fn ask(&self, request: ChunkRequest) -> BoxFuture<'_, ChunkResponse> {
        Box::pin(in_time(&self.node, self.clone().answer(request)))
    }
}

#[derive(Clone)]
struct RemoteMaster {
    node: Node,
    address: String,
    /// Limits the unanswered requests, so that chunks for a slow master do not displace the messages of Raft.
    slots: Turns<Option<TeamName>>,
}

impl RemoteMaster {
    async fn exchange(self, request: ChunkRequest) -> Option<ChunkResponse> {
        let team = match &request {
            ChunkRequest::OfTeam { team, .. } => Some(team.clone()),
            ChunkRequest::References { .. } => None,
        };
        let slot = self.slots.acquire(team).await;
        // The request occupies its slot even after a majority has responded, and nobody waits for it.
        let task = libactor::task::spawn(async move {
            let _slot = slot;
            for resolved in tokio::net::lookup_host(self.address.clone()).await.ok()? {
                let request = RequestOf::<_, ChunkResponse>::from(request.clone());
                match self.node.ask(&Pid::new(ACTOR, resolved), request, CHUNK_TIMEOUT).await {
                    Ok(response) => return Some(response),
                    Err(error) => {
                        tracing::debug!(%resolved, %error, "no response about uploads from another master")
                    }
                }
            }
            None
        });
        task.await.ok()?
    }
}

impl ChunkHolder for RemoteMaster {
    fn ask(&self, request: ChunkRequest) -> BoxFuture<'_, ChunkResponse> {
        Box::pin(in_time(&self.node, self.clone().exchange(request)))
    }
}
