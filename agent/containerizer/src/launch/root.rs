//! Makes an image the root file system of a container.
//!
//! The order of the steps is the protection. Sources of mounts are opened first. Every path in the image is resolved when the
//! mount namespace has no mount of the host any more, and before `/proc` is mounted, whose links would lead back to it.
//!
//! Copying the host's mounts and removing them again costs time for each mount of the host. So the agent prepares an
//! empty mount namespace once, and a container mounts its image over the root of a copy. Volumes that need mounts
//! before the image is entered still use a copy of the host's namespace. So do agents without root, and kernels before
//! Linux 6.8, or before 6.15 for ID-mapped layers.
//!
//! Containers share neither an overlay nor their `/dev`, although that would be faster. A task can pass a descriptor
//! of its root to another process, which could then change the files of the next container. A shared `/dev` would let
//! containers watch each other's use of `/dev/tty`.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Component, Path};

use linux::if_present;
use linux::task_dir::{Create, Mounts, TaskDir, TaskFile};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::stat::{Mode, SFlag, makedev, mknod, umask};
use nix::sys::statfs::{TMPFS_MAGIC, fstatfs};
use nix::unistd::{chroot, fchdir, setfsgid, setfsuid, ttyname};

use super::confinement::OpenConfinement;
use super::error::LaunchError;
use super::mounts::SharedSources;
use super::relations::Surroundings;
use super::{image_edits, inherited, mounts};
use crate::host::account::Account;
use crate::host::context::{During, StepError};
use crate::host::detached_mount::{self, ONLY_READABLE};
use crate::host::namespace::{ID_COUNT, create_user_namespace, pivot};
use crate::host::syscalls::{self, MOUNT_NODEV, MOUNT_NOEXEC, MOUNT_NOSUID, NewFileSystem};
use crate::host::{files, rootless};
use crate::plan::{CGROUPS, DeviceFile, LaunchPlan, Mount, Overlay, hierarchy};

/// Files in `/proc` that reveal the host. Source: Docker.
const MASKED_FILES: [&str; 6] = ["interrupts", "kcore", "keys", "latency_stats", "sched_debug", "timer_list"];
/// Directories that reveal the host, relative to `/proc`. Source: Docker.
const MASKED_DIRECTORIES: [&str; 5] =
    ["acpi", "asound", "scsi", "/sys/firmware", "/sys/devices/virtual/powercap"];
/// Paths in `/proc` that change the host. Source: Docker.
const READ_ONLY: [&str; 5] = ["bus", "fs", "irq", "sys", "sysrq-trigger"];
/// Devices in `/dev` of every container. Source: the OCI runtime specification.
const DEVICES: [(&str, u64, u64); 6] =
    [("null", 1, 3), ("zero", 1, 5), ("full", 1, 7), ("random", 1, 8), ("urandom", 1, 9), ("tty", 5, 0)];
const LINKS: [(&str, &str); 5] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "fd/0"),
    ("stdout", "fd/1"),
    ("stderr", "fd/2"),
    ("ptmx", "pts/ptmx"),
];
const NO_PROGRAMS: MsFlags = MsFlags::MS_NOSUID.union(MsFlags::MS_NOEXEC);
const ONLY_DATA: MsFlags = NO_PROGRAMS.union(MsFlags::MS_NODEV);

/// The users of a container with an image.
struct Owners<'a> {
    /// The user of the task on the host, unless that is root.
    task: Option<&'a Account>,
    /// The user of the container, with the IDs that the host sees.
    container: &'a Account,
    user_namespace: Option<&'a File>,
}

/// Detached mounts that an agent without root must prepare while it sees the host. In a user namespace, the kernel
/// creates no devices, no `/sys` for the host's network, and a `/proc` only beside an existing one.
struct BorrowedMounts {
    proc: OwnedFd,
    sys: OwnedFd,
    /// The host's files for [`DEVICES`], in the same order.
    devices: Vec<OwnedFd>,
}

impl BorrowedMounts {
    fn prepare() -> io::Result<Self> {
        let only_data = MOUNT_NOSUID | MOUNT_NODEV | MOUNT_NOEXEC;
        let of_host = |path: &Path| syscalls::clone_mount(files::locate(path)?.as_fd());
        let sys = of_host(Path::new("/sys"))?;
        let sys = detached_mount::restrict(sys, MsFlags::MS_PRIVATE | ONLY_READABLE)?;
        let devices = DEVICES.iter().map(|(name, ..)| of_host(&Path::new("/dev").join(name)));
        let devices = devices.collect::<io::Result<_>>()?;
        Ok(Self { proc: NewFileSystem::open(c"proc")?.mount(only_data)?, sys, devices })
    }
}

fn attach_at(mount: &OwnedFd, path: &str) -> io::Result<()> {
    syscalls::attach_mount(mount.as_fd(), files::locate(Path::new(path))?.as_fd())
}

/// Gives new volumes to the user of the container, because an agent without root cannot map their owners. Paths of
/// the host keep theirs.
fn hand_over_volumes(plan: &LaunchPlan, sources: &[Option<OwnedFd>], user: &Account) -> io::Result<()> {
    let (uid, gid) = user.ids();
    for (request, source) in plan.mounts.iter().zip(sources) {
        let is_volume = request.maps_owners && !request.checks_access && !request.read_only;
        let Some(source) = source.as_ref().filter(|_| is_volume) else { continue };
        let volume = TaskFile::from(source.try_clone()?);
        if volume.status()?.uid == 0 {
            volume.set_owner(uid.as_raw(), Some(gid.as_raw()))?;
        }
    }
    Ok(())
}

/// Mounts everything in the image, if the plan has one, and leaves the file systems of the host.
#[expect(
    clippy::disallowed_methods,
    reason = "the image is the root directory here, so the kernel confines every path"
)]
pub(super) fn enter(
    plan: &LaunchPlan,
    sandbox: &Path,
    task: Option<&Account>,
    confinement: &OpenConfinement,
    surroundings: &Surroundings,
    shared: &SharedSources,
) -> Result<(), LaunchError> {
    let (Some(root), Some(user)) = (&plan.root, &plan.confinement.user) else { return Ok(()) };
    let container = &Account::from_numbers(user, root.overlay.first_id);
    let owners = &Owners { task, container, user_namespace: confinement.user_namespace.as_ref() };
    hand_over(sandbox, owners).during("cannot change the owner of the sandbox")?;
    let sources =
        mounts::open_sources(plan, sandbox, owners.task, Some(owners.container), surroundings, shared)?;
    for (request, source) in plan.mounts.iter().zip(&sources) {
        if let (Some(source), Some(namespace), true) = (source, owners.user_namespace, request.maps_owners) {
            map_owners(request, source, namespace, root.overlay.first_id, owners)
                .during(format_args!("cannot map the owners of '{}'", request.target.display()))?;
        }
    }
    let borrowed = if rootless::is_active() {
        hand_over_volumes(plan, &sources, container).during("cannot change the owner of a volume")?;
        Some(BorrowedMounts::prepare().during("cannot prepare /proc, /sys and /dev without root")?)
    } else {
        // Mount points are created with the IDs of other users, who must not have the groups of the agent.
        nix::unistd::setgroups(&[]).during("cannot leave the groups of the agent")?;
        None
    };
    let hierarchies = prepare_cgroups(plan).during("cannot show its cgroups to the container")?;
    let terminal = clone_terminal().during("cannot mount the terminal")?;
    change_root(&root.overlay, plan.empty_mounts())?;
    let masks = create_devices(&plan.devices, borrowed.as_ref()).during("cannot create /dev")?;
    // Before the terminal and the volumes, which belong to the host.
    image_edits::apply(&plan.image_edits, user, root.overlay.first_id)?;
    // A syslog daemon creates /dev/log. The kernel still denies new devices in a user namespace.
    let image_root = Some(root.overlay.first_id);
    chown("/dev", image_root, image_root).during("cannot change the owner of /dev")?;
    if let Some(terminal) = terminal {
        let attach = |point: File| syscalls::attach_mount(terminal.as_fd(), point.as_fd());
        File::create_new("/dev/console").and_then(attach).during("cannot create /dev/console")?;
    }
    mount_sys(plan, hierarchies, borrowed.as_ref()).during("cannot mount /sys")?;
    let (uid, gid) = owners.container.ids();
    let user = (uid.as_raw(), gid.as_raw());
    let first = (root.overlay.first_id, root.overlay.first_id);
    let mut own = OwnMounts::find(task.is_some()).during("cannot identify the mounts of the image")?;
    for path in &root.writable {
        let made = create(path, true, &[first], &own)
            .and_then(|()| if root.read_only { own.bind_on_itself(path) } else { Ok(()) });
        made.during(format_args!("cannot create the volume '{}' of the image", path.display()))?;
    }
    for (request, source) in plan.mounts.iter().zip(sources) {
        attach(request, source, &[first, user], &own)
            .during(format_args!("cannot mount at '{}'", request.target.display()))?;
    }
    // Root may be unable to see a directory that exists on a file server.
    let open = || open_working_directory(&root.working_dir, container);
    let entered =
        open().or_else(|_| create(&root.working_dir, true, &[user, first], &own).and_then(|()| open()));
    let working_dir = entered
        .during(format_args!("cannot enter the working directory '{}'", root.working_dir.display()))?;
    mount_proc((!plan.tuning.privileged).then_some(&masks), borrowed.as_ref())
        .during("cannot mount /proc")?;
    container.enter(&working_dir).during("cannot enter the working directory")?;
    if root.read_only {
        make_read_only("/", MsFlags::MS_NODEV).during("cannot make the image read-only")?;
    }
    Ok(())
}

/// Opens the working directory. Root searches only the image itself, and the container's user the volumes.
fn open_working_directory(path: &Path, user: &Account) -> io::Result<TaskDir> {
    let in_image = TaskDir::open_in_image(path, Mounts::Reject);
    in_image.or_else(|_| user.with_access(|| TaskDir::open_in_image(path, Mounts::Enter)))
}

/// The IDs of the mounts that belong to the container alone. Devices cannot tell them from volumes, because a copied
/// image is on a file system of the host.
struct OwnMounts {
    image: Vec<u64>,
    dev: u64,
    /// Whether root may create paths only in these mounts, because the task has an ordinary user.
    confines_root: bool,
}

impl OwnMounts {
    fn find(confines_root: bool) -> io::Result<Self> {
        Ok(Self { image: vec![mount_at(Path::new("/"))?], dev: mount_at(Path::new("/dev"))?, confines_root })
    }

    fn contains(&self, mount: u64) -> bool {
        mount == self.dev || self.image.contains(&mount)
    }

    /// Gives a directory its own mount, which stays writable in a read-only image.
    fn bind_on_itself(&mut self, path: &Path) -> io::Result<()> {
        let is_in_image = self.image.contains(&mount_at(path)?);
        bind(path, path)?;
        if is_in_image {
            self.image.push(mount_at(path)?);
        }
        Ok(())
    }
}

fn mount_at(path: &Path) -> io::Result<u64> {
    syscalls::mount_id(files::locate(path)?.as_fd())
}

/// Gives the files of the task's user in the sandbox to the user of the container.
fn hand_over(sandbox: &Path, owners: &Owners<'_>) -> io::Result<()> {
    let task_uid = owners.task.map_or(0, |task| task.ids().0.as_raw());
    let (uid, gid) = owners.container.ids();
    TaskDir::open(sandbox)?.change_owners(task_uid, uid.as_raw(), gid.as_raw())
}

/// Lets the user of the container access a volume as the user of the task would. Tasks of root see the IDs of a path of the
/// host unchanged.
fn map_owners(
    request: &Mount,
    source: &OwnedFd,
    namespace: &File,
    first_id: u32,
    owners: &Owners<'_>,
) -> io::Result<()> {
    let namespace = if request.checks_access && owners.task.is_none() {
        namespace.try_clone()?
    } else {
        let map = |on_disk, own| owner_map(on_disk, own, first_id);
        let task = owners.task.map_or((0.into(), 0.into()), Account::ids);
        let own = owners.container.ids();
        create_user_namespace(&map(task.0.as_raw(), own.0.as_raw()), &map(task.1.as_raw(), own.1.as_raw()))?
    };
    match syscalls::map_mount(source.as_fd(), namespace.as_fd()) {
        // The file system cannot map IDs, as NFS. The container has the access of any other user then.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        Err(error) if syscalls::is_missing(&error) && request.read_only => Ok(()),
        Err(error) if syscalls::is_missing(&error) => Err(io::Error::other(
            "writing to this volume from an image needs Linux 5.12, or an agent with --user_namespaces=off",
        )),
        mapped => mapped,
    }
}

/// Returns a map that shows the files of `on_disk` as those of `own`, and changes no other ID up to the end of the
/// container's range: the kernel denies all writes to files of unmapped owners, even if their mode allows them.
fn owner_map(on_disk: u32, own: u32, first_id: u32) -> String {
    let low = on_disk.min(own);
    let high = on_disk.max(own);
    let mut map = format!("{on_disk} {own} 1\n");
    for range in [0..low, low + 1..high, high.saturating_add(1)..first_id + ID_COUNT] {
        if !range.is_empty() {
            map += &format!("{0} {0} {1}\n", range.start, range.len());
        }
    }
    map
}

/// Returns a detached mount of the container's terminal, if it has one. It belongs to the host, and needs a name in the image.
fn clone_terminal() -> io::Result<Option<OwnedFd>> {
    if !io::IsTerminal::is_terminal(&io::stdin()) {
        return Ok(None);
    }
    syscalls::clone_single_mount(files::locate(&ttyname(io::stdin())?)?.as_fd()).map(Some)
}

/// Mounts the image as the root of a mount namespace that has no other file system.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn change_root(overlay: &Overlay, empty_mounts: Option<&Path>) -> Result<(), StepError> {
    let Some(empty_mounts) = empty_mounts else {
        overlay.mount().during("cannot mount the image")?;
        return pivot(&overlay.directory).during("cannot change the root directory");
    };
    let image = overlay.mount_detached().during("cannot mount the image")?;
    let enter = || {
        setns(File::open(empty_mounts)?, CloneFlags::CLONE_NEWNS)?;
        unshare(CloneFlags::CLONE_NEWNS)?;
        // `pivot_root` has removed the host from this namespace already. Another call would visit all threads of the host.
        syscalls::attach_mount(image.as_fd(), files::locate(Path::new("/"))?.as_fd())?;
        fchdir(&image)?;
        io::Result::Ok(chroot(".")?)
    };
    enter().during("cannot change the root directory")
}

fn mount_new(kind: &str, target: &str, flags: MsFlags, options: &str) -> io::Result<()> {
    Ok(mount(Some(kind), target, Some(kind), flags, Some(options))?)
}

/// Mounts a path, with all mounts below it, at another path or on itself.
fn bind(source: &Path, target: &Path) -> io::Result<()> {
    let nothing = None::<&str>;
    Ok(mount(Some(source), target, nothing, MsFlags::MS_BIND | MsFlags::MS_REC, nothing)?)
}

/// Makes a mount read-only, but not those below it. `flags` replaces its other flags.
fn make_read_only(target: &str, flags: MsFlags) -> io::Result<()> {
    mount_new("none", target, flags | MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY, "")
}

/// Files that hide others. They are open, because volumes may be mounted at their paths.
struct Masks {
    null: TaskFile,
    empty_directory: TaskFile,
}

/// Creates `/dev` with the standard devices and these further ones. Changes the working directory.
#[expect(
    clippy::disallowed_methods,
    reason = "the launcher has just mounted this file system, and no task runs in it yet"
)]
fn create_devices(further: &[DeviceFile], borrowed: Option<&BorrowedMounts>) -> io::Result<Masks> {
    mount_new("tmpfs", "/dev", NO_PROGRAMS, "mode=755,size=64k")?;
    // Absolute paths would pass the overlay each time.
    std::env::set_current_dir("/dev")?;
    ["pts", "shm"].into_iter().try_for_each(fs::create_dir)?;
    let empty_directory = files::locate(Path::new("pts"))?;
    mount_new("devpts", "pts", NO_PROGRAMS, "newinstance,ptmxmode=0666,mode=0620")?;
    LINKS.iter().try_for_each(|(link, target)| symlink(target, link))?;
    further.iter().filter_map(|device| device.path.parent()).try_for_each(fs::create_dir_all)?;
    for ((name, ..), device) in DEVICES.iter().zip(borrowed.iter().flat_map(|mounts| &mounts.devices)) {
        syscalls::attach_mount(device.as_fd(), File::create_new(name)?.as_fd())?;
    }
    let standard =
        DEVICES.iter().map(|(path, major, minor)| (Path::new(path), false, makedev(*major, *minor)));
    let further = further
        .iter()
        .map(|one| (one.path.as_path(), one.block, makedev(one.major.into(), one.minor.into())));
    let mask = umask(Mode::empty());
    for (path, block, number) in standard.chain(further) {
        match mknod(
            path,
            if block { SFlag::S_IFBLK } else { SFlag::S_IFCHR },
            Mode::from_bits_truncate(0o666),
            number,
        ) {
            Err(nix::Error::EEXIST) => {}
            made => made?,
        }
    }
    umask(mask);
    Ok(Masks { null: files::locate(Path::new("null"))?, empty_directory })
}

/// Makes the cgroups of the plan readable. Returns a detached mount for [`CGROUPS`], unless a new one will do: the empty
/// mount points of the hierarchies of v1, or the cgroup v2 whose limits the container shares.
fn prepare_cgroups(plan: &LaunchPlan) -> io::Result<Option<OwnedFd>> {
    plan.cgroups.iter().chain(&plan.shared_cgroup).try_for_each(make_readable)?;
    let source = if plan.cgroups.is_empty() {
        let Some(shared) = &plan.shared_cgroup else { return Ok(None) };
        files::locate(shared)?
    } else {
        let Ok(of_host) = files::locate(Path::new(CGROUPS)) else { return Ok(None) };
        if fstatfs(&of_host)?.filesystem_type() != TMPFS_MAGIC {
            return Ok(None);
        }
        of_host
    };
    let copy = syscalls::clone_single_mount(source.as_fd())?;
    // A hierarchy that the host mounts later must not appear in the container.
    detached_mount::restrict(copy, MsFlags::MS_PRIVATE | ONLY_READABLE).map(Some)
}

/// Mounts `/sys` with the container's own cgroups, in which runtimes such as the JVM find their limits.
#[expect(
    clippy::disallowed_methods,
    reason = "the launcher has just mounted this file system, and no task runs in it yet"
)]
fn mount_sys(
    plan: &LaunchPlan,
    hierarchies: Option<OwnedFd>,
    borrowed: Option<&BorrowedMounts>,
) -> io::Result<()> {
    if let Some(borrowed) = borrowed {
        return attach_at(&borrowed.sys, "/sys");
    }
    unshare(CloneFlags::CLONE_NEWCGROUP)?;
    let flags = if plan.tuning.privileged { ONLY_DATA } else { ONLY_DATA | MsFlags::MS_RDONLY };
    mount_new("sysfs", "/sys", flags, "")?;
    if let Some(hierarchies) = hierarchies {
        return syscalls::attach_mount(hierarchies.as_fd(), files::locate(Path::new(CGROUPS))?.as_fd());
    }
    if !plan.cgroups.is_empty() {
        // The hierarchies of cgroup v1 are among the mounts of the plan.
        mount_new("tmpfs", CGROUPS, ONLY_DATA, "mode=755,size=4k")?;
        let mut hierarchies = plan.cgroups.iter().filter_map(|cgroup| hierarchy(cgroup));
        return hierarchies.try_for_each(fs::create_dir_all);
    }
    mount_new("cgroup2", CGROUPS, ONLY_DATA, "")?;
    make_readable(CGROUPS)?;
    make_read_only(CGROUPS, ONLY_DATA)
}

/// Undoes the agent's umask for a cgroup.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn make_readable(cgroup: impl AsRef<Path>) -> io::Result<()> {
    if !inherited::agent_hides_new_files() {
        return Ok(());
    }
    match fs::metadata(&cgroup)?.mode() {
        mode if mode & 0o055 == 0o055 => Ok(()),
        mode => fs::set_permissions(&cgroup, fs::Permissions::from_mode(mode | 0o055)),
    }
}

/// Replaces `/proc` by one for the PID namespace of this process, with the same protected paths. No task may run yet.
pub(super) fn replace_proc(plan: &LaunchPlan) -> io::Result<()> {
    let protected = READ_ONLY.iter().chain(&MASKED_FILES).chain(&MASKED_DIRECTORIES);
    let mut covers = Vec::new();
    for name in protected.filter(|name| !plan.tuning.privileged && !name.starts_with('/')) {
        let path = format!("/proc/{name}");
        if let Some(cover) = if_present(files::locate(Path::new(&path)))? {
            covers.push((syscalls::clone_mount(cover.as_fd())?, path));
        }
    }
    let proc = NewFileSystem::open(c"proc")?;
    proc.set(c"source", Some(c"proc"))?;
    let proc = proc.mount(MOUNT_NOSUID | MOUNT_NODEV | MOUNT_NOEXEC)?;
    umount2("/proc", MntFlags::MNT_DETACH)?;
    attach_at(&proc, "/proc")?;
    covers.iter().try_for_each(|(cover, path)| attach_at(cover, path))
}

/// Mounts `/proc`, and with `masks` protects parts of it and of `/sys`. Changes the working directory.
fn mount_proc(masks: Option<&Masks>, borrowed: Option<&BorrowedMounts>) -> io::Result<()> {
    match borrowed {
        Some(borrowed) => attach_at(&borrowed.proc, "/proc")?,
        None => mount_new("proc", "/proc", ONLY_DATA, "")?,
    }
    let Some(masks) = masks else { return Ok(()) };
    std::env::set_current_dir("/proc")?;
    // Bind mounts inherit the flags of their source.
    make_read_only(".", ONLY_DATA)?;
    READ_ONLY.map(Path::new).into_iter().try_for_each(|path| if_present(bind(path, path)).map(drop))?;
    mount_new("none", ".", ONLY_DATA | MsFlags::MS_REMOUNT | MsFlags::MS_BIND, "")?;
    let [null, empty] =
        [&masks.null, &masks.empty_directory].map(|file| format!("self/fd/{}", file.as_fd().as_raw_fd()));
    let hide = |path, mask: &str| {
        io::Result::Ok(mount(Some(mask), path, None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
    };
    MASKED_FILES.into_iter().try_for_each(|path| if_present(hide(path, &null)).map(drop))?;
    MASKED_DIRECTORIES.into_iter().try_for_each(|path| {
        if_present(hide(path, &empty).and_then(|()| make_read_only(path, ONLY_DATA))).map(drop)
    })
}

#[expect(
    clippy::disallowed_methods,
    reason = "the image is the root directory here, so the kernel confines every path"
)]
fn attach(
    request: &Mount,
    source: Option<OwnedFd>,
    owners: &[(u32, u32)],
    own: &OwnMounts,
) -> io::Result<()> {
    // Most mount points exist, and their paths are canonical already.
    let is_plain = request.target.components().all(|part| part != Component::ParentDir);
    let (point, target) = match TaskFile::locate(&request.target) {
        Ok(point) if is_plain => (point, request.target.clone()),
        _ => {
            create(&request.target, source.as_ref().map_or(Ok(true), mounts::is_directory)?, owners, own)?;
            let target = fs::canonicalize(&request.target)?;
            (TaskFile::locate(&target)?, target)
        }
    };
    if target == Path::new("/") || target.starts_with("/proc") {
        return Err(io::Error::other("the path leads to the root directory or into /proc"));
    }
    match source {
        Some(source) => syscalls::attach_mount(source.as_fd(), point.as_fd()),
        None => {
            let (flags, options) = mounts::options(request);
            Ok(mount(
                request.kind.as_deref(),
                &target,
                request.kind.as_deref(),
                flags,
                Some(options.as_str()),
            )?)
        }
    }
}

/// Creates a missing path as the first of these owners that may: root cannot write to a volume with mapped IDs.
/// For an ordinary user, root creates paths only in the `own` mounts: volumes may be directories of the host.
#[expect(
    clippy::disallowed_methods,
    reason = "the image is the root directory here, so the kernel confines every path"
)]
fn create(path: &Path, directory: bool, owners: &[(u32, u32)], own: &OwnMounts) -> io::Result<()> {
    let missing: Vec<&Path> = path.ancestors().take_while(|path| !path.exists()).collect();
    for part in missing.into_iter().rev() {
        let (parent, name) = part.parent().zip(part.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
        // In a volume, a process of the host may change the path. So the mount is that of the open parent.
        let make = |is_root: bool| {
            let parent = TaskDir::open_in_image(parent, Mounts::Enter)?;
            if is_root && own.confines_root && !own.contains(syscalls::mount_id(parent.as_fd())?) {
                return Err(io::Error::from(io::ErrorKind::PermissionDenied));
            }
            if directory || part != path {
                parent.create_directory(name, 0o777)?;
            } else {
                parent.create_file(name, 0o666)?;
            }
            Ok(parent)
        };
        let make_as = |&(uid, gid): &(u32, u32)| {
            let own_gid = setfsgid(gid.into());
            let own_uid = setfsuid(uid.into());
            let made = make(uid == 0);
            setfsuid(own_uid);
            setfsgid(own_gid);
            made.is_ok()
        };
        if owners.iter().any(make_as) {
            continue;
        }
        let parent = make(true)?;
        // In a volume, a process of the host could have put another file in its place.
        if own.image.contains(&syscalls::mount_id(parent.as_fd())?) {
            let (uid, gid) = owners[0];
            parent.resolve(name, Create::Nothing)?.set_owner(uid, Some(gid))?;
        }
    }
    Ok(())
}
