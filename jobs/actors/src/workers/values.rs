//! The files with large values. Each task and the script have a directory of them, and the script knows which has which.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use libactor::{Node, Pid, Reply, Request, actor, message};
use tokio::time::{Instant, sleep};

use crate::limits::RETRY_INTERVAL;
use crate::process::request;

/// Size of the parts in which a file travels, in bytes.
const CHUNK_BYTES: u64 = 1 << 20;
/// Number of parts of one file that are under way at a time.
const OPEN_CHUNKS: usize = 4;
/// Time for which a task tries to reach another one. It outlasts the time in which the owner notices a dead host.
const PEER_PATIENCE: Duration = Duration::from_secs(20);

/// Reason why a value was not copied.
#[message]
#[derive(Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(super) enum CopyFailure {
    Unreadable(String),
    Unwritable(String),
    /// The target has no connection to the source.
    Unreachable(String),
    /// The script has closed one of the two workers, or has lost it.
    Interrupted(String),
}

/// A directory with values.
#[derive(Clone)]
pub(super) struct ValueStore(pub(super) PathBuf);

impl ValueStore {
    fn path(&self, name: &str) -> io::Result<PathBuf> {
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err(io::ErrorKind::InvalidFilename.into());
        }
        Ok(self.0.join(name))
    }

    fn read(&self, ReadValue { name, offset, length }: &ReadValue) -> Result<Bytes, CopyFailure> {
        let mut data = vec![0; CHUNK_BYTES.min(*length) as usize];
        let read =
            self.path(name).and_then(File::open).and_then(|file| file.read_exact_at(&mut data, *offset));
        read.map(|()| data.into()).map_err(|error| CopyFailure::Unreadable(error.to_string()))
    }

    pub(super) fn write(&self, WriteValue { name, offset, data }: &WriteValue) -> Result<(), CopyFailure> {
        let open = |path| OpenOptions::new().write(true).create(true).truncate(false).open(path);
        let written = self.path(name).and_then(open).and_then(|file| file.write_all_at(data, *offset));
        written.map_err(|error| CopyFailure::Unwritable(error.to_string()))
    }

    /// Removes a file, and returns the request that creates it elsewhere.
    pub(super) fn take(&self, name: &str) -> io::Result<WriteValue> {
        let data = std::fs::read(self.path(name)?)?.into();
        self.remove(name)?;
        Ok(WriteValue { name: name.to_owned(), offset: 0, data })
    }

    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.path(name)?)
    }
}

#[message(reply = Result<Bytes, CopyFailure>)]
#[derive(Clone)]
struct ReadValue {
    name: String,
    offset: u64,
    length: u64,
}

#[message(reply = Result<(), CopyFailure>)]
#[derive(Clone)]
pub(super) struct WriteValue {
    pub(super) name: String,
    offset: u64,
    data: Bytes,
}

/// Copies a file. A side without a server is the process that carries the request out. It can be repeated.
#[message(reply = Result<(), CopyFailure>)]
#[derive(Clone)]
pub(super) struct CopyValue {
    pub(super) source: Option<Pid>,
    pub(super) source_name: String,
    pub(super) target: Option<Pid>,
    pub(super) target_name: String,
    pub(super) bytes: u64,
}

/// Repeats a request that was lost with its connection, until the future is dropped.
pub(super) async fn request_until_answered<M: Request + Clone>(
    node: &Node,
    to: &Pid,
    message: M,
) -> M::Reply {
    loop {
        match request(node, to, message.clone()).await {
            Ok(reply) => return reply,
            Err(error) => tracing::debug!(%to, %error, "repeating a request to a task"),
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// The end of copies in one process.
#[derive(Clone)]
pub(super) struct ValueServer {
    pub(super) node: Node,
    pub(super) store: ValueStore,
    /// Whether this is the owner. Its supervisor decides when a task is unreachable.
    pub(super) is_owner: bool,
}

impl ValueServer {
    pub(super) async fn copy(&self, order: &CopyValue) -> Result<(), CopyFailure> {
        let offsets = futures_util::stream::iter((0..order.bytes).step_by(CHUNK_BYTES as usize));
        offsets.map(|offset| self.copy_chunk(order, offset)).buffer_unordered(OPEN_CHUNKS).try_collect().await
    }

    async fn copy_chunk(&self, order: &CopyValue, offset: u64) -> Result<(), CopyFailure> {
        let read = ReadValue { name: order.source_name.clone(), offset, length: order.bytes - offset };
        let data = match &order.source {
            None => self.store.read(&read)?,
            Some(source) if self.is_owner => request_until_answered(&self.node, source, read).await?,
            Some(source) => self.read_from_peer(source, read).await?,
        };
        let write = WriteValue { name: order.target_name.clone(), offset, data };
        match &order.target {
            None => self.store.write(&write),
            Some(target) => request_until_answered(&self.node, target, write).await,
        }
    }

    async fn read_from_peer(&self, source: &Pid, read: ReadValue) -> Result<Bytes, CopyFailure> {
        let start = Instant::now();
        loop {
            match request(&self.node, source, read.clone()).await {
                Ok(result) => return result,
                Err(_) if start.elapsed() < PEER_PATIENCE => sleep(RETRY_INTERVAL).await,
                Err(_) => return Err(CopyFailure::Unreachable(source.address().to_string())),
            }
        }
    }
}

#[actor]
impl ValueServer {
    fn serve_read(&mut self, read: ReadValue) -> Result<Bytes, CopyFailure> {
        self.store.read(&read)
    }

    fn serve_write(&mut self, write: WriteValue) -> Result<(), CopyFailure> {
        self.store.write(&write)
    }

    fn serve_copy(&mut self, order: CopyValue, reply: Reply<Result<(), CopyFailure>>) {
        let server = self.clone();
        libactor::task::spawn_local(async move { reply.send(server.copy(&order).await) });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_leave_the_store() {
        let store = ValueStore("/store".into());
        assert!(store.path("a1").is_ok());
        for name in ["", "..", "/etc/passwd", "a/b"] {
            assert!(store.path(name).is_err(), "{name}");
        }
    }
}
