//! Starts the processes of a task whose command is process 1, through the spawner that the launcher has forked.
//!
//! They are children of the executor, but in a PID namespace that it cannot enter. See [`SpawnRequest`] for the messages.

use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::ExitStatus;
use std::time::Duration;

use nix::sys::stat::{Mode, umask};
use protocol::container::SpawnRequest;
use rustix::process::{Pid, WaitOptions, waitpid};
use tokio::process::{ChildStderr, ChildStdout};
use tokio::signal::unix::{SignalKind, signal};

use crate::process;

/// Maximum time for each step of a start. The task can stop a new process before that executes its command.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A child that the spawner has started, with the pipes that its command has asked for.
pub(super) struct SpawnedChild {
    pub(super) pid: i32,
    pub(super) stdout: Option<ChildStdout>,
    pub(super) stderr: Option<ChildStderr>,
}

/// Starts a process with the standard streams of `command`. The first one becomes process 1.
pub(super) fn spawn(
    spawner: &UnixStream,
    command: std::process::Command,
    request: &SpawnRequest,
) -> io::Result<SpawnedChild> {
    let (mut channel, remote) = UnixStream::pair()?;
    channel.set_read_timeout(Some(START_TIMEOUT))?;
    channel.set_write_timeout(Some(START_TIMEOUT))?;
    let mut courier = send_streams(spawner.try_clone()?, command)?;
    if !courier.wait()?.success() {
        return Err(io::ErrorKind::Interrupted.into());
    }
    process::send_descriptors(spawner, &[0], &[remote.as_fd()])?;
    drop(remote);
    let pid = read_number(&mut channel)?;
    if pid <= 0 {
        return Err(io::Error::from_raw_os_error(pid.saturating_neg()));
    }
    execute(&mut channel, request).inspect_err(|_| process::signal_process(pid, "SIGKILL"))?;
    Ok(SpawnedChild {
        pid,
        stdout: courier.stdout.map(ChildStdout::from_std).transpose()?,
        stderr: courier.stderr.map(ChildStderr::from_std).transpose()?,
    })
}

/// Forks a process that sends its streams and exits, because a command reveals them only to its own process.
#[allow(unsafe_code, reason = "the standard library has no other access to the streams of a command")]
fn send_streams(spawner: UnixStream, mut command: std::process::Command) -> io::Result<std::process::Child> {
    let deliver = move || -> io::Result<()> {
        let streams = [rustix::stdio::stdin(), rustix::stdio::stdout(), rustix::stdio::stderr()];
        process::send_descriptors(&spawner, &umask(Mode::empty()).bits().to_le_bytes(), &streams)?;
        // SAFETY: takes a number only.
        unsafe { nix::libc::_exit(0) }
    };
    // SAFETY: the closure makes three system calls, and neither allocates memory nor takes a lock.
    unsafe { command.pre_exec(deliver) };
    command.spawn()
}

fn read_number(channel: &mut UnixStream) -> io::Result<i32> {
    let mut bytes = [0; 4];
    channel.read_exact(&mut bytes)?;
    Ok(i32::from_le_bytes(bytes))
}

fn execute(channel: &mut UnixStream, request: &SpawnRequest) -> io::Result<()> {
    let json = serde_json::to_vec(request)?;
    let length = u32::try_from(json.len()).map_err(io::Error::other)?;
    channel.write_all(&length.to_le_bytes())?;
    channel.write_all(&json)?;
    match read_number(channel) {
        Ok(number) => Err(io::Error::from_raw_os_error(number)),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
        Err(error) => Err(error),
    }
}

/// Waits for the end of a child that the spawner has started, and reaps it. It is safe to cancel.
pub(super) async fn wait(pid: i32) -> io::Result<ExitStatus> {
    let mut child_exited = signal(SignalKind::child())?;
    loop {
        if let Some((_, status)) = waitpid(Pid::from_raw(pid), WaitOptions::NOHANG)? {
            return Ok(ExitStatus::from_raw(status.as_raw()));
        }
        child_exited.recv().await;
    }
}
