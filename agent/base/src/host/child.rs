//! Programs of the operator that the agent runs and waits for, such as plug-ins.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus};

use super::os;
use super::process_descriptor::ProcessDescriptor;
use super::process_tree::session;

/// The fate of the processes that a program leaves in its group when it exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stragglers {
    Kill,
    Spare,
}

/// Runs a program in a process group of its own, and reaps it.
///
/// `await_exit` gets a descriptor that becomes readable when the program exits. If `await_exit` fails, for example
/// after a timeout, the whole group is killed.
pub fn run<E: From<io::Error>>(
    command: &mut Command,
    stragglers: Stragglers,
    await_exit: impl FnOnce(BorrowedFd<'_>) -> Result<(), E>,
) -> Result<ExitStatus, E> {
    let mut child = session::spawn_awaited(command.process_group(0))?;
    let pid = child.id().cast_signed();
    let exited =
        ProcessDescriptor::open(pid).map_err(E::from).and_then(|process| await_exit(process.as_fd()));
    if exited.is_err() || stragglers == Stragglers::Kill {
        os::kill(-pid);
    }
    let status = child.wait();
    session::remove_awaited(pid);
    exited?;
    Ok(status?)
}
