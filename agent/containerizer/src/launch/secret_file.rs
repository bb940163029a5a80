//! Files with secrets, which exist only in memory and only in their container.
//!
//! Each lies in a file system of its own, which the kernel releases with the mount namespace of the container: nothing has to be
//! removed, and a restart of the agent changes nothing. The type is `ramfs`, because the kernel never writes it to a swap device.

use std::fs::Permissions;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use linux::task_dir::TaskDir;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use crate::host::account::Account;
use crate::host::{detached_mount, syscalls};

/// Creates a file of this user with this mode, which nobody can write to. Returns its mount, which is attached nowhere.
///
/// The file system needs a mount point while the file is written: `sandbox`, which has its own content again afterwards. This process
/// must have its own mount namespace.
pub(super) fn create(
    content: &[u8],
    mode: u32,
    user: Option<&Account>,
    sandbox: &Path,
) -> io::Result<OwnedFd> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("secret"), sandbox, Some("ramfs"), flags, None::<&str>)?;
    let file = write(content, mode, user, sandbox);
    umount2(sandbox, MntFlags::MNT_DETACH)?;
    detached_mount::restrict(file?, detached_mount::ONLY_READABLE)
}

fn write(content: &[u8], mode: u32, user: Option<&Account>, directory: &Path) -> io::Result<OwnedFd> {
    let mut file = TaskDir::open(directory)?.create_file("secret", 0o400)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    file.write_all(content)?;
    if let Some(user) = user {
        user.chown(&file)?;
    }
    syscalls::clone_mount(file.as_fd())
}

/// Creates an empty file of this user, which the executor fills with a configuration file. It needs a `tmpfs`, because a
/// `ramfs` has no limit.
pub(super) fn create_writable(user: Option<&Account>, sandbox: &Path) -> io::Result<OwnedFd> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    let mount_with = |option: &str| {
        let options = format!("size={}{option}", protocol::task_files::MAX_RENDERED_BYTES);
        mount(Some("secret"), sandbox, Some("tmpfs"), flags, Some(options.as_str()))
    };
    // Linux has this option since 6.4, and not in user namespaces.
    mount_with(",noswap").or_else(|_| mount_with(""))?;
    let file = write(&[], 0o600, user, sandbox);
    umount2(sandbox, MntFlags::MNT_DETACH)?;
    file
}
