//! The socket on which default executors make their calls. Unlike the agent's port, it is reachable from every
//! network namespace, stays the same after a restart, and needs no token, because the kernel names the calling process.
//!
//! [`EXECUTOR_SOCKET`] describes the records of a connection.

use std::fs::{self, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;

use agent_base::host::terminal::{receive_descriptors, with_short_path};
use agent_base::interface::{Container, ContainerKind, PodMember};
use bytes::Bytes;
use libactor::http::{HttpBody, HttpResponse};
use protocol::pod::{EXECUTOR_SOCKET, MemberLaunch};
use protocol::wire::negotiate::BodyFormat;
use protocol::wire::v1::agent::Call;
use protocol::wire::{self, Format, recordio};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::unix::WriteHalf;
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;

use super::calls::Verb;
use super::{ContainerCall, ContainerClient, respond, rights};
use crate::edge::api::Api;
use crate::edge::error_response::ErrorResponse;
use crate::edge::limits::MAX_RECORD_BYTES;

/// Pause after a connection could not be accepted, usually for lack of descriptors. Not in Mesos.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Serves the socket until the result is dropped, if the containerizer supports nested containers.
#[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
pub(crate) fn listen(api: &Arc<Api>) -> io::Result<JoinSet<()>> {
    let mut server = JoinSet::new();
    if api.containers.is_some() {
        let path = api.work_dir.join(EXECUTOR_SOCKET);
        if path.exists() {
            fs::remove_file(&path)?;
        }
        let listener = with_short_path(&path, UnixListener::bind)?;
        fs::set_permissions(path, Permissions::from_mode(0o666))?;
        server.spawn(accept(api.clone(), listener));
    }
    Ok(server)
}

async fn accept(api: Arc<Api>, listener: UnixListener) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => drop(connections.spawn(serve(api.clone(), stream))),
                Err(_) => tokio::time::sleep(ACCEPT_RETRY_INTERVAL).await,
            },
            // An executor repeats a call whose connection has failed.
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn serve(api: Arc<Api>, mut stream: UnixStream) -> io::Result<()> {
    // Other processes are disconnected before they can send anything.
    let caller = stream.peer_cred()?.pid().and_then(|pid| api.containers.as_ref()?.default_executor(pid));
    let executor = caller.ok_or(io::ErrorKind::PermissionDenied)?;
    let mut decoder = recordio::Decoder::new(MAX_RECORD_BYTES);
    let (_, mut descriptors) =
        stream.async_io(Interest::READABLE, || receive_descriptors(&stream, &mut [0])).await?;
    let link = descriptors.pop();
    let mut records = Vec::new();
    while records.len() < 1 + usize::from(link.is_some()) {
        let mut piece = Vec::with_capacity(4096);
        if stream.read_buf(&mut piece).await? == 0 {
            return Ok(());
        }
        records.extend(decoder.feed(&piece).map_err(io::Error::other)?);
    }
    let (mut reader, writer) = stream.split();
    let exchange = async {
        send(writer, execute(&api, &*executor, &records, link).await.unwrap_or_else(Into::into)).await
    };
    tokio::select! {
        sent = exchange => sent,
        _ = reader.read_u8() => Ok(()),
    }
}

async fn execute(
    api: &Arc<Api>,
    executor: &dyn Container,
    records: &[Bytes],
    link: Option<OwnedFd>,
) -> Result<HttpResponse, ErrorResponse> {
    let mut call = wire::decode::<Call>(Format::Protobuf, &records[0]).map_err(ErrorResponse::bad_request)?;
    let mut call = ContainerCall::take(&mut call)?.ok_or_else(ErrorResponse::not_implemented)?;
    match (&mut call.verb, link) {
        (Verb::Launch(request), Some(link)) if request.kind != ContainerKind::Session => {
            let launch: MemberLaunch =
                serde_json::from_slice(&records[1]).map_err(ErrorResponse::bad_request)?;
            let borrowed = rights::check_needs(api, executor.origin(), &launch, request).await?;
            request.member = Some(Box::new(PodMember { launch, borrowed, link }));
        }
        (Verb::Wait | Verb::Kill(_), None) => {}
        _ => return Err(ErrorResponse::not_implemented()),
    }
    let client = ContainerClient::Executor(executor.id().clone());
    let response = if matches!(call.verb, Verb::Wait) {
        wait(api, &client, &call).await
    } else {
        respond(api, &client, call, BodyFormat::Single(Format::Protobuf), None).await
    };
    // If the whole container is being destroyed, the agent reports the tasks, because only it has the reason.
    executor.pid().map_or_else(|| Err(ErrorResponse::unavailable()), |_| response)
}

/// Responds with the whole result of a container. The response of Mesos has no field for a cause.
async fn wait(
    api: &Arc<Api>,
    client: &ContainerClient,
    call: &ContainerCall,
) -> Result<HttpResponse, ErrorResponse> {
    rights::check(api, client, call).await?;
    let containers = api.containers.as_ref().ok_or_else(ErrorResponse::not_implemented)?;
    Ok(HttpResponse::json(&containers.find(&call.id)?.ended().await))
}

async fn send(mut writer: WriteHalf<'_>, response: HttpResponse) -> io::Result<()> {
    let mut record = response.status.as_u16().to_be_bytes().to_vec();
    if let HttpBody::Full(body) = &response.body {
        record.extend(body);
    }
    writer.write_all(&recordio::record(&record)).await
}
