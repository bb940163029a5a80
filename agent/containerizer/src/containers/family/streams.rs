//! The agent's ends of the streams of sessions and terminals.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::sync::Mutex;

use bytes::Bytes;
use libactor::sync::lock;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use protocol::wire::v1::agent::process_io::data::Type as StreamName;
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;

use crate::interface::OutputChunk;

/// Maximum size of a chunk of output, in bytes. Clients of Mesos expect records of at most 64 KiB.
const CHUNK_BYTES: u64 = 32 << 10;

/// The agent's ends of a container's streams.
#[derive(Default)]
pub(super) struct Console {
    /// Locked by the attached client. Absent if the input is closed, or the supervisor has it.
    pub(super) input: tokio::sync::Mutex<Option<Port>>,
    /// Receivers of a session's output. Absent if it has ended.
    pub(super) clients: Mutex<Option<Vec<mpsc::Sender<OutputChunk>>>>,
}

/// A pipe, a socket or the master of a terminal.
pub(super) struct Port {
    pub(super) file: AsyncFd<File>,
    pub(super) is_terminal: bool,
}

impl Port {
    pub(super) fn new(file: impl Into<OwnedFd>) -> io::Result<Self> {
        let file = File::from(file.into());
        fcntl(&file, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        #[allow(
            deprecated,
            reason = "its successor is unsafe because of types that misreport their descriptor"
        )]
        Ok(Self { is_terminal: io::IsTerminal::is_terminal(&file), file: AsyncFd::new(file)? })
    }

    /// Returns the available data, or `None` at the end, which a terminal reports as an error.
    pub(super) async fn read(&self) -> Option<Bytes> {
        loop {
            let mut ready = self.file.readable().await.ok()?;
            let mut data = Vec::with_capacity(CHUNK_BYTES as usize);
            let read = self.file.get_ref().take(CHUNK_BYTES).read_to_end(&mut data);
            if !data.is_empty() {
                return Some(data.into());
            }
            // The runtime never clears a hangup, not even if the terminal is opened again.
            if ready.ready().is_read_closed() || read.err()?.kind() != io::ErrorKind::WouldBlock {
                return None;
            }
            ready.clear_ready();
        }
    }

    pub(super) async fn write(&self, mut data: &[u8]) -> io::Result<()> {
        while !data.is_empty() {
            let mut ready = self.file.writable().await?;
            if ready.ready().is_write_closed() {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            if let Ok(written) = ready.try_io(|file| file.get_ref().write(data)) {
                data = &data[written?..];
            }
        }
        Ok(())
    }
}

impl Console {
    pub(super) async fn close_input(&self) {
        *self.input.lock().await = None;
    }

    pub(super) async fn distribute(&self, port: Option<&Port>, name: StreamName) {
        let Some(port) = port else { return };
        while let Some(data) = port.read().await {
            let clients = lock(&self.clients).clone().unwrap_or_default();
            for client in clients {
                // Fails if the client has left.
                let _ = client.send(Ok((name, data.clone()))).await;
            }
        }
    }
}
