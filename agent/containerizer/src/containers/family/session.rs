//! The user, privileges and variables of a session, which are those of its parent.

use std::ffi::OsStr;
use std::fs;
use std::path::Path;

use linux::procfs::{Environment, Stat};
use protocol::interactive::SessionTool;
use protocol::job_access::{PROGRAM_VARIABLE, path_with_program};

use super::error::InheritError;
use super::heritage::{Heritage, PRIVATE_VARIABLES, RootKind};
use crate::host::account::Account;
use crate::host::context::During;
use crate::host::rootless;
use crate::launch::oci;
use crate::plan::{Capabilities, ContainerSpec, LaunchSpec, SeccompProfile, UserIds, UserNamespace};
use crate::provisioner::image::users;

/// Number of `CAP_MKNOD` in `linux/capability.h`.
const MKNOD: u8 = 27;

/// Completes the launch of a session in a parent, which has this process. Returns the root of the session.
pub(super) fn plan(
    parent: &Heritage,
    pid: i32,
    spec: &ContainerSpec,
    launch: &mut LaunchSpec,
) -> Result<RootKind, InheritError> {
    launch.plan = parent.plan.clone();
    launch.session_start = parent.session_start.clone();
    if parent.plan.runtime.is_some() && SessionTool::of(&spec.executor.command.command).is_some() {
        return Err(InheritError::ToolInRuntime);
    }
    let mut names = parent.secrets.clone();
    // The executor may have chosen another home directory for such a task.
    if parent.session_start.directory.is_some() {
        names.push("HOME".to_owned());
    }
    launch.environment = [parent.environment.clone(), secret_values(pid, &names)].concat();
    let root = match &parent.root {
        RootKind::Docker => imitate(pid, launch).ok_or(InheritError::DockerEnded)?,
        other => other.clone(),
    };
    launch.environment.extend(spec.environment.iter().cloned());
    add_program_to_path(&mut launch.environment);
    let RootKind::Image { working_dir, first_id } = &root else {
        if let Some(user) = spec.user.as_deref().filter(|_| parent.is_default_executor) {
            // The executor may have an account that only stands in for the user of an image.
            Account::find(user).map_err(InheritError::PodUser)?;
        }
        launch.session_directory = Some(launch.sandbox.clone());
        return Ok(root);
    };
    launch.session_directory = Some(working_dir.clone());
    launch.user = None;
    let confinement = &mut launch.plan.confinement;
    confinement.user_namespace =
        (*first_id != 0).then(|| UserNamespace::Existing(format!("/proc/{pid}/ns/user").into()));
    let is_confined_by_user = *first_id == 0
        && !rootless::is_active()
        && parent.origin.user.as_ref().is_some_and(|user| user != "root");
    match &spec.executor.command.user {
        None => {}
        // The image must not choose who it is on the host.
        Some(_) if is_confined_by_user && spec.user == parent.origin.user => {}
        Some(name) if is_confined_by_user && name != "root" => {
            return Err(InheritError::SessionUser);
        }
        Some(name) => confinement.user = Some(find_user(parent, pid, name)?),
    }
    Ok(root)
}

/// Gives a session the same commands as its task, if the container has Meseta's program.
fn add_program_to_path(environment: &mut Vec<(String, String)>) {
    let value = |wanted: &str| {
        environment.iter().rfind(|(name, _)| name == wanted).map(|(_, value)| OsStr::new(value))
    };
    let Some(program) = value(PROGRAM_VARIABLE) else { return };
    let path = path_with_program(program, value("PATH"));
    environment.push(("PATH".to_owned(), path.to_string_lossy().into_owned()));
}

fn find_user(parent: &Heritage, pid: i32, name: &str) -> Result<UserIds, InheritError> {
    let image = if parent.plan.runtime.is_some() { oci::ROOT } else { "" };
    let root = format!("/proc/{pid}/root{image}");
    let read = |path| {
        users::read_file(Path::new(&root), &[String::new()], path)
            .during("cannot read the users of the image")
    };
    let found = users::find(name, &read("etc/passwd")?, &read("etc/group")?);
    let (user, _) = users::within_range(name, found)?;
    Ok(user)
}

/// Reads secret variables from a command, or from the task of an executor, because the agent stores no secrets. The
/// built-in executor also holds them, for a task that runs elsewhere or has overwritten its environment.
fn secret_values(pid: i32, names: &[String]) -> Vec<(String, String)> {
    if names.is_empty() {
        return Vec::new();
    }
    let processes = [pid].into_iter().chain(linux::procfs::children(pid).first().copied());
    let held = processes.clone().find_map(linux::held_variables::read).unwrap_or_default();
    let environments: Vec<_> =
        processes.filter_map(Stat::read).map(|stat| Environment::read(&stat)).collect();
    let read = |name: &String| {
        let inherited = || environments.iter().find_map(|environment| environment.value(name));
        let value = held.get(name).map(String::as_bytes).or_else(inherited)?;
        Some((name.clone(), String::from_utf8_lossy(value).into_owned()))
    };
    names.iter().filter_map(read).collect()
}

/// Gives a session at most the privileges of the first process of a Docker container. It stays in the executor's cgroups,
/// which may not restrict devices, so it cannot create any.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn imitate(pid: i32, launch: &mut LaunchSpec) -> Option<RootKind> {
    let path = |name| format!("/proc/{pid}/{name}");
    if fs::read_link(path("ns/user")).ok() != fs::read_link("/proc/self/ns/user").ok() {
        return None;
    }
    let read = |name| fs::read(path(name)).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let status = read("status")?;
    let variables = read("environ")?;
    let field = |name| status.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    let numbers =
        |name| field(name).unwrap_or_default().split_whitespace().filter_map(|word| word.parse().ok());
    let mask = u64::from_str_radix(field("CapBnd:")?, 16).ok()?;
    let bounding = (0..64).filter(|number| mask >> number & 1 == 1 && *number != MKNOD).collect();
    let plan = &mut launch.plan;
    plan.capabilities = Some(Capabilities { effective: None, bounding });
    plan.no_new_privileges = true;
    plan.confinement.seccomp = Some(SeccompProfile::Default);
    plan.confinement.user = Some(UserIds {
        uid: numbers("Uid:").next()?,
        gid: numbers("Gid:").next()?,
        groups: numbers("Groups:").collect(),
    });
    let variables = variables.split('\0').filter_map(|entry| entry.split_once('='));
    let public = variables.filter(|(name, _)| !PRIVATE_VARIABLES.contains(name));
    launch.environment.extend(public.map(|(name, value)| (name.to_owned(), value.to_owned())));
    Some(RootKind::Image { working_dir: fs::read_link(path("cwd")).ok()?, first_id: 0 })
}
