//! The user of a sandbox. One with nested sandboxes belongs to root and is sticky, and its user has access by an ACL.

use std::collections::BTreeMap;
use std::io;

use linux::task_dir::{FileStatus, TaskDir};

use super::acl::{ACL_ATTRIBUTE, ALL, FileAcl};

/// The bit of a mode with which only its owner can rename a file in a directory.
pub const STICKY: u32 = 0o1000;

/// Returns whether root has taken a sandbox from its user, because it contains nested ones.
pub fn is_guarded(sandbox: &FileStatus) -> bool {
    sandbox.uid == 0 && sandbox.mode & STICKY != 0
}

/// Returns the ID of the user to whom a sandbox was given. That of a guarded one is unknown on a file system
/// without ACLs.
pub fn user_of(sandbox: &TaskDir) -> io::Result<Option<u32>> {
    let status = sandbox.status()?;
    if !is_guarded(&status) {
        return Ok(Some(status.uid));
    }
    Ok(named_users(sandbox).into_iter().find(|(_, permissions)| *permissions == ALL).map(|(user, _)| user))
}

/// Returns the users in the ACL of a directory, with their permissions.
pub fn named_users(directory: &TaskDir) -> BTreeMap<u32, u16> {
    FileAcl::decode(&directory.attribute(ACL_ATTRIBUTE).unwrap_or_default()).users()
}
