//! Actions that a task requests by its description: a user, capabilities, paths of the host, and sharing the host's namespaces.

use super::{Acls, Action, ActionKind, Level, Subject, decide};
use protocol::user::AGENT_USER;
pub use protocol::user::user_of;
use protocol::validate::Invalid;
use protocol::wire::v1::{ContainerInfo, LinuxInfo, Volume, capability_info, linux_info};
use protocol::{ExecutorInfo, FrameworkInfo, TaskInfo};

/// Checks that a subject may launch a task as it is described. `executor` is that of a task group.
///
/// # Errors
/// The reason for the framework. Source of the sentence about users: Mesos.
pub fn authorize_task(
    acls: &Acls,
    subject: &Subject,
    framework: &FrameworkInfo,
    executor: Option<&ExecutorInfo>,
    task: &TaskInfo,
) -> Result<(), Invalid> {
    // Most masters have no ACLs, and launch many tasks.
    if subject.level == Some(Level::Admin) || acls.is_open() {
        return Ok(());
    }
    let executor = executor.or(task.executor.as_ref());
    let executor_user = executor.map(|executor| user_of(executor.command.user.as_deref(), &framework.user));
    let own_user = task.command.as_ref().map(|command| user_of(command.user.as_deref(), &framework.user));
    for user in [executor_user, own_user].into_iter().flatten() {
        if !decide(acls, subject, &Action::on(ActionKind::RunTask, user)).allowed {
            return Err(Invalid(format!("Not authorized to launch as user '{user}'")));
        }
    }
    let kinds = [ActionKind::RequestCapability, ActionKind::MountHostPath, ActionKind::RunPrivileged];
    if !kinds.into_iter().any(|kind| acls.restrict(kind)) {
        return Ok(());
    }
    let of_task = task.details.as_ref().and_then(|details| details.read().container);
    let of_executor = executor.and_then(|executor| executor.details.as_ref()?.read().container);
    let user = own_user.or(executor_user).unwrap_or(AGENT_USER);
    [of_task, of_executor]
        .iter()
        .flatten()
        .try_for_each(|container| authorize_container(acls, subject, user, container))
}

/// Whether a container requests anything that needs a permission of its own.
pub fn requests_privileges(container: &ContainerInfo) -> bool {
    is_privileged(container)
        || capabilities(container.linux_info.as_ref()).next().is_some()
        || container.volumes.iter().any(|volume| host_path(volume).is_some())
}

/// Checks that a subject may launch a container as it is described, for this user.
///
/// # Errors
/// The reason for the client.
pub fn authorize_container(
    acls: &Acls,
    subject: &Subject,
    user: &str,
    container: &ContainerInfo,
) -> Result<(), Invalid> {
    let allows = |kind, object| decide(acls, subject, &Action::on(kind, object)).allowed;
    let linux = container.linux_info.as_ref();
    if let Some(name) = capabilities(linux).find(|name| !allows(ActionKind::RequestCapability, name)) {
        return Err(Invalid(format!("Not authorized to request the capability '{name}'")));
    }
    if let Some(path) =
        container.volumes.iter().filter_map(host_path).find(|path| !allows(ActionKind::MountHostPath, path))
    {
        return Err(Invalid(format!("Not authorized to mount the path '{path}' of the host")));
    }
    if is_privileged(container) && !allows(ActionKind::RunPrivileged, user) {
        return Err(
            Invalid("Not authorized to run a privileged container, one that shares the namespaces of the host, or one with a volume of a plugin"
                .to_owned()),
        );
    }
    Ok(())
}

/// Returns the names of all requested capabilities, such as `NET_ADMIN`.
fn capabilities(linux: Option<&LinuxInfo>) -> impl Iterator<Item = &'static str> {
    let sets = linux.into_iter().flat_map(|linux| {
        [&linux.capability_info, &linux.bounding_capabilities, &linux.effective_capabilities]
    });
    sets.flatten()
        .flat_map(|set| set.capabilities())
        .map(|capability: capability_info::Capability| capability.as_str_name())
}

/// Returns the absolute path of the host that a volume mounts. Relative ones are in the sandbox.
fn host_path(volume: &Volume) -> Option<&str> {
    let source =
        volume.source.as_ref().and_then(|source| source.host_path.as_ref()).map(|path| path.path.as_str());
    source.or(volume.host_path.as_deref()).filter(|path| path.starts_with('/'))
}

fn is_privileged(container: &ContainerInfo) -> bool {
    let shares = |linux: &LinuxInfo| {
        linux.share_pid_namespace()
            || linux.ipc_mode() == linux_info::IpcMode::ShareParent
            || linux.seccomp.as_ref().is_some_and(|seccomp| seccomp.unconfined())
    };
    let mut parameters = container.docker.iter().flat_map(|docker| &docker.parameters);
    // Volumes of plugins belong to no framework, and options of Docker's driver `local` mount any path of the host.
    let mut sources = container.volumes.iter().filter_map(|volume| volume.source.as_ref());
    container.docker.as_ref().is_some_and(|docker| docker.privileged())
        || parameters.any(|parameter| protocol::container::is_privileged_parameter(&parameter.key))
        || sources.any(|source| source.docker_volume.is_some() || source.csi_volume.is_some())
        || container.linux_info.as_ref().is_some_and(shares)
}
