//! Mounts the file systems of a container in its own mount namespace. No mount is visible to the rest of the
//! host, except those that the task itself makes in a [shared](Mount::SHARED) volume.
//!
//! Paths in the sandbox are resolved component by component without following symbolic links: the task
//! controls what lies there, and the mounting process may be root.
//!
//! Sources are opened first, and then mounted through their descriptors (`open_tree`, `move_mount`). Read-only mounts
//! use `mount_setattr`, which is recursive. Before Linux 5.12, `detached_mount` remounts each inner mount instead.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};

use linux::procfs::{MountEntry, mountinfo};
use linux::task_dir::{Create, FileKind, TaskDir, TaskFile};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns};
use rustix::fs::{Access, AtFlags, CWD, accessat};

use super::relations::Surroundings;
use super::secret_file;
use crate::host::account::Account;
use crate::host::namespace::ID_COUNT;
use crate::host::{detached_mount, files, syscalls};
use crate::plan::{LaunchPlan, Mount};

/// Reason why a mount fails.
#[derive(Debug, thiserror::Error)]
pub(super) enum MountError {
    #[error("cannot make the container's mounts private: {0}")]
    Own(io::Error),
    #[error("cannot mount /proc for the container's PID namespace: {0}")]
    Proc(io::Error),
    #[error("cannot mount the image of a volume: {0}")]
    Image(io::Error),
    #[error("cannot open the mount source '{path}': {source}")]
    Source { path: PathBuf, source: io::Error },
    #[error("cannot create the secret file '{path}' in memory: {source}")]
    Secret { path: PathBuf, source: io::Error },
    #[error("cannot mount at '{path}': {source}")]
    Target { path: PathBuf, source: io::Error },
    #[error(
        "cannot propagate mounts to '{0}': it is not on a shared mount of the host; see 'mount --make-shared'"
    )]
    NotShared(PathBuf),
    #[error("'{0}' propagates its mounts to the host, so no other volume can be inside it")]
    InsideShared(PathBuf),
    #[error("a container in a user namespace or in gVisor cannot propagate mounts to the host")]
    SharedInUserNamespace,
}

/// Directories below which symbolic links are not followed: the sandbox and earlier mounts.
struct NoFollowBases(Vec<(PathBuf, TaskFile)>);

/// Detached mounts for the volumes that propagate to the host, by their index in the plan.
pub(super) struct SharedSources(BTreeMap<usize, OwnedFd>);

impl SharedSources {
    /// Clones the sources. Must precede [`mount_all`], after which no mount is a peer of the host's any more.
    pub(super) fn open(plan: &LaunchPlan, user: Option<&Account>) -> Result<Self, MountError> {
        let mut copies = BTreeMap::new();
        for (index, request) in plan.mounts.iter().enumerate() {
            let Some(path) = request.source.as_ref().filter(|_| request.is_shared()) else { continue };
            if plan.confinement.user_namespace.is_some() || plan.runtime.is_some() {
                return Err(MountError::SharedInUserNamespace);
            }
            // Such a volume, which may be a secret, would stay mounted on the host.
            if plan.mounts[index + 1..].iter().any(|later| later.target.starts_with(&request.target)) {
                return Err(MountError::InsideShared(path.clone()));
            }
            if let Some(copy) = clone_source(plan, request, &NoFollowBases(Vec::new()), user)? {
                copies.insert(index, copy);
            }
            if !is_on_shared_mount(path)
                .map_err(|source| MountError::Source { path: path.clone(), source })?
            {
                return Err(MountError::NotShared(path.clone()));
            }
        }
        Ok(Self(copies))
    }
}

fn is_on_shared_mount(path: &Path) -> io::Result<bool> {
    let id = syscalls::mount_id(files::locate(path)?.as_fd())?;
    Ok(mountinfo()?.lines().filter_map(MountEntry::parse).any(|mount| mount.id == id && mount.is_shared))
}

/// Mounts everything that the plan contains, for a container of this user.
pub(super) fn mount_all(
    plan: &LaunchPlan,
    sandbox: &Path,
    user: Option<&Account>,
    surroundings: &Surroundings,
    shared: &SharedSources,
) -> Result<(), MountError> {
    if !plan.needs_mount_namespace() || plan.empty_mounts().is_some() {
        return Ok(());
    }
    // Later unmounts on the host propagate into the container; nothing propagates to the host.
    let nothing = None::<&str>;
    mount(nothing, "/", nothing, MsFlags::MS_REC | MsFlags::MS_SLAVE, nothing)
        .map_err(|error| MountError::Own(error.into()))?;
    // An image gets its /proc later.
    if plan.namespaces.pid && plan.root.is_none() {
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        mount(Some("proc"), "/proc", Some("proc"), flags, nothing)
            .map_err(|error| MountError::Proc(error.into()))?;
    }
    plan.overlays.iter().try_for_each(|overlay| overlay.mount()).map_err(MountError::Image)?;
    // The mounts in an image follow when it is entered.
    if plan.mounts.is_empty() || plan.root.is_some() {
        return Ok(());
    }
    let mut bases = NoFollowBases::of(sandbox)?;
    // All sources are opened before a mount can hide one of them.
    let copies = open_sources(plan, sandbox, user, user, surroundings, shared)?;
    for (request, copy) in plan.mounts.iter().zip(copies) {
        let failed = |source| MountError::Target { path: request.target.clone(), source };
        // Links and other volumes may lead from the sandbox to any directory of the host.
        let creator = user.filter(|_| bases.find(&request.target).is_some());
        let open = |create| as_user(creator, || bases.open(&request.target, create));
        match copy {
            Some(copy) => {
                let create =
                    if is_directory(&copy).map_err(failed)? { Create::Directories } else { Create::File };
                let path_fd = open(create).map_err(failed)?;
                syscalls::attach_mount(copy.as_fd(), path_fd.as_fd()).map_err(failed)?;
                bases.0.push((request.target.clone(), copy.into()));
            }
            None => open(Create::Directories)
                .and_then(|point| mount_file_system(request, &point))
                .map_err(failed)?,
        }
    }
    Ok(())
}

/// Opens a path with the rights of a user, or else with those of the agent.
fn as_user(user: Option<&Account>, open: impl FnOnce() -> io::Result<TaskFile>) -> io::Result<TaskFile> {
    match user {
        Some(user) => user.with_access(open),
        None => open(),
    }
}

/// Returns a detached mount for each mount of the plan that has a source. `user` needs access to the paths of the host, and
/// `reader` gets the secrets.
pub(super) fn open_sources(
    plan: &LaunchPlan,
    sandbox: &Path,
    user: Option<&Account>,
    reader: Option<&Account>,
    surroundings: &Surroundings,
    shared: &SharedSources,
) -> Result<Vec<Option<OwnedFd>>, MountError> {
    let bases = NoFollowBases::of(sandbox)?;
    let mut copies = Vec::with_capacity(plan.mounts.len());
    for (index, request) in plan.mounts.iter().enumerate() {
        copies.push(match &request.content {
            Some(_) if !request.read_only => {
                let failed = |source| MountError::Secret { path: request.target.clone(), source };
                Some(secret_file::create_writable(reader, sandbox).map_err(failed)?)
            }
            Some(content) => {
                let failed = |source| MountError::Secret { path: request.target.clone(), source };
                let mode = if plan.tuning.public_secrets { 0o444 } else { 0o400 };
                Some(secret_file::create(&content.0, mode, reader, sandbox).map_err(failed)?)
            }
            None if request.parent_sandbox.is_some() => clone_from_parent(request, user, surroundings)?,
            None if request.is_shared() => {
                let failed = |source| MountError::Target { path: request.target.clone(), source };
                shared.0.get(&index).map(OwnedFd::try_clone).transpose().map_err(failed)?
            }
            None => clone_source(plan, request, &bases, user)?,
        });
    }
    Ok(copies)
}

/// Clones the source of a bind mount as the parent container sees it, with the volumes that are mounted there.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn clone_from_parent(
    request: &Mount,
    user: Option<&Account>,
    surroundings: &Surroundings,
) -> Result<Option<OwnedFd>, MountError> {
    let (Some(path), Some(sandbox)) = (&request.source, &request.parent_sandbox) else { return Ok(None) };
    let copy = || {
        let own = File::open("/proc/self/ns/mnt")?;
        surroundings.join_mounts()?;
        // The parent controls the links on the way, so the path is resolved with the rights of the user.
        let path_fd = as_user(user, || match path.strip_prefix(sandbox) {
            // The path may be new in a volume of the parent.
            Ok(below) => TaskDir::open_trusted(sandbox)?.resolve(below, Create::Directories),
            Err(_) if request.rejects_links => TaskFile::locate(&files::resolve_links_of_root(path)),
            Err(_) => files::locate(path),
        })?;
        let path_fd = open_subpath(request, path_fd, user)?;
        let copy = syscalls::clone_mount(path_fd.as_fd())?;
        setns(own, CloneFlags::CLONE_NEWNS)?;
        // Only the parent has the right to propagate mounts to the host.
        let mut flags = MsFlags::MS_SLAVE;
        flags.set(MsFlags::MS_NOSUID, user.is_some());
        flags.set(MsFlags::MS_RDONLY, request.read_only);
        detached_mount::restrict(copy, flags)
    };
    copy().map(Some).map_err(|source| MountError::Source { path: path.clone(), source })
}

/// Clones the source of a bind mount. Returns `None` for other file systems.
fn clone_source(
    plan: &LaunchPlan,
    request: &Mount,
    bases: &NoFollowBases,
    user: Option<&Account>,
) -> Result<Option<OwnedFd>, MountError> {
    let (None, Some(path)) = (&request.kind, &request.source) else { return Ok(None) };
    let copy = || {
        let checked = user.filter(|_| request.checks_access);
        let open =
            || if request.rejects_links { TaskFile::locate(path) } else { bases.open(path, Create::Nothing) };
        let path_fd = open_subpath(request, as_user(checked, open)?, user)?;
        // An earlier run of an image may have given the directory to one of its users, as PostgreSQL does.
        let first_id = plan.root.as_ref().map_or(0, |root| root.overlay.first_id);
        let is_of_image = first_id != 0 && (first_id..first_id + ID_COUNT).contains(&path_fd.status()?.uid);
        if let Some(user) = checked.filter(|_| !is_of_image) {
            user.with_access(|| check_access(&path_fd, request.read_only))?;
        }
        let copy = syscalls::clone_mount(path_fd.as_fd())?;
        let (mut flags, _) = options(request);
        // The source may be a shared mount of the host, which must not receive the mounts below this one.
        flags.set(MsFlags::MS_SLAVE, !request.is_shared());
        detached_mount::restrict(copy, flags)
    };
    copy().map(Some).map_err(|source| MountError::Source { path: path.clone(), source })
}

/// Opens the part of a source that is mounted. Tasks control its content.
fn open_subpath(request: &Mount, source: TaskFile, user: Option<&Account>) -> io::Result<TaskFile> {
    let Some(subpath) = &request.subpath else { return Ok(source) };
    let create = if request.read_only { Create::Nothing } else { Create::Directories };
    as_user(user, || source.resolve(subpath, create))
}

/// Checks whether the effective user can read an open path, and write to it unless the mount is read-only.
fn check_access(path_fd: &TaskFile, read_only: bool) -> io::Result<()> {
    let wanted = if read_only { Access::READ_OK } else { Access::READ_OK | Access::WRITE_OK };
    let path = format!("/proc/self/fd/{}", path_fd.as_fd().as_raw_fd());
    // Before version 2.33, the function of glibc ignores the flag here, and checks the access of root.
    accessat(CWD, path.as_str(), wanted, AtFlags::EACCESS).map_err(|error| {
        if error == rustix::io::Errno::NOSYS {
            return syscalls::explain_old_kernel(error.into());
        }
        let kind = if read_only { "read it" } else { "write to it; mount it read-only" };
        io::Error::new(io::Error::from(error).kind(), format!("the user of the container cannot {kind}"))
    })
}

/// Mounts a file system other than a bind mount.
fn mount_file_system(request: &Mount, path_fd: &TaskFile) -> io::Result<()> {
    let (flags, data) = options(request);
    let at = format!("/proc/self/fd/{}", path_fd.as_fd().as_raw_fd());
    let name = request.source.as_deref().unwrap_or(Path::new("none"));
    Ok(mount(Some(name), at.as_str(), request.kind.as_deref(), flags, Some(data.as_str()))?)
}

/// Splits mount options into flags and the options of the file system.
pub(super) fn options(request: &Mount) -> (MsFlags, String) {
    let mut flags = if request.read_only { MsFlags::MS_RDONLY } else { MsFlags::empty() };
    let mut rest = Vec::new();
    for option in request.options.split(',').filter(|option| !option.is_empty()) {
        match option {
            "ro" => flags |= MsFlags::MS_RDONLY,
            "nosuid" => flags |= MsFlags::MS_NOSUID,
            "nodev" => flags |= MsFlags::MS_NODEV,
            "noexec" => flags |= MsFlags::MS_NOEXEC,
            "rw" | "bind" | "rbind" => {}
            other => rest.push(other),
        }
    }
    (flags, rest.join(","))
}

impl NoFollowBases {
    fn of(sandbox: &Path) -> Result<Self, MountError> {
        let at_sandbox = |source| MountError::Source { path: sandbox.to_owned(), source };
        Ok(Self(vec![(sandbox.to_owned(), TaskDir::open(sandbox).map_err(at_sandbox)?.into())]))
    }

    /// Returns the base of a path and the rest. Later mounts hide earlier ones, so the latest match counts.
    fn find<'a>(&self, path: &'a Path) -> Option<(&TaskFile, &'a Path)> {
        self.0.iter().rev().find_map(|(base, fd)| Some((fd, path.strip_prefix(base).ok()?)))
    }

    /// Opens a path. Below a base no symbolic link is followed, and missing components may be created; any
    /// other path must exist.
    fn open(&self, path: &Path, create: Create) -> io::Result<TaskFile> {
        match self.find(path) {
            Some((base, rest)) => base.resolve(rest, create),
            None => files::locate(path),
        }
    }
}

pub(super) fn is_directory(mount: &OwnedFd) -> io::Result<bool> {
    Ok(TaskFile::from(mount.try_clone()?).status()?.kind == FileKind::Directory)
}
