//! Teardown of a container: kills its processes, ends its logger, and removes its cgroups, isolator state and record.

use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol::ContainerId;

use super::family::origin::ContainerKind;
use super::family::{lifecycle, retention};
use super::logger_process::LoggerProcess;
use super::process_handle::ProcessHandle;
use super::records::ContainerRecord;
use super::shared::{ContainerParts, run_in_turn};
use super::steps::ContainerStep;
use crate::host::descriptors;
use crate::plan::ContainerEnd;

/// Time that a monitor has to end its container, before it is killed too. Not in Mesos.
const MONITOR_GRACE: Duration = Duration::from_secs(2);

/// The main process of a container during its teardown.
pub(super) enum MainState {
    /// The process was never forked, or another process has its ID by now.
    Absent,
    Running {
        process: ProcessHandle,
        is_monitor: bool,
    },
    /// `status` is absent if it is unknown.
    Exited {
        pid: i32,
        status: Option<i32>,
    },
}

impl MainState {
    pub(super) fn running(process: ProcessHandle, record: &ContainerRecord) -> Self {
        Self::Running { process, is_monitor: record.has_monitor() }
    }

    /// Lets a monitor end its container. A monitor reaps the processes that it kills; as orphans, these could block
    /// the end of a PID namespace.
    async fn stop_monitor(&mut self, container_id: &ContainerId) {
        let Self::Running { process, is_monitor: true } = self else { return };
        process.signal(Signal::SIGTERM);
        if let Ok(status) = tokio::time::timeout(MONITOR_GRACE, exit_status(container_id, process)).await {
            *self = Self::Exited { pid: process.id.pid, status };
        }
    }

    /// Kills all processes and waits for the main process, unless that has exited.
    async fn kill(&mut self, parts: &ContainerParts, container_id: &ContainerId) {
        let Self::Running { process, .. } = self else { return };
        let pid = process.id.pid;
        if let Err(error) = parts.tree.kill(container_id, pid).await {
            tracing::error!(%container_id, %error, "failed to kill the processes of a container");
        }
        // The main process may not have joined its cgroup yet.
        process.signal(Signal::SIGKILL);
        *self = Self::Exited { pid, status: exit_status(container_id, process).await };
    }
}

/// Waits until a main process exits. Returns its status, if that is known. Cancel safe.
pub(super) async fn exit_status(container_id: &ContainerId, process: &mut ProcessHandle) -> Option<i32> {
    process.wait().await.unwrap_or_else(|error| {
        tracing::error!(%container_id, %error, "cannot read the exit status of an executor");
        None
    })
}

/// Ends all processes of a container, lets its logger store their last output, and removes everything else.
pub(super) async fn tear_down(
    parts: &Arc<ContainerParts>,
    container_id: &ContainerId,
    mut main: MainState,
    mut logger: LoggerProcess,
) -> ContainerEnd {
    parts.steps.enter(container_id, ContainerStep::KillProcesses);
    // Nested containers may be in the cgroup of this one, and have loggers of their own that must finish first.
    lifecycle::end_children(parts, container_id).await;
    main.stop_monitor(container_id).await;
    // Killing a cgroup also kills the logger in it, so the logger must finish before. Without cgroups, the logger
    // is not among the killed processes, and can read until all of them have ended.
    if parts.tree.directory().is_none() {
        main.kill(parts, container_id).await;
    }
    logger.finish(parts, container_id).await;
    main.kill(parts, container_id).await;
    let MainState::Exited { pid, status } = main else { return remove(parts, container_id, None).await };
    if let Some(status) = status {
        parts.tree.exited(container_id, status);
    }
    ContainerEnd { status, ..remove(parts, container_id, Some(pid)).await }
}

/// Removes the remains of a container whose main process has exited, or never started (`main` is `None`).
async fn remove(parts: &Arc<ContainerParts>, container_id: &ContainerId, main: Option<i32>) -> ContainerEnd {
    let mut problems = Vec::new();
    if main.is_some() {
        descriptors::wait_until_free().await;
    }
    let killed = parts.tree.kill_remaining(container_id, main).await;
    parts.steps.enter(container_id, ContainerStep::CleanUp);
    // Docker and plugins may use what the isolators release. Files can wait, and most need no further thread.
    let is_local = parts.provisioner.is_local(container_id);
    if !is_local {
        problems.extend(
            parts.provisioner.clone().release(container_id.clone()).await.map(|error| error.to_string()),
        );
    }
    let turn = parts.stopping.acquire(parts.family.team(container_id)).await;
    let (exceeded, removed, failures) = {
        let parts = parts.clone();
        let container_id = container_id.clone();
        run_in_turn(turn, move |turn| {
            parts.finish_consumption(&container_id);
            let exceeded = parts.isolators.limitation(&container_id);
            let removed = parts.tree.remove(&container_id);
            let failures = parts.isolators.cleanup(&container_id);
            lifecycle::return_share(&parts, &container_id);
            retention::record_end(&parts, &container_id);
            // The records of other containers receive their results.
            if parts.family.kind(&container_id) == ContainerKind::Executor {
                parts.records.remove(&container_id);
            }
            drop(turn);
            parts.provisioner.release_unchanged(&container_id);
            (exceeded, removed, failures)
        })
        .await
    };
    if is_local {
        problems.extend(
            parts.provisioner.clone().release(container_id.clone()).await.map(|error| error.to_string()),
        );
    }
    if let Err(error) = killed.and(removed) {
        tracing::error!(%container_id, %error, "failed to kill the remaining processes of a container");
        problems.push(format!("failed to kill its remaining processes: {error}"));
    }
    problems.extend(failures);
    if let Some(ended) =
        parts.family.find(container_id).filter(|one| one.origin.kind == ContainerKind::Executor)
    {
        parts.fetcher.finish_run(ended.sandbox.clone(), problems.is_empty());
    }
    parts.steps.finish(container_id);
    let message = (!problems.is_empty()).then(|| problems.join("; "));
    ContainerEnd { status: None, message, limitation: exceeded, usage: None }
}
