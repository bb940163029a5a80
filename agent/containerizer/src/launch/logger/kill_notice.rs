//! The line at the end of a job's output file that explains why the agent has killed the job.
//!
//! The executor cannot write that line, because the kernel kills it together with a task that is out of memory. The agent
//! must not open a path that a task has chosen. So the executor passes the open file to the logger, which survives.
//! The agent names the cause with a signal, because it has no connection to a logger after a restart.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::net::UnixStream;

use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use protocol::Reason;

use crate::host::terminal;

/// The reason why the agent has killed a container without a grace period.
#[derive(Clone, Copy, Debug)]
pub(crate) enum KillCause {
    Memory,
    Disk,
    Other,
}

impl KillCause {
    const ALL: [Self; 3] = [Self::Memory, Self::Disk, Self::Other];

    pub(crate) fn of(reason: Reason) -> Self {
        match reason {
            Reason::ContainerLimitationMemory => Self::Memory,
            Reason::ContainerLimitationDisk => Self::Disk,
            _ => Self::Other,
        }
    }

    /// Returns the signal that reports the cause to a logger. Nothing else sends these signals to that process.
    pub(crate) fn signal(self) -> Signal {
        match self {
            Self::Memory => Signal::SIGVTALRM,
            Self::Disk => Signal::SIGPROF,
            Self::Other => Signal::SIGURG,
        }
    }

    fn explanation(self) -> &'static str {
        match self {
            // Tools for Slurm search for "oom-kill" or "out of memory".
            Self::Memory => "oom-kill event: the job ran out of memory; request more with --mem",
            Self::Disk => "the job was killed for its use of the agent's disk",
            Self::Other => "the job was killed after a fault on its agent",
        }
    }
}

/// The file with the standard error of a job.
pub(super) struct NoticeFile(File);

impl NoticeFile {
    /// Returns the file that the executor has sent, if there is one. Does not wait.
    pub(super) fn receive(link: &UnixStream) -> Option<Self> {
        link.set_nonblocking(true).ok()?;
        let (_, mut descriptors) = terminal::receive_descriptors(link, &mut [0]).ok()?;
        let file = File::from(descriptors.pop()?);
        file.metadata().ok()?.is_file().then_some(Self(file))
    }

    /// Appends the cause whose signal is pending, if there is one.
    pub(super) fn explain_kill(mut self) -> io::Result<()> {
        for cause in KillCause::ALL {
            let pending = SignalFd::with_flags(&SigSet::from(cause.signal()), SfdFlags::SFD_NONBLOCK)?;
            if pending.read_signal()?.is_some() {
                let line =
                    format!("meseta: error: {}. 'meseta status' shows details.\n", cause.explanation());
                // Other tasks may append to the file over NFS. Any reader can hold the lock, so this does not wait.
                let _ = self.0.try_lock();
                return self.0.write_all(line.as_bytes());
            }
        }
        Ok(())
    }
}
