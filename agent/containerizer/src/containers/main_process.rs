//! The process that the agent has started for a running container.

use std::io;
use std::os::fd::AsFd;

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::idle::ReusableSupervisor;
use super::process_handle::{ProcessHandle, ProcessId};
use super::records::ContainerRecord;
use crate::launch::reuse::VACANT;

/// The main process of a container, which is its supervisor.
#[derive(Debug)]
pub(super) struct MainProcess {
    pub(super) record: ContainerRecord,
    pub(super) process: ProcessHandle,
    /// Present if the process may run a further task.
    pub(super) reusable: Option<ReusableSupervisor>,
}

impl MainProcess {
    /// Opens the process that a record describes. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// The process no longer exists.
    pub(super) fn open(record: ContainerRecord) -> io::Result<Self> {
        let process = ProcessHandle::open(ProcessId { pid: record.pid, start_time: record.start_time })?;
        Ok(Self { record, process, reusable: None })
    }
}

/// Waits until a supervisor reports that its task has left the container clean, which may never happen. Cancel safe.
pub(super) async fn vacancy(reusable: &mut Option<ReusableSupervisor>) {
    if let Some(supervisor) = reusable {
        if read_report(supervisor).await.is_ok_and(|report| report == VACANT) {
            return;
        }
        // Without its socket, the supervisor exits after this task.
        *reusable = None;
    }
    std::future::pending().await
}

async fn read_report(supervisor: &ReusableSupervisor) -> io::Result<u8> {
    #[allow(
        deprecated,
        reason = "its successor is unsafe because of types that return a different descriptor each time"
    )]
    let socket = AsyncFd::with_interest(supervisor.orders.as_fd(), Interest::READABLE)?;
    let mut report = [0];
    socket
        .async_io(Interest::READABLE, |_| io::Read::read_exact(&mut &supervisor.orders, &mut report))
        .await?;
    Ok(report[0])
}
