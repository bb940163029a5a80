//! Teardown of a container: ends its processes, and removes its cgroups, isolator state and record.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol::ContainerId;

use super::family::{lifecycle, retention};
use super::idle::{IdleContainer, IdleProcess, ReusableSupervisor};
use super::process_handle::{ProcessHandle, ProcessId};
use super::shared::{ContainerParts, run_in_turn};
use super::steps::ContainerStep;
use crate::host::descriptors;
use crate::interface::ContainerKind;
use crate::launch::end_signal::KillCause;
use crate::plan::{ContainerEnd, Limitation};

/// Time for a supervisor to store the last output of its container, within the limits of that container. Not in Mesos.
const SUPERVISOR_GRACE: Duration = Duration::from_secs(5);

/// The main process of a container during its teardown.
pub(super) enum MainState {
    /// The process was never forked, or another process has its ID by now.
    Absent,
    Running {
        process: ProcessHandle,
        /// Absent if the process has stored no output yet, and may not handle signals.
        cause: Option<KillCause>,
    },
    /// `status` is absent if it is unknown.
    Exited { pid: i32, status: Option<i32> },
    /// The executor has ended, and the supervisor waits for a further task.
    Vacant { process: ProcessHandle, supervisor: ReusableSupervisor },
}

impl MainState {
    /// Kills a vacant supervisor, because a session may have changed the container after its test.
    async fn without_reuse(self, container_id: &ContainerId) -> Self {
        let Self::Vacant { mut process, .. } = self else { return self };
        process.signal(Signal::SIGKILL);
        exit_status(container_id, &mut process).await;
        Self::Exited { pid: process.id.pid, status: Some(0) }
    }

    /// Lets a supervisor store the last output and exit. That of a session reaps the processes that it kills;
    /// as orphans, these could block the end of a PID namespace.
    async fn ask_to_end(&mut self, container_id: &ContainerId) {
        let Self::Running { process, cause: Some(cause) } = self else { return };
        process.signal(cause.signal());
        // The task may have stopped it.
        process.signal(Signal::SIGCONT);
        match tokio::time::timeout(SUPERVISOR_GRACE, exit_status(container_id, process)).await {
            Ok(status) => *self = Self::Exited { pid: process.id.pid, status },
            Err(_) => {
                tracing::warn!(%container_id, "the supervisor of a container does not exit; its last output may be lost")
            }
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

/// Ends all processes of a container after their last output is stored, and removes everything else.
pub(super) async fn tear_down(
    parts: &Arc<ContainerParts>,
    container_id: &ContainerId,
    mut main: MainState,
) -> ContainerEnd {
    parts.steps.enter(container_id, ContainerStep::KillProcesses);
    // Nested containers may be in the cgroup of this one, and must store their output first.
    if lifecycle::end_children(parts, container_id).await {
        main = main.without_reuse(container_id).await;
    }
    main.ask_to_end(container_id).await;
    main.kill(parts, container_id).await;
    let status = match main {
        MainState::Exited { status, .. } => status,
        MainState::Vacant { .. } => Some(0),
        MainState::Absent | MainState::Running { .. } => None,
    };
    if let Some(status) = status {
        parts.tree.exited(container_id, status);
    }
    ContainerEnd { status, ..remove(parts, container_id, main).await }
}

/// Removes the remains of a container whose executor has ended, or never started.
async fn remove(parts: &Arc<ContainerParts>, container_id: &ContainerId, main: MainState) -> ContainerEnd {
    let mut problems = Vec::new();
    let mut vacant = None;
    let killed = match main {
        MainState::Vacant { process, supervisor } => {
            vacant = Some((process.id, supervisor));
            Ok(())
        }
        MainState::Exited { pid, .. } => {
            descriptors::wait_until_free().await;
            parts.tree.kill_remaining(container_id, Some(pid)).await
        }
        MainState::Absent | MainState::Running { .. } => parts.tree.kill_remaining(container_id, None).await,
    };
    parts.steps.enter(container_id, ContainerStep::CleanUp);
    // Docker and plugins may use what the isolators release. Files can wait, and most need no further thread.
    let is_local = parts.provisioner.is_local(container_id);
    if !is_local {
        problems.extend(
            parts.provisioner.clone().release(container_id.clone()).await.map(|error| error.to_string()),
        );
    }
    let turn = parts.stopping.acquire(parts.family.team(container_id)).await;
    let ReleasedIsolation { exceeded, removed, failures } = {
        let parts = parts.clone();
        let container_id = container_id.clone();
        run_in_turn(turn, move |turn| {
            let released = release_isolation(&parts, &container_id, vacant);
            drop(turn);
            parts.provisioner.release_unchanged(&container_id);
            released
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

/// The results of [`release_isolation`].
struct ReleasedIsolation {
    /// The limit for which the kernel has killed the container.
    exceeded: Option<Limitation>,
    /// The removal of the cgroup.
    removed: io::Result<()>,
    /// The messages of the isolators that have failed.
    failures: Vec<String>,
}

/// Removes the cgroups, the state of the isolators and the record of a container. A vacant one may become idle instead,
/// with its cgroups. May block.
fn release_isolation(
    parts: &ContainerParts,
    container_id: &ContainerId,
    vacant: Option<(ProcessId, ReusableSupervisor)>,
) -> ReleasedIsolation {
    parts.finish_consumption(container_id);
    let exceeded = parts.isolators.limitation(container_id);
    let idle = vacant.and_then(|(id, supervisor)| {
        let process = IdleProcess::new(id);
        // With a record of this task, a restarted agent would take the supervisor for a part of it.
        let may_stay = exceeded.is_none() && parts.records.remove(container_id);
        may_stay.then(|| IdleContainer::detach(parts, container_id, process, supervisor)).flatten()
    });
    let removed = parts.tree.remove(container_id);
    let failures = parts.isolators.cleanup(container_id);
    parts.tree.names().forget(container_id);
    lifecycle::return_share(parts, container_id);
    retention::record_end(parts, container_id);
    // The records of other containers receive their results.
    if parts.family.kind(container_id) == ContainerKind::Executor {
        parts.records.remove(container_id);
    }
    if let Some(idle) = idle {
        parts.idle.add(idle);
    }
    ReleasedIsolation { exceeded, removed, failures }
}
