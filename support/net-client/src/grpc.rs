//! Unary gRPC calls over HTTP/2 without TLS, each on a connection of its own.
//!
//! Callers define the few messages that they need with `prost`, so the build needs no `protoc`.
//!
//! tonic's `Channel` is not used, because it reconnects and queues calls, and so would hide what a health check
//! tests.

use std::error::Error;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use http::uri::{PathAndQuery, Uri};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
pub use tonic::Code;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic_prost::ProstCodec;

/// Maximum size of the reply to a health check, in bytes. It has a single number.
const MAX_HEALTH_BYTES: usize = 16 << 10;

/// The reason why a call has no reply.
#[derive(Debug, thiserror::Error)]
pub enum GrpcError {
    /// The server has responded with an error, or with a message that cannot be decoded.
    #[error("{message:.500} (status {number})", number = i32::from(*code))]
    Status {
        /// The kind of the error, as gRPC defines it.
        code: Code,
        /// The server's explanation, which may be empty.
        message: String,
    },
    /// The server speaks another protocol.
    #[error("the server does not speak HTTP/2 without TLS")]
    NotHttp2,
    /// The call was not sent, or its connection has failed.
    #[error("{}", crate::root_cause(&**.0))]
    Transport(Box<dyn Error + Send + Sync>),
}

impl GrpcError {
    fn transport(error: impl Error + Send + Sync + 'static) -> Self {
        let cause = crate::root_cause(&error).downcast_ref::<h2::Error>();
        if cause.is_some_and(|cause| cause.is_library() && cause.is_go_away()) {
            return Self::NotHttp2;
        }
        Self::Transport(Box::new(error))
    }
}

impl From<tonic::Status> for GrpcError {
    fn from(status: tonic::Status) -> Self {
        // tonic also reports the errors of the connection as a status, but only these have a source.
        if status.source().is_some() {
            return Self::transport(status);
        }
        Self::Status { code: status.code(), message: status.message().to_owned() }
    }
}

/// Calls a method, given as `/package.Service/Method`, on a new connection. `authority` names the server.
///
/// # Errors
/// The connection fails, the server reports an error, or its reply is larger than `max_reply_bytes`.
///
/// # Cancel safety
/// Dropping the future cancels the call, and closes the connection.
pub async fn call<Request, Reply>(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    authority: &str,
    method: &str,
    request: Request,
    max_reply_bytes: usize,
) -> Result<Reply, GrpcError>
where
    Request: Message + 'static,
    Reply: Message + Default + 'static,
{
    let origin = Uri::try_from(format!("http://{authority}")).map_err(GrpcError::transport)?;
    let method = PathAndQuery::try_from(method).map_err(GrpcError::transport)?;
    let channel = Channel::open(Box::new(stream)).await?;
    let mut client = Grpc::with_origin(channel, origin).max_decoding_message_size(max_reply_bytes);
    client.ready().await.map_err(GrpcError::transport)?;
    let reply = client.unary(tonic::Request::new(request), method, ProstCodec::default()).await?;
    Ok(reply.into_inner())
}

/// An HTTP/2 connection as the service that tonic calls. tonic's own channel would reconnect and queue calls.
struct Channel(SendRequest<Body>);

impl Channel {
    /// Starts HTTP/2 on a stream. With the boxes, only this crate compiles the protocol, and only once.
    fn open(stream: Box<dyn ByteStream>) -> BoxFuture<'static, Result<Self, GrpcError>> {
        Box::pin(async move {
            let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
            let (sender, connection) = handshake.await.map_err(GrpcError::transport)?;
            // The task ends when the sender is dropped. Its error is also that of the call.
            tokio::spawn(connection);
            Ok(Self(sender))
        })
    }
}

/// A connection over TCP or a Unix socket.
trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

impl tower_service::Service<http::Request<Body>> for Channel {
    type Response = http::Response<Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, hyper::Result<Self::Response>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}

/// The health of a service. Source: gRPC's `health.proto`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ServingStatus {
    /// The server does not know the health, or has reported a status that is not listed here.
    Unknown = 0,
    /// The service handles requests.
    Serving = 1,
    /// The service exists, but handles no requests.
    NotServing = 2,
}

#[derive(Message)]
struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Message)]
struct HealthCheckResponse {
    #[prost(enumeration = "ServingStatus", tag = "1")]
    status: i32,
}

/// Calls `grpc.health.v1.Health/Check` for a service. The empty name stands for the whole server.
///
/// # Errors
/// As [`call`]. A server that has no health service, or does not know the service, reports an error.
///
/// # Cancel safety
/// As [`call`].
pub async fn check_health(address: SocketAddr, service: &str) -> Result<ServingStatus, GrpcError> {
    let stream = TcpStream::connect(address).await.map_err(GrpcError::transport)?;
    // A call consists of several small writes, which must not wait for each other's acknowledgement.
    stream.set_nodelay(true).map_err(GrpcError::transport)?;
    let request = HealthCheckRequest { service: service.to_owned() };
    let method = "/grpc.health.v1.Health/Check";
    let reply: HealthCheckResponse =
        call(stream, &address.to_string(), method, request, MAX_HEALTH_BYTES).await?;
    Ok(reply.status())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Serves one call with a body and a status, and returns the result of the health check.
    async fn check_against(body: Vec<u8>, status: u16) -> Result<ServingStatus, GrpcError> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(async move {
            let mut connection = h2::server::handshake(listener.accept().await.unwrap().0).await.unwrap();
            let (request, mut respond) = connection.accept().await.unwrap().unwrap();
            tokio::spawn(async move { connection.accept().await.map(drop) });
            assert_eq!(request.uri().path(), "/grpc.health.v1.Health/Check");
            let mut request = request.into_body();
            assert_eq!(request.data().await.unwrap().unwrap(), &b"\0\0\0\0\x06\x0a\x04shop"[..]);
            let mut reply = respond.send_response(http::Response::new(()), false).unwrap();
            reply.send_data(body.into(), false).unwrap();
            let trailers = http::HeaderMap::from_iter([("grpc-status".parse().unwrap(), status.into())]);
            reply.send_trailers(trailers).unwrap();
            request
        });
        let result = check_health(address, "shop").await;
        drop(server.await.unwrap());
        result
    }

    #[tokio::test]
    async fn status_of_a_service_is_returned() {
        for (body, expected) in [
            (vec![0, 0, 0, 0, 2, 8, 1], ServingStatus::Serving),
            (vec![0, 0, 0, 0, 2, 8, 2], ServingStatus::NotServing),
            (vec![0, 0, 0, 0, 2, 8, 3], ServingStatus::Unknown),
            (vec![0; 5], ServingStatus::Unknown),
        ] {
            assert_eq!(check_against(body, 0).await.unwrap(), expected);
        }
    }

    #[tokio::test]
    async fn errors_and_large_replies_are_reported() {
        let missing = check_against(Vec::new(), 5).await.unwrap_err();
        assert!(matches!(missing, GrpcError::Status { code: Code::NotFound, .. }), "{missing:?}");
        let large = check_against(vec![0, 1, 0, 0, 0], 0).await.unwrap_err();
        assert!(matches!(large, GrpcError::Status { code: Code::OutOfRange, .. }), "{large:?}");
    }

    #[tokio::test]
    async fn server_of_another_protocol_is_recognized() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.windows(4).any(|bytes| bytes == b"shop") {
                assert_ne!(stream.read_buf(&mut request).await.unwrap(), 0);
            }
            stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
            stream
        };
        let (result, _open) = tokio::join!(check_health(listener.local_addr().unwrap(), "shop"), serve);
        assert!(matches!(result, Err(GrpcError::NotHttp2)), "{result:?}");
    }

    #[tokio::test]
    async fn cancelled_call_closes_its_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let check = check_health(listener.local_addr().unwrap(), "shop");
        let accept = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_u8().await.unwrap();
            stream
        };
        let mut stream = tokio::select! {
            result = check => panic!("{result:?}"),
            stream = accept => stream,
        };
        let mut rest = Vec::new();
        tokio::time::timeout(Duration::from_secs(30), stream.read_to_end(&mut rest)).await.unwrap().unwrap();
    }
}
