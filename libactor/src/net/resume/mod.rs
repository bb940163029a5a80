//! Byte streams beneath TLS that continue on a new TCP connection when theirs breaks.
//!
//! The dialing side starts each connection with a magic and the random token of the stream. After [`OPEN_MAGIC`], frames
//! ([`ledger`]) follow at once. After [`RESUME_MAGIC`], the accepting side first replies whether it has that stream.
//!
//! The token is not encrypted. Whoever reads it on the network can end the stream, as with a forged reset of TCP, but TLS
//! still protects the content.

mod ledger;
mod session;

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

pub(crate) use session::Resumable;
use session::{Session, Status};

use super::dial::connect;
use super::frame::ConnectionError;
use crate::Node;
use crate::limits::{REDIAL_MAX, REDIAL_MIN};
use crate::sync::lock;

/// First byte of the dialing side.
pub(super) const FIRST_BYTE: u8 = OPEN_MAGIC[0];
const OPEN_MAGIC: [u8; 8] = *b"\x95lopen1\n";
const RESUME_MAGIC: [u8; 8] = *b"\x95lresum\n";
const KNOWN_MAGIC: [u8; 8] = *b"\x96lknown\n";
const UNKNOWN_MAGIC: [u8; 8] = *b"\x96lended\n";

/// The accepted streams of a node, by their tokens. Each counts as the connection that has opened it, which limits them.
#[derive(Default)]
pub(super) struct Sessions(Mutex<HashMap<u128, Arc<Session>>>);

async fn write_preface(socket: &mut TcpStream, magic: [u8; 8], token: u128) -> io::Result<()> {
    socket.write_all(&[&magic[..], &token.to_le_bytes()].concat()).await
}

async fn read_magic(socket: &mut TcpStream) -> io::Result<[u8; 8]> {
    socket.read_u64_le().await.map(u64::to_le_bytes)
}

/// Opens a stream on a new connection to the node at an address.
pub(super) async fn open(node: &Node, address: SocketAddr, mut socket: TcpStream) -> io::Result<Resumable> {
    let token = crate::entropy().ok_or_else(|| io::Error::other("the system provides no random numbers"))?;
    write_preface(&mut socket, OPEN_MAGIC, token).await?;
    let stream = Resumable::new(socket, false)?;
    node.spawn_task(
        DialedKeeper { node: node.clone(), address, token, session: stream.session.clone() }.run(),
    );
    Ok(stream)
}

/// Reads the preface of an accepted connection. Returns a stream if the connection opens a new one.
pub(super) async fn accept(node: &Node, mut socket: TcpStream) -> Result<Option<Resumable>, ConnectionError> {
    let magic = read_magic(&mut socket).await?;
    if magic != OPEN_MAGIC && magic != RESUME_MAGIC {
        return Err(ConnectionError::BadPreface);
    }
    let token = socket.read_u128_le().await?;
    let sessions = &node.connections().sessions.0;
    if magic == RESUME_MAGIC {
        let session = lock(sessions).get(&token).cloned();
        socket.write_all(if session.is_some() { &KNOWN_MAGIC } else { &UNKNOWN_MAGIC }).await?;
        if let Some(session) = session {
            session.attach(socket);
        }
        return Ok(None);
    }
    let mut sessions = lock(sessions);
    if sessions.contains_key(&token) {
        return Err(ConnectionError::BadPreface);
    }
    let stream = Resumable::new(socket, true)?;
    sessions.insert(token, stream.session.clone());
    node.spawn_task(keep_accepted(node.clone(), token, stream.session.clone()));
    Ok(Some(stream))
}

fn is_disconnected(status: Status) -> bool {
    !matches!(status, Status::Connected(_))
}

/// Serves an accepted stream, and ends it if it stays broken for the node's `silence`.
async fn keep_accepted(node: Node, token: u128, session: Arc<Session>) {
    let silence = node.config().silence;
    loop {
        match session.status() {
            Status::Connected(_) => {
                if timeout(silence, session.serve_until(is_disconnected)).await.is_err() {
                    session.shrink();
                }
            }
            broken @ Status::Broken(_) => {
                if timeout(silence, session.serve_until(|status| status != broken)).await.is_err() {
                    session.end(ErrorKind::TimedOut);
                }
            }
            Status::Ended => break,
        }
    }
    lock(&node.connections().sessions.0).remove(&token);
}

/// Serves a dialed stream, and replaces its connection if that is broken or silent.
struct DialedKeeper {
    node: Node,
    address: SocketAddr,
    token: u128,
    session: Arc<Session>,
}

impl DialedKeeper {
    async fn run(self) {
        let config = self.node.config();
        // An idle connection is silent for a whole heartbeat. Most of the remaining time is left for the attempts.
        let patience = config.heartbeat + config.silence.saturating_sub(config.heartbeat) / 4;
        loop {
            match self.session.status() {
                Status::Connected(last) if last.elapsed() < patience => self.serve(last + patience).await,
                Status::Connected(_)
                    if self.session.is_paused() || !self.node.expects_heartbeats_of(self.address) =>
                {
                    self.serve(Instant::now() + patience).await;
                }
                Status::Ended => return,
                status => self.reconnect(status).await,
            }
        }
    }

    /// Serves the connection until it breaks, or until a deadline.
    async fn serve(&self, deadline: Instant) {
        if timeout_at(deadline, self.session.serve_until(is_disconnected)).await.is_err() {
            self.session.shrink();
        }
    }

    /// Dials until the stream is resumed, has ended, or has left this status by itself.
    async fn reconnect(&self, status: Status) {
        let silence = self.node.config().silence;
        let deadline = Instant::now() + silence;
        // A slow attempt may hang or may be about to succeed, so the next one runs beside it.
        let mut attempts = FuturesUnordered::new();
        let mut latest = 0_u64;
        let mut next_attempt = Instant::now();
        let mut pause = REDIAL_MIN;
        let has_recovered = |now| now == Status::Ended || (now != status && !is_disconnected(now));
        loop {
            let (number, result) = tokio::select! {
                biased;
                Some(ended) = attempts.next() => ended,
                () = self.session.serve_until(has_recovered) => return,
                () = sleep_until(deadline) => {
                    if is_disconnected(self.session.status()) {
                        self.session.end(ErrorKind::TimedOut);
                    }
                    return;
                }
                () = sleep_until(next_attempt) => {
                    latest += 1;
                    attempts.push(async move { (latest, self.attempt().await) });
                    next_attempt = Instant::now() + (silence / 4).max(REDIAL_MIN);
                    continue;
                }
            };
            let error = match result {
                Ok(socket) => return self.session.attach(socket),
                Err(error) => error,
            };
            tracing::debug!(address = %self.address, %error, "cannot resume a connection");
            let is_final = matches!(&error, ConnectionError::Io(error)
                if matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::NotConnected));
            // A firewall may refuse new connections while the silent one is intact.
            if is_final && is_disconnected(self.session.status()) {
                return self.session.end(ErrorKind::ConnectionReset);
            }
            // A dialer may end an attempt in favor of the next one, which then needs time.
            if number == latest {
                next_attempt = Instant::now() + pause;
                pause = (pause * 2).min(REDIAL_MAX);
            }
        }
    }

    async fn attempt(&self) -> Result<TcpStream, ConnectionError> {
        let mut socket = connect(&self.node, self.address).await?;
        write_preface(&mut socket, RESUME_MAGIC, self.token).await?;
        match read_magic(&mut socket).await? {
            KNOWN_MAGIC => Ok(socket),
            UNKNOWN_MAGIC => {
                Err(io::Error::new(ErrorKind::NotConnected, "the peer has no such stream").into())
            }
            _ => Err(ConnectionError::BadPreface),
        }
    }
}
