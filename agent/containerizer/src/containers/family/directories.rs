//! Sandboxes of nested and standalone containers.
//!
//! The sandbox of a nested container lies in that of its parent, whose user could replace it by a symbolic link while
//! root writes to it. So a sandbox with nested ones belongs to root and is sticky, like `/tmp`: its user keeps access by
//! an ACL, but cannot rename the directory `containers`. The users of nested containers may only pass it.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut};
use libactor::sync::lock;
use protocol::ContainerId;

use super::origin::ContainerKind;
use super::relative::Relative;
use crate::host::account::Account;
use crate::host::sandbox_mounts::CONTAINERS;
use crate::host::{files, nofollow, os, sandbox_end, syscalls};

const STICKY: u32 = 0o1000;
/// Mode bits of a sticky directory whose group, or the users in its ACL, can write.
const GUARDED: u32 = STICKY | 0o070;
const ACL_ATTRIBUTE: &std::ffi::CStr = c"system.posix_acl_access";
/// Tag of an entry of an ACL.
const NAMED_USER: u16 = 0x02;
/// Permissions in an ACL.
const ALL: u16 = 7;
const SEARCH: u16 = 1;

/// Returns the sandbox of a container, given that of its parent or the work directory.
pub(super) fn path(base: &Path, id: &ContainerId, kind: ContainerKind) -> PathBuf {
    if kind == ContainerKind::Session { base.to_owned() } else { base.join(CONTAINERS).join(id.name()) }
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
    create_directory(containers, 0o755)?;
    check_containers(containers)?;
    create_directory(&new.sandbox, 0o750)?;
    let sandbox = nofollow::open_real_directory(&new.sandbox)?;
    if sandbox_end::read(sandbox.as_fd()).is_some() {
        sandbox_end::record(&new.sandbox, None)
    } else {
        Ok(())
    }
}

/// Checks that a directory for nested sandboxes is the agent's, and not one that the parent can change.
pub(super) fn check_containers(containers: &Path) -> io::Result<()> {
    let about = containers.symlink_metadata()?;
    if !about.is_dir() || about.uid() != nix::unistd::geteuid().as_raw() || about.mode() & 0o022 != 0 {
        return Err(io::Error::other(format!(
            "the parent has a file of its own with the name '{CONTAINERS}'"
        )));
    }
    Ok(())
}

fn create_directory(path: &Path, mode: u32) -> io::Result<()> {
    // Never with a wider mode: a default ACL of the parent's user overrides the umask.
    match fs::DirBuilder::new().mode(mode).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created.and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode))),
    }
}

/// Prevents the user of a sandbox from renaming files of root. The user `guest` may pass it, to reach a nested sandbox.
fn guard(sandbox: &Path, guest: Option<u32>) -> io::Result<()> {
    let directory = File::open(sandbox)?;
    let about = directory.metadata()?;
    let owner = Some(about.uid()).filter(|owner| *owner != 0);
    if owner.is_none() && guest.is_none() {
        return Ok(());
    }
    let mut users = owner.map_or_else(|| named_users(&directory), |owner| BTreeMap::from([(owner, ALL)]));
    if let Some(guest) = guest {
        users.entry(guest).or_insert(SEARCH);
    }
    let mut mode = about.mode() | owner.map_or(0, |_| GUARDED);
    // First, so that the user never lacks access.
    match syscalls::set_attribute(directory.as_fd(), ACL_ATTRIBUTE, &acl(&users)) {
        // The user then writes as a member of the directory's group, and all users can pass.
        Err(error) if error.kind() == io::ErrorKind::Unsupported => mode |= u32::from(guest.is_some()),
        set => set?,
    }
    directory.set_permissions(Permissions::from_mode(mode))?;
    if owner.is_some() {
        fchown(&directory, Some(0), None)?;
        // The user may have changed the mode before the owner was changed.
        directory.set_permissions(Permissions::from_mode(mode))?;
    }
    Ok(())
}

/// Returns whether root has taken a sandbox from its user, because it contains nested ones.
pub fn is_guarded(sandbox: &fs::Metadata) -> bool {
    sandbox.uid() == 0 && sandbox.mode() & STICKY != 0
}

/// Returns the users in the ACL of a directory, with their permissions.
fn named_users(directory: &File) -> BTreeMap<u32, u16> {
    let encoded = syscalls::attribute(directory.as_fd(), ACL_ATTRIBUTE).unwrap_or_default();
    let decode = |mut entry: &[u8]| {
        let (tag, permissions, user) = (entry.get_u16_le(), entry.get_u16_le(), entry.get_u32_le());
        (tag == NAMED_USER).then_some((user, permissions))
    };
    encoded.get(4..).unwrap_or_default().chunks_exact(8).filter_map(decode).collect()
}

/// Encodes an ACL with mode 750 and the permissions of further users. Source: `linux/posix_acl_xattr.h`.
fn acl(users: &BTreeMap<u32, u16>) -> Vec<u8> {
    let named = users.iter().map(|(user, permissions)| (NAMED_USER, *permissions, *user));
    // The entries for the owner, the named users, the group, the mask, and others.
    let entries =
        [(0x01, ALL, 0)].into_iter().chain(named).chain([(0x04, 5, 0), (0x10, ALL, 0), (0x20, 0, 0)]);
    let mut encoded = 2_u32.to_le_bytes().to_vec();
    for (tag, permissions, user) in entries {
        encoded.put_u16_le(tag);
        encoded.put_u16_le(permissions);
        encoded.put_u32_le(user);
    }
    encoded
}

/// Removes the sandbox of a container, if it has one of its own. May take long.
pub(super) fn remove(relative: &Relative) -> io::Result<()> {
    if relative.origin.kind == ContainerKind::Session { Ok(()) } else { files::remove(&relative.sandbox) }
}
