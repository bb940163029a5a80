//! The steps of a launch that may take long: the fetcher's and the provisioner's.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use libactor::turns::Turn;
use protocol::{ContainerId, TeamName};
use tokio::sync::watch;

use super::control::Control;
use super::error::StartError;
use super::family::inherit::share_cgroups;
use super::family::lifecycle;
use super::shared::{ContainerParts, run_blocking};
use super::steps::ContainerStep;
use crate::fetcher::FetchConfinement;
use crate::fetcher::message::{FetchError, FetchRequest};
use crate::host::threads::on_thread;
use crate::host::{os, rootless};
use crate::interface::ContainerEvent;
use crate::interface::ContainerKind;
use crate::isolation::disk;
use crate::isolation::filesystem::SHARED_DIRECTORIES;
use crate::isolation::isolator::NewContainer;
use crate::plan::{ContainerReport, ContainerSpec, LaunchPlan};
use crate::provisioner::admit::Provision;
use crate::provisioner::error::ProvisionError;
use crate::provisioner::provide::PullReport;
use crate::provisioner::release::RunningContainers;

/// Time until the progress of a pull is reported for the first time. Doubled each time. Not in Mesos.
const FIRST_REPORT: Duration = Duration::from_secs(1);
/// Maximum time between two reports of a pull that advances. Not in Mesos.
const MAX_REPORT_INTERVAL: Duration = Duration::from_secs(8);

/// A container that is ready to be forked.
pub(super) struct ProvidedContainer {
    /// The container as the isolators must see it.
    pub(super) spec: ContainerSpec,
    pub(super) provision: Option<Provision>,
    /// Must be held until the fork, because the provision has copies of the image's variables and users.
    pub(super) preparation: Option<Turn<TeamName>>,
}

/// Provides the files, images, networks and volumes of a container.
/// A [local](Provision::is_local) one only gets its files and images: the thread that forks it provides the rest.
pub(super) async fn provision(
    parts: &Arc<ContainerParts>,
    mut spec: ContainerSpec,
    control: &Control,
) -> Result<ProvidedContainer, StartError> {
    let is_session = parts.family.kind(&spec.container_id) == ContainerKind::Session;
    if parts.provisioner.ignores(&spec) || is_session || super::trial::is_trial(&spec) {
        if !spec.executor.command.uris.is_empty() {
            fetch(parts, &spec, control).await?;
            inspect_paths_again(parts, &spec, control).await?;
        }
        return Ok(ProvidedContainer { spec, provision: None, preparation: None });
    }
    let provisioner = parts.provisioner.clone();
    let may_block = provisioner.admission_may_block(&spec);
    let admit = move || provisioner.admit(&mut spec).map(|provision| (provision, spec));
    let (mut provision, spec) = if may_block { run_blocking(admit).await? } else { admit()? };

    if is_confined(&spec) && provision.has_own_network() && !spec.executor.command.uris.is_empty() {
        parts.steps.enter(&spec.container_id, ContainerStep::AddNetworksAndVolumes);
        let _preparation = parts.preparing.acquire(&spec.team, &spec.container_id, control).await?;
        let provisioner = parts.provisioner.clone();
        let spec = spec.clone();
        provision = on_thread(move || provisioner.connect(&mut provision, &spec).map(|()| provision)).await?;
    }
    fetch(parts, &spec, control).await?;
    parts.steps.enter(&spec.container_id, ContainerStep::PullImages);
    let (progress, reports) = watch::channel(PullReport::default());
    let pulled = tokio::select! {
        biased;
        () = control.must_kill() => return Err(StartError::Killed),
        pulled = parts.provisioner.pull(&mut provision, &spec, &parts.config.fetcher.uploads, progress) => pulled,
        never = report_progress(parts, &spec.container_id, &reports) => match never {},
    };
    if matches!(pulled, Ok(()) | Err(ProvisionError::UnmountedVolumes { .. })) {
        report_image(parts, &spec.container_id, &reports).await;
    }
    pulled?;
    inspect_paths_again(parts, &spec, control).await?;
    if provision.is_local {
        return Ok(ProvidedContainer { spec, provision: Some(provision), preparation: None });
    }
    parts.steps.enter(&spec.container_id, ContainerStep::AddNetworksAndVolumes);
    let preparation = parts.preparing.acquire(&spec.team, &spec.container_id, control).await?;
    if provision.has_seeds() {
        create_sandbox(parts, &spec).await?;
    }
    let provided = parts.provisioner.clone().provide_on_thread(provision, spec).await;
    let (provision, spec) = provided?;
    report_networks(parts, &spec.container_id).await;
    Ok(ProvidedContainer { spec, provision: Some(provision), preparation })
}

/// Repeats the check of the host's paths, because a file server may have failed during a long download.
async fn inspect_paths_again(
    parts: &Arc<ContainerParts>,
    spec: &ContainerSpec,
    control: &Control,
) -> Result<(), StartError> {
    Box::pin(parts.lookups(spec, control).inspect_paths()).await?;
    Ok(())
}

async fn report_progress(
    parts: &ContainerParts,
    container_id: &ContainerId,
    progress: &watch::Receiver<PullReport>,
) -> std::convert::Infallible {
    let mut interval = FIRST_REPORT;
    let mut reported = String::new();
    loop {
        tokio::time::sleep(interval).await;
        interval = MAX_REPORT_INTERVAL.min(interval * 2);
        report_image(parts, container_id, progress).await;
        let latest = progress.borrow().message.clone();
        if std::mem::replace(&mut reported, latest.clone()) != latest {
            parts
                .report(ContainerEvent::Reported(container_id.clone(), ContainerReport::Progress(latest)))
                .await;
        }
    }
}

async fn report_image(
    parts: &ContainerParts,
    container_id: &ContainerId,
    progress: &watch::Receiver<PullReport>,
) {
    let image = progress.borrow().image.clone();
    if let Some(image) = image {
        // The tasks of a pod get their status updates through the container of their executor.
        parts.report(ContainerEvent::Reported(container_id.root(), ContainerReport::Image(image))).await;
    }
}

async fn report_networks(parts: &ContainerParts, container_id: &ContainerId) {
    let networks = parts.provisioner.networks(container_id);
    if !networks.is_empty() {
        parts
            .report(ContainerEvent::Reported(container_id.clone(), ContainerReport::Networks(networks)))
            .await;
    }
}

/// Recovers the provisioner, and connects to the executors that cannot connect to the agent.
pub(super) async fn recover(parts: &ContainerParts, running: RunningContainers) {
    parts.provisioner.recover(running.clone()).await;
    for container_id in running.into_keys() {
        report_networks(parts, &container_id).await;
        if let Some(stream) = parts.provisioner.reconnect(&container_id).await {
            parts.report(ContainerEvent::ExecutorConnected { container_id, stream }).await;
        }
    }
}

async fn create_sandbox(parts: &Arc<ContainerParts>, spec: &ContainerSpec) -> Result<PathBuf, StartError> {
    let parts = parts.clone();
    let spec = spec.clone();
    Ok(run_blocking(move || lifecycle::create_sandbox(&parts, &spec)).await?)
}

/// Fetches the URIs of the command into the sandbox. This may take long, so it happens without a permit to
/// start and delays no other launch.
pub(super) async fn fetch(
    parts: &Arc<ContainerParts>,
    spec: &ContainerSpec,
    control: &Control,
) -> Result<(), StartError> {
    let uris = &spec.executor.command.uris;
    if uris.is_empty() {
        return Ok(());
    }
    parts.steps.enter(&spec.container_id, ContainerStep::FetchFiles);
    let sandbox = create_sandbox(parts, spec).await?;
    let enforced = parts.config.settings.disk.enforce;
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
        confinement: confine(parts, spec, &sandbox).await?,
        sandbox,
        // Without root, the launch rejects all users but the agent's own.
        user: spec.user.clone().filter(|_| !rootless::is_active()),
        disk_limit,
        // A parent can still change the sandbox of a nested container that has ended.
        shares_project: parts.family.kind(&spec.container_id) == ContainerKind::Executor,
    };
    let fetched = tokio::select! {
        fetched = parts.fetcher.fetch(request) => fetched.map_err(StartError::from),
        () = control.must_kill() => Err(StartError::Killed),
    };
    if fetched.is_ok() && !is_confined(spec) {
        return Ok(());
    }
    // A program can report success although the kernel has killed a part of it, and its file is then incomplete.
    let parts = parts.clone();
    let container_id = spec.container_id.clone();
    let exceeded = run_blocking(move || parts.isolators.limitation(&container_id)).await;
    if fetched.is_ok() && exceeded.is_none() {
        return Ok(());
    }
    match control.take().limitation.or(exceeded) {
        Some(limitation) => Err(StartError::FetchLimit(limitation.message)),
        None => fetched,
    }
}

/// Reports whether the downloads of a container get no more than the container. Those of the team `default` run on the host,
/// as in Mesos. Without root, the agent has no more than its tasks.
fn is_confined(spec: &ContainerSpec) -> bool {
    !spec.team.is_default() && os::is_root() && !rootless::is_active()
}

/// Creates the cgroups of a container for its downloads.
async fn confine(
    parts: &Arc<ContainerParts>,
    spec: &ContainerSpec,
    sandbox: &Path,
) -> Result<FetchConfinement, StartError> {
    if !is_confined(spec) {
        return Ok(FetchConfinement::default());
    }
    let parts = parts.clone();
    let spec = spec.clone();
    let sandbox = sandbox.to_owned();
    run_blocking(move || {
        let container = NewContainer {
            spec: &spec,
            sandbox: &sandbox,
            shares_network: parts.provisioner.uses_host_network(&spec),
        };
        let of_launcher = parts.tree.prepare(&spec.container_id).map_err(StartError::Cgroup)?;
        let mut plan =
            LaunchPlan { cgroups: parts.isolators.prepare_limits(&container)?, ..LaunchPlan::default() };
        share_cgroups(&parts, &spec, &mut plan);
        let has_private_tmp = parts.config.settings.filesystem.private_tmp.applies_to(&spec.team);
        let temporary = SHARED_DIRECTORIES.into_iter().filter(|_| has_private_tmp).map(|(shared, _)| shared);
        Ok(FetchConfinement {
            cgroups: of_launcher.into_iter().chain(plan.cgroups).collect(),
            network: parts.provisioner.network_around(&spec.container_id),
            has_image: container.has_image(),
            hidden: temporary.chain(["/proc"]).map(PathBuf::from).collect(),
        })
    })
    .await
}
