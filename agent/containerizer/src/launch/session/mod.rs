//! The last steps of a session's launch: the directory of its task, and the built-in commands ([`SessionTool`]).
//!
//! This code runs inside the container as the session's user. So the kernel checks each path and each connection as
//! it would for the task, and a server that identifies its clients by the owner of their socket sees that user.
#![expect(clippy::disallowed_methods, reason = "this process has only the rights of the task")]

mod sftp;
pub(super) mod supervisor;
mod tunnel;

use std::fs::OpenOptions;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use nix::sys::stat::{Mode, umask};
use protocol::Command;
use protocol::interactive::{INPUT_PIPE, MAX_TUNNEL_RECORD_BYTES, SessionStart, SessionTool};

use super::child::execute;
use super::error::LaunchError;
use crate::host::syscalls;

/// Replaces this process by the command of a session. Returns only on failure.
pub(super) fn run(
    command: Command,
    start: SessionStart,
    mut environment: Vec<(String, String)>,
) -> LaunchError {
    let sandbox = PathBuf::from(variable(&environment, "MESOS_SANDBOX").unwrap_or_default());
    enter_workplace(&sandbox, start, &mut environment);
    match SessionTool::of(&command) {
        None => execute(command, environment),
        Some(SessionTool::Shell(arguments)) => run_shell(arguments, environment),
        Some(SessionTool::Connect { host, port }) => run_built_in(|| tunnel::to_port(&host, port)),
        Some(SessionTool::ConnectSocket(path)) => run_built_in(|| {
            // The whole path may be too long for the address of a socket.
            if Path::new(&path).is_relative() {
                std::env::set_current_dir(&sandbox)?;
            }
            tunnel::to_socket(&path)
        }),
        Some(SessionTool::Sftp) => run_built_in(sftp::serve),
        Some(SessionTool::Input) => run_built_in(|| {
            let mut pipe = OpenOptions::new().write(true).open(sandbox.join(INPUT_PIPE))?;
            match for_each_chunk(io::stdin(), |chunk| pipe.write_all(chunk)) {
                // A task need not read all of its input.
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
                copied => copied,
            }
        }),
    }
}

fn variable<'a>(environment: &'a [(String, String)], wanted: &str) -> Option<&'a str> {
    environment.iter().rfind(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
}

fn enter_workplace(sandbox: &Path, start: SessionStart, environment: &mut Vec<(String, String)>) {
    if let Some(mask) = start.umask {
        umask(Mode::from_bits_truncate(mask));
    }
    let Some(directory) = start.directory else { return };
    let path: PathBuf = sandbox.join(directory).components().collect();
    match std::env::set_current_dir(&path) {
        Ok(()) => environment.push(("PWD".to_owned(), path.to_string_lossy().into_owned())),
        Err(error) => report(&format!("cannot enter {}: {error}; starting in the sandbox", path.display())),
    }
}

fn run_shell(mut arguments: Vec<String>, mut environment: Vec<(String, String)>) -> LaunchError {
    let mut shells = variable(&environment, "SHELL").into_iter().chain(Some("/bin/bash"));
    let path = shells.find(|path| Path::new(path).is_file()).unwrap_or("/bin/sh").to_owned();
    arguments.insert(0, path.clone());
    environment.push(("SHELL".to_owned(), path.clone()));
    execute(Command::Argv { path, arguments }, environment)
}

/// Gives up the capabilities and the descriptors that `exec` would remove, runs a tool, and exits.
fn run_built_in(tool: impl FnOnce() -> io::Result<()>) -> LaunchError {
    // Root already has exactly the capabilities of its container.
    if !nix::unistd::geteuid().is_root()
        && let Err(error) = syscalls::set_capabilities(0, 0)
    {
        return LaunchError::Session(error);
    }
    LaunchError::Session(syscalls::exit_after_closing_files(|| {
        let Err(error) = tool() else { return 0 };
        report(&error.to_string());
        1
    }))
}

fn report(message: &str) {
    // Fails only if the client has left.
    let _ = writeln!(io::stderr(), "{message}");
}

/// Reads a stream to its end. `io::copy` would use `splice`, which locks the agent's pipe while it waits.
fn for_each_chunk(mut source: impl Read, mut write: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
    let mut buffer = vec![0; MAX_TUNNEL_RECORD_BYTES];
    loop {
        match source.read(&mut buffer)? {
            0 => return Ok(()),
            count => write(&buffer[..count])?,
        }
    }
}
