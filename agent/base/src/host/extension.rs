//! Plug-ins as programs. One gets the name of an event as its argument and a line of JSON as its input, and may print JSON. Its error
//! output is that of the daemon. Whatever it does, the daemon only sees an error.

use std::fmt::Display;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::{AccessFlags, Pid, access};
use serde_json::Value;

use crate::plan::DEFAULT_PATH;

/// Time after the end of its input within which a plug-in must exit.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of the output, in bytes. It fits into the buffer of a socket.
const MAX_OUTPUT_BYTES: u64 = 64 << 10;

/// A program that extends a daemon.
#[derive(Clone, Debug)]
pub struct Plugin(PathBuf);

/// A plug-in whose input is still open.
#[derive(Debug)]
pub struct RunningPlugin {
    socket: UnixStream,
    group: Pid,
    exit: Receiver<io::Result<ExitStatus>>,
    prints_secrets: bool,
}

/// Reason why a plug-in cannot be used, or has failed.
#[derive(Debug, thiserror::Error)]
pub enum PluginError {
    #[error(
        "the module '{path}' is not supported. Name a program by its absolute path: see 'meseta help operations/plugins'"
    )]
    NotAPath { path: String },
    #[error("{path} is not an executable file")]
    NotExecutable { path: String },
    #[error("plug-in '{program} {event}' failed: {error}")]
    Failed { program: PathBuf, error: io::Error, event: String },
}

impl Plugin {
    /// Checks the path of a program.
    ///
    /// # Errors
    /// The text is not the absolute path of an executable file.
    #[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
    pub fn find(path: &str) -> Result<Self, PluginError> {
        if !path.starts_with('/') {
            return Err(PluginError::NotAPath { path: path.to_string() });
        }
        if Path::new(path).is_file() && access(path, AccessFlags::X_OK).is_ok() {
            Ok(Self(path.into()))
        } else {
            Err(PluginError::NotExecutable { path: path.to_string() })
        }
    }

    /// Runs the program, and returns its output, or `Null` without one. Blocks.
    ///
    /// # Errors
    /// The program fails, takes too long, or prints something else than JSON.
    pub fn call(&self, event: &str, input: &Value) -> Result<Value, PluginError> {
        self.start(event, input)
            .and_then(|running| running.finish(TIMEOUT))
            .map_err(|error| self.failure(event, error))
    }

    /// Runs the program as [`Self::call`] does, but never quotes its output in an error.
    ///
    /// # Errors
    /// See [`Self::call`] for the causes.
    pub fn call_for_secrets(&self, event: &str, input: &Value) -> Result<Value, PluginError> {
        let mut running = self.start(event, input).map_err(|error| self.failure(event, error))?;
        running.prints_secrets = true;
        running.finish(TIMEOUT).map_err(|error| self.failure(event, error))
    }

    pub fn failure(&self, event: &str, error: io::Error) -> PluginError {
        PluginError::Failed { program: self.0.clone(), error, event: event.to_string() }
    }

    pub fn start(&self, event: &str, input: &Value) -> io::Result<RunningPlugin> {
        // The environment of the daemon may contain its join token.
        let mut command = Command::new(&self.0);
        command.arg(event).env_clear().env("PATH", DEFAULT_PATH);
        RunningPlugin::start(command, input)
    }
}

impl RunningPlugin {
    /// Starts a program, and sends it one line.
    pub fn start(mut command: Command, line: impl Display) -> io::Result<Self> {
        let (socket, remote) = UnixStream::pair()?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        let remote = OwnedFd::from(remote);
        let mut child = command.stdin(remote.try_clone()?).stdout(remote).process_group(0).spawn()?;
        let group = Pid::from_raw(child.id() as i32);
        let (report, exit) = sync_channel(1);
        std::thread::Builder::new().name("plug-in".into()).spawn(move || {
            let status = child.wait();
            // An agent adopts what the program leaves behind.
            if killpg(group, Signal::SIGKILL).is_ok() {
                linux::reaping::reap_group(group.as_raw());
            }
            report.send(status)
        })?;
        // Closes this process's copies of the other end, so that the write ends when the program exits.
        drop(command);
        let running = Self { socket, group, exit, prints_secrets: false };
        // The input may exceed the buffer of the socket, and a program need not read it.
        match (&running.socket).write_all(format!("{line}\n").as_bytes()) {
            Err(error)
                if ![io::ErrorKind::BrokenPipe, io::ErrorKind::ConnectionReset].contains(&error.kind()) =>
            {
                Err(error)
            }
            _ => Ok(running),
        }
    }

    /// Ends the input, and waits for the program.
    pub fn finish(self, timeout: Duration) -> io::Result<Value> {
        self.socket.shutdown(Shutdown::Write)?;
        let status = self
            .exit
            .recv_timeout(timeout)
            .map_err(|_| io::Error::other(format!("no exit within {timeout:?}")))??;
        self.socket.set_nonblocking(true)?;
        let mut output = Vec::new();
        // The output is complete. A reset after it means that the program has not read its input.
        let _ = (&self.socket).take(MAX_OUTPUT_BYTES).read_to_end(&mut output);
        match output.trim_ascii() {
            _ if !status.success() && self.prints_secrets => Err(io::Error::other(status.to_string())),
            text if !status.success() => {
                Err(io::Error::other(format!("{status} {:.500}", String::from_utf8_lossy(text))))
            }
            [] => Ok(Value::Null),
            json => Ok(serde_json::from_slice(json)?),
        }
    }
}

impl Drop for RunningPlugin {
    fn drop(&mut self) {
        if matches!(self.exit.try_recv(), Err(TryRecvError::Empty)) {
            // An error means that the program has just exited.
            let _ = killpg(self.group, Signal::SIGKILL);
        }
    }
}
