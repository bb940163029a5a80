//! Connections on which libprocess messages arrive. They bypass the HTTP server: they stay open while idle, because the peer takes
//! their end for the exit of this process, and the responses to many messages are written at once.

use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, LazyLock, Weak};
use std::task::{Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout};

use super::{DropReason, ReceivedMessage, is_same_host};
use crate::Identity;
use crate::http::StatusCode;
use crate::http::body_memory::ChargedBytes;
use crate::http::head::{Framing, MessageHead, RequestError, chunk_size, end_of_head, libprocess_message};
use crate::http::serve::{HttpServer, no_room, too_large};
use crate::incident::Incident;
use crate::limits::{READ_BYTES, SLOW_CHECK_INTERVAL, SMALL_FRAME_BYTES, is_too_slow};
use crate::net::{AcceptedConnection, Stream};
use crate::security::RemoteClient;
use crate::sync::read;

const ACCEPTED: &str = "HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n";
const NOT_FOUND: &str = "HTTP/1.1 404 Not Found\r\nContent-Length: 14\r\n\r\n404 Not Found.";

/// Whether the addresses of senders are checked, if the environment decides that. Source: libprocess.
static CHECKS_ADDRESSES: LazyLock<Option<bool>> = LazyLock::new(|| {
    let value = std::env::var_os("LIBPROCESS_REQUIRE_PEER_ADDRESS_IP_MATCH")?;
    Some(value != "0" && value != "false")
});

/// Reason why a connection ends.
enum Closing {
    Closed,
    Rejected(RequestError),
}

impl From<RequestError> for Closing {
    fn from(error: RequestError) -> Self {
        Self::Rejected(error)
    }
}

pub(in crate::http) struct Inbound<'a> {
    server: &'a HttpServer,
    client: &'a Arc<RemoteClient>,
    stream: Stream,
    buffer: BytesMut,
    /// Responses that are written before the next read.
    responses: Vec<u8>,
    /// The share of the current body in the node's memory for bodies.
    memory: Option<OwnedSemaphorePermit>,
    /// The same bytes in the share of the client.
    charged: ChargedBytes,
    /// The last address that the client has claimed with right.
    checked: Option<SocketAddr>,
}

impl<'a> Inbound<'a> {
    pub(in crate::http) fn new(
        server: &'a HttpServer,
        client: &'a Arc<RemoteClient>,
        stream: Stream,
        buffer: BytesMut,
    ) -> Self {
        Self {
            server,
            client,
            stream,
            buffer,
            responses: Vec::new(),
            memory: None,
            charged: ChargedBytes::default(),
            checked: None,
        }
    }

    /// Delivers messages. Returns the connection with its unused bytes if another kind of request follows.
    pub(in crate::http) async fn serve(
        mut self,
        connection: &AcceptedConnection,
    ) -> Option<(Stream, BytesMut)> {
        let node = &self.server.node;
        let address = self.client.address;
        let Some(result) = connection.closed().run_until_cancelled(self.deliver_all(connection)).await else {
            node.report_incident(Incident::TooManyConnections, &address);
            return None;
        };
        if let Err(Closing::Rejected(error)) = &result {
            node.report_incident(Incident::BadHttp, &format_args!("{address}: {}", error.text));
            self.responses.extend(error.response().bytes());
        }
        self.flush().await.and(result).ok()?;
        Some((self.stream, self.buffer))
    }

    async fn deliver_all(&mut self, connection: &AcceptedConnection) -> Result<(), Closing> {
        let node = &self.server.node;
        let limits = self.server.node.http_limits();
        let identity = match node.security().policy() {
            None => Identity::Trusted,
            Some(policy) if policy.accepts_libprocess(self.client) => self.client.identity(),
            Some(_) => return Err(forbidden("This process accepts no libprocess messages from this client")),
        };
        let source = self.client.address.ip();
        if let Some(share) = node.security().policy().and_then(|policy| policy.share_of(&identity, source)) {
            self.charged = ChargedBytes::new(&node.connections().shares.empty_charge(share), limits);
        }
        let slow = |_| RequestError::new(StatusCode::REQUEST_TIMEOUT, "The message did not arrive in time");
        loop {
            // Some clients send an empty line after a body.
            self.buffer.advance(self.buffer.iter().take_while(|byte| matches!(byte, b'\r' | b'\n')).count());
            if self.buffer.is_empty() {
                self.buffer = BytesMut::new();
                self.fill().await?;
                continue;
            }
            let Some(head) = timeout(limits.head_timeout, self.read_head()).await.map_err(slow)?? else {
                return Ok(());
            };
            let MessageHead { from, to, name, framing, keeps_alive } = head;
            let body = timeout(limits.body_timeout, self.read_body(framing)).await.map_err(slow)??;
            connection.received();
            let message =
                ReceivedMessage { from, name, body, client: self.client.clone(), identity: identity.clone() };
            self.check_sender(&to, &message)?;
            let response = self.deliver(&to, message).await;
            self.responses.extend_from_slice(response.as_bytes());
            self.memory = None;
            self.charged.release();
            if !keeps_alive {
                return Err(Closing::Closed);
            }
        }
    }

    fn check_sender(&mut self, to: &str, message: &ReceivedMessage) -> Result<(), Closing> {
        let security = self.server.node.security();
        let claimed = message.from.address();
        if security.rejects(&message.identity) {
            return Err(forbidden("The certificate is revoked"));
        }
        let is_checked = CHECKS_ADDRESSES.unwrap_or(security.policy().is_some());
        if is_checked && self.checked != Some(claimed) && !message.comes_from(claimed) {
            let receiver = read(self.server.node.libprocess_receivers()).get(to).and_then(Weak::upgrade);
            let is_same_host = is_same_host(self.client.address.ip(), claimed.ip());
            if is_same_host && receiver.is_some_and(|receiver| receiver.accepts_any_user(&message.name)) {
                return Ok(());
            }
            // Source: libprocess.
            let mut text = format!(
                "UPID IP address validation failed: Message from {} was sent from IP {}",
                message.from,
                self.client.address.ip()
            );
            if is_same_host {
                text += ", by another user than the one who listens there, or on a connection that was closed too early to identify its user";
            }
            return Err(RequestError::bad(text).into());
        }
        self.checked = Some(claimed);
        Ok(())
    }

    async fn deliver(&self, to: &str, message: ReceivedMessage) -> &'static str {
        let node = &self.server.node;
        let from = message.from.clone();
        let name = message.name.clone();
        let report = |incident, reason: &str| {
            let [name, to] = [name.as_str(), to].map(|text| text.chars().take(100).collect::<String>());
            node.report_incident(
                incident,
                &format_args!("libprocess message {name:?} from {from} to {to:?}: {reason}"),
            );
        };
        let receiver = read(node.libprocess_receivers()).get(to).and_then(Weak::upgrade);
        match receiver {
            Some(receiver) => match receiver.receive(message).await {
                Ok(()) => {
                    if let Some((count, example)) = receiver.take_unknown_fields() {
                        node.report_incidents(Incident::UnknownField, count, &example);
                    }
                }
                Err(DropReason::Unknown) => report(Incident::UnknownMessage, "not supported"),
                Err(DropReason::Invalid(reason)) => report(Incident::Undecodable, &reason),
                Err(DropReason::Forbidden(reason)) => report(Incident::Forbidden, &reason),
            },
            None if node.has_actor(to) => {
                report(Incident::UnknownMessage, "the actor does not serve this protocol now")
            }
            None => {
                report(Incident::UnknownActor, "no such actor");
                return NOT_FOUND;
            }
        }
        ACCEPTED
    }

    /// Reads the head of a message. The head of another request stays in the buffer.
    async fn read_head(&mut self) -> Result<Option<MessageHead>, Closing> {
        let mut searched = 0;
        let limit = self.server.node.http_limits().head_bytes;
        loop {
            if let Some(end) = end_of_head(&self.buffer, searched) {
                return Ok(libprocess_message(&self.buffer[..end]).inspect(|_| self.buffer.advance(end)));
            }
            searched = self.buffer.len();
            if searched > limit {
                return Err(RequestError::large(limit).into());
            }
            self.fill().await?;
        }
    }

    async fn read_body(&mut self, framing: Framing) -> Result<Bytes, Closing> {
        let mut body = Vec::new();
        let start = Instant::now();
        if let Framing::Length(length) = framing {
            self.append(&mut body, length, start).await?;
            return Ok(body.into());
        }
        loop {
            let Some((line, length)) = chunk_size(&self.buffer)? else {
                self.fill_body(body.len(), start).await?;
                continue;
            };
            self.buffer.advance(line);
            if length == 0 {
                return self.skip_trailers(body.len(), start).await.map(|()| body.into());
            }
            self.append(&mut body, length, start).await?;
            while self.buffer.len() < 2 {
                self.fill_body(body.len(), start).await?;
            }
            if !self.buffer.starts_with(b"\r\n") {
                return Err(RequestError::bad("Invalid chunk: expecting a line break after it").into());
            }
            self.buffer.advance(2);
        }
    }

    /// Skips the lines after the last chunk, up to the empty one.
    async fn skip_trailers(&mut self, received: usize, start: Instant) -> Result<(), Closing> {
        let mut searched = 0;
        let limit = self.server.node.http_limits().head_bytes;
        loop {
            let end =
                if self.buffer.starts_with(b"\r\n") { Some(2) } else { end_of_head(&self.buffer, searched) };
            if let Some(end) = end {
                self.buffer.advance(end);
                return Ok(());
            }
            searched = self.buffer.len();
            if searched > limit {
                return Err(RequestError::large(limit).into());
            }
            self.fill_body(received, start).await?;
        }
    }

    /// Appends the next bytes to the body. Memory is only taken for bytes that have arrived.
    async fn append(&mut self, body: &mut Vec<u8>, length: u64, start: Instant) -> Result<(), Closing> {
        let end = usize::try_from(length).unwrap_or(usize::MAX).saturating_add(body.len());
        if end > self.server.node.http_limits().body_bytes {
            return Err(too_large(self.server).into());
        }
        loop {
            let count = self.buffer.len().min(end - body.len());
            // Small messages, such as pings, must pass even if others have taken all memory.
            if end > SMALL_FRAME_BYTES {
                let mut more =
                    self.server.memory.clone().try_acquire_many_owned(count as u32).map_err(|_| no_room())?;
                self.charged.add(count, &self.server.memory).map_err(RequestError::from)?;
                self.memory.take().into_iter().for_each(|held| more.merge(held));
                self.memory = Some(more);
            }
            body.extend_from_slice(&self.buffer[..count]);
            self.buffer.advance(count);
            if body.len() == end {
                return Ok(());
            }
            self.fill_body(body.len(), start).await?;
        }
    }

    /// Waits a moment for more of a body. A slow client must give its memory back if that is scarce.
    async fn fill_body(&mut self, received: usize, start: Instant) -> Result<(), Closing> {
        let is_scarce =
            self.server.memory.available_permits() < self.server.node.http_limits().bodies_bytes / 4;
        if is_scarce && self.memory.is_some() && is_too_slow(start.elapsed(), received) {
            return Err(no_room().into());
        }
        self.flush().await?;
        timeout(SLOW_CHECK_INTERVAL, self.fill()).await.unwrap_or(Ok(()))
    }

    async fn fill(&mut self) -> Result<(), Closing> {
        self.flush().await?;
        match read_some(&mut self.stream, |bytes| self.buffer.extend_from_slice(bytes)).await {
            Ok(1..) => Ok(()),
            Ok(0) | Err(_) => Err(Closing::Closed),
        }
    }

    async fn flush(&mut self) -> Result<(), Closing> {
        let responses = std::mem::take(&mut self.responses);
        let limit = self.server.node.http_limits().write_timeout;
        let write = async {
            self.stream.write_all(&responses).await?;
            self.stream.flush().await
        };
        // After an error, the messages that the client has sent before its exit are still read.
        timeout(limit, write).await.map(drop).map_err(|_| Closing::Closed)
    }
}

fn forbidden(text: &str) -> Closing {
    RequestError::new(StatusCode::FORBIDDEN, text).into()
}

/// Reads once, and holds no buffer while it waits: most connections are idle most of the time.
pub(super) async fn read_some(
    stream: &mut (impl AsyncRead + Unpin),
    mut consume: impl FnMut(&[u8]),
) -> io::Result<usize> {
    std::future::poll_fn(|cx| {
        let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut space = ReadBuf::uninit(&mut space);
        ready!(Pin::new(&mut *stream).poll_read(cx, &mut space))?;
        consume(space.filled());
        Poll::Ready(Ok(space.filled().len()))
    })
    .await
}
