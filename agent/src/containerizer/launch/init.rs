//! The init process of a container: the parent of its executor, and of all processes that lose their parents.
//!
//! | container | its processes end because |
//! |---|---|
//! | in a PID namespace | the kernel kills them all when the init process exits |
//! | without a cgroup | the init process adopts orphans, and kills what the executor has left behind |
//!
//! It is forked before the container gives up the agent's privileges, so that a task of another user cannot kill it.

use std::fs::File;
use std::io;
use std::process::ExitCode;
use std::time::Duration;

use nix::sched::{CloneFlags, setns};

use crate::containerizer::process_tree::frozen;
use crate::containerizer::syscalls;
use crate::os;

/// Time that killed processes have to exit before they are searched again. Doubled each time. Not in Mesos.
const FIRST_INTERVAL: Duration = Duration::from_millis(1);
/// Maximum of that time, for processes that the kernel blocks. Not in Mesos.
const MAX_INTERVAL: Duration = Duration::from_millis(100);

/// How the processes of a container end with its executor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Init {
    /// The kernel kills all processes of the PID namespace.
    Namespace,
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
        if self != Self::Namespace {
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

    /// Reaps all processes that exit until the executor does, and ends the others. Returns the executor's exit status.
    pub(super) fn run(self, executor: i32, agent_mounts: &File) -> ExitCode {
        // The framework chooses the mounts of the container: its /proc may show other processes, or invented ones.
        let sees_host = match self {
            Self::Namespace => false,
            Self::Subreaper { own_mounts: false } => std::env::set_current_dir("/").is_ok(),
            Self::Subreaper { own_mounts: true } => setns(agent_mounts, CloneFlags::CLONE_NEWNS).is_ok(),
        };
        let status = reap_until_exit(executor);
        if sees_host {
            kill_remaining();
        }
        ExitCode::from(status)
    }
}

fn reap_until_exit(executor: i32) -> u8 {
    loop {
        match os::reap_next() {
            Ok((pid, status)) if pid == executor => return status as u8,
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            // Unreachable: no other process reaps the executor, so there is a child to wait for.
            Err(_) => return 1,
        }
    }
}

/// Kills all descendants of this process, and waits until none is left.
pub(super) fn kill_remaining() {
    let own = std::process::id().cast_signed();
    let mut interval = FIRST_INTERVAL;
    // Every orphan becomes a child of this process, so without children there are no descendants.
    while os::has_children() {
        // Stopped first, so that they cannot fork while the others are searched.
        let Ok(found) = syscalls::with_priority(|| procfs::signal_descendants(own, os::stop)) else { return };
        for pid in found {
            os::kill(pid);
            frozen::thaw(pid);
        }
        std::thread::park_timeout(interval);
        interval = MAX_INTERVAL.min(interval * 2);
        while let Some(pid) = os::zombie_child() {
            os::reap(pid);
        }
    }
}
