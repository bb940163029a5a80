//! Reads uploads from the agent's cache of chunks, or else from the masters. Only the agent has the certificate for that,
//! so it pipes the content to the fetcher process.
//!
//! A task names an upload as `upload://HASH`. The agent requests the chunks over its authenticated connections to the
//! masters, with the team of the container. Each team has its own directory
//! on the masters, so the hash of another team's upload behaves like a hash that does not exist.
//!
//! The hash of a chunk selects the master that the agent asks first, so all masters share the load. If that master
//! fails or lacks the chunk, the agent asks the leader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use libactor::detect::{self, Address, Leader};
use libactor::sync::lock;
use libactor::{Node, Pid, RequestOf, Time};
use protocol::TeamName;
use protocol::sealed_upload::{UploadSecret, split_index};
use protocol::upload::{ACTOR, ChunkHash, ChunkReply, FetchChunk, UploadError, read_index};
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;

use super::chunks::ChunkCache;
use crate::host::threads::on_thread;

/// Time for which a download waits for masters that are absent or busy.
pub(super) const OUTAGE_TIMEOUT: Duration = Duration::from_secs(300);
/// Time for the leader to deliver a chunk, which it may have to request from the others.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(20);
/// Time for any other master to do so.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for which a master that has not responded is not asked again.
const MEMBER_PAUSE: Duration = Duration::from_secs(300);
/// Pause before a request is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Number of chunks of one upload that are requested at a time. They share their connections with heartbeats.
const CHUNKS_AHEAD: usize = 4;
/// The same for all uploads together, so that a reply does not wait long behind others.
const MAX_REQUESTS: usize = 8;

type ChunkLock = tokio::sync::Mutex<()>;

/// The way to the masters. The fetcher exists before the agent's node, so its clones are connected later.
#[derive(Clone, Debug, Default)]
pub struct UploadSource(Arc<SharedSource>);

#[derive(Debug, Default)]
struct SharedSource {
    masters: OnceLock<MasterLinks>,
    cache: OnceLock<Arc<ChunkCache>>,
    /// A lock for each chunk that is being read, so that tasks which start together download it once.
    reading: Mutex<BTreeMap<(TeamName, ChunkHash), Weak<ChunkLock>>>,
}

#[derive(Debug)]
struct MasterLinks {
    node: Node,
    leader: watch::Receiver<Option<Leader>>,
    members: watch::Receiver<BTreeSet<Address>>,
    /// The time until which each silent member is not asked.
    paused: Mutex<BTreeMap<Address, Time>>,
    requests: Semaphore,
}

impl UploadSource {
    /// Lets the fetcher request uploads from the masters. Only the first call has an effect.
    pub fn connect(
        &self,
        node: &Node,
        leader: watch::Receiver<Option<Leader>>,
        members: watch::Receiver<BTreeSet<Address>>,
    ) {
        self.0.masters.get_or_init(|| MasterLinks {
            node: node.clone(),
            leader,
            members,
            paused: Mutex::default(),
            requests: Semaphore::new(MAX_REQUESTS),
        });
    }

    /// Lets all further reads use a cache. Only the first call has an effect.
    pub(super) fn use_cache(&self, cache: Arc<ChunkCache>) {
        self.0.cache.get_or_init(|| cache);
    }

    /// Returns one chunk of a team. Waits for masters that are absent.
    async fn read(self, team: TeamName, hash: ChunkHash) -> ChunkReply {
        let masters = self.0.masters.get().ok_or(UploadError::Unavailable)?;
        let request = FetchChunk { team, hash };
        let Some(cache) = self.0.cache.get().cloned() else { return masters.fetch(&request).await };
        let chunk_lock = self.lock_of(&request);
        let _exclusive = chunk_lock.lock().await;
        let cached = on_thread({
            let cache = cache.clone();
            let team = request.team.clone();
            move || cache.read(&team, hash)
        });
        match cached.await {
            Ok(Some(content)) => return Ok(content.into()),
            Ok(None) => {}
            Err(error) => tracing::warn!(%hash, %error, "cannot read a cached chunk"),
        }
        let content = masters.fetch(&request).await?;
        let copy = content.clone();
        if let Err(error) = on_thread::<_, io::Error>(move || cache.write(&request.team, hash, &copy)).await {
            tracing::debug!(%hash, %error, "cannot cache a chunk");
        }
        Ok(content)
    }

    fn lock_of(&self, chunk: &FetchChunk) -> Arc<ChunkLock> {
        let mut reading = lock(&self.0.reading);
        reading.retain(|_, chunk_lock| chunk_lock.strong_count() > 0);
        let entry = reading.entry((chunk.team.clone(), chunk.hash)).or_default();
        let chunk_lock = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&chunk_lock);
        chunk_lock
    }
}

/// The uploads that one container may read.
#[derive(Clone, Copy)]
pub(crate) struct UploadReader<'a> {
    pub(crate) source: &'a UploadSource,
    pub(crate) team: &'a TeamName,
    /// The key that the container has for the upload, if that is sealed.
    pub(crate) key: Option<UploadSecret>,
}

/// The unread chunks of an upload. Dropping it cancels the requests.
pub(crate) struct UploadStream<'a> {
    reader: UploadReader<'a>,
    unrequested: std::vec::IntoIter<ChunkHash>,
    requested: VecDeque<JoinHandle<ChunkReply>>,
    /// The keys of the unread chunks. Absent for a plain upload.
    keys: Option<std::vec::IntoIter<UploadSecret>>,
}

impl<'a> UploadReader<'a> {
    /// Reads the index of an upload.
    pub(crate) async fn open(self, upload: ChunkHash) -> Result<UploadStream<'a>, UploadError> {
        let mut chunks = read_index(&self.source.clone().read(self.team.clone(), upload).await?)?;
        let mut keys = None;
        if let Some((list, content)) = split_index(&chunks) {
            chunks = content.to_vec();
            let key = self.key.ok_or(UploadError::Private)?;
            keys =
                Some(key.open_list(&self.source.clone().read(self.team.clone(), list).await?)?.into_iter());
        }
        Ok(UploadStream { reader: self, unrequested: chunks.into_iter(), requested: VecDeque::new(), keys })
    }

    /// Writes an upload to the fetcher process.
    pub(super) async fn copy(self, upload: ChunkHash, mut process: ChildStdin) -> Result<(), UploadError> {
        let mut stream = self.open(upload).await?;
        while let Some(content) = stream.next().await? {
            if process.write_all(&content).await.is_err() {
                // The process has exited, and reports why.
                break;
            }
        }
        Ok(())
    }
}

impl UploadStream<'_> {
    /// Returns the next chunk, or `None` after the last one.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, UploadError> {
        let UploadReader { source, team, .. } = self.reader;
        for hash in self.unrequested.by_ref().take(CHUNKS_AHEAD - self.requested.len()) {
            self.requested.push_back(libactor::task::spawn(source.clone().read(team.clone(), hash)));
        }
        let Some(first) = self.requested.front_mut() else { return Ok(None) };
        let reply = first.await.unwrap_or(Err(UploadError::Unavailable));
        self.requested.pop_front();
        let Some(keys) = &mut self.keys else { return reply.map(Some) };
        Ok(Some(keys.next().ok_or(UploadError::Private)?.open(&reply?)?.into()))
    }
}

impl Drop for UploadStream<'_> {
    fn drop(&mut self) {
        self.requested.iter().for_each(JoinHandle::abort);
    }
}

impl MasterLinks {
    /// Requests a chunk, and waits for masters that are absent or busy.
    async fn fetch(&self, request: &FetchChunk) -> ChunkReply {
        let clock = self.node.clock();
        let deadline = clock.now() + OUTAGE_TIMEOUT;
        loop {
            match self.fetch_once(request).await {
                Err(UploadError::Unavailable) if clock.now() < deadline => clock.sleep(RETRY_INTERVAL).await,
                reply => return reply,
            }
        }
    }

    /// Asks the master that the hash selects, so that all masters share the load. The leader has the last word.
    async fn fetch_once(&self, request: &FetchChunk) -> ChunkReply {
        let _permit = self.requests.acquire().await.expect("the semaphore must stay open");
        match self.ask_member(request).await {
            Some(content) => Ok(content),
            None => self.ask_leader(request).await,
        }
    }

    fn choose_member(&self, hash: ChunkHash) -> Option<Address> {
        let members = self.members.borrow();
        let mut paused = lock(&self.paused);
        paused.retain(|_, until| self.node.clock().now() < *until);
        let usable: Vec<&Address> = members.iter().filter(|member| !paused.contains_key(member)).collect();
        let choice = protocol::stable_hash(&hash.to_string()).checked_rem(usable.len() as u64)?;
        (members.len() > 1).then(|| usable[choice as usize].clone())
    }

    async fn ask_member(&self, request: &FetchChunk) -> Option<Bytes> {
        let member = self.choose_member(request.hash)?;
        let exchange = async {
            let address = *detect::resolve(&member).await.ok()?.first()?;
            self.ask(address, request, MEMBER_TIMEOUT).await
        };
        let reply = tokio::select! {
            reply = exchange => reply,
            () = self.node.clock().sleep(MEMBER_TIMEOUT) => None,
        };
        if reply.is_none() {
            lock(&self.paused).insert(member, self.node.clock().now() + MEMBER_PAUSE);
        }
        reply?.ok()
    }

    async fn ask_leader(&self, request: &FetchChunk) -> ChunkReply {
        let mut leaders = self.leader.clone();
        let leader = leaders.borrow_and_update().clone().ok_or(UploadError::Unavailable)?;
        tokio::select! {
            reply = self.ask(leader.pid.address(), request, CHUNK_TIMEOUT) => reply.unwrap_or(Err(UploadError::Unavailable)),
            Ok(()) = leaders.changed() => Err(UploadError::Unavailable),
        }
    }

    /// Returns the reply of a master, unless it is missing or has another content.
    async fn ask(&self, master: SocketAddr, request: &FetchChunk, timeout: Duration) -> Option<ChunkReply> {
        let message = RequestOf::<_, ChunkReply>::from(request.clone());
        match self.node.ask(&Pid::new(ACTOR, master), message, timeout).await {
            Ok(Ok(content)) if ChunkHash::of(&content) != request.hash => {
                tracing::warn!(%master, hash = %request.hash, "received a damaged chunk; fetching it again");
                None
            }
            Ok(reply) => Some(reply),
            Err(error) => {
                tracing::debug!(%master, %error, "no uploaded chunk from a master");
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use libactor::{Install, NodeConfig, Stateless};
    use protocol::upload::write_index;

    use super::*;

    /// A master that counts its requests.
    struct FakeMaster {
        node: Node,
        requests: Arc<AtomicUsize>,
    }

    impl FakeMaster {
        /// Serves these chunks, and garbage for any other hash.
        async fn start(chunks: &[Vec<u8>]) -> Self {
            let node = Node::bind(NodeConfig::default()).await.unwrap();
            let requests = Arc::new(AtomicUsize::new(0));
            let counter = requests.clone();
            let chunks = chunks.to_vec();
            let install = |install: &mut Install<Stateless>| {
                install.request_with::<RequestOf<FetchChunk, ChunkReply>>(move |_, request, _, reply, _| {
                    counter.fetch_add(1, Ordering::SeqCst);
                    let chunk = chunks.iter().find(|chunk| ChunkHash::of(chunk) == request.message.hash);
                    reply.send(Ok(chunk.cloned().unwrap_or(b"garbage".to_vec()).into()));
                });
            };
            node.spawn_with(ACTOR, |_| Stateless, install).unwrap();
            Self { node, requests }
        }

        fn requests(&self) -> usize {
            self.requests.load(Ordering::SeqCst)
        }
    }

    async fn download(source: &UploadSource, team: &str, upload: ChunkHash) -> Vec<u8> {
        let team = TeamName::personal(team);
        let mut stream = UploadReader { source, team: &team, key: None }.open(upload).await.unwrap();
        let mut content = Vec::new();
        while let Some(chunk) = stream.next().await.unwrap() {
            content.extend(chunk);
        }
        content
    }

    #[libactor::test]
    async fn masters_share_a_download_despite_damaged_chunks_and_each_team_downloads_once() {
        let content: Vec<u8> = (0..200).collect();
        let mut chunks: Vec<Vec<u8>> = content.iter().map(|byte| vec![*byte]).collect();
        let index = write_index(&chunks.iter().map(|chunk| ChunkHash::of(chunk)).collect::<Vec<_>>());
        let upload = ChunkHash::of(&index);
        chunks.push(index);
        let masters = [
            FakeMaster::start(&chunks).await,
            FakeMaster::start(&chunks).await,
            FakeMaster::start(&[]).await,
        ];
        let [leader, follower, damaged] = &masters;
        let addresses = masters.iter().map(|master| master.node.address());
        let members =
            addresses.map(|address| Address { host: address.ip().to_string(), port: address.port() });
        let members = watch::Sender::new(members.collect());
        let pid = Pid::new(ACTOR, leader.node.address());
        let leaders = watch::Sender::new(Some(Leader { pid, epoch: 1 }));
        let directory = tempfile::tempdir().unwrap();
        let source = UploadSource::default();
        let agent = Node::bind(NodeConfig::default()).await.unwrap();
        source.connect(&agent, leaders.subscribe(), members.subscribe());
        source.use_cache(Arc::new(ChunkCache::open(directory.path().to_owned(), Some(1 << 30)).unwrap()));

        let (first, second) =
            tokio::join!(download(&source, "ann", upload), download(&source, "ann", upload));

        assert_eq!((&first, &second), (&content, &content));
        assert_eq!(leader.requests() + follower.requests(), chunks.len());
        assert!(follower.requests() > chunks.len() / 4, "{}", follower.requests());
        assert!((1..=MAX_REQUESTS).contains(&damaged.requests()), "{}", damaged.requests());

        assert_eq!(download(&source, "bob", upload).await, content);
        assert_eq!(leader.requests() + follower.requests(), 2 * chunks.len());

        let damaged_name = ChunkHash::of(&chunks[7]).to_string();
        for of_team in std::fs::read_dir(directory.path()).unwrap() {
            std::fs::write(of_team.unwrap().path().join(&damaged_name), "damaged").unwrap();
        }
        for _ in 0..2 {
            assert_eq!(download(&source, "ann", upload).await, content);
            assert_eq!(leader.requests() + follower.requests(), 2 * chunks.len() + 1);
        }
    }
}
