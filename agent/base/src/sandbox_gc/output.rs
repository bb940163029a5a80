//! Reduces a sandbox to the output of its containers. All functions may block.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::time::UNIX_EPOCH;

use linux::task_dir::TaskDir;
use protocol::output::Stream;

use crate::host::sandbox_mounts::CONTAINERS;
use crate::host::shared_files::SharedFiles;
use crate::output::{layout, reader};

/// The directory in the sandbox of a pod with a link to the sandbox of each of its containers.
const TASK_LINKS: &str = "tasks";

/// Reports whether a run is known to have printed nothing so far. That is never known of a pod.
pub fn is_silent(sandbox: &TaskDir) -> bool {
    reader::is_silent(sandbox) && sandbox.status_of(CONTAINERS).is_err()
}

/// Removes everything but the output from a sandbox, which retains the time of its end. Returns false, and removes nothing,
/// if the run has no output.
#[expect(clippy::disallowed_methods, reason = "only the agent writes above the outermost sandbox")]
pub(super) fn trim(path: &Path) -> io::Result<bool> {
    let Some(sandbox) = linux::if_present(TaskDir::open(path))?.filter(|sandbox| !is_silent(sandbox)) else {
        return Ok(false);
    };
    let ended = std::fs::symlink_metadata(path)?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    if let Ok(containers) = sandbox.directory(CONTAINERS) {
        for name in containers.names()? {
            let name = name?;
            match containers.directory(&name) {
                Ok(nested) => remove_others(&nested, &[])?,
                Err(_) => containers.remove_tree(&name)?,
            }
        }
        remove_others(&sandbox, &[CONTAINERS, TASK_LINKS])?;
    } else {
        remove_others(&sandbox, &[])?;
    }
    if let Some(shared) = SharedFiles::read(&sandbox) {
        SharedFiles { bytes: 0, inodes: 0, ..shared }.write(&sandbox)?;
    }
    sandbox.set_modified(ended)?;
    Ok(true)
}

/// Removes all entries of a directory but the output and these names.
fn remove_others(directory: &TaskDir, spared: &[&str]) -> io::Result<()> {
    for name in directory.names()? {
        let name = name?;
        if !is_output(&name) && !spared.iter().any(|spared| name == *spared) {
            directory.remove_tree(&name)?;
        }
    }
    Ok(())
}

/// Reports whether a name is that of the logger's directory, or of a file such as `stdout` or `stderr.1`.
fn is_output(name: &OsStr) -> bool {
    let Some(name) = name.to_str() else { return false };
    let (stream, number) = name.split_once('.').unwrap_or((name, "0"));
    name == layout::DIRECTORY || (Stream::named(stream).is_some() && number.parse::<u64>().is_ok())
}
