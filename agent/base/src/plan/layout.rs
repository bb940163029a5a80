//! Names of directories and files that several parts of the containerizer use.

use std::path::{Path, PathBuf};

use protocol::ContainerId;

use crate::host::files;

/// Returns the directory of a container, and that with the changes to its root file system. Both count as its disk usage.
pub fn directories(work_dir: &Path, container_id: &ContainerId) -> [PathBuf; 2] {
    [records(work_dir), work_dir.join("changes")].map(|parent| parent.join(container_id.as_str()))
}

/// Scans a work directory for `slaves/*/frameworks/*/executors/*`, which have the sandboxes in `runs`. May block.
pub(crate) fn executor_directories(work_dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let agents = files::directories(&work_dir.join("slaves"));
    let frameworks = agents.flat_map(|agent| files::directories(&agent.join("frameworks")));
    frameworks.flat_map(|framework| files::directories(&framework.join("executors")))
}

/// Returns the directory that names everything which the containers of an agent hold outside its work directory.
pub fn records(work_dir: &Path) -> PathBuf {
    work_dir.join("provisioner")
}

/// Returns the checkpoint directory of an agent with this work directory.
pub fn checkpoint_directory(work_dir: &Path) -> PathBuf {
    work_dir.join("checkpoint")
}

/// Files of `/etc` that describe the network.
pub const NAME_FILES: [&str; 3] = ["hosts", "hostname", "resolv.conf"];

/// The directory in an image with links to the libraries of NVIDIA's driver. Source: Mesos.
pub const DRIVER_LIBRARIES: &str = "/usr/local/nvidia/lib64";
/// The directory with links to its programs.
pub const DRIVER_PROGRAMS: &str = "/usr/local/nvidia/bin";
