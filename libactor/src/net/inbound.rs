//! The accepting side of a connection: reads messages and delivers them to mailboxes.
//!
//! Messages are decoded here, on the thread of the connections. An invalid frame then takes no room in a mailbox, and
//! the actor's thread, which is usually the busiest, has less work.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::AsyncReadExt;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, timeout};

use super::delivery::{Deliverer, Heading, PendingDelivery};
use super::frame::{self, ConnectionError, Head};
use super::handshake::{Peer, PeerCertificate, shake_hands};
use super::room::FrameRoom;
use super::shares::Charge;
use super::stream::{StreamReader, StreamWriter};
use super::writer::{FrameEncoder, FrameWriter};
use super::{AcceptedConnection, Outgoing, Stream};
use crate::actor::{RemoteReply, ReplyPath};
use crate::incident::Incident;
use crate::limits::{
    FRAME_TIMEOUT, LAST_FRAME_TIMEOUT, MAILBOX_WAIT, MAX_CONNECTION_LINKS, MAX_DELIVERIES_PER_TURN,
    MAX_FRAMES_PER_WRITE, READ_BYTES, RECEIVED_BYTES, SHARE_MESSAGE_BYTES, SHARE_MESSAGES,
    SHARE_PENDING_REPLIES, SLOW_CHECK_INTERVAL, SMALL_FRAME_BYTES, is_too_slow,
};
use crate::security::{HeldAddress, Security};
use crate::{Counter, Identity, Node};

/// An accepted connection.
struct Inbound {
    node: Node,
    /// ID of the connection.
    id: u64,
    /// Address at which the peer listens, as stated by the peer.
    remote: SocketAddr,
    deliverer: Deliverer,
    links: HashMap<u64, Arc<str>>,
    out: mpsc::Sender<Outgoing>,
    /// Interval at which the peer expects a pong, and time of the last one.
    heartbeat: Option<(Duration, Instant)>,
    connection: AcceptedConnection,
    /// Memory for the current frame, if it is large.
    room: FrameRoom,
    /// Present if the peer has a share.
    charge: Option<Charge>,
    received: Counter,
    answers_lost: Counter,
}

/// Serves a connection that started with the libactor magic, until it ends.
pub(crate) async fn serve(
    node: Node,
    mut stream: Stream,
    socket: SocketAddr,
    certificate: Option<PeerCertificate>,
    connection: AcceptedConnection,
) {
    let Some(peer) = shake_hands(&node, &mut stream, socket, certificate.as_ref(), &connection).await else {
        return;
    };
    let Peer { address: remote, identity, is_logged_in, held } = peer;
    let security = node.security().clone();
    let share = security.policy().and_then(|policy| policy.share_of(&identity, socket.ip()));
    let charge = match share.map(|share| node.connections().shares.charge(share)) {
        Some(None) => return node.report_incident(Incident::TooManyConnections, &identity),
        charge => charge.flatten(),
    };
    let _logged_in = is_logged_in.then(|| security.logged_in(remote));
    connection.identified(remote);
    let (out, waiting) = mpsc::channel(node.config().max_queued_responses.max(1));
    let mut inbound = Inbound {
        id: node.next_number(),
        remote,
        deliverer: Deliverer::new(node.clone(), remote, identity.clone()),
        links: HashMap::new(),
        out,
        heartbeat: None,
        connection,
        room: FrameRoom::default(),
        charge,
        received: node.metrics().counter("libactor/frames_received"),
        answers_lost: node.metrics().counter("libactor/dropped_answer"),
        node,
    };
    let distrusted = stream.distrusted(&inbound.node, remote);
    let (read, write) = stream.split();
    let counters = inbound.node.sent_counters();
    let over = inbound.node.accepted_from(remote, inbound.id);
    let full = inbound.connection.closed();
    let out = inbound.out.clone();
    let mut writing = std::pin::pin!(speak(write, waiting, counters));
    let result = tokio::select! {
        result = inbound.read_frames(read) => result,
        result = &mut writing => result,
        error = distrusted => Err(error),
        error = rejected(&security, identity, held.as_ref(), remote) => Err(error),
        () = async { tokio::select! { () = over.cancelled() => {}, () = full.cancelled() => {} } } => {
            if full.is_cancelled() {
                inbound.node.report_incident(Incident::TooManyConnections, &remote);
            }
            tracing::debug!("peer {remote} does not respond; closing its inbound connection");
            // If the queue is full, the peer sees the end of the connection only.
            if out.try_send(Outgoing::Unresponsive).is_ok() {
                let _ = timeout(LAST_FRAME_TIMEOUT, writing).await;
            }
            Ok(())
        }
    };
    inbound.node.accepted_ended(remote, inbound.id);
    for (id, name) in inbound.links.drain() {
        inbound.node.unwatch(&name, inbound.id, id);
    }
    match result {
        Ok(()) | Err(ConnectionError::Io(_)) => tracing::debug!("connection from {remote} closed"),
        Err(error) => inbound.node.report_connection_error(remote, &error),
    }
}

/// Waits until the certificate of a peer is revoked, or another node has its address.
async fn rejected(
    security: &Security,
    identity: Identity,
    held: Option<&HeldAddress>,
    remote: SocketAddr,
) -> ConnectionError {
    let Identity::Verified(identity) = identity else { return std::future::pending().await };
    let Some(held) = held else { return std::future::pending().await };
    tokio::select! {
        () = security.clone().rejected(identity) => ConnectionError::Revoked,
        () = held.lost() => ConnectionError::ForgedAddress(remote),
    }
}

async fn speak(
    write: StreamWriter,
    mut waiting: mpsc::Receiver<Outgoing>,
    counters: (Counter, Counter),
) -> Result<(), ConnectionError> {
    let mut writer = FrameWriter::new(write, counters);
    let mut frames = FrameEncoder::default();
    let mut batch = Vec::new();
    while waiting.recv_many(&mut batch, MAX_FRAMES_PER_WRITE).await > 0 {
        let count = batch.len();
        let mut last = false;
        for outgoing in batch.drain(..) {
            frames.add(&outgoing);
            last |= matches!(outgoing, Outgoing::Unresponsive);
        }
        writer.write(count, &mut frames.buffer).await?;
        if last {
            return Ok(());
        }
    }
    Ok(())
}

impl Inbound {
    /// Reads frames until the peer closes the connection.
    async fn read_frames(&mut self, mut read: StreamReader) -> Result<(), ConnectionError> {
        let mut buffer = BytesMut::with_capacity(READ_BYTES);
        // Time of the first byte of an incomplete frame.
        let mut start: Option<Instant> = None;
        let mut frames = 0;
        loop {
            while let Some(length) = frame::complete(&buffer)? {
                let (head, body) = frame::open(&buffer[4..4 + length])?;
                self.received.increment();
                let mut charged = None;
                if self.charge.is_some() {
                    self.charge_frame(length).await;
                    if matches!(head, Head::Ask { .. } | Head::Call { .. }) {
                        charged = self.wait_for_share("replies", SHARE_PENDING_REPLIES, 1).await;
                    }
                }
                if length > SMALL_FRAME_BYTES {
                    self.make_room(length).await?;
                }
                if let Some(waiting) = self.handle_frame(head, body, charged)? {
                    self.wait_for_room(waiting).await;
                }
                self.room = FrameRoom::default();
                start = None;
                buffer.advance(4 + length);
                frames += 1;
                if frames == MAX_DELIVERIES_PER_TURN {
                    // Lets the receivers handle these messages while they are in the CPU's cache, and other connections read.
                    frames = 0;
                    tokio::task::yield_now().await;
                }
            }
            self.pong_if_due();
            // Only for bytes that have arrived: announcing a frame costs nothing.
            let arrived = frame::announced(&buffer).map_or(0, |length| length.min(buffer.len()));
            if arrived > READ_BYTES {
                let before = Instant::now();
                self.charge_frame(frame::announced(&buffer).unwrap_or(arrived)).await;
                self.make_room(arrived).await?;
                start = start.map(|start| start + before.elapsed());
            }
            if buffer.is_empty() {
                frame::empty(&mut buffer, 4 * READ_BYTES);
            }
            buffer.reserve(READ_BYTES);
            let count = if buffer.is_empty() {
                read.read_buf(&mut buffer).await?
            } else {
                let start = *start.get_or_insert_with(Instant::now);
                self.read_more(&mut read, &mut buffer, start).await?
            };
            if count == 0 {
                return if buffer.is_empty() { Ok(()) } else { Err(ConnectionError::Truncated) };
            }
            self.connection.received();
        }
    }

    /// Reads further bytes of a frame, which must arrive in time, and at a minimum rate while memory is scarce.
    async fn read_more(
        &self,
        read: &mut StreamReader,
        buffer: &mut BytesMut,
        start: Instant,
    ) -> Result<usize, ConnectionError> {
        loop {
            let scarce = self.node.received_limit().available_permits() < RECEIVED_BYTES / 4;
            if scarce && self.room.is_used() && is_too_slow(start.elapsed(), buffer.len()) {
                return Err(ConnectionError::NoRoom);
            }
            let left = FRAME_TIMEOUT.saturating_sub(start.elapsed());
            if left.is_zero() {
                return Err(ConnectionError::Truncated);
            }
            if let Ok(count) = timeout(left.min(SLOW_CHECK_INTERVAL), read.read_buf(buffer)).await {
                return Ok(count?);
            }
        }
    }

    /// Waits until the share of the peer has room for the current frame, so that TCP slows down a flood.
    async fn charge_frame(&mut self, length: usize) {
        if self.room.charged.is_none() {
            let bytes = length.clamp(SHARE_MESSAGE_BYTES / SHARE_MESSAGES, SHARE_MESSAGE_BYTES);
            self.room.charged =
                self.wait_for_share(super::shares::MESSAGES, SHARE_MESSAGE_BYTES, bytes as u32).await;
        }
    }

    /// Waits for permits of the peer's share. Returns `None` if the peer has no share.
    async fn wait_for_share(
        &mut self,
        purpose: &'static str,
        limit: usize,
        permits: u32,
    ) -> Option<OwnedSemaphorePermit> {
        let mut permit = Box::pin(self.charge.as_ref()?.limit(purpose, limit).acquire_many_owned(permits));
        loop {
            match timeout(self.time_until_pong(MAILBOX_WAIT), &mut permit).await {
                Ok(permit) => return permit.ok(),
                Err(_) => self.pong_if_due(),
            }
        }
    }

    /// Waits for memory for this many bytes of a large frame.
    async fn make_room(&mut self, bytes: usize) -> Result<(), ConnectionError> {
        let more = bytes.saturating_sub(self.room.bytes());
        if more == 0 || self.room.excess.is_some() {
            return Ok(());
        }
        let give_up = Instant::now() + FRAME_TIMEOUT;
        while Instant::now() < give_up {
            let permit = self.node.received_limit().clone().acquire_many_owned(more as u32);
            match timeout(self.time_until_pong(MAILBOX_WAIT), permit).await {
                Ok(permit) => {
                    self.room.add(permit.expect("the semaphore is never closed"));
                    return Ok(());
                }
                Err(_) => self.pong_if_due(),
            }
            if let Ok(excess) = self.node.excess_frame().clone().try_acquire_owned() {
                self.room.excess = Some(excess);
                return Ok(());
            }
        }
        Err(ConnectionError::NoRoom)
    }

    /// Returns the time until the next pong is due, at most `at_most`.
    fn time_until_pong(&self, at_most: Duration) -> Duration {
        self.heartbeat.map_or(at_most, |(every, _)| at_most.min(every)).max(Duration::from_millis(1))
    }

    /// Handles a frame. Returns its message if that must wait for room in a mailbox.
    fn handle_frame(
        &mut self,
        head: Head,
        body: &[u8],
        charged: Option<OwnedSemaphorePermit>,
    ) -> Result<Option<PendingDelivery>, ConnectionError> {
        match head {
            Head::Name => self.deliverer.add_name(body)?,
            Head::Forget => self.deliverer.forget_names(),
            Head::Tell { from, to, message } => {
                return self.deliverer.deliver(Heading { from, to, message }, body, None, &mut self.room);
            }
            Head::Ask { id, from, to, message } => {
                let out = ReplyPath::Connection(self.out.clone(), self.answers_lost.clone());
                let reply = RemoteReply { out, id, done: false, charged };
                return self.deliverer.deliver(
                    Heading { from, to, message },
                    body,
                    Some(reply),
                    &mut self.room,
                );
            }
            Head::Call { id, is_request, from, to, message } => {
                let out = ReplyPath::Handle(self.out.clone(), self.node.clone());
                let reply = RemoteReply { out, id, done: false, charged };
                self.deliverer.deliver_call(
                    Heading { from, to, message },
                    body,
                    is_request,
                    reply,
                    &mut self.room,
                )?;
            }
            Head::Link { id, to } => {
                let name = self.deliverer.name(to)?.clone();
                if self.links.len() >= MAX_CONNECTION_LINKS {
                    return Err(ConnectionError::Links);
                }
                self.links.insert(id, name.clone());
                self.node.watch(name, self.id, id, &self.out);
            }
            Head::Unlink { id } => {
                if let Some(name) = self.links.remove(&id) {
                    self.node.unwatch(&name, self.id, id);
                }
            }
            Head::Ping { every_millis } => {
                self.heartbeat = Some((Duration::from_millis(every_millis.into()), Instant::now()));
                self.pong();
            }
            other => {
                return Err(ConnectionError::BadFrame(format!(
                    "unexpected frame from the dialing side: {other:?}"
                )));
            }
        }
        Ok(None)
    }

    /// Waits for room in a full mailbox, so that TCP slows down the sender. If there is no room in time, drops the message,
    /// and does not wait for the next ones until there has been room.
    async fn wait_for_room(&mut self, (entry, delivery): PendingDelivery) {
        let give_up = Instant::now() + MAILBOX_WAIT;
        while !entry.stalled.load(Ordering::Relaxed) {
            self.pong_if_due();
            let left = give_up.saturating_duration_since(Instant::now());
            match timeout(self.time_until_pong(left), entry.mailbox.reserve()).await {
                Ok(Ok(permit)) => return delivery.send(permit),
                Ok(Err(_)) => break,
                Err(_) if left.is_zero() => entry.stalled.store(true, Ordering::Relaxed),
                Err(_) => {}
            }
        }
        let about = format_args!("of '{}', for a message from {}", entry.pid, self.remote);
        self.node.report_incident(Incident::MailboxFull, &about);
        delivery.reject();
    }

    /// Sends a pong if one is due: a connection that waits for a full mailbox is still alive.
    fn pong_if_due(&mut self) {
        if self.heartbeat.is_some_and(|(every, last)| last.elapsed() >= every) {
            self.pong();
        }
    }

    fn pong(&mut self) {
        if let Some((_, last)) = &mut self.heartbeat {
            *last = Instant::now();
        }
        // If the queue is full, its frames show as well that this node is alive.
        let _ = self.out.try_send(Outgoing::Pong);
    }
}
