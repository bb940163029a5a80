//! The temporary files in a sandbox, which are removed when its run ends. All functions may block.

use std::path::{Path, PathBuf};

use linux::task_dir::TaskDir;
use protocol::setup::{PRIVATE_TMP_DIRECTORY, SCRATCH_DIRECTORY};

use crate::host::sandbox_mounts::CONTAINERS;

/// Maximum number of nested sandboxes that are searched, because a task can imitate them. Not in Mesos.
const MAX_NESTED_SANDBOXES: usize = 1024;

/// Returns the temporary directories of a run and of its nested containers, relative to its sandbox.
fn find(sandbox: &TaskDir) -> Vec<PathBuf> {
    let mut bases = vec![PathBuf::new()];
    // Whatever a task has made unreadable is removed later, together with its sandbox.
    if let Ok(names) = sandbox.directory(CONTAINERS).and_then(|containers| containers.names()) {
        let names = names.take(MAX_NESTED_SANDBOXES).flatten();
        bases.extend(names.map(|name| Path::new(CONTAINERS).join(name)));
    }
    let mut found = Vec::new();
    for base in bases {
        found.push(base.join(SCRATCH_DIRECTORY));
        found.push(base.join(PRIVATE_TMP_DIRECTORY));
    }
    found.retain(|path| sandbox.status_of(path).is_ok());
    found
}

pub(super) fn exists(sandbox: &Path) -> bool {
    TaskDir::open(sandbox).is_ok_and(|sandbox| !find(&sandbox).is_empty())
}

/// Removes the temporary directories. Follows no links, and enters no mounts within them.
pub(super) fn remove(sandbox: &Path) {
    // A failed launch may have created no sandbox.
    let Ok(directory) = TaskDir::open(sandbox) else { return };
    for path in find(&directory) {
        if let Err(error) = directory.remove_tree(&path) {
            tracing::warn!(path = %sandbox.join(path).display(), %error, "cannot remove scratch directory");
        }
    }
}
