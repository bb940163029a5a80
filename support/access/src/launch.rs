//! Actions that a task requests by its description: a user, capabilities, paths of the host, and sharing the host's namespaces.

use super::{AccessPolicy, Action, ActionKind, Level, Subject, decide};
use protocol::user::AGENT_USER;
pub use protocol::user::user_of;
use protocol::validate::Invalid;
use protocol::wire::v1::{ContainerInfo, LinuxInfo, Volume, capability_info, linux_info};
use protocol::{ExecutorInfo, FrameworkInfo, Owner, TaskInfo, TeamName};

/// Checks that a subject may launch a task for the owner that the task names, and that this owner may run the task
/// as it is described. `executor` is that of a task group.
///
/// # Errors
/// The reason for the framework. Source of the sentence about users: Mesos.
pub fn authorize_task(
    policy: &AccessPolicy,
    subject: &Subject,
    framework: &FrameworkInfo,
    executor: Option<&ExecutorInfo>,
    task: &TaskInfo,
) -> Result<(), Invalid> {
    let executor = executor.or(task.executor.as_ref());
    Owner::validate_labels(&task.labels)?;
    let owner = Owner::of(&task.labels, framework);
    if let Some(executor) = executor {
        Owner::validate_labels(&executor.labels)?;
        if Owner::of(&executor.labels, framework) != owner {
            return Err(Invalid(
                "The labels of a task and of its executor must name the same owner".to_owned(),
            ));
        }
    }
    let subject = &acting_subject(policy, subject, framework, &owner)?;
    let executor_user = executor.map(|executor| user_of(executor.command.user.as_deref(), &framework.user));
    let own_user = task.command.as_ref().map(|command| user_of(command.user.as_deref(), &framework.user));
    for user in [executor_user, own_user].into_iter().flatten() {
        let decision = decide(policy, subject, &Action::on(ActionKind::RunTask, user).in_team(&owner.team));
        if !decision.allowed {
            return Err(Invalid(decision.explained(format!("Not authorized to launch as user '{user}'"))));
        }
    }
    if subject.is_admin() {
        return Ok(());
    }
    let of_task = task.details.as_ref().and_then(|details| details.read().container);
    let of_executor = executor.and_then(|executor| executor.details.as_ref()?.read().container);
    let user = own_user.or(executor_user).unwrap_or(AGENT_USER);
    [of_task, of_executor]
        .iter()
        .flatten()
        .try_for_each(|container| authorize_container(policy, subject, &owner.team, user, container))
}

/// Returns the subject whose rights apply to a task: the scheduler, or the submitter for whom it acts.
///
/// # Errors
/// The scheduler may not launch tasks for this owner.
pub fn acting_subject(
    policy: &AccessPolicy,
    scheduler: &Subject,
    framework: &FrameworkInfo,
    owner: &Owner,
) -> Result<Subject, Invalid> {
    let own = Owner::of_framework(framework);
    // Without teams, nothing checks the label, so it must not reach the secrets that a team has from earlier times.
    let personal = framework.principal.as_deref().map(TeamName::personal).unwrap_or_default();
    let is_checked = policy.separates_teams() || own.team == personal;
    let kind = if *owner == own && is_checked { ActionKind::Deploy } else { ActionKind::ActForOthers };
    let decision = decide(policy, scheduler, &Action::all(kind).in_team(&own.team));
    if !decision.allowed {
        let sentence = format!("Not authorized to launch tasks for this owner in the team '{}'", owner.team);
        return Err(Invalid(decision.explained(sentence)));
    }
    if owner.submitter == own.submitter {
        return Ok(scheduler.clone());
    }
    Ok(Subject { level: Some(Level::Framework), principal: owner.submitter.clone() })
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
    policy: &AccessPolicy,
    subject: &Subject,
    team: &TeamName,
    user: &str,
    container: &ContainerInfo,
) -> Result<(), Invalid> {
    let allows = |kind, object| decide(policy, subject, &Action::on(kind, object).in_team(team)).allowed;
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
