//! The supervisor of a session. It forks before the launch, and so stays in the agent's namespaces with the agent's privileges.

use std::io::{self, PipeWriter, Read};
use std::os::fd::AsFd;

use nix::sys::signal::{SigSet, Signal, killpg};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;

use crate::host::{os, syscalls};
use crate::launch::init::{self, ChildExits};
use crate::launch::lifelines::{Consequence, Lifelines};
use crate::launch::{end_signal, exit_with};

/// The parent of a session's command.
pub(in crate::launch) struct SessionSupervisor {
    command: i32,
    /// Whether the command has a terminal.
    is_interactive: bool,
    /// Holds the command back until the supervisor has closed its copies of the session's streams. The agent reads these
    /// to their ends, so a command that stops its supervisor at once could otherwise keep them open.
    gate: PipeWriter,
}

impl SessionSupervisor {
    /// Forks the process that becomes the command. Returns `None` in that process.
    pub(in crate::launch) fn fork(is_interactive: bool) -> io::Result<Option<Self>> {
        os::new_session()?;
        os::adopt_orphans()?;
        // The supervisor must not keep the agent's log open. Its standard output is /dev/null.
        nix::unistd::dup2_stderr(io::stdout())?;
        let (mut barrier, gate) = io::pipe()?;
        // Until its handlers exist, a signal would end the supervisor and leave the command behind.
        SigSet::all().thread_block()?;
        if let Some(command) = syscalls::clone_process(0, None)? {
            return Ok(Some(Self { command, is_interactive, gate }));
        }
        SigSet::empty().thread_set_mask()?;
        drop(gate);
        barrier.read_to_end(&mut Vec::new())?;
        Ok(None)
    }

    /// Waits for the end of the session, kills what remains of it, and exits.
    pub(in crate::launch) fn run(self, lifelines: Lifelines) -> ! {
        let status = self.wait(lifelines).unwrap_or(Signal::SIGKILL as i32);
        init::kill_remaining();
        exit_with(status)
    }

    /// Returns the wait status of the command, or that of SIGKILL if the session must end. The command is then still
    /// running, because its children would otherwise pass to the init process of the parent container.
    fn wait(self, mut lifelines: Lifelines) -> io::Result<i32> {
        let killed = end_signal::event()?;
        end_signal::block_others()?;
        let exits = ChildExits::watch()?;
        drop(self.gate);
        loop {
            if let Some(status) = exits.reap(self.command) {
                return Ok(status);
            }
            if self.is_interactive {
                continue_if_stopped(Pid::from_raw(self.command));
            }
            let consequence = lifelines.wait(&[exits.as_fd(), killed.as_fd()]);
            if consequence == Consequence::Kill || end_signal::received().is_some() {
                return Ok(exits.reap(self.command).unwrap_or(Signal::SIGKILL as i32));
            }
        }
    }
}

/// Programs such as `top` stop themselves at Ctrl-Z, and no shell is there to continue them. Source: tmux.
fn continue_if_stopped(command: Pid) {
    let status = waitid(Id::Pid(command), WaitPidFlag::WSTOPPED | WaitPidFlag::WNOHANG);
    // After the other signals, the command would stop again at once.
    if let Ok(WaitStatus::Stopped(_, Signal::SIGSTOP | Signal::SIGTSTP)) = status {
        // Fails if the command has just been killed.
        let _ = killpg(command, Signal::SIGCONT);
    }
}
