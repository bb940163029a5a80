//! Copies the output of tasks from the sandboxes on their agents to the output of this process.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Write};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::time::Duration;

use libactor::Clock;
use protocol::TaskId;
use tokio::sync::oneshot;

use super::reporter::print_note;
use super::tail::Tail;
use crate::exit::{self, ExitError};
use crate::master_client::{MasterClient, SandboxClient, TaskSandbox};
use crate::output::{has_colors, single_line};

/// Shortest and longest pause before the files are read again. Not in Mesos.
const PAUSES: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));
/// Number of failed reads after which the output of a terminated task is given up. Not in Mesos.
const MAX_FAILURES: u32 = 5;
/// Number of parts of a file that are copied before the next file is read. Not in Mesos.
const MAX_PARTS: usize = 16;
/// Longest incomplete line that is kept back, in bytes. Not in Mesos.
const MAX_LINE_BYTES: usize = 64 << 10;
/// Maximum number of queued requests. Further ones wait.
const MAX_REQUESTS: usize = 1024;

/// Output files of a task.
pub const STREAMS: &[&str] = &["stdout", "stderr"];

/// Selects the output that is copied, and its form.
#[derive(Clone, Copy, Debug)]
pub struct CopyOptions {
    pub streams: &'static [&'static str],
    /// Whether incomplete lines are kept back, so that the lines of several tasks are not mixed.
    pub whole_lines: bool,
    /// Whether each line starts with the ID of its task.
    pub has_prefix: bool,
    /// Whether the output is all that the command is for: a missing sandbox is an error, and a closed pipe ends the copy.
    pub is_essential: bool,
}

#[derive(Debug)]
enum OutputRequest {
    /// Starts at this number of last lines, or else at the beginning.
    Follow(TaskSandbox, Option<u64>),
    /// The task has terminated, and writes nothing more.
    Terminated { task_id: TaskId, is_lost: bool },
    /// All tasks have terminated.
    Finish,
}

/// Thread that copies the output of tasks.
#[derive(Debug)]
pub struct OutputFollower {
    requests: SyncSender<OutputRequest>,
    /// Commands that did not fit into the channel, because the reader of this process's output is slow.
    queued: VecDeque<OutputRequest>,
    finished: oneshot::Receiver<u8>,
}

impl OutputFollower {
    /// Starts the thread.
    ///
    /// # Errors
    /// The thread can't be started.
    pub fn start(masters: MasterClient, options: CopyOptions) -> io::Result<Self> {
        let (requests, receiver) = sync_channel(MAX_REQUESTS);
        let (sender, finished) = oneshot::channel();
        let client = SandboxClient::new(masters);
        let copier = Copier { client, options, tasks: BTreeMap::new(), finishing: false };
        std::thread::Builder::new().name("output".into()).spawn(move || {
            let status = copier.run(&receiver);
            // The job may have stopped waiting.
            let _ = sender.send(status);
        })?;
        Ok(Self { requests, queued: VecDeque::new(), finished })
    }

    /// Starts to copy the output of a task from its beginning, or from its last lines.
    pub fn follow(&mut self, output: TaskSandbox, last_lines: Option<u64>) {
        self.send(OutputRequest::Follow(output, last_lines));
    }

    /// Copies the rest of a task's output. If the task was lost with its agent, that will hardly answer.
    pub fn terminated(&mut self, task_id: TaskId, is_lost: bool) {
        self.send(OutputRequest::Terminated { task_id, is_lost });
    }

    fn send(&mut self, request: OutputRequest) {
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
    pub async fn finish(&mut self, clock: &Clock) -> u8 {
        self.send(OutputRequest::Finish);
        while !self.send_queued() {
            clock.sleep(PAUSES.1).await;
        }
        self.ended().await
    }

    /// Waits until the thread has ended, as it does early if nobody reads essential output.
    pub async fn ended(&mut self) -> u8 {
        (&mut self.finished).await.unwrap_or(exit::FAILED)
    }
}

struct Copier {
    client: SandboxClient,
    options: CopyOptions,
    tasks: BTreeMap<TaskId, FollowedTask>,
    finishing: bool,
}

impl Copier {
    fn run(mut self, requests: &Receiver<OutputRequest>) -> u8 {
        let mut status = 0;
        let mut pause = Duration::ZERO;
        while !self.finishing || !self.tasks.is_empty() {
            let request = match self.tasks.is_empty() {
                true => requests.recv().map_err(|_| RecvTimeoutError::Disconnected),
                false => requests.recv_timeout(pause),
            };
            match request {
                Ok(request) => {
                    self.handle(request);
                    requests.try_iter().for_each(|request| self.handle(request));
                    pause = Duration::ZERO;
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
            let (mut any, mut closed) = (false, None);
            self.tasks.retain(|_, task| {
                let state = task.copy(&mut self.client, self.options);
                any |= state == Copied::Some;
                closed = closed.or(task.files.iter().find_map(|file| file.closed));
                if let Copied::Failed(failure) = state {
                    status = failure;
                }
                matches!(state, Copied::Nothing | Copied::Some)
            });
            match closed.filter(|_| self.options.is_essential) {
                None => {}
                Some(io::ErrorKind::BrokenPipe) => break,
                Some(reason) => {
                    print_note(&format!("cannot write the output: {reason}"));
                    return exit::FAILED;
                }
            }
            pause = if any { Duration::ZERO } else { (pause * 2).clamp(PAUSES.0, PAUSES.1) };
        }
        status
    }

    fn handle(&mut self, request: OutputRequest) {
        match request {
            OutputRequest::Follow(output, last_lines) => {
                let task_id = output.task_id.as_str().into();
                self.tasks
                    .entry(task_id)
                    .or_insert_with(|| FollowedTask::new(output, last_lines, self.options));
            }
            OutputRequest::Terminated { task_id, is_lost } => {
                if let Some(task) = self.tasks.get_mut(&task_id) {
                    task.max_failures = Some(if is_lost { 1 } else { MAX_FAILURES });
                }
            }
            OutputRequest::Finish => {
                self.finishing = true;
                for task in self.tasks.values_mut() {
                    task.max_failures.get_or_insert(MAX_FAILURES);
                }
            }
        }
    }
}

/// Result of one pass over the output of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Copied {
    Nothing,
    Some,
    /// The task has terminated and its output is complete.
    Everything,
    /// The output can't be read. Holds the exit status for the reason.
    Failed(u8),
}

struct FollowedTask {
    output: TaskSandbox,
    files: Vec<FollowedFile>,
    /// Number of failed passes after which the rest is given up. `None` until the task has terminated.
    max_failures: Option<u32>,
    /// Number of failed passes since the last successful one.
    failures: u32,
    /// Number of passes to skip, so that an agent that does not answer does not delay the output of other tasks.
    skipped: u32,
}

impl FollowedTask {
    fn new(output: TaskSandbox, last_lines: Option<u64>, options: CopyOptions) -> Self {
        let prefix = options.has_prefix.then(|| prefix(&output.task_id));
        let file = |&name| FollowedFile {
            name,
            tail: Tail::new(name),
            last_lines,
            prefix: prefix.clone(),
            line: Vec::new(),
            closed: None,
        };
        Self {
            files: options.streams.iter().map(file).collect(),
            output,
            max_failures: None,
            failures: 0,
            skipped: 0,
        }
    }

    /// Copies a limited amount of each file.
    fn copy(&mut self, client: &mut SandboxClient, options: CopyOptions) -> Copied {
        let is_ending = self.max_failures.is_some();
        if self.skipped > 0 && !is_ending {
            self.skipped -= 1;
            return Copied::Nothing;
        }
        let (mut any, mut has_more) = (false, false);
        for file in self.files.iter_mut().filter(|file| file.closed.is_none()) {
            match file.copy(client, &self.output, options.whole_lines) {
                Ok(some) => (any, has_more) = (any || some, has_more || (some && !file.tail.is_at_end)),
                // The task has not started.
                Err(error) if error.status == exit::NOT_FOUND && !(is_ending && options.is_essential) => {}
                Err(error) => return self.failed(&error),
            }
        }
        self.failures = 0;
        if is_ending && !has_more {
            self.files.iter_mut().for_each(FollowedFile::write_rest);
            return Copied::Everything;
        }
        if any { Copied::Some } else { Copied::Nothing }
    }

    fn failed(&mut self, error: &ExitError) -> Copied {
        self.failures += 1;
        self.skipped = self.failures.min(MAX_FAILURES);
        let problem = format!("cannot read the output of {}: {error}", self.output.task_id);
        if error.status == exit::DENIED || self.max_failures.is_some_and(|most| self.failures >= most) {
            self.files.iter_mut().for_each(FollowedFile::write_rest);
            print_note(&problem);
            return Copied::Failed(error.status);
        }
        if self.failures == MAX_FAILURES {
            print_note(&format!("{problem}; still trying"));
        }
        Copied::Nothing
    }
}

/// Returns the start of a task's lines. On a terminal, its color depends on the ID.
fn prefix(task_id: &str) -> String {
    use termion::color::{AnsiValue, Fg, Reset};
    let prefix = format!("{} | ", single_line(task_id));
    let color = AnsiValue(2 + task_id.bytes().fold(0, u8::wrapping_add) % 5);
    if has_colors() { format!("{}{prefix}{}", Fg(color), Fg(Reset)) } else { prefix }
}

/// Output file of a task, and the stream of this process that it is copied to.
struct FollowedFile {
    name: &'static str,
    tail: Tail,
    /// Number of lines before the end at which to start, until that position is found.
    last_lines: Option<u64>,
    /// Text before each line.
    prefix: Option<String>,
    /// Start of a line whose end was not read yet.
    line: Vec<u8>,
    /// Reason why the stream cannot be written any more. The task continues.
    closed: Option<io::ErrorKind>,
}

impl FollowedFile {
    /// Copies some parts of the file. Returns whether there were any.
    fn copy(
        &mut self,
        client: &mut SandboxClient,
        output: &TaskSandbox,
        whole_lines: bool,
    ) -> Result<bool, ExitError> {
        let read = &mut |name: &str, offset| client.read(output, name, offset);
        if let Some(lines) = self.last_lines {
            self.tail.skip_to_last(lines, read)?;
            self.last_lines = None;
        }
        for part in 0..MAX_PARTS {
            let data = self.tail.next(read)?;
            if self.tail.take_gap() {
                print_note(&format!(
                    "some output of {} is missing: {} was rotated faster than it could be read",
                    output.task_id, self.name
                ));
            }
            if data.is_empty() {
                return Ok(part > 0);
            }
            self.write(&data, whole_lines);
        }
        Ok(true)
    }

    fn write(&mut self, data: &[u8], whole_lines: bool) {
        self.line.extend(data);
        let last_line = self.line.iter().rposition(|byte| *byte == b'\n').map_or(0, |index| index + 1);
        let complete = if whole_lines && self.line.len() - last_line < MAX_LINE_BYTES {
            last_line
        } else {
            self.line.len()
        };
        let rest = self.line.split_off(complete);
        self.write_rest();
        self.line = rest;
    }

    /// Writes everything that was read.
    fn write_rest(&mut self) {
        let mut bytes = std::mem::take(&mut self.line);
        if let Some(prefix) = &self.prefix {
            let lines = bytes.split_inclusive(|byte| *byte == b'\n');
            bytes = lines
                .flat_map(|line| [prefix.as_bytes(), line.strip_suffix(b"\n").unwrap_or(line), b"\n"])
                .collect::<Vec<_>>()
                .concat();
        }
        let write = |output: &mut dyn Write| output.write_all(&bytes).and_then(|()| output.flush());
        let written = match self.name {
            "stdout" => write(&mut io::stdout().lock()),
            _ => write(&mut io::stderr().lock()),
        };
        self.closed = self.closed.or(written.err().map(|error| error.kind()));
    }
}
