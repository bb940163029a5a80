//! Teardown of a container: kills its remaining processes and removes its cgroups, isolator state and record.

use std::sync::Arc;

use protocol::ContainerId;

use super::family::{ContainerKind, lifecycle, retention};
use super::{Inner, run_blocking};
use crate::host::descriptors;
use crate::plan::Limitation;

/// Tears down a container whose main process has exited, or never started (`main` is `None`). Returns the
/// limit that it has exceeded, if any, and a sentence for each step that failed.
pub(super) async fn tear_down(
    inner: &Arc<Inner>,
    container_id: &ContainerId,
    main: Option<i32>,
) -> (Option<Limitation>, Vec<String>) {
    lifecycle::end_children(inner, container_id).await;
    let mut problems = Vec::new();
    if main.is_some() {
        descriptors::wait_until_free().await;
    }
    let killed = inner.tree.kill_remaining(container_id, main).await;
    // Docker and plugins may use what the isolators release. Files can wait, and most need no further thread.
    let is_local = inner.provisioner.is_local(container_id);
    if !is_local {
        problems.extend(
            inner.provisioner.clone().release(container_id.clone()).await.map(|error| error.to_string()),
        );
    }
    let permit = inner.stopping.clone().acquire_owned().await.expect("the semaphore is never closed");
    let (exceeded, removed, failures) = {
        let (inner, container_id) = (inner.clone(), container_id.clone());
        run_blocking(move || {
            let exceeded = inner.isolators.limitation(&container_id);
            let removed = inner.tree.remove(&container_id);
            let failures = inner.isolators.cleanup(&container_id);
            lifecycle::return_share(&inner, &container_id);
            retention::record_end(&inner, &container_id);
            // The records of other containers receive their results.
            if inner.family.kind(&container_id) == ContainerKind::Executor {
                inner.records.remove(&container_id);
            }
            drop(permit);
            inner.provisioner.release_unchanged(&container_id);
            (exceeded, removed, failures)
        })
        .await
    };
    if is_local {
        problems.extend(
            inner.provisioner.clone().release(container_id.clone()).await.map(|error| error.to_string()),
        );
    }
    if let Err(error) = killed.and(removed) {
        tracing::error!(%container_id, %error, "failed to kill the remaining processes of a container");
        problems.push(format!("failed to kill its remaining processes: {error}"));
    }
    problems.extend(failures);
    (exceeded, problems)
}
