//! A job of the fetcher process, and that process as the agent sees it.
//!
//! The job is passed in an environment variable, which only the process's user can read. A cached file is
//! passed as the standard input; a file that is to be cached is the standard output. On success the process
//! prints the number of bytes that it has written to the sandbox, otherwise an error message.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use net_client::proxies::PROXY_VARIABLES;
use net_client::trust::CERTIFICATE_VARIABLES;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, Command};

use super::confinement::FetchConfinement;
use super::external;
use super::upload::{OUTAGE_TIMEOUT, UploadReader};
use super::uri::{Handling, Source};
use crate::host::actor::ActorStopped;
use crate::host::process_tree::session;
use crate::host::{os, syscalls};
use crate::plan::{PreparationError, UserIds};

/// Environment variable with the job, as JSON.
pub(super) const JOB_VARIABLE: &str = "MESETA_FETCH";
/// Exit status for a file that is too large for the cache.
pub(super) const CACHE_FULL: u8 = 3;
/// Exit status for a disk without enough free space or inodes.
pub(super) const DISK_FULL: u8 = 4;
/// Exit status for a download that may succeed later.
pub(super) const TEMPORARY_FAILURE: u8 = 5;
/// Maximum length of an error message, in bytes.
const MAX_MESSAGE_BYTES: u64 = 8 << 10;

/// A job of the fetcher process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Job {
    /// User to run as. Absent for the agent's own user.
    pub(super) user: Option<String>,
    /// The account of that user, if the launch has looked it up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) account: Option<UserIds>,
    /// Absent to read the standard input.
    pub(super) source: Option<Source>,
    pub(super) target: Target,
    /// Expected SHA-256 checksum, in lower case.
    pub(super) sha256: Option<String>,
    pub(super) limits: Limits,
    pub(super) confinement: FetchConfinement,
}

/// Destination of the fetched content.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Target {
    /// The standard output, without unpacking.
    Output,
    Sandbox {
        /// Absolute path of the sandbox.
        directory: PathBuf,
        /// Path of the file, relative to the sandbox.
        name: String,
        handling: Handling,
        /// Whether only their owner may read the new files.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_private: bool,
    },
}

/// Resource limits of a job.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Limits {
    /// Maximum number of bytes to write.
    pub(super) max_bytes: u64,
    /// Maximum time without progress.
    pub(super) stall_timeout: Duration,
    /// Maximum sum of the pauses after passing errors.
    pub(super) retry_time: Duration,
}

/// Source of the content, and its destination if that is the cache.
pub(super) enum Content<'a> {
    /// A cached file.
    Cached(File),
    /// A URI, which the process fetches.
    Fetched(&'a Source),
    /// A URI, which the process fetches into a new file of the cache.
    FetchedInto(&'a Source, File),
}

/// Reason why a job has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum JobError {
    #[error("cannot encode the fetcher job: {0}")]
    Encode(#[from] serde_json::Error),
    #[error("cannot start the fetcher process '{program}': {source}")]
    Start { program: String, source: io::Error },
    #[error("cannot read the result of the fetcher process: {0}")]
    Output(io::Error),
    #[error("cannot access the fetcher cache: {0}")]
    Cache(#[from] io::Error),
    #[error("the fetcher cache has no room for the file")]
    CacheFull,
    #[error("{0}")]
    DiskFull(String),
    #[error("{0}")]
    Failed(PreparationError),
    #[error(transparent)]
    Upload(#[from] protocol::upload::UploadError),
    #[error(transparent)]
    Stopped(#[from] ActorStopped),
}

impl From<JobError> for PreparationError {
    fn from(error: JobError) -> Self {
        match error {
            JobError::Failed(error) => error,
            other => Self { message: other.to_string(), is_temporary: false },
        }
    }
}

impl Job {
    /// Runs the job in a new process. Returns how many bytes it has written to the sandbox. Kills the process
    /// when dropped.
    pub(super) async fn run(
        mut self,
        program: &[OsString],
        content: Content<'_>,
        uploads: UploadReader<'_>,
    ) -> Result<u64, JobError> {
        let mut input = Stdio::null();
        let mut output = Stdio::piped();
        let source = match content {
            Content::Cached(file) => {
                input = file.into();
                None
            }
            Content::Fetched(source) => Some(source),
            Content::FetchedInto(source, file) => {
                output = file.into();
                Some(source)
            }
        };
        if matches!(source, Some(Source::Upload(_))) {
            input = Stdio::piped();
            self.limits.stall_timeout = self.limits.stall_timeout.saturating_add(OUTAGE_TIMEOUT);
        }
        let network_environment = source.map(Source::network_environment).unwrap_or_default();
        self.source = source.cloned();
        let job = serde_json::to_string(&self)?;
        let (program, arguments) = program.split_first().expect("settings name a program");
        let mut command = Command::new(program);
        command
            .args(arguments)
            .env_clear()
            .env(JOB_VARIABLE, job)
            .envs(network_environment)
            .kill_on_drop(true);
        command.stdin(input).stdout(output).stderr(Stdio::piped());
        let failed = |source| JobError::Start { program: program.to_string_lossy().into_owned(), source };
        let (mut child, _session) = if matches!(source, Some(Source::External(_))) {
            let (child, session) = FetcherSession::start(&mut command).map_err(failed)?;
            (child, Some(session))
        } else {
            (command.spawn().map_err(failed)?, None)
        };
        // Closes this process's copies of the files: only the fetcher process may hold the new file of the
        // cache.
        drop(command);
        if let Some(pipe) = child.stdin.take()
            && let Some(Source::Upload(upload)) = source
        {
            uploads.copy(*upload, pipe).await?;
        }
        Self::result_of(child).await
    }

    async fn result_of(mut child: Child) -> Result<u64, JobError> {
        let message = read_limited(child.stderr.take());
        let bytes = read_limited(child.stdout.take());
        let (status, message, bytes) = tokio::join!(child.wait(), message, bytes);
        let status = status.map_err(JobError::Output)?;
        let message = message.map_err(JobError::Output)?;
        match status.code() {
            Some(0) => Ok(bytes.map_err(JobError::Output)?.trim().parse().unwrap_or(0)),
            Some(code) if code == i32::from(CACHE_FULL) => Err(JobError::CacheFull),
            Some(code) if code == i32::from(DISK_FULL) => Err(JobError::DiskFull(message.trim().to_owned())),
            Some(code) if !message.trim().is_empty() => Err(JobError::Failed(PreparationError {
                message: message.trim().to_owned(),
                is_temporary: code == i32::from(TEMPORARY_FAILURE),
            })),
            _ => {
                let message = format!("the fetcher process exited with {status}: {}", message.trim());
                Err(JobError::Failed(PreparationError { message, is_temporary: false }))
            }
        }
    }
}

/// A fetcher process together with the programs that it starts. Dropping the value kills all of them.
struct FetcherSession {
    leader: i32,
}

impl FetcherSession {
    fn start(command: &mut Command) -> io::Result<(Child, Self)> {
        syscalls::start_in_new_session(command.as_std_mut());
        session::start_awaited(|| {
            let child = command.spawn()?;
            let leader = child.id().expect("nobody has waited for the process").cast_signed();
            Ok(((child, Self { leader }), leader))
        })
    }
}

impl Drop for FetcherSession {
    fn drop(&mut self) {
        os::kill(-self.leader);
        session::remove_awaited(self.leader);
    }
}

/// Reads everything, but only keeps the first `MAX_MESSAGE_BYTES`.
async fn read_limited(from: Option<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut text = Vec::new();
    if let Some(mut from) = from {
        (&mut from).take(MAX_MESSAGE_BYTES).read_to_end(&mut text).await?;
        tokio::io::copy(&mut from, &mut tokio::io::sink()).await?;
    }
    Ok(String::from_utf8_lossy(&text).into_owned())
}

impl Source {
    /// Returns the environment variables that select the proxy and the trusted certificates for this source.
    fn network_environment(&self) -> Vec<(&'static str, OsString)> {
        match self {
            Self::Http(_) | Self::S3(_) => {
                let names = PROXY_VARIABLES.into_iter().chain(CERTIFICATE_VARIABLES);
                names.filter_map(|name| Some((name, std::env::var_os(name)?))).collect()
            }
            Self::External(_) => external::inherited_variables(),
            Self::File(_) | Self::Inline(_) | Self::Upload(_) => Vec::new(),
        }
    }
}
