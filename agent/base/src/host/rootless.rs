//! Containers without root: an ordinary user becomes root of a user namespace, in which it can mount images.
//!
//! A namespace belongs to the whole process, so its description is global too.
//!
//! # The whole cluster enters one user namespace
//! Before it starts a thread, `meseta local` becomes root of a new user namespace. The code that unpacks layers,
//! reads logs and deletes sandboxes then works as it does for real root. With a namespace for each container only,
//! every such access would need a helper process. Entering cannot be undone, so a child process tries it first.
//!
//! | Process | With subordinate IDs | Without them |
//! |---|---|---|
//! | master, agents, launcher | ID 0, which is the user | the same |
//! | task without an image | a nested namespace shows the user's real ID | the same |
//! | task with an image | IDs 0 to 65535 of the cluster's namespace | a nested namespace shows ID 0 as the container's user |
//!
//! The user is mapped to 0 rather than to their own ID. The kernel reports all other users of the host as 65534, so a
//! cluster that the user `nobody` started would otherwise trust everybody.
//!
//! With a single ID, we do not fake the success of `setuid` with seccomp. An entry point that switches users and then
//! runs itself again, as PostgreSQL's does, would loop forever. Images run as `nobody` instead.
//!
//! A user namespace cannot create devices or a bridge. Containers get bind mounts of the host's standard devices and
//! of `/sys`, and one slirp4netns process each if they request the network `bridge`. For the network `cluster`, the
//! agents share a network namespace that takes the place of the host, with the ordinary links and rules. One
//! slirp4netns connects that namespace to the host, and forwards the published ports. The namespace is mounted in the
//! work directory. Other processes cannot rely on the cluster's entries in `/proc`, because the kernel closes those
//! as soon as one thread acts as another user, as each pull does. The cluster reopens them a moment later, so that
//! commands find a temporary cluster on any port.
//!
//! `meseta agent` does not enter a namespace. Its tasks survive a restart, and a new process would have no rights in
//! the old namespace. Teams could not get separate IDs either. Cgroups that systemd delegates to a user are not used
//! yet.
//!
//! An agent without cgroups normally rejects a task with `limits`. A local cluster without root runs the task, so
//! that people can try the job files of their servers. The summary at the start and `meseta doctor` both state that
//! limits are not enforced.
#![expect(clippy::disallowed_methods, reason = "the kernel and the host's administrator control these paths")]

use std::ffi::CStr;
use std::fs::{self, File};
use std::io;
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{Pid, User, getegid, geteuid};

use super::context::{During, StepError};
use super::namespace::{self, ID_COUNT};
use super::{os, syscalls};

/// Argument of a launcher that must call [`adopt`].
pub const LAUNCHER_MODE: &str = "rootless";

static CURRENT: OnceLock<Rootless> = OnceLock::new();
/// Whether this process has called [`enter`], and is thus the cluster itself.
static HAS_ENTERED: AtomicBool = AtomicBool::new(false);

/// The user namespace in which an ordinary user is root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rootless {
    /// ID of the user on the host.
    pub uid: u32,
    /// ID of the user's group on the host.
    pub gid: u32,
    /// Whether the namespace has no other IDs than 0, because the host delegates none to the user.
    pub has_single_id: bool,
}

/// Returns the namespace that this process has entered or adopted.
pub fn current() -> Option<Rootless> {
    CURRENT.get().copied()
}

/// Returns whether this process is root only within its user namespace.
pub fn is_active() -> bool {
    current().is_some()
}

/// Returns whether all files and processes must keep the ID 0.
pub fn has_single_id() -> bool {
    current().is_some_and(|rootless| rootless.has_single_id)
}

/// Selects the name of an extended attribute. Only root of the host can use those that start with `trusted`.
pub(crate) fn attribute_name(trusted: &'static CStr, ordinary: &'static CStr) -> &'static CStr {
    if os::is_root() && !is_active() { trusted } else { ordinary }
}

/// Makes this process root of a new user namespace with its own mounts. It must have no other threads.
///
/// # Errors
/// The host does not allow that. The process can continue as an ordinary one.
pub fn enter() -> Result<Rootless, StepError> {
    if os::kernel_version() < vec![5, 12] {
        return Err(io::Error::other("Linux 5.12 is required")).during("the kernel is too old");
    }
    let uid = geteuid().as_raw();
    let gid = getegid().as_raw();
    let with_all_ids = with_subordinate_ids(uid, gid);
    let has_single_id = with_all_ids.is_err();
    let map_own_id = |process: &str| map_one_id(process, &format!("0 {uid} 1"), &format!("0 {gid} 1"));
    with_all_ids
        .or_else(|_| namespace::create_user_namespace_with(map_own_id))
        .and_then(|namespace| rehearse(&namespace).and_then(|()| join(&namespace)))
        .during("this host does not allow user namespaces")?;
    HAS_ENTERED.store(true, Ordering::Relaxed);
    Ok(*CURRENT.get_or_init(|| Rootless { uid, gid, has_single_id }))
}

/// Reopens the cluster's entries in `/proc` to its own user, whose commands find its port there. The kernel closes them
/// whenever a thread changes its IDs.
pub fn stay_visible() {
    if HAS_ENTERED.load(Ordering::Relaxed)
        && let Err(error) = nix::sys::prctl::set_dumpable(true)
    {
        tracing::warn!(%error, "cannot reopen /proc; commands may need --master to find this cluster");
    }
}

/// Records that the parent of this process has called [`enter`].
///
/// # Errors
/// The maps of the namespace cannot be read.
pub fn adopt() -> io::Result<()> {
    let users = fs::read_to_string("/proc/self/uid_map")?;
    let groups = fs::read_to_string("/proc/self/gid_map")?;
    let on_host = |map: &str| {
        map.split_whitespace().nth(1).and_then(|id| id.parse().ok()).ok_or(io::ErrorKind::InvalidData)
    };
    let has_single_id = users.lines().count() == 1;
    let rootless = Rootless { uid: on_host(&users)?, gid: on_host(&groups)?, has_single_id };
    CURRENT.get_or_init(|| rootless);
    Ok(())
}

/// Moves this process into a nested namespace, in which it and all its files appear to have these IDs.
pub fn appear_as(uid: u32, gid: u32) -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWUSER)?;
    map_one_id("/proc/self", &format!("{uid} 0 1"), &format!("{gid} 0 1"))
}

/// Writes the maps of a process, given by its directory in `/proc`, without any privilege.
fn map_one_id(process: &str, user: &str, group: &str) -> io::Result<()> {
    fs::write(format!("{process}/setgroups"), "deny")?;
    fs::write(format!("{process}/uid_map"), user)?;
    fs::write(format!("{process}/gid_map"), group)
}

/// Creates a namespace that has all IDs of an image, with the set-user-ID programs of the package `uidmap`.
fn with_subordinate_ids(uid: u32, gid: u32) -> io::Result<File> {
    let name = User::from_uid(uid.into())?.ok_or(io::ErrorKind::NotFound)?.name;
    let map = |process: &str, program: &str, table: &str, own: u32| {
        let first =
            first_delegated_id(&fs::read_to_string(table)?, &name, uid).ok_or(io::ErrorKind::NotFound)?;
        let ranges = [0, own, 1, 1, first, ID_COUNT - 1].map(|number| number.to_string());
        let output = Command::new(program).arg(process.trim_start_matches("/proc/")).args(ranges).output()?;
        if output.status.success() { Ok(()) } else { Err(io::Error::from(io::ErrorKind::PermissionDenied)) }
    };
    namespace::create_user_namespace_with(|process| {
        map(process, "newuidmap", "/etc/subuid", uid)?;
        map(process, "newgidmap", "/etc/subgid", gid)
    })
}

/// Finds a range that is large enough in the text of `/etc/subuid` or `/etc/subgid`.
fn first_delegated_id(table: &str, name: &str, uid: u32) -> Option<u32> {
    table.lines().find_map(|line| {
        let (owner, range) = line.trim().split_once(':')?;
        let (first, count) = range.split_once(':')?;
        let is_own = owner == name || owner.parse() == Ok(uid);
        let is_enough = count.parse::<u32>().ok()? >= ID_COUNT - 1;
        first.parse().ok().filter(|_| is_own && is_enough)
    })
}

fn join(users: &File) -> io::Result<()> {
    setns(users, CloneFlags::CLONE_NEWUSER)?;
    namespace::unshare_mounts()
}

/// Lets a child try [`join`], which cannot be undone. Ubuntu lets everybody create a namespace, but not mount in it.
fn rehearse(users: &File) -> io::Result<()> {
    let Some(child) = syscalls::clone_process(0, None)? else { syscalls::exit(join(users).is_err().into()) };
    match waitpid(Pid::from_raw(child), None)? {
        WaitStatus::Exited(_, 0) => Ok(()),
        _ => Err(io::ErrorKind::PermissionDenied.into()),
    }
}

/// Returns whether this process runs as root outside of a user namespace of its own.
pub fn is_root_of_host() -> bool {
    os::is_root() && !is_active()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delegated_ranges_are_found_by_name_or_number_if_they_are_large_enough() {
        let table = "broken\nann:1:100\nann:100000:65536\n1001:200000:65536\ncid:x:65536\n";
        assert_eq!(first_delegated_id(table, "ann", 1000), Some(100_000));
        assert_eq!(first_delegated_id(table, "bob", 1001), Some(200_000));
        assert_eq!(first_delegated_id(table, "cid", 1002), None);
    }
}
