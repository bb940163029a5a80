//! Prints the output of a task on the owner's terminal, with its origin before each line.
//!
//! The owner reads each task's output from its agent. To spare hundreds of idle tasks a request every second, a run's
//! response to a heartbeat has an *output mark*, which changes with the size and the time of the task's `stdout` and
//! `stderr`. When a task has gone quiet, the owner waits for another mark, or at most 30 seconds. A task that cannot
//! see those files sends no mark, and is polled every second.

use std::collections::VecDeque;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use api::jobs::TaskReport;
use client::{ClientError, SandboxClient, TaskSandbox};
use libactor::sync::lock;
use protocol::output::{Cursor, OutputPart, OutputRequest, OutputState, Stream};
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::shell::PoolFacts;
use super::{PoolOwner, blocking};
use crate::notes::note;
use crate::workers::ScriptOutput;

const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// Pause for a task whose heartbeats show no new output.
const IDLE_PAUSE: Duration = Duration::from_secs(30);
/// Number of requests without new output after the end of a task, until the rest is given up.
const LAST_ATTEMPTS: u32 = 20;
/// Length at which a line is broken, in bytes.
const MAX_LINE_BYTES: usize = 64 << 10;
/// Number of lines of the standard error that explain a failed start.
const LAST_ERRORS: usize = 5;

/// The copying of one task's output. Dropping it has the effect of [`Self::finish`].
pub(super) struct TaskOutput {
    _running: DropGuard,
    abandoned: CancellationToken,
    errors: oneshot::Receiver<String>,
}

impl TaskOutput {
    pub(super) fn follow(owner: &Arc<PoolOwner>, pool: &PoolFacts, task: &TaskReport) -> Self {
        let reader = OutputCopier {
            mark: lock(&pool.output_marks).entry(task.id.clone()).or_default().subscribe(),
            owner: owner.clone(),
            client: SandboxClient::new(owner.login.client().without_retries()),
            sandbox: TaskSandbox {
                framework_id: task.framework_id.clone(),
                task_id: task.id.clone(),
                agent_id: task.agent_id.clone(),
                agent: None,
                path: String::new(),
            },
            cursor: Cursor::start_of(&Stream::ALL),
            lines: OriginLines {
                origin: format!("[{} {} {}] ", pool.settings.name, task.index, task.host),
                script: pool.settings.workers.as_ref().map(|workers| workers.script.clone()),
                ..OriginLines::default()
            },
        };
        let ended = CancellationToken::new();
        let abandoned = CancellationToken::new();
        let (report, errors) = oneshot::channel();
        let copy = abandoned.clone().run_until_cancelled_owned(reader.copy(ended.clone()));
        // The report fails if the task has not failed, because nobody waits for its errors then.
        owner.process.spawn(
            owner.unfinished.track_future(async { drop(report.send(copy.await.unwrap_or_default())) }),
        );
        Self { _running: ended.drop_guard(), abandoned, errors }
    }

    /// Copies the rest after the end of the task, if its host is reachable. The result has the last lines of the standard error.
    pub(super) fn finish(self, is_reachable: bool) -> oneshot::Receiver<String> {
        if !is_reachable {
            self.abandoned.cancel();
        }
        self.errors
    }
}

struct OutputCopier {
    owner: Arc<PoolOwner>,
    client: SandboxClient,
    sandbox: TaskSandbox,
    cursor: Cursor,
    lines: OriginLines,
    /// Changes with the task's output, if the task can see that.
    mark: watch::Receiver<Option<u64>>,
}

impl OutputCopier {
    async fn copy(mut self, ended: CancellationToken) -> String {
        let owner = self.owner.clone();
        let mut pause = MIN_PAUSE;
        let mut attempts = 0;
        loop {
            let turn = owner.output_requests.acquire().await;
            let has_mark = self.mark.borrow_and_update().is_some();
            let result;
            (result, self) = blocking(move || (self.copy_part(), self)).await;
            drop(turn);
            let is_idle = pause == MAX_PAUSE && result.as_ref().is_ok_and(|part| part.pieces.is_empty());
            if is_idle && self.lines.has_partial_line() {
                self = blocking(move || {
                    self.lines.end_lines();
                    self
                })
                .await;
            }
            match result {
                Ok(part) if part.more => continue,
                Ok(part) if matches!(part.state, OutputState::Complete | OutputState::Interrupted) => break,
                Ok(part) if !part.pieces.is_empty() => pause = MIN_PAUSE,
                Ok(_) | Err(_) if attempts < LAST_ATTEMPTS => pause = (2 * pause).min(MAX_PAUSE),
                Ok(_) => break,
                Err(error) => {
                    note(format_args!(
                        "cannot read the last output of the task {}: {error}",
                        self.sandbox.task_id
                    ));
                    break;
                }
            }
            if ended.is_cancelled() {
                attempts += 1;
                sleep(MIN_PAUSE).await;
            } else if is_idle && has_mark {
                ended.run_until_cancelled(timeout(IDLE_PAUSE, self.mark.changed())).await;
            } else {
                ended.run_until_cancelled(sleep(pause)).await;
            }
        }
        blocking(move || self.lines.finish()).await
    }

    fn copy_part(&mut self) -> Result<OutputPart, ClientError> {
        // Until a session has shown that the agents can be reached, the master relays the output.
        if self.sandbox.path.is_empty()
            && self.owner.network.agents.reaches_agents()
            && let Ok(task) =
                self.owner.network.agents.find_task(&self.sandbox.framework_id, &self.sandbox.task_id)
        {
            self.sandbox = TaskSandbox::of(&task);
        }
        let request = OutputRequest { cursor: self.cursor, attached: true, ..OutputRequest::default() };
        let part = self.client.read_output(&self.sandbox, &request);
        if part.as_ref().is_err_and(ClientError::is_denied) {
            self.client = SandboxClient::new(self.owner.login.client().without_retries());
        }
        let part = part?;
        self.cursor = part.next;
        let mut data = part.data.clone();
        for piece in &part.pieces {
            if piece.missing {
                note(format_args!(
                    "{} bytes of the output of the task {} are lost",
                    piece.length, self.sandbox.task_id
                ));
            } else {
                let bytes = data.split_to(data.len().min(piece.length as usize));
                self.lines.print(piece.stream, &bytes);
            }
        }
        Ok(part)
    }
}

/// Collects whole lines, so that those of different tasks do not mix.
#[derive(Default)]
struct OriginLines {
    origin: String,
    /// The incomplete line of each stream.
    partial: [Vec<u8>; 2],
    last_errors: VecDeque<String>,
    /// Present if a script prints the lines, because a notebook shows only its own output.
    script: Option<ScriptOutput>,
}

impl OriginLines {
    fn print(&mut self, stream: Stream, bytes: &[u8]) {
        let text = self.add(stream, bytes);
        let written = match (&self.script, stream) {
            (Some(script), _) => script.print(stream, &text),
            (None, Stream::Stdout) => io::stdout().write_all(&text),
            (None, Stream::Stderr) => io::stderr().write_all(&text),
        };
        // The program decides itself what a closed pipe means. The output remains in the job's logs.
        if let Err(error) = written {
            tracing::debug!(%error, "cannot print the output of a task");
        }
    }

    fn has_partial_line(&self) -> bool {
        self.partial.iter().any(|line| !line.is_empty())
    }

    fn end_lines(&mut self) {
        for stream in Stream::ALL {
            if !self.partial[stream.number()].is_empty() {
                self.print(stream, b"\n");
            }
        }
    }

    /// Returns the lines that these bytes complete.
    fn add(&mut self, stream: Stream, bytes: &[u8]) -> Vec<u8> {
        let mut text = Vec::new();
        let line = &mut self.partial[stream.number()];
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            line.extend(piece);
            if line.pop_if(|last| *last == b'\n').is_none() && line.len() < MAX_LINE_BYTES {
                continue;
            }
            if stream == Stream::Stderr {
                self.last_errors.push_front(format!("\n    {:.500}", String::from_utf8_lossy(line)));
                self.last_errors.truncate(LAST_ERRORS);
            }
            text.extend(self.origin.as_bytes());
            text.append(line);
            text.push(b'\n');
        }
        // A progress bar overwrites its line. A carriage return at the very end may belong to a line break.
        let unfinished = &line[..line.len().saturating_sub(1)];
        if let Some(end) = unfinished.iter().rposition(|byte| *byte == b'\r') {
            for bar in line[..=end].split_inclusive(|byte| *byte == b'\r').filter(|bar| bar.len() > 1) {
                text.extend(self.origin.as_bytes());
                text.extend(bar);
            }
            line.drain(..=end);
        }
        text
    }

    /// Prints the incomplete lines, and returns the last errors.
    fn finish(mut self) -> String {
        self.end_lines();
        self.last_errors.into_iter().rev().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_lines_are_printed_and_endless_ones_are_broken() {
        let mut lines = OriginLines { origin: "[a] ".to_owned(), ..OriginLines::default() };
        assert_eq!(lines.add(Stream::Stdout, b"one\ntw"), b"[a] one\n");
        assert_eq!(lines.add(Stream::Stderr, b"bad\n"), b"[a] bad\n");
        assert_eq!(lines.add(Stream::Stdout, b"o\n\n"), b"[a] two\n[a] \n");
        assert!(lines.add(Stream::Stdout, &vec![b'x'; MAX_LINE_BYTES]).ends_with(b"x\n"));
        assert_eq!(lines.add(Stream::Stdout, b"\r10%\r20%"), b"[a] 10%\r");
        assert_eq!(lines.add(Stream::Stdout, b"\n"), b"[a] 20%\n");
        assert_eq!(lines.finish(), "\n    bad");
    }
}
