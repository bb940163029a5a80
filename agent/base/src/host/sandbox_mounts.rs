//! Mount points in sandboxes, as seen by clients that read files.
//!
//! Only a container sees its mounts: for the agent, each mount point is empty. So the agent lists them in an extended attribute
//! of the sandbox, which outlasts the container and the agent's process.
//!
//! A volume that is a directory of the executor's sandbox is read from there. All others are refused: whoever may read logs must
//! not also get secrets, or the files of a database.

use std::io;
use std::path::{Path, PathBuf};

use files::FilesError;
use linux::task_dir::TaskDir;
use serde::{Deserialize, Serialize};

use crate::host::rootless;
use crate::plan::Mount;

/// Directory with the sandboxes of a container's children. Source: Mesos.
pub const CONTAINERS: &str = "containers";

/// The origin of the files at a mount point. Paths are relative to the sandbox.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MountSource {
    Own(PathBuf),
    Parent(PathBuf),
    Outside,
}

/// Mount points relative to their sandbox, in the order in which they are mounted.
pub type MountTable = Vec<(PathBuf, MountSource)>;

/// Returns the name of the attribute with the table. Tasks can only change it if they have the agent's own user.
fn attribute() -> &'static std::ffi::CStr {
    rootless::attribute_name(c"trusted.meseta.mounts", c"user.meseta.mounts")
}

/// Lists the mounts in a sandbox, which its container sees at `inside`. May block.
pub fn record(sandbox: &Path, inside: &Path, mounts: &[Mount]) -> io::Result<()> {
    let entry = |mount: &Mount| {
        let point = mount.target.strip_prefix(inside).ok().filter(|point| *point != Path::new(""))?;
        let source = mount.source.as_ref().filter(|_| mount.kind.is_none());
        let below = |base: &Path| {
            Some(source?.strip_prefix(base).ok()?.iter().chain(mount.subpath.iter().flatten()).collect())
        };
        let of_parent = || below(mount.parent_sandbox.as_ref()?).map(MountSource::Parent);
        let source = below(sandbox).map(MountSource::Own).or_else(of_parent);
        Some((point.to_owned(), source.unwrap_or(MountSource::Outside)))
    };
    let table: MountTable = mounts.iter().filter_map(entry).collect();
    if table.is_empty() {
        return Ok(());
    }
    TaskDir::open(sandbox)?.set_attribute(attribute(), &serde_json::to_vec(&table)?)
}

/// Returns the path at which the agent finds what the containers see at `path`. Both are relative to the sandbox `root`.
/// May block.
///
/// # Errors
/// The path is in a volume from outside of the sandbox.
pub fn resolve(root: &Path, path: &str) -> Result<String, FilesError> {
    // If the sandbox cannot be opened, the request itself reports that.
    let Ok(root) = TaskDir::open(root) else { return Ok(path.to_owned()) };
    let nested = of_pod_task(&root, Path::new(path));
    let (mut sandbox, mut rest) = split(nested.as_deref().unwrap_or(Path::new(path)));
    let mut resolved = path.to_owned();
    loop {
        let table = table(&root, &sandbox).unwrap_or_default();
        let found = table
            .iter()
            .rev()
            .find_map(|(point, source)| Some((point, source, rest.strip_prefix(point).ok()?)));
        match found {
            None => return Ok(resolved),
            Some((point, MountSource::Outside, _)) => {
                return Err(FilesError::Rejected(format!(
                    "'{}' is a volume that is not part of the sandbox. Read it with 'meseta exec'.",
                    point.display()
                )));
            }
            Some((_, MountSource::Own(source), below)) => return Ok(text([&sandbox, source, below])),
            Some((_, MountSource::Parent(source), below)) => {
                rest = source.join(below);
                if !(sandbox.pop() && sandbox.pop()) {
                    return Ok(resolved);
                }
                resolved = text([&sandbox, &rest]);
            }
        }
    }
}

fn text<const N: usize>(parts: [&Path; N]) -> String {
    parts.into_iter().flatten().collect::<PathBuf>().to_string_lossy().into_owned()
}

/// Follows the link `tasks/<task ID>`, which the default executor creates for the sandbox of each task.
fn of_pod_task(root: &TaskDir, path: &Path) -> Option<PathBuf> {
    let mut names = path.strip_prefix("tasks").ok()?.iter();
    let target = root.read_link(Path::new("tasks").join(names.next()?)).ok()?;
    Some(target.strip_prefix("..").ok()?.join(names.as_path()))
}

/// Splits a path into the sandbox of the innermost container and the rest.
fn split(mut path: &Path) -> (PathBuf, PathBuf) {
    let mut sandbox = PathBuf::new();
    while let Ok(mut names) = path.strip_prefix(CONTAINERS).map(Path::iter)
        && let Some(name) = names.next()
    {
        sandbox.extend([CONTAINERS.as_ref(), name]);
        path = names.as_path();
    }
    (sandbox, path.to_owned())
}

fn table(root: &TaskDir, sandbox: &Path) -> Option<MountTable> {
    serde_json::from_slice(&root.directory(sandbox).ok()?.attribute(attribute())?).ok()
}
