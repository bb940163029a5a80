//! Files and directories in which the containerizer has its state.
//!
//! These functions follow links, so no task may control a directory on their paths. For sandboxes, volumes and
//! layers, use [`TaskDir`].
#![expect(
    clippy::disallowed_methods,
    reason = "the callers pass directories of the agent, and paths of the host"
)]

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use linux::if_present;
use linux::task_dir::{self, TaskDir, TaskFile};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Returns the subdirectories of a directory, or none if it cannot be read.
pub fn directories(path: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path())
}

/// Creates a directory, and those above it, that only the agent can enter.
pub fn create_private(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Locates any file of the host without opening it, and follows links.
pub fn locate(path: &Path) -> io::Result<TaskFile> {
    let file = File::options().read(true).custom_flags(nix::libc::O_PATH).open(path)?;
    Ok(OwnedFd::from(file).into())
}

/// Replaces the links at the start of an absolute path by their targets, as far as only root can change the directories.
pub fn resolve_links_of_root(path: &Path) -> PathBuf {
    /// Source: `MAXSYMLINKS` of Linux.
    const MAX_LINKS: usize = 40;
    let mut path = path.to_owned();
    for _ in 0..MAX_LINKS {
        match resolve_first_link(&path) {
            Some(resolved) => path = resolved,
            None => break,
        }
    }
    path
}

/// Returns `None` if the path has no link before it leaves the directories of root.
fn resolve_first_link(path: &Path) -> Option<PathBuf> {
    let mut directory = PathBuf::from("/");
    let mut rest = path.strip_prefix("/").ok()?.iter();
    loop {
        let status = fs::symlink_metadata(&directory).ok()?;
        let name = rest.next()?;
        let entry = fs::symlink_metadata(directory.join(name)).ok()?;
        // In a sticky directory, such as the store of Nix, only root can replace an entry of root.
        let is_protected = status.mode() & 0o022 == 0 || (status.mode() & 0o1000 != 0 && entry.uid() == 0);
        if status.uid() != 0 || !is_protected {
            return None;
        }
        if name == ".." {
            directory.pop();
            return Some(directory.iter().chain(rest).collect());
        }
        if let Ok(target) = fs::read_link(directory.join(name)) {
            return Some(directory.join(target).iter().chain(rest).collect());
        }
        directory.push(name);
    }
}

/// Removes a file, or a directory whose contents a task may control. A missing path is not an error.
pub fn remove(path: &Path) -> io::Result<()> {
    task_dir::remove_tree(path, &mut || true)
}

/// Removes the contents of a directory, which a task may control.
pub fn empty(path: &Path) -> io::Result<()> {
    TaskDir::open(path)?.clear()
}

/// Returns the sorted names in a directory, or none if it is missing.
pub fn names(directory: &Path) -> io::Result<Vec<String>> {
    let Some(entries) = if_present(fs::read_dir(directory))? else { return Ok(Vec::new()) };
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}

pub fn read_json<T: DeserializeOwned>(path: &Path) -> io::Result<T> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

/// Reads a document that may be missing.
pub fn read_optional<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    if_present(read_json(path))
}

/// Replaces a document atomically and durably.
pub fn write_json(path: &Path, value: &impl Serialize) -> io::Result<()> {
    linux::durable::replace(path, &serde_json::to_vec(value)?)
}

/// Returns whether a name from a framework is safe as one component of a path.
pub fn is_plain_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Calls a function with a short path of the socket on which a container's executor waits for a restarted agent.
pub fn with_executor_socket<T>(
    directory: &Path,
    call: impl FnOnce(String) -> io::Result<T>,
) -> io::Result<T> {
    let directory = TaskDir::open_trusted(directory)?;
    call(format!("/proc/self/fd/{}/{}", directory.as_fd().as_raw_fd(), executor_socket()))
}

pub fn executor_socket() -> String {
    format!("executor-{}", libactor::pipe::VERSION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_links_in_the_directories_of_root_are_resolved() {
        let own = PathBuf::from(format!("/proc/{}/status", std::process::id()));
        assert_eq!(resolve_links_of_root(Path::new("/proc/sys/../self/status")), own);
        let open = tempfile::tempdir().unwrap();
        fs::set_permissions(open.path(), std::os::unix::fs::PermissionsExt::from_mode(0o777)).unwrap();
        let link = fs::canonicalize(open.path()).unwrap().join("link");
        std::os::unix::fs::symlink("/", &link).unwrap();
        assert_eq!(resolve_links_of_root(&link), link);
    }
}
