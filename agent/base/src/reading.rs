//! The rights with which clients read sandboxes. The agent is root, so it checks the modes of the files itself.
//!
//! | file or directory | who reads it |
//! |---|---|
//! | readable by all users, as is the default | everyone who may read the sandbox |
//! | private, and owned by the user of the sandbox | those who may act as this user |
//! | private, and owned by anyone else | nobody: a task may have linked or moved it here |

use std::ffi::CStr;
use std::io;
use std::path::Path;

use linux::task_dir::{Create, TaskDir, TaskFile};
use nix::errno::Errno;
use nix::unistd::{self, Uid, User};
use protocol::user::AGENT_USER;

use crate::host::rootless;
use crate::host::sandbox_mounts::CONTAINERS;
use crate::host::sandbox_user::user_of;

/// Bits of a mode that permit all users to read a file, and to pass a directory.
const ALL_READ: u32 = 0o004;
const ALL_SEARCH: u32 = 0o001;
/// Bits of a mode that permit others than the owner to write.
const OTHERS_WRITE: u32 = 0o022;

/// The place that a walk through a sandbox has reached.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WalkPlace {
    Sandbox,
    /// The agent's directory with the sandboxes of nested containers.
    Containers,
    Elsewhere,
}

/// Locates a file in a sandbox for a client, by a path without links. `may_act_as` reports whether the client may
/// use an account of the host, or with `None`, the account that the task has named. May block.
///
/// # Errors
/// `EACCES` if the client may not read the file.
pub fn locate(
    sandbox: &TaskFile,
    path: &Path,
    may_act_as: impl Fn(Option<&str>) -> bool,
) -> io::Result<TaskFile> {
    let outer_user = user_of(&sandbox.try_clone()?.into_directory()?)?;
    let mut user = outer_user;
    let mut place = WalkPlace::Sandbox;
    let mut file = sandbox.try_clone()?;
    let mut names = path.iter().peekable();
    while let Some(name) = names.next() {
        file = file.resolve(name, Create::Nothing)?;
        if place == WalkPlace::Containers {
            user = user_of(&file.try_clone()?.into_directory()?)?;
            place = WalkPlace::Sandbox;
            continue;
        }
        let status = file.status()?;
        let needed = if names.peek().is_some() { ALL_SEARCH } else { ALL_READ };
        if status.mode & needed == 0 {
            let reader = user.filter(|user| [0, status.uid].contains(user)).ok_or(Errno::EACCES)?;
            if !may_act_as(account_of(reader, outer_user)?.as_deref()) {
                return Err(Errno::EACCES.into());
            }
        }
        let is_of_agent = status.uid == unistd::geteuid().as_raw() && status.mode & OTHERS_WRITE == 0;
        let has_sandboxes = place == WalkPlace::Sandbox && name == CONTAINERS && is_of_agent;
        place = if has_sandboxes { WalkPlace::Containers } else { WalkPlace::Elsewhere };
    }
    Ok(file)
}

/// Returns the account of a sandbox's user, unless it is that of the task. The users of images have no account.
fn account_of(user: u32, outer_user: Option<u32>) -> io::Result<Option<String>> {
    if user == 0 {
        return Ok(Some(AGENT_USER.to_owned()));
    }
    if Some(user) == outer_user {
        return Ok(None);
    }
    Ok(User::from_uid(Uid::from_raw(user))?.map(|found| found.name))
}

/// Returns the extended attribute with the owner of a sandbox. Tasks of other users cannot set that of root.
fn owner_attribute() -> &'static CStr {
    rootless::attribute_name(c"trusted.meseta.owner", c"user.meseta.owner")
}

/// Stores the encoded owner of a sandbox for as long as the sandbox exists. May block.
///
/// # Errors
/// The file system has no extended attributes, or is full.
pub fn record_owner(sandbox: &Path, owner: &[u8]) -> io::Result<()> {
    TaskDir::open(sandbox)?.set_attribute(owner_attribute(), owner)
}

/// Returns the value that [`record_owner`] has stored. May block.
pub fn recorded_owner(sandbox: &Path) -> Option<Vec<u8>> {
    TaskDir::open(sandbox).ok()?.attribute(owner_attribute())
}
