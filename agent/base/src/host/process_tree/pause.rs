//! Pauses containers for a moment with the freezer of cgroup v2. Their processes get no signal.
//!
//! A container must never stay frozen, so three parties thaw it: the end of the pause; a guard process, if the agent
//! crashes or hangs; and the next start of the agent, if the guard was killed too.
#![expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]

use std::fs::{self, File};
use std::io::{self, Seek};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use libactor::sync::lock;
use linux::if_present;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::session;

/// Time after which the guard process ends a pause. Not in Mesos.
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// The part of that time in which all processes must complete their system calls, and stop. Not in Mesos.
const FREEZE_TIMEOUT: Duration = Duration::from_secs(4);
/// The part of that time that is safe to use once the processes have stopped. Not in Mesos.
pub(crate) const USABLE_PAUSE: Duration = Duration::from_secs(5);
/// Waits for a number of seconds or for the end of its input, and then thaws cgroups.
const GUARD_SCRIPT: &str = r#"timeout "$0" cat; for cgroup; do echo 0 >"$cgroup/cgroup.freeze"; done"#;
const FREEZE_FILE: &str = "cgroup.freeze";

/// Pauses take turns, because the end of one would thaw the containers that it shares with another.
static TURN: Mutex<()> = Mutex::new(());

/// Keeps containers frozen until it is dropped, but for at most ten seconds.
#[derive(Debug)]
pub struct ContainerPause {
    cgroups: Vec<PathBuf>,
    guard: Child,
    _turn: MutexGuard<'static, ()>,
}

impl ContainerPause {
    /// Freezes the cgroups that still exist, and waits until their processes have stopped.
    pub(super) fn begin(cgroups: Vec<PathBuf>) -> io::Result<Self> {
        let turn = lock(&TURN);
        let mut command = Command::new("/bin/sh");
        command.args(["-c", GUARD_SCRIPT]).arg(MAX_PAUSE.as_secs().to_string()).args(&cgroups);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // The guard must not get the signals for the agent's process group.
        let guard = session::spawn_awaited(command.process_group(0))?;
        let pause = Self { cgroups, guard, _turn: turn };
        let deadline = Instant::now() + FREEZE_TIMEOUT;
        for cgroup in &pause.cgroups {
            if_present(fs::write(cgroup.join(FREEZE_FILE), "1"))?;
        }
        for cgroup in &pause.cgroups {
            if_present(await_frozen(cgroup, deadline))?;
        }
        Ok(pause)
    }
}

impl Drop for ContainerPause {
    fn drop(&mut self) {
        for cgroup in &self.cgroups {
            thaw(cgroup);
        }
        // Waiting closes the input of the guard, which must end before the next pause begins.
        if let Err(error) = self.guard.wait() {
            tracing::warn!(%error, "cannot wait for the guard of a pause");
        }
        session::remove_awaited(self.guard.id().cast_signed());
    }
}

/// Lets the processes of a cgroup continue, if it exists.
pub(super) fn thaw(cgroup: &Path) {
    if let Err(error) = if_present(fs::write(cgroup.join(FREEZE_FILE), "0")) {
        tracing::warn!(cgroup = %cgroup.display(), %error, "cannot thaw a container");
    }
}

fn await_frozen(cgroup: &Path, deadline: Instant) -> io::Result<()> {
    let mut events = File::open(cgroup.join("cgroup.events"))?;
    loop {
        // Reading this very descriptor re-arms the event.
        events.rewind()?;
        if io::read_to_string(&events)?.lines().any(|line| line == "frozen 1") {
            return Ok(());
        }
        let remaining = deadline.saturating_duration_since(Instant::now());
        let timeout = PollTimeout::try_from(remaining).unwrap_or(PollTimeout::ZERO);
        match poll(&mut [PollFd::new(events.as_fd(), PollFlags::POLLPRI)], timeout) {
            Ok(0) => return Err(io::Error::new(io::ErrorKind::TimedOut, "a process does not stop")),
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An ordinary directory can stand in for a cgroup here.
    #[test]
    fn pause_ends_when_it_is_dropped_or_the_agent_is_gone() {
        let cgroup = tempfile::tempdir().unwrap();
        fs::write(cgroup.path().join("cgroup.events"), "populated 1\nfrozen 1\n").unwrap();
        let state = || fs::read_to_string(cgroup.path().join(FREEZE_FILE)).unwrap().trim().to_owned();
        let begin = || ContainerPause::begin(vec![cgroup.path().join("removed"), cgroup.path().into()]);
        drop(begin().unwrap());
        assert_eq!(state(), "0");

        let mut pause = begin().unwrap();
        assert_eq!(state(), "1");
        // The end of the agent closes this pipe.
        drop(pause.guard.stdin.take());
        pause.guard.wait().unwrap();
        assert_eq!(state(), "0");
    }
}
