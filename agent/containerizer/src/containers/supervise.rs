//! The task that supervises one container from its launch until nothing is left of it.

use std::sync::Arc;

use protocol::conditions::LaunchFault;
use protocol::{Carried, ContainerId, Reason, Resources};

use super::control::Control;
use super::family::inherit::command_process;
use super::family::lifecycle;
use super::main_process::{MainProcess, vacancy};
use super::message::ContainerMessage;
use super::shared::{ContainerParts, run_blocking};
use super::start::start;
use super::steps::ContainerStep;
use super::teardown::{MainState, exit_status, tear_down};
use crate::host::process_tree::identity;
use crate::host::{crash_points, os};
use crate::interface::ContainerEvent;
use crate::interface::ContainerKind;
use crate::isolation::error::IsolationError;
use crate::launch::end_signal::KillCause;
use crate::plan::{ContainerReport, ContainerSpec, Limitation, PreparationError};

impl ContainerParts {
    /// Reports whether a container belongs to an executor or a task, and not to a check or a session.
    pub(super) fn runs_tasks(&self, spec: &ContainerSpec) -> bool {
        self.family.kind(&spec.container_id) == ContainerKind::Executor || spec.pod().is_some()
    }

    /// Passes evidence about the launch of such a container to the agent.
    pub(super) async fn report_fault(&self, container_id: &ContainerId, fault: LaunchFault) {
        self.report(ContainerEvent::Reported(container_id.root(), ContainerReport::Fault(fault))).await;
    }
}

/// Launches a container and supervises it. Only the agent machine gets events, about its executors; clients wait for
/// their containers through the family.
pub(super) async fn launch(parts: Arc<ContainerParts>, spec: ContainerSpec, control: Arc<Control>) {
    let container_id = spec.container_id.clone();
    let kind = parts.family.kind(&container_id);
    if kind != ContainerKind::Executor {
        let info = spec.container.as_ref().map(Carried::read).unwrap_or_default();
        lifecycle::share_isolation(&parts, &container_id, kind, &info);
    }
    let runs_tasks = parts.runs_tasks(&spec);
    let (process, pipe) = match start(&parts, spec, &control).await {
        Ok(started) => started,
        Err(error) => {
            if let Some(fault) = error.fault().filter(|_| runs_tasks) {
                parts.report_fault(&container_id, fault).await;
            }
            parts.actor.tell(ContainerMessage::Removed(container_id.clone()));
            let error = PreparationError::from(error);
            lifecycle::not_started(&parts, &container_id, error.clone());
            if kind == ContainerKind::Executor {
                parts.report(ContainerEvent::Launched { container_id, result: Err(error) }).await;
            } else {
                tracing::info!(%container_id, %error, "container launch failed");
            }
            return;
        }
    };
    parts.family.set_running(&process.record);
    parts.count_consumption(&container_id);
    if kind == ContainerKind::Executor {
        if let Some(stream) = pipe {
            parts
                .report(ContainerEvent::ExecutorConnected { container_id: container_id.clone(), stream })
                .await;
        }
        let result = Ok(process.record.pid.cast_unsigned());
        parts.report(ContainerEvent::Launched { container_id, result }).await;
        crash_points::reached("launched");
    }
    supervise(parts, process, control).await;
}

/// Supervises a running container, tears it down, and reports its exit.
pub(super) async fn supervise(parts: Arc<ContainerParts>, mut process: MainProcess, control: Arc<Control>) {
    let container_id = process.record.container_id.clone();
    let kind = parts.family.kind(&container_id);
    let cause = serve_requests(&parts, &mut process, &control).await;
    let MainProcess { record, process, reusable } = process;
    let main = match (cause, reusable) {
        (EndCause::Exited(status), _) => {
            // The teardown may need the descriptor of the process.
            drop(process);
            MainState::Exited { pid: record.pid, status }
        }
        (EndCause::Vacated, Some(supervisor)) => MainState::Vacant { process, supervisor },
        (EndCause::KillRequested | EndCause::Vacated, _) => {
            let reason = control.take().limitation.map(|limitation| limitation.reason);
            MainState::Running { process, cause: Some(reason.map_or(KillCause::Request, KillCause::of)) }
        }
    };
    let mut end = tear_down(&parts, &container_id, main).await;
    parts.actor.tell(ContainerMessage::Removed(container_id.clone()));
    end.limitation = control.take().limitation.or(end.limitation);
    lifecycle::finish(&parts, record, &end);
    if kind == ContainerKind::Executor {
        parts.report(ContainerEvent::Exited { container_id, end }).await;
    }
}

/// Reason why a running container is torn down.
#[derive(Clone, Copy)]
enum EndCause {
    /// The main process has exited, with this status if that is known.
    Exited(Option<i32>),
    KillRequested,
    /// The executor has ended, and has left the container clean.
    Vacated,
}

/// Serves requests until the container must be torn down.
async fn serve_requests(
    parts: &Arc<ContainerParts>,
    process: &mut MainProcess,
    control: &Control,
) -> EndCause {
    loop {
        parts.steps.finish(&process.record.container_id);
        let requests = control.take();
        if requests.must_kill() {
            return EndCause::KillRequested;
        }
        // The main process may be an init, which would not pass the signal on.
        if requests.terminate
            && let Some(executor) = command_process(&process.record)
        {
            os::terminate(executor);
            // The signal may arrive too late for this task.
            process.reusable = None;
        }
        if let Some(resources) = requests.update {
            update(parts, process, resources, control).await;
            continue;
        }
        let container_id = &process.record.container_id;
        tokio::select! {
            biased;
            status = exit_status(container_id, &mut process.process) => return EndCause::Exited(status),
            () = vacancy(&mut process.reusable) => return EndCause::Vacated,
            () = control.changed() => {}
        }
    }
}

/// Reports whether an update changes nothing but the sizes of volumes.
pub(super) fn are_only_volumes(resources: &Resources) -> bool {
    !resources.is_empty() && resources.iter().all(|one| one.volume().is_some())
}

async fn update(
    parts: &Arc<ContainerParts>,
    process: &mut MainProcess,
    resources: Resources,
    control: &Control,
) {
    parts.steps.enter(&process.record.container_id, ContainerStep::UpdateLimits);
    // A full update would replace the limits of a command task by its resources.
    let has_only_volumes = are_only_volumes(&resources);
    let retained = process.record.resources.filtered(|one| has_only_volumes && one.volume().is_none());
    process.record.resources = retained + resources.clone();
    let is_running = || identity::is_running(process.record.pid, process.record.start_time);
    let in_docker = tokio::select! {
        biased;
        () = std::future::ready(()), if has_only_volumes => Ok(()),
        updated = parts.provisioner.update(&process.record.container_id, &resources, is_running) => updated,
        () = control.must_kill() => Ok(()),
    };
    let parts = parts.clone();
    let record = process.record.clone();
    let updated = run_blocking(move || {
        if let Err(error) = parts.records.write(&record) {
            let container_id = &record.container_id;
            tracing::error!(%container_id, %error, "failed to record the new resources of a container");
        }
        let container_id = &record.container_id;
        if let Err(error) = super::disk_users::label_volumes(&parts, container_id, &record.resources) {
            tracing::warn!(%container_id, %error, "failed to record the new size of a volume");
        }
        if has_only_volumes {
            return parts.isolators.update_disks(container_id, &record.resources);
        }
        parts.provisioner.update_networks(container_id, &record.resources)?;
        parts.family.with_own_share(container_id, &record.resources, |share| {
            parts.isolators.update(container_id, share)
        })
    });
    if let Err(error) = updated.await.and(in_docker.map_err(IsolationError::from)) {
        let message = format!("Failed to change the resources of the container to {resources}: {error}");
        control.kill_for(Limitation::new(Reason::ContainerUpdateFailed, message));
    }
}
