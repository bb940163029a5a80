//! The processes that the agent has started for a running container.

use std::io;

use super::logger_process::LoggerProcess;
use super::process_handle::{ProcessHandle, ProcessId};
use super::records::ContainerRecord;

/// The main process of a container, and its logger.
#[derive(Debug)]
pub(super) struct MainProcess {
    pub(super) record: ContainerRecord,
    pub(super) process: ProcessHandle,
    pub(super) logger: LoggerProcess,
}

impl MainProcess {
    /// Opens the processes that a record describes. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// The main process no longer exists.
    pub(super) fn open(record: ContainerRecord) -> io::Result<Self> {
        let process = ProcessHandle::open(ProcessId { pid: record.pid, start_time: record.start_time })?;
        let logger = LoggerProcess::open(record.logger)?;
        Ok(Self { record, process, logger })
    }
}
