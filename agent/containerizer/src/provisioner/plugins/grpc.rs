//! Blocking gRPC calls over a Unix socket.

use std::io;
use std::path::Path;

use net_client::csi_secrets::CsiSecrets;
use net_client::grpc::{Code, GrpcError};
use prost::Message;

use super::CALL_TIMEOUT;
use crate::downloads::http::connect_unix;

/// Calls a method, given as `service/name`. Only the status NOT_FOUND becomes an error of that kind, and no error
/// quotes the request's `secrets`.
pub(super) fn call<R: Message + Default + 'static>(
    socket: &Path,
    method: &str,
    request: impl Message + 'static,
    secrets: &CsiSecrets,
) -> io::Result<R> {
    let stream = connect_unix(socket, CALL_TIMEOUT)?;
    stream.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let reply = runtime.block_on(async {
        let stream = tokio::net::UnixStream::from_std(stream)?;
        let call = net_client::csi::call(stream, method, request);
        tokio::time::timeout(CALL_TIMEOUT, call).await.map_err(io::Error::from)
    })?;
    reply.map_err(|error| {
        let kind = match error {
            GrpcError::Status { code: Code::NotFound, .. } => io::ErrorKind::NotFound,
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, format!("{method}: {}", secrets.hide_in(error)))
    })
}
