//! The description of what a container needs for its GPUs, in the terms of the Container Device Interface (CDI).

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::plan::{DeviceFile, Mount};

/// The changes to a container for some devices. They come from a CDI specification, or from the agent's own discovery.
#[derive(Debug, Default)]
pub(super) struct ContainerEdits {
    pub(super) environment: Vec<(String, String)>,
    pub(super) device_nodes: Vec<DeviceFile>,
    pub(super) mounts: Vec<Mount>,
    /// The targets of symbolic links, by their paths.
    pub(super) links: BTreeMap<PathBuf, PathBuf>,
    /// Directories in the container that have libraries. Libraries that are mounted one by one need no entry.
    pub(super) library_directories: Vec<PathBuf>,
}

impl ContainerEdits {
    /// Adds other edits. An earlier mount at the same path remains.
    pub(super) fn extend(&mut self, other: Self) {
        self.environment.extend(other.environment);
        self.device_nodes.extend(other.device_nodes);
        for mount in other.mounts {
            self.add_mount(mount);
        }
        self.links.extend(other.links);
        self.library_directories.extend(other.library_directories);
    }

    /// Mounts a path of the host read-only, unless the target has a mount already.
    pub(super) fn bind(&mut self, source: PathBuf, target: PathBuf) {
        let options = "nosuid,nodev".into();
        self.add_mount(Mount { source: Some(source), target, read_only: true, options, ..Mount::default() });
    }

    fn add_mount(&mut self, mount: Mount) {
        if self.mounts.iter().all(|other| other.target != mount.target) {
            self.mounts.push(mount);
        }
    }
}
