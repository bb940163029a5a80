//! Calls of the agent's v1 API, over its socket for default executors.
//!
//! [`EXECUTOR_SOCKET`] describes the records of a connection.
//!
//! The socket carries the calls without HTTP. The agent's port is unreachable from some container networks, and can
//! change with a restart.

use std::convert::Infallible;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use bytes::{Buf, Bytes};
use libactor::Clock;
use protocol::ContainerId;
use protocol::pod::{EXECUTOR_SOCKET, MemberLaunch};
use protocol::task::{ContainerResult, StatusCause};
use protocol::wire::v1::agent::Call;
use protocol::wire::v1::agent::call::{self, Type};
use protocol::wire::{self, Format, recordio};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::error::LaunchFailure;
use crate::process;

/// Delay before a call is repeated while the agent restarts. Not in Mesos.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum size of a record from the agent, in bytes. Not in Mesos.
const MAX_RECORD_BYTES: usize = 1 << 20;
/// Status of an agent that cannot handle the call at the moment.
const UNAVAILABLE: u16 = 503;
/// Status for a launch that has failed because a registry or another server is in trouble.
const BAD_GATEWAY: u16 = 502;

pub(super) struct AgentClient {
    /// Open, because the mounts of the container may hide its path.
    directory: OwnedFd,
    clock: Clock,
}

impl AgentClient {
    pub(super) fn new(directory: OwnedFd, clock: Clock) -> Self {
        Self { directory, clock }
    }

    /// Launches a container whose supervisor gets `link`.
    pub(super) async fn launch(
        &self,
        container: call::LaunchContainer,
        member: &MemberLaunch,
        link: BorrowedFd<'_>,
    ) -> Result<(), LaunchFailure> {
        let call =
            record(Type::LaunchContainer, Call { launch_container: Some(container), ..Call::default() });
        let member = serde_json::to_vec(member).expect("a launch must have only textual keys");
        self.call(&[&call[..], &recordio::record(&member)[..]].concat(), &[link]).await.map(drop)
    }

    /// Waits until nothing is left of a container.
    pub(super) async fn wait(&self, id: &ContainerId) -> ContainerResult {
        let wait_container = Some(call::WaitContainer { container_id: id.into() });
        let request = record(Type::WaitContainer, Call { wait_container, ..Call::default() });
        let error = match self.call(&request, &[]).await.map(|body| serde_json::from_slice(&body)) {
            Ok(Ok(result)) => return result,
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        ContainerResult { message: Some(error), ..ContainerResult::default() }
    }

    /// Requests the end of a container until the future is dropped.
    pub(super) async fn kill_repeatedly(&self, id: &ContainerId) -> Infallible {
        let kill_container = Some(call::KillContainer { container_id: id.into(), signal: None });
        let request = record(Type::KillContainer, Call { kill_container, ..Call::default() });
        loop {
            // Fails before the launch has reached the agent, and after the end.
            let _ = self.call(&request, &[]).await;
            self.clock.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Makes a call, and repeats it until an agent responds. The session ends the executor if none does in time.
    async fn call(&self, request: &[u8], descriptors: &[BorrowedFd<'_>]) -> Result<Bytes, LaunchFailure> {
        loop {
            match self.exchange(request, descriptors).await {
                Ok((200..300, body)) => return Ok(body),
                Ok((UNAVAILABLE, _)) | Err(_) => self.clock.sleep(RETRY_INTERVAL).await,
                Ok((status, body)) => {
                    let message = String::from_utf8_lossy(&body).into_owned();
                    let cause = (status == BAD_GATEWAY).then_some(StatusCause::TemporaryError);
                    return Err(LaunchFailure::Rejected { message, cause });
                }
            }
        }
    }

    /// Returns the status and the body of the response.
    async fn exchange(&self, request: &[u8], descriptors: &[BorrowedFd<'_>]) -> io::Result<(u16, Bytes)> {
        let path = format!("/proc/self/fd/{}/{EXECUTOR_SOCKET}", self.directory.as_raw_fd());
        let mut stream = UnixStream::connect(path).await?;
        // A new connection has room for this byte.
        process::send_descriptors(&stream, &[0], descriptors)?;
        stream.write_all(request).await?;
        let mut decoder = recordio::Decoder::new(MAX_RECORD_BYTES);
        loop {
            let mut piece = Vec::with_capacity(1024);
            if stream.read_buf(&mut piece).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            if let Some(mut response) = decoder.feed(&piece).map_err(io::Error::other)?.pop() {
                return Ok((response.try_get_u16()?, response));
            }
        }
    }
}

fn record(kind: Type, mut call: Call) -> Vec<u8> {
    call.set_type(kind);
    recordio::record(&wire::encode(Format::Protobuf, &call)).to_vec()
}
