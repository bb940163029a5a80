//! The dialing side of a connection: a task that connects when there are frames for a peer.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::AsyncReadExt;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::dial::{dial, severed};
use super::frame::{self, ConnectionError, Head};
use super::stream::{StreamReader, StreamWriter};
use super::writer::FrameWriter;
use super::{Outbox, Stream};
use crate::Node;
use crate::actor::LinkEnd;
use crate::incident::Incident;
use crate::limits::{PEER_IDLE, READ_BYTES, REDIAL_MAX, REDIAL_MIN};
use crate::node::RemoteResponse;

/// A node to which this one sends.
pub(crate) struct Peer {
    pub(crate) address: SocketAddr,
    pub(crate) outbox: Outbox,
    /// Whether handles call its actors, so that its silence must be noticed.
    pub(crate) has_calls: AtomicBool,
    /// Whether it has fallen silent, or the latest attempt to connect has failed.
    pub(crate) is_unreachable: AtomicBool,
    /// Cancelled when nothing more is written.
    ended: CancellationToken,
}

impl Peer {
    /// Creates a peer and the task that serves it, which the caller must spawn.
    pub(crate) fn new(node: Node, address: SocketAddr) -> (Arc<Self>, impl Future<Output = ()> + Send) {
        let peer = Arc::new(Self {
            address,
            outbox: Outbox::default(),
            has_calls: AtomicBool::new(false),
            is_unreachable: AtomicBool::new(false),
            ended: CancellationToken::new(),
        });
        let outbound =
            Outbound { node, peer: peer.clone(), buffer: Vec::new(), logged: false, login_problem: None };
        (peer, outbound.run())
    }

    /// Waits until the node is shut down and the queue has been written as far as possible.
    pub(crate) async fn ended(&self) {
        self.ended.cancelled().await;
    }
}

struct Outbound {
    node: Node,
    peer: Arc<Peer>,
    /// The frames that are being written.
    buffer: Vec<u8>,
    /// Whether the failure to reach the peer has been logged since the last connection.
    logged: bool,
    /// The last logged reason why this node got no certificate from the peer.
    login_problem: Option<String>,
}

impl Outbound {
    async fn run(mut self) {
        let mut pause = REDIAL_MIN;
        while self.has_frames().await {
            match dial(&self.node, self.peer.address).await {
                Ok(stream) => {
                    pause = REDIAL_MIN;
                    self.logged = false;
                    self.peer.is_unreachable.store(false, Ordering::Relaxed);
                    let end = match self.run_connection(stream).await {
                        Ok(()) => LinkEnd::Exited,
                        Err(error) => {
                            tracing::debug!("lost the connection to {}: {error}", self.peer.address);
                            self.node.report_connection_error(self.peer.address, &error);
                            link_end(&error)
                        }
                    };
                    self.peer.is_unreachable.store(end == LinkEnd::Unresponsive, Ordering::Relaxed);
                    self.lost(end);
                }
                Err(error) => {
                    tracing::debug!("cannot connect to {}: {error}", self.peer.address);
                    self.node.report_connection_error(self.peer.address, &error);
                    // Programs may hide incidents, but only their user can solve this one.
                    if let ConnectionError::Join(reason) | ConnectionError::Validity(reason) = &error
                        && self.is_new_login_problem(reason)
                    {
                        tracing::warn!("cannot log in at {}: {reason}", self.peer.address);
                    }
                    if matches!(error, ConnectionError::Version(_) | ConnectionError::Protocols { .. })
                        && self.is_new_login_problem(&error.to_string())
                    {
                        tracing::warn!("cannot connect to {}: {error}", self.peer.address);
                    }
                    self.peer.is_unreachable.store(true, Ordering::Relaxed);
                    self.lost(link_end(&error));
                    let closing = self.node.closing();
                    // Whichever ends first, the loop continues with the queue.
                    let _ = timeout(pause, closing.cancelled()).await;
                    pause = (pause * 2).min(REDIAL_MAX);
                }
            }
        }
        self.lost(LinkEnd::Exited);
        self.node.forget_peer(&self.peer, || true);
        self.peer.ended.cancel();
    }

    /// Records a problem, and returns whether it differs from the last one in more than numbers, such as the age of a certificate.
    fn is_new_login_problem(&mut self, reason: &str) -> bool {
        let words = reason.replace(|letter: char| letter.is_ascii_digit(), "");
        self.login_problem.replace(words.clone()) != Some(words)
    }

    /// Waits for frames. Returns `false` if the peer was forgotten.
    async fn has_frames(&self) -> bool {
        let Peer { outbox, .. } = &*self.peer;
        loop {
            let closing = self.node.closing();
            let filled = tokio::select! {
                biased;
                filled = timeout(PEER_IDLE, outbox.filled()) => filled,
                () = closing.cancelled(), if !outbox.is_closed() => {
                    outbox.close();
                    continue;
                }
            };
            match filled {
                Ok(filled) => return filled,
                Err(_) if self.node.forget_peer(&self.peer, || outbox.close_if_empty()) => return false,
                Err(_) => {}
            }
        }
    }

    /// Writes and reads until the connection ends. Returns `Ok` if the queue was closed and has been written.
    async fn run_connection(&mut self, stream: Stream) -> Result<(), ConnectionError> {
        let distrusted = stream.distrusted(&self.node, self.peer.address);
        let (read, write) = stream.split();
        let node = self.node.clone();
        let address = self.peer.address;
        let (last_received, last_received_watch) = watch::channel(Instant::now());
        tokio::select! {
            result = read_frames(&node, address, read, &last_received) => result,
            result = self.write_frames(write) => result,
            error = distrusted => Err(error),
            error = severed(&node, address) => Err(error),
            result = watch_silence(&node, address, last_received_watch) => result,
        }
    }

    async fn write_frames(&mut self, write: StreamWriter) -> Result<(), ConnectionError> {
        let mut writer = FrameWriter::new(write, self.node.sent_counters());
        let heartbeat = self.node.config().heartbeat;
        let ping = Head::Ping { every_millis: u32::try_from(heartbeat.as_millis()).unwrap_or(u32::MAX) };
        let heartbeat = heartbeat.max(Duration::from_millis(1));
        let mut beat = tokio::time::interval_at(Instant::now() + heartbeat, heartbeat);
        beat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let closing = self.node.closing().clone();
        let Peer { outbox, .. } = &*self.peer;
        let mut is_due = true;
        loop {
            if std::mem::take(&mut is_due) && self.node.expects_heartbeats_of(self.peer.address) {
                // Before the frames in the queue, which may wait for full mailboxes.
                let mut frame = Vec::new();
                frame::put(&ping, b"", &mut frame);
                writer.write(1, &mut frame).await?;
            }
            tokio::select! {
                biased;
                _ = beat.tick() => is_due = true,
                has_frames = outbox.filled() => {
                    if !has_frames {
                        writer.finish().await?;
                        // The peer closes the connection when it has read everything; responses may arrive
                        // until then.
                        tokio::time::sleep(crate::limits::SHUTDOWN_WAIT).await;
                        return Ok(());
                    }
                    let load = outbox.take(&mut self.buffer);
                    writer.write(load.frames, &mut self.buffer).await?;
                    outbox.written();
                }
                () = closing.cancelled(), if !outbox.is_closed() => outbox.close(),
            }
        }
    }

    /// Handles the loss of a connection, or a failed attempt: drops the queue and notifies the senders of
    /// requests and the actors with links.
    fn lost(&mut self, end: LinkEnd) {
        self.buffer.clear();
        let dropped = self.peer.outbox.clear();
        // Leader detection retries as long as a node is away, so only the first failure is logged.
        if dropped > 0 && !std::mem::replace(&mut self.logged, true) {
            let about = format_args!("cannot reach {}", self.peer.address);
            self.node.report_incidents(Incident::Unreachable, dropped, &about);
        } else {
            self.node.count_losses(Incident::Unreachable, dropped);
        }
        self.node.peer_lost(self.peer.address, end);
    }
}

/// Returns what a connection error says about the actors of the peer. A host that does not respond may be
/// suspended, overloaded or disconnected for a moment, while its processes continue.
fn link_end(error: &ConnectionError) -> LinkEnd {
    match error {
        ConnectionError::Silent(_) | ConnectionError::Suspected | ConnectionError::Handshake => {
            LinkEnd::Unresponsive
        }
        ConnectionError::Io(error)
            if matches!(
                error.kind(),
                ErrorKind::TimedOut
                    | ErrorKind::HostUnreachable
                    | ErrorKind::NetworkUnreachable
                    // This host has lost its interface or its address, or has a route that discards the packets.
                    | ErrorKind::NetworkDown
                    | ErrorKind::AddrNotAvailable
                    | ErrorKind::PermissionDenied
                    | ErrorKind::InvalidInput
            ) =>
        {
            LinkEnd::Unresponsive
        }
        _ => LinkEnd::Exited,
    }
}

/// Reads responses and notices.
async fn read_frames(
    node: &Node,
    address: SocketAddr,
    mut read: StreamReader,
    last_received: &watch::Sender<Instant>,
) -> Result<(), ConnectionError> {
    let mut buffer = BytesMut::with_capacity(READ_BYTES);
    loop {
        while let Some(length) = frame::complete(&buffer)? {
            let (head, body) = frame::open(&buffer[4..4 + length])?;
            match head {
                Head::Pong => {}
                Head::Exited { id } => node.remote_link_ended(id, address),
                Head::Reply { id } => {
                    node.response_received(address, id, RemoteResponse::Body(Bytes::copy_from_slice(body)))
                }
                Head::Rejected { id, why } => node.response_received(
                    address,
                    id,
                    RemoteResponse::Rejected(why, Bytes::copy_from_slice(body)),
                ),
                Head::Unresponsive => return Err(ConnectionError::Suspected),
                other => {
                    return Err(ConnectionError::BadFrame(format!(
                        "unexpected frame from the accepting side: {other:?}"
                    )));
                }
            }
            buffer.advance(4 + length);
        }
        if buffer.is_empty() {
            frame::empty(&mut buffer, 4 * READ_BYTES);
        }
        buffer.reserve(READ_BYTES);
        if read.read_buf(&mut buffer).await? == 0 {
            return Err(if buffer.is_empty() { ConnectionError::Closed } else { ConnectionError::Truncated });
        }
        last_received.send_replace(Instant::now());
    }
}

/// Waits until the peer has been silent for too long while there are links to its actors.
async fn watch_silence(
    node: &Node,
    address: SocketAddr,
    last_received_watch: watch::Receiver<Instant>,
) -> Result<(), ConnectionError> {
    let silence = node.config().silence;
    let look = (silence / 12).max(Duration::from_millis(1));
    let mut linked_since = None;
    loop {
        let before = Instant::now();
        tokio::time::sleep(look).await;
        if before.elapsed() > look * 3 {
            // This process was suspended: frames may have arrived in the meantime that have not been read
            // yet.
            linked_since = None;
        }
        if !node.expects_heartbeats_of(address) {
            linked_since = None;
            continue;
        }
        let since = *linked_since.get_or_insert_with(Instant::now);
        let last = (*last_received_watch.borrow()).max(since);
        if last.elapsed() >= silence {
            return Err(ConnectionError::Silent(silence));
        }
    }
}
