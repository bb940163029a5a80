//! The fetcher process, which runs as the task's user, fetches one URI, and exits.
//!
//! | module | contents |
//! |---|---|
//! | `download` | HTTP downloads |
//! | `sandbox` | creates files in the sandbox, and nowhere else |
//! | `budget` | limits how much is written |
//! | `unpack` | extracts archives |
//!
//! The process exits if there is no progress for too long, or if the agent has exited.

mod budget;
mod download;
#[cfg(test)]
mod malicious_archives;
mod sandbox;
mod unpack;

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base64::prelude::BASE64_STANDARD;
use base64::read::DecoderReader;
use nix::fcntl::OFlag;
use nix::sys::resource::{Resource, setrlimit};
use nix::sys::stat::{Mode, umask};
use ring::digest;

use super::job::{CACHE_FULL, DISK_FULL, JOB_VARIABLE, Job, TEMPORARY_FAILURE, Target};
use super::uri::{Archive, Handling, Source};
use crate::downloads::retry;
use crate::host::account::{Account, AccountError};
use crate::host::{StepError, os};
use budget::{Budget, Exceeded};
use sandbox::{Sandbox, SandboxPath};

/// Maximum size of the address space, in bytes. Archives that were created with `xz -9` need an eighth of it.
/// Not in Mesos.
const MAX_MEMORY_BYTES: u64 = 512 << 20;
/// Size of the copy buffer.
const BUFFER_BYTES: usize = 64 << 10;
/// Interval between checks for progress.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Counter that every step of progress increments.
static PROGRESS: AtomicU64 = AtomicU64::new(0);

/// Reason why the process has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProcessError {
    #[error("this command is run by the agent; it cannot be used by hand")]
    NoJob,
    #[error("cannot parse the fetcher job: {0}")]
    Job(#[from] serde_json::Error),
    #[error("cannot open the sandbox {path}: {source}")]
    Sandbox { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Account(#[from] AccountError),
    #[error(transparent)]
    Confinement(#[from] StepError),
    #[error("cannot set resource limits for the fetcher process: {0}")]
    Limit(io::Error),
    #[error("cannot read {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error("{0} is not a regular file")]
    NotAFile(PathBuf),
    #[error(transparent)]
    Http(io::Error),
    #[error(transparent)]
    Program(io::Error),
    #[error("the transfer was interrupted: {0}")]
    Interrupted(io::Error),
    #[error("cannot create '{name}' in the sandbox: {source}")]
    Create { name: String, source: io::Error },
    #[error(transparent)]
    Exceeded(#[from] Exceeded),
    #[error("its SHA-256 checksum is {actual}, but {expected} was expected")]
    Checksum { actual: String, expected: String },
    #[error("the cache has no room for the file")]
    CacheFull,
    #[error("{0}")]
    Archive(#[from] unpack::ArchiveError),
}

impl ProcessError {
    /// Returns whether the job could succeed with more free space or inodes on the disk.
    fn lacks_room(&self) -> bool {
        match self {
            Self::Exceeded(reason) | Self::Archive(unpack::ArchiveError::Exceeded { reason, .. }) => {
                matches!(reason, Exceeded::Disk { .. } | Exceeded::Inodes)
            }
            Self::Create { source, .. } | Self::Archive(unpack::ArchiveError::Create { source, .. }) => {
                source.kind() == io::ErrorKind::StorageFull
            }
            _ => false,
        }
    }
}

/// Body of `main`.
#[allow(clippy::print_stderr, clippy::print_stdout, reason = "the agent reads them")]
pub fn main() -> ExitCode {
    match run() {
        Ok(None) => ExitCode::SUCCESS,
        Ok(Some(bytes)) => {
            println!("{bytes}");
            ExitCode::SUCCESS
        }
        Err(ProcessError::CacheFull) => ExitCode::from(CACHE_FULL),
        Err(error) => {
            eprintln!("{error}");
            match error {
                ProcessError::Http(cause) | ProcessError::Interrupted(cause)
                    if retry::is_temporary(&cause) =>
                {
                    ExitCode::from(TEMPORARY_FAILURE)
                }
                error if error.lacks_room() => ExitCode::from(DISK_FULL),
                _ => ExitCode::FAILURE,
            }
        }
    }
}

/// Runs the job. Returns how many bytes it has written to the sandbox, if that is the target.
fn run() -> Result<Option<u64>, ProcessError> {
    let text = std::env::var(JOB_VARIABLE).map_err(|_| ProcessError::NoJob)?;
    let job: Job = serde_json::from_slice(text.as_bytes())?;
    job.confinement.join_cgroups()?;
    exit_without_progress(job.limits.stall_timeout);
    let account = match &job.account {
        Some(ids) => Some(Account::from_numbers(ids, 0)),
        None => job.user.as_deref().map(Account::find).transpose()?.flatten(),
    };
    match &job.target {
        Target::Output => {
            let output = clone_descriptor(io::stdout().as_fd())?;
            let content = open_as_user(&job, account)?;
            let mut budget = Budget::new(job.limits.max_bytes, output.as_fd());
            match copy(&job, content, &output, &mut budget) {
                Err(ProcessError::Exceeded(Exceeded::Bytes(_))) => Err(ProcessError::CacheFull),
                Err(error) if error.lacks_room() => Err(ProcessError::CacheFull),
                other => other.map(|()| None),
            }
        }
        Target::Sandbox { directory, name, handling, is_private } => {
            let failed = |source| ProcessError::Sandbox { path: directory.clone(), source };
            let mut sandbox = Sandbox::open(directory).map_err(failed)?;
            sandbox.is_private = *is_private;
            if let Some(account) = &account {
                account.take_over(&sandbox.root).map_err(failed)?;
            }
            let content = open_as_user(&job, account)?;
            let mut budget = Budget::new(job.limits.max_bytes, sandbox.root.as_fd());
            fetch_into_sandbox(&job, content, &sandbox, name, *handling, &mut budget)?;
            Ok(Some(budget.used()))
        }
    }
}

/// Drops all privileges that the user does not have, opens the source, and limits the memory of the parsers.
fn open_as_user(job: &Job, account: Option<Account>) -> Result<Box<dyn Read>, ProcessError> {
    umask(Mode::from_bits_truncate(0o022));
    match job.source {
        Some(Source::File(_)) => job.confinement.hide_directories()?,
        Some(Source::Http(_) | Source::S3(_) | Source::External(_)) => job.confinement.enter_network()?,
        Some(Source::Inline(_) | Source::Upload(_)) | None => {}
    }
    if let Some(account) = account {
        account.switch_to()?;
    }
    let limit =
        |resource, most| setrlimit(resource, most, most).map_err(|error| ProcessError::Limit(error.into()));
    limit(Resource::RLIMIT_CORE, 0)?;
    // A program must not inherit the limit of the address space, within which Java cannot start.
    let content = open(job)?;
    limit(Resource::RLIMIT_AS, MAX_MEMORY_BYTES)?;
    Ok(content)
}

/// Fetches into the sandbox, and extracts the file if it is an archive.
fn fetch_into_sandbox(
    job: &Job,
    content: Box<dyn Read>,
    sandbox: &Sandbox,
    name: &str,
    handling: Handling,
    budget: &mut Budget<'_>,
) -> Result<(), ProcessError> {
    let failed = |source| ProcessError::Create { name: name.to_owned(), source };
    let path = SandboxPath::parse(name.as_bytes()).map_err(|reason| failed(io::Error::other(reason)))?;
    let Handling::Unpack(archive) = handling else {
        let mode = if handling == Handling::Executable { 0o755 } else { 0o644 };
        let file = sandbox.create(&path, mode).map_err(failed)?;
        return copy(job, content, &file, budget).inspect_err(|_| sandbox.remove(&path));
    };
    // The agent has verified each chunk of an upload. A copy of the archive would count against the task's disk too.
    let is_streamed =
        matches!((&job.source, archive, &job.sha256), (Some(Source::Upload(_)), Archive::Tar(_), None));
    let archive_file = if job.source.is_some() && !is_streamed {
        let file = sandbox.create(&path, 0o644).map_err(failed)?;
        copy(job, content, &file, budget).inspect_err(|_| sandbox.remove(&path))?;
        let archive_file = sandbox.open_file(&path).map_err(failed)?;
        if matches!(job.source, Some(Source::Upload(_))) {
            sandbox.remove(&path);
        }
        archive_file
    } else {
        clone_descriptor(io::stdin().as_fd())?
    };
    Ok(unpack::unpack(archive, archive_file, &path, sandbox, budget)?)
}

/// Extracts a file with this name into a sandbox, within the calling process. The entry point of the fuzz target `archives`.
#[doc(hidden)]
pub fn extract(name: &str, file: File, sandbox: &Path, max_bytes: u64) -> io::Result<()> {
    let archive = crate::fetcher::uri::archive(name).ok_or(io::ErrorKind::Unsupported)?;
    let path = SandboxPath::parse(name.as_bytes()).map_err(io::Error::other)?;
    let sandbox = Sandbox::open(sandbox)?;
    let mut budget = Budget::new(max_bytes, sandbox.root.as_fd());
    unpack::unpack(archive, file, &path, &sandbox, &mut budget).map_err(io::Error::other)
}

fn clone_descriptor(descriptor: std::os::fd::BorrowedFd<'_>) -> Result<File, ProcessError> {
    let owned: OwnedFd = descriptor.try_clone_to_owned().map_err(ProcessError::Interrupted)?;
    Ok(File::from(owned))
}

/// Opens the source of the job.
fn open(job: &Job) -> Result<Box<dyn Read>, ProcessError> {
    match &job.source {
        None | Some(Source::Upload(_)) => Ok(Box::new(clone_descriptor(io::stdin().as_fd())?)),
        Some(Source::Http(url)) => download::open(url, None, job.limits),
        Some(Source::S3(object)) => download::open(&object.url, Some(object.clone()), job.limits),
        Some(Source::External(source)) => {
            Ok(Box::new(source.open(job.limits.stall_timeout).map_err(ProcessError::Program)?))
        }
        Some(Source::Inline(text)) => {
            Ok(Box::new(DecoderReader::new(io::Cursor::new(text.clone()), &BASE64_STANDARD)))
        }
        Some(Source::File(path)) => Ok(Box::new(open_file(path)?)),
    }
}

#[expect(clippy::disallowed_methods, reason = "the fetcher runs as the user of the task")]
fn open_file(path: &Path) -> Result<File, ProcessError> {
    let failed = |source| ProcessError::Read { path: path.to_owned(), source };
    // Opening a FIFO or a terminal must not block.
    let flags = (OFlag::O_NONBLOCK | OFlag::O_NOCTTY).bits();
    let file = File::options().read(true).custom_flags(flags).open(path).map_err(failed)?;
    if !file.metadata().map_err(failed)?.is_file() {
        return Err(ProcessError::NotAFile(path.to_owned()));
    }
    Ok(file)
}

/// Copies the content, and verifies its checksum if there is one.
fn copy(
    job: &Job,
    mut from: Box<dyn Read>,
    mut to: &File,
    budget: &mut Budget<'_>,
) -> Result<(), ProcessError> {
    let mut sum = job.sha256.is_some().then(|| digest::Context::new(&digest::SHA256));
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let count = match from.read(&mut buffer) {
            Ok(0) => break,
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) if matches!(job.source, Some(Source::External(_))) => {
                return Err(ProcessError::Program(error));
            }
            Err(error) => return Err(ProcessError::Interrupted(error)),
        };
        count_progress();
        budget.spend(count as u64)?;
        if let Some(sum) = &mut sum {
            sum.update(&buffer[..count]);
        }
        let failed = |source| ProcessError::Create { name: "the file".into(), source };
        to.write_all(&buffer[..count]).map_err(failed)?;
    }
    if let (Some(sum), Some(expected)) = (sum, &job.sha256) {
        let actual: String = sum.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        if actual != *expected {
            return Err(ProcessError::Checksum { actual, expected: expected.clone() });
        }
    }
    Ok(())
}

fn count_progress() {
    PROGRESS.fetch_add(1, Ordering::Relaxed);
}

/// Exits the process if it makes no progress for this long, or if its parent has exited.
#[allow(clippy::print_stderr, reason = "the agent reads it")]
fn exit_without_progress(stall_timeout: Duration) {
    let parent = parent_id();
    std::thread::spawn(move || {
        let mut last = 0;
        let mut stalled = Duration::ZERO;
        loop {
            #[expect(clippy::disallowed_methods, reason = "this watchdog has its own thread, and no node")]
            std::thread::sleep(CHECK_INTERVAL);
            if parent_id() != parent {
                // A fetcher that runs other programs leads their process group.
                os::kill(-std::process::id().cast_signed());
                std::process::exit(1);
            }
            let current = PROGRESS.load(Ordering::Relaxed);
            stalled = if current == last { stalled + CHECK_INTERVAL } else { Duration::ZERO };
            last = current;
            // Waits a little longer than the transfer, whose own timeout has a more precise error message.
            if stalled > stall_timeout + CHECK_INTERVAL {
                eprintln!("no data arrived for {} seconds", stall_timeout.as_secs());
                std::process::exit(1);
            }
        }
    });
}
