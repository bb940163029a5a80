//! Descriptors of processes. On kernels without `pidfd_open`, such as that of Red Hat 8, a thread stands in for the kernel.

use std::fs::File;
use std::io;
use std::net::Shutdown;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use linux::procfs::Stat;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;

use super::syscalls;

/// Time between two checks of a process whose exit the kernel does not report, in milliseconds.
pub const POLL_MILLISECONDS: u16 = 100;
/// Size of the stack of a watching thread, in bytes.
const STACK_BYTES: usize = 128 << 10;

/// Refers to one process, even after the kernel has reused its ID.
#[derive(Debug)]
pub enum ProcessReference {
    /// A pidfd, which becomes readable at the exit.
    Descriptor(OwnedFd),
    /// The owner must call [`Self::has_exited`] from time to time.
    Polled(Arc<PolledProcess>),
}

impl ProcessReference {
    /// Opens the process that has this ID now.
    ///
    /// # Errors
    /// `ESRCH` if there is no such process.
    pub fn open(pid: i32) -> io::Result<Self> {
        match syscalls::open_process(pid) {
            Err(error) if syscalls::is_missing(&error) => {
                Ok(Self::Polled(PolledProcess::open(Pid::from_raw(pid))?.into()))
            }
            opened => opened.map(Self::Descriptor),
        }
    }

    pub fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        match self {
            Self::Descriptor(descriptor) => Some(descriptor.as_fd()),
            Self::Polled(_) => None,
        }
    }

    pub fn has_exited(&self) -> bool {
        match self {
            Self::Descriptor(descriptor) => is_readable(descriptor.as_fd(), 0),
            Self::Polled(process) => process.has_exited(),
        }
    }
}

/// Becomes readable when a process exits, on every kernel. A caller that must have only one thread uses a
/// [`ProcessReference`] instead.
#[derive(Debug)]
pub struct ProcessDescriptor {
    descriptor: OwnedFd,
    /// Set if the descriptor is a socket, which a thread shuts down at the exit.
    watched: Option<Arc<PolledProcess>>,
}

impl ProcessDescriptor {
    /// Works like [`ProcessReference::open`]. The thread inherits the blocked signals of the caller.
    pub fn open(pid: i32) -> io::Result<Self> {
        match ProcessReference::open(pid)? {
            ProcessReference::Descriptor(descriptor) => Ok(Self { descriptor, watched: None }),
            ProcessReference::Polled(process) => Self::watch(process),
        }
    }

    fn watch(process: Arc<PolledProcess>) -> io::Result<Self> {
        let watched = Some(Arc::clone(&process));
        let (own_end, thread_end) = UnixStream::pair()?;
        let thread = std::thread::Builder::new().name("process-watch".into()).stack_size(STACK_BYTES);
        thread.spawn(move || process.report_exit(&thread_end))?;
        Ok(Self { descriptor: own_end.into(), watched })
    }

    /// Sends a signal, if the process has not exited.
    pub fn signal(&self, signal: Signal) {
        let Some(process) = &self.watched else {
            return syscalls::signal_process(self.as_fd(), signal);
        };
        if !is_readable(self.as_fd(), 0) && !process.has_exited() {
            // Fails if the process has exited since.
            let _ = kill(process.pid, signal);
        }
    }
}

impl AsFd for ProcessDescriptor {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.descriptor.as_fd()
    }
}

impl AsRawFd for ProcessDescriptor {
    fn as_raw_fd(&self) -> RawFd {
        self.descriptor.as_raw_fd()
    }
}

#[derive(Debug)]
pub struct PolledProcess {
    pid: Pid,
    /// `/proc/PID/stat`, unless the process is a child. An open file never shows a later process with the same ID.
    stat: Option<File>,
}

impl PolledProcess {
    #[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
    fn open(pid: Pid) -> io::Result<Self> {
        if peek_at_child(pid, WaitPidFlag::WNOHANG) != Err(Errno::ECHILD) {
            return Ok(Self { pid, stat: None });
        }
        match File::open(format!("/proc/{pid}/stat")) {
            Ok(stat) => Ok(Self { pid, stat: Some(stat) }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(Errno::ESRCH.into()),
            Err(error) => Err(error),
        }
    }

    fn has_exited(&self) -> bool {
        match self.stat.as_ref().map(Stat::read_from) {
            None => peek_at_child(self.pid, WaitPidFlag::WNOHANG) != Ok(false),
            Some(Ok(stat)) => !stat.is_alive(),
            Some(Err(error)) => error.raw_os_error() == Some(Errno::ESRCH as i32),
        }
    }

    /// Shuts the socket down at the exit. Polling also ends when the other end is closed.
    fn report_exit(&self, socket: &UnixStream) -> io::Result<()> {
        if self.stat.is_none() {
            while peek_at_child(self.pid, WaitPidFlag::empty()) == Err(Errno::EINTR) {}
        } else {
            while !self.has_exited() && !is_readable(socket.as_fd(), POLL_MILLISECONDS) {}
        }
        // Closing would not be enough, because a forked process may have a copy.
        socket.shutdown(Shutdown::Write)
    }
}

/// Returns whether a child has exited, without reaping it.
fn peek_at_child(pid: Pid, flags: WaitPidFlag) -> nix::Result<bool> {
    let status = waitid(Id::Pid(pid), flags | WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT)?;
    Ok(status.pid().is_some())
}

fn is_readable(descriptor: BorrowedFd<'_>, timeout_milliseconds: u16) -> bool {
    let timeout = Duration::from_millis(timeout_milliseconds.into());
    matches!(syscalls::wait_readable(&[descriptor], Some(timeout)), Ok(Some(_)))
}

#[cfg(test)]
mod tests {
    use std::io::BufRead;
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Stdio};

    use super::*;

    fn kill_watched(pid: i32) {
        let process =
            ProcessDescriptor::watch(PolledProcess::open(Pid::from_raw(pid)).unwrap().into()).unwrap();
        assert!(!is_readable(process.as_fd(), 2 * POLL_MILLISECONDS));
        process.signal(Signal::SIGKILL);
        assert_eq!(syscalls::wait_readable(&[process.as_fd()], None).unwrap(), Some(0));
    }

    #[test]
    fn thread_reports_the_exit_of_a_child_and_of_another_process() {
        let script = "sleep 600 & echo $!; wait; exec sleep 600";
        let mut child = Command::new("sh").args(["-c", script]).stdout(Stdio::piped()).spawn().unwrap();
        let grandchild = io::BufReader::new(child.stdout.take().unwrap()).lines().next().unwrap().unwrap();

        kill_watched(grandchild.parse().unwrap());
        kill_watched(child.id().cast_signed());

        assert_eq!(child.wait().unwrap().signal(), Some(Signal::SIGKILL as i32));
        assert_eq!(
            PolledProcess::open(Pid::from_raw(i32::MAX)).unwrap_err().raw_os_error(),
            Some(Errno::ESRCH as i32)
        );
    }
}
