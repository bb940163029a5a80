//! Finds, signals and reaps the processes of tasks. The only module of this crate that uses `nix`.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::CString;
use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libactor::sync::lock;
use linux::procfs::{Environment, Matches, ProcessTable, Search, Stat, children, descendants, newest};
use linux::reaping;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::stat::{Mode, umask};
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::{
    AccessFlags, Gid, Pid, Uid, User, access, geteuid, getgrouplist, getpgid, getpgrp, setgid, setgroups,
    setuid,
};
use protocol::container::ProcessLimit;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

use crate::error::LaunchFailure;

/// Delay between two searches for the remaining processes of a task that was killed.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Maximum number of such searches. Processes that are still running then do not react to SIGKILL.
const MAX_POLLS: u32 = 1_000;
/// Maximum number of consecutive searches that find only processes whose environment cannot be read. A process has no
/// readable environment during `exec`, which takes far less time than this, also on a busy host.
const MAX_UNKNOWN_POLLS: u32 = 500;
/// Number of the latest process IDs that each round of a search tries first.
const NEWEST_PROCESSES: usize = 64;

/// The signal at which a logger in this process stores the last output, and then ends the process.
const LOGGER_END: Signal = Signal::SIGSTKFLT;
/// Time that the logger has for that.
const LOGGER_GRACE: Duration = Duration::from_secs(2);

/// Identifies the processes that belong to a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TaskScope {
    /// All descendants of this process: it is a child subreaper and runs only this task.
    AllDescendants,
    /// The descendants of the task's first process, its process group, and all processes with this `NAME=value` in their
    /// environment. For several tasks in one process.
    Marked(String),
}

/// The children whose exit status other code awaits: they must not be reaped here. Clones share one set.
#[derive(Clone, Debug, Default)]
pub(crate) struct AwaitedChildren(Arc<AwaitedPids>);

#[derive(Debug, Default)]
struct AwaitedPids {
    pids: Mutex<BTreeSet<i32>>,
    removed: Notify,
}

/// Keeps a child in [`AwaitedChildren`] until it is dropped.
#[derive(Debug)]
pub(crate) struct AwaitedChild {
    pid: i32,
    awaited: Arc<AwaitedPids>,
}

impl Drop for AwaitedChild {
    fn drop(&mut self) {
        lock(&self.awaited.pids).remove(&self.pid);
        self.awaited.removed.notify_one();
    }
}

impl AwaitedChildren {
    /// Adds a child that was just started.
    pub(crate) fn add(&self, pid: i32) -> AwaitedChild {
        lock(&self.0.pids).insert(pid);
        AwaitedChild { pid, awaited: self.0.clone() }
    }

    /// Reaps orphans that this process has adopted. A task that runs for a long time may leave many of them, and each
    /// holds a process ID until it is reaped.
    ///
    /// This process must be a subreaper or the init process of a PID namespace, and all its own children must be in the
    /// set.
    ///
    /// # Errors
    /// If SIGCHLD cannot be handled.
    pub(crate) async fn reap_orphans(self) -> io::Result<()> {
        let mut child_exited = signal(SignalKind::child())?;
        loop {
            self.reap_exited();
            tokio::select! {
                _ = child_exited.recv() => {}
                // The kernel lists exited children in order: an awaited child may have hidden orphans behind it.
                () = self.0.removed.notified() => {}
            }
        }
    }

    fn reap_exited(&self) {
        while let Some(pid) = reaping::first_exited()
            && !lock(&self.0.pids).contains(&pid)
        {
            if reaping::reap(pid).is_err() {
                return;
            }
        }
    }
}

/// Makes this process adopt the orphans among its descendants, so that none escapes.
pub(crate) fn become_subreaper() -> Result<(), Errno> {
    nix::sys::prctl::set_child_subreaper(true)
}

fn signal_or_default(stop_signal: Option<i32>) -> Signal {
    stop_signal.and_then(|number| number.try_into().ok()).unwrap_or(Signal::SIGTERM)
}

/// Sends the stop signal only to the first process of a task, which ends its workers in its own order. Source: Docker.
pub(crate) fn terminate_first(first: i32, stop_signal: Option<i32>) {
    signal_process(first, signal_or_default(stop_signal).as_str());
}

/// Asks a task to terminate: sends its stop signal, or else SIGTERM, to the process group of its first process, and to
/// descendants that have left the group.
///
/// It finds descendants by the kernel's lists of children only. A scan of all processes of the host would make it slow
/// to kill many tasks.
pub(crate) fn terminate(first: i32, scope: &TaskScope, stop_signal: Option<i32>) {
    let signal = signal_or_default(stop_signal);
    let mut pending = match scope {
        TaskScope::AllDescendants => children(own_pid()),
        TaskScope::Marked(_) => children(first),
    };
    let mut outside_group = BTreeSet::new();
    let mut visited = BTreeSet::from([first]);
    while let Some(pid) = pending.pop() {
        if visited.insert(pid) && getpgid(Some(Pid::from_raw(pid))).is_ok_and(|group| group.as_raw() != first)
        {
            outside_group.insert(pid);
        }
        pending.extend(children(pid).into_iter().filter(|pid| !visited.contains(pid)));
    }
    signal_group(first, signal);
    for pid in outside_group {
        let _ = kill(Pid::from_raw(pid), signal);
    }
}

/// Sends SIGKILL to a process group, if it still exists.
pub(crate) fn kill_group(group: i32) {
    signal_group(group, Signal::SIGKILL);
}

/// Sends a signal such as `SIGUSR1` to a process group.
pub(crate) fn send_named_signal(group: i32, name: &str) {
    match name.parse() {
        Ok(signal) => signal_group(group, signal),
        Err(_) => tracing::warn!(name, "ignoring an unknown signal"),
    }
}

/// Sends a signal to one process, whose children may not expect it.
pub(crate) fn signal_process(pid: i32, name: &str) {
    if let Err(error) =
        name.parse().and_then(|signal: Signal| nix::sys::signal::kill(Pid::from_raw(pid), signal))
    {
        tracing::warn!(pid, name, %error, "cannot signal a process");
    }
}

/// Creates a file in memory that ends with this process.
pub(crate) fn anonymous_file() -> io::Result<File> {
    Ok(nix::sys::memfd::memfd_create("file", nix::sys::memfd::MFdFlags::MFD_CLOEXEC)?.into())
}

/// Reports whether other processes of the same user can open this one's files in `/proc`.
pub(crate) fn shares_descriptors() -> bool {
    nix::sys::prctl::get_dumpable() == Ok(true)
}

fn signal_group(group: i32, signal: Signal) {
    match killpg(Pid::from_raw(group), signal) {
        Ok(()) | Err(Errno::ESRCH) => {}
        Err(error) => tracing::warn!(group, %signal, %error, "cannot signal a process group"),
    }
}

/// A signal that suspends or continues processes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TreeSignal {
    Stop,
    Continue,
}

/// Sends a signal to all processes of a task, and to those that they start in the meantime. `detached` is the first process
/// of a container that another program has started for the task.
pub(crate) fn signal_tree(first: i32, detached: Option<i32>, scope: &TaskScope, signal: TreeSignal) {
    let signal = match signal {
        TreeSignal::Stop => Signal::SIGSTOP,
        TreeSignal::Continue => Signal::SIGCONT,
    };
    let send = |pid| match kill(Pid::from_raw(pid), signal) {
        Ok(()) | Err(Errno::ESRCH) => {}
        Err(error) => tracing::warn!(pid, %signal, %error, "cannot signal a process of the task"),
    };
    if *scope == TaskScope::AllDescendants && is_init() {
        return send(-1);
    }
    let mut others = BTreeMap::new();
    let select = |table: &ProcessTable| {
        let mut found = task_processes(table, Some(first), scope, &mut others);
        found.pids.extend(detached.into_iter().chain(descendants(table.processes(), detached)));
        found
    };
    if let Err(error) = Search::default().signal_all(select, send) {
        tracing::error!(%error, %signal, "cannot list processes: signaling only the process group of the task");
        signal_group(first, signal);
    }
}

/// Kills all processes of a task and waits until they have exited. The caller reaps the task's first process.
pub(crate) async fn kill_tree(first: i32, scope: &TaskScope) {
    // The search kills children before their parents. A shell that saw that would run its next command, or exit with 0.
    signal_group(first, Signal::SIGSTOP);
    kill_all(Some(first), scope).await;
}

/// Kills the remaining processes of a task whose first process has exited and was reaped.
pub(crate) async fn kill_remaining(first: i32, scope: &TaskScope) {
    if *scope == TaskScope::AllDescendants && !reaping::reap_all() {
        return;
    }
    kill_all(Some(first), scope).await;
}

/// Kills the orphans of a scope that this process has adopted, and their descendants.
pub(crate) async fn kill_adopted(scope: &TaskScope) {
    let TaskScope::Marked(mark) = scope else { return };
    // A child whose environment cannot be read may be exiting, and leave a child of its own.
    let may_belong = |stat: Stat| {
        let environment = Environment::read(&stat);
        environment == Environment::Unavailable || environment.has(mark.as_bytes())
    };
    if children(own_pid()).into_iter().filter_map(Stat::read).any(may_belong) {
        kill_all(None, scope).await;
    }
}

async fn kill_all(first: Option<i32>, scope: &TaskScope) {
    let mut unknown = 0;
    let mut search = TaskSearch::default();
    for _ in 0..MAX_POLLS {
        match kill_once(first, scope, &mut search) {
            Remaining::None => return,
            Remaining::Running => {
                unknown = 0;
                search.others.clear();
            }
            Remaining::Unknown if unknown == MAX_UNKNOWN_POLLS => {
                tracing::warn!(
                    pid = first,
                    "processes of a task may still be running: cannot read their environment"
                );
                return;
            }
            Remaining::Unknown => unknown += 1,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    tracing::error!(pid = first, "processes of a task do not exit after SIGKILL");
}

fn own_pid() -> i32 {
    std::process::id().cast_signed()
}

/// Kills all descendants of this process, and then the process itself.
pub(crate) fn kill_self() -> ! {
    let mut search = Search::default();
    for _ in 0..MAX_POLLS {
        // Killed children stay zombies: this process does not reap them any more.
        let found = search.signal_all(|table| own_descendants(table.processes()), kill_process);
        if found.map_or(true, |found| found.is_empty()) {
            break;
        }
    }
    if handles(LOGGER_END) && kill(Pid::this(), LOGGER_END).is_ok() {
        #[expect(clippy::disallowed_methods, reason = "the event is the end of this process")]
        std::thread::sleep(LOGGER_GRACE);
    }
    if getpgrp().as_raw() == own_pid() {
        signal_group(own_pid(), Signal::SIGKILL);
    }
    kill_process(own_pid());
    std::process::exit(137)
}

/// Reports whether this process has a handler for a signal.
#[allow(unsafe_code, reason = "nix cannot read the action of a signal without replacing it")]
fn handles(signal: Signal) -> bool {
    // SAFETY: all zeros is a valid action, which outlives the call. The null pointer means that nothing is changed.
    let action = unsafe {
        let mut action: nix::libc::sigaction = std::mem::zeroed();
        nix::libc::sigaction(signal as i32, std::ptr::null(), &raw mut action);
        action
    };
    ![nix::libc::SIG_DFL, nix::libc::SIG_IGN].contains(&action.sa_sigaction)
}

fn kill_process(pid: i32) {
    // An error means that the process has exited.
    let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
}

/// Returns the running descendants of this process.
fn own_descendants(all: &BTreeMap<i32, Stat>) -> Matches {
    Matches::of(running(all, descendants(all, [own_pid()])))
}

fn running(all: &BTreeMap<i32, Stat>, mut pids: BTreeSet<i32>) -> BTreeSet<i32> {
    pids.retain(|pid| all.get(pid).is_some_and(Stat::is_alive));
    pids
}

/// The processes of a task that remain after SIGKILL was sent to all that were found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remaining {
    None,
    Running,
    /// Only processes whose environment cannot be read: they may belong to the task.
    Unknown,
}

/// Whether this process is the init process of a PID namespace: all other processes in it are descendants.
fn is_init() -> bool {
    std::process::id() == 1
}

/// Kills all other processes of this PID namespace: they belong to the task. Does not need a `/proc` that shows the
/// namespace. Returns whether any process remains.
fn kill_namespace(first: Option<i32>) -> bool {
    let _ = kill(Pid::from_raw(-1), Signal::SIGKILL);
    while let Some(pid) = reaping::first_exited() {
        // The caller reaps the first process, and calls again.
        if Some(pid) == first || reaping::reap(pid).is_err() {
            return false;
        }
    }
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    waitid(Id::All, flags) != Err(Errno::ECHILD)
}

/// The search for the processes of a task, over several polls.
#[derive(Default)]
struct TaskSearch {
    processes: Search,
    /// Processes without the mark, with their start times, which tell them from later processes with the same ID.
    others: BTreeMap<i32, u64>,
}

/// Sends SIGKILL to all running processes of a task, and to those that they start in the meantime.
fn kill_once(first: Option<i32>, scope: &TaskScope, search: &mut TaskSearch) -> Remaining {
    if *scope == TaskScope::AllDescendants && is_init() {
        return if kill_namespace(first) { Remaining::Running } else { Remaining::None };
    }
    let TaskSearch { processes, others } = search;
    let select = |table: &ProcessTable| {
        kill_newest(scope);
        task_processes(table, first, scope, others)
    };
    match processes.signal_all(select, kill_process) {
        Ok(found) if found.is_empty() => Remaining::None,
        Ok(found) if found.pids.is_empty() => Remaining::Unknown,
        Ok(_) => Remaining::Running,
        Err(error) => {
            tracing::error!(%error, "cannot list processes: killing only the process group of the task");
            first.inspect(|first| kill_group(*first));
            Remaining::None
        }
    }
}

/// Kills the youngest processes of a task as soon as they are read. One that starts a successor and exits is gone before a
/// table of all processes is complete.
fn kill_newest(scope: &TaskScope) {
    let belongs = |stat: &Stat| match scope {
        TaskScope::Marked(mark) => Environment::read(stat).has(mark.as_bytes()),
        TaskScope::AllDescendants => std::iter::successors(Some(*stat), |stat| Stat::read(stat.parent))
            .take(NEWEST_PROCESSES)
            .any(|stat| stat.parent == own_pid()),
    };
    for stat in newest(NEWEST_PROCESSES).filter(|stat| stat.is_alive() && stat.pid != own_pid()) {
        if belongs(&stat) {
            kill_process(stat.pid);
        }
    }
}

/// Returns the running processes of a task, and reaps adopted orphans that have exited.
fn task_processes(
    table: &ProcessTable,
    first: Option<i32>,
    scope: &TaskScope,
    others: &mut BTreeMap<i32, u64>,
) -> Matches {
    let all = table.processes();
    let TaskScope::Marked(mark) = scope else {
        let exited = all.values().filter(|stat| stat.is_zombie() && stat.parent == own_pid());
        for stat in exited.filter(|stat| Some(stat.pid) != first) {
            let _ = reaping::reap(stat.pid);
        }
        return own_descendants(all);
    };
    let group = all.values().filter(|stat| Some(stat.pid) == first || Some(stat.group) == first);
    let mut found = Matches::of(group.map(|stat| stat.pid).collect());
    for stat in all.values().filter(|stat| stat.is_alive() && stat.pid != own_pid()) {
        let known = others.get(&stat.pid) == Some(&stat.start_time);
        let has_mark = |environment: &Environment| environment.has(mark.as_bytes());
        if !known && !found.pids.contains(&stat.pid) && !found.add(stat, Environment::read(stat), has_mark) {
            others.insert(stat.pid, stat.start_time);
        }
    }
    let roots: Vec<i32> = found.pids.iter().copied().chain(first).collect();
    found.pids.extend(descendants(all, roots));
    found.pids.remove(&own_pid());
    found.pids = running(all, found.pids);
    found
}

/// Sets the permission bits that the new files of this process and of its children do not get.
pub(crate) fn set_umask(mask: u32) {
    umask(Mode::from_bits_truncate(mask));
}

/// Returns the home directory of the user of this process, if the host knows that user.
pub(crate) fn own_home() -> Option<PathBuf> {
    Some(User::from_uid(geteuid()).ok()??.dir)
}

/// Opens a file for blocking use, but does not wait for the other end of a named pipe.
pub(crate) fn open_at_once(options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    let file = options.custom_flags((OFlag::O_NONBLOCK | OFlag::O_NOCTTY).bits()).open(path)?;
    let flags = OFlag::from_bits_retain(fcntl(&file, FcntlArg::F_GETFL)?);
    fcntl(&file, FcntlArg::F_SETFL(flags - OFlag::O_NONBLOCK))?;
    linux::own_files::reject_own_file(file)
}

/// Whether a path names a file that this process may execute.
pub(crate) fn is_executable(path: &Path) -> bool {
    access(path, AccessFlags::X_OK).is_ok() && path.is_file()
}

/// Whether `exec` failed because the file has an unknown format, such as a script without an interpreter line.
pub(crate) fn is_unknown_format(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::ENOEXEC as i32)
}

/// The user that a command runs as, with all groups of that user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    uid: Uid,
    gid: Gid,
    groups: Vec<Gid>,
}

impl Identity {
    /// Makes a command run as this user. The standard library's `uid` and `gid` would remove all other groups.
    #[allow(unsafe_code, reason = "the standard library has no stable way to set the groups of a process")]
    pub(crate) fn apply(self, command: &mut std::process::Command) {
        use std::os::unix::process::CommandExt;
        let switch = move || {
            setgroups(&self.groups)?;
            setgid(self.gid)?;
            Ok(setuid(self.uid)?)
        };
        // SAFETY: the closure runs in the new process before `exec`. It makes three system calls, and neither allocates
        // memory nor takes a lock.
        unsafe { command.pre_exec(switch) };
    }
}

/// Makes a command the leader of a session whose controlling terminal is its standard input.
#[allow(unsafe_code, reason = "the standard library has no stable way to start a session")]
pub(crate) fn give_terminal(command: &mut std::process::Command) {
    let group = getpgrp();
    let take = move || {
        // The leader of a process group cannot start a session.
        nix::unistd::setpgid(Pid::from_raw(0), group)?;
        nix::unistd::setsid()?;
        // SAFETY: this request takes numbers only.
        Ok(Errno::result(unsafe { nix::libc::ioctl(0, nix::libc::TIOCSCTTY, 0) }).map(drop)?)
    };
    // SAFETY: the closure makes three system calls, and neither allocates memory nor takes a lock.
    unsafe { std::os::unix::process::CommandExt::pre_exec(command, take) };
}

/// Limits the size of a command's files.
#[allow(unsafe_code, reason = "the standard library cannot set the limits of a command")]
pub(crate) fn limit_files(command: &mut std::process::Command, limit: ProcessLimit) {
    use rustix::process::{Resource, Rlimit, setrlimit};
    let set = move || Ok(setrlimit(Resource::Fsize, Rlimit { current: limit.soft, maximum: limit.hard })?);
    // SAFETY: the closure makes one system call, and neither allocates memory nor takes a lock.
    unsafe { std::os::unix::process::CommandExt::pre_exec(command, set) };
}

/// Lets a command inherit a descriptor under its present number.
#[allow(unsafe_code, reason = "the standard library passes on only the three standard streams")]
pub(crate) fn pass_descriptor(command: &mut std::process::Command, descriptor: std::os::fd::OwnedFd) {
    use nix::fcntl::{FcntlArg, FdFlag, fcntl};
    let pass = move || Ok(fcntl(&descriptor, FcntlArg::F_SETFD(FdFlag::empty())).map(drop)?);
    // SAFETY: the closure makes one system call, and neither allocates memory nor takes a lock.
    unsafe { std::os::unix::process::CommandExt::pre_exec(command, pass) };
}

/// Sends a short message with up to three descriptors. Allocates no memory.
pub(crate) fn send_descriptors(
    socket: impl AsFd,
    bytes: &[u8],
    descriptors: &[BorrowedFd<'_>],
) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(descriptors));
    sendmsg(socket, &[IoSlice::new(bytes)], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Looks up a user. Returns `None` if this process already runs as that user.
///
/// # Errors
/// If the user does not exist, or if this process may not run commands as that user.
pub(crate) fn identity(user: &str) -> Result<Option<Identity>, LaunchFailure> {
    let found = match User::from_name(user) {
        Ok(Some(found)) => found,
        Ok(None) => return Err(LaunchFailure::UnknownUser(user.to_owned())),
        Err(source) => return Err(LaunchFailure::UserLookup { user: user.to_owned(), source }),
    };
    if found.uid == geteuid() {
        return Ok(None);
    }
    if !geteuid().is_root() {
        return Err(LaunchFailure::NotRoot(user.to_owned()));
    }
    let groups = CString::new(user)
        .map_err(|_| nix::Error::EINVAL)
        .and_then(|name| getgrouplist(&name, found.gid))
        .map_err(|source| LaunchFailure::GroupLookup { user: user.to_owned(), source })?;
    Ok(Some(Identity { uid: found.uid, gid: found.gid, groups }))
}

/// Describes the exit of a command. Source: Mesos.
pub(crate) fn describe_exit(status: std::process::ExitStatus) -> String {
    match (status.code(), std::os::unix::process::ExitStatusExt::signal(&status)) {
        (Some(code), _) => protocol::status::exit_message(code),
        (None, Some(signal)) => format!("Command terminated with signal {}", signal_name(signal)),
        (None, None) => "Command terminated with an unknown status".to_owned(),
    }
}

/// Returns the name that `strsignal` gives a signal, such as `Killed`.
fn signal_name(number: i32) -> String {
    let Ok(signal) = Signal::try_from(number) else { return number.to_string() };
    let name = match signal {
        Signal::SIGHUP => "Hangup",
        Signal::SIGINT => "Interrupt",
        Signal::SIGQUIT => "Quit",
        Signal::SIGILL => "Illegal instruction",
        Signal::SIGTRAP => "Trace/breakpoint trap",
        Signal::SIGABRT => "Aborted",
        Signal::SIGBUS => "Bus error",
        Signal::SIGFPE => "Floating point exception",
        Signal::SIGKILL => "Killed",
        Signal::SIGUSR1 => "User defined signal 1",
        Signal::SIGSEGV => "Segmentation fault",
        Signal::SIGUSR2 => "User defined signal 2",
        Signal::SIGPIPE => "Broken pipe",
        Signal::SIGALRM => "Alarm clock",
        Signal::SIGTERM => "Terminated",
        Signal::SIGXCPU => "CPU time limit exceeded",
        Signal::SIGXFSZ => "File size limit exceeded",
        other => other.as_str(),
    };
    name.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descendants_are_found_at_any_depth() {
        let process = |pid, parent| (pid, Stat { pid, parent, ..Stat::default() });
        let all = BTreeMap::from([process(1, 0), process(2, 1), process(3, 2), process(4, 1), process(5, 9)]);
        assert_eq!(descendants(&all, [1]), BTreeSet::from([2, 3, 4]));
        assert!(descendants(&all, [5]).is_empty());
    }

    #[tokio::test]
    async fn killed_shell_does_not_see_the_end_of_its_children() {
        use std::io::Read;
        use std::os::unix::process::{CommandExt, ExitStatusExt};

        let mut command = std::process::Command::new("sh");
        command.args(["-c", "for i in $(seq 40); do sleep 600 & done; echo; wait $!; exit 0"]);
        command.env("KILLED_SHELL", own_pid().to_string()).process_group(0);
        let mut shell = command.stdout(std::process::Stdio::piped()).spawn().unwrap();
        shell.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        kill_tree(shell.id().cast_signed(), &TaskScope::Marked(format!("KILLED_SHELL={}", own_pid()))).await;
        assert_eq!(shell.wait().unwrap().signal(), Some(Signal::SIGKILL as i32));
    }

    #[test]
    fn only_other_users_need_an_identity() {
        assert!(identity("no-such-user-here").unwrap_err().to_string().contains("does not exist"));
        let me = User::from_uid(geteuid()).unwrap().unwrap();
        assert_eq!(identity(&me.name).unwrap(), None);
    }

    #[test]
    #[ignore = "system test: needs root"]
    fn commands_of_other_users_have_all_groups_of_the_user() {
        let mut nobody = identity("nobody").unwrap().unwrap();
        assert!(nobody.groups.contains(&nobody.gid));
        nobody.groups.push(Gid::from_raw(1234));
        let expected = format!("{} {} 1234", nobody.uid, nobody.gid);
        let mut command = std::process::Command::new("sh");
        command.args(["-c", "echo $(id -u) $(id -G)"]);
        nobody.apply(&mut command);
        assert_eq!(String::from_utf8(command.output().unwrap().stdout).unwrap().trim(), expected);
    }

    #[test]
    fn signals_have_the_names_of_strsignal() {
        assert_eq!(signal_name(9), "Killed");
        assert_eq!(signal_name(15), "Terminated");
        assert_eq!(signal_name(1_000), "1000");
    }
}
