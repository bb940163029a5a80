//! Passes the properties of a container on to the containers in it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use linux::procfs::Stat;
use protocol::container::image_name;
use protocol::container_options::{ContainerOptions, is_network_sysctl};
use protocol::gpus;
use protocol::setup::PRIVATE_TMP_DIRECTORY;
use protocol::wire::v1::ContainerInfo;
use protocol::wire::v1::linux_info::IpcMode;

use super::error::InheritError;
use super::heritage::{Heritage, PRIVATE_VARIABLES, RootKind, SharedMount};
use super::session;
use crate::containers::records::ContainerRecord;
use crate::containers::shared::ContainerParts;
use crate::host::context::During;
use crate::host::volumes::volume_paths;
use crate::interface::ContainerCallError::{self, Conflict, NotFound};
use crate::interface::{ContainerKind, ContainerRequest};
use crate::isolation::filesystem::SHARED_DIRECTORIES;
use crate::isolation::links;
use crate::launch::init::command_of;
use crate::launch::spawner::inner_init;
use crate::plan::layout::NAME_FILES;
use crate::plan::{Confinement, ContainerSpec, LaunchPlan, LaunchSpec, Mount};
use crate::provisioner::options::capability_number;

const SHARED_MEMORY: &str = "/dev/shm";

/// Returns the process that runs the command or the executor of a container.
pub(crate) fn command_process(record: &ContainerRecord) -> Option<i32> {
    let supervisor = record.heritage.first_process.unwrap_or(record.pid);
    // The ID of a child that has been reaped may be in use again.
    if supervisor != record.pid && Stat::read(supervisor)?.parent != record.pid {
        return None;
    }
    command_of(supervisor, record.heritage.has_init)
}

/// Returns the process group of a container's command. In a pod, that is the first child of a supervisor.
pub(super) fn command_group(record: &ContainerRecord) -> Option<i32> {
    let process = command_process(record)?;
    if record.heritage.is_pod_member {
        inner_init(process).or_else(|| command_of(process, true))
    } else {
        Some(process)
    }
}

/// Returns the process whose namespaces the children of a container join. The command may have moved into namespaces of its
/// own, but the first process of a PID namespace is Meseta's, and stays in those that the agent has created. If the
/// command is process 1, only it has the right `/proc`, and the launcher's check of the mounts' owner is the protection.
pub(super) fn namespace_process(parts: &ContainerParts, record: &ContainerRecord) -> Option<i32> {
    let entry = entry_process(parts, record)?;
    if record.heritage.plan.tuning.command_is_init
        && let Some(command) = inner_init(entry)
    {
        return Some(command);
    }
    let supervisor = record.heritage.first_process.unwrap_or(record.pid);
    Some(if record.heritage.has_pid_namespace { supervisor } else { entry })
}

/// Returns the process whose user and variables the sessions of a container get.
fn entry_process(parts: &ContainerParts, record: &ContainerRecord) -> Option<i32> {
    match record.heritage.root {
        RootKind::Docker => parts.provisioner.docker_pid(&record.container_id),
        RootKind::Host | RootKind::Image { .. } => command_process(record),
    }
}

pub(super) fn shares_ipc(info: &ContainerInfo) -> bool {
    info.linux_info
        .as_ref()
        .is_none_or(|linux| linux.ipc_mode() != IpcMode::Private && linux.shm_size.is_none())
}

/// Checks that a container can be the parent of a new one. Returns one of its processes.
pub(super) fn check_parent(
    parts: &ContainerParts,
    parent: &ContainerRecord,
    request: &ContainerRequest,
) -> Result<i32, ContainerCallError> {
    let heritage = &parent.heritage;
    match request.kind {
        ContainerKind::Session => {}
        // Other containers would lead from the image to the host.
        _ if heritage.root != RootKind::Host => {
            return Err(Conflict("A container with an image can only contain sessions"));
        }
        _ if heritage.origin.kind == ContainerKind::Session => {
            return Err(Conflict("A session can only contain further sessions"));
        }
        ContainerKind::Limited if heritage.origin.kind.shares_cgroups() || heritage.has_limits => {
            return Err(Conflict("The parent shares its cgroups or has 'limits': leave 'share_cgroups' out"));
        }
        _ => {}
    }
    namespace_process(parts, parent).ok_or_else(|| NotFound(parent.container_id.clone()))
}

/// Plans that a container joins the cgroups of its parent, if it shares them.
pub(crate) fn share_cgroups(parts: &ContainerParts, spec: &ContainerSpec, plan: &mut LaunchPlan) {
    let parent =
        spec.container_id.parent().filter(|_| parts.family.kind(&spec.container_id).shares_cgroups());
    let parent = parent.and_then(|parent| parts.family.find(&parent)?.record());
    if let Some(Heritage { plan: parent, .. }) = parent.as_ref().map(|parent| &parent.heritage) {
        plan.cgroups = parent.cgroups.clone();
        plan.shared_cgroup = parts.tree.limiting_cgroup(&spec.container_id);
        plan.oom_score_adjustment = parent.oom_score_adjustment;
        plan.memory_kills = parent.memory_kills.clone();
    }
}

/// Adds what a container inherits to its launch. Returns what it passes on itself. May block.
pub(crate) fn inherit(
    parts: &ContainerParts,
    spec: &ContainerSpec,
    launch: &mut LaunchSpec,
) -> Result<Heritage, InheritError> {
    let origin = parts.family.find(&spec.container_id).ok_or(InheritError::Ended)?.origin.clone();
    let command = &spec.executor.command;
    let info = spec.container.as_ref().map(|info| info.read()).unwrap_or_default();
    let mut secrets: Vec<String> = command.secrets.iter().map(|secret| secret.name.clone()).collect();
    let mut root = match &launch.plan.root {
        Some(root) => {
            RootKind::Image { working_dir: root.working_dir.clone(), first_id: root.overlay.first_id }
        }
        None if image_name(&info).is_some() => RootKind::Docker,
        None => RootKind::Host,
    };
    let inside = match root {
        RootKind::Host => launch.sandbox.clone(),
        _ => parts.config.provisioner.sandbox_directory.clone(),
    };
    if let Some(parent) = spec.container_id.parent() {
        let parent =
            parts.family.find(&parent).and_then(|parent| parent.record()).ok_or(InheritError::Ended)?;
        let heritage = &parent.heritage;
        if origin.kind == ContainerKind::Session {
            root = session::plan(
                heritage,
                entry_process(parts, &parent).ok_or(InheritError::Ended)?,
                spec,
                launch,
            )?;
            secrets.extend(heritage.secrets.iter().cloned());
        } else {
            restrict(&mut launch.plan, &heritage.plan, &spec.options());
            if origin.kind.shares_cgroups() {
                share_gpus(heritage, launch);
            }
            inherit_volumes(&parent, heritage, launch, &inside, &info)?;
        }
    }
    launch.plan.resolve_sandbox_sources(&launch.sandbox, &inside)?;
    if let RootKind::Image { first_id, .. } = root {
        launch.first_id = first_id;
    }
    // The supervisor of a session has forked before the launch.
    let is_session = origin.kind == ContainerKind::Session;
    launch.adopts_orphans &= !is_session;

    // A command executor has the ID of its task.
    let task_id = ("MESOS_TASK_ID".to_owned(), spec.executor.executor_id.to_string());
    let of_task = [&task_id].into_iter().chain(&command.environment.0).filter(|_| spec.command_executor);
    let has_driver = launch.environment.iter().any(|(name, _)| name == gpus::DRIVER_VARIABLE);
    let of_task =
        of_task.filter(|(name, _)| !has_driver || !gpus::DERIVED_VARIABLES.contains(&name.as_str()));
    let private = BTreeSet::from_iter(secrets.iter().map(String::as_str).chain(PRIVATE_VARIABLES));
    let all = launch.environment.iter().chain(of_task);
    let environment = all.filter(|(name, _)| !private.contains(name.as_str())).cloned().collect();
    Ok(Heritage {
        origin,
        is_default_executor: launch.agent_directory.is_some(),
        is_pod_member: spec.pod().is_some(),
        first_process: None,
        has_init: is_session || launch.has_init(),
        has_pid_namespace: launch.plan.namespaces.pid,
        terminal: info.tty_info.map(Into::into),
        awaits_client: spec.command_executor && spec.needs.awaits_client,
        session_start: launch.session_start.clone(),
        has_limits: spec.limits != Default::default(),
        plan: of_each_process(&launch.plan),
        volumes: if root == RootKind::Host { shared_mounts(launch) } else { Vec::new() },
        task_volumes: task_volumes(spec),
        root,
        environment,
        secrets,
    })
}

/// Gives a container the groups and the variables for the GPUs of the parent whose cgroups it shares.
fn share_gpus(parent: &Heritage, launch: &mut LaunchSpec) {
    launch.plan.device_groups = parent.plan.device_groups.clone();
    // An executor that has started without GPUs may have got some since, which an empty list would hide.
    if parent.environment.iter().any(|(name, value)| name == gpus::UUIDS_VARIABLE && !value.is_empty()) {
        let variables =
            parent.environment.iter().filter(|(name, _)| gpus::VARIABLES.contains(&name.as_str()));
        launch.environment.splice(..0, variables.cloned());
    }
}

/// Adds the volumes of a parent to a nested container, which sees its sandbox at `inside`.
fn inherit_volumes(
    parent: &ContainerRecord,
    heritage: &Heritage,
    launch: &mut LaunchSpec,
    inside: &Path,
    info: &ContainerInfo,
) -> Result<(), InheritError> {
    let is_shared = |path: &Path| {
        heritage.task_volumes.iter().all(|one| parent.sandbox.join(one) != parent.sandbox.join(path))
    };
    let mut volumes = heritage.volumes.clone();
    volumes.retain(|volume| is_shared(&volume.target));
    if launch.plan.root.is_none() {
        // The parent has the paths of the pod's commands, and knows whether those need the host's /tmp.
        let private = launch.sandbox.join(PRIVATE_TMP_DIRECTORY);
        let is_private = |own: &Mount| own.source.as_ref().is_some_and(|source| source.starts_with(&private));
        launch
            .plan
            .mounts
            .retain(|own| !is_private(own) || volumes.iter().all(|volume| volume.target != own.target));
    } else {
        // An image needs a grant to see any directory of the host.
        volumes.retain(|volume| !is_retained_tmp(volume));
        // The parent's IPC namespace may be that of the host, which no sysctl of a task may change.
        let tunes_ipc = launch.plan.tuning.sysctls.keys().any(|name| !is_network_sysctl(name));
        adapt_to_image(&mut launch.plan, &mut volumes, shares_ipc(info) && !tunes_ipc);
    }
    share_volumes(&mut launch.plan, inside, &parent.sandbox, volumes);
    let linked = volume_paths(&parent.resources).filter(|path| is_shared(path));
    links::share(linked, &parent.sandbox, &launch.sandbox).during("cannot link the volumes of the parent")?;
    Ok(())
}

/// Returns the paths at which a default executor has only the persistent volumes of its tasks.
fn task_volumes(spec: &ContainerSpec) -> Vec<PathBuf> {
    let is_of_task = |path: &&Path| volume_paths(&spec.executor.resources).all(|own| own != *path);
    let all = volume_paths(&spec.resources).filter(|_| spec.executor.is_default());
    all.filter(is_of_task).map(Path::to_owned).collect()
}

fn of_each_process(plan: &LaunchPlan) -> LaunchPlan {
    let mut shared = LaunchPlan {
        cgroups: plan.cgroups.clone(),
        oom_score_adjustment: plan.oom_score_adjustment,
        memory_kills: plan.memory_kills.clone(),
        rlimits: plan.rlimits.clone(),
        runtime: plan.runtime.clone(),
        device_groups: plan.device_groups.clone(),
        primary_group: plan.primary_group,
        capabilities: plan.capabilities.clone(),
        no_new_privileges: plan.no_new_privileges,
        confinement: Confinement { user_namespace: None, ..plan.confinement.clone() },
        ..LaunchPlan::default()
    };
    shared.tuning.command_is_init =
        plan.tuning.command_is_init && plan.root.is_some() && plan.runtime.is_none();
    shared
}

/// Returns the mounts of a container that its children get too. Each has a private `/tmp` of its own.
fn shared_mounts(LaunchSpec { plan, sandbox, .. }: &LaunchSpec) -> Vec<SharedMount> {
    let is_below =
        |mount: &Mount, path: &Path| mount.source.as_ref().is_some_and(|source| source.starts_with(path));
    let shared = plan
        .mounts
        .iter()
        .filter(|mount| mount.target != *sandbox && !is_below(mount, &sandbox.join(PRIVATE_TMP_DIRECTORY)));
    let shared = shared.map(|mount| SharedMount {
        target: mount.target.clone(),
        checks_access: mount.checks_access,
        maps_owners: mount.maps_owners || is_below(mount, sandbox),
    });
    shared
        .chain(plan.namespaces.pid.then(|| SharedMount { target: "/proc".into(), ..Default::default() }))
        .collect()
}

/// Reports whether a mount is no volume, but the host's `/tmp` or a directory in it that a command needs.
fn is_retained_tmp(mount: &SharedMount) -> bool {
    let is_temporary = |path: &Path| SHARED_DIRECTORIES.iter().any(|(shared, _)| path == Path::new(shared));
    !mount.checks_access && !mount.maps_owners && mount.target.ancestors().take(2).any(is_temporary)
}

/// Removes the defaults of an image that a nested container must take from its parent: IPC, and files such as `/etc/hosts`.
fn adapt_to_image(plan: &mut LaunchPlan, volumes: &mut Vec<SharedMount>, shares_ipc: bool) {
    volumes.retain(|volume| volume.target != Path::new("/proc"));
    if plan.hostname.is_some() {
        // The container has its own copies of these files.
        volumes.retain(|volume| NAME_FILES.iter().all(|name| volume.target != Path::new("/etc").join(name)));
    }
    if shares_ipc {
        plan.namespaces.ipc = false;
        volumes.push(SharedMount { target: SHARED_MEMORY.into(), ..Default::default() });
    }
    let is_default = |own: &Mount| own.source.as_ref() == Some(&own.target) && !own.checks_access;
    plan.mounts.retain(|own| !is_default(own) || volumes.iter().all(|volume| volume.target != own.target));
}

/// Applies the restrictions of a parent, so that no process escapes from them through a nested container.
fn restrict(plan: &mut LaunchPlan, parent: &LaunchPlan, options: &ContainerOptions) {
    plan.confinement.seccomp = plan.confinement.seccomp.take().or_else(|| parent.confinement.seccomp.clone());
    let is_unset = |number: u32| plan.rlimits.iter().all(|own| own.0 != number);
    let inherited: Vec<_> = parent.rlimits.iter().filter(|limit| is_unset(limit.0)).copied().collect();
    plan.rlimits.extend(inherited);
    plan.no_new_privileges |= parent.no_new_privileges;
    // The master has authorized the capabilities that the options of a task add.
    if let Some(allowed) = &parent.capabilities
        && !options.privileged
    {
        let added: Vec<u8> = options.added_capabilities().into_iter().map(capability_number).collect();
        let own = plan.capabilities.get_or_insert_with(|| allowed.clone());
        for set in own.effective.iter_mut().chain([&mut own.bounding]) {
            set.retain(|capability| allowed.bounding.contains(capability) || added.contains(capability));
        }
    }
}

/// Mounts the volumes of a parent at the same paths, unless the container has its own there.
fn share_volumes(plan: &mut LaunchPlan, sandbox: &Path, parent_sandbox: &Path, volumes: Vec<SharedMount>) {
    for SharedMount { target: source, checks_access, maps_owners } in volumes {
        let target =
            source.strip_prefix(parent_sandbox).map_or_else(|_| source.clone(), |below| sandbox.join(below));
        if plan.mounts.iter().any(|own| own.target == target)
            || (plan.namespaces.pid && target == Path::new("/proc"))
        {
            continue;
        }
        let position =
            plan.mounts.iter().position(|own| own.target.starts_with(&target)).unwrap_or(plan.mounts.len());
        // The parent could point a link of its own at any part of the host, which an image needs a grant to see.
        let rejects_links = plan.root.is_some() && !crate::host::rootless::is_active();
        let source = Some(source);
        let parent_sandbox = Some(parent_sandbox.to_owned());
        plan.mounts.insert(
            position,
            Mount {
                source,
                target,
                parent_sandbox,
                checks_access,
                maps_owners,
                rejects_links,
                ..Mount::default()
            },
        );
    }
}
