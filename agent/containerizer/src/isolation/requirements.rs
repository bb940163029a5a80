//! Rejects containers that request a feature which no enabled isolator provides. They would otherwise run
//! without something that they rely on.

use protocol::wire::v1::linux_info::IpcMode;

use super::error::IsolationError;
use super::isolator::NewContainer;
use super::isolators::Isolators;

/// Checks that the enabled isolators provide everything that a container requests.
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
    let requirements = [
        (container.spec.limits.cpus.is_some(), "a limit of CPUs", "cgroups/cpu"),
        (container.spec.limits.mem.is_some(), "a limit of memory", "cgroups/mem"),
        (!info.volumes.iter().all(is_link), "volumes", "filesystem/linux"),
        (needs_persistent_volumes, "persistent volumes", "filesystem/linux"),
        (info.rlimit_info.is_some_and(|limits| !limits.rlimits.is_empty()), "rlimits", "posix/rlimits"),
        (capabilities, "capabilities", "linux/capabilities"),
        (
            linux.share_pid_namespace == Some(false) && !container.has_image(),
            "its own PID namespace",
            "namespaces/pid",
        ),
        (
            linux.ipc_mode() == IpcMode::Private || linux.shm_size.is_some(),
            "its own IPC namespace",
            "namespaces/ipc",
        ),
    ];
    match requirements.iter().find(|(requested, _, isolator)| *requested && !enabled.contains(isolator)) {
        Some((_, feature, isolator)) => {
            let disabled = isolators.disabled().iter().find(|(name, _)| name == isolator);
            let reason =
                disabled.map(|(_, reason)| format!(", but this host does not support that: {reason}"));
            Err(IsolationError(format!(
                "the container requests {feature}, which needs '{isolator}' in the agent's --isolation{}",
                reason.unwrap_or_default()
            )))
        }
        None => Ok(()),
    }
}
