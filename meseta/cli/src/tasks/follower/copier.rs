//! Requests the output of all followed tasks in turn, and prints it.

use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use client::{Client, ClientError, SandboxClient, TaskSandbox};
use libactor::{Clock, Time};
use protocol::output::{Cursor, OutputPart, OutputRequest, OutputState, Stream};

use super::presence::Presence;
use super::printer::Printer;
use super::{CopyOptions, CopyOutcome, CopyRequest, Reader, TaskEnd};
use crate::exit;
use crate::output::print_note;

/// Shortest pause before the output is requested again. It is doubled each time that there is none.
const MIN_PAUSE: Duration = Duration::from_millis(2);
/// Longest such pause.
const MAX_PAUSE: Duration = Duration::from_millis(500);
/// Number of failed requests after which the user is told.
const FAILURES_BEFORE_NOTE: u32 = 8;
/// Time for which failed requests for a terminated task are repeated. For an attached reader it covers a
/// restart of the agent.
const OBSERVER_PATIENCE: Duration = Duration::from_millis(500);
const ATTACHED_PATIENCE: Duration = Duration::from_secs(30);
/// Number of parts of a task's output that are copied before the next task has its turn.
const MAX_PARTS: usize = 16;

pub(super) struct Copier {
    client: SandboxClient,
    clock: Clock,
    options: CopyOptions,
    /// In the order in which they were added.
    tasks: Vec<FollowedTask>,
    /// Absent for an observer.
    presence: Option<Presence>,
    is_finishing: bool,
    outcome: CopyOutcome,
}

impl Copier {
    pub(super) fn new(client: Client, options: CopyOptions) -> io::Result<Self> {
        let is_attached = options.reader == Reader::Attached;
        Ok(Self {
            presence: is_attached.then(|| Presence::start(client.clone())).transpose()?,
            clock: client.clock().clone(),
            client: SandboxClient::new(client),
            options,
            tasks: Vec::new(),
            is_finishing: false,
            outcome: CopyOutcome::default(),
        })
    }

    /// Copies until all tasks are finished.
    pub(super) fn run(mut self, requests: &Receiver<CopyRequest>) -> CopyOutcome {
        let mut pause = Duration::ZERO;
        while !self.is_finishing || !self.tasks.is_empty() {
            let request = if self.tasks.is_empty() {
                requests.recv().map_err(|_| RecvTimeoutError::Disconnected)
            } else {
                requests.recv_timeout(pause)
            };
            match request {
                Ok(request) => {
                    self.handle(request);
                    for request in requests.try_iter() {
                        self.handle(request);
                    }
                    pause = Duration::ZERO;
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
            pause = match self.copy_all() {
                Round::Progress => Duration::ZERO,
                Round::Idle => (pause * 2).clamp(MIN_PAUSE, MAX_PAUSE),
                Round::NobodyReads => break,
            };
        }
        self.outcome
    }

    fn handle(&mut self, request: CopyRequest) {
        match request {
            CopyRequest::Follow { sandbox, tail } => {
                if self.tasks.iter().all(|task| !task.sandbox.is_same(&sandbox)) {
                    if let Some(presence) = &self.presence {
                        presence.add(&sandbox);
                    }
                    self.tasks.push(FollowedTask::new(sandbox, tail, self.options));
                }
            }
            CopyRequest::Terminated { sandbox, end } => {
                if let Some(task) = self.tasks.iter_mut().find(|task| task.sandbox.is_same(&sandbox)) {
                    task.stage = Stage::Terminated(end);
                }
            }
            CopyRequest::Finish => {
                self.is_finishing = true;
                for task in self.tasks.iter_mut().filter(|task| task.stage == Stage::Running) {
                    task.stage = Stage::Leaving;
                }
            }
        }
    }

    /// Gives each task one turn.
    fn copy_all(&mut self) -> Round {
        let mut round = Round::Idle;
        for mut task in std::mem::take(&mut self.tasks) {
            let turn = task.copy(&mut self.client, &self.clock);
            if let Some(error) = task.printer.take_write_error() {
                if self.options.reader == Reader::Observer {
                    round = Round::NobodyReads;
                }
                // A closed pipe or terminal is the user's own doing.
                if error.kind() != io::ErrorKind::BrokenPipe && !is_hangup(&error) {
                    print_note(&format!("cannot write the output: {error}"));
                    self.outcome.status = exit::FAILED;
                }
                if round == Round::NobodyReads {
                    return round;
                }
            }
            if task.status != 0 {
                self.outcome.status = task.status;
            }
            match turn {
                CopyTurn::Idle => self.tasks.push(task),
                CopyTurn::Progress => {
                    round = Round::Progress;
                    self.tasks.push(task);
                }
                CopyTurn::Done => {
                    if let Some(presence) = &self.presence {
                        presence.remove(&task.sandbox);
                    }
                    if task.has_gaps {
                        self.outcome.with_gaps.push(task.sandbox.task_id.clone());
                    }
                    if task.has_reached_end {
                        self.outcome.copied.push(task.sandbox.task_id);
                    }
                }
            }
        }
        round
    }
}

fn is_hangup(error: &io::Error) -> bool {
    error.raw_os_error() == Some(nix::Error::EIO as i32)
}

/// Result of giving all tasks a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Round {
    Idle,
    Progress,
    NobodyReads,
}

/// Result of the turn of one task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CopyTurn {
    Idle,
    Progress,
    /// Everything is copied, or the rest was given up.
    Done,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Running,
    Terminated(TaskEnd),
    /// The task may continue, but this process stops when it has caught up.
    Leaving,
}

struct FollowedTask {
    sandbox: TaskSandbox,
    reader: Reader,
    /// The next request.
    request: OutputRequest,
    printer: Printer,
    stage: Stage,
    /// Whether any request has succeeded.
    has_sandbox: bool,
    /// Whether the task has terminated, and its last output was printed.
    has_reached_end: bool,
    has_gaps: bool,
    /// Number of failed turns since the last successful one.
    failures: u32,
    /// Number of turns to skip, so that an agent that does not answer does not delay the output of other
    /// tasks.
    skipped: u32,
    /// Time since which the task is no longer running, and its output has made no progress.
    stalled_since: Option<Time>,
    /// Exit status for a failure, or zero.
    status: u8,
}

impl FollowedTask {
    fn new(sandbox: TaskSandbox, tail: Option<u64>, options: CopyOptions) -> Self {
        let request = OutputRequest {
            cursor: Cursor::start_of(options.streams),
            tail,
            since: options.since,
            length: None,
            attached: options.reader == Reader::Attached,
        };
        Self {
            printer: Printer::new(sandbox.task_id.as_str(), options),
            sandbox,
            reader: options.reader,
            request,
            stage: Stage::Running,
            has_sandbox: false,
            has_reached_end: false,
            has_gaps: false,
            failures: 0,
            skipped: 0,
            stalled_since: None,
            status: 0,
        }
    }

    /// Copies a limited amount of output.
    fn copy(&mut self, client: &mut SandboxClient, clock: &Clock) -> CopyTurn {
        if self.skipped > 0 && self.stage == Stage::Running {
            self.skipped -= 1;
            return CopyTurn::Idle;
        }
        let mut turn = CopyTurn::Idle;
        for _ in 0..MAX_PARTS {
            let part = match client.read_output(&self.sandbox, &self.request) {
                Ok(part) => part,
                Err(error) => return self.failed(error, clock),
            };
            self.print(&part);
            if part.pieces.is_empty() && part.more {
                // Output has arrived during the request.
                return self.wait_or_give_up(clock, "its agent does not send the rest").unwrap_or(turn);
            }
            if !part.pieces.is_empty() {
                turn = CopyTurn::Progress;
                self.stalled_since = None;
            }
            if !part.more {
                return self.caught_up(part.state, clock).unwrap_or(turn);
            }
        }
        turn
    }

    fn print(&mut self, part: &OutputPart) {
        let task_id = &self.sandbox.task_id;
        let needs_times = self.request.since.is_some() || self.printer.has_timestamps();
        if needs_times && part.state == OutputState::Unrecorded && !self.has_sandbox {
            print_note(&format!(
                "the agent of {task_id} has recorded no times; all its output is shown without them"
            ));
        }
        for (piece, bytes) in part.contents() {
            if piece.missing {
                self.has_gaps = true;
                self.printer.flush(piece.stream);
                print_note(&format!(
                    "{} bytes of {} of {task_id} are missing here: its agent has removed them to limit the size of the \
                     output, or the disk or the task's 'disk' quota was full",
                    piece.length,
                    piece.stream.name()
                ));
                if self.reader == Reader::Attached {
                    self.status = exit::FAILED;
                }
            } else {
                self.printer.print(piece.stream, piece.time, bytes);
            }
        }
        self.printer.write_pending();
        self.has_sandbox = true;
        self.failures = 0;
        self.request.cursor = part.next;
        self.request.tail = None;
        // The task then no longer waits for this stream.
        for stream in Stream::ALL.into_iter().filter(|stream| self.printer.is_closed(*stream)) {
            self.request.cursor.set(stream, Some(u64::MAX));
        }
    }

    /// Decides whether a task is done when all its present output is copied.
    fn caught_up(&mut self, state: OutputState, clock: &Clock) -> Option<CopyTurn> {
        match self.stage {
            Stage::Running => None,
            Stage::Terminated(TaskEnd::BeforeStart) => {
                self.has_reached_end = true;
                Some(self.done())
            }
            Stage::Terminated(_) if state == OutputState::Interrupted => {
                let reason = "the process that stored it has ended too early, \
                    or the agent's disk or the task's 'disk' quota was full";
                Some(self.give_up_end(reason))
            }
            // The logger may have held back the last output for this reader.
            Stage::Terminated(_) if state == OutputState::Open && self.reader == Reader::Attached => {
                self.wait_or_give_up(clock, "its container has not ended")
            }
            Stage::Terminated(_) | Stage::Leaving => {
                self.has_reached_end = self.stage != Stage::Leaving;
                Some(self.done())
            }
        }
    }

    fn wait_or_give_up(&mut self, clock: &Clock, reason: &str) -> Option<CopyTurn> {
        self.has_stalled(clock, ATTACHED_PATIENCE).then(|| self.give_up_end(reason))
    }

    fn give_up_end(&mut self, reason: &str) -> CopyTurn {
        let turn = self.done();
        self.has_gaps = true;
        print_note(&format!("the last output of {} may be missing: {reason}", self.sandbox.task_id));
        if self.reader == Reader::Attached {
            self.status = exit::FAILED;
        }
        turn
    }

    /// Returns whether the task is no longer running, and its output has made no progress for a time.
    fn has_stalled(&mut self, clock: &Clock, patience: Duration) -> bool {
        let now = clock.now();
        self.stage != Stage::Running && now.since(*self.stalled_since.get_or_insert(now)) >= patience
    }

    fn failed(&mut self, error: ClientError, clock: &Clock) -> CopyTurn {
        let is_absent = error.is_not_found();
        if is_absent && !self.has_sandbox {
            match self.stage {
                Stage::Running => return CopyTurn::Idle,
                Stage::Terminated(TaskEnd::BeforeStart | TaskEnd::MaybeBeforeStart | TaskEnd::Lost) => {
                    return self.done();
                }
                Stage::Leaving if self.reader == Reader::Attached => return self.done(),
                Stage::Terminated(TaskEnd::AfterStart) | Stage::Leaving => {}
            }
        }
        self.failures += 1;
        self.skipped = self.failures.min(FAILURES_BEFORE_NOTE);
        let patience = match self.stage {
            Stage::Terminated(TaskEnd::Lost) => Duration::ZERO,
            Stage::Terminated(_) if self.reader == Reader::Attached => ATTACHED_PATIENCE,
            _ if is_absent => Duration::ZERO,
            _ => OBSERVER_PATIENCE,
        };
        let problem = format!("cannot read the output of {}: {error}", self.sandbox.task_id);
        if error.is_denied() || self.has_stalled(clock, patience) {
            let turn = self.done();
            print_note(&problem);
            self.status = exit::status_of(&error.into());
            return turn;
        }
        if self.failures == FAILURES_BEFORE_NOTE {
            print_note(&format!("{problem}; still trying"));
        }
        CopyTurn::Idle
    }

    fn done(&mut self) -> CopyTurn {
        for stream in Stream::ALL {
            self.printer.flush(stream);
        }
        CopyTurn::Done
    }
}
