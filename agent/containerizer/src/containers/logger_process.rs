//! The agent's side of a container's logger: see [`launch::logger`](crate::launch::logger::process).

use std::io;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol::output::{ATTACHED, MODE_VARIABLE};
use protocol::{ContainerId, Reason};
use serde::Serialize;

use super::error::StartError;
use super::process_handle::{ProcessHandle, ProcessId};
use super::shared::{ContainerParts, run_blocking};
use crate::host::os;
use crate::host::process_tree::{frozen, identity, session};
use crate::launch::logger::kill_notice::KillCause;
use crate::launch::logger::process::{FINISH_SIGNAL, LoggerSpec};
use crate::launch::output::PipeEnds;
use crate::launch::server::ProcessKind;
use crate::plan::{ContainerSpec, LaunchSpec, Limitation};

/// Time for a logger to store the last output of its container, within the limits of that container. Not in Mesos.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// A logger that waits for its specification.
pub(super) struct ForkedLogger {
    pub(super) id: ProcessId,
    pub(super) socket: UnixStream,
    /// Encoded [`LoggerSpec`], with its length first.
    pub(super) spec: Vec<u8>,
}

/// Forks the logger of a container, which reads from these pipes. May block.
pub(super) fn fork(
    parts: &ContainerParts,
    spec: &ContainerSpec,
    launch: &LaunchSpec,
    pipes: PipeEnds,
    cgroup: Option<&Path>,
) -> Result<ForkedLogger, StartError> {
    let variables = &spec.executor.command.environment.0;
    let mode = variables.iter().rfind(|(name, _)| name == MODE_VARIABLE);
    let is_attached = mode.is_some_and(|(_, value)| value == ATTACHED);
    let whole_bytes = spec.needs.kept_output.map(|kept| kept.max_bytes);
    let logger_spec = encode(&LoggerSpec::new(launch, parts.config.logger, is_attached, whole_bytes))?;
    let (socket, remote) = UnixStream::pair().map_err(StartError::Socket)?;
    socket.set_nonblocking(true).map_err(StartError::Socket)?;
    pipes.send(&socket).map_err(StartError::Socket)?;
    let pid = parts.zygote.fork(&launch.plan, ProcessKind::Logger, cgroup, &remote)?;
    // The process exists even if it has exited: it is a child that has not been reaped.
    let id = ProcessId { pid, start_time: identity::start_time(pid).unwrap_or_default() };
    Ok(ForkedLogger { id, socket, spec: logger_spec })
}

/// Kills and reaps a logger whose container could not be started. May block.
pub(super) fn discard(logger: Option<ForkedLogger>) {
    let Some(ForkedLogger { id, .. }) = logger else { return };
    os::kill(id.pid);
    os::reap_exiting(id.pid);
    session::remove_awaited(id.pid);
}

/// The logger of a container. Empty once it has exited, and for containers without one.
#[derive(Debug, Default)]
pub(super) struct LoggerProcess(Option<ProcessHandle>);

impl LoggerProcess {
    /// Opens a logger, unless it no longer exists. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// The process exists, but cannot be monitored.
    pub(super) fn open(id: Option<ProcessId>) -> io::Result<Self> {
        let Some(id) = id else { return Ok(Self(None)) };
        let opened = ProcessHandle::open(id);
        // Checked afterwards, because a logger of a previous agent process may exit at any time, and its ID may be reused.
        if identity::start_time(id.pid) != Some(id.start_time) {
            return Ok(Self(None));
        }
        let process = opened?;
        session::add_awaited(id.pid);
        Ok(Self(Some(process)))
    }

    /// Waits until the logger has exited with an error, or was killed. Returns its exit status. Cancel safe.
    pub(super) async fn failed(&mut self) -> i32 {
        match self.wait().await {
            Some(status @ 1..) => status,
            _ => std::future::pending().await,
        }
    }

    /// Reports why the container is killed. The logger adds that to the job's output file when it finishes.
    pub(super) fn report_kill(&self, reason: Reason) {
        if let Some(process) = &self.0 {
            process.signal(KillCause::of(reason).signal());
        }
    }

    /// Kills the other processes in the container's cgroup, lets the logger store their last output, and waits for its exit.
    /// Killing the cgroup as a whole would lose what the pipes contain.
    pub(super) async fn finish(&mut self, parts: &Arc<ContainerParts>, container_id: &ContainerId) {
        let Some(process) = &self.0 else { return };
        for pid in parts.tree.processes_in_cgroup(container_id) {
            if pid != process.id.pid {
                os::kill(pid);
            }
        }
        if let Some(limitation) = exceeded_limit(parts.clone(), container_id.clone()).await {
            self.report_kill(limitation.reason);
        }
        process.signal(FINISH_SIGNAL);
        // The task may have stopped it.
        process.signal(Signal::SIGCONT);
        if tokio::time::timeout(FINISH_TIMEOUT, self.wait()).await.is_ok() {
            return;
        }
        tracing::warn!(%container_id, "the logger of a container does not finish; its last output may be lost");
        if let Some(process) = &self.0 {
            process.signal(Signal::SIGKILL);
            frozen::thaw(process.id.pid);
        }
        self.wait().await;
    }

    /// Waits until the logger exits, and reaps it. Returns its exit status, if that is known. Cancel safe.
    async fn wait(&mut self) -> Option<i32> {
        let process = self.0.as_mut()?;
        let status = process.wait().await;
        session::remove_awaited(process.id.pid);
        self.0 = None;
        status.inspect_err(|error| tracing::error!(%error, "cannot read the exit status of a logger")).ok()?
    }
}

/// Returns the limit for which the kernel has killed a container or its pod, even if no isolator has reported that yet.
async fn exceeded_limit(parts: Arc<ContainerParts>, id: ContainerId) -> Option<Limitation> {
    run_blocking(move || {
        parts.isolators.limitation(&id).or_else(|| parts.isolators.limitation(&id.parent()?))
    })
    .await
}

/// Encodes the specification as the launcher expects it: a length of four bytes, then JSON.
pub(super) fn encode(spec: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    let mut bytes = vec![0; 4];
    serde_json::to_writer(&mut bytes, spec)?;
    let length = (bytes.len() - 4) as u32;
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    Ok(bytes)
}
