//! The steps of a launch that may take long: the fetcher's and the provisioner's.

use std::sync::Arc;
use std::time::Duration;

use protocol::ContainerId;
use tokio::sync::watch;

use super::control::Control;
use super::error::StartError;
use super::family::lifecycle;
use super::family::origin::ContainerKind;
use super::shared::{Inner, run_blocking};
use super::steps::ContainerStep;
use crate::event::ContainerEvent;
use crate::fetcher::message::{FetchError, FetchRequest};
use crate::host::rootless;
use crate::isolation::disk;
use crate::plan::{ContainerReport, ContainerSpec};
use crate::provisioner::admit::Provision;
use crate::provisioner::provide::PullReport;
use crate::provisioner::release::RunningContainers;

/// Time until the progress of a pull is reported for the first time. Doubled each time. Not in Mesos.
const FIRST_REPORT: Duration = Duration::from_secs(1);
/// Maximum time between two reports of a pull that advances. Not in Mesos.
const MAX_REPORT_INTERVAL: Duration = Duration::from_secs(8);

/// Provides the files, images, networks and volumes of a container. Returns the container as the isolators must see it.
/// A [local](Provision::is_local) one only gets its files and images: the thread that forks it provides the rest.
pub(super) async fn provision(
    inner: &Arc<Inner>,
    mut spec: ContainerSpec,
    control: &Control,
) -> Result<(ContainerSpec, Option<Provision>), StartError> {
    if inner.provisioner.ignores(&spec) || inner.family.kind(&spec.container_id) == ContainerKind::Session {
        return fetch(inner, &spec, control).await.map(|()| (spec, None));
    }
    let provisioner = inner.provisioner.clone();
    let may_block = provisioner.admission_may_block(&spec);
    let admit = move || provisioner.admit(&mut spec).map(|provision| (provision, spec));
    let (mut provision, spec) = if may_block { run_blocking(admit).await? } else { admit()? };

    fetch(inner, &spec, control).await?;
    inner.steps.enter(&spec.container_id, ContainerStep::PullImages);
    let (progress, reports) = watch::channel(PullReport::default());
    tokio::select! {
        biased;
        () = control.must_kill() => return Err(StartError::Killed),
        pulled = inner.provisioner.pull(&mut provision, &spec, &inner.config.fetcher.uploads, progress) => pulled?,
        never = report_progress(inner, &spec.container_id, &reports) => match never {},
    }
    report_image(inner, &spec.container_id, &reports).await;
    if provision.is_local {
        return Ok((spec, Some(provision)));
    }
    inner.steps.enter(&spec.container_id, ContainerStep::AddNetworksAndVolumes);
    if provision.has_seeds() {
        create_sandbox(inner, &spec).await?;
    }
    let provided = inner.provisioner.clone().provide_on_thread(provision, spec).await;
    let (provision, spec) = provided?;
    report_networks(inner, &spec.container_id).await;
    Ok((spec, Some(provision)))
}

async fn report_progress(
    inner: &Inner,
    container_id: &ContainerId,
    progress: &watch::Receiver<PullReport>,
) -> std::convert::Infallible {
    let mut interval = FIRST_REPORT;
    let mut reported = String::new();
    loop {
        tokio::time::sleep(interval).await;
        interval = MAX_REPORT_INTERVAL.min(interval * 2);
        report_image(inner, container_id, progress).await;
        let latest = progress.borrow().message.clone();
        if std::mem::replace(&mut reported, latest.clone()) != latest {
            inner
                .report(ContainerEvent::Reported(container_id.clone(), ContainerReport::Progress(latest)))
                .await;
        }
    }
}

async fn report_image(inner: &Inner, container_id: &ContainerId, progress: &watch::Receiver<PullReport>) {
    let image = progress.borrow().image.clone();
    if let Some(image) = image {
        // The tasks of a pod get their status updates through the container of their executor.
        inner.report(ContainerEvent::Reported(container_id.root(), ContainerReport::Image(image))).await;
    }
}

async fn report_networks(inner: &Inner, container_id: &ContainerId) {
    let networks = inner.provisioner.networks(container_id);
    if !networks.is_empty() {
        inner
            .report(ContainerEvent::Reported(container_id.clone(), ContainerReport::Networks(networks)))
            .await;
    }
}

/// Recovers the provisioner, and connects to the executors that cannot connect to the agent.
pub(super) async fn recover(inner: &Inner, running: RunningContainers) {
    inner.provisioner.recover(running.clone()).await;
    for container_id in running.into_keys() {
        report_networks(inner, &container_id).await;
        if let Some(stream) = inner.provisioner.reconnect(&container_id).await {
            inner.report(ContainerEvent::ExecutorConnected { container_id, stream }).await;
        }
    }
}

async fn create_sandbox(inner: &Arc<Inner>, spec: &ContainerSpec) -> Result<std::path::PathBuf, StartError> {
    let inner = inner.clone();
    let spec = spec.clone();
    Ok(run_blocking(move || lifecycle::create_sandbox(&inner, &spec)).await?)
}

/// Fetches the URIs of the command into the sandbox. This may take long, so it happens without a permit to
/// start and delays no other launch.
pub(super) async fn fetch(
    inner: &Arc<Inner>,
    spec: &ContainerSpec,
    control: &Control,
) -> Result<(), StartError> {
    let uris = &spec.executor.command.uris;
    if uris.is_empty() {
        return Ok(());
    }
    inner.steps.enter(&spec.container_id, ContainerStep::FetchFiles);
    let sandbox = create_sandbox(inner, spec).await?;
    let enforced = inner.config.settings.disk.enforce;
    let disk_limit = enforced.then(|| disk::limit(&spec.resources)).flatten();
    let request = FetchRequest {
        framework_id: spec.framework_id.clone(),
        team: spec.team.clone(),
        uris: uris.clone(),
        variables: spec
            .executor
            .command
            .variables()
            .map_err(|missing| FetchError::new(&uris[0], missing))?
            .into_iter()
            .collect(),
        sandbox,
        // Without root, the launch rejects all users but the agent's own.
        user: spec.user.clone().filter(|_| !rootless::is_active()),
        disk_limit,
    };
    tokio::select! {
        fetched = inner.fetcher.fetch(request) => Ok(fetched?),
        () = control.must_kill() => Err(StartError::Killed),
    }
}
