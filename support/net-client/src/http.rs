//! Asynchronous HTTP/1 requests to an address, each on a connection of its own.
//!
//! No task is spawned: a request makes progress only while it is polled, and dropping it closes the
//! connection. The caller sets the timeout, and follows redirects.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{self, HeaderMap};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::trust::unverified_config;

/// Maximum size of the head of a response, in bytes.
pub const MAX_HEAD_BYTES: usize = 64 << 10;
/// Maximum number of headers in a response.
const MAX_HEADERS: usize = 512;

/// The protection of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encryption {
    /// Plain HTTP, without any protection.
    None,
    /// TLS with any certificate, as with `curl -k`. It shows that a server responds, but not who that is.
    UnverifiedTls,
}

/// The reason why a request has no response.
#[derive(Debug, thiserror::Error)]
pub enum GetError {
    /// The path or a header has characters that HTTP does not allow, or is too long.
    #[error("invalid request: {0}")]
    Request(#[from] http::Error),
    /// No connection was established.
    #[error("cannot connect to {0}: {1}")]
    Connect(SocketAddr, #[source] io::Error),
    /// The server does not speak TLS, or has rejected the handshake.
    #[error("TLS handshake with {0} failed: {1}")]
    Handshake(SocketAddr, #[source] io::Error),
    /// The server has closed the connection before the end of the head.
    #[error("{0} closed the connection without a response")]
    Closed(SocketAddr),
    /// The head of the response is larger than [`MAX_HEAD_BYTES`], or has too many headers.
    #[error("invalid response from {0}: the head exceeds {MAX_HEAD_BYTES} bytes or {MAX_HEADERS} headers")]
    HeadTooLarge(SocketAddr),
    /// The first line of the response has no valid status.
    #[error("invalid response from {0}: it has no status code")]
    NoStatus(SocketAddr),
    /// The response cannot be parsed.
    #[error("invalid response from {0}: it is not HTTP/1")]
    NotHttp(SocketAddr),
    /// The connection has failed.
    #[error("no response from {0}: {cause}", cause = crate::root_cause(.1))]
    Interrupted(SocketAddr, #[source] hyper::Error),
}

impl GetError {
    fn of_exchange(address: SocketAddr, error: hyper::Error) -> Self {
        if error.is_parse_too_large() {
            Self::HeadTooLarge(address)
        } else if error.is_parse_status() {
            Self::NoStatus(address)
        } else if error.is_parse() {
            Self::NotHttp(address)
        } else if error.is_incomplete_message() {
            Self::Closed(address)
        } else {
            Self::Interrupted(address, error)
        }
    }
}

/// Reads from and writes to a connection while it is polled. Never completes.
type ConnectionDriver = Pin<Box<dyn Future<Output = Infallible> + Send>>;

/// A response whose body has not been read yet.
pub struct OpenResponse {
    /// The final status: informational responses are skipped.
    pub status: StatusCode,
    /// The headers of the final response.
    pub headers: HeaderMap,
    address: SocketAddr,
    body: Incoming,
    connection: ConnectionDriver,
}

impl OpenResponse {
    /// Returns the `Location` header, if there is one. Bytes that are not UTF-8 are replaced.
    pub fn location(&self) -> Option<String> {
        Some(String::from_utf8_lossy(self.headers.get(header::LOCATION)?.as_bytes()).into_owned())
    }

    /// Returns the body, or its first `max_bytes` if it is longer.
    ///
    /// # Errors
    /// The connection fails before either.
    pub async fn read(mut self, max_bytes: usize) -> Result<Vec<u8>, GetError> {
        let mut body = Vec::new();
        while body.len() < max_bytes
            && let Some(part) = self.next_part().await?
        {
            body.extend_from_slice(&part[..part.len().min(max_bytes - body.len())]);
        }
        Ok(body)
    }

    /// Reads the body without keeping it, up to about `max_bytes`, so that the server can finish its response.
    pub async fn discard(mut self, mut max_bytes: usize) {
        while max_bytes > 0
            && let Ok(Some(part)) = self.next_part().await
        {
            max_bytes = max_bytes.saturating_sub(part.len());
        }
    }

    async fn next_part(&mut self) -> Result<Option<Bytes>, GetError> {
        let frame = drive(&mut self.connection, self.body.frame()).await.transpose();
        let frame = frame.map_err(|error| GetError::Interrupted(self.address, error))?;
        // The only other kind of frame has the trailers, which end the body.
        Ok(frame.and_then(|frame| frame.into_data().ok()))
    }
}

/// Sends a GET request, and returns when the head of the response has arrived. `path` includes the query, and
/// must be escaped.
///
/// # Errors
/// There is no valid response. Any status counts as a response.
///
/// # Cancel safety
/// Dropping the future closes the connection.
pub fn get<'a>(
    address: SocketAddr,
    encryption: Encryption,
    path: &'a str,
    headers: &'a [(&'a str, &'a str)],
) -> BoxFuture<'a, Result<OpenResponse, GetError>> {
    // With the box, only this crate compiles the client.
    Box::pin(async move {
        let mut request = Request::get(path).header(header::HOST, address.to_string());
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.header(header::CONNECTION, "close").body(Empty::new())?;
        let stream = TcpStream::connect(address).await.map_err(|error| GetError::Connect(address, error))?;
        let exchanged = match encryption {
            Encryption::None => exchange(stream, address, request).await,
            Encryption::UnverifiedTls => {
                let stream =
                    TlsConnector::from(unverified_config()).connect(address.ip().into(), stream).await;
                exchange(stream.map_err(|error| GetError::Handshake(address, error))?, address, request).await
            }
        };
        exchanged.map_err(|error| GetError::of_exchange(address, error))
    })
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    address: SocketAddr,
    request: Request<Empty<Bytes>>,
) -> hyper::Result<OpenResponse> {
    // The servers of tasks are often improvised, so this accepts what curl accepts.
    let handshake = http1::Builder::new()
        .title_case_headers(true)
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .ignore_invalid_headers_in_responses(true)
        .max_headers(MAX_HEADERS)
        .max_header_size(MAX_HEAD_BYTES)
        .max_buf_size(MAX_HEAD_BYTES)
        .handshake(TokioIo::new(WriteFirst { stream, has_written: false, reader: None }));
    let (mut sender, connection) = handshake.await?;
    let mut connection: ConnectionDriver = Box::pin(async move {
        // The response or its body reports the same error.
        let _ = connection.await;
        std::future::pending().await
    });
    let (head, body) = drive(&mut connection, sender.send_request(request)).await?.into_parts();
    Ok(OpenResponse { status: head.status, headers: head.headers, address, body, connection })
}

async fn drive<T>(connection: &mut ConnectionDriver, work: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        never = connection => match never {},
        done = work => done,
    }
}

/// A stream from which nothing is read until something has been written. A server such as `echo ... | nc -l`
/// responds before it has received the request, which hyper would reject.
struct WriteFirst<S> {
    stream: S,
    has_written: bool,
    reader: Option<Waker>,
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteFirst<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.has_written {
            self.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteFirst<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.has_written = true;
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    /// Makes a request to a server that has sent these bytes already, and sends no further ones.
    async fn respond(bytes: &[u8]) -> (Result<OpenResponse, GetError>, impl Sized) {
        let address = "127.0.0.1:80".parse().unwrap();
        let (client, mut server) = tokio::io::duplex(1 << 20);
        server.write_all(bytes).await.unwrap();
        server.shutdown().await.unwrap();
        let response = exchange(client, address, Request::new(Empty::new())).await;
        (response.map_err(|error| GetError::of_exchange(address, error)), server)
    }

    #[tokio::test]
    async fn incomplete_heads_are_no_responses() {
        let whole = b"HTTP/1.1 302 Found\r\nlocation:  /x \r\nContent-Length: 3\r\n\r\nabc";
        for end in 0..whole.len() - 3 {
            assert!(matches!(respond(&whole[..end]).await.0, Err(GetError::Closed(_))), "{end}");
        }
        let (response, _server) = respond(whole).await;
        let response = response.unwrap();
        assert_eq!(response.status, 302);
        assert_eq!(response.location().as_deref(), Some("/x"));
        assert_eq!(response.read(2).await.unwrap(), b"ab");
    }

    #[tokio::test]
    async fn improvised_responses_are_accepted() {
        for bytes in [&b"HTTP/1.0 200\n\nbody"[..], b"HTTP/1.1 200 OK\nno header\nName : value\n\nbody"] {
            let (response, _server) = respond(bytes).await;
            assert_eq!(response.unwrap().read(100).await.unwrap(), b"body");
        }
    }

    #[tokio::test]
    async fn invalid_responses_are_rejected() {
        for bad in [&b"SSH-2.0-x\r\n"[..], b"HTTP/2 200\r\n\r\n", b"\0", b"HTTP/1.1\r\n\r\n"] {
            assert!(matches!(respond(bad).await.0, Err(GetError::NotHttp(_))), "{bad:?}");
        }
        for bad in [&b"HTTP/1.1 20\r\n\r\n"[..], b"HTTP/1.1 abc\r\n\r\n", b"HTTP/1.1 -20 x\n\n"] {
            assert!(matches!(respond(bad).await.0, Err(GetError::NoStatus(_))), "{bad:?}");
        }
    }
}
