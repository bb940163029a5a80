//! Programs that write a download to their standard output, such as curl and Hadoop's client.

use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use libactor::Clock;
use protocol::notation::Span;

use crate::host::process_descriptor::ProcessDescriptor;
use crate::host::process_tree::session;
use crate::host::{os, syscalls};

/// Size of the end of the standard error that is searched for the reason of a failure, in bytes.
const TAIL_BYTES: usize = 16 << 10;

/// Returns Hadoop's client in `--hadoop_home`, or else in `HADOOP_HOME`, or else in `PATH`. Source: Mesos.
pub(crate) fn hadoop_client(home: Option<&Path>) -> PathBuf {
    let homes = [home.map(Path::to_owned), std::env::var_os("HADOOP_HOME").map(PathBuf::from)];
    let home = homes.into_iter().flatten().find(|home| !home.as_os_str().is_empty());
    home.map_or_else(|| "hadoop".into(), |home| home.join("bin/hadoop"))
}

/// The output of a running program. A failure of the program is an error at the end of the output, so that a partial
/// download never counts as complete. Dropping the value kills the program, and its process group if it leads one.
pub(crate) struct ProgramOutput {
    name: PathBuf,
    child: Child,
    /// Set when the program has been reaped.
    status: Option<ExitStatus>,
    output: PipeReader,
    errors: ErrorStream,
}

/// The standard error of a program, which is read during each wait for the program.
struct ErrorStream {
    reader: PipeReader,
    /// With this end open, the reader is readable only if it has data.
    _writer: PipeWriter,
    tail: Vec<u8>,
    stall_timeout: Duration,
}

impl ProgramOutput {
    /// Starts a program. If there is `input`, the program must read it before it writes.
    pub(crate) fn start(mut command: Command, input: &str, stall_timeout: Duration) -> io::Result<Self> {
        let name = PathBuf::from(command.get_program());
        let (output, output_writer) = io::pipe()?;
        let (reader, writer) = io::pipe()?;
        command.stdin(Stdio::piped()).stdout(output_writer).stderr(writer.try_clone()?);
        let child = session::spawn_awaited(&mut command);
        let child =
            child.map_err(|error| io::Error::other(format!("cannot start '{}': {error}", name.display())))?;
        let errors = ErrorStream { reader, _writer: writer, tail: Vec::new(), stall_timeout };
        let mut this = Self { name, child, status: None, output, errors };
        this.child.stdin.take().expect("the input is a pipe").write_all(input.as_bytes())?;
        Ok(this)
    }

    fn pid(&self) -> i32 {
        self.child.id().cast_signed()
    }

    /// Kills the program unless it has exited, and reaps it.
    fn stop(&mut self) -> io::Result<ExitStatus> {
        if let Some(status) = self.status {
            return Ok(status);
        }
        os::kill(-self.pid());
        os::kill(self.pid());
        let status = self.child.wait();
        session::remove_awaited(self.pid());
        Ok(*self.status.insert(status?))
    }

    fn read_or_finish(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.status.is_none() {
            self.errors.read_until(self.output.as_fd())?;
            let count = self.output.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            let process = ProcessDescriptor::open(self.pid())?;
            self.errors.read_until(process.as_fd())?;
        }
        let status = self.stop()?;
        if status.success() { Ok(0) } else { Err(io::Error::other(status.to_string())) }
    }
}

impl Read for ProgramOutput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_or_finish(buffer).map_err(|error| {
            let mut message = format!("'{}' failed ({error})", self.name.display());
            let errors = String::from_utf8_lossy(&self.errors.tail);
            // Indented lines are usually the frames of a stack trace.
            let is_message = |line: &&str| line.starts_with(|first: char| !first.is_whitespace());
            if let Some(line) = errors.lines().rfind(is_message) {
                message += &format!(": {line:.1000}");
            }
            io::Error::other(message)
        })
    }
}

impl Drop for ProgramOutput {
    fn drop(&mut self) {
        if let Err(error) = self.stop() {
            tracing::warn!(program = %self.name.display(), %error, "cannot wait for a download program");
        }
    }
}

impl ErrorStream {
    /// Collects messages until another descriptor is readable. Messages do not count as progress.
    fn read_until(&mut self, other: BorrowedFd<'_>) -> io::Result<()> {
        let clock = Clock::real();
        let start = clock.now();
        let mut chunk = [0; TAIL_BYTES];
        while let Some(remaining) = self.stall_timeout.checked_sub(clock.now().since(start)) {
            match syscalls::wait_readable(&[self.reader.as_fd(), other], Some(remaining))? {
                Some(0) => {
                    let count = self.reader.read(&mut chunk)?;
                    self.tail.extend_from_slice(&chunk[..count]);
                    self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES));
                }
                Some(_) => return Ok(()),
                None => break,
            }
        }
        Err(io::Error::other(format!("no data arrived for {}", Span(self.stall_timeout))))
    }
}
