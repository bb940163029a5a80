//! Provides the main process of a container: a new one from the launcher, or the supervisor of an idle container.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::Path;

use super::error::StartError;
use super::idle::{IdleContainer, ReusableSupervisor};
use super::process_handle::ProcessId;
use super::reuse_terms::{ContainerShape, ReuseKey};
use super::shared::ContainerParts;
use crate::host::account::Account;
use crate::host::process_tree::identity;
use crate::launch::reuse::TaskSockets;
use crate::launch::zygote::SupervisorKind;
use crate::plan::LaunchSpec;

/// A main process that waits for its launch specification.
pub(super) struct WaitingProcess {
    pub(super) id: ProcessId,
    pub(super) stream: UnixStream,
    /// Present if the process may run further tasks.
    pub(super) reusable: Option<ReusableSupervisor>,
}

/// Returns the supervisor of an idle container if it suits the task. Otherwise it is killed, and a new one can have its
/// cgroups. May block.
pub(super) fn reuse(
    idle: Option<IdleContainer>,
    terms: Option<&(ReuseKey, ContainerShape)>,
    launch: &LaunchSpec,
    user: Option<&Account>,
) -> Result<Option<WaitingProcess>, StartError> {
    let Some(idle) = idle.filter(|idle| terms.is_some_and(|(_, shape)| idle.has_shape(shape))) else {
        return Ok(None);
    };
    let (stream, remote) = socket_pair().map_err(StartError::Socket)?;
    match idle.hand_over(launch, user, remote) {
        Ok((id, supervisor)) => Ok(Some(WaitingProcess { id, stream, reusable: Some(supervisor) })),
        Err(error) => {
            tracing::debug!(%error, "cannot reuse an idle container");
            Ok(None)
        }
    }
}

/// Forks a main process, which may run further tasks if there are `terms` for that. May block.
pub(super) fn fork_process(
    parts: &ContainerParts,
    launch: &LaunchSpec,
    mut kind: SupervisorKind,
    terms: Option<(ReuseKey, ContainerShape)>,
    cgroup: Option<&Path>,
) -> Result<WaitingProcess, StartError> {
    let (stream, mut remote) = socket_pair().map_err(StartError::Socket)?;
    let mut reusable = None;
    if let Some((key, shape)) = terms.filter(|_| matches!(kind, SupervisorKind::Plain)) {
        let (orders, of_supervisor) = socket_pair().map_err(StartError::Socket)?;
        let first = TaskSockets { stream: std::mem::replace(&mut remote, of_supervisor), listener: None };
        first.send(&orders).map_err(StartError::Socket)?;
        kind = SupervisorKind::Reusable;
        reusable = Some(ReusableSupervisor { key, shape, orders });
    }
    let pid = parts.zygote.fork(&launch.plan, kind, cgroup, &remote)?;
    // The process exists even if it has exited: it is a child that has not been reaped.
    let id = ProcessId { pid, start_time: identity::start_time(pid).unwrap_or_default() };
    Ok(WaitingProcess { id, stream, reusable })
}

/// Returns the agent's end, which does not block, and the other one.
fn socket_pair() -> io::Result<(UnixStream, UnixStream)> {
    let (local, remote) = UnixStream::pair()?;
    local.set_nonblocking(true)?;
    Ok((local, remote))
}
