//! Follows the tasks of one step on all its nodes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use protocol::step_history::{StepResult, StepUsage};

use super::ranks::RankMap;
use crate::StepRequest;
use crate::limits::{KILL_GRACE, SECOND_INTERRUPT};
use crate::messages::{Exit, Fence, FenceKind, Order, StepEnd, StepProgress};

/// The status of a step that has run out of time, as after SIGTERM.
const OUT_OF_TIME: u8 = 143;
/// The lowest status of a task that a signal has ended, also as a shell reports it.
const SIGNALED: u8 = 128;
/// The status of a step that has exceeded its memory. Source: Slurm.
const OUT_OF_MEMORY: u8 = 1;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Sends an order to all nodes.
    Broadcast(Order),
    /// Prints an error.
    Report(String),
}

/// The state of a running step. Times count from its start.
#[derive(Debug, Default)]
pub(crate) struct Course {
    /// The host of each part.
    hosts: Vec<String>,
    parts_by_rank: Vec<usize>,
    kill_on_bad_exit: bool,
    wait_after_first_exit: Option<Duration>,
    terminate_at: Option<Duration>,
    kill_at: Option<Duration>,
    interrupted_at: Option<Duration>,
    highest_status: u8,
    /// The status of the failure that has ended the step. The tasks that are ended for it do not count.
    verdict: Option<u8>,
    /// Whether the tasks were asked to end, so that the exit of one must not shorten the grace period of the others.
    is_terminating: bool,
    /// The ranks between `MPI_Init` and `MPI_Finalize` that still run.
    joined: BTreeSet<u32>,
    finalized: BTreeSet<u32>,
    /// The first rank that has exited without `MPI_Finalize`.
    missing_rank: Option<u32>,
    /// The contributions of each part to incomplete fences.
    fences: BTreeMap<FenceKind, BTreeMap<usize, VecDeque<Fence>>>,
    actions: Vec<Action>,
    is_out_of_memory: bool,
    used: StepUsage,
    /// The parts whose consumption is in `used`.
    measured: BTreeSet<usize>,
}

impl Course {
    pub(crate) fn new(request: &StepRequest, ranks: &RankMap, hosts: Vec<String>) -> Self {
        Self {
            hosts,
            parts_by_rank: ranks.parts_by_rank(),
            kill_on_bad_exit: request.kill_on_bad_exit,
            wait_after_first_exit: request.wait_after_first_exit,
            terminate_at: request.time_limit,
            ..Self::default()
        }
    }

    pub(crate) fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    pub(crate) fn status(&self) -> u8 {
        self.verdict.unwrap_or(self.highest_status)
    }

    pub(crate) fn result(&self) -> StepResult {
        let used = (self.measured.len() == self.hosts.len()).then_some(self.used);
        StepResult { status: self.status(), out_of_memory: self.is_out_of_memory, used }
    }

    /// Returns the report for the first node. A node that fails or is stopped terminates its steps, or kills their tasks.
    pub(crate) fn end(&self) -> StepEnd {
        let is_undisturbed = !self.is_terminating && self.highest_status < SIGNALED;
        StepEnd { result: self.result(), is_undisturbed }
    }

    pub(crate) fn is_terminating(&self) -> bool {
        self.is_terminating
    }

    /// Returns the time at which [`Self::expire`] is due.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.kill_at.or(self.terminate_at)
    }

    pub(crate) fn expire(&mut self, now: Duration) {
        self.terminate_at = None;
        if self.kill_at.take().is_some() {
            self.actions.push(Action::Broadcast(Order::Kill));
        } else {
            self.fail(now, OUT_OF_TIME, "the step has reached its time limit".to_owned());
        }
    }

    /// Passes on Ctrl-C. A quick repetition kills the tasks.
    pub(crate) fn interrupt(&mut self, now: Duration) {
        let is_repeated = self.interrupted_at.replace(now).is_some_and(|last| now < last + SECOND_INTERRUPT);
        self.actions.push(Action::Broadcast(if is_repeated { Order::Kill } else { Order::Interrupt }));
    }

    /// Asks all tasks to end. The sender of the signal decides how long they may take.
    pub(crate) fn terminate(&mut self) {
        if !std::mem::replace(&mut self.is_terminating, true) {
            self.actions.push(Action::Broadcast(Order::Terminate));
        }
    }

    /// Ends the step with a status, unless an earlier failure has.
    pub(crate) fn fail(&mut self, now: Duration, status: u8, message: String) {
        if self.verdict.is_some() {
            return;
        }
        self.verdict = Some(status);
        self.actions.push(Action::Report(message));
        if !self.is_terminating {
            self.kill_at = Some(now + KILL_GRACE);
        }
        self.terminate();
    }

    pub(crate) fn handle(&mut self, now: Duration, part: usize, progress: StepProgress) {
        match progress {
            StepProgress::Exited { rank, exit } => self.exited(now, part, rank, exit),
            StepProgress::Joined(rank) => {
                self.joined.insert(rank);
                self.finalized.remove(&rank);
            }
            StepProgress::Left(rank) => {
                self.joined.remove(&rank);
                self.finalized.insert(rank);
            }
            StepProgress::Aborted { rank, status } => {
                let message = format!("{}: task {rank} has called MPI_Abort", self.hosts[part]);
                self.fail(now, u8::try_from(status).unwrap_or(1), message);
            }
            StepProgress::Fence(fence) => self.gather(part, fence),
            StepProgress::Terminating => self.terminate(),
            StepProgress::OutOfMemory { rank, limit_mb } => {
                self.is_out_of_memory |= self.verdict.is_none();
                // Tools search for "Out Of Memory" and "oom-kill". Source: Slurm.
                let message = format!(
                    "{}: task {rank}: Out Of Memory: oom-kill at the step's limit of {limit_mb} MB; raise it with --mem",
                    self.hosts[part]
                );
                self.fail(now, OUT_OF_MEMORY, message);
            }
            StepProgress::Measured(used) => {
                self.measured.insert(part);
                self.used.include(used);
            }
            StepProgress::Warning(text) => {
                self.actions.push(Action::Report(format!("{}: {text}", self.hosts[part])))
            }
            StepProgress::Failed { message, status } => {
                self.fail(now, status, format!("{}: {message}", self.hosts[part]))
            }
        }
        if let Some(rank) = self.missing_rank.filter(|_| !self.joined.is_empty() && !self.is_terminating) {
            let message = format!(
                "task {rank} has exited without MPI_Finalize; terminating the tasks that wait for it"
            );
            self.fail(now, self.highest_status.max(1), message);
        }
    }

    fn exited(&mut self, now: Duration, part: usize, rank: u32, exit: Exit) {
        self.highest_status = self.highest_status.max(exit.status());
        self.joined.remove(&rank);
        if !self.finalized.contains(&rank) {
            self.missing_rank.get_or_insert(rank);
        }
        if let Some(wait) = self.wait_after_first_exit.take() {
            self.terminate_at =
                Some(self.terminate_at.unwrap_or(Duration::MAX).min(now.saturating_add(wait)));
        }
        if exit.status() == 0 || self.verdict.is_some() {
            return;
        }
        let mut message = format!("{}: task {rank}: {}", self.hosts[part], describe(exit));
        if exit == Exit::Signal(9) && !self.is_terminating && self.interrupted_at.is_none() {
            message += "; the job may have exceeded its memory there";
        }
        if self.kill_on_bad_exit {
            self.fail(now, exit.status(), message);
        } else {
            self.actions.push(Action::Report(message));
        }
    }

    fn gather(&mut self, part: usize, fence: Fence) {
        let kind = fence.kind.clone();
        let expected = match &kind {
            FenceKind::Pmi | FenceKind::Pmix(None) => self.hosts.len(),
            FenceKind::Pmix(Some(ranks)) => ranks
                .iter()
                .filter_map(|rank| self.parts_by_rank.get(*rank as usize))
                .collect::<BTreeSet<_>>()
                .len(),
        };
        let arrived = self.fences.entry(kind.clone()).or_default();
        arrived.entry(part).or_default().push_back(fence);
        if arrived.len() < expected {
            return;
        }
        let mut whole = Fence { kind, ..Fence::default() };
        for contribution in arrived.values_mut().filter_map(VecDeque::pop_front) {
            whole.entries.extend(contribution.entries);
            whole.data.extend(contribution.data);
        }
        arrived.retain(|_, queue| !queue.is_empty());
        self.fences.retain(|_, arrived| !arrived.is_empty());
        self.actions.push(Action::Broadcast(Order::Fence(whole)));
    }
}

/// Returns the words for which scripts search in their logs. Source: Slurm.
fn describe(exit: Exit) -> String {
    match exit {
        Exit::Code(code) => format!("Exited with exit code {code}"),
        Exit::Signal(2) => "Interrupt".to_owned(),
        Exit::Signal(6) => "Aborted".to_owned(),
        Exit::Signal(9) => "Killed".to_owned(),
        Exit::Signal(11) => "Segmentation fault".to_owned(),
        Exit::Signal(15) => "Terminated".to_owned(),
        Exit::Signal(number) => format!("Ended by signal {number}"),
    }
}
