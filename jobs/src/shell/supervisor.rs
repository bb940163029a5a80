//! Catches the panics of the scheduler, and prepares the term that follows one.
//!
//! [`libactor::supervise`] does not fit, because it creates the next actor at once, and a machine must first load its
//! records from the masters.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use libactor::panics::{ContainedPanic, contain};
use libactor::{Backoff, Machine, Time};
use tokio::sync::oneshot;

use super::server::{JobsServer, ServerInput};
use crate::core::{JobFocus, Output, RecentPanics, RecordChange, SchedulerPanic, Tables};
use crate::limits::MAX_DELAY_AFTER_JOB_PANIC;

/// For tests: a variable of the scheduler's process. Its value is the name of a variable with which jobs request a panic.
const PLANTED_PANIC: &str = "MESETA_PLANTED_PANIC";

/// Runs a future whose panic does not end the process.
pub(super) async fn contain_future<T>(future: impl Future<Output = T>) -> Result<T, ContainedPanic> {
    let mut future = pin!(future);
    poll_fn(|context| match contain(|| future.as_mut().poll(context)) {
        Ok(poll) => poll.map(Ok),
        Err(panic) => Poll::Ready(Err(panic)),
    })
    .await
}

/// The state that outlives the terms of one leader.
#[derive(Default)]
pub(super) struct TermSupervisor {
    pub(super) focus: JobFocus,
    pub(super) recent: RecentPanics,
    /// The last panic, until the mark of its job is durable.
    unmarked: Option<SchedulerPanic>,
    last_panic_at: Time,
    delay: Duration,
}

impl TermSupervisor {
    pub(super) fn from_environment() -> Self {
        let variable = std::env::var(PLANTED_PANIC).ok();
        if let Some(variable) = &variable {
            tracing::warn!(
                variable,
                "{PLANTED_PANIC} lets jobs make the scheduler panic; use it only in tests"
            );
        }
        Self { focus: JobFocus::new(variable), ..Self::default() }
    }

    /// Records a panic, and returns the delay of the next term. A mark does not reset the delay, because a fault in
    /// shared state would mark one job after another at full speed.
    pub(super) fn record(&mut self, panic: SchedulerPanic) -> Duration {
        let backoff = Backoff::default();
        if panic.at.since(self.last_panic_at) >= self.delay + backoff.reset_after {
            self.delay = Duration::ZERO;
        }
        let max = if panic.job.is_some() { MAX_DELAY_AFTER_JOB_PANIC } else { backoff.max };
        self.delay = (2 * self.delay).clamp(backoff.min, max);
        self.last_panic_at = panic.at;
        self.unmarked = Some(panic);
        self.delay
    }

    /// Marks the job of the last panic in freshly loaded tables, and returns the records to store.
    pub(super) fn mark_job(&mut self, tables: &mut Tables) -> Vec<RecordChange> {
        let Some(panic) = &self.unmarked else { return Vec::new() };
        self.recent.record(panic, tables)
    }

    /// Records that the result of [`Self::mark_job`] is durable.
    pub(super) fn confirm_marks(&mut self) {
        self.unmarked = None;
    }

    /// Runs a step of the start of a term on another thread. Such a step takes seconds with many jobs. On the node's
    /// thread, it would block the messages of Raft, so that each new leader would lose its term at once.
    pub(super) async fn prepare<T: Send + 'static>(
        &self,
        now: Time,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, super::TermError> {
        let result = tokio::task::spawn_blocking(|| contain(step)).await?;
        result.map_err(|panic| super::TermError::Panic(SchedulerPanic::new(&panic, &self.focus, now)))
    }
}

/// Runs a server until it panics. The waiting clients then get an error, and no further output leaves.
pub(super) struct SupervisedServer {
    running: Option<RunningServer>,
}

struct RunningServer {
    server: JobsServer,
    supervisor: oneshot::Sender<SchedulerPanic>,
    deadline: Option<Time>,
}

impl SupervisedServer {
    pub(super) fn new(server: JobsServer, supervisor: oneshot::Sender<SchedulerPanic>) -> Self {
        Self { running: Some(RunningServer { server, supervisor, deadline: Some(Time::default()) }) }
    }

    pub(super) fn server(&self) -> Option<&JobsServer> {
        self.running.as_ref().map(|running| &running.server)
    }

    fn step(
        &mut self,
        now: Time,
        out: &mut Vec<Output>,
        step: impl FnOnce(&mut JobsServer, &mut Vec<Output>),
    ) {
        let Some(RunningServer { server, deadline, .. }) = &mut self.running else { return };
        let earlier = out.len();
        let result = contain(|| {
            step(server, out);
            *deadline = server.deadline();
        });
        let caught = result.err().map(|panic| server.jobs.describe_panic(&panic, now));
        if let Some(panic) = server.panic.take().or(caught)
            && let Some(running) = self.running.take()
        {
            out.truncate(earlier);
            // An error means that the term has ended already.
            drop(running.supervisor.send(panic));
        }
    }
}

impl Machine for SupervisedServer {
    type Input = ServerInput;
    type Output = Output;

    fn handle(&mut self, now: Time, input: ServerInput, out: &mut Vec<Output>) {
        self.step(now, out, |server, out| server.handle(now, input, out));
    }

    fn deadline(&self) -> Option<Time> {
        self.running.as_ref()?.deadline
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        self.step(now, out, |server, out| server.tick(now, out));
    }

    fn check(&self) {
        if let Some(server) = self.server() {
            server.check();
        }
    }
}
