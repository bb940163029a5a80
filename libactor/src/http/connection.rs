//! The socket of an HTTP connection, with deadlines: a client must send the head of a request in time and
//! read the response.
//!
//! The HTTP server behind it only receives complete heads, followed by the bytes that belong to the request.
//! The next request stays in the buffer here, so the end of the connection is detected while a response is
//! being sent. A request with chunked encoding is passed on as it arrives; this module does not detect its
//! end, nor later heads of that connection.

use std::future::Future;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf, BytesMut};
use hyper::rt::ReadBufCursor;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::{Instant, Sleep, sleep, timeout};

use super::HttpLimits;
use super::head::{Framing, RequestError, end_of_head, libprocess_message, validate};
use crate::limits::{HTTP_AHEAD_BYTES, HTTP_LINGER};
use crate::net::Stream;
use crate::net::activity::Activity;

/// Size of a read, in bytes.
const READ: usize = 16 << 10;

/// What the server may read next.
#[derive(Debug, PartialEq, Eq)]
enum ReadPhase {
    /// A head, once it is complete. The first `searched` bytes of the buffer have been searched for its end.
    Head { searched: usize },
    /// This number of further bytes of the request.
    Rest(u64),
    /// All further bytes.
    Raw,
}

/// An HTTP connection with deadlines.
pub(crate) struct HttpIo {
    stream: Stream,
    activity: Arc<Activity>,
    limits: Arc<HttpLimits>,
    /// Bytes that were read from the socket but not by the server.
    buffer: BytesMut,
    phase: ReadPhase,
    /// Number of bytes in empty lines before a head.
    blank: usize,
    /// Whether the client has closed its side.
    over: bool,
    /// Number of responses that had ended when everything was written.
    flushed: u64,
    awaits_flush: bool,
    read_by: Pin<Box<Sleep>>,
    /// Time since which a write is blocked, and its deadline.
    blocked: Option<(Instant, Pin<Box<Sleep>>)>,
    /// Reason for closing the connection that is sent to the client.
    rejection: Option<RequestError>,
    /// Reason for closing the connection, if the client caused it.
    fault: Option<&'static str>,
    /// The next request is a libprocess message, which ends the work of the HTTP server.
    pub(super) has_message: bool,
}

impl HttpIo {
    /// Returns the socket, and the bytes that were read but not used.
    pub(super) fn into_parts(self) -> (Stream, BytesMut) {
        (self.stream, self.buffer)
    }

    pub(crate) fn new(
        stream: Stream,
        buffer: BytesMut,
        activity: Arc<Activity>,
        limits: Arc<HttpLimits>,
    ) -> Self {
        Self {
            stream,
            activity,
            buffer,
            has_message: false,
            phase: ReadPhase::Head { searched: 0 },
            blank: 0,
            over: false,
            flushed: 0,
            awaits_flush: false,
            read_by: Box::pin(sleep(limits.head_timeout)),
            blocked: None,
            rejection: None,
            fault: None,
            limits,
        }
    }

    /// Sends the last response and closes the connection. Returns the reason, if the client caused it.
    pub(crate) async fn end(mut self) -> Option<String> {
        let fault = match &self.rejection {
            Some(rejection) => Some(rejection.text.clone()),
            None => self.fault.map(str::to_owned),
        };
        let between = matches!(self.phase, ReadPhase::Rest(0) | ReadPhase::Head { searched: 0 });
        let unread = self.rejection.is_some() || !self.buffer.is_empty() || !between;
        let last = self.rejection.take().map(|rejection| rejection.response());
        let said = async {
            if let Some(last) = last {
                self.stream.write_all(last.as_bytes()).await?;
            }
            self.stream.shutdown().await
        };
        let said = timeout(HTTP_LINGER, said).await;
        if unread && !self.over && matches!(said, Ok(Ok(()))) {
            // Closing while the client is sending would reset the connection, and the client might lose the
            // last response.
            let drain = async {
                let mut space = vec![0; READ];
                while self.stream.read(&mut space).await.is_ok_and(|count| count > 0) {}
            };
            // Whatever the result, the connection is closed now.
            let _ = timeout(HTTP_LINGER, drain).await;
        }
        fault
    }

    /// Reads available bytes into the buffer. Returns `false` if the client has closed its side.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        if self.over {
            return Poll::Ready(Ok(false));
        }
        let mut space = [MaybeUninit::uninit(); READ];
        let mut space = ReadBuf::uninit(&mut space);
        match Pin::new(&mut self.stream).poll_read(cx, &mut space) {
            Poll::Ready(Ok(())) => {
                self.over = space.filled().is_empty();
                self.buffer.extend_from_slice(space.filled());
                Poll::Ready(Ok(!self.over))
            }
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => {
                if self.buffer.is_empty() {
                    // Releases the memory: most connections are idle most of the time.
                    self.buffer = BytesMut::new();
                }
                Poll::Pending
            }
        }
    }

    /// Passes up to `at_most` bytes of the buffer to the server.
    fn pass_on(&mut self, at_most: u64, out: &mut ReadBufCursor<'_>) -> usize {
        let count =
            self.buffer.len().min(out.remaining()).min(usize::try_from(at_most).unwrap_or(usize::MAX));
        out.put_slice(&self.buffer[..count]);
        self.buffer.advance(count);
        count
    }

    /// Detects the end of the connection while a response is being sent. A client that has only closed its
    /// sending side may still read the response, as long as it regularly gets bytes to read.
    fn watch(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.activity.wake_at_end(cx.waker());
        while self.buffer.len() < HTTP_AHEAD_BYTES && !self.over {
            match self.poll_fill(cx) {
                Poll::Ready(Ok(true)) => {}
                Poll::Ready(Ok(false)) => {
                    self.activity.client_closed();
                    self.wait_for_response();
                }
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => break,
            }
        }
        if self.over { self.read_by.as_mut().poll(cx).map(Ok) } else { Poll::Pending }
    }

    /// Starts the deadline for a response after the client has closed its side.
    fn wait_for_response(&mut self) {
        let due = Instant::now() + self.limits.write_timeout;
        self.read_by.as_mut().reset(due);
    }

    /// Reads a head. Afterwards the head can be passed on, or the connection ends.
    fn poll_head(&mut self, searched: usize, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if searched == 0 {
            // Some clients send an empty line after a body.
            let blank = self.buffer.iter().take_while(|byte| matches!(byte, b'\r' | b'\n')).count();
            self.buffer.advance(blank);
            self.blank += blank;
        }
        if let Some(end) = end_of_head(&self.buffer, searched) {
            self.blank = 0;
            if cfg!(feature = "libprocess") && libprocess_message(&self.buffer[..end]).is_some() {
                self.has_message = true;
                return self.rejected();
            }
            match validate(&self.buffer[..end]) {
                Ok(Framing::Length(body)) => self.phase = ReadPhase::Rest(body.saturating_add(end as u64)),
                Ok(Framing::Chunks) => self.phase = ReadPhase::Raw,
                Err(rejection) => return self.reject(rejection),
            }
            return Poll::Ready(Ok(()));
        }
        if self.buffer.len() + self.blank > self.limits.head_bytes {
            return self.reject(RequestError::large(self.limits.head_bytes));
        }
        self.phase = ReadPhase::Head { searched: self.buffer.len() };
        match self.poll_fill(cx) {
            Poll::Ready(Ok(true)) => Poll::Ready(Ok(())),
            Poll::Ready(Ok(false)) if self.buffer.is_empty() => {
                // Connections normally end between two requests.
                self.phase = ReadPhase::Rest(0);
                Poll::Ready(Ok(()))
            }
            Poll::Ready(Ok(false)) => self.reject(RequestError::truncated()),
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => {
                let late = self.poll_head_timeout(cx);
                if late.is_ready() && !self.buffer.is_empty() {
                    return self.reject(RequestError::slow());
                }
                late
            }
        }
    }

    /// Returns an error when the next head is overdue. The time runs only while the connection is idle.
    fn poll_head_timeout(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_flushed() {
            return Poll::Pending;
        }
        self.read_by.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }

    /// Ends the connection with an error response, after the responses that come before it.
    fn reject(&mut self, rejection: RequestError) -> Poll<io::Result<()>> {
        self.rejection = Some(rejection);
        self.rejected()
    }

    fn rejected(&mut self) -> Poll<io::Result<()>> {
        if self.is_flushed() { Poll::Ready(Err(io::ErrorKind::InvalidData.into())) } else { Poll::Pending }
    }

    /// Whether all completed responses have been written. If not, reading continues once they are.
    fn is_flushed(&mut self) -> bool {
        self.awaits_flush = self.flushed != self.activity.ended();
        !self.awaits_flush
    }

    /// Starts or checks the deadline of a blocked write.
    fn poll_write_timeout(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        if self.activity.may_pause() {
            return Poll::Pending;
        }
        let now = Instant::now();
        let (since, timer) =
            self.blocked.get_or_insert_with(|| (now, Box::pin(sleep(self.limits.write_timeout))));
        loop {
            let cut = self.activity.cut_at().unwrap_or(*since);
            let give_up = cut.min(*since) + self.limits.write_timeout;
            let stalls = self.activity.stall_timeout().map(|patience| *since + patience);
            let due = stalls.unwrap_or(give_up).min(give_up);
            if timer.deadline() != due {
                timer.as_mut().reset(due);
            }
            if timer.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
            if due == give_up {
                return Poll::Ready(self.fail("the client does not read"));
            }
            self.activity.set_stalled();
        }
    }

    fn fail(&mut self, what: &'static str) -> io::Error {
        self.fault = Some(what);
        io::Error::new(io::ErrorKind::TimedOut, what)
    }

    /// Handles the result of a write.
    fn after_write(
        &mut self,
        cx: &mut Context<'_>,
        result: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if result.is_pending() {
            return self.poll_write_timeout(cx).map(Err);
        }
        self.blocked = None;
        self.activity.set_reading();
        if self.over {
            self.wait_for_response();
        }
        if self.activity.cut_at().is_some_and(|cut| cut + self.limits.write_timeout < Instant::now()) {
            return Poll::Ready(Err(self.fail("the client reads a cut stream too slowly")));
        }
        result
    }
}

impl hyper::rt::Read for HttpIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        mut out: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.rejection.is_some() || this.has_message {
            return this.rejected();
        }
        loop {
            match this.phase {
                ReadPhase::Head { .. } if this.activity.is_serving() => return this.watch(cx),
                ReadPhase::Head { searched } => match this.poll_head(searched, cx) {
                    Poll::Ready(Ok(())) if this.over && this.buffer.is_empty() => return Poll::Ready(Ok(())),
                    Poll::Ready(Ok(())) => {}
                    other => return other,
                },
                ReadPhase::Rest(0) => this.phase = ReadPhase::Head { searched: 0 },
                ReadPhase::Rest(left) => {
                    let count = this.pass_on(left, &mut out);
                    this.phase = ReadPhase::Rest(left - count as u64);
                    if count > 0 {
                        return Poll::Ready(Ok(()));
                    }
                    if !std::task::ready!(this.poll_fill(cx))? {
                        return Poll::Ready(Ok(()));
                    }
                }
                ReadPhase::Raw if this.activity.has_body() => return this.watch(cx),
                ReadPhase::Raw => {
                    if this.pass_on(u64::MAX, &mut out) > 0 {
                        return Poll::Ready(Ok(()));
                    }
                    match this.poll_fill(cx) {
                        Poll::Ready(Ok(true)) => {}
                        Poll::Pending if !this.activity.is_serving() => return this.poll_head_timeout(cx),
                        other => return other.map(|read| read.map(drop)),
                    }
                }
            }
        }
    }
}

impl hyper::rt::Write for HttpIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.after_write(cx, result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write_vectored(cx, bytes);
        self.after_write(cx, result)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The server calls this when it has written everything. TLS may still have bytes for the socket.
        if let Poll::Ready(Err(error)) = Pin::new(&mut self.stream).poll_flush(cx) {
            return Poll::Ready(Err(error));
        }
        let ended = self.activity.ended();
        if self.flushed != ended {
            self.flushed = ended;
            let due = Instant::now() + self.limits.head_timeout;
            self.read_by.as_mut().reset(due);
            if std::mem::take(&mut self.awaits_flush) {
                cx.waker().wake_by_ref();
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
