//! Sends the standard input and the size of the terminal to a container.

use std::io::{self, Cursor, Read};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use api::ApiError;
use libactor::sync::lock;
use protocol::wire::v1::agent::call::{AttachContainerInput, Type, attach_container_input};
use protocol::wire::v1::agent::process_io::data;
use protocol::wire::v1::agent::{Call, ProcessIo};
use protocol::wire::v1::tty_info::WindowSize;
use protocol::wire::{self, Format, process_io, recordio};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use super::{CHUNK_BYTES, RemoteConsole, call_of, spawn};
use crate::ClientError;

/// Interval of heartbeats in idle input. They keep the connection open, and only a failed write shows that the agent has
/// rejected the input. With the 30 seconds of Mesos, such a session would hang for a minute and a half.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// The size of the terminal, until it is sent.
type PendingSize = Arc<Mutex<Option<WindowSize>>>;

/// The input of a container.
#[derive(Clone)]
pub struct InputSender {
    messages: SyncSender<ProcessIo>,
    resized: PendingSize,
}

impl InputSender {
    /// Starts the thread that sends the input.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start(
        console: &RemoteConsole,
        on_failure: impl FnOnce(ClientError) + Send + 'static,
    ) -> io::Result<Self> {
        let (messages, receiver) = sync_channel(1);
        let resized = PendingSize::default();
        let current = Cursor::new(console.first_record());
        let mut body = InputBody {
            current,
            messages: receiver,
            resized: console.has_terminal.then(|| resized.clone()),
            is_closed: false,
        };
        let sending = console.clone();
        spawn(move || {
            sending
                .endpoint
                .stream(&mut body)
                .err()
                .and_then(|error| sending.input_failed(error))
                .map(on_failure)
        })?;
        Ok(Self { messages, resized })
    }

    /// Sends data as [`Self::send`] does, but blocks the thread.
    pub fn send_blocking(&self, bytes: Vec<u8>) -> bool {
        let send =
            |bytes: Vec<u8>| self.messages.send(process_io::data(data::Type::Stdin, bytes.into())).is_ok();
        if bytes.len() <= CHUNK_BYTES {
            return send(bytes);
        }
        // Agents limit the size of a record.
        bytes.chunks(CHUNK_BYTES).all(|chunk| send(chunk.to_vec()))
    }

    /// Sends data at the pace of the container; empty data ends the input. Returns `false` if the container takes no more.
    /// Its output reports the reason.
    pub async fn send(&self, bytes: Vec<u8>) -> bool {
        let input = self.clone();
        tokio::task::spawn_blocking(move || input.send_blocking(bytes)).await.unwrap_or(false)
    }

    /// Sends a whole stream, and then the end of the input.
    pub async fn send_all(&self, mut source: impl AsyncRead + Unpin) -> io::Result<()> {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let count = source.read(&mut buffer).await?;
            if !self.send(buffer[..count].to_vec()).await || count == 0 {
                return Ok(());
            }
        }
    }

    /// Sends the size of the terminal before the next message. Never waits.
    pub fn resize(&self, size: Option<WindowSize>) {
        *lock(&self.resized) = size;
        // Wakes the sending thread, which is busy if this fails.
        let _ = self.messages.try_send(process_io::heartbeat(HEARTBEAT_INTERVAL));
    }
}

impl RemoteConsole {
    fn first_record(&self) -> Vec<u8> {
        let kind = Some(attach_container_input::Type::ContainerId.into());
        record(AttachContainerInput {
            r#type: kind,
            container_id: Some(self.container_id.clone()),
            process_io: None,
        })
    }

    /// Checks that the container accepts input from this client. A stream shows a rejection only when it
    /// ends.
    pub fn check_input(&self) -> Result<(), ClientError> {
        self.endpoint.send(&self.first_record())
    }

    /// Returns `None` if the input has failed only because the container has ended: the rest of its output
    /// still counts.
    fn input_failed(&self, error: ClientError) -> Option<ClientError> {
        let error = self.check_input().err().unwrap_or(error);
        if error.is_not_found() {
            return None;
        }
        Some(ApiError::new(error.code(), format!("cannot send the input: {error}")).into())
    }
}

fn record(input: AttachContainerInput) -> Vec<u8> {
    let call = Call { attach_container_input: Some(input), ..call_of(Type::AttachContainerInput) };
    recordio::record(&wire::encode(Format::Protobuf, &call)).into()
}

/// The body of the request ATTACH_CONTAINER_INPUT.
struct InputBody {
    current: Cursor<Vec<u8>>,
    messages: Receiver<ProcessIo>,
    /// Absent without a terminal.
    resized: Option<PendingSize>,
    /// Whether the last record has been read.
    is_closed: bool,
}

impl Read for InputBody {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.position() == self.current.get_ref().len() as u64 && !self.is_closed {
            let size = self.resized.as_ref().and_then(|resized| lock(resized).take());
            let message = match size
                .map(process_io::window_size)
                .map_or_else(|| self.messages.recv_timeout(HEARTBEAT_INTERVAL), Ok)
            {
                Ok(message) => message,
                Err(RecvTimeoutError::Timeout) => process_io::heartbeat(HEARTBEAT_INTERVAL),
                Err(RecvTimeoutError::Disconnected) => return Ok(0),
            };
            self.is_closed =
                self.resized.is_none() && message.data.as_ref().is_some_and(|input| input.data().is_empty());
            let kind = Some(attach_container_input::Type::ProcessIo.into());
            self.current = Cursor::new(record(AttachContainerInput {
                r#type: kind,
                container_id: None,
                process_io: Some(message),
            }));
        }
        Read::read(&mut self.current, buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_input_is_sent_in_small_records() {
        let (messages, received) = sync_channel(100);
        let input = InputSender { messages, resized: PendingSize::default() };
        let bytes: Vec<u8> = (0..251).cycle().take(2 * CHUNK_BYTES + 1).collect();

        assert!(input.send_blocking(bytes.clone()));
        assert!(input.send_blocking(Vec::new()));

        let records: Vec<Vec<u8>> =
            received.try_iter().map(|message| message.data.unwrap().data().to_vec()).collect();
        let sizes: Vec<usize> = records.iter().map(Vec::len).collect();
        assert_eq!(sizes, [CHUNK_BYTES, CHUNK_BYTES, 1, 0]);
        assert_eq!(records.concat(), bytes);
    }
}
