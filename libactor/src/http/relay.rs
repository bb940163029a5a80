//! Passes a request on to another node, and its response back. Both are streamed at the pace of their readers.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use hyper::body::{Body, Frame, Incoming};
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, DATE, HOST, TRANSFER_ENCODING};
use hyper::rt::ReadBufCursor;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::request_stream::next_chunk;
use super::{HeaderMap, HttpBody, HttpRequest, HttpResponse};
use crate::Node;
use crate::net::Stream;

/// Timeout for the connection to the other node, including the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Size of a read, in bytes.
const READ_BYTES: usize = 16 << 10;

/// Destination of a relayed request.
#[derive(Debug)]
pub struct RelayTarget<'a> {
    /// Address of the other node.
    pub address: SocketAddr,
    /// Role that its certificate must name, if this node has a certificate.
    pub role: &'a str,
    /// Path on the other node.
    pub path: &'a str,
    /// Headers to send. None of the original request is passed on.
    pub headers: HeaderMap,
}

/// Sends the method and body of a request to another node, with the identity of this node, and returns its response.
///
/// # Errors
/// The other node cannot be reached, has another role, or does not respond with HTTP.
pub async fn relay(node: &Node, target: RelayTarget<'_>, request: HttpRequest) -> io::Result<HttpResponse> {
    let OpenResponse { head, body, connection } = send(node, target, request).await?;
    let (chunks, receiver) = mpsc::channel(1);
    crate::task::spawn(async move {
        tokio::select! {
            () = copy(body, &chunks) => {}
            () = chunks.closed() => {}
        }
        drop(connection);
    });
    Ok(HttpResponse { body: HttpBody::Interactive(receiver), ..head })
}

/// A response of another node whose body has not been read.
pub(super) struct OpenResponse {
    /// The status, and the headers that do not belong to the connection.
    pub(super) head: HttpResponse,
    pub(super) body: Incoming,
    /// Dropping this closes the connection.
    pub(super) connection: AbortOnDropHandle<hyper::Result<()>>,
}

/// Sends the method and body of a request over a new connection. The future is boxed, so that only this crate compiles it.
pub(super) fn send<'a>(
    node: &'a Node,
    target: RelayTarget<'a>,
    request: HttpRequest,
) -> BoxFuture<'a, io::Result<OpenResponse>> {
    Box::pin(async move {
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, connect(node, &target)).await??;
        let (mut sender, connection) = http1::handshake(ClientIo(stream)).await.map_err(io::Error::other)?;
        let connection = AbortOnDropHandle::new(crate::task::spawn(connection));
        let head = hyper::Request::builder().method(request.method).uri(target.path);
        let head = head.header(HOST, target.address.to_string());
        let (head, chunks) = match request.stream {
            Some(body) => {
                let chunks =
                    stream::unfold(body, |body| async { Some((body.next().await.transpose()?, body)) });
                (head, chunks.boxed())
            }
            None => {
                (head.header(CONTENT_LENGTH, request.body.len()), stream::iter([Ok(request.body)]).boxed())
            }
        };
        let mut outgoing = head.body(RelayedBody(chunks)).map_err(io::Error::other)?;
        outgoing.headers_mut().extend(target.headers);
        let (head, body) = sender.send_request(outgoing).await.map_err(io::Error::other)?.into_parts();

        let mut headers = head.headers;
        let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let content_type = content_type.unwrap_or_default().to_owned();
        for name in [CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, DATE, TRANSFER_ENCODING] {
            headers.remove(name);
        }
        let head = HttpResponse { content_type, headers, ..HttpResponse::empty(head.status) };
        Ok(OpenResponse { head, body, connection })
    })
}

async fn copy(mut body: Incoming, chunks: &mpsc::Sender<io::Result<Bytes>>) {
    while let Some(chunk) = next_chunk(&mut body).await
        && chunks.send(chunk).await.is_ok()
    {}
}

#[cfg_attr(not(feature = "encryption"), allow(unused_variables, reason = "only TLS needs the node"))]
async fn connect(node: &Node, target: &RelayTarget<'_>) -> io::Result<Stream> {
    let stream = TcpStream::connect(target.address).await?;
    stream.set_nodelay(true)?;
    #[cfg(feature = "encryption")]
    if let Some(tls) = node.security().tls() {
        let secured = tls.connect_https(stream, node.clock().now()).await?;
        let peer = secured.peer.map(|peer| peer.identity);
        if !peer.is_some_and(|peer| peer.role == target.role && !node.security().is_revoked(&peer.node)) {
            let problem = format!("it has no valid certificate with the role '{}'", target.role);
            return Err(io::Error::other(problem));
        }
        return Ok(Stream::Tls(Box::new(secured.stream)));
    }
    Ok(Stream::Plain(stream))
}

struct RelayedBody(BoxStream<'static, io::Result<Bytes>>);

impl Body for RelayedBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.0.poll_next_unpin(cx).map_ok(Frame::data)
    }
}

/// Adapts a connection to the traits of the HTTP client.
struct ClientIo(Stream);

impl hyper::rt::Read for ClientIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        mut out: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        let mut space = [0; READ_BYTES];
        let mut space = ReadBuf::new(&mut space[..out.remaining().min(READ_BYTES)]);
        ready!(Pin::new(&mut self.0).poll_read(cx, &mut space))?;
        out.put_slice(space.filled());
        Poll::Ready(Ok(()))
    }
}

impl hyper::rt::Write for ClientIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
