//! The task that supervises one container from its launch until nothing is left of it.

use std::sync::Arc;
use std::time::Duration;

use protocol::{ContainerId, Reason, Resources};

use super::control::Control;
use super::family::{ContainerKind, lifecycle};
use super::main_process::MainProcess;
use super::start::start;
use super::teardown::tear_down;
use super::{Inner, run_blocking};
use crate::host::crash_points;
use crate::host::process_tree::identity;
use crate::interface::ContainerEvent;
use crate::isolation::error::IsolationError;
use crate::plan::{ContainerEnd, ContainerSpec, Limitation};

/// Time that a monitor has to end its container, before it is killed too. Not in Mesos.
const MONITOR_GRACE: Duration = Duration::from_secs(2);

/// Launches a container and supervises it.
pub(super) async fn launch(inner: Arc<Inner>, spec: ContainerSpec, control: Arc<Control>) {
    let container_id = spec.container_id.clone();
    match start(&inner, spec, &control).await {
        Err(error) => {
            inner.unregister(&container_id);
            lifecycle::not_started(&inner, &container_id, error.to_string());
            let result = Err(error.to_string());
            inner.report(ContainerEvent::Launched { container_id, result }).await;
        }
        Ok((process, pipe)) => {
            inner.family.set_running(&process.record);
            if let Some(stream) = pipe {
                let container_id = container_id.clone();
                inner.report(ContainerEvent::ExecutorConnected { container_id, stream }).await;
            }
            let launched = ContainerEvent::Launched {
                container_id: container_id.clone(),
                result: Ok(process.pid() as u32),
            };
            inner.report(launched).await;
            crash_points::reached("launched");
            supervise(inner, container_id, process, control).await;
        }
    }
}

/// Supervises a running container, tears it down, and reports its exit.
pub(super) async fn supervise(
    inner: Arc<Inner>,
    container_id: ContainerId,
    mut process: MainProcess,
    control: Arc<Control>,
) {
    let pid = process.pid();
    let kind = inner.family.kind(&container_id);
    let MainExit { status, logger_failure } =
        run_until_exit(&inner, &container_id, &mut process, &control).await;
    // They are in its cgroup, and have loggers of their own.
    lifecycle::end_children(&inner, &container_id).await;
    process.logger.finish(&inner, &container_id).await;
    status.inspect(|status| inner.tree.exited(&container_id, *status));
    // Closes its descriptor, which the teardown may need.
    let record = { process }.record;
    let (exceeded, mut problems) = tear_down(&inner, &container_id, Some(pid)).await;
    inner.unregister(&container_id);
    if let Some(status) = logger_failure {
        problems.push(format!("the process that stores its output has ended with status {status}"));
    }
    let limitation = control.take().limitation.or(exceeded);
    let message = (!problems.is_empty()).then(|| problems.join("; "));
    let end = ContainerEnd { status, message, limitation };
    lifecycle::finish(&inner, record, &end);
    if kind == ContainerKind::Executor {
        inner.report(ContainerEvent::Exited { container_id, end }).await;
    }
}

/// How the main process of a container has ended.
struct MainExit {
    /// Its exit status, if that is known.
    status: Option<i32>,
    /// Exit status of the logger, if the container was killed because that has failed.
    logger_failure: Option<i32>,
}

/// Serves requests until the main process has exited.
async fn run_until_exit(
    inner: &Arc<Inner>,
    container_id: &ContainerId,
    process: &mut MainProcess,
    control: &Control,
) -> MainExit {
    let mut logger_failure = None;
    let status = loop {
        let requests = control.take();
        if requests.must_kill() {
            break kill(inner, container_id, process).await;
        }
        if let Some(resources) = requests.update {
            update(inner, process, resources, control).await;
            continue;
        }
        tokio::select! {
            biased;
            status = process.process.wait() => break status,
            status = process.logger.failed() => {
                // Otherwise the task would lose all further output, or die of SIGPIPE without an explanation.
                tracing::error!(%container_id, status, "the logger of a container has failed; killing the container");
                logger_failure = Some(status);
                control.kill();
            }
            () = control.changed() => {}
        }
    };
    let status = status
        .inspect_err(
            |error| tracing::error!(%container_id, %error, "cannot read the exit status of an executor"),
        )
        .unwrap_or_default();
    MainExit { status, logger_failure }
}

/// Kills all processes and waits for the main process.
pub(super) async fn kill(
    inner: &Inner,
    container_id: &ContainerId,
    process: &mut MainProcess,
) -> std::io::Result<Option<i32>> {
    lifecycle::end_children(inner, container_id).await;
    // A monitor reaps the processes that it kills. As orphans, they could block the end of a PID namespace.
    if process.record.has_monitor() {
        process.terminate();
        if let Ok(status) = tokio::time::timeout(MONITOR_GRACE, process.wait()).await {
            process.logger.finish(inner, container_id).await;
            return status;
        }
    }
    // Without cgroups, the logger is not among the processes that are killed, and can outlast all of them.
    if inner.tree.directory().is_some() {
        process.logger.finish(inner, container_id).await;
    }
    if let Err(error) = inner.tree.kill(container_id, process.pid()).await {
        tracing::error!(%container_id, %error, "failed to kill the processes of a container");
    }
    // The main process may not have joined its cgroup yet.
    process.kill();
    let status = process.wait().await;
    process.logger.finish(inner, container_id).await;
    status
}

async fn update(inner: &Arc<Inner>, process: &mut MainProcess, resources: Resources, control: &Control) {
    process.record.resources = resources.clone();
    let is_running = || identity::is_running(process.record.pid, process.record.start_time);
    let in_docker = tokio::select! {
        biased;
        updated = inner.provisioner.update(&process.record.container_id, &resources, is_running) => updated,
        () = control.must_kill() => Ok(()),
    };
    let (inner, record) = (inner.clone(), process.record.clone());
    let updated = run_blocking(move || {
        if let Err(error) = inner.records.write(&record) {
            let container_id = &record.container_id;
            tracing::error!(%container_id, %error, "failed to record the new resources of a container");
        }
        let container_id = &record.container_id;
        inner.family.with_own_share(container_id, &record.resources, |share| {
            inner.isolators.update(container_id, share)
        })
    });
    if let Err(error) = updated.await.and(in_docker.map_err(IsolationError::from)) {
        control.kill_for(Limitation {
            reason: Reason::ContainerUpdateFailed,
            message: format!("Failed to change the resources of the container to {resources}: {error}"),
            resources: Resources::new(),
        });
    }
}
