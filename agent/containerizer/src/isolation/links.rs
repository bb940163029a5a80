//! `filesystem/posix`: symbolic links to persistent volumes, for agents that cannot mount file systems.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::ContainerId;
use protocol::resources::PersistentVolume;
use serde_json::Value;

use super::error::IsolationError;
use super::isolator::{Isolator, IsolatorContext, NewContainer, RecoveredContainer};
use crate::host::volumes::{self, VolumeDirectory};
use crate::plan::LaunchPlan;

/// Links the persistent volumes of containers into their sandboxes.
pub struct LinkIsolator {
    work_dir: PathBuf,
}

impl LinkIsolator {
    /// Creates the isolator. Never fails.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, String> {
        Ok(Arc::new(Self { work_dir: context.work_dir.clone() }))
    }
}

impl Isolator for LinkIsolator {
    fn name(&self) -> &'static str {
        "filesystem/posix"
    }

    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        if plan.mounts.iter().all(|mount| mount.parent_sandbox.is_none()) {
            crate::isolation::parent_paths::link_all(container).map_err(IsolationError)?;
        }
        for (volume, directory) in volumes::all(&self.work_dir, &container.spec.resources) {
            // Mounted by `filesystem/linux`, or by its task.
            if container.leaves_to_task(volume)
                || plan.mounts.iter().any(|mount| mount.source.as_ref() == Some(&directory.path()))
            {
                continue;
            }
            link(volume, &directory, container).map_err(|error| {
                IsolationError(format!(
                    "cannot link the persistent volume '{}' into the sandbox: {error}",
                    volume.id
                ))
            })?;
        }
        Ok(Value::Null)
    }

    fn recover(&self, _container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        Ok(())
    }

    /// Does nothing: the links are removed with the sandbox.
    fn cleanup(&self, _container_id: &ContainerId) -> Result<(), IsolationError> {
        Ok(())
    }
}

fn link(
    volume: &PersistentVolume,
    directory: &VolumeDirectory,
    container: &NewContainer<'_>,
) -> Result<(), String> {
    if volume.read_only {
        return Err("an agent without 'filesystem/linux' cannot make it read-only".to_owned());
    }
    let name = Path::new(&volume.container_path);
    if !is_single_name(name) {
        return Err("without 'filesystem/linux', 'container_path' must be a single name".to_owned());
    }
    let user = container.user().map_err(|error| error.to_string())?;
    directory.prepare_for(volume.shared, false, user.as_ref())?;
    if user.is_some() {
        directory.open_parents().map_err(|error| error.to_string())?;
    }
    let link = container.sandbox.join(name);
    match symlink(directory.path(), &link) {
        // An interrupted launch is repeated in the same sandbox.
        Err(error)
            if error.kind() == io::ErrorKind::AlreadyExists
                && fs::read_link(&link).is_ok_and(|target| target == directory.path()) =>
        {
            Ok(())
        }
        // Each task of a pod links its own volumes, so they may use the same path.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && container.holds_for_task(volume) => {
            Ok(())
        }
        linked => linked.map_err(|error| error.to_string()),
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
            match symlink(source, sandbox.join(name)) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                linked => linked?,
            }
        }
    }
    Ok(())
}

/// Returns whether a path is the name of a file directly in a sandbox, as that of a link must be.
pub(super) fn is_single_name(path: &Path) -> bool {
    path.file_name() == Some(path.as_os_str())
}

/// Returns the absolute path of the link with this name in a sandbox, if there is one.
pub(super) fn find_link(sandbox: &Path, name: &Path) -> Option<PathBuf> {
    Some(sandbox.join(name)).filter(|link| is_single_name(name) && link.is_symlink())
}
