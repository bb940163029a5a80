//! Runs the operator's program that checks the host. Source: Slurm's `HealthCheckProgram`.

use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use libactor::Clock;
use protocol::notation::Span;

use super::child::{self, Stragglers};
use super::syscalls;

/// Size of the end of the output that is retained, in bytes.
const TAIL_BYTES: usize = 4096;

/// The reason why a host does not count as healthy.
#[derive(Debug, thiserror::Error)]
pub enum HealthError {
    /// The program is missing, or the host cannot start processes.
    #[error("cannot run the health program: {0}")]
    Io(#[from] io::Error),
    /// The program was killed after this time.
    #[error("the health program did not end within {}", Span(*.0))]
    TimedOut(Duration),
    /// The program has failed without any output.
    #[error("the health program failed ({0})")]
    Silent(ExitStatus),
    /// The program has failed, and this is its last line.
    #[error("{0}")]
    Reported(String),
}

/// Runs the program once, and kills what remains of its process group. Blocks beyond `timeout` only if the kernel
/// cannot end the program.
///
/// # Errors
/// The program has not succeeded in time.
pub fn run(program: &Path, timeout: Duration) -> Result<(), HealthError> {
    run_command(Command::new(program), timeout)
}

/// Like [`run`], for a program with arguments.
pub fn run_command(mut command: Command, timeout: Duration) -> Result<(), HealthError> {
    // This process retains the writing end, so the output is readable only if it has data.
    let (output, writer) = UnixStream::pair()?;
    command.stdin(Stdio::null());
    command.stdout(OwnedFd::from(writer.try_clone()?)).stderr(OwnedFd::from(writer));
    let mut tail = Vec::new();
    let status = child::run(&mut command, Stragglers::Kill, |process| {
        read_until_exit(process, output, timeout, &mut tail)
    })?;
    if status.success() {
        return Ok(());
    }
    match String::from_utf8_lossy(&tail).trim().lines().next_back() {
        Some(line) => Err(HealthError::Reported(line.to_owned())),
        None => Err(HealthError::Silent(status)),
    }
}

fn read_until_exit(
    process: BorrowedFd<'_>,
    mut output: UnixStream,
    timeout: Duration,
    tail: &mut Vec<u8>,
) -> Result<(), HealthError> {
    let clock = Clock::real();
    let start = clock.now();
    let mut chunk = [0; TAIL_BYTES];
    while let Some(remaining) = timeout.checked_sub(clock.now().since(start)) {
        match syscalls::wait_readable(&[output.as_fd(), process], Some(remaining))? {
            Some(0) => {
                let length = output.read(&mut chunk)?;
                tail.extend_from_slice(&chunk[..length]);
                tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
            }
            Some(_) => return Ok(()),
            None => break,
        }
    }
    Err(HealthError::TimedOut(timeout))
}
