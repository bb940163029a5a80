//! Rejects containers that request a feature which no enabled isolator provides. They would otherwise run
//! without something that they rely on.

use protocol::Limit;
use protocol::wire::v1::linux_info::IpcMode;

use super::error::IsolationError;
use super::isolator::NewContainer;
use super::isolators::Isolators;

/// Checks that the enabled isolators provide everything that a container requests, apart from its limits.
///
/// # Errors
/// A feature is missing. The message names the isolator that provides it.
pub(crate) fn check(container: &NewContainer<'_>, isolators: &Isolators) -> Result<(), IsolationError> {
    let enabled = isolators.names();
    let info = container.info();
    let linux = info.linux_info.clone().unwrap_or_default();
    let capabilities = linux.capability_info.is_some()
        || linux.effective_capabilities.is_some()
        || linux.bounding_capabilities.is_some();
    // In an image, links would lead nowhere.
    let can_link = enabled.contains(&"filesystem/posix") && !container.has_image();
    let needs_persistent_volumes =
        !can_link && container.spec.resources.iter().any(|one| one.volume().is_some());
    let is_link = |volume| can_link && crate::isolation::parent_paths::can_link(volume);
    if !info.volumes.iter().all(is_link) {
        require("volumes", "filesystem/linux", isolators)?;
    }
    if needs_persistent_volumes {
        require("persistent volumes", "filesystem/linux", isolators)?;
    }
    if info.rlimit_info.is_some_and(|limits| !limits.rlimits.is_empty()) {
        require("rlimits", "posix/rlimits", isolators)?;
    }
    if capabilities {
        require("capabilities", "linux/capabilities", isolators)?;
    }
    if linux.share_pid_namespace == Some(false) && !container.has_image() {
        require("its own PID namespace", "namespaces/pid", isolators)?;
    }
    if linux.ipc_mode() == IpcMode::Private || linux.shm_size.is_some() {
        require("its own IPC namespace", "namespaces/ipc", isolators)?;
    }
    Ok(())
}

/// Checks that the enabled isolators enforce a container's limits of CPUs and memory.
///
/// # Errors
/// An isolator is missing. The message names it.
pub(crate) fn check_limits(
    container: &NewContainer<'_>,
    isolators: &Isolators,
) -> Result<(), IsolationError> {
    if matches!(container.spec.limits.cpus, Some(Limit::Amount(_))) {
        require("a limit of CPUs", "cgroups/cpu", isolators)?;
    }
    if container.spec.options().pids_limit.is_some() {
        require("a limit of processes", "cgroups/pids", isolators)?;
    }
    if matches!(container.spec.limits.mem, Some(Limit::Amount(_))) {
        require("a limit of memory", "cgroups/mem", isolators)?;
    }
    Ok(())
}

fn require(feature: &str, isolator: &str, isolators: &Isolators) -> Result<(), IsolationError> {
    if isolators.names().contains(&isolator) {
        return Ok(());
    }
    let disabled = isolators.disabled().iter().find(|(name, _)| *name == isolator);
    let reason = disabled.map(|(_, reason)| format!(", but this host does not support that: {reason}"));
    Err(IsolationError(format!(
        "the container requests {feature}, which needs '{isolator}' in the agent's --isolation{}",
        reason.unwrap_or_default()
    )))
}
