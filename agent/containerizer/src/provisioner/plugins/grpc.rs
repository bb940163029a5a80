//! Unary gRPC calls over a Unix socket.

use std::io;
use std::path::Path;

use prost::Message;

use super::CALL_TIMEOUT;
use crate::host::http::{MAX_DOCUMENT_BYTES, connect_unix};

/// Length of the flag for compression and the size that precede a message.
const PREFIX_BYTES: usize = 5;

/// Calls a method, given as `service/name`, and blocks. Only the status NOT_FOUND becomes an error of that kind.
pub(super) fn call<R: Message + Default>(
    socket: &Path,
    method: &str,
    request: &impl Message,
) -> io::Result<R> {
    let stream = connect_unix(socket, CALL_TIMEOUT)?;
    stream.set_nonblocking(true)?;
    let body = request.encode_to_vec();
    let body = [&[0][..], &(body.len() as u32).to_be_bytes(), &body].concat();
    let head =
        http::Request::post(format!("http://localhost/{method}")).header("content-type", "application/grpc");
    let head = head.header("te", "trailers").body(()).map_err(io::Error::other)?;
    let (status, reply) =
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let exchange = exchange(tokio::net::UnixStream::from_std(stream)?, head, body);
            tokio::time::timeout(CALL_TIMEOUT, exchange).await?.map_err(io::Error::other)
        })?;
    let text = |name| status.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let kind = match text("grpc-status") {
        "0" => return R::decode(reply.get(PREFIX_BYTES..).unwrap_or_default()).map_err(io::Error::other),
        "5" => io::ErrorKind::NotFound,
        _ => io::ErrorKind::Other,
    };
    Err(io::Error::new(
        kind,
        format!("{method}: {:.500} (status {})", text("grpc-message"), text("grpc-status")),
    ))
}

/// Returns the headers that have the status, and the body.
async fn exchange(
    stream: tokio::net::UnixStream,
    head: http::Request<()>,
    body: Vec<u8>,
) -> Result<(http::HeaderMap, Vec<u8>), h2::Error> {
    let (client, connection) = h2::client::handshake(stream).await?;
    tokio::spawn(connection);
    let (response, mut request) = client.ready().await?.send_request(head, false)?;
    request.send_data(body.into(), true)?;
    let (head, mut parts) = response.await?.into_parts();
    let mut reply = Vec::new();
    while !head.headers.contains_key("grpc-status") && reply.len() as u64 <= MAX_DOCUMENT_BYTES {
        let Some(part) = parts.data().await.transpose()? else {
            return Ok((parts.trailers().await?.unwrap_or_default(), reply));
        };
        parts.flow_control().release_capacity(part.len())?;
        reply.extend(part);
    }
    Ok((head.headers, reply))
}
