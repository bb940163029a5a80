//! The processes with which a nested container ends. Its supervisor watches them, also while no agent runs.

use std::io;
use std::os::fd::BorrowedFd;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::getppid;
use serde::{Deserialize, Serialize};

use super::end_signal::{self, KillCause};
use super::logger::start::spawn;
use crate::host::process_descriptor::{POLL_MILLISECONDS, ProcessReference};

/// What happens to a container when one of these processes exits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Consequence {
    #[default]
    Continue,
    /// The command gets SIGTERM, because its executor shuts down and can only kill through the agent.
    Terminate,
    /// All processes are killed. For a session, whose streams lead to the agent.
    Kill,
}

/// The parent container and the agent, as far as a container depends on them.
#[derive(Debug, Default)]
pub(super) struct Lifelines {
    parent: Option<ProcessReference>,
    /// Absent once it has exited.
    agent: Option<ProcessReference>,
    at_agent_exit: Consequence,
}

impl Lifelines {
    /// Must be called in a child of the agent, in the agent's PID namespace.
    pub(super) fn open(parent: Option<i32>, at_agent_exit: Consequence) -> io::Result<Self> {
        let agent = (at_agent_exit != Consequence::Continue).then(|| getppid().as_raw());
        Ok(Self {
            parent: parent.map(ProcessReference::open).transpose()?,
            agent: agent.map(ProcessReference::open).transpose()?,
            at_agent_exit,
        })
    }

    /// Ends the container with its parent, in a supervisor that runs a task of a pod and may be busy with its start.
    pub(super) fn watch_on_thread(mut self) -> io::Result<()> {
        if self.parent.is_none() {
            return Ok(());
        }
        let watch = move || {
            while self.wait(&[]) != Consequence::Kill {}
            end_signal::raise(KillCause::Request);
        };
        spawn("meseta-lifeline", watch).map(drop)
    }

    /// Waits until one of the processes exits or one of `others` is readable. Returns the consequence, each only once.
    pub(super) fn wait(&mut self, others: &[BorrowedFd<'_>]) -> Consequence {
        let descriptors = self.parent.iter().chain(&self.agent).map(ProcessReference::descriptor);
        let timeout = descriptors.clone().any(|one| one.is_none()).then_some(POLL_MILLISECONDS);
        let all = descriptors.flatten().chain(others.iter().copied());
        let mut polled = Vec::from_iter(all.map(|one| PollFd::new(one, PollFlags::POLLIN)));
        let has_failed =
            poll(&mut polled, PollTimeout::from(timeout)).is_err_and(|error| error != nix::Error::EINTR);
        if has_failed || self.parent.take_if(|parent| parent.has_exited()).is_some() {
            return Consequence::Kill;
        }
        self.agent.take_if(|agent| agent.has_exited()).map_or(Consequence::Continue, |_| self.at_agent_exit)
    }
}
