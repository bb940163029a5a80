//! Reports to the host's network process whether a task should get traffic: see [`protocol::serving`].

use std::io;

use libactor::Clock;
use protocol::serving::{SERVING_SOCKET, Serving};
use protocol::{TaskId, TaskInfo, TaskState, TaskStatus};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::watch;

use crate::limits::SERVING_RETRY_INTERVAL;

/// Derives from the statuses of a task whether it should get traffic. Without a task, it ignores all calls.
#[derive(Debug, Default)]
pub(crate) struct ServingReporter(Option<ServedTask>);

#[derive(Debug)]
struct ServedTask {
    id: TaskId,
    has_health_check: bool,
    /// The HTTP statuses that mean ready; empty for the default.
    statuses: Vec<u32>,
    state: watch::Sender<Serving>,
}

impl ServingReporter {
    /// Starts to report on a task, if it requests that.
    pub(crate) fn follow(&mut self, task: &TaskInfo, clock: &Clock) {
        let Some(statuses) = task.execution.serving_statuses.clone() else { return };
        let (state, changes) = watch::channel(Serving::NotReady);
        libactor::task::spawn(report(changes, clock.clone()));
        self.0 = Some(ServedTask {
            id: task.task_id.clone(),
            has_health_check: task.details().health_check.is_some(),
            statuses,
            state,
        });
    }

    /// Handles a status, which must have the last results of the task's checks.
    pub(crate) fn observe(&self, status: &TaskStatus) {
        let Some(task) = self.0.as_ref().filter(|task| task.id == status.task_id) else { return };
        let is_healthy = !task.has_health_check || status.healthy == Some(true);
        let passes_check = status.passes_check(&task.statuses).unwrap_or(true);
        task.set(match status.state {
            TaskState::Running if is_healthy && passes_check => Serving::Ready,
            TaskState::Starting | TaskState::Running => Serving::NotReady,
            _ => Serving::Withdrawn,
        });
    }

    /// Ends the traffic to the task for good.
    pub(crate) fn withdraw(&self) {
        if let Some(task) = &self.0 {
            task.set(Serving::Withdrawn);
        }
    }

    /// Ends the traffic for good if this is the served task.
    pub(crate) fn withdraw_task(&self, task_id: &TaskId) {
        if self.0.as_ref().is_some_and(|task| task.id == *task_id) {
            self.withdraw();
        }
    }

    /// Closes the connection if this is the served task, which also removes the name of the instance.
    pub(crate) fn end(&mut self, task_id: &TaskId) {
        self.0.take_if(|task| task.id == *task_id);
    }
}

impl ServedTask {
    fn set(&self, state: Serving) {
        self.state
            .send_if_modified(|old| *old != Serving::Withdrawn && std::mem::replace(old, state) != state);
    }
}

/// Sends each state until the reporter is dropped, also to a network process that has restarted.
async fn report(mut changes: watch::Receiver<Serving>, clock: Clock) {
    while changes.has_changed().is_ok() {
        if let Err(error) = report_until_closed(&mut changes).await {
            tracing::debug!(%error, "cannot report to the network process");
        }
        clock.sleep(SERVING_RETRY_INTERVAL).await;
    }
}

async fn report_until_closed(changes: &mut watch::Receiver<Serving>) -> io::Result<()> {
    let mut stream = UnixStream::connect(SERVING_SOCKET).await?;
    loop {
        let state = *changes.borrow_and_update();
        stream.write_u8(state as u8).await?;
        tokio::select! {
            changed = changes.changed() => changed.map_err(io::Error::other)?,
            closed = stream.read_u8() => return closed.map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::{CheckStatus, Source};

    use super::*;

    fn reporter() -> (ServingReporter, watch::Receiver<Serving>) {
        let (state, changes) = watch::channel(Serving::NotReady);
        let task = ServedTask { id: "t".into(), has_health_check: true, statuses: vec![401], state };
        (ServingReporter(Some(task)), changes)
    }

    fn running(healthy: Option<bool>, code: Option<u16>) -> TaskStatus {
        let status = TaskStatus::new("t".into(), TaskState::Running, Source::Executor);
        TaskStatus { healthy, ..status.with_check(CheckStatus::Http(code)) }
    }

    #[test]
    fn task_is_ready_while_it_passes_both_checks() {
        let (reporter, state) = reporter();
        for (healthy, code, expected) in [
            (None, Some(401), Serving::NotReady),
            (Some(true), None, Serving::NotReady),
            (Some(true), Some(401), Serving::Ready),
            (Some(true), Some(200), Serving::NotReady),
            (Some(false), Some(401), Serving::NotReady),
        ] {
            reporter.observe(&running(healthy, code));
            assert_eq!(*state.borrow(), expected, "{healthy:?} {code:?}");
        }
    }

    #[test]
    fn later_check_does_not_undo_a_withdrawal() {
        let (reporter, state) = reporter();
        reporter.withdraw();
        reporter.observe(&running(Some(true), Some(401)));
        assert_eq!(*state.borrow(), Serving::Withdrawn);
    }

    #[test]
    fn only_the_exit_of_the_served_task_ends_the_reports() {
        let (mut reporter, state) = reporter();
        reporter.end(&"sidecar".into());
        assert!(state.has_changed().is_ok());
        reporter.end(&"t".into());
        assert!(state.has_changed().is_err());
    }
}
