//! Sandboxes of nested and standalone containers.
//!
//! The sandbox of a nested container lies in that of its parent, whose user could replace it by a symbolic link while
//! root writes to it. So a sandbox with nested ones belongs to root and is sticky, like `/tmp`: its user keeps access by
//! an ACL, but cannot rename the directory `containers`.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use protocol::ContainerId;

use super::{ContainerKind, Relative};
use crate::containerizer::sandbox_mounts::CONTAINERS;
use crate::containerizer::syscalls;
use crate::{os, sandbox_gc};

/// Mode bits of a sticky directory whose group, or the users in its ACL, can write.
const GUARDED: u32 = 0o1070;

/// Returns the sandbox of a container, given that of its parent or the work directory.
pub(super) fn path(base: &Path, id: &ContainerId, kind: ContainerKind) -> PathBuf {
    if kind == ContainerKind::Session { base.to_owned() } else { base.join(CONTAINERS).join(id.name()) }
}

/// Creates the sandbox of a container, unless it exists. Calls for the same parent must not overlap.
pub(super) fn create(new: &Relative, parent: Option<&Relative>) -> io::Result<()> {
    if let Some(parent) = parent.filter(|_| os::is_root()) {
        guard(&parent.sandbox, new.origin.user != parent.origin.user)?;
    }
    let containers = new.sandbox.parent().ok_or(io::ErrorKind::InvalidInput)?;
    create_directory(containers, 0o755)?;
    let about = containers.symlink_metadata()?;
    if !about.is_dir() || about.uid() != nix::unistd::geteuid().as_raw() || about.mode() & 0o022 != 0 {
        return Err(io::Error::other(format!(
            "the parent has a file of its own with the name '{CONTAINERS}'"
        )));
    }
    create_directory(&new.sandbox, 0o750)
}

fn create_directory(path: &Path, mode: u32) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created.and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode))),
    }
}

/// Prevents the user of a sandbox from renaming files of root. With `others_pass`, all users can reach its children.
fn guard(sandbox: &Path, others_pass: bool) -> io::Result<()> {
    let directory = File::open(sandbox)?;
    let about = directory.metadata()?;
    let mut mode = about.mode() | u32::from(others_pass);
    if about.uid() != 0 {
        // First, so that the user never lacks access.
        match syscalls::set_attribute(directory.as_fd(), c"system.posix_acl_access", &acl(about.uid())) {
            // The user then writes as a member of the directory's group.
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {}
            set => set?,
        }
        mode |= GUARDED;
        directory.set_permissions(Permissions::from_mode(mode))?;
        fchown(&directory, Some(0), None)?;
    }
    // The user may have changed the mode before the owner was changed.
    if mode != about.mode() || about.uid() != 0 {
        directory.set_permissions(Permissions::from_mode(mode))?;
    }
    Ok(())
}

/// Encodes an ACL with mode 750 and full access for a user. Source: `linux/posix_acl_xattr.h`.
fn acl(user: u32) -> Vec<u8> {
    // Tags of the owner, a named user, the group, the mask, and others, with their permissions.
    let entries: [(u16, u16); 5] = [(0x01, 7), (0x02, 7), (0x04, 5), (0x10, 7), (0x20, 0)];
    let mut encoded = 2_u32.to_le_bytes().to_vec();
    for (tag, permissions) in entries {
        encoded
            .extend(tag.to_le_bytes().into_iter().chain(permissions.to_le_bytes()).chain(user.to_le_bytes()));
    }
    encoded
}

/// Removes the sandbox of a container, if it has one of its own. May take long.
pub(super) fn remove(relative: &Relative) -> io::Result<()> {
    if relative.origin.kind == ContainerKind::Session || !relative.sandbox.exists() {
        return Ok(());
    }
    sandbox_gc::empty(&relative.sandbox)?;
    fs::remove_dir(&relative.sandbox)
}
