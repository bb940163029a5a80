//! Opens each directory and regular file in a tree that a task controls.

use std::fs::File;
use std::io;
use std::path::Path;

use linux::if_present;
use linux::task_dir::{FileKind, TaskDir};

/// Maximum depth of a tree. Each level needs two descriptors.
const MAX_DEPTH: u32 = 128;

/// Visits everything below a directory, and each directory before its contents. Skips links, special files and other
/// file systems.
///
/// # Errors
/// The tree is too deep, or a visit fails.
pub(super) fn visit_below(directory: &TaskDir, visit: &dyn Fn(&File) -> io::Result<()>) -> io::Result<()> {
    descend(directory, visit, 0)
}

fn descend(directory: &TaskDir, visit: &dyn Fn(&File) -> io::Result<()>, depth: u32) -> io::Result<()> {
    if depth > MAX_DEPTH {
        return Err(io::Error::other(format!("it has more than {MAX_DEPTH} levels of directories")));
    }
    let device = directory.status()?.device;
    let visit_entry = |name: &Path| {
        let file = directory.locate(name)?;
        let status = file.status()?;
        match status.kind {
            FileKind::Directory if status.device == device => {
                let below = file.into_directory()?;
                visit(&below.reopen()?)?;
                descend(&below, visit, depth + 1)
            }
            FileKind::RegularFile if status.device == device => visit(&file.read()?),
            _ => Ok(()),
        }
    };
    for name in directory.names()? {
        // A running task has removed the file.
        if_present(visit_entry(Path::new(&name?)))?;
    }
    Ok(())
}
