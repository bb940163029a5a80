//! Tears down the containers of a previous agent process that do not continue.

use std::sync::Arc;

use protocol::ContainerId;
use tokio::time::{Instant, timeout_at};

use super::process_handle::{ProcessHandle, ProcessId};
use super::records::ContainerRecord;
use super::shared::{ContainerParts, run_blocking};
use super::teardown::{MainState, tear_down};
use crate::host::process_tree::identity;
use crate::isolation::error::IsolationError;
use crate::isolation::isolator::RecoveredContainer;
use crate::launch::end_signal::KillCause;
use crate::plan::ContainerEnd;

/// Tears down a container that has exited or was not requested. Returns at the deadline at the latest.
pub(super) async fn tear_down_leftover(
    parts: &Arc<ContainerParts>,
    container_id: &ContainerId,
    record: Option<ContainerRecord>,
    requested: bool,
    deadline: Instant,
) -> ContainerEnd {
    let parts = parts.clone();
    let id = container_id.clone();
    let teardown =
        libactor::task::spawn(async move { kill_and_tear_down(&parts, &id, record, requested).await });
    match timeout_at(deadline, teardown).await {
        Ok(end) => end.expect("tearing down a container must not panic"),
        Err(_) => {
            let message = "its processes were killed, but have not exited yet; the kernel may block them";
            tracing::warn!(%container_id, "continuing the teardown of a container in the background: {message}");
            ContainerEnd { message: Some(message.to_owned()), ..ContainerEnd::default() }
        }
    }
}

async fn kill_and_tear_down(
    parts: &Arc<ContainerParts>,
    container_id: &ContainerId,
    record: Option<ContainerRecord>,
    requested: bool,
) -> ContainerEnd {
    let Some(record) = record else {
        return tear_down(parts, container_id, MainState::Absent).await;
    };
    // Another process may have got the ID of the main process.
    let has_its_id = identity::start_time(record.pid).is_none_or(|current| current == record.start_time);
    if requested {
        // The isolators may know for which limit the container was killed.
        let recovered = {
            let parts = parts.clone();
            let record = record.clone();
            run_blocking(move || recover_isolation(&parts, &record)).await
        };
        if let Err(error) = recovered {
            tracing::info!(%container_id, %error, "cannot restore the isolator state of an exited container");
        }
    }
    let mut main = MainState::Absent;
    if has_its_id {
        parts.tree.recover(container_id, record.pid);
        main = MainState::Exited { pid: record.pid, status: None };
    }
    if identity::is_running(record.pid, record.start_time)
        && let Ok(process) = ProcessHandle::open(ProcessId { pid: record.pid, start_time: record.start_time })
    {
        main = MainState::Running { process, cause: Some(KillCause::Request) };
    }
    tear_down(parts, container_id, main).await
}

pub(super) fn recover_isolation(
    parts: &ContainerParts,
    record: &ContainerRecord,
) -> Result<(), IsolationError> {
    let container = RecoveredContainer {
        container_id: &record.container_id,
        pid: record.pid.cast_unsigned(),
        sandbox: &record.sandbox,
        resources: &record.resources,
        state: &serde_json::Value::Null,
    };
    parts.family.with_own_share(&record.container_id, &record.resources, |resources| {
        parts.isolators.recover(&RecoveredContainer { resources, ..container }, &record.states)
    })
}
