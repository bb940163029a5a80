//! Connections to libprocess peers: one per address, which carries the messages and the links.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, Write};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, Weak};

use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::net::tcp::WriteHalf;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::Receiver;
use super::inbound::read_some;
use crate::incident::Incident;
use crate::limits::{
    LIBPROCESS_IDLE, LIBPROCESS_REPLY_QUEUE_BYTES, LIBPROCESS_UNLINKED_PEERS,
    LIBPROCESS_UNLINKED_PEERS_OF_HOST, PEER_QUEUE_BYTES, WRITE_TIMEOUT,
};
use crate::login::LoginError;
use crate::sync::{lock, write};
use crate::{Identity, Node, Pid, SendError};

/// A name under which a node speaks libprocess. Dropping it closes its connections, once their messages are written.
pub struct Endpoint(Arc<Dialer>);

struct Dialer {
    node: Node,
    pid: Pid,
    /// The part of a head that all messages share.
    headers: String,
    receiver: Weak<dyn Receiver>,
    table: Mutex<DialedPeers>,
}

#[derive(Default)]
struct DialedPeers {
    peers: BTreeMap<SocketAddr, DialedPeer>,
    /// Number of the peers that have links.
    linked: usize,
    is_closed: bool,
}

impl DialedPeers {
    fn has_room_without_link(&self, host: IpAddr) -> bool {
        let of_host = self.peers.range(SocketAddr::new(host, 0)..=SocketAddr::new(host, u16::MAX));
        self.peers.len() - self.linked < LIBPROCESS_UNLINKED_PEERS
            && of_host.filter(|(_, peer)| peer.links.is_empty()).count() < LIBPROCESS_UNLINKED_PEERS_OF_HOST
    }
}

#[derive(Default)]
struct DialedPeer {
    /// Encoded messages, which the connection writes together.
    queue: Vec<u8>,
    /// The peer's address as text.
    host: String,
    links: BTreeSet<Pid>,
    wake: Arc<Notify>,
}

impl Endpoint {
    /// Passes the messages for a name to a receiver as long as that exists, in place of an earlier one. The receiver usually owns
    /// the endpoint: see [`Arc::new_cyclic`].
    pub fn new(node: &Node, name: &str, receiver: Weak<impl Receiver>) -> Self {
        let pid = Pid::libprocess(name, node.address());
        let headers =
            format!("User-Agent: libprocess/{pid}\r\nLibprocess-From: {pid}\r\nConnection: Keep-Alive\r\n");
        write(node.libprocess_receivers()).insert(name.to_owned(), receiver.clone());
        Self(Arc::new(Dialer { node: node.clone(), pid, headers, receiver, table: Mutex::default() }))
    }

    /// Returns the address under which peers reach this endpoint.
    pub fn pid(&self) -> &Pid {
        &self.0.pid
    }

    /// Sends a message without waiting. The messages to a peer arrive in order, and at most once.
    ///
    /// # Errors
    /// Too many bytes wait for this peer, or there are too many peers without a link.
    pub fn send(&self, to: &Pid, name: &str, body: &[u8]) -> Result<(), SendError> {
        self.send_for(self, to, name, body)
    }

    /// Sends a message of another endpoint over a connection of this one, as the actors of one libprocess program share theirs.
    ///
    /// # Errors
    /// As for [`Self::send`].
    pub fn send_for(&self, sender: &Self, to: &Pid, name: &str, body: &[u8]) -> Result<(), SendError> {
        self.enqueue(sender, to, name, body, PEER_QUEUE_BYTES)
    }

    /// Adds a message of any size, unless the queue has reached its limit. `linked_limit` is that of a peer with a link, in bytes.
    fn enqueue(
        &self,
        sender: &Self,
        to: &Pid,
        name: &str,
        body: &[u8],
        linked_limit: usize,
    ) -> Result<(), SendError> {
        let mut table = lock(&self.0.table);
        let address = to.address();
        let has_room = match table.peers.get(&address) {
            Some(peer) if peer.links.is_empty() => peer.queue.len() < LIBPROCESS_REPLY_QUEUE_BYTES,
            Some(peer) => peer.queue.len() < linked_limit,
            None => table.has_room_without_link(address.ip()),
        };
        if !has_room {
            self.0.node.report_incident(Incident::PeerQueueFull, &format_args!("'{name}' to '{to}'"));
            return Err(SendError::Full(to.clone()));
        }
        let peer = self.peer(&mut table, address);
        let actor = escaped(to.name());
        let headers = &sender.0.headers;
        let length = body.len();
        for part in ["POST /", &actor, "/", name, " HTTP/1.1\r\n", headers, "Host: ", &peer.host, "\r\n"] {
            peer.queue.extend_from_slice(part.as_bytes());
        }
        if !body.is_empty() {
            // In one chunk, as libprocess does.
            write!(peer.queue, "Transfer-Encoding: chunked\r\n\r\n{length:x}\r\n")
                .expect("a vector takes all bytes");
            peer.queue.extend_from_slice(body);
            peer.queue.extend_from_slice(b"\r\n0\r\n");
        }
        peer.queue.extend_from_slice(b"\r\n");
        peer.wake.notify_one();
        Ok(())
    }

    /// Sends a message whose loss the protocol repairs. If there is no room for it, the node counts and logs that.
    pub fn post(&self, to: &Pid, name: &str, body: &[u8]) {
        let _reported = self.send(to, name, body);
    }

    /// As [`Self::post`], for a reply that a peer can cause at will. Only few of them wait, even if the peer has a link.
    pub fn reply(&self, to: &Pid, name: &str, body: &[u8]) {
        let _reported = self.enqueue(self, to, name, body, LIBPROCESS_REPLY_QUEUE_BYTES);
    }

    /// Calls [`Receiver::exited`] once when the connection to a peer ends or fails.
    pub fn link(&self, pid: &Pid) {
        let mut table = lock(&self.0.table);
        let links = &mut self.peer(&mut table, pid.address()).links;
        if links.insert(pid.clone()) && links.len() == 1 {
            table.linked += 1;
        }
    }

    /// Removes the link to a peer.
    pub fn unlink(&self, pid: &Pid) {
        let mut table = lock(&self.0.table);
        if let Some(peer) = table.peers.get_mut(&pid.address())
            && peer.links.remove(pid)
            && peer.links.is_empty()
        {
            peer.wake.notify_one();
            table.linked -= 1;
        }
    }

    /// Checks the response to a challenge of CRAM-MD5 with the node's policy. An open node trusts everyone.
    ///
    /// # Errors
    /// The response is wrong, or its source has failed too often.
    pub fn log_in(&self, challenge: &[u8], response: &[u8], source: IpAddr) -> Result<Identity, LoginError> {
        let Some(policy) = self.0.node.security().policy() else { return Ok(Identity::Trusted) };
        policy.log_in_with_cram(challenge, response, source, self.0.node.clock().now())
    }

    /// Returns whether the node trusts everyone.
    pub fn is_open(&self) -> bool {
        self.0.node.security().policy().is_none()
    }

    fn peer<'a>(&self, table: &'a mut DialedPeers, address: SocketAddr) -> &'a mut DialedPeer {
        table.peers.entry(address).or_insert_with(|| {
            let peer = DialedPeer { host: address.to_string(), ..DialedPeer::default() };
            self.0.node.spawn_task(self.0.clone().run(address, peer.wake.clone()));
            peer
        })
    }
}

/// Escapes a name for a path. Peers choose their names, and must not be able to turn a message into another request.
fn escaped(name: &str) -> String {
    let mut text = String::with_capacity(name.len());
    for byte in name.bytes() {
        if byte.is_ascii_alphanumeric() || b"-_.()".contains(&byte) {
            text.push(byte.into())
        } else {
            text += &format!("%{byte:02X}");
        }
    }
    text
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        let mut receivers = write(self.0.node.libprocess_receivers());
        if receivers.get(self.pid().name()).is_some_and(|current| current.ptr_eq(&self.0.receiver)) {
            receivers.remove(self.pid().name());
        }
        let mut table = lock(&self.0.table);
        table.is_closed = true;
        table.peers.values().for_each(|peer| peer.wake.notify_one());
    }
}

impl Dialer {
    async fn run(self: Arc<Self>, address: SocketAddr, wake: Arc<Notify>) {
        let Err(error) = self.converse(address, &wake).await else { return };
        let peer = {
            let mut table = lock(&self.table);
            let peer = table.peers.remove(&address).unwrap_or_default();
            table.linked -= usize::from(!peer.links.is_empty());
            peer
        };
        if !peer.queue.is_empty() {
            self.node.report_incident(
                Incident::Unreachable,
                &format_args!("libprocess messages to {address}: {error}"),
            );
        }
        let timed_out = matches!(
            error.kind(),
            ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable
        );
        let Some(receiver) = self.receiver.upgrade() else { return };
        for pid in peer.links {
            receiver.exited(pid, timed_out).await;
        }
    }

    /// Runs a connection until it fails, or is not needed any more.
    async fn converse(&self, address: SocketAddr, wake: &Notify) -> io::Result<()> {
        let mut stream = timeout(self.node.config().connect_timeout, TcpStream::connect(address)).await??;
        stream.set_nodelay(true)?;
        let (mut reader, writer) = stream.split();
        // Responses carry no information that libprocess uses, and its old versions send none.
        let discard = async {
            while read_some(&mut reader, |_| {}).await? > 0 {}
            Err(ErrorKind::UnexpectedEof.into())
        };
        tokio::select! {
            result = discard => result,
            result = self.write_queue(address, writer, wake) => result,
        }
    }

    async fn write_queue(
        &self,
        address: SocketAddr,
        mut writer: WriteHalf<'_>,
        wake: &Notify,
    ) -> io::Result<()> {
        let mut is_idle = false;
        while let Some((bytes, is_linked)) = self.take_queue(address, std::mem::take(&mut is_idle)) {
            if !bytes.is_empty() {
                timeout(WRITE_TIMEOUT, writer.write_all(&bytes)).await??;
            } else if is_linked {
                wake.notified().await;
            } else {
                is_idle = timeout(LIBPROCESS_IDLE, wake.notified()).await.is_err();
            }
        }
        Ok(())
    }

    /// Returns the waiting bytes, and whether the peer has links. Returns `None` if the connection is to end.
    fn take_queue(&self, address: SocketAddr, is_idle: bool) -> Option<(Vec<u8>, bool)> {
        let mut table = lock(&self.table);
        let peer = table.peers.get_mut(&address)?;
        let bytes = std::mem::take(&mut peer.queue);
        let is_linked = !peer.links.is_empty();
        if bytes.is_empty() && (table.is_closed || (is_idle && !is_linked)) {
            table.peers.remove(&address);
            return None;
        }
        Some((bytes, is_linked))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{DropReason, Handling, ReceivedMessage};
    use super::*;
    use crate::NodeConfig;

    struct Deaf;

    impl Receiver for Deaf {
        fn receive(&self, _: ReceivedMessage) -> Handling<'_, Result<(), DropReason>> {
            Box::pin(async { Err(DropReason::Unknown) })
        }

        fn exited(&self, _: Pid, _: bool) -> Handling<'_, ()> {
            Box::pin(async {})
        }
    }

    #[tokio::test]
    async fn replies_and_messages_to_peers_without_a_link_have_a_small_queue() {
        let test = async {
            let node = Node::bind(NodeConfig::default()).await.unwrap();
            let endpoint = Endpoint::new(&node, "master", Weak::<Deaf>::new());
            // The connection cannot run, because the test does not yield from here on.
            let peer = Pid::libprocess("peer", node.address());
            let queued = || lock(&endpoint.0.table).peers[&peer.address()].queue.len();
            let large = vec![0; 2 * LIBPROCESS_REPLY_QUEUE_BYTES];
            assert_eq!(endpoint.send(&peer, "first", &large), Ok(()));
            assert_eq!(endpoint.send(&peer, "second", b"x"), Err(SendError::Full(peer.clone())));
            endpoint.link(&peer);
            assert_eq!(endpoint.send(&peer, "third", b"x"), Ok(()));
            let before = queued();
            endpoint.reply(&peer, "error", b"x");
            assert_eq!(queued(), before);
        };
        tokio::task::LocalSet::new().run_until(test).await;
    }
}
