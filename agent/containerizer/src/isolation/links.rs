//! `filesystem/posix`: symbolic links to persistent volumes, for agents that cannot mount file systems.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::resources::PersistentVolume;
use serde_json::Value;

use super::error::{IsolationError, UnsupportedError, VolumeSetupError};
use super::isolator::{Isolator, IsolatorContext, NewContainer};
use super::parent_paths::{ensure_link, find_link, is_single_name};
use crate::host::context::During;
use crate::host::volumes::{self, VolumeDirectory};
use crate::plan::LaunchPlan;

/// Links the persistent volumes of containers into their sandboxes, with which the links are removed.
pub struct LinkIsolator {
    work_dir: PathBuf,
}

impl LinkIsolator {
    /// Creates the isolator. Never fails.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        Ok(Arc::new(Self { work_dir: context.work_dir.clone() }))
    }
}

impl Isolator for LinkIsolator {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        if plan.mounts.iter().all(|mount| mount.parent_sandbox.is_none()) {
            crate::isolation::parent_paths::link_all(container)
                .map_err(|error| IsolationError(error.to_string()))?;
        }
        for (volume, directory) in volumes::all(&self.work_dir, &container.spec.resources) {
            // Mounted by `filesystem/linux`, or by its task.
            if container.leaves_to_task(volume)
                || plan.mounts.iter().any(|mount| mount.source.as_ref() == Some(&directory.path()))
            {
                continue;
            }
            link(volume, &directory, container)
                .during(format_args!("cannot link the persistent volume '{}' into the sandbox", volume.id))?;
        }
        Ok(Value::Null)
    }
}

fn link(
    volume: &PersistentVolume,
    directory: &VolumeDirectory,
    container: &NewContainer<'_>,
) -> Result<(), VolumeSetupError> {
    if volume.read_only {
        return Err(VolumeSetupError::ReadOnlyLink);
    }
    let name = Path::new(&volume.container_path);
    if !is_single_name(name) {
        return Err(VolumeSetupError::NestedLink);
    }
    let user = container.user()?;
    container.prepare_volume(volume, directory, user.as_ref())?;
    if !container.spec.team.is_default() && !volume.shared {
        directory.close()?;
    }
    if user.is_some() {
        directory.open_parents()?;
    }
    match ensure_link(container.sandbox, name, &directory.path()) {
        // Each task of a pod links its own volumes, so they may use the same path.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && container.holds_for_task(volume) => {
            Ok(())
        }
        linked => Ok(linked?),
    }
}

/// Links the volumes that are links in the sandbox of a parent into that of a nested container, unless it has its own there.
pub(crate) fn share<'a>(
    names: impl Iterator<Item = &'a Path>,
    parent_sandbox: &Path,
    sandbox: &Path,
) -> io::Result<()> {
    for name in names {
        if let Some(source) = find_link(parent_sandbox, name) {
            match ensure_link(sandbox, name, &source) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                linked => linked?,
            }
        }
    }
    Ok(())
}
