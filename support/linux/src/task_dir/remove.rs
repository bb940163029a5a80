//! Removes directory trees of any depth and width with constant memory: directories below a maximum depth are
//! moved up to the root of the tree, and removed from there.
//!
//! A process without root privileges unlocks directories that a task has made inaccessible; they belong to the
//! same user.

use std::ffi::OsStr;
use std::io;
use std::path::Path;

use rustix::fs;
use rustix::io::Errno;

use super::TaskDir;
use crate::if_present;

/// Maximum depth of the recursion; deeper directories are moved up. Each level needs two descriptors.
const MAX_DEPTH: usize = 24;
/// Number of entries that are removed between two calls of `should_continue`.
const CHECK_INTERVAL: usize = 1000;
/// The permissions of an owner to read, write and search.
const OWNER_ACCESS: u32 = 0o700;

/// Removes a file, or a directory with its contents, from a directory that no task can change. A missing path
/// is not an error. `should_continue` is called regularly.
///
/// # Errors
/// The first error, after everything else has been removed, or an error if `should_continue` returns false.
pub fn remove_tree(path: &Path, should_continue: &mut dyn FnMut() -> bool) -> io::Result<()> {
    let removed = match fs::unlink(path) {
        Err(Errno::ISDIR) => TaskDir::open(path)
            .and_then(|directory| clear(&directory, should_continue))
            .and_then(|()| Ok(fs::rmdir(path)?)),
        unlinked => unlinked.map_err(io::Error::from),
    };
    if_present(removed).map(drop)
}

impl TaskDir {
    /// Removes a file, or a directory with its contents. A missing path is not an error. Enters no mounts.
    ///
    /// # Errors
    /// The first error, after everything else has been removed.
    pub fn remove_tree(&self, path: impl AsRef<Path>) -> io::Result<()> {
        let remove = || {
            let parent = self.parent(path.as_ref())?;
            let above = parent.below.as_ref().unwrap_or(self);
            match above.remove_file(parent.name) {
                Err(error) if error.kind() == io::ErrorKind::IsADirectory => {}
                removed => return removed,
            }
            above.enter(parent.name)?.clear()?;
            above.remove_directory(parent.name)
        };
        if_present(remove()).map(drop)
    }

    /// Removes the contents of this directory. Enters no mounts.
    ///
    /// # Errors
    /// The first error, after everything else has been removed.
    pub fn clear(&self) -> io::Result<()> {
        clear(self, &mut || true)
    }
}

fn clear(root: &TaskDir, should_continue: &mut dyn FnMut() -> bool) -> io::Result<()> {
    unlock(root)?;
    let mut remover = Remover {
        root,
        device: root.status()?.device,
        should_continue,
        until_check: CHECK_INTERVAL,
        moved: 0,
        next_name: 0,
        failed: None,
    };
    loop {
        let moved = remover.moved;
        remover.empty(root, 0)?;
        if remover.moved == moved {
            return remover.failed.map_or(Ok(()), Err);
        }
    }
}

/// Gives the owner of a directory the access that the removal of its contents needs.
fn unlock(directory: &TaskDir) -> io::Result<()> {
    let is_locked = directory.status()?.mode & OWNER_ACCESS != OWNER_ACCESS;
    if is_locked && !rustix::process::geteuid().is_root() {
        directory.set_mode(OWNER_ACCESS)?;
    }
    Ok(())
}

struct Remover<'a> {
    root: &'a TaskDir,
    device: u64,
    should_continue: &'a mut dyn FnMut() -> bool,
    until_check: usize,
    /// Number of directories that were moved up.
    moved: u64,
    /// The number in the latest name for such a directory.
    next_name: u64,
    failed: Option<io::Error>,
}

impl Remover<'_> {
    /// Removes as much of a directory's contents as possible.
    fn empty(&mut self, directory: &TaskDir, depth: usize) -> io::Result<()> {
        let names = match directory.list() {
            Ok(names) => names,
            Err(error) => {
                self.record(Err(error));
                return Ok(());
            }
        };
        for name in names {
            let name = name?;
            self.check_stop()?;
            let unlink_error = match directory.remove_file(&name) {
                Ok(()) => continue,
                Err(error) => error,
            };
            // A directory that cannot be removed from its parent may still have contents that can.
            let removed = match self.enter(directory, &name) {
                Ok(child) if depth < MAX_DEPTH => {
                    self.empty(&child, depth + 1)?;
                    directory.remove_directory(&name)
                }
                Ok(_) => self.move_up(directory, &name),
                Err(error) if unlink_error.kind() == io::ErrorKind::IsADirectory => Err(error),
                Err(_) => Err(unlink_error),
            };
            self.record(removed);
        }
        Ok(())
    }

    /// Opens and unlocks a directory on the same file system.
    fn enter(&self, parent: &TaskDir, name: &OsStr) -> io::Result<TaskDir> {
        let child = parent.enter(name)?;
        if child.status()?.device != self.device {
            return Err(Errno::XDEV.into());
        }
        unlock(&child)?;
        Ok(child)
    }

    fn move_up(&mut self, parent: &TaskDir, name: &OsStr) -> io::Result<()> {
        loop {
            self.next_name += 1;
            match fs::renameat(parent, name, self.root, format!(".meseta-removed-{}", self.next_name)) {
                Ok(()) => break,
                // A task may have taken the name, even for an ancestor of this directory.
                Err(Errno::EXIST | Errno::NOTEMPTY | Errno::NOTDIR) => self.check_stop()?,
                Err(error) => return Err(error.into()),
            }
        }
        // A failed move is not counted, because the caller would repeat it without end.
        self.moved += 1;
        Ok(())
    }

    fn check_stop(&mut self) -> io::Result<()> {
        if self.until_check == 0 {
            self.until_check = CHECK_INTERVAL;
            if !(self.should_continue)() {
                return Err(io::Error::other("the removal was stopped"));
            }
        }
        self.until_check -= 1;
        Ok(())
    }

    /// Keeps the first error. Later ones are mostly its consequences: directories that are not empty.
    fn record(&mut self, result: io::Result<()>) {
        if let Err(error) = if_present(result) {
            self.failed.get_or_insert(error);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::process::Command;

    use super::*;

    fn test_dir() -> (tempfile::TempDir, std::path::PathBuf) {
        let dir = tempfile::tempdir().unwrap();
        let run = dir.path().join("run");
        fs::create_dir(&run).unwrap();
        (dir, run)
    }

    #[test]
    fn links_are_removed_and_not_followed() {
        let (dir, run) = test_dir();
        fs::create_dir(dir.path().join("beside")).unwrap();
        fs::write(dir.path().join("beside/file"), "").unwrap();
        symlink("../beside", run.join("link")).unwrap();
        symlink("/nowhere", run.join("dangling")).unwrap();
        fs::create_dir_all(run.join("a/b/c")).unwrap();
        for number in 0..3000 {
            fs::write(run.join(format!("a/b/{number}")), "").unwrap();
        }
        let mut checks = 0;
        remove_tree(&run, &mut || {
            checks += 1;
            true
        })
        .unwrap();
        assert!(!run.exists() && dir.path().join("beside/file").exists());
        assert!(checks >= 3);
        remove_tree(&run, &mut || true).unwrap();
    }

    #[test]
    fn task_cannot_protect_a_tree_by_taking_the_names_for_deep_directories() {
        let (_dir, run) = test_dir();
        for number in 0..4 {
            fs::create_dir_all(run.join(format!(".meseta-removed-{number}/{}", "d/".repeat(40)))).unwrap();
        }
        remove_tree(&run, &mut || true).unwrap();
        assert!(!run.exists());
    }

    #[test]
    fn deep_trees_need_neither_descriptors_nor_stack() {
        let (_dir, run) = test_dir();
        let mut here = TaskDir::open(&run).unwrap();
        for _ in 0..2_000 {
            here = here.create_directory("d", 0o700).unwrap();
        }
        remove_tree(&run, &mut || true).unwrap();
        assert!(!run.exists());
    }

    /// Root has access to everything, so as root the test starts itself again as another user.
    #[test]
    fn unprivileged_agent_removes_directories_locked_by_tasks() {
        use std::os::unix::process::CommandExt;

        if rustix::process::geteuid().is_root() {
            // Unlike the path of this program, the link needs no access to the directories above it.
            let mut command = Command::new("/proc/self/exe");
            command.args([
                "--exact",
                "task_dir::remove::tests::unprivileged_agent_removes_directories_locked_by_tasks",
            ]);
            let output =
                command.current_dir("/").env("TMPDIR", "/tmp").uid(65534).gid(65534).output().unwrap();
            let stdout = String::from_utf8_lossy(&output.stdout);
            assert!(output.status.success() && stdout.contains("1 passed"), "{stdout}");
            return;
        }
        let (_dir, run) = test_dir();
        let deep: String = "d/".repeat(2 * MAX_DEPTH);
        fs::create_dir_all(run.join("closed/below")).unwrap();
        fs::create_dir_all(run.join(&deep)).unwrap();
        fs::write(run.join("closed/below/file"), "").unwrap();
        let lock = |name: &str, mode| {
            fs::set_permissions(run.join(name), std::os::unix::fs::PermissionsExt::from_mode(mode)).unwrap();
        };
        lock("closed/below", 0o555);
        lock("closed", 0);
        for depth in (1..=2 * MAX_DEPTH).rev() {
            lock(&"d/".repeat(depth), 0o555);
        }
        lock("", 0);
        remove_tree(&run, &mut || true).unwrap();
        assert!(!run.exists());
    }

    #[test]
    fn removal_can_be_interrupted_and_resumed() {
        let (_dir, run) = test_dir();
        for number in 0..2500 {
            fs::write(run.join(number.to_string()), "").unwrap();
        }
        assert!(remove_tree(&run, &mut || false).is_err());
        assert!(run.exists());
        remove_tree(&run, &mut || true).unwrap();
        assert!(!run.exists());
    }

    #[test]
    #[ignore = "system test: needs root"]
    fn mounted_directories_are_not_entered() {
        let (dir, run) = test_dir();
        fs::create_dir(dir.path().join("beside")).unwrap();
        fs::write(dir.path().join("beside/file"), "").unwrap();
        fs::create_dir(run.join("mounted")).unwrap();
        fs::write(run.join("other"), "").unwrap();
        let run_command = |command: &[&str]| {
            Command::new(command[0]).args(&command[1..]).status().is_ok_and(|status| status.success())
        };
        let from = dir.path().join("beside");
        let to = run.join("mounted");
        assert!(run_command(&["mount", "--bind", from.to_str().unwrap(), to.to_str().unwrap()]));
        let result = remove_tree(&run, &mut || true);
        assert!(run_command(&["umount", to.to_str().unwrap()]));
        assert!(result.is_err());
        assert!(from.join("file").exists() && !run.join("other").exists());
        remove_tree(&run, &mut || true).unwrap();
    }

    #[test]
    #[ignore = "system test: needs root and chattr"]
    fn entries_that_cannot_be_removed_are_reported_and_skipped() {
        let (_dir, run) = test_dir();
        fs::create_dir_all(run.join("d/e")).unwrap();
        fs::write(run.join("d/immutable"), "").unwrap();
        fs::write(run.join("d/e/file"), "").unwrap();
        let chattr = |flag: &str| {
            Command::new("chattr")
                .arg(flag)
                .arg(run.join("d/immutable"))
                .status()
                .is_ok_and(|status| status.success())
        };
        assert!(chattr("+i"), "the file system must support immutable files");
        let result = remove_tree(&run, &mut || true);
        assert!(chattr("-i"));
        assert_eq!(result.unwrap_err().raw_os_error(), Some(Errno::PERM.raw_os_error()));
        assert!(!run.join("d/e").exists());
        remove_tree(&run, &mut || true).unwrap();
    }
}
