//! The supervisor of a container whose executor is another process: it runs the logger, and reaps the executor and all
//! processes that lose their parents.
//!
//! | container | its processes end because |
//! |---|---|
//! | in a PID namespace | the kernel kills them all when the init process exits |
//! | in that of its parent | the agent kills its cgroup; without one, they end with the parent |
//! | in none | the init process adopts orphans, and kills what the executor has left behind |
//!
//! Outside of a user namespace it retains the agent's privileges, so that a task of another user cannot kill it.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};

use nix::poll::{PollFd, PollFlags, poll};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::signal::{SigSet, Signal, killpg};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::Pid;

use super::end_signal::{self, KillCause};
use super::lifelines::{Consequence, Lifelines};
use crate::host::process_tree::frozen;
use crate::host::{os, syscalls};

/// Time after which killed processes are searched again, unless a child exits before. Doubled each time. Not in Mesos.
const FIRST_INTERVAL_MS: u16 = 20;
/// Maximum of that time. Thousands of containers may end at once, and their searches must not delay the exits. Not in Mesos.
const MAX_INTERVAL_MS: u16 = 5_000;

/// How the processes of a container end with its executor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Init {
    /// The kernel or the agent kills them.
    Plain,
    /// This process adopts orphans, and kills them.
    Subreaper {
        /// Whether the container has its own mounts.
        own_mounts: bool,
    },
}

impl Init {
    /// Forks the process that becomes the executor. Returns its ID, or `None` in that process.
    pub(super) fn fork(self) -> io::Result<Option<i32>> {
        // Before the fork: the kernel marks the descendants of a subreaper when they are created.
        if self != Self::Plain {
            os::adopt_orphans()?;
        }
        let executor = syscalls::clone_process(0, None)?;
        if executor.is_none() {
            // Signals that the executor sends to its process group must not reach the init process.
            // Only the leader of a session can take a terminal.
            if io::IsTerminal::is_terminal(&io::stdin()) { os::new_session()? } else { os::new_group()? }
        }
        Ok(executor)
    }

    /// Reaps all processes that exit until the executor does, and ends the others. Returns the executor's wait status.
    pub(super) fn run(self, executor: i32, agent_mounts: File, lifelines: Lifelines) -> i32 {
        // The framework chooses the mounts of the container: its /proc may show other processes, or invented ones.
        let sees_host = match self {
            Self::Plain => false,
            Self::Subreaper { own_mounts: false } => std::env::set_current_dir("/").is_ok(),
            // The logger shares this thread's directories, which prevents a change of the namespace.
            Self::Subreaper { own_mounts: true } => unshare(CloneFlags::CLONE_FS)
                .and_then(|()| setns(&agent_mounts, CloneFlags::CLONE_NEWNS))
                .is_ok(),
        };
        drop(agent_mounts);
        let status = reap_until_exit(executor, lifelines).unwrap_or_else(|_| {
            // Nothing could end this container with its parent.
            os::kill(executor);
            Signal::SIGKILL as i32
        });
        end_signal::forget_child();
        if sees_host {
            kill_remaining();
        }
        status
    }
}

fn reap_until_exit(executor: i32, mut lifelines: Lifelines) -> io::Result<i32> {
    let exits = ChildExits::watch()?;
    loop {
        if let Some(status) = exits.reap(executor) {
            return Ok(status);
        }
        match lifelines.wait(&[exits.as_fd()]) {
            Consequence::Continue => {}
            // Fails if the command has just exited.
            Consequence::Terminate => _ = killpg(Pid::from_raw(executor), Signal::SIGTERM),
            Consequence::Kill => end_signal::raise(KillCause::Request),
        }
    }
}

/// Becomes readable when a child exits or stops.
pub(super) struct ChildExits(SignalFd);

impl ChildExits {
    pub(super) fn watch() -> io::Result<Self> {
        let signals = SigSet::from(Signal::SIGCHLD);
        signals.thread_block()?;
        Ok(Self(SignalFd::with_flags(&signals, SfdFlags::SFD_NONBLOCK)?))
    }

    /// Reaps the children that have exited. Returns the wait status of `awaited`, if it is among them.
    pub(super) fn reap(&self, awaited: i32) -> Option<i32> {
        self.clear();
        std::iter::from_fn(linux::reaping::reap_any)
            .find(|(pid, _)| *pid == awaited)
            .map(|(_, status)| status)
    }

    fn clear(&self) {
        while matches!(self.0.read_signal(), Ok(Some(_))) {}
    }
}

impl AsFd for ChildExits {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Kills all descendants of this process, and waits until none is left.
pub(super) fn kill_remaining() {
    let own = std::process::id().cast_signed();
    let mut interval = FIRST_INTERVAL_MS;
    let mut exits = None;
    // Every orphan becomes a child of this process, so without children there are no descendants.
    while os::has_children() {
        // Without this descriptor, only the interval ends the wait.
        let exits = exits.get_or_insert_with(|| ChildExits::watch().ok());
        // Stopped first, so that they cannot fork while the others are searched.
        let Ok(found) = syscalls::with_priority(|| linux::procfs::signal_descendants(own, os::stop)) else {
            return;
        };
        for pid in found {
            os::kill(pid);
            frozen::thaw(pid);
        }
        wait_for_exit(exits.as_ref(), interval);
        interval = MAX_INTERVAL_MS.min(interval * 2);
        while let Some(pid) = linux::reaping::first_exited() {
            os::reap(pid);
        }
    }
}

/// Waits until a child exits or stops, but not if one has exited already.
fn wait_for_exit(exits: Option<&ChildExits>, milliseconds: u16) {
    exits.inspect(|exits| exits.clear());
    if linux::reaping::first_exited().is_none() {
        let mut polled = Vec::from_iter(exits.map(|exits| PollFd::new(exits.as_fd(), PollFlags::POLLIN)));
        // The caller searches again in any case.
        let _ = poll(&mut polled, milliseconds);
    }
}

/// Returns the process that runs the command or the executor of a container, given its supervisor.
pub(crate) fn command_of(supervisor: i32, has_init: bool) -> Option<i32> {
    // The kernel lists adopted children last.
    if has_init { linux::procfs::children(supervisor).first().copied() } else { Some(supervisor) }
}
