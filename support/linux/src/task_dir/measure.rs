//! Measures the disk usage of directory trees.

use std::collections::HashSet;
use std::io;

use super::{FileKind, FileStatus, Names, TaskDir};

/// Maximum depth up to which a measurement keeps all parent directories open.
pub const MAX_OPEN_DEPTH: usize = 64;
/// Maximum number of deeper directories that are queued to be measured on their own.
pub const MAX_QUEUED_DIRECTORIES: usize = 256;
/// Maximum number of files with several hard links that one measurement remembers.
const MAX_LINKED: usize = 1_000_000;
/// Number of files between two calls of `should_continue`.
const CHECK_INTERVAL: usize = 2000;

/// The space that a directory tree takes on its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TreeUsage {
    /// Size of all allocated blocks, in bytes.
    pub bytes: u64,
    /// Number of files of all kinds.
    pub inodes: u64,
    /// Whether too many directories were too deep to be measured, so that the actual usage may be higher.
    pub incomplete: bool,
}

impl TaskDir {
    /// Measures the disk usage of this directory. Enters no mounts, counts a file with several hard links
    /// once, and omits files that are removed meanwhile.
    ///
    /// The contents of subdirectories for which `is_excluded` holds do not count. `should_continue` is called
    /// after every 2,000 files, and may pause.
    ///
    /// # Errors
    /// The file system fails, or `should_continue` returns false.
    pub fn measure(
        &self,
        is_excluded: &dyn Fn(&Self) -> bool,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> io::Result<TreeUsage> {
        let status = self.status()?;
        let mut walk = Measurement {
            is_excluded,
            should_continue,
            device: status.device,
            usage: TreeUsage { bytes: status.allocated_bytes, inodes: 1, incomplete: false },
            linked: HashSet::new(),
            queued: Vec::new(),
            scanned: 0,
        };
        walk.scan(Level { names: self.list()?, directory: self.try_clone()? })?;
        while let Some(directory) = walk.queued.pop() {
            if let Some(top) = Level::open(directory)? {
                walk.scan(top)?;
            }
        }
        Ok(walk.usage)
    }
}

/// A directory that is being listed.
struct Level {
    directory: TaskDir,
    names: Names,
}

impl Level {
    /// Starts to list a directory. Returns `None` if a task has locked this process out of it.
    fn open(directory: TaskDir) -> io::Result<Option<Self>> {
        match directory.list() {
            Ok(names) => Ok(Some(Self { directory, names })),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(None),
            Err(error) => Err(error),
        }
    }
}

struct Measurement<'a> {
    is_excluded: &'a dyn Fn(&TaskDir) -> bool,
    should_continue: &'a mut dyn FnMut() -> bool,
    device: u64,
    usage: TreeUsage,
    /// Inodes with several hard links that have been counted.
    linked: HashSet<u64>,
    /// Directories that are too deep to keep all their parents open.
    queued: Vec<TaskDir>,
    scanned: usize,
}

impl Measurement<'_> {
    fn scan(&mut self, top: Level) -> io::Result<()> {
        let mut stack = vec![top];
        while let Some(Level { directory, names }) = stack.last_mut() {
            let Some(name) = names.next().transpose()? else {
                stack.pop();
                continue;
            };
            self.scanned += 1;
            if self.scanned.is_multiple_of(CHECK_INTERVAL) && !(self.should_continue)() {
                return Err(io::Error::other("the measurement was stopped"));
            }
            // The task may remove or replace the file at any moment.
            let Ok(status) = directory.status_of(&name) else { continue };
            if status.device != self.device || self.is_counted(&status) {
                continue;
            }
            self.usage.bytes = self.usage.bytes.saturating_add(status.allocated_bytes);
            self.usage.inodes += 1;
            if status.kind != FileKind::Directory {
                continue;
            }
            let Ok(below) = directory.enter(&name) else { continue };
            if (self.is_excluded)(&below) {
                continue;
            }
            if stack.len() < MAX_OPEN_DEPTH {
                stack.extend(Level::open(below)?);
            } else if self.queued.len() < MAX_QUEUED_DIRECTORIES {
                self.queued.push(below);
            } else {
                self.usage.incomplete = true;
            }
        }
        Ok(())
    }

    fn is_counted(&mut self, status: &FileStatus) -> bool {
        let has_several_names = status.links > 1 && status.kind != FileKind::Directory;
        has_several_names && self.linked.len() < MAX_LINKED && !self.linked.insert(status.inode)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_that_was_removed_after_it_was_opened_is_empty() {
        let temp = tempfile::tempdir().unwrap();
        let parent = TaskDir::open(temp.path()).unwrap();
        let removed = parent.create_directory("removed", 0o700).unwrap();
        parent.remove_directory("removed").unwrap();
        assert_eq!(removed.measure(&|_| false, &mut || true).unwrap().inodes, 1);
    }
}
