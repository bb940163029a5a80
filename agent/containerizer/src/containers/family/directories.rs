//! Sandboxes of nested and standalone containers.
//!
//! The sandbox of a nested container lies in that of its parent, whose user could replace it by a symbolic link while
//! root writes to it. So a sandbox with nested ones belongs to root and is sticky, like `/tmp`: its user keeps access by
//! an ACL, but cannot rename the directory `containers`. The users of nested containers may only pass it.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use libactor::sync::lock;
use linux::task_dir::TaskDir;
use protocol::ContainerId;

use super::relative::Relative;
use crate::host::account::Account;
use crate::host::acl::{ACL_ATTRIBUTE, ALL, FileAcl, SEARCH};
use crate::host::sandbox_mounts::CONTAINERS;
use crate::host::sandbox_user::{STICKY, named_users};
use crate::host::{os, sandbox_end};
use crate::interface::ContainerKind;

/// Mode bits of a sticky directory whose group, or the users in its ACL, can write.
const GUARDED: u32 = STICKY | 0o070;

/// Returns the sandbox of a container, given that of its parent or the work directory.
pub(super) fn path(base: &Path, id: &ContainerId, kind: ContainerKind) -> PathBuf {
    if kind == ContainerKind::Session { base.to_owned() } else { base.join(CONTAINERS).join(id.name()) }
}

impl Relative {
    /// Returns the path of the sandbox, in which only the links of the work directory are resolved.
    pub(crate) fn sandbox_without_links(&self) -> io::Result<PathBuf> {
        without_trusted_links(&self.sandbox, &self.id)
    }
}

fn without_trusted_links(sandbox: &Path, id: &ContainerId) -> io::Result<PathBuf> {
    let mut trusted = sandbox;
    let mut level = id.parent();
    while let Some(parent) = level {
        let containers = trusted.parent().filter(|directory| directory.ends_with(CONTAINERS));
        trusted = containers.and_then(Path::parent).unwrap_or(trusted);
        level = parent.parent();
    }
    let below = sandbox.strip_prefix(trusted).map_err(io::Error::other)?;
    #[expect(clippy::disallowed_methods, reason = "only the agent writes above the outermost sandbox")]
    let mut resolved = trusted.canonicalize()?;
    resolved.extend(below);
    Ok(resolved)
}

/// Creates the sandbox of a container, unless it exists. `user` is its user on the host, and `ancestors` are the containers
/// above it.
pub(super) fn create(new: &Relative, user: Option<&str>, ancestors: &[Arc<Relative>]) -> io::Result<()> {
    for ancestor in ancestors.iter().filter(|_| os::is_root()) {
        let name = user.filter(|_| user != ancestor.origin.user.as_deref());
        // The launch reports an unknown user.
        let guest = name.and_then(|name| Account::find(name).ok()?);
        let _exclusive = lock(&ancestor.updating);
        guard(&ancestor.sandbox, guest.map(|guest| guest.ids().0.as_raw()))?;
    }
    let _exclusive = ancestors.first().map(|parent| lock(&parent.updating));
    let containers = new.sandbox.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let base = TaskDir::open_trusted(containers.parent().ok_or(io::ErrorKind::InvalidInput)?)?;
    create_directory(&base, last_name(containers)?, 0o755)?;
    let containers = open_containers(containers)?;
    let name = last_name(&new.sandbox)?;
    // The outermost sandbox protects those in it.
    create_directory(&containers, name, if ancestors.is_empty() { 0o700 } else { 0o750 })?;
    let sandbox = containers.directory(name)?;
    if sandbox_end::read(&sandbox).is_some() {
        sandbox_end::record(&sandbox, None)?;
    }
    Ok(())
}

/// The parent has created the name of the directory for nested sandboxes before the agent did.
#[derive(Debug, thiserror::Error)]
#[error("the parent has a file of its own with the name '{CONTAINERS}'")]
struct ForeignContainers;

/// Opens a directory for nested sandboxes, if it is the agent's, and not one that the parent can change.
pub(super) fn open_containers(path: &Path) -> io::Result<TaskDir> {
    let containers = match TaskDir::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            return Err(io::Error::other(ForeignContainers));
        }
        opened => opened?,
    };
    let status = containers.status()?;
    if status.uid != nix::unistd::geteuid().as_raw() || status.mode & 0o022 != 0 {
        return Err(io::Error::other(ForeignContainers));
    }
    Ok(containers)
}

/// Opens the sandbox of a nested or standalone container. After a failed launch, its path may lead through a
/// link of the parent, which is an error.
pub(super) fn open(sandbox: &Path) -> io::Result<TaskDir> {
    open_containers(sandbox.parent().ok_or(io::ErrorKind::InvalidInput)?)?.directory(last_name(sandbox)?)
}

fn last_name(path: &Path) -> io::Result<&OsStr> {
    Ok(path.file_name().ok_or(io::ErrorKind::InvalidInput)?)
}

fn create_directory(parent: &TaskDir, name: &OsStr, mode: u32) -> io::Result<()> {
    // Never with a wider mode: a default ACL of the parent's user overrides the umask.
    match parent.create_directory(name, mode) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created?.set_mode(mode),
    }
}

/// Prevents the user of a sandbox from renaming files of root. The user `guest` may pass it, to reach a nested sandbox.
fn guard(sandbox: &Path, guest: Option<u32>) -> io::Result<()> {
    let directory = TaskDir::open(sandbox)?;
    let status = directory.status()?;
    let owner = Some(status.uid).filter(|owner| *owner != 0);
    if owner.is_none() && guest.is_none() {
        return Ok(());
    }
    let mut users = owner.map_or_else(|| named_users(&directory), |owner| BTreeMap::from([(owner, ALL)]));
    if let Some(guest) = guest {
        users.entry(guest).or_insert(SEARCH);
    }
    // The bits of the group are the mask of the ACL, and must let guests pass.
    let mut mode = status.mode | owner.map_or(0o010, |_| GUARDED);
    // First, so that the user never lacks access.
    match directory.set_attribute(ACL_ATTRIBUTE, &acl(&users)) {
        // The user then writes as a member of the directory's group, and all users can pass.
        Err(error) if error.kind() == io::ErrorKind::Unsupported => mode |= u32::from(guest.is_some()),
        set => set?,
    }
    directory.set_mode(mode)?;
    if owner.is_some() {
        directory.set_owner(0, None)?;
        // The user may have changed the mode before the owner was changed.
        directory.set_mode(mode)?;
    }
    Ok(())
}

/// Encodes an ACL with mode 700 and the permissions of further users.
fn acl(users: &BTreeMap<u32, u16>) -> Vec<u8> {
    let mut acl = FileAcl::from_mode(0o700).unmasked();
    for (user, permissions) in users {
        acl = acl.with_user(*user, *permissions);
    }
    acl.encode()
}

/// Removes the sandbox of a container, if it has one of its own. May take long.
pub(super) fn remove(relative: &Relative) -> io::Result<()> {
    if relative.origin.kind == ContainerKind::Session { Ok(()) } else { remove_sandbox(&relative.sandbox) }
}

fn remove_sandbox(sandbox: &Path) -> io::Result<()> {
    let is_foreign = |error: &io::Error| error.get_ref().is_some_and(|inner| inner.is::<ForeignContainers>());
    match open_containers(sandbox.parent().ok_or(io::ErrorKind::InvalidInput)?) {
        Ok(containers) => containers.remove_tree(last_name(sandbox)?),
        // The launch has failed before it created the sandbox.
        Err(error) if error.kind() == io::ErrorKind::NotFound || is_foreign(&error) => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn link_of_the_parent_does_not_lead_to_a_nested_sandbox() {
        let temp = tempfile::tempdir().unwrap();
        let victim = temp.path().join("outside/child");
        let parent = temp.path().join("parent");
        fs::create_dir_all(&victim).unwrap();
        fs::create_dir(&parent).unwrap();
        std::os::unix::fs::symlink("../outside", parent.join(CONTAINERS)).unwrap();
        let sandbox = parent.join(CONTAINERS).join("child");
        assert!(open(&sandbox).unwrap_err().to_string().contains("a file of its own"));
        let served = without_trusted_links(&sandbox, &"parent.child".into()).unwrap();
        assert!(linux::task_dir::TaskFile::locate(&served).is_err());
        remove_sandbox(&sandbox).unwrap();
        assert!(victim.exists());
    }
}
