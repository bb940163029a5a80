//! The machine that passes calls to one worker, from the script and from other workers.
//!
//! The script sends short calls ahead. They wait here, and not in the worker's process. So the relay can return them while a
//! call holds the interpreter's lock, and can report which calls had started when that process crashed.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use libactor::{Machine, Time};

use super::frame::{WorkerFrame, kind};

/// Time after which the script gets its waiting calls back. Source: `MAX_WAIT_AHEAD_SECS` in `_wire.py`.
const MAX_WAIT_AHEAD: Duration = Duration::from_millis(100);
/// The numbers of the calls of other workers start here, above all numbers of the script.
pub(super) const FIRST_DIRECT_CALL: i64 = 1 << 62;
/// The exit status after SIGTERM.
pub(super) const TERMINATED: i32 = api::jobs::exit_status::SIGNALED + 15;

pub(super) enum Input {
    FromScript(WorkerFrame),
    FromWorker(WorkerFrame),
    /// A call of another worker.
    FromPeer(WorkerFrame),
    /// The worker's process has exited with this status, and all its frames are delivered.
    WorkerEnded(i32),
    /// The task's grace period has begun.
    Terminated,
    /// The script has closed the worker, and reads no further frame.
    Abandoned,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Output {
    /// Starts the worker's process. This is the body of the script's frame.
    Start(Bytes),
    /// Passes SIGTERM to the worker's process, but not to its children.
    Terminate,
    Kill,
    ToScript(WorkerFrame),
    ToWorker(WorkerFrame),
    /// Responds to a call of another worker, unless that has its response.
    AnswerPeer(WorkerFrame),
    /// The task can end with this status.
    Exit(i32),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ProcessStage {
    #[default]
    Unstarted,
    Running,
    Killed,
    Ended(i32),
}

struct WaitingFrame {
    since: Time,
    frame: WorkerFrame,
}

#[derive(Default)]
pub(super) struct CallRelay {
    stage: ProcessStage,
    /// Number of simultaneous calls, if the worker is an actor that other workers may call.
    concurrency: Option<usize>,
    waiting: VecDeque<WaitingFrame>,
    running: BTreeSet<i64>,
    /// The number of the script's latest `CALL` that has started. Calls count from 1.
    last_started: i64,
    /// The start of the latest call, while any call runs.
    busy_since: Option<Time>,
    /// The time at which the first waiting `CALL` is returned.
    return_at: Option<Time>,
    /// Whether the script has not confirmed `RETURNED` yet.
    is_returning: bool,
    is_terminated: bool,
    /// Whether the script has sent `EXIT`.
    is_dismissed: bool,
    /// Whether the script has sent `QUIT`.
    is_released: bool,
    is_abandoned: bool,
}

impl CallRelay {
    pub(super) fn waiting_calls(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn busy_since(&self) -> Option<Time> {
        self.busy_since
    }

    /// Reports whether the end of the worker's process needs an explanation.
    pub(super) fn is_end_unexpected(&self) -> bool {
        self.stage == ProcessStage::Running && !self.is_terminated
    }

    fn takes_calls(&self) -> bool {
        self.stage == ProcessStage::Running && !self.is_terminated && !self.is_dismissed
    }

    fn runs_direct_calls(&self) -> bool {
        self.running.range(FIRST_DIRECT_CALL..).next().is_some()
    }

    fn handle_script(&mut self, now: Time, frame: WorkerFrame, out: &mut Vec<Output>) {
        match frame.kind {
            kind::START if self.stage == ProcessStage::Unstarted && !self.is_terminated => {
                self.stage = ProcessStage::Running;
                out.push(Output::Start(frame.body));
            }
            kind::START => {}
            kind::CALL if self.is_returning || !self.takes_calls() => {}
            // A nested function runs beside its caller.
            kind::CONCURRENT_CALL if self.concurrency.is_none() => self.start_call(now, frame, out),
            // A value must outlast the waiting calls that use it.
            kind::CALL | kind::CONCURRENT_CALL | kind::DROP_BLOB => {
                self.waiting.push_back(WaitingFrame { since: now, frame });
            }
            kind::ABORT if self.running.contains(&frame.number) => self.kill(out),
            kind::CANCEL if self.running.contains(&frame.number) => out.push(Output::ToWorker(frame)),
            kind::ABORT | kind::CANCEL => {
                self.return_calls(out);
                if frame.kind == kind::CANCEL {
                    self.waiting.push_back(WaitingFrame { since: now, frame });
                }
            }
            kind::KILL => self.kill(out),
            kind::RESUME => self.is_returning = false,
            kind::ACCEPT_DIRECT_CALLS => self.concurrency = usize::try_from(frame.number).ok(),
            // The script has killed the actor, and knows nothing of these calls.
            kind::EXIT if !self.is_terminated && self.runs_direct_calls() => self.kill(out),
            kind::EXIT => {
                self.is_dismissed = true;
                self.refuse_direct_calls(out);
                self.waiting.push_back(WaitingFrame { since: now, frame });
            }
            kind::QUIT => self.is_released = true,
            _ => out.push(Output::ToWorker(frame)),
        }
    }

    fn handle_worker(&mut self, frame: WorkerFrame, out: &mut Vec<Output>) {
        if matches!(frame.kind, kind::REPLY | kind::DIRECT_REPLY) {
            self.running.remove(&frame.number);
        }
        match frame.kind {
            kind::DIRECT_REPLY | kind::ADOPTED => out.push(Output::AnswerPeer(frame)),
            // The worker has received the signal earlier than this process.
            kind::LEAVING => self.leave(out),
            _ => out.push(Output::ToScript(frame)),
        }
    }

    fn start_call(&mut self, now: Time, frame: WorkerFrame, out: &mut Vec<Output>) {
        if frame.kind == kind::CALL {
            self.last_started = frame.number;
        }
        self.running.insert(frame.number);
        self.busy_since = Some(now);
        out.push(Output::ToWorker(frame));
    }

    fn can_pass(&self, frame: &WorkerFrame) -> bool {
        match (frame.kind, self.concurrency) {
            (kind::EXIT, _) => !self.runs_direct_calls(),
            (kind::CALL | kind::CONCURRENT_CALL | kind::DIRECT_CALL, Some(limit)) => {
                self.running.len() < limit
            }
            // The caller has received the route before this relay has received its limit.
            (kind::DIRECT_CALL, None) => false,
            (kind::CALL, None) => !self.running.contains(&self.last_started),
            _ => true,
        }
    }

    fn advance(&mut self, now: Time, out: &mut Vec<Output>) {
        while self.stage == ProcessStage::Running
            && self.waiting.front().is_some_and(|first| self.can_pass(&first.frame))
            && let Some(WaitingFrame { frame, .. }) = self.waiting.pop_front()
        {
            match frame.kind {
                kind::CALL | kind::CONCURRENT_CALL | kind::DIRECT_CALL => self.start_call(now, frame, out),
                _ => out.push(Output::ToWorker(frame)),
            }
        }
        self.busy_since.take_if(|_| self.running.is_empty());
        // Behind the calls of other workers, a call of the script must keep its place, or it might never start.
        let is_ahead = self.running.contains(&self.last_started);
        let first = is_ahead.then(|| self.waiting.iter().find(|waiting| waiting.frame.kind == kind::CALL));
        self.return_at = first.flatten().map(|waiting| waiting.since + MAX_WAIT_AHEAD);
    }

    /// Removes the script's waiting calls, and reports whether there were any.
    fn discard_calls(&mut self) -> bool {
        let count = self.waiting.len();
        self.waiting.retain(|waiting| waiting.frame.kind != kind::CALL);
        self.waiting.len() < count
    }

    fn return_calls(&mut self, out: &mut Vec<Output>) {
        if self.discard_calls() {
            self.is_returning = true;
            out.push(Output::ToScript(WorkerFrame::empty(kind::RETURNED, self.last_started)));
        }
    }

    fn refuse_direct_calls(&mut self, out: &mut Vec<Output>) {
        self.waiting.retain(|WaitingFrame { frame, .. }| {
            let is_direct = frame.kind == kind::DIRECT_CALL;
            if is_direct {
                out.push(Output::AnswerPeer(WorkerFrame::empty(kind::REFUSED, frame.number)));
            }
            !is_direct
        });
    }

    fn kill(&mut self, out: &mut Vec<Output>) {
        if self.stage == ProcessStage::Running {
            self.stage = ProcessStage::Killed;
            out.push(Output::Kill);
        }
    }

    fn leave(&mut self, out: &mut Vec<Output>) {
        if !std::mem::replace(&mut self.is_terminated, true) {
            self.discard_calls();
            self.refuse_direct_calls(out);
            out.push(Output::ToScript(WorkerFrame::empty(kind::LEAVING, self.last_started)));
        }
    }

    fn worker_ended(&mut self, status: i32, out: &mut Vec<Output>) {
        self.stage = ProcessStage::Ended(status);
        for number in std::mem::take(&mut self.running).split_off(&FIRST_DIRECT_CALL) {
            out.push(Output::AnswerPeer(WorkerFrame::empty(kind::LOST, number)));
        }
        self.refuse_direct_calls(out);
        self.waiting.clear();
        out.push(Output::ToScript(WorkerFrame::empty(kind::ENDED, self.last_started)));
    }

    /// Returns the status with which the task ends now. Until then, the script can still copy the worker's values.
    fn exit_status(&self) -> Option<i32> {
        match self.stage {
            ProcessStage::Unstarted if self.is_terminated => Some(TERMINATED),
            _ if self.is_terminated && self.is_abandoned => Some(TERMINATED),
            ProcessStage::Ended(_) if self.is_released && self.is_terminated => Some(TERMINATED),
            // The scheduler would take the status 0 for the result of a batch task.
            ProcessStage::Ended(status) if self.is_released => Some(status.max(1)),
            _ => None,
        }
    }
}

impl Machine for CallRelay {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input, out: &mut Vec<Output>) {
        let was_over = self.exit_status().is_some();
        match input {
            Input::FromScript(frame) => self.handle_script(now, frame, out),
            Input::FromWorker(frame) => self.handle_worker(frame, out),
            Input::FromPeer(frame) if frame.kind == kind::DIRECT_CANCEL => {
                // The call may be running, or may still wait.
                out.push(Output::ToWorker(frame.clone()));
                self.waiting.push_back(WaitingFrame { since: now, frame });
            }
            Input::FromPeer(frame) if self.takes_calls() => {
                self.waiting.push_back(WaitingFrame { since: now, frame });
            }
            Input::FromPeer(frame) => {
                out.push(Output::AnswerPeer(WorkerFrame::empty(kind::REFUSED, frame.number)));
            }
            Input::WorkerEnded(status) => self.worker_ended(status, out),
            Input::Terminated => {
                self.leave(out);
                out.push(Output::Terminate);
            }
            Input::Abandoned => {
                self.is_abandoned = true;
                self.kill(out);
            }
        }
        self.advance(now, out);
        out.extend(self.exit_status().filter(|_| !was_over).map(Output::Exit));
    }

    fn deadline(&self) -> Option<Time> {
        self.return_at
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.return_at.is_some_and(|due| due <= now) {
            self.return_calls(out);
            self.advance(now, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECT: i64 = FIRST_DIRECT_CALL;

    fn frame(kind: u8, number: i64) -> WorkerFrame {
        WorkerFrame::empty(kind, number)
    }

    fn feed(relay: &mut CallRelay, inputs: impl IntoIterator<Item = Input>) -> Vec<Output> {
        let mut out = Vec::new();
        for input in inputs {
            relay.handle(Time::default(), input, &mut out);
        }
        out
    }

    fn script(kind: u8, number: i64) -> Input {
        Input::FromScript(frame(kind, number))
    }

    fn peer(number: i64) -> Input {
        Input::FromPeer(frame(kind::DIRECT_CALL, number))
    }

    fn actor() -> CallRelay {
        let mut relay = CallRelay::default();
        feed(&mut relay, [script(kind::START, 0), script(kind::ACCEPT_DIRECT_CALLS, 1)]);
        relay
    }

    #[test]
    fn calls_behind_a_slow_one_are_returned_until_the_script_confirms_that() {
        let relay = &mut actor();
        let started = feed(relay, [script(kind::CALL, 1), script(kind::CALL, 2)]);
        assert_eq!(started, [Output::ToWorker(frame(kind::CALL, 1))]);
        let mut out = Vec::new();
        relay.tick(relay.deadline().unwrap(), &mut out);
        assert_eq!(out, [Output::ToScript(frame(kind::RETURNED, 1))]);
        feed(relay, [script(kind::CALL, 3), script(kind::RESUME, 0), script(kind::CALL, 4)]);
        assert_eq!(
            feed(relay, [Input::FromWorker(frame(kind::REPLY, 1))]),
            [Output::ToScript(frame(kind::REPLY, 1)), Output::ToWorker(frame(kind::CALL, 4))]
        );
    }

    #[test]
    fn call_of_the_script_keeps_its_place_among_direct_calls() {
        let relay = &mut actor();
        feed(relay, [peer(DIRECT), script(kind::CALL, 1), peer(DIRECT + 1)]);
        assert_eq!(relay.deadline(), None);
        let out = feed(relay, [Input::FromWorker(frame(kind::DIRECT_REPLY, DIRECT))]);
        assert_eq!(out[1..], [Output::ToWorker(frame(kind::CALL, 1))]);
    }

    #[test]
    fn crash_loses_only_the_running_call_and_leaves_time_for_the_values() {
        let relay = &mut actor();
        feed(relay, [peer(DIRECT), peer(DIRECT + 1), script(kind::CALL, 1)]);
        let expected = [
            Output::AnswerPeer(frame(kind::LOST, DIRECT)),
            Output::AnswerPeer(frame(kind::REFUSED, DIRECT + 1)),
            Output::ToScript(frame(kind::ENDED, 0)),
        ];
        assert_eq!(feed(relay, [Input::WorkerEnded(7)]), expected);
        assert_eq!(feed(relay, [script(kind::QUIT, 0)]), [Output::Exit(7)]);
    }

    #[test]
    fn planned_end_lets_a_direct_call_finish_but_a_kill_does_not() {
        let relay = &mut actor();
        assert!(feed(relay, [peer(DIRECT), Input::Terminated]).contains(&Output::Terminate));
        assert_eq!(feed(relay, [script(kind::EXIT, 0)]), []);
        let out = feed(relay, [Input::FromWorker(frame(kind::DIRECT_REPLY, DIRECT))]);
        assert_eq!(out[1..], [Output::ToWorker(frame(kind::EXIT, 0))]);

        let relay = &mut actor();
        feed(relay, [peer(DIRECT)]);
        assert_eq!(feed(relay, [script(kind::EXIT, 0)]), [Output::Kill]);
    }

    #[test]
    fn abandoned_worker_needs_no_grace_period() {
        let out = feed(&mut actor(), [script(kind::CALL, 1), Input::Abandoned, Input::Terminated]);
        assert!(out.contains(&Output::Kill));
        assert_eq!(out.last(), Some(&Output::Exit(TERMINATED)));
    }
}
