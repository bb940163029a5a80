//! A mount namespace whose root is a small file system in memory. Code that runs in it cannot change or fill the host's
//! disks, even if an archive escapes from its directory.

use std::fs::{self, File};
use std::io;
use std::sync::LazyLock;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};

/// Limits of the file system. They are small, so that the fuzzer also reaches a full disk.
const OPTIONS: &str = "size=4m,nr_inodes=4096";
/// The only part of `/proc` that the jail has: overlays are mounted through descriptors. `/proc/1/root` would be a way out.
const DESCRIPTORS: &str = "proc/thread-self/fd";

static NAMESPACE: LazyLock<File> = LazyLock::new(|| {
    let mount_point = tempfile::tempdir().expect("a temporary directory must be available");
    on_own_thread(|| create(mount_point.path())).expect("this target needs root, for a mount namespace")
});

/// Runs work on a thread in the jail.
pub(crate) fn run<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let namespace = &*NAMESPACE;
    on_own_thread(|| {
        unshare(CloneFlags::CLONE_FS).expect("the thread must get its own root directory");
        setns(namespace, CloneFlags::CLONE_NEWNS).expect("the thread must enter the jail");
        work()
    })
}

fn on_own_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let result = std::thread::scope(|scope| scope.spawn(work).join());
    result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn create(root: &std::path::Path) -> io::Result<File> {
    let nothing = None::<&str>;
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(nothing, "/", nothing, MsFlags::MS_REC | MsFlags::MS_PRIVATE, nothing)?;
    let namespace = File::open("/proc/thread-self/ns/mnt")?;
    mount(Some("jail"), root, Some("tmpfs"), MsFlags::MS_NODEV | MsFlags::MS_NOSUID, Some(OPTIONS))?;
    std::env::set_current_dir(root)?;
    fs::create_dir_all(DESCRIPTORS)?;
    mount(Some("/proc/self/fd"), DESCRIPTORS, nothing, MsFlags::MS_BIND, nothing)?;
    nix::unistd::pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    Ok(namespace)
}
