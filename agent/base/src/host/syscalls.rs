//! System calls for which `nix` has no safe wrapper: processes, process descriptors, mounts by descriptor,
//! and capabilities. Contains no policy.

#![allow(unsafe_code, reason = "each function is one system call whose arguments are built here")]

use std::ffi::{CStr, c_int, c_long, c_uint, c_ulong};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::sync::atomic::AtomicU64;

use nix::libc;
use nix::mount::MsFlags;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::unistd::Pid;

/// The parent of the calling process becomes the parent of the new one.
pub const CLONE_PARENT: u64 = libc::CLONE_PARENT as u64;
/// New PID namespace.
pub const CLONE_NEWPID: u64 = libc::CLONE_NEWPID as u64;
/// New namespace of System V IPC objects and POSIX message queues.
pub const CLONE_NEWIPC: u64 = libc::CLONE_NEWIPC as u64;
/// New user namespace.
pub const CLONE_NEWUSER: u64 = libc::CLONE_NEWUSER as u64;
/// New mount namespace.
pub const CLONE_NEWNS: u64 = libc::CLONE_NEWNS as u64;
/// The new process starts in a given cgroup. Defined here because the constant of `libc` overflows its type.
const CLONE_INTO_CGROUP: u64 = 0x2_0000_0000;
/// `SECBIT_NOROOT` of `linux/securebits.h`: the root user has no capabilities by default.
pub const NOROOT: u64 = 1;

/// `MOUNT_ATTR_*` of `linux/mount.h`.
pub const MOUNT_NOSUID: u64 = 0x2;
pub const MOUNT_NODEV: u64 = 0x4;
pub const MOUNT_NOEXEC: u64 = 0x8;
const MOUNT_IDMAP: u64 = 0x10_0000;

/// `PIDFD_GET_INFO` of `linux/pidfd.h`, with the size of the first version of `struct pidfd_info`.
const PIDFD_GET_INFO: c_ulong = 0xc040_ff0b;
/// `PIDFD_INFO_EXIT` of `linux/pidfd.h`.
const PIDFD_INFO_EXIT: u64 = 1 << 3;

/// First version of `struct pidfd_info`.
#[repr(C)]
#[derive(Default)]
struct PidfdInfo {
    mask: u64,
    cgroup: u64,
    ids: [u32; 11],
    exit_code: i32,
}

// The request has the number of bytes that the kernel may write.
const _: () = assert!(size_of::<PidfdInfo>() == (PIDFD_GET_INFO as usize >> 16) & 0x3fff);

/// `struct mount_attr` of `linux/mount.h`.
#[repr(C)]
#[derive(Default)]
struct MountAttributes {
    set: u64,
    clear: u64,
    propagation: u64,
    user_namespace: u64,
}

/// `struct __user_cap_header_struct` of `linux/capability.h`.
#[repr(C)]
struct CapabilityHeader {
    version: u32,
    pid: c_int,
}

/// `struct __user_cap_data_struct` of `linux/capability.h`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
struct CapabilityData {
    effective: u32,
    permitted: u32,
    inheritable: u32,
}

/// `_LINUX_CAPABILITY_VERSION_3` of `linux/capability.h`.
const CAPABILITY_VERSION: u32 = 0x2008_0522;

fn checked(returned: c_long) -> io::Result<c_long> {
    if returned < 0 { Err(io::Error::last_os_error()) } else { Ok(returned) }
}

fn descriptor(returned: c_long) -> io::Result<OwnedFd> {
    let fd = checked(returned)?;
    // SAFETY: the kernel has just created this descriptor, so nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(fd as RawFd) })
}

/// `struct fsxattr` of `linux/fs.h`.
#[repr(C)]
#[derive(Default)]
pub(super) struct InodeAttributes {
    pub(super) flags: u32,
    extents: [u32; 2],
    pub(super) project: u32,
    rest: [u32; 3],
}

/// `struct if_dqblk` of `linux/quota.h`.
#[repr(C)]
#[derive(Default)]
pub(super) struct QuotaRecord {
    hard_limit_kib: u64,
    soft_limit_kib: u64,
    pub(super) used_bytes: u64,
    inode_limits: [u64; 2],
    pub(super) used_inodes: u64,
    deadlines: [u64; 2],
    valid_fields: u32,
}

/// `struct fs_quota_stat` of `linux/dqblk_xfs.h`.
type QuotaStatus = [u16; 40];

pub(super) fn inode_attributes(file: BorrowedFd<'_>) -> io::Result<InodeAttributes> {
    const FS_IOC_FSGETXATTR: c_ulong = 0x801c_581f;
    let mut attributes = InodeAttributes::default();
    // SAFETY: the request writes one `struct fsxattr`.
    checked(unsafe {
        libc::syscall(libc::SYS_ioctl, file.as_raw_fd(), FS_IOC_FSGETXATTR, &raw mut attributes)
    })?;
    Ok(attributes)
}

pub(super) fn set_inode_attributes(file: BorrowedFd<'_>, attributes: &InodeAttributes) -> io::Result<()> {
    const FS_IOC_FSSETXATTR: c_ulong = 0x401c_5820;
    // SAFETY: the request reads one `struct fsxattr`.
    checked(unsafe {
        libc::syscall(libc::SYS_ioctl, file.as_raw_fd(), FS_IOC_FSSETXATTR, std::ptr::from_ref(attributes))
    })
    .map(drop)
}

/// Runs a command for the project quotas of the file system that has a file.
///
/// # Safety
/// `T` must consist of integers, and be at least as large as the argument of the command.
unsafe fn project_command<T>(
    file: BorrowedFd<'_>,
    command: c_uint,
    project: u32,
    mut argument: T,
) -> io::Result<T> {
    const PRJQUOTA: c_uint = 2;
    // SAFETY: the caller guarantees the size of the argument.
    checked(unsafe {
        libc::syscall(
            libc::SYS_quotactl_fd,
            file.as_raw_fd(),
            command << 8 | PRJQUOTA,
            project,
            &raw mut argument,
        )
    })?;
    Ok(argument)
}

pub(super) fn enforces_project_quotas(file: BorrowedFd<'_>) -> io::Result<bool> {
    const Q_XGETQSTAT: c_uint = 0x5805;
    const FS_QUOTA_PDQ_ENFD: u16 = 1 << 5;
    // SAFETY: the command writes one `struct fs_quota_stat`.
    let [_version, flags, ..] = unsafe { project_command::<QuotaStatus>(file, Q_XGETQSTAT, 0, [0; _]) }?;
    Ok(flags & FS_QUOTA_PDQ_ENFD != 0)
}

pub(super) fn project_quota(file: BorrowedFd<'_>, project: u32) -> io::Result<QuotaRecord> {
    const Q_GETQUOTA: c_uint = 0x80_0007;
    // SAFETY: the command writes one `struct if_dqblk`.
    unsafe { project_command(file, Q_GETQUOTA, project, QuotaRecord::default()) }
}

/// Sets the hard limit of a project; 0 removes it.
pub(super) fn set_project_limit(file: BorrowedFd<'_>, project: u32, hard_limit_kib: u64) -> io::Result<()> {
    const Q_SETQUOTA: c_uint = 0x80_0008;
    let record = QuotaRecord { hard_limit_kib, valid_fields: libc::QIF_BLIMITS, ..QuotaRecord::default() };
    // SAFETY: the command reads one `struct if_dqblk`.
    unsafe { project_command(file, Q_SETQUOTA, project, record) }.map(drop)
}

/// Forks this process, which must be single-threaded unless the new one makes only system calls.
/// Returns the ID of the new process, or `None` in the new
/// process.
pub fn clone_process(flags: u64, cgroup: Option<BorrowedFd<'_>>) -> io::Result<Option<i32>> {
    // SAFETY: all zeros is a valid `clone_args`: no flags, no pointers.
    let mut arguments: libc::clone_args = unsafe { std::mem::zeroed() };
    arguments.flags = flags;
    if flags & CLONE_PARENT == 0 {
        arguments.exit_signal = libc::SIGCHLD as u64;
    }
    if let Some(cgroup) = cgroup {
        arguments.flags |= CLONE_INTO_CGROUP;
        arguments.cgroup = cgroup.as_raw_fd() as u64;
    }
    // SAFETY: `arguments` outlives the call. Without CLONE_VM and a stack, the new process continues here
    // with a copy of all memory. That copy is consistent, because no other thread could hold a lock.
    let forked = checked(unsafe {
        libc::syscall(libc::SYS_clone3, &raw const arguments, size_of::<libc::clone_args>())
    });
    match forked {
        Err(error) if is_missing(&error) => clone_with_older_call(flags, cgroup),
        forked => forked.map(|pid| (pid != 0).then_some(pid as i32)),
    }
}

/// Works like [`clone_process`] under seccomp profiles that hide `clone3`, as those of Docker and of Meseta's own images do.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn clone_with_older_call(flags: u64, cgroup: Option<BorrowedFd<'_>>) -> io::Result<Option<i32>> {
    let mut gate = cgroup.map(|_| io::pipe()).transpose()?;
    // SAFETY: as in `clone_process`. All pointers are null.
    let pid = checked(unsafe {
        libc::syscall(libc::SYS_clone, flags | libc::SIGCHLD as u64, 0_usize, 0_usize, 0_usize, 0_usize)
    })? as i32;
    // The new process waits until it has been moved, so that no child of it can escape.
    if let Some((mut reader, writer)) = gate.take_if(|_| pid == 0) {
        drop(writer);
        io::copy(&mut reader, &mut io::sink())?;
    }
    if let Some(cgroup) = cgroup.filter(|_| pid != 0) {
        std::fs::write(format!("/proc/self/fd/{}/cgroup.procs", cgroup.as_raw_fd()), pid.to_string())
            .inspect_err(|_| _ = kill(Pid::from_raw(pid), Signal::SIGKILL))?;
    }
    Ok((pid != 0).then_some(pid))
}

/// Returns whether a call has failed because the kernel is too old for it.
pub fn is_missing(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::ENOSYS)
}

/// Adds advice to the error of a call that the kernel does not have.
pub fn explain_old_kernel(error: io::Error) -> io::Error {
    if !is_missing(&error) {
        return error;
    }
    io::Error::new(
        error.kind(),
        "this host's kernel is too old; install Linux 5.10, Red Hat 8.9, or a later version",
    )
}

/// Maps the first eight bytes of a file for the life of this process and its forks. The file must have that length, and keep it.
pub fn map_word(file: &std::fs::File) -> io::Result<&'static AtomicU64> {
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let anywhere = std::ptr::null_mut();
    // SAFETY: the kernel chooses an unused address.
    let address =
        unsafe { libc::mmap(anywhere, size_of::<u64>(), access, libc::MAP_SHARED, file.as_raw_fd(), 0) };
    if address == libc::MAP_FAILED {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the page is aligned and never unmapped, and all who map it use atomic operations.
    Ok(unsafe { AtomicU64::from_ptr(address.cast()) })
}

/// Reports whether a word of [`map_word`] can be changed. On a full file system that copies on write, that would raise SIGBUS.
pub fn is_writable(word: &AtomicU64) -> bool {
    // SAFETY: the word starts a mapped page, whose content stays as it is.
    let result = unsafe { libc::madvise(word.as_ptr().cast(), size_of::<u64>(), libc::MADV_POPULATE_WRITE) };
    // Kernels before 5.14 do not know this advice.
    result == 0 || nix::Error::last() != nix::Error::EFAULT
}

/// Exits at once, without running destructors or exit handlers.
pub fn exit(status: u8) -> ! {
    // SAFETY: takes a number and does not return.
    unsafe { libc::_exit(status.into()) }
}

/// Takes ownership of a descriptor that was received over a socket.
pub(crate) fn own_received(fd: RawFd) -> OwnedFd {
    // SAFETY: the kernel created the descriptor when the message was received, and the caller passes it on
    // once.
    unsafe { OwnedFd::from_raw_fd(fd) }
}

/// Opens a process descriptor (pidfd), which becomes readable when the process exits.
pub(super) fn open_process(pid: i32) -> io::Result<OwnedFd> {
    // SAFETY: takes no pointers.
    descriptor(unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) })
}

/// Opens the user namespace to which another namespace belongs.
pub fn owner_of_namespace(namespace: BorrowedFd<'_>) -> io::Result<OwnedFd> {
    // SAFETY: this request takes no argument.
    descriptor(unsafe { libc::ioctl(namespace.as_raw_fd(), libc::NS_GET_USERNS) }.into())
}

/// Sends a signal to a process, if it has not exited.
pub(super) fn signal_process(process: BorrowedFd<'_>, signal: nix::sys::signal::Signal) {
    let null = std::ptr::null::<libc::siginfo_t>();
    // SAFETY: a null `siginfo` is allowed.
    unsafe { libc::syscall(libc::SYS_pidfd_send_signal, process.as_raw_fd(), signal as c_int, null, 0) };
}

/// Returns the wait status of a process that another process has reaped, or `None` if the kernel does not
/// know or support it.
pub fn wait_status(process: BorrowedFd<'_>) -> Option<i32> {
    let mut info = PidfdInfo { mask: PIDFD_INFO_EXIT, ..PidfdInfo::default() };
    // SAFETY: `info` has the size that the request number encodes, and outlives the call.
    let returned = unsafe { libc::ioctl(process.as_raw_fd(), PIDFD_GET_INFO, &raw mut info) };
    (returned == 0 && info.mask & PIDFD_INFO_EXIT != 0).then_some(info.exit_code)
}

/// Unlocks and opens the device that belongs to the master of a pseudo-terminal.
pub(crate) fn open_terminal_device(master: BorrowedFd<'_>) -> io::Result<OwnedFd> {
    let flags = libc::O_RDWR | libc::O_NOCTTY | libc::O_CLOEXEC;
    // SAFETY: takes numbers only.
    checked(unsafe { libc::unlockpt(master.as_raw_fd()) }.into())?;
    // SAFETY: this request takes numbers only.
    descriptor(unsafe { libc::ioctl(master.as_raw_fd(), libc::TIOCGPTPEER, flags) }.into())
}

/// Sets the size of a terminal. The kernel sends SIGWINCH to its foreground processes.
pub fn resize_terminal(terminal: BorrowedFd<'_>, rows: u16, columns: u16) -> io::Result<()> {
    let size = libc::winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: `size` outlives the call.
    checked(unsafe { libc::ioctl(terminal.as_raw_fd(), libc::TIOCSWINSZ, &raw const size) }.into()).map(drop)
}

/// Makes the standard input the controlling terminal of this session leader.
pub fn control_terminal() -> io::Result<()> {
    // SAFETY: this request takes numbers only.
    checked(unsafe { libc::ioctl(libc::STDIN_FILENO, libc::TIOCSCTTY, 0) }.into()).map(drop)
}

/// Clones a mount, with all mounts below it, without attaching the copy anywhere.
pub fn clone_mount(path: BorrowedFd<'_>) -> io::Result<OwnedFd> {
    open_tree(path, libc::AT_RECURSIVE as c_uint)
}

/// Works like [`clone_mount`], but without the mounts below it.
pub fn clone_single_mount(path: BorrowedFd<'_>) -> io::Result<OwnedFd> {
    open_tree(path, 0)
}

fn open_tree(path: BorrowedFd<'_>, flags: c_uint) -> io::Result<OwnedFd> {
    let flags = flags | libc::AT_EMPTY_PATH as c_uint | libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC;
    // SAFETY: the path is a literal.
    descriptor(unsafe { libc::syscall(libc::SYS_open_tree, path.as_raw_fd(), c"".as_ptr(), flags) })
        .map_err(explain_old_kernel)
}

/// Sets attributes of a mount and of all mounts below it. An empty propagation changes nothing.
pub(super) fn set_mount_attributes(mount: BorrowedFd<'_>, propagation: MsFlags, set: u64) -> io::Result<()> {
    change_mount(
        mount,
        MountAttributes { set, propagation: propagation.bits(), ..MountAttributes::default() },
    )
}

/// A file system that is being configured. Source: Linux, `fsopen(2)`.
pub struct NewFileSystem(OwnedFd);

impl NewFileSystem {
    pub fn open(kind: &CStr) -> io::Result<Self> {
        const CLOSE_ON_EXEC: c_uint = 1;
        // SAFETY: `kind` outlives the call.
        descriptor(unsafe { libc::syscall(libc::SYS_fsopen, kind.as_ptr(), CLOSE_ON_EXEC) }).map(Self)
    }

    /// Sets an option, or a flag if there is no value.
    pub fn set(&self, name: &CStr, value: Option<&CStr>) -> io::Result<()> {
        const SET_FLAG: c_uint = 0;
        const SET_STRING: c_uint = 1;
        self.configure(if value.is_some() { SET_STRING } else { SET_FLAG }, Some(name), value)
    }

    /// Creates the file system, and returns a detached mount of it with these attributes.
    pub fn mount(self, attributes: u64) -> io::Result<OwnedFd> {
        const CREATE: c_uint = 6;
        const CLOSE_ON_EXEC: c_uint = 1;
        self.configure(CREATE, None, None)?;
        // SAFETY: takes numbers only.
        descriptor(unsafe { libc::syscall(libc::SYS_fsmount, self.0.as_raw_fd(), CLOSE_ON_EXEC, attributes) })
    }

    fn configure(&self, command: c_uint, name: Option<&CStr>, value: Option<&CStr>) -> io::Result<()> {
        let [name, value] = [name, value].map(|text| text.map_or(std::ptr::null(), CStr::as_ptr));
        // SAFETY: the strings outlive the call. Commands that need none require null pointers.
        checked(unsafe { libc::syscall(libc::SYS_fsconfig, self.0.as_raw_fd(), command, name, value, 0) })
            .map(drop)
    }
}

/// Maps the owners of the files of a detached mount, as a user namespace maps its IDs.
pub fn map_mount(mount: BorrowedFd<'_>, namespace: BorrowedFd<'_>) -> io::Result<()> {
    let user_namespace = namespace.as_raw_fd() as u64;
    change_mount(mount, MountAttributes { set: MOUNT_IDMAP, user_namespace, ..MountAttributes::default() })
}

fn change_mount(mount: BorrowedFd<'_>, attributes: MountAttributes) -> io::Result<()> {
    let flags = libc::AT_EMPTY_PATH | libc::AT_RECURSIVE;
    // SAFETY: the path is a literal; `attributes` outlives the call, and its size is passed.
    checked(unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            mount.as_raw_fd(),
            c"".as_ptr(),
            flags,
            &raw const attributes,
            size_of::<MountAttributes>(),
        )
    })
    .map(drop)
}

/// Attaches a detached mount at a path.
pub fn attach_mount(mount: BorrowedFd<'_>, path: BorrowedFd<'_>) -> io::Result<()> {
    let empty_from: c_uint = 0x4;
    let empty_to: c_uint = 0x40;
    let from = mount.as_raw_fd();
    let to = path.as_raw_fd();
    // SAFETY: the paths are literals.
    checked(unsafe {
        libc::syscall(libc::SYS_move_mount, from, c"".as_ptr(), to, c"".as_ptr(), empty_from | empty_to)
    })
    .map(drop)
}

/// Installs a filter of system calls for the calling thread and its later children.
pub fn set_seccomp_filter(filter: &[libc::sock_filter]) -> io::Result<()> {
    let len = filter.len().try_into().map_err(|_| io::ErrorKind::InvalidInput)?;
    let program = libc::sock_fprog { len, filter: filter.as_ptr().cast_mut() };
    // SAFETY: `program` and the instructions outlive the call, which only reads them.
    checked(unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, 0, &raw const program) })
        .map(drop)
}

/// Lets a program start in a session of its own. The agent reaps only those orphans that are in other sessions.
pub fn start_in_new_session(command: &mut std::process::Command) {
    use std::os::unix::process::CommandExt;
    // SAFETY: `setsid` is safe between `fork` and `exec`, and the conversion of its error allocates nothing.
    unsafe { command.pre_exec(|| nix::unistd::setsid().map(drop).map_err(io::Error::from)) };
}

/// Returns the ID of the mount that contains a file, as `/proc/PID/mountinfo` shows it.
pub fn mount_id(file: BorrowedFd<'_>) -> io::Result<u64> {
    use rustix::fs::{AtFlags, StatxFlags, statx};
    match statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID) {
        Ok(status) if status.stx_mask & StatxFlags::MNT_ID.bits() != 0 => Ok(status.stx_mnt_id),
        Ok(_) | Err(rustix::io::Errno::NOSYS) => mount_id_in_proc(file),
        Err(error) => Err(error.into()),
    }
}

/// Works like [`mount_id`] before Linux 5.8. Needs root, because an image has no `/proc` while it is prepared.
fn mount_id_in_proc(file: BorrowedFd<'_>) -> io::Result<u64> {
    use rustix::fs::{Mode, OFlags, openat};
    let proc = NewFileSystem::open(c"proc")?.mount(0)?;
    let path = format!("thread-self/fdinfo/{}", file.as_raw_fd());
    let details = io::read_to_string(std::fs::File::from(openat(
        &proc,
        path.as_str(),
        OFlags::CLOEXEC,
        Mode::empty(),
    )?))?;
    let id = details.lines().find_map(|line| line.strip_prefix("mnt_id:")?.trim().parse().ok());
    id.ok_or(io::ErrorKind::Unsupported.into())
}

/// Waits until a descriptor is readable, and returns the index of the first such one. Returns `None` at the timeout.
pub fn wait_readable(
    descriptors: &[BorrowedFd<'_>],
    timeout: Option<std::time::Duration>,
) -> io::Result<Option<usize>> {
    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
    let mut polled: Vec<_> = descriptors.iter().map(|fd| PollFd::new(*fd, PollFlags::POLLIN)).collect();
    let timeout = timeout.and_then(|timeout| timeout.try_into().ok()).unwrap_or(PollTimeout::NONE);
    loop {
        match poll(&mut polled, timeout) {
            Err(nix::Error::EINTR) => {}
            ready => return Ok(ready.map(|_| polled.iter().position(|fd| fd.any() == Some(true)))?),
        }
    }
}

/// Returns the soft and the hard value of a resource limit of this process.
pub fn rlimit(number: u32) -> io::Result<(u64, u64)> {
    let mut limit = libc::rlimit64 { rlim_cur: 0, rlim_max: 0 };
    let this_process: c_int = 0;
    let unchanged = std::ptr::null::<libc::rlimit64>();
    // SAFETY: `limit` outlives the call; the null pointer means that nothing is set.
    checked(unsafe { libc::syscall(libc::SYS_prlimit64, this_process, number, unchanged, &raw mut limit) })?;
    Ok((limit.rlim_cur, limit.rlim_max))
}

/// Sets a resource limit of this process.
pub fn set_rlimit(number: u32, soft: u64, hard: u64) -> io::Result<()> {
    let limit = libc::rlimit64 { rlim_cur: soft, rlim_max: hard };
    let null = std::ptr::null_mut::<libc::rlimit64>();
    // SAFETY: `limit` outlives the call; the null pointer means that the old limit is not returned.
    checked(unsafe { libc::syscall(libc::SYS_prlimit64, 0, number, &raw const limit, null) }).map(drop)
}

fn prctl(option: c_int, second: c_ulong, third: c_ulong) -> io::Result<()> {
    let zero: c_ulong = 0;
    // SAFETY: all options that are used here take numbers only.
    checked(unsafe { libc::prctl(option, second, third, zero, zero) }.into()).map(drop)
}

/// Returns whether the kernel has a capability with this number.
pub fn is_capability(capability: u8) -> bool {
    prctl(libc::PR_CAPBSET_READ, capability.into(), 0).is_ok()
}

/// Returns the permitted capabilities of this process as a bit mask.
pub fn permitted_capabilities() -> io::Result<u64> {
    let mut header = CapabilityHeader { version: CAPABILITY_VERSION, pid: 0 };
    let mut data = [CapabilityData::default(); 2];
    // SAFETY: both outlive the call; this version of the header implies two elements of `data`.
    checked(unsafe { libc::syscall(libc::SYS_capget, &raw mut header, data.as_mut_ptr()) })?;
    Ok(u64::from(data[1].permitted) << 32 | u64::from(data[0].permitted))
}

/// Removes a capability from the bounding set, so that this process can never gain it again.
pub fn drop_bounding(capability: u8) -> io::Result<()> {
    prctl(libc::PR_CAPBSET_DROP, capability.into(), 0)
}

/// Makes a capability survive the execution of a program that has no capabilities of its own.
pub fn raise_ambient(capability: u8) -> io::Result<()> {
    prctl(libc::PR_CAP_AMBIENT, libc::PR_CAP_AMBIENT_RAISE as c_ulong, capability.into())
}

/// Sets the secure bits, which define the privileges of the root user.
pub fn set_secure_bits(bits: u64) -> io::Result<()> {
    prctl(libc::PR_SET_SECUREBITS, bits, 0)
}

/// Sets the effective and permitted, and the inheritable capabilities of this process, as bit masks.
pub fn set_capabilities(effective: u64, inheritable: u64) -> io::Result<()> {
    let header = CapabilityHeader { version: CAPABILITY_VERSION, pid: 0 };
    let half = |shift: u32| CapabilityData {
        effective: (effective >> shift) as u32,
        permitted: (effective >> shift) as u32,
        inheritable: (inheritable >> shift) as u32,
    };
    let data = [half(0), half(32)];
    // SAFETY: both outlive the call; this version of the header implies two elements of `data`.
    checked(unsafe { libc::syscall(libc::SYS_capset, &raw const header, data.as_ptr()) }).map(drop)
}

/// The nice value, the scheduling policy and the I/O priority of a thread, as the kernel encodes them.
#[derive(Debug, PartialEq, Eq)]
pub struct Priorities([c_long; 3]);

/// Returns the priorities of the calling thread.
pub fn priorities() -> io::Result<Priorities> {
    let this_process: c_int = 1;
    let zero: c_int = 0;
    // SAFETY: all three take numbers only.
    Ok(Priorities(unsafe {
        [
            checked(libc::syscall(libc::SYS_getpriority, libc::PRIO_PROCESS, zero))?,
            checked(libc::syscall(libc::SYS_sched_getscheduler, zero))?,
            checked(libc::syscall(libc::SYS_ioprio_get, this_process, zero))?,
        ]
    }))
}

/// Gives this process the default nice value, scheduling policy and I/O priority.
pub fn reset_priorities() -> io::Result<()> {
    // SAFETY: all zeros is a valid `sched_param`.
    let parameters: libc::sched_param = unsafe { std::mem::zeroed() };
    // SAFETY: `parameters` outlives the call.
    checked(unsafe { libc::sched_setscheduler(0, libc::SCHED_OTHER, &raw const parameters) }.into())?;
    let this_process: c_int = 1;
    let zero: c_int = 0;
    // SAFETY: takes numbers only: `IOPRIO_WHO_PROCESS`, this process, and no class.
    checked(unsafe { libc::syscall(libc::SYS_ioprio_set, this_process, zero, zero) })?;
    // SAFETY: takes numbers only.
    checked(unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, 0) }.into()).map(drop)
}

/// `struct sigaction` of the kernel, which differs from that of the C library.
#[repr(C)]
#[derive(Default)]
struct SignalAction {
    handler: usize,
    flags: c_ulong,
    restorer: usize,
    mask: u64,
}

/// Runs `work` with the highest priority of this thread that ordinary processes have. Without the privilege for it,
/// the priority stays as it is.
pub fn with_priority<T>(work: impl FnOnce() -> T) -> T {
    const HIGHEST: c_int = -20;
    let set = |nice: c_int| {
        // SAFETY: takes numbers only. Linux applies it to the calling thread.
        unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, nice) }
    };
    // SAFETY: takes numbers only. The kernel returns 20 minus the nice value.
    let before = unsafe { libc::syscall(libc::SYS_getpriority, libc::PRIO_PROCESS, 0) };
    let raised = set(HIGHEST) == 0;
    let result = work();
    if raised {
        set(20 - c_int::try_from(before).unwrap_or(20));
    }
    result
}

/// Restores the default actions of ignored signals, and unblocks all signals. `exec` keeps both.
///
/// SIGPIPE stays ignored, as in every Rust program: supervisors are forks of the caller, and expect
/// an error from a closed pipe. [`std::process::Command`] restores its default for the programs that they start.
pub fn reset_signals() -> io::Result<()> {
    const MASK_BYTES: usize = size_of::<u64>();
    let null = std::ptr::null_mut::<SignalAction>();
    for signal in 1..=64 {
        let mut current = SignalAction::default();
        // SAFETY: `current` outlives the call; the null pointer means that the action is not changed.
        unsafe { libc::syscall(libc::SYS_rt_sigaction, signal, null, &raw mut current, MASK_BYTES) };
        if current.handler == libc::SIG_IGN && signal != libc::SIGPIPE {
            let default = SignalAction::default();
            // SAFETY: `default` outlives the call; the null pointer means that the old action is not returned.
            unsafe { libc::syscall(libc::SYS_rt_sigaction, signal, &raw const default, null, MASK_BYTES) };
        }
    }
    Ok(SigSet::empty().thread_set_mask()?)
}

/// Installs a handler, which must make only system calls and atomic operations. Interrupted calls continue.
pub fn handle_signal(signal: Signal, handler: extern "C" fn(c_int)) -> io::Result<()> {
    use nix::sys::signal::{SaFlags, SigAction, SigHandler, sigaction};
    let action = SigAction::new(SigHandler::Handler(handler), SaFlags::SA_RESTART, SigSet::empty());
    // SAFETY: the handler neither allocates memory nor takes a lock, and the earlier action is not used.
    Ok(unsafe { sigaction(signal, &action) }.map(drop)?)
}

/// Marks all open descriptors from this number on to be closed on `exec`.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
pub fn close_on_exec_from(first: c_int) -> io::Result<()> {
    // `close_range` can do this only since Linux 5.11.
    for entry in std::fs::read_dir("/proc/self/fd")? {
        let number: c_int = entry?.file_name().to_string_lossy().parse().map_err(io::Error::other)?;
        if number >= first {
            // SAFETY: takes numbers only.
            checked(unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) }.into())?;
        }
    }
    Ok(())
}

/// Closes all descriptors but the standard streams, runs `main`, and exits with its status. Returns only if nothing was
/// closed. The process must have one thread, and `main` must use no descriptor that was open before.
pub fn exit_after_closing_files(main: impl FnOnce() -> u8) -> io::Error {
    let first: c_uint = 3;
    // SAFETY: the owners of the descriptors never run again, because this function does not return after a success.
    match checked(unsafe { libc::syscall(libc::SYS_close_range, first, c_uint::MAX, 0) }) {
        Ok(_) => exit(main()),
        Err(error) => explain_old_kernel(error),
    }
}

/// Gives this process a new keyring for its session, so that it has no keys of the agent or of other containers.
pub fn new_session_keyring() -> io::Result<()> {
    let null = std::ptr::null::<libc::c_char>();
    // SAFETY: a null name creates an anonymous keyring.
    checked(unsafe { libc::syscall(libc::SYS_keyctl, libc::KEYCTL_JOIN_SESSION_KEYRING as c_long, null) })
        .map(drop)
}

/// Sets the supplementary groups of the calling thread. The C library would set those of all threads.
pub(super) fn set_groups_of_thread(groups: &[u32]) -> io::Result<()> {
    // SAFETY: the kernel reads as many IDs as the slice has.
    checked(unsafe { libc::syscall(libc::SYS_setgroups, groups.len(), groups.as_ptr()) }).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::kernel_layout::{check, has_value, same_offsets};

    #[test]
    fn structs_are_those_of_the_kernel() {
        check(
            &["linux/capability.h", "linux/dqblk_xfs.h", "linux/fs.h", "linux/mount.h", "linux/quota.h"],
            &[
                has_value("sizeof(struct mount_attr)", size_of::<MountAttributes>()),
                same_offsets!(MountAttributes = "struct mount_attr" {
                    set: "attr_set", clear: "attr_clr", propagation: "propagation", user_namespace: "userns_fd"
                }),
                has_value("sizeof(struct __user_cap_header_struct)", size_of::<CapabilityHeader>()),
                has_value("sizeof(struct __user_cap_data_struct)", size_of::<CapabilityData>()),
                same_offsets!(CapabilityData = "struct __user_cap_data_struct" {
                    effective: "effective", permitted: "permitted", inheritable: "inheritable"
                }),
                has_value("sizeof(struct fsxattr)", size_of::<InodeAttributes>()),
                same_offsets!(InodeAttributes = "struct fsxattr" { flags: "fsx_xflags", project: "fsx_projid" }),
                has_value("sizeof(struct if_dqblk)", size_of::<QuotaRecord>()),
                same_offsets!(QuotaRecord = "struct if_dqblk" {
                    hard_limit_kib: "dqb_bhardlimit", used_bytes: "dqb_curspace", used_inodes: "dqb_curinodes",
                    valid_fields: "dqb_valid"
                }),
                has_value("sizeof(struct fs_quota_stat)", size_of::<QuotaStatus>()),
            ],
        );
        check(
            &["asm/posix_types.h", "stddef.h", "asm/signal.h"],
            &[
                has_value("sizeof(struct sigaction)", size_of::<SignalAction>()),
                same_offsets!(SignalAction = "struct sigaction" { handler: "sa_handler", mask: "sa_mask" }),
            ],
        );
    }
}
