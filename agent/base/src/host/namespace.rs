//! Namespaces without a process: those of threads, and those that only a descriptor holds.
//!
//! A command can move into a user namespace of its own, and mount anything there. So nested containers join the
//! namespaces of their parent's first process, which belongs to Meseta, and the launcher checks who owns a mount
//! namespace after it has joined it.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns};

use super::{os, syscalls};
use crate::plan::UserNamespace;

/// Number of user and group IDs that an image can use.
pub const ID_COUNT: u32 = 65_536;
/// ID of the user and group without rights.
pub const NOBODY: u32 = 65_534;
/// Maximum length of a process ID, in decimal digits.
const PID_DIGITS: usize = 10;

/// Runs work that changes the namespaces or the root of its thread, on a thread that ends with it.
pub fn on_own_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("namespace".into()).spawn_scoped(scope, work)?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("the thread has panicked")))
    })
}

/// Gives the calling thread mounts that the host does not see.
pub fn unshare_mounts() -> io::Result<()> {
    let nothing = None::<&str>;
    nix::sched::unshare(CloneFlags::CLONE_NEWNS)?;
    Ok(mount(nothing, "/", nothing, MsFlags::MS_REC | MsFlags::MS_SLAVE, nothing)?)
}

/// Makes a mount the root directory, and removes all mounts outside it from the namespace, which must not be the host's.
pub fn pivot(root: &Path) -> io::Result<()> {
    std::env::set_current_dir(root)?;
    nix::unistd::pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    std::env::set_current_dir("/")
}

/// Creates a mount namespace that has only an empty, read-only root directory. `mount_point` is any directory.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
pub fn create_empty_mounts(mount_point: &Path) -> io::Result<File> {
    on_own_thread(|| {
        unshare_mounts()?;
        let namespace = File::open("/proc/thread-self/ns/mnt")?;
        mount(Some("empty"), mount_point, Some("tmpfs"), MsFlags::MS_RDONLY, Some("mode=555"))?;
        pivot(mount_point).map(|()| namespace)
    })
}

/// Creates a user namespace with maps in the format of `/proc/PID/uid_map`.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
pub fn create_user_namespace(users: &str, groups: &str) -> io::Result<File> {
    create_user_namespace_with(|process| {
        fs::write(format!("{process}/uid_map"), users)?;
        fs::write(format!("{process}/gid_map"), groups)
    })
}

/// Creates a network namespace that belongs to the new user namespace of an image. `retain` gets the directory in
/// `/proc` of a process in both.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
pub fn create_owned_network(first_id: u32, retain: impl FnOnce(&str) -> io::Result<()>) -> io::Result<()> {
    let prepare = |process: &str| {
        for map in ["uid_map", "gid_map"] {
            fs::write(format!("{process}/{map}"), format!("0 {first_id} {ID_COUNT}"))?;
        }
        retain(process)
    };
    create_namespaces(syscalls::CLONE_NEWUSER | nix::libc::CLONE_NEWNET as u64, prepare).map(drop)
}

/// Creates a user namespace. `map_ids` gets the directory in `/proc` of a process in it.
pub(super) fn create_user_namespace_with(map_ids: impl FnOnce(&str) -> io::Result<()>) -> io::Result<File> {
    create_namespaces(syscalls::CLONE_NEWUSER, map_ids)
}

#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn create_namespaces(flags: u64, map_ids: impl FnOnce(&str) -> io::Result<()>) -> io::Result<File> {
    let (mut to_child, mut to_parent) = UnixStream::pair()?;
    let Some(pid) = syscalls::clone_process(flags, None)? else {
        // Only system calls are allowed here, because another thread may have held a lock during the fork.
        drop(to_child);
        let served = send_id_in_proc(&mut to_parent).and_then(|()| to_parent.read(&mut [0]));
        syscalls::exit(served.is_err().into());
    };
    drop(to_parent);
    let namespace = directory_in_proc(&mut to_child).and_then(|process| {
        map_ids(&process)?;
        File::open(format!("{process}/ns/user"))
    });
    os::kill(pid);
    os::reap_exiting(pid);
    namespace
}

/// Sends the ID of this process as `/proc` shows it, which may be that of an outer PID namespace.
fn send_id_in_proc(parent: &mut UnixStream) -> io::Result<()> {
    let mut digits = [b' '; PID_DIGITS];
    rustix::fs::readlinkat_raw(rustix::fs::CWD, c"/proc/self", &mut digits)?;
    parent.write_all(&digits)
}

fn directory_in_proc(child: &mut UnixStream) -> io::Result<String> {
    let mut digits = [0; PID_DIGITS];
    child.read_exact(&mut digits)?;
    Ok(format!("/proc/{}", String::from_utf8_lossy(&digits).trim()))
}

impl UserNamespace {
    /// Opens or creates the namespace. This process must have the mounts of the host.
    #[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
    pub fn open(&self) -> io::Result<File> {
        match self {
            Self::Existing(path) => File::open(path),
            Self::New { first_id } => {
                let map = format!("0 {first_id} {ID_COUNT}");
                create_user_namespace(&map, &map)
            }
        }
    }
}

/// Returns whether a namespace belongs to a user namespace. Only the administrators of that one can change it.
pub fn belongs_to(namespace: &File, users: &File) -> io::Result<bool> {
    let owner = File::from(syscalls::owner_of_namespace(namespace.as_fd())?);
    Ok(owner.metadata()?.ino() == users.metadata()?.ino())
}

pub fn in_namespace<T: Send>(network: &File, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    on_own_thread(|| setns(network, CloneFlags::CLONE_NEWNET).map_err(io::Error::from).and_then(|()| work()))
}
