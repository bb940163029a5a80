//! Removes a directory tree whose contents are not trusted. It follows no links, enters no mounts, and needs constant
//! memory for trees of any depth and width: directories below a maximum depth are moved up to the root of the tree and
//! removed from there. An agent without root privileges unlocks directories that a task has made inaccessible; they
//! belong to the same user.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use nix::NixPath;
use nix::dir::{Dir, Type};
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags, OFlag, OpenHow, ResolveFlag, openat, openat2, renameat};
use nix::sys::stat::{FchmodatFlags, FileStat, Mode, SFlag, fchmodat, fstat, fstatat};
use nix::unistd::{UnlinkatFlags, unlinkat};

use super::os;

/// Maximum depth of the recursion; deeper directories are moved up. Not in Mesos: each level needs a file descriptor.
const MAX_DEPTH: usize = 24;
/// Number of entries that are removed between two calls of `should_continue`.
const CHECK_INTERVAL: usize = 1000;
const DIRECTORY: OFlag =
    OFlag::O_RDONLY.union(OFlag::O_DIRECTORY).union(OFlag::O_NOFOLLOW).union(OFlag::O_CLOEXEC);

/// Removes a directory with its contents. A missing directory is not an error. `should_continue` is called regularly.
///
/// # Errors
/// Returns the first error after everything else has been removed, or an error if `should_continue` returned false.
pub(crate) fn remove(path: &Path, should_continue: &mut dyn FnMut() -> bool) -> io::Result<()> {
    match remove_contents(path, should_continue).and_then(|()| std::fs::remove_dir(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Removes the contents of a directory.
///
/// # Errors
/// Returns the first error after everything else has been removed.
pub(crate) fn empty(path: &Path) -> io::Result<()> {
    remove_contents(path, &mut || true)
}

fn remove_contents(path: &Path, should_continue: &mut dyn FnMut() -> bool) -> io::Result<()> {
    let root = unlocked(AT_FDCWD, path, || openat(AT_FDCWD, path, DIRECTORY, Mode::empty()))?;
    let device = fstat(&root)?.st_dev;
    let mut remover =
        Remover { root, device, should_continue, until_check: CHECK_INTERVAL, moved: 0, failed: None };
    loop {
        let moved = remover.moved;
        let top = remover.root.try_clone()?;
        remover.empty(top, 0)?;
        if remover.moved == moved {
            break;
        }
    }
    remover.failed.map_or(Ok(()), |error| Err(error.into()))
}

struct Remover<'a> {
    root: OwnedFd,
    device: u64,
    should_continue: &'a mut dyn FnMut() -> bool,
    until_check: usize,
    /// Number of directories that were moved up.
    moved: u64,
    failed: Option<Errno>,
}

impl Remover<'_> {
    /// Removes as much of a directory's contents as possible.
    fn empty(&mut self, directory: OwnedFd, depth: usize) -> io::Result<()> {
        // A descriptor of its own, because the position of a listing belongs to the descriptor.
        let mut listing = Dir::from_fd(openat(&directory, ".", DIRECTORY, Mode::empty())?)?;
        for entry in listing.iter() {
            let entry = entry?;
            let name = entry.file_name();
            if matches!(name.to_bytes(), b"." | b"..") {
                continue;
            }
            self.check_stop()?;
            let is_directory = match entry.file_type() {
                Some(kind) => kind == Type::Directory,
                None => fstatat(&directory, name, AtFlags::AT_SYMLINK_NOFOLLOW)
                    .is_ok_and(|stat| is_directory(&stat)),
            };
            if !is_directory {
                self.record_error(unlinkat(&directory, name, UnlinkatFlags::NoRemoveDir));
            } else if depth < MAX_DEPTH {
                match self.enter(&directory, name) {
                    Ok(child) => {
                        self.empty(child, depth + 1)?;
                        // If the directory is not empty, the error has been recorded already.
                        match unlinkat(&directory, name, UnlinkatFlags::RemoveDir) {
                            Err(Errno::ENOTEMPTY) if self.failed.is_some() => {}
                            other => self.record_error(other),
                        }
                    }
                    Err(error) => self.record_error(Err(error)),
                }
            } else {
                let moved_name = format!(".meseta-removed-{}", self.moved);
                self.moved += 1;
                let result = unlocked(directory.as_fd(), name, || {
                    renameat(&directory, name, &self.root, moved_name.as_str())
                });
                if result.is_err() {
                    // Not counted: the caller would try to move it again without end.
                    self.moved -= 1;
                }
                self.record_error(result);
            }
        }
        Ok(())
    }

    /// Opens a directory on the same file system. Also rejects bind mounts, if the kernel supports that.
    fn enter(&self, above: &OwnedFd, name: &std::ffi::CStr) -> Result<OwnedFd, Errno> {
        let resolve = ResolveFlag::RESOLVE_NO_XDEV | ResolveFlag::RESOLVE_NO_SYMLINKS;
        let how = OpenHow::new().flags(DIRECTORY).resolve(resolve);
        let child = unlocked(above.as_fd(), name, || match openat2(above, name, how) {
            Err(Errno::ENOSYS | Errno::EPERM) => openat(above, name, DIRECTORY, Mode::empty()),
            other => other,
        })?;
        if fstat(&child)?.st_dev == self.device { Ok(child) } else { Err(Errno::EXDEV) }
    }

    fn check_stop(&mut self) -> io::Result<()> {
        if self.until_check == 0 {
            self.until_check = CHECK_INTERVAL;
            if !(self.should_continue)() {
                return Err(io::Error::other("the agent is stopping"));
            }
        }
        self.until_check -= 1;
        Ok(())
    }

    fn record_error(&mut self, result: Result<(), Errno>) {
        match result {
            Ok(()) | Err(Errno::ENOENT) => {}
            Err(error) => self.failed = self.failed.or(Some(error)),
        }
    }
}

/// Performs an operation on a directory. Makes it accessible first if necessary, so that its contents can be removed
/// too.
fn unlocked<T, P: NixPath + ?Sized>(
    above: BorrowedFd<'_>,
    name: &P,
    operation: impl Fn() -> Result<T, Errno>,
) -> Result<T, Errno> {
    let stat = fstatat(above, name, AtFlags::AT_SYMLINK_NOFOLLOW)?;
    let locked = is_directory(&stat) && stat.st_mode & Mode::S_IRWXU.bits() != Mode::S_IRWXU.bits();
    if locked && !os::is_root() {
        fchmodat(above, name, Mode::S_IRWXU, FchmodatFlags::NoFollowSymlink)?;
    }
    operation()
}

fn is_directory(stat: &FileStat) -> bool {
    SFlag::from_bits_truncate(stat.st_mode & SFlag::S_IFMT.bits()) == SFlag::S_IFDIR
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
        remove(&run, &mut || {
            checks += 1;
            true
        })
        .unwrap();
        assert!(!run.exists() && dir.path().join("beside/file").exists());
        assert!(checks >= 3);
        remove(&run, &mut || true).unwrap();
    }

    #[test]
    fn deep_trees_need_neither_descriptors_nor_stack() {
        let (_dir, run) = test_dir();
        let mut here = openat(AT_FDCWD, &run, DIRECTORY, Mode::empty()).unwrap();
        for _ in 0..2_000 {
            nix::sys::stat::mkdirat(&here, "d", Mode::S_IRWXU).unwrap();
            here = openat(&here, "d", DIRECTORY, Mode::empty()).unwrap();
        }
        remove(&run, &mut || true).unwrap();
        assert!(!run.exists());
    }

    /// Root has access to everything, so as root the test starts itself again as another user.
    #[test]
    fn unprivileged_agent_removes_directories_locked_by_tasks() {
        use std::os::unix::process::CommandExt;

        if os::is_root() {
            // Unlike the path of this program, the link needs no access to the directories above it.
            let mut command = Command::new("/proc/self/exe");
            command.args([
                "--exact",
                "host::remove::tests::unprivileged_agent_removes_directories_locked_by_tasks",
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
        remove(&run, &mut || true).unwrap();
        assert!(!run.exists());
    }

    #[test]
    fn removal_can_be_interrupted_and_resumed() {
        let (_dir, run) = test_dir();
        for number in 0..2500 {
            fs::write(run.join(number.to_string()), "").unwrap();
        }
        assert!(remove(&run, &mut || false).is_err());
        assert!(run.exists());
        remove(&run, &mut || true).unwrap();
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
        let (from, to) = (dir.path().join("beside"), run.join("mounted"));
        assert!(run_command(&["mount", "--bind", from.to_str().unwrap(), to.to_str().unwrap()]));
        let result = remove(&run, &mut || true);
        assert!(run_command(&["umount", to.to_str().unwrap()]));
        assert!(result.is_err());
        assert!(from.join("file").exists() && !run.join("other").exists());
        remove(&run, &mut || true).unwrap();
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
        let result = remove(&run, &mut || true);
        assert!(chattr("-i"));
        assert_eq!(result.unwrap_err().raw_os_error(), Some(Errno::EPERM as i32));
        assert!(!run.join("d/e").exists());
        remove(&run, &mut || true).unwrap();
    }
}
