//! The sockets of a master. They have their own thread, so that a flood of requests cannot block the thread of Raft.
//!
//! # A master without a leader does not answer
//! Such a master may be cut off from a healthy majority. An empty directory would make its clients abandon a working
//! leader, and the old node could be wrong. So the master holds all requests for three seconds, which is enough for a
//! normal election. It then closes the connections, and the clients try another master.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::limits::{
    ACCEPT_RETRY, ELECTION_PATIENCE, HANDSHAKE_TIMEOUT, MAX_CONNECTIONS, MAX_CONNECTIONS_PER_HOST,
};
use crate::session::ZooKeeperSession;
use crate::tree::ZnodeTree;
use crate::wire::FramedSocket;

/// A running server. Dropping it closes all its sockets.
#[derive(Debug)]
pub struct ZooKeeperServer {
    address: SocketAddr,
    tree: watch::Sender<Option<Arc<ZnodeTree>>>,
}

impl ZooKeeperServer {
    /// Starts a server without a leader, whose connections use at most `max_files` file descriptors. The IDs of
    /// sessions follow from `seed`.
    ///
    /// # Errors
    /// The address cannot be bound, or the thread cannot be started.
    pub fn start(address: SocketAddr, max_files: usize, seed: u64) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let (tree, trees) = watch::channel(None);
        let run = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(accept(listener, trees, max_files.min(MAX_CONNECTIONS), seed))
        };
        std::thread::Builder::new().name("zookeeper".to_owned()).spawn(move || {
            if let Err(error) = run() {
                tracing::error!(%error, "cannot serve ZooKeeper clients");
            }
        })?;
        Ok(Self { address, tree })
    }

    /// Returns the address on which the server listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the tree that clients read, or `None` while this master knows no leader.
    pub fn publish(&self, tree: Option<ZnodeTree>) {
        if self.tree.borrow().as_deref() != tree.as_ref() {
            self.tree.send_replace(tree.map(Arc::new));
        }
    }
}

/// Accepts connections until the server is dropped.
async fn accept(
    listener: std::net::TcpListener,
    mut trees: watch::Receiver<Option<Arc<ZnodeTree>>>,
    max_connections: usize,
    seed: u64,
) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    let mut connections = JoinSet::new();
    let mut by_host = BTreeMap::<IpAddr, usize>::new();
    // The shift leaves room to count without an overflow.
    let mut session_id = (seed >> 2).cast_signed();
    let mut rejected = 0_u64;
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            changed = trees.changed() => if changed.is_ok() { continue } else { return Ok(()) },
        };
        while let Some(ended) = connections.try_join_next() {
            let host = ended?;
            if let Some(count @ 2..) = by_host.remove(&host) {
                by_host.insert(host, count - 1);
            }
        }
        let (socket, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a ZooKeeper client");
                sleep(ACCEPT_RETRY).await;
                continue;
            }
        };
        let of_host = by_host.get(&peer.ip()).copied().unwrap_or(0);
        if of_host >= MAX_CONNECTIONS_PER_HOST || connections.len() >= max_connections {
            rejected += 1;
            // A flood must not fill the log.
            if rejected.is_power_of_two() {
                tracing::warn!(%peer, of_host, rejected, "rejecting a ZooKeeper client: too many connections");
            }
            continue;
        }
        by_host.insert(peer.ip(), of_host + 1);
        session_id += 1;
        let trees = trees.clone();
        connections.spawn(async move {
            if let Err(error) = serve(socket, session_id, trees).await {
                tracing::debug!(%peer, %error, "ZooKeeper client disconnected");
            }
            peer.ip()
        });
    }
}

/// Serves one connection. The next request is read only when the previous response is sent.
async fn serve(
    socket: TcpStream,
    session_id: i64,
    mut trees: watch::Receiver<Option<Arc<ZnodeTree>>>,
) -> io::Result<()> {
    let mut client = FramedSocket::new(socket)?;
    let handshake = timeout(HANDSHAKE_TIMEOUT, client.read()).await??;
    let mut out = Vec::new();
    let mut session =
        ZooKeeperSession::open(&handshake, session_id, current_tree(&mut trees).await?, &mut out)?;
    loop {
        timeout(session.timeout, client.socket.write_all(&std::mem::take(&mut out))).await??;
        if session.is_closed {
            return Ok(());
        }
        tokio::select! {
            biased;
            changed = trees.changed() => {
                changed.map_err(io::Error::other)?;
                session.update(current_tree(&mut trees).await?, &mut out);
            }
            frame = timeout(session.timeout, client.read()) => session.handle(&frame??, &mut out)?,
        }
    }
}

/// Returns the tree. Waits during an election, and fails if this master may be cut off from the others.
async fn current_tree(trees: &mut watch::Receiver<Option<Arc<ZnodeTree>>>) -> io::Result<Arc<ZnodeTree>> {
    let elected = timeout(ELECTION_PATIENCE, trees.wait_for(Option::is_some)).await;
    let tree = elected.ok().and_then(Result::ok).and_then(|tree| tree.clone());
    tree.ok_or_else(|| io::Error::other("this master knows no leader"))
}
