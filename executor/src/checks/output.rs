//! Keeps the output of passing checks out of the log of a task with Docker's defaults.

use std::io::{self, Write};

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{ChildStderr, ChildStdout};

use crate::container::TaskOutput;
use crate::container::launch::LaunchedProcess;
use crate::limits::MAX_CHECK_OUTPUT_BYTES;

/// The end of one stream of a probe.
struct ProbeStream<R> {
    pipe: Option<R>,
    tail: Vec<u8>,
}

impl<R: AsyncRead + Unpin> ProbeStream<R> {
    async fn read(&mut self) {
        while let Some(pipe) = &mut self.pipe {
            self.tail.reserve(MAX_CHECK_OUTPUT_BYTES);
            if !pipe.read_buf(&mut self.tail).await.is_ok_and(|count| count > 0) {
                self.pipe = None;
            }
            self.tail.drain(..self.tail.len().saturating_sub(MAX_CHECK_OUTPUT_BYTES));
        }
    }
}

/// The last output of a probe. It stays empty if the process writes directly to the log.
pub(super) struct ProbeOutput {
    stdout: ProbeStream<ChildStdout>,
    stderr: ProbeStream<ChildStderr>,
}

impl ProbeOutput {
    pub(super) fn of(child: &mut LaunchedProcess) -> Self {
        Self {
            stdout: ProbeStream { pipe: child.stdout.take(), tail: Vec::new() },
            stderr: ProbeStream { pipe: child.stderr.take(), tail: Vec::new() },
        }
    }

    /// Reads until both pipes are closed. A cancellation loses nothing.
    pub(super) async fn read(&mut self) {
        tokio::join!(self.stdout.read(), self.stderr.read());
    }

    /// Reads the pipes, and never returns.
    pub(super) async fn read_forever<T>(&mut self) -> T {
        self.read().await;
        std::future::pending().await
    }

    /// Writes the output to the task's standard error.
    pub(super) fn log(&self, destination: &TaskOutput) -> io::Result<()> {
        let mut text = String::new();
        for tail in [&self.stdout.tail, &self.stderr.tail] {
            for line in String::from_utf8_lossy(tail).lines() {
                text += &format!("check failed: {line}\n");
            }
        }
        match destination {
            TaskOutput::Files { stderr, .. } => stderr.try_clone()?.write_all(text.as_bytes()),
            TaskOutput::Inherited => io::stderr().write_all(text.as_bytes()),
        }
    }
}
