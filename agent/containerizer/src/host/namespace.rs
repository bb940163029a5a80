//! Namespaces without a process: those of threads, and those that only a descriptor holds.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns};

use super::{os, syscalls};

/// Number of user and group IDs that an image can use.
pub(crate) const ID_COUNT: u32 = 65_536;
/// ID of the user and group without rights.
pub(crate) const NOBODY: u32 = 65_534;

/// Runs work that changes the namespaces or the root of its thread, on a thread that ends with it.
pub(crate) fn on_own_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("namespace".into()).spawn_scoped(scope, work)?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("the thread has panicked")))
    })
}

/// Gives the calling thread mounts that the host does not see.
pub(crate) fn unshare_mounts() -> io::Result<()> {
    let nothing = None::<&str>;
    nix::sched::unshare(CloneFlags::CLONE_NEWNS)?;
    Ok(mount(nothing, "/", nothing, MsFlags::MS_REC | MsFlags::MS_SLAVE, nothing)?)
}

/// Makes a mount the root directory, and removes all mounts outside it from the namespace, which must not be the host's.
pub(crate) fn pivot(root: &Path) -> io::Result<()> {
    std::env::set_current_dir(root)?;
    nix::unistd::pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    std::env::set_current_dir("/")
}

/// Creates a mount namespace that has only an empty, read-only root directory. `mount_point` is any directory.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
pub(crate) fn create_empty_mounts(mount_point: &Path) -> io::Result<File> {
    on_own_thread(|| {
        unshare_mounts()?;
        let namespace = File::open("/proc/thread-self/ns/mnt")?;
        mount(Some("empty"), mount_point, Some("tmpfs"), MsFlags::MS_RDONLY, Some("mode=555"))?;
        pivot(mount_point).map(|()| namespace)
    })
}

/// Creates a user namespace with maps in the format of `/proc/PID/uid_map`.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
pub(crate) fn create_user_namespace(users: &str, groups: &str) -> io::Result<File> {
    let (mut reader, writer) = io::pipe()?;
    let Some(pid) = syscalls::clone_process(syscalls::CLONE_NEWUSER, None)? else {
        // Only system calls are allowed here, because another thread may have held a lock during the fork.
        drop(writer);
        syscalls::exit(reader.read(&mut [0]).is_err().into());
    };
    let namespace = fs::write(format!("/proc/{pid}/uid_map"), users)
        .and_then(|()| fs::write(format!("/proc/{pid}/gid_map"), groups))
        .and_then(|()| File::open(format!("/proc/{pid}/ns/user")));
    os::kill(pid);
    os::reap_exiting(pid);
    namespace
}

pub(crate) fn in_namespace(network: &File, work: impl FnOnce() -> io::Result<()> + Send) -> io::Result<()> {
    on_own_thread(|| setns(network, CloneFlags::CLONE_NEWNET).map_err(io::Error::from).and_then(|()| work()))
}
