//! Copies the output of tasks from the sandboxes on their agents to the output of this process.
//!
//! | module | contents |
//! |---|---|
//! | `copier` | the thread that requests the output of all tasks in turn |
//! | `printer` | writes the output of one task, with prefixes and times |
//! | `presence` | the thread that keeps attached tasks waiting while the copier is blocked |

mod copier;
mod presence;
mod printer;

use std::collections::VecDeque;
use std::io;
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::time::Duration;

use client::{Client, TaskSandbox};
use libactor::Clock;
use protocol::output::Stream;
use protocol::{TaskId, UnixTime};
use tokio::sync::oneshot;

use crate::exit;
use copier::Copier;

/// Maximum number of queued requests. Further ones wait.
const MAX_REQUESTS: usize = 1024;
/// Pause before requests that did not fit are queued again.
const QUEUE_INTERVAL: Duration = Duration::from_millis(100);

/// Selects the output that is copied, and its form.
#[derive(Clone, Copy, Debug)]
pub struct CopyOptions {
    pub streams: &'static [Stream],
    /// Skips the output that has arrived before this time.
    pub since: Option<UnixTime>,
    /// Whether incomplete lines are kept back, so that the lines of several tasks are not mixed.
    pub whole_lines: bool,
    /// Whether each line starts with the ID of its task.
    pub has_prefix: bool,
    /// Whether each line starts with the time of its arrival.
    pub has_timestamps: bool,
    pub reader: Reader,
}

/// The relation between this process and the tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// It has launched them, and they wait for it. Missing output is a failure, and they continue if a pipe
    /// is closed.
    Attached,
    /// It only exists to show their output. A missing sandbox is a failure, and a closed pipe ends the copy.
    Observer,
}

/// The way in which a task has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskEnd {
    /// The task has certainly had a sandbox.
    AfterStart,
    /// The command has never run, so no output can be missing.
    BeforeStart,
    /// The task may have failed before it got a sandbox.
    MaybeBeforeStart,
    /// The task was lost with its agent, which will hardly answer.
    Lost,
}

#[derive(Debug)]
enum CopyRequest {
    /// Starts at the last `tail` lines, or else at the beginning.
    Follow { sandbox: TaskSandbox, tail: Option<u64> },
    /// The task has terminated, and writes nothing more.
    Terminated { sandbox: TaskSandbox, end: TaskEnd },
    /// Copies what the remaining tasks have written so far, and ends.
    Finish,
}

/// The result of the thread that copies the output.
#[derive(Debug, Default)]
pub struct CopyOutcome {
    /// Exit status for the last failure, or zero.
    status: u8,
    /// The ended tasks whose selected output was written up to its end.
    pub copied: Vec<TaskId>,
    /// The tasks of whose output a part was no longer stored.
    pub with_gaps: Vec<TaskId>,
}

/// Thread that copies the output of tasks.
#[derive(Debug)]
pub struct OutputFollower {
    requests: SyncSender<CopyRequest>,
    /// Requests that did not fit into the channel, because the reader of this process's output is slow.
    queued: VecDeque<CopyRequest>,
    finished: oneshot::Receiver<CopyOutcome>,
    outcome: CopyOutcome,
    clock: Clock,
}

impl OutputFollower {
    /// Starts the thread.
    ///
    /// # Errors
    /// The thread can't be started.
    pub fn start(client: Client, options: CopyOptions) -> io::Result<Self> {
        let (requests, receiver) = sync_channel(MAX_REQUESTS);
        let (sender, finished) = oneshot::channel();
        let clock = client.clock().clone();
        let copier = Copier::new(client, options)?;
        std::thread::Builder::new().name("output".into()).spawn(move || {
            let outcome = copier.run(&receiver);
            // The job may have stopped waiting.
            let _ = sender.send(outcome);
        })?;
        Ok(Self { requests, queued: VecDeque::new(), finished, outcome: CopyOutcome::default(), clock })
    }

    /// Starts to copy the output of a task from its beginning, or from its last `tail` lines. Does nothing if
    /// that task is being copied already.
    pub fn follow(&mut self, sandbox: TaskSandbox, tail: Option<u64>) {
        self.send(CopyRequest::Follow { sandbox, tail });
    }

    /// Copies the rest of a task's output.
    pub fn terminated(&mut self, sandbox: TaskSandbox, end: TaskEnd) {
        self.send(CopyRequest::Terminated { sandbox, end });
    }

    fn send(&mut self, request: CopyRequest) {
        self.queued.push_back(request);
        self.send_queued();
    }

    /// Sends as many queued requests as fit. Returns whether none is left.
    fn send_queued(&mut self) -> bool {
        while let Some(request) = self.queued.pop_front() {
            if let Err(TrySendError::Full(request)) = self.requests.try_send(request) {
                self.queued.push_front(request);
                return false;
            }
        }
        true
    }

    /// Waits until the output of all tasks is copied. Returns the exit status for the last failure, or zero.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect, except that the rest of the output is lost if the process exits.
    pub async fn finish(&mut self) -> u8 {
        self.send(CopyRequest::Finish);
        self.ended().await
    }

    /// Waits until the thread has ended, as that of an observer does early if nobody reads its output. Cancel
    /// safe.
    pub async fn ended(&mut self) -> u8 {
        while !self.send_queued() {
            self.clock.sleep(QUEUE_INTERVAL).await;
        }
        let Ok(outcome) = (&mut self.finished).await else { return exit::FAILED };
        self.outcome = outcome;
        self.outcome.status
    }

    /// Returns the result of the thread, once that has ended.
    pub fn outcome(&self) -> &CopyOutcome {
        &self.outcome
    }
}
