//! Lets Open MPI work on nodes that share a machine, as the agents of `meseta local` do.

use std::ffi::OsStr;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;

use tempfile::TempDir;

use crate::VariableMap;
use crate::core::variables::{NodeView, set};

const PREFIX: &str = "meseta-step-";
/// Open MPI names its files after the machine and the local rank, so two nodes would overwrite each other's memory.
const DIRECTORY_SETTINGS: [&str; 3] =
    ["OMPI_MCA_btl_vader_backing_directory", "OMPI_MCA_orte_tmpdir_base", "PRTE_MCA_prte_tmpdir_base"];

/// Creates a directory that only the job's account can enter.
pub(super) fn private_directory(parent: impl AsRef<std::path::Path>) -> io::Result<TempDir> {
    tempfile::Builder::new().prefix(PREFIX).permissions(Permissions::from_mode(0o700)).tempdir_in(parent)
}

/// Adds settings that the user has not chosen. Returns a directory that must exist while the tasks run.
pub(super) fn separate(view: NodeView<'_>, variables: &mut VariableMap) -> Option<TempDir> {
    if view.launch.has_shared_host {
        // By default, Open MPI 5 finds no route from an address to itself.
        variables.entry("OMPI_MCA_reachable".into()).or_insert_with(|| "^netlink".into());
    }
    variables.retain(|name, value| {
        !DIRECTORY_SETTINGS.iter().any(|setting| name == OsStr::new(setting))
            || !value.to_string_lossy().contains(PREFIX)
    });
    // The first node keeps the default places. So does a node without shared memory.
    if view.job.own_node == 0 {
        return None;
    }
    let directory = private_directory("/dev/shm").ok()?;
    for name in DIRECTORY_SETTINGS {
        if !variables.contains_key(OsStr::new(name)) {
            set(variables, name, directory.path().display());
        }
    }
    Some(directory)
}
