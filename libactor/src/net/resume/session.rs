//! Moves the bytes of a resumable stream between its ledger and its current socket.
//!
//! The reader and the writer use the socket themselves. A third party, the keeper, replaces broken sockets, and moves
//! repeated bytes and acknowledgements while the others are idle or paused.

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::ledger::Ledger;
use crate::limits::{READ_BYTES, RESUME_WINDOW_BYTES};
use crate::sync::lock;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Party {
    Reader,
    Writer,
    Keeper,
}

/// A socket stores only one waker for each direction, so that one wakes all parties.
#[derive(Default)]
struct Wakers([AtomicWaker; 3]);

impl Wake for Wakers {
    fn wake(self: Arc<Self>) {
        self.0.iter().for_each(AtomicWaker::wake);
    }
}

/// The state of a session that its keeper acts on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    /// With the time at which the socket was attached, or has last delivered bytes.
    Connected(Instant),
    /// With that time of the last socket.
    Broken(Instant),
    Ended,
}

struct State {
    ledger: Ledger,
    socket: Option<TcpStream>,
    /// Whether a write to the socket has failed. The peer's last bytes may still be unread.
    has_write_failed: bool,
    last_received: Instant,
    /// Whether the peer is known to have this session. Otherwise, it cannot be resumed.
    is_established: bool,
    end: Option<ErrorKind>,
}

impl State {
    fn status(&self) -> Status {
        match (self.end, &self.socket) {
            (Some(_), _) => Status::Ended,
            (None, Some(_)) => Status::Connected(self.last_received),
            (None, None) => Status::Broken(self.last_received),
        }
    }

    fn is_readable(&self) -> bool {
        !self.ledger.unread().is_empty() || self.ledger.is_peer_closed()
    }

    fn end(&mut self, reason: ErrorKind) {
        self.end.get_or_insert(reason);
        self.socket = None;
    }

    fn send(&mut self, cx: &mut Context<'_>) {
        let Some(socket) = &self.socket else { return };
        while !self.has_write_failed && self.ledger.has_output() {
            // Unlike `poll_write`, this also works if the task has used up its budget, as it may have before a drop.
            match socket.try_write_vectored(&self.ledger.output()) {
                Ok(count) => self.ledger.sent(count),
                Err(error) if error.kind() == ErrorKind::WouldBlock => match socket.poll_write_ready(cx) {
                    Poll::Ready(result) => self.has_write_failed = result.is_err(),
                    Poll::Pending => return,
                },
                Err(_) => self.has_write_failed = true,
            }
        }
    }

    fn receive(&mut self, cx: &mut Context<'_>) {
        let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
        while let Some(socket) = &mut self.socket
            && (self.ledger.needs_input() || self.has_write_failed)
        {
            let mut buffer = ReadBuf::uninit(&mut space);
            let Poll::Ready(result) = Pin::new(socket).poll_read(cx, &mut buffer) else { return };
            if result.is_err() || buffer.filled().is_empty() {
                self.socket = None;
                if self.ledger.is_peer_closed() || !self.is_established {
                    self.end(ErrorKind::ConnectionReset);
                }
                return;
            }
            self.last_received = Instant::now();
            self.is_established = true;
            if let Err(error) = self.ledger.receive(buffer.filled()) {
                self.end(error.kind());
            }
        }
    }
}

/// One side of a resumable stream, shared by its parties.
pub(super) struct Session {
    state: Mutex<State>,
    wakers: Arc<Wakers>,
    wake_all: Waker,
}

impl Session {
    /// Continues on another socket, and closes the previous one.
    pub(super) fn attach(&self, socket: TcpStream) {
        let mut state = lock(&self.state);
        if state.end.is_none() {
            state.ledger.restart();
            state.socket = Some(socket);
            state.has_write_failed = false;
            state.last_received = Instant::now();
            self.wake_all.wake_by_ref();
        }
    }

    /// Makes the writer fail, and also the reader after the received bytes.
    pub(super) fn end(&self, reason: ErrorKind) {
        lock(&self.state).end(reason);
        self.wake_all.wake_by_ref();
    }

    pub(super) fn status(&self) -> Status {
        lock(&self.state).status()
    }

    /// Reports whether the reader is so far behind that the socket is not read, and thus only seems silent.
    pub(super) fn is_paused(&self) -> bool {
        !lock(&self.state).ledger.needs_input()
    }

    pub(super) fn shrink(&self) {
        lock(&self.state).ledger.shrink();
    }

    /// Serves the socket until the status meets a condition. Only the keeper may call this.
    pub(super) async fn serve_until(&self, condition: impl Fn(Status) -> bool) {
        poll_fn(|cx| {
            let mut state = self.enter(Party::Keeper, cx);
            self.transfer(Party::Keeper, &mut state);
            if condition(state.status()) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    fn enter(&self, party: Party, cx: &Context<'_>) -> MutexGuard<'_, State> {
        self.wakers.0[party as usize].register(cx.waker());
        lock(&self.state)
    }

    /// Uses the socket as far as possible, and wakes the other parties that can continue because of that.
    fn transfer(&self, caller: Party, state: &mut State) {
        let observe = |state: &State| {
            let for_writer = (state.ledger.has_room(), state.ledger.has_output());
            (state.is_readable(), for_writer, state.socket.is_some())
        };
        let (was_readable, for_writer_before, was_connected) = observe(state);
        let mut cx = Context::from_waker(&self.wake_all);
        state.send(&mut cx);
        state.receive(&mut cx);
        let (is_readable, for_writer, is_connected) = observe(state);
        for (party, has_news) in [
            (Party::Reader, is_readable != was_readable),
            (Party::Writer, for_writer != for_writer_before),
            (Party::Keeper, false),
        ] {
            if party != caller && (has_news || is_connected != was_connected) {
                self.wakers.0[party as usize].wake();
            }
        }
    }
}

/// A byte stream that outlives its sockets. Dropping it ends the session.
pub(crate) struct Resumable {
    pub(super) session: Arc<Session>,
    /// Address of this end of the first socket.
    pub(in crate::net) local_address: SocketAddr,
}

impl Resumable {
    pub(super) fn new(socket: TcpStream, is_established: bool) -> io::Result<Self> {
        let local_address = socket.local_addr()?;
        let state = Mutex::new(State {
            ledger: Ledger::new(RESUME_WINDOW_BYTES),
            socket: Some(socket),
            has_write_failed: false,
            last_received: Instant::now(),
            is_established,
            end: None,
        });
        let wakers = Arc::<Wakers>::default();
        let session = Arc::new(Session { state, wake_all: wakers.clone().into(), wakers });
        Ok(Self { session, local_address })
    }
}

impl Drop for Resumable {
    fn drop(&mut self) {
        let mut state = lock(&self.session.state);
        state.ledger.close();
        state.send(&mut Context::from_waker(Waker::noop()));
        drop(state);
        self.session.end(ErrorKind::NotConnected);
    }
}

impl AsyncRead for Resumable {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.session.enter(Party::Reader, cx);
        if !state.is_readable() {
            self.session.transfer(Party::Reader, &mut state);
        }
        if !state.is_readable() {
            return state.end.map_or(Poll::Pending, |reason| Poll::Ready(Err(reason.into())));
        }
        let count = state.ledger.unread().len().min(buffer.remaining());
        buffer.put_slice(&state.ledger.unread()[..count]);
        state.ledger.consume(count);
        if state.ledger.has_output() {
            self.session.transfer(Party::Reader, &mut state);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Resumable {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.session.enter(Party::Writer, cx);
        if state.end.is_some() || state.ledger.is_closed() {
            return Poll::Ready(Err(state.end.unwrap_or(ErrorKind::BrokenPipe).into()));
        }
        if !state.ledger.has_room() {
            // The write that has filled the window has also made the session wait for input.
            return Poll::Pending;
        }
        let count = slices.iter().map(|slice| state.ledger.write(slice)).sum();
        self.session.transfer(Party::Writer, &mut state);
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Waits until a socket has accepted all bytes.
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.session.enter(Party::Writer, cx);
        if state.ledger.has_output() {
            self.session.transfer(Party::Writer, &mut state);
        }
        if state.ledger.has_output() {
            return state.end.map_or(Poll::Pending, |reason| Poll::Ready(Err(reason.into())));
        }
        Poll::Ready(Ok(()))
    }

    /// Leaves the socket open, because acknowledgements may follow.
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        lock(&self.session.state).ledger.close();
        self.poll_flush(cx)
    }
}
