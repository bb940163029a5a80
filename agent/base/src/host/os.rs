//! Wrappers of system calls that the whole crate shares: users, sessions, child processes, disks and the host name.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::{self, Signal};
use nix::sys::statvfs::{Statvfs, fstatvfs, statvfs};
use nix::sys::wait::{Id, WaitPidFlag, waitid, waitpid};
use nix::unistd::{self, Pid, SysconfVar};

use super::process_descriptor::ProcessDescriptor;
use super::process_tree::identity;
use super::syscalls;

/// Returns whether this process runs as root, of the host or of a [user namespace](super::rootless).
pub fn is_root() -> bool {
    unistd::geteuid().is_root()
}

/// Starts a new session with this process as its leader.
pub fn new_session() -> io::Result<()> {
    unistd::setsid()?;
    Ok(())
}

/// Makes this process the leader of a new process group in its session.
pub fn new_group() -> io::Result<()> {
    unistd::setpgid(Pid::from_raw(0), Pid::from_raw(0))?;
    Ok(())
}

/// Redirects the three standard streams of this process.
pub fn replace_streams(stdin: impl AsFd, stdout: impl AsFd, stderr: impl AsFd) -> io::Result<()> {
    unistd::dup2_stdin(stdin)?;
    unistd::dup2_stdout(stdout)?;
    unistd::dup2_stderr(stderr)?;
    Ok(())
}

/// Returns the ID of the current boot of the host.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
pub fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

/// Makes this process the subreaper of its descendants: orphans among them become its children.
pub fn adopt_orphans() -> io::Result<()> {
    nix::sys::prctl::set_child_subreaper(true)?;
    Ok(())
}

/// Sends SIGSTOP to a process. Does nothing if the process does not exist.
pub fn stop(pid: i32) {
    let _ = signal::kill(Pid::from_raw(pid), Signal::SIGSTOP);
}

/// Sends SIGTERM to a process. Does nothing if the process does not exist.
pub fn terminate(pid: i32) {
    let _ = signal::kill(Pid::from_raw(pid), Signal::SIGTERM);
}

/// Sends SIGKILL to a process. Does nothing if the process does not exist.
pub fn kill(pid: i32) {
    let _ = signal::kill(Pid::from_raw(pid), Signal::SIGKILL);
}

/// Kills a process if it exists, and waits at most for this time until it has ended.
pub fn kill_and_wait(pid: i32, patience: Duration) -> io::Result<()> {
    let process = match ProcessDescriptor::open(pid) {
        Err(error) if error.raw_os_error() == Some(nix::libc::ESRCH) => return Ok(()),
        opened => opened?,
    };
    process.signal(Signal::SIGKILL);
    syscalls::wait_readable(&[process.as_fd()], Some(patience))?.ok_or(io::ErrorKind::TimedOut)?;
    Ok(())
}

/// Whether this process has any child, including those that have exited but have not been reaped.
pub fn has_children() -> bool {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    waitid(Id::All, flags) != Err(nix::Error::ECHILD)
}

/// Reaps a child if it has exited.
pub fn reap(pid: i32) {
    let _ = linux::reaping::reap(pid);
}

/// Waits until a child that is about to exit has done so, and reaps it.
pub fn reap_exiting(pid: i32) {
    while waitpid(Pid::from_raw(pid), None) == Err(nix::Error::EINTR) {}
}

/// Reaps a child if it has exited, and returns its status.
pub fn reap_status(pid: i32) -> io::Result<ChildStatus> {
    match linux::reaping::reap(pid) {
        Ok(Some(status)) => Ok(ChildStatus::Exited(identity::exit_status(status))),
        Ok(None) => Ok(ChildStatus::Running),
        Err(error) if error.raw_os_error() == Some(nix::libc::ECHILD) => Ok(ChildStatus::NotAChild),
        Err(error) => Err(error),
    }
}

/// Status of a process as `waitpid` reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChildStatus {
    /// The exit code, or 128 + N if signal N has killed the process.
    Exited(i32),
    Running,
    /// The process is not a child of this one, or has been reaped already.
    NotAChild,
}

/// Whether an error means that the process or the host has no free file descriptor.
pub(crate) fn lacks_descriptors(error: &io::Error) -> bool {
    matches!(error.raw_os_error().map(nix::Error::from_raw), Some(nix::Error::EMFILE | nix::Error::ENFILE))
}

/// Size of a file system in one unit, and the part of it that unprivileged users can still use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// Amount that unprivileged users can still use.
    pub free: u64,
    /// Zero if there is no limit, as for the inodes of btrfs.
    pub total: u64,
}

impl Capacity {
    pub(super) fn used_millionths(self) -> u64 {
        let used = u128::from(self.total.saturating_sub(self.free)) * 1_000_000;
        used.checked_div(self.total.into()).map_or(0, |share| share as u64)
    }

    /// Whether there is a limit, and less than this amount is free.
    pub fn is_below(self, amount: u64) -> bool {
        self.total > 0 && self.free < amount
    }
}

/// Space of a file system. Each file takes one inode, so many small files can fill a disk that has free bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Space for the contents of files.
    pub bytes: Capacity,
    /// Number of files.
    pub inodes: Capacity,
}

impl DiskSpace {
    /// Measures the file system of a path.
    ///
    /// # Errors
    /// The path does not exist or cannot be reached.
    pub fn at(path: &Path) -> io::Result<Self> {
        Ok(statvfs(path)?.into())
    }

    /// Measures the file system of an open file.
    pub fn of(file: impl AsFd) -> io::Result<Self> {
        Ok(fstatvfs(file)?.into())
    }

    /// Returns the used share of the bytes or of the inodes, whichever is larger, in millionths.
    pub fn used_millionths(self) -> u64 {
        self.bytes.used_millionths().max(self.inodes.used_millionths())
    }
}

impl From<Statvfs> for DiskSpace {
    fn from(stats: Statvfs) -> Self {
        let in_bytes = |blocks: u64| blocks.saturating_mul(stats.fragment_size());
        Self {
            bytes: Capacity { free: in_bytes(stats.blocks_available()), total: in_bytes(stats.blocks()) },
            inodes: Capacity { free: stats.files_available(), total: stats.files() },
        }
    }
}

/// Creates a file that occupies this number of bytes on the disk.
#[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
pub(crate) fn allocate_file(path: &Path, bytes: u64) -> io::Result<()> {
    let file = std::fs::File::create_new(path)?;
    let length = i64::try_from(bytes).unwrap_or(i64::MAX);
    Ok(nix::fcntl::fallocate(&file, nix::fcntl::FallocateFlags::empty(), 0, length)?)
}

/// Returns the host name.
pub fn hostname() -> io::Result<String> {
    let name = unistd::gethostname()?;
    Ok(name.to_string_lossy().into_owned())
}

/// Returns the number of clock ticks per second, the unit of CPU times in `/proc`.
pub(crate) fn ticks_per_second() -> u64 {
    sysconf(SysconfVar::CLK_TCK, 100)
}

/// Returns the size of a memory page in bytes.
pub fn page_bytes() -> u64 {
    sysconf(SysconfVar::PAGE_SIZE, 4096)
}

/// Returns the memory of this host in bytes.
pub fn memory_bytes() -> u64 {
    sysconf(SysconfVar::_PHYS_PAGES, 1) * page_bytes()
}

fn sysconf(variable: SysconfVar, default: u64) -> u64 {
    let value = unistd::sysconf(variable).ok().flatten();
    value.and_then(|value| u64::try_from(value).ok()).filter(|value| *value > 0).unwrap_or(default)
}

/// Returns the numbers at the start of a version such as `6.8.0-45-generic`.
pub fn parse_version(text: &str) -> Vec<u32> {
    text.trim().split(['.', '-']).map_while(|part| part.parse().ok()).collect()
}

/// Returns the version of the running kernel, or no numbers if that is unknown.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
pub fn kernel_version() -> Vec<u32> {
    parse_version(&std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default())
}

/// Returns the architecture of this host, as images name it.
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::zombie_processes, reason = "the tested function reaps it")]
    fn child_that_a_real_time_signal_has_killed_is_found_and_reaped() {
        let child = std::process::Command::new("sh").args(["-c", "kill -40 $$"]).spawn().unwrap();
        let pid = child.id().cast_signed();
        syscalls::wait_readable(&[ProcessDescriptor::open(pid).unwrap().as_fd()], None).unwrap();
        assert!(linux::reaping::first_exited().is_some());
        assert_eq!(reap_status(pid).unwrap(), ChildStatus::Exited(128 + 40));
    }
}
