//! The trial container, which shows at the start of an agent whether this host can run tasks.
//!
//! It takes the same path as the container of an executor. The agent machine does not know it, so the next recovery
//! removes whatever a crash leaves of it.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use protocol::resources::Scalar;
use protocol::{CommandInfo, ContainerId, ExecutorInfo, Resource, Resources};

use super::control::Control;
use super::family::lifecycle;
use super::main_process::MainProcess;
use super::shared::{ContainerParts, run_blocking};
use super::start::start;
use super::teardown::{MainState, exit_status, tear_down};
use crate::host::crash_points;
use crate::interface::ContainerEvent;
use crate::plan::{ContainerEnd, ContainerSpec, PreparationError};

/// Name of the executor, and of the directory in the work directory that has the sandbox.
const NAME: &str = "trial";
/// Time for which the first trial may delay the registration.
const PATIENCE: Duration = Duration::from_secs(10);
/// Time between two trials, until one has succeeded.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Reason why the trial container has failed.
#[derive(Debug, thiserror::Error)]
enum TrialError {
    #[error("{0}")]
    Start(PreparationError),
    #[error("{0}")]
    Limit(String),
    #[error("its empty command has ended with status {0}")]
    Status(i32),
    #[error("it has not ended within {PATIENCE:?}")]
    Hang,
}

/// Reports whether a container is the trial. It needs no image and no network, whatever the agent demands of tasks.
pub(super) fn is_trial(spec: &ContainerSpec) -> bool {
    spec.sandbox.starts_with(NAME)
}

/// Reports the result of a first trial, and repeats a failed one in the background.
pub(super) async fn begin(parts: &Arc<ContainerParts>) {
    // Crash points count the launches of tasks.
    if !parts.config.tries_container || crash_points::is_requested() {
        return;
    }
    let mut first = Box::pin(run(parts.clone()));
    let weak = Arc::downgrade(parts);
    match tokio::time::timeout(PATIENCE, &mut first).await {
        Ok(Ok(())) => report(parts, Ok(())).await,
        Ok(Err(error)) => {
            report(parts, Err(error)).await;
            libactor::task::spawn(repeat(weak));
        }
        Err(_) => {
            report(parts, Err(TrialError::Hang)).await;
            let parts = parts.clone();
            libactor::task::spawn(async move {
                let result = first.await;
                let has_failed = result.is_err();
                report(&parts, result).await;
                drop(parts);
                if has_failed {
                    repeat(weak).await;
                }
            });
        }
    }
}

async fn repeat(parts: Weak<ContainerParts>) {
    loop {
        tokio::time::sleep(RETRY_INTERVAL).await;
        let Some(parts) = parts.upgrade() else { return };
        let result = run(parts.clone()).await;
        let has_passed = result.is_ok();
        report(&parts, result).await;
        if has_passed {
            return;
        }
    }
}

async fn report(parts: &ContainerParts, result: Result<(), TrialError>) {
    let problem = result.err().map(|error| format!("a trial container has failed: {error}"));
    parts.report(ContainerEvent::Tried(problem)).await;
}

/// A failed cleanup is only logged, as that of a task is.
#[expect(clippy::disallowed_methods, reason = "only the agent and an empty command write to this directory")]
async fn run(parts: Arc<ContainerParts>) -> Result<(), TrialError> {
    let end = launch_and_wait(&parts, describe(format!("{NAME}-{}", parts.owner).into())).await;
    let directory = parts.config.work_dir.join(NAME);
    if let Err(error) = run_blocking(move || linux::if_present(std::fs::remove_dir_all(directory))).await {
        tracing::warn!(%error, "cannot remove the sandbox of the trial container");
    }
    let end = end.map_err(TrialError::Start)?;
    if let Some(problems) = end.message {
        tracing::warn!(problems, "cannot remove all of the trial container");
    }
    if let Some(limitation) = end.limitation {
        return Err(TrialError::Limit(limitation.message));
    }
    end.status.filter(|status| *status != 0).map_or(Ok(()), |status| Err(TrialError::Status(status)))
}

async fn launch_and_wait(
    parts: &Arc<ContainerParts>,
    spec: ContainerSpec,
) -> Result<ContainerEnd, PreparationError> {
    let id = spec.container_id.clone();
    parts.family.add_executor(&spec, parts.config.work_dir.join(&spec.sandbox));
    // Plug-ins expect the containers of frameworks.
    parts.isolators.exempt(&id, parts.isolators.plugin_names());
    let started = start(parts, spec, &Control::default()).await.map_err(PreparationError::from);
    let (MainProcess { record, mut process, .. }, _) =
        started.inspect_err(|error| lifecycle::not_started(parts, &id, error.clone()))?;
    let status = exit_status(&id, &mut process).await;
    let end = tear_down(parts, &id, MainState::Exited { pid: record.pid, status }).await;
    lifecycle::finish(parts, record, &end);
    Ok(end)
}

fn describe(container_id: ContainerId) -> ContainerSpec {
    let resources = [("cpus", Scalar::from_millis(100)), ("mem", Scalar::from_units(64))];
    ContainerSpec {
        sandbox: Path::new(NAME).join(container_id.as_str()),
        container_id,
        framework_id: NAME.into(),
        team: Default::default(),
        executor: ExecutorInfo::new(NAME, CommandInfo::shell("exit 0")),
        command_executor: false,
        user: None,
        environment: Vec::new(),
        resources: Resources::from_iter(resources.map(|(name, amount)| Resource::scalar(name, amount))),
        limits: Default::default(),
        container: None,
        needs: Box::default(),
        gpus: None,
        command_paths: Vec::new(),
        job_owner: None,
    }
}
