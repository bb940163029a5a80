//! `disk/xfs`: limits sandboxes and persistent volumes by project quotas, on XFS and on ext4.
//!
//! A sandbox shares its project with the changes to its image, and with the running containers in it. A volume has a project
//! of its own, which outlives its containers.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use linux::if_present;
use linux::task_dir::TaskDir;
use protocol::{ContainerId, Resources};
use serde_json::Value;
use tokio::sync::mpsc;

use super::disk::{self, SizedVolume};
use super::error::{IsolationError, UnsupportedError};
use super::isolator::{Isolator, IsolatorContext, NewContainer, RecoveredContainer};
use crate::host::context::{During, StepError};
use crate::host::files;
use crate::host::quota::{self, NoQuotas, Project, ProjectIds};
use crate::host::watcher::{Pacer, Watcher};
use crate::plan::layout::directories;
use crate::plan::{LaunchPlan, Limitation, Usage};

/// Space above its size that a container can write before `--xfs_kill_containers` kills it, in bytes. Source: Mesos.
const HEADROOM_BYTES: u64 = 10 << 20;

/// Sets the quotas of sandboxes and volumes.
pub(super) struct QuotaIsolator {
    work_dir: PathBuf,
    ids: ProjectIds,
    containers: Arc<Mutex<BTreeMap<ContainerId, LimitedContainer>>>,
    /// The sandboxes of nested containers.
    nested: Mutex<BTreeMap<ContainerId, PathBuf>>,
    /// Present if containers that exceed a size are killed.
    watcher: Option<Watcher>,
}

/// An outermost container with its sizes.
#[derive(Clone)]
struct LimitedContainer {
    project: Project,
    limit_bytes: Option<u64>,
    volumes: Vec<SizedVolume>,
}

impl LimitedContainer {
    fn limitation(&self) -> Option<Limitation> {
        let of_volume = self.volumes.iter().find_map(|volume| volume.limitation(used_bytes(volume)?, false));
        of_volume.or_else(|| disk::limitation(self.project.used_bytes().ok()?, false, self.limit_bytes?))
    }
}

/// Returns `None` for a volume without a quota.
fn used_bytes(volume: &SizedVolume) -> Option<u64> {
    Project::find(&volume.directory.path()).ok()??.used_bytes().ok()
}

fn report_exceeded(
    containers: &Mutex<BTreeMap<ContainerId, LimitedContainer>>,
    limitations: &mpsc::Sender<(ContainerId, Limitation)>,
) {
    let all = lock(containers).clone();
    for (container_id, container) in all {
        if let Some(limitation) = container.limitation() {
            // Fails only if the agent is shutting down.
            let _ = limitations.blocking_send((container_id, limitation));
        }
    }
}

fn check_support(context: &IsolatorContext) -> Result<(), NoQuotas> {
    quota::check_support(&TaskDir::open_trusted(&context.work_dir)?)
}

/// Opens the sandbox of a nested container, whose path its parents control.
fn open_nested(project: &Project, sandbox: &Path) -> io::Result<TaskDir> {
    TaskDir::open(project.path())?.directory(sandbox.strip_prefix(project.path()).map_err(io::Error::other)?)
}

impl QuotaIsolator {
    /// Returns whether `auto` tries the isolator. Most hosts have no quotas, which is only worth a report if a flag needs them.
    pub(super) fn is_wanted(context: &IsolatorContext) -> bool {
        context.settings.quotas.kills
            || !matches!(check_support(context), Err(NoQuotas::NotEnforced | NoQuotas::Io(_)))
    }

    /// Creates the isolator, if the work directory can have quotas.
    pub(super) fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        check_support(context)?;
        let settings = &context.settings;
        let containers = Arc::new(Mutex::default());
        let limitations = context.limitations.clone();
        let scan = move |containers: &_, _: &Pacer| report_exceeded(containers, &limitations);
        let start = || Watcher::start("disk/xfs", settings.disk.interval, containers.clone(), scan);
        Ok(Arc::new(Self {
            work_dir: context.work_dir.clone(),
            ids: ProjectIds::new(settings.quotas.ids.clone()),
            watcher: (settings.quotas.kills || settings.disk.enforce).then(start).transpose()?,
            containers,
            nested: Mutex::default(),
        }))
    }

    fn find(&self, container_id: &ContainerId) -> Option<LimitedContainer> {
        lock(&self.containers).get(container_id).cloned()
    }

    fn describe(&self, project: Project, resources: &Resources) -> LimitedContainer {
        let limit_bytes = disk::limit(resources);
        LimitedContainer { project, limit_bytes, volumes: SizedVolume::all(&self.work_dir, resources) }
    }

    fn hard_limit(&self, size_bytes: u64) -> u64 {
        if self.watcher.is_some() { size_bytes.saturating_add(HEADROOM_BYTES) } else { size_bytes }
    }

    fn set_limits(
        &self,
        container_id: &ContainerId,
        project: Project,
        resources: &Resources,
    ) -> Result<(), StepError> {
        let container = self.describe(project, resources);
        let limit = container.limit_bytes.map(|bytes| self.hard_limit(bytes));
        container.project.set_limit(limit).during("cannot set the quota of the sandbox")?;
        // A borrowed volume may have grown since this container got it.
        let known = self.find(container_id).map(|previous| previous.volumes).unwrap_or_default();
        for volume in container.volumes.iter().filter(|volume| !known.contains(volume)) {
            volume.directory.change_exclusively(|_| self.limit_volume(volume)).during(format_args!(
                "cannot set the quota of the persistent volume '{}'",
                volume.space.id
            ))?;
        }
        lock(&self.containers).insert(container_id.clone(), container);
        Ok(())
    }

    fn limit_volume(&self, volume: &SizedVolume) -> io::Result<()> {
        let path = volume.directory.path();
        // The parent is checked, because the operator may have mounted another disk for all volumes.
        match quota::check_support(&TaskDir::open(path.parent().unwrap_or(&path))?) {
            Ok(()) => self.ids.ensure(&path)?.set_limit(Some(self.hard_limit(volume.space.limit_bytes))),
            Err(NoQuotas::Io(error)) => Err(error),
            Err(reason) => {
                tracing::warn!(volume = %path.display(), %reason, "volume has no quota");
                Ok(())
            }
        }
    }

    /// Adds the directories in which a container changes its images. Overlayfs moves files between them, so they need the same project.
    fn add_changes(&self, project: &Project, container: &NewContainer<'_>) -> io::Result<()> {
        let [own, changes] = directories(&self.work_dir, &container.spec.container_id);
        if container.has_image() {
            files::create_private(&changes)?;
            let changes = TaskDir::open(&changes)?;
            // A copy of a whole image does not count.
            if changes.names()?.next().is_none() {
                project.add_directory(&changes)?;
            }
        }
        if_present(TaskDir::open(&own))?.map_or(Ok(()), |own| project.add_directory(&own))
    }
}

impl Isolator for QuotaIsolator {
    fn prepare(&self, container: &NewContainer<'_>, _plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        const FAILED: &str = "cannot give the sandbox a quota";
        let container_id = &container.spec.container_id;
        if container_id.parent().is_none() {
            let project = self.ids.ensure(container.sandbox).during(FAILED)?;
            self.add_changes(&project, container).during(FAILED)?;
            self.set_limits(container_id, project, &container.spec.resources)?;
        } else if let Some(LimitedContainer { project, .. }) = self.find(&container_id.root()) {
            lock(&self.nested).insert(container_id.clone(), container.sandbox.to_owned());
            // A new sandbox inherits the project, but that of an earlier run has left it.
            open_nested(&project, container.sandbox)
                .and_then(|sandbox| project.add_tree(&sandbox))
                .during(FAILED)?;
            self.add_changes(&project, container).during(FAILED)?;
        }
        Ok(Value::Null)
    }

    /// Leaves a container without a quota if it has started without one.
    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        let container_id = container.container_id.clone();
        if container_id.parent().is_some() {
            lock(&self.nested).insert(container_id, container.sandbox.to_owned());
        } else if let Some(project) =
            Project::find(container.sandbox).during("cannot read the quota of the sandbox")?
        {
            lock(&self.containers).insert(container_id, self.describe(project, container.resources));
        }
        Ok(())
    }

    fn update(&self, container_id: &ContainerId, resources: &Resources) -> Result<(), IsolationError> {
        let Some(container) = self.find(container_id) else { return Ok(()) };
        Ok(self.set_limits(container_id, container.project, resources)?)
    }

    fn usage(&self, container_id: &ContainerId, usage: &mut Usage) {
        let Some(LimitedContainer { project, limit_bytes, volumes }) = self.find(container_id) else {
            return;
        };
        usage.disk_limit_bytes = limit_bytes;
        usage.disk_used_bytes = project.used_bytes().ok();
        for mut volume in volumes {
            let Some(used) = used_bytes(&volume) else { continue };
            volume.space.used_bytes = Some(used);
            usage.volumes.retain(|scanned| scanned.id != volume.space.id);
            usage.volumes.push(volume.space);
        }
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        let nested = lock(&self.nested).remove(container_id);
        let Some(LimitedContainer { project, .. }) = self.find(&container_id.root()) else { return Ok(()) };
        let released = if container_id.parent().is_none() {
            lock(&self.containers).remove(container_id);
            // The release of the container's networks writes files.
            project.set_limit(None)
        } else {
            // The parent is about to lose the `disk` of this task.
            nested.map_or(Ok(()), |sandbox| quota::release_tree(&open_nested(&project, &sandbox)?))
        };
        if_present(released).during("cannot remove the quota of the sandbox")?;
        Ok(())
    }
}
