//! The frames between a script and its workers. `python/src/meseta/_wire.py` describes each kind.

use std::io;
use std::sync::Mutex;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use libactor::sync::lock;
use protocol::output::Stream;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{Notify, mpsc};

/// Size of a frame's kind, number and length, in bytes.
const HEAD_BYTES: usize = 17;
/// Room for one read from a socket, in bytes.
const READ_BYTES: usize = 64 << 10;
/// Maximum size of the frames in one message, in bytes. A larger frame is divided.
const MAX_CHUNK_BYTES: usize = 1 << 20;

/// The kinds of frames that this program handles. It passes all others on.
pub(super) mod kind {
    pub(crate) const START: u8 = 1;
    pub(crate) const CALL: u8 = 4;
    pub(crate) const CONCURRENT_CALL: u8 = 5;
    pub(crate) const ABORT: u8 = 6;
    pub(crate) const CANCEL: u8 = 7;
    pub(crate) const KILL: u8 = 8;
    pub(crate) const RESUME: u8 = 9;
    pub(crate) const EXIT: u8 = 11;
    pub(crate) const QUIT: u8 = 12;
    pub(crate) const DROP_BLOB: u8 = 13;
    pub(crate) const ACCEPT_DIRECT_CALLS: u8 = 14;
    pub(crate) const REPLY: u8 = 17;
    pub(crate) const RETURNED: u8 = 18;
    pub(crate) const LEAVING: u8 = 19;
    pub(crate) const ENDED: u8 = 20;
    pub(crate) const DIRECT_CALL: u8 = 23;
    pub(crate) const DIRECT_REPLY: u8 = 24;
    pub(crate) const ADOPTED: u8 = 25;
    pub(crate) const REFUSED: u8 = 26;
    pub(crate) const LOST: u8 = 27;
    pub(crate) const DIRECT_CANCEL: u8 = 28;
    pub(crate) const MESSAGE: u8 = 29;
    pub(crate) const DATA: u8 = 30;
    pub(crate) const STDOUT: u8 = 31;
    pub(crate) const STDERR: u8 = 32;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WorkerFrame {
    pub(super) kind: u8,
    /// Identifies a call, a request or a worker.
    pub(super) number: i64,
    pub(super) body: Bytes,
}

impl WorkerFrame {
    pub(super) fn empty(kind: u8, number: i64) -> Self {
        Self { kind, number, body: Bytes::new() }
    }

    pub(super) fn write_to(&self, buffer: &mut BytesMut) {
        buffer.put_u8(self.kind);
        buffer.put_i64_le(self.number);
        buffer.put_u64_le(self.body.len() as u64);
        buffer.put_slice(&self.body);
    }

    /// Removes the complete frames from the start of a buffer.
    pub(super) fn split_from(buffer: &mut BytesMut) -> Vec<Self> {
        std::iter::from_fn(|| Self::split_one(buffer)).collect()
    }

    fn split_one(buffer: &mut BytesMut) -> Option<Self> {
        let mut head = buffer.get(..HEAD_BYTES)?;
        let kind = head.get_u8();
        let number = head.get_i64_le();
        let length = usize::try_from(head.get_u64_le()).ok()?;
        if buffer.len() - HEAD_BYTES < length {
            return None;
        }
        buffer.advance(HEAD_BYTES);
        Some(Self { kind, number, body: buffer.split_to(length).freeze() })
    }
}

/// Reads once, and returns the frames that are then complete, or `None` at the end of the stream.
///
/// # Cancel safety
/// No bytes are lost.
pub(super) async fn read_frames(
    socket: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
) -> io::Result<Option<Vec<WorkerFrame>>> {
    buffer.reserve(READ_BYTES);
    let count = socket.read_buf(buffer).await?;
    Ok((count > 0).then(|| WorkerFrame::split_from(buffer)))
}

/// Removes the bytes for one message from the start of a buffer.
pub(super) fn split_chunk(buffer: &mut BytesMut) -> Bytes {
    buffer.split_to(buffer.len().min(MAX_CHUNK_BYTES)).freeze()
}

/// Bytes that wait for a slow receiver. Their sender must never wait, so the script limits the number of its calls.
#[derive(Default)]
pub(super) struct FrameQueue {
    bytes: Mutex<BytesMut>,
    filled: Notify,
}

impl FrameQueue {
    pub(super) fn fill(&self, write: impl FnOnce(&mut BytesMut)) {
        write(&mut lock(&self.bytes));
        self.filled.notify_one();
    }

    pub(super) async fn next_chunk(&self) -> Bytes {
        loop {
            let chunk = split_chunk(&mut lock(&self.bytes));
            if !chunk.is_empty() {
                return chunk;
            }
            self.filled.notified().await;
        }
    }
}

/// The way to the script.
#[derive(Clone, Debug)]
pub(crate) struct ScriptOutput(pub(super) mpsc::Sender<WorkerFrame>);

impl ScriptOutput {
    /// Passes on the output of a task. It blocks while the script does not read.
    pub(crate) fn print(&self, stream: Stream, text: &[u8]) -> io::Result<()> {
        let kind = match stream {
            Stream::Stdout => kind::STDOUT,
            Stream::Stderr => kind::STDERR,
        };
        let frame = WorkerFrame { kind, number: 0, body: Bytes::copy_from_slice(text) };
        self.0.blocking_send(frame).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    pub(super) async fn send(&self, frame: WorkerFrame) {
        // An error means that the script has ended, which ends this process too.
        drop(self.0.send(frame).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_survive_any_division() {
        let frames = [
            WorkerFrame::empty(kind::EXIT, -1),
            WorkerFrame { kind: kind::CALL, number: 7, body: Bytes::from_static(b"call") },
        ];
        let mut stream = BytesMut::new();
        frames.iter().for_each(|frame| frame.write_to(&mut stream));
        for size in 1..stream.len() {
            let mut buffer = BytesMut::new();
            let mut received = Vec::new();
            for part in stream.chunks(size) {
                buffer.put_slice(part);
                received.extend(WorkerFrame::split_from(&mut buffer));
            }
            assert_eq!(received, frames);
        }
    }
}
