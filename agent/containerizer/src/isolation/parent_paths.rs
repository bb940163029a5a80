//! Volumes in the sandbox of a parent container, through which the tasks of a pod share files.

use std::io;
use std::path::{Component, Path, PathBuf};

use linux::if_present;
use linux::task_dir::{Create, TaskDir};
use protocol::wire::v1::Volume;
use protocol::wire::v1::volume::source::sandbox_path;

use super::error::VolumeSetupError;
use super::isolator::NewContainer;
use crate::host::context::During;
use crate::host::sandbox_mounts::CONTAINERS;

/// Returns the path that a volume names in the sandbox of the parent, or `None` for other volumes.
pub(super) fn requested(volume: &Volume) -> Option<&str> {
    let source = volume.source.as_ref()?.sandbox_path.as_ref()?;
    (source.r#type() == sandbox_path::Type::Parent).then_some(&source.path)
}

fn parent_sandbox<'a>(container: &NewContainer<'a>) -> Option<&'a Path> {
    container.sandbox.ancestors().nth(2).filter(|_| container.spec.container_id.parent().is_some())
}

/// Returns the sandbox of the parent and the path in it. Creates a directory there if the path does not exist.
pub(super) fn prepare(
    path: &str,
    container: &NewContainer<'_>,
) -> Result<(PathBuf, PathBuf), VolumeSetupError> {
    let sandbox = parent_sandbox(container).ok_or(VolumeSetupError::NoParent)?;
    let below: PathBuf = Path::new(path).components().filter(|part| *part != Component::CurDir).collect();
    let is_plain = below.components().all(|part| matches!(part, Component::Normal(_)));
    if !is_plain || below.as_os_str().is_empty() || below.starts_with(CONTAINERS) {
        return Err(VolumeSetupError::OutsideParent);
    }
    let create = |below: &Path, mode| {
        let base = TaskDir::open(sandbox)?;
        if if_present(base.resolve(below, Create::Nothing))?.is_some() {
            return Ok(());
        }
        // The tasks of a pod may have different users.
        base.resolve(below, Create::Directories)?.into_directory()?.set_mode(mode)
    };
    // The tasks of a pod start at the same time.
    static CREATING: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let _exclusive = libactor::sync::lock(&CREATING);
    let mut parts = below.ancestors().collect::<Vec<_>>().into_iter().rev().skip(1);
    parts
        .try_for_each(|part| create(part, if part == below { 0o777 } else { 0o755 }))
        .during(format_args!("'{path}' in the parent's sandbox"))?;
    Ok((sandbox.to_owned(), sandbox.join(below)))
}

/// Whether a symbolic link can take the place of a volume, on an agent that cannot mount.
pub(super) fn can_link(volume: &Volume) -> bool {
    requested(volume).is_some()
        && is_single_name(Path::new(&volume.container_path))
        && volume.mode() == protocol::wire::v1::volume::Mode::Rw
}

/// Links the volumes of a container that nothing mounts.
pub(super) fn link_all(container: &NewContainer<'_>) -> Result<(), VolumeSetupError> {
    for volume in container.info().volumes.iter().filter(|volume| can_link(volume)) {
        let path = requested(volume).unwrap_or_default();
        // The volumes of the parent are links too. Only the task follows them, with its own rights.
        let source = match parent_sandbox(container).and_then(|sandbox| find_link(sandbox, Path::new(path))) {
            // The link of the parent may lead to the volume of another task with the same path.
            _ if container.has_volume_at(path) => container.sandbox.join(path),
            Some(link) => link,
            None => prepare(path, container)?.1,
        };
        let name = Path::new(&volume.container_path);
        if container.sandbox.join(name) != source {
            let linked = ensure_link(container.sandbox, name, &source);
            linked.during(format_args!("cannot link the volume '{}'", volume.container_path))?;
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
    let is_link = is_single_name(name) && TaskDir::open(sandbox).ok()?.read_link(name).is_ok();
    is_link.then(|| sandbox.join(name))
}

/// Creates a link in a sandbox, unless it exists with this target: an interrupted launch is repeated in the
/// same sandbox.
pub(super) fn ensure_link(sandbox: &Path, name: &Path, target: &Path) -> io::Result<()> {
    let sandbox = TaskDir::open(sandbox)?;
    if sandbox.read_link(name).is_ok_and(|existing| existing == target) {
        return Ok(());
    }
    sandbox.create_symlink(name, target)
}
