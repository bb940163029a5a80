//! The main process of a running container.

use std::io;
use std::os::fd::{AsFd, OwnedFd};

use nix::sys::signal::Signal;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::records::ContainerRecord;
use crate::containerizer::process_tree::identity;
use crate::containerizer::syscalls;
use crate::os::{self, ChildStatus};

/// A main process, held by a process descriptor (pidfd), so that a process that reuses its ID is never
/// affected.
#[derive(Debug)]
pub(super) struct MainProcess {
    pub(super) record: ContainerRecord,
    process: AsyncFd<OwnedFd>,
}

impl MainProcess {
    /// Opens the process that a record describes. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// The process no longer exists.
    pub(super) fn open(record: ContainerRecord) -> io::Result<Self> {
        let process = syscalls::open_process(record.pid)?;
        #[allow(
            deprecated,
            reason = "its successor is unsafe because of types that return a different descriptor each time"
        )]
        let process = AsyncFd::with_interest(process, Interest::READABLE)?;
        Ok(Self { record, process })
    }

    pub(super) fn pid(&self) -> i32 {
        self.record.pid
    }

    /// Kills the process, if it has not exited yet.
    pub(super) fn kill(&self) {
        syscalls::signal_process(self.process.get_ref().as_fd(), Signal::SIGKILL);
    }

    /// Requests that a monitor ends its container.
    pub(super) fn terminate(&self) {
        syscalls::signal_process(self.process.get_ref().as_fd(), Signal::SIGTERM);
    }

    /// Waits until the process exits. Returns its exit status, or 128 + signal, or `None` if the status has
    /// been lost. Cancel safe.
    pub(super) async fn wait(&mut self) -> io::Result<Option<i32>> {
        loop {
            let mut ready = self.process.readable().await?;
            match os::reap_status(self.record.pid)? {
                ChildStatus::Exited(status) => return Ok(Some(status)),
                ChildStatus::NotAChild => return Ok(self.status_of_non_child()),
                ChildStatus::Running => ready.clear_ready(),
            }
        }
    }

    /// Returns the exit status of a process that a previous agent process has started.
    fn status_of_non_child(&self) -> Option<i32> {
        let ContainerRecord { pid, start_time, .. } = self.record;
        // The process that has adopted it may reap it at any moment; after that only its pidfd has the
        // status.
        let unreaped = os::is_root().then(|| identity::unreaped_status(pid, start_time)).flatten();
        let status = unreaped.or_else(|| syscalls::wait_status(self.process.get_ref().as_fd()));
        status.map(identity::exit_status)
    }
}
