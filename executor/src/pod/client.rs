//! Calls of the agent's v1 API, over its socket for default executors.
//!
//! A connection carries one call as a record in protobuf. The response is a record with the HTTP status (two bytes, big
//! endian) and the body; the output of a session follows in further records.

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

use bytes::{Buf, Bytes};
use libactor::Clock;
use protocol::pod::EXECUTOR_SOCKET;
use protocol::wire::v1::agent::Call;
use protocol::wire::{self, Format, recordio};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// Delay before a call is repeated while the agent restarts. Not in Mesos.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum size of a record from the agent, in bytes. Not in Mesos.
const MAX_RECORD_BYTES: usize = 1 << 20;
/// Status of an agent that cannot handle the call at the moment.
const UNAVAILABLE: u16 = 503;
/// Status for a container that the agent does not have.
pub(super) const NOT_FOUND: u16 = 404;
/// Status for a launch that has failed because a registry or another server is in trouble.
pub(super) const BAD_GATEWAY: u16 = 502;

pub(super) struct AgentClient {
    /// Open, because the mounts of the container may hide its path.
    directory: OwnedFd,
    pub(super) clock: Clock,
}

/// A call that the agent has rejected.
#[derive(Debug)]
pub(super) struct RejectedCall {
    pub(super) status: u16,
    pub(super) text: String,
}

/// The records that follow a response. Dropping them ends a session.
pub(super) struct FurtherRecords {
    stream: UnixStream,
    decoder: recordio::Decoder,
    complete: VecDeque<Bytes>,
}

impl AgentClient {
    pub(super) fn new(directory: OwnedFd, clock: Clock) -> Self {
        Self { directory, clock }
    }

    /// Makes a call, and repeats it until an agent responds. The session ends the executor if none does in time.
    pub(super) async fn call(&self, call: Call) -> Result<(Bytes, FurtherRecords), RejectedCall> {
        let request = recordio::record(&wire::encode(Format::Protobuf, &call));
        loop {
            match self.exchange(&request).await {
                Ok((200..300, body, records)) => return Ok((body, records)),
                Ok((UNAVAILABLE, ..)) | Err(_) => self.pause().await,
                Ok((status, body, _)) => {
                    return Err(RejectedCall { status, text: String::from_utf8_lossy(&body).into_owned() });
                }
            }
        }
    }

    /// Waits before a call is repeated.
    pub(super) async fn pause(&self) {
        self.clock.sleep(RETRY_INTERVAL).await;
    }

    async fn exchange(&self, request: &[u8]) -> io::Result<(u16, Bytes, FurtherRecords)> {
        let path = format!("/proc/self/fd/{}/{EXECUTOR_SOCKET}", self.directory.as_raw_fd());
        let mut stream = UnixStream::connect(path).await?;
        stream.write_all(request).await?;
        let decoder = recordio::Decoder::new(MAX_RECORD_BYTES);
        let mut records = FurtherRecords { stream, decoder, complete: VecDeque::new() };
        let mut response = records.next().await.ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok((response.try_get_u16()?, response, records))
    }
}

impl FurtherRecords {
    /// Returns the next record, or `None` if the connection has ended for any reason.
    pub(super) async fn next(&mut self) -> Option<Bytes> {
        while self.complete.is_empty() {
            let mut piece = Vec::with_capacity(1024);
            self.stream.read_buf(&mut piece).await.ok().filter(|count| *count > 0)?;
            self.complete.extend(self.decoder.feed(&piece).ok()?);
        }
        self.complete.pop_front()
    }
}
