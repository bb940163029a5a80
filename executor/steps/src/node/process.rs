//! Starts, signals and reaps child processes.
#![allow(unsafe_code, reason = "the standard library cannot inherit descriptors or start a session")]

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use linux::procfs;
use nix::errno::Errno;
use nix::libc;
use nix::sys::prctl;
use nix::sys::resource::{UsageWho, getrusage, setrlimit};
use nix::sys::signal::{Signal, kill};
use nix::sys::time::TimeValLike;
use nix::unistd::{Pid, setsid};
use rustix::thread::{CpuSet, sched_setaffinity};
use tokio::signal::unix::{self, SignalKind};

use crate::StepError;
use crate::error::print_notice;
use crate::messages::Exit;
use crate::process_limits::{LimitSetting, limit_variables};

/// Signals that a script or a terminal sends to its whole process group, without meaning the server.
const IGNORED: [Signal; 6] =
    [Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT, Signal::SIGTERM, Signal::SIGUSR1, Signal::SIGUSR2];

/// Makes this process adopt the orphans among its descendants, and returns the notifications of their exits.
pub(super) fn become_parent() -> Result<unix::Signal, StepError> {
    prctl::set_child_subreaper(true).map_err(StepError::system("adopt orphaned processes"))?;
    let handle = |kind| unix::signal(kind).map_err(StepError::system("handle signals"));
    for signal in IGNORED {
        // The handler outlives its stream. Unlike a signal that is set to be ignored, it is not inherited.
        drop(handle(SignalKind::from_raw(signal as i32))?);
    }
    handle(SignalKind::child())
}

/// Takes the descriptor whose number is in a variable. Call it only once.
pub(super) fn inherited(variable: &'static str) -> Result<OwnedFd, StepError> {
    let number = std::env::var(variable).ok().and_then(|text| text.parse::<RawFd>().ok());
    let number = number.ok_or(StepError::OutsideJob(variable))?;
    // SAFETY: this request takes numbers only, and fails for a closed descriptor.
    Errno::result(unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) })
        .map_err(|_| StepError::OutsideJob(variable))?;
    // SAFETY: the parent has opened the descriptor for this purpose, so no other code owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(number) })
}

/// Gives a task its own session, which ends with this process. The task also inherits `socket`.
pub(super) fn prepare_task(command: &mut Command, has_terminal: bool, socket: Option<OwnedFd>) {
    let prepare = move || {
        setsid()?;
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        if has_terminal {
            // SAFETY: this request takes numbers only.
            Errno::result(unsafe { libc::ioctl(0, libc::TIOCSCTTY, 0) })?;
        }
        if let Some(socket) = &socket {
            // SAFETY: the same.
            Errno::result(unsafe { libc::fcntl(socket.as_raw_fd(), libc::F_SETFD, 0) })?;
        }
        Ok(())
    };
    // SAFETY: the closure makes system calls, and neither allocates memory nor takes a lock.
    unsafe { command.pre_exec(prepare) };
}

/// Restricts a task to some of the CPUs on which this process may run.
pub(super) fn bind_to(command: &mut Command, cpus: &[u32]) {
    let mut mask = CpuSet::new();
    for cpu in cpus {
        mask.set(*cpu as usize);
    }
    // SAFETY: the closure makes one system call, and neither allocates memory nor takes a lock.
    unsafe { command.pre_exec(move || Ok(sched_setaffinity(None, &mask)?)) };
}

/// Starts a child for [`reap`], and returns its ID.
pub(super) fn spawn(command: &mut Command) -> Result<i32, StepError> {
    // SAFETY: the closure does nothing. It selects `execvp`, which also runs scripts without an interpreter line.
    unsafe { command.pre_exec(|| Ok(())) };
    let started = command.spawn().map(|child| child.id().cast_signed());
    started.map_err(|cause| StepError::Start { program: command.get_program().into(), cause })
}

/// Starts the job's script or a task with its limits, and without the job's credentials among its variables.
pub(super) fn spawn_program(command: &mut Command, limits: Vec<LimitSetting>) -> Result<i32, StepError> {
    super::credentials::hide(command);
    command.env("SLURM_JOB_UID", nix::unistd::getuid().to_string());
    command.env("SLURM_JOB_GID", nix::unistd::getgid().to_string());
    for name in limit_variables() {
        command.env_remove(name);
    }
    let apply = move || {
        for limit in &limits {
            setrlimit(limit.resource, limit.soft, limit.hard)?;
        }
        Ok(())
    };
    // SAFETY: the closure makes system calls, and neither allocates memory nor takes a lock.
    unsafe { command.pre_exec(apply) };
    spawn(command)
}

pub(super) struct ReapedChild {
    pub(super) exit: Exit,
    /// Peak resident memory of the largest process among the child and the descendants that it has reaped.
    pub(super) peak_bytes: u64,
}

pub(super) struct Reaped {
    pub(super) exits: BTreeMap<i32, ReapedChild>,
    pub(super) has_children: bool,
}

/// Collects the children that have exited.
pub(super) fn reap() -> Reaped {
    let mut exits = BTreeMap::new();
    loop {
        let mut status = 0;
        // SAFETY: the structure consists of numbers.
        let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
        // SAFETY: both pointers are valid during the call.
        let pid = unsafe { libc::wait4(-1, &raw mut status, libc::WNOHANG, &raw mut usage) };
        if pid <= 0 {
            return Reaped { exits, has_children: pid == 0 };
        }
        let exit = if libc::WIFSIGNALED(status) {
            Exit::Signal(libc::WTERMSIG(status) as u8)
        } else {
            Exit::Code(libc::WEXITSTATUS(status) as u8)
        };
        exits.insert(pid, ReapedChild { exit, peak_bytes: (usage.ru_maxrss as u64) << 10 });
    }
}

/// Returns the CPU time of this process, or of its reaped descendants.
pub(super) fn cpu_time(who: UsageWho) -> Duration {
    let micros =
        getrusage(who).map_or(0, |usage| (usage.user_time() + usage.system_time()).num_microseconds());
    Duration::from_micros(micros.unsigned_abs())
}

pub(super) fn page_bytes() -> u64 {
    // SAFETY: this request takes numbers only.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as u64 }
}

/// Signals a process, or with a negative ID a process group.
pub(super) fn signal(pid: i32, signal: Signal) {
    // An error means that the process has exited, or has become that of another user.
    let _ = kill(Pid::from_raw(pid), signal);
}

/// Returns the descendants of this process, without some processes and their descendants.
pub(super) fn descendants(is_skipped: impl Fn(i32) -> bool) -> Vec<i32> {
    let table = if procfs::lists_children() { Ok(BTreeMap::new()) } else { procfs::processes() };
    let table = table.unwrap_or_else(|error: io::Error| {
        print_notice(super::CALLER, format!("cannot list the job's processes: {error}"));
        BTreeMap::new()
    });
    let mut found = Vec::new();
    let mut pending = vec![std::process::id().cast_signed()];
    while let Some(parent) = pending.pop() {
        let scanned = table.values().filter(|stat| stat.parent == parent).map(|stat| stat.pid);
        for child in procfs::children(parent).into_iter().chain(scanned).filter(|pid| !is_skipped(*pid)) {
            found.push(child);
            pending.push(child);
        }
    }
    found
}

/// Sends a signal such as `SIGUSR1` to some processes.
pub(super) fn send_named(pids: Vec<i32>, name: &str) {
    let Ok(parsed) = name.parse() else {
        return print_notice(super::CALLER, format!("ignoring the unknown signal {name}"));
    };
    for pid in pids {
        signal(pid, parsed);
    }
}
