//! Uploads the executable, and submits the job of a pool. All functions block.

use std::fs::{File, Permissions};
use std::io::{self, Read, Seek};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use api::job_file::{CommandLine, FetchSpec, JobFile};
use api::jobs::{JobReceipt, SubmitRequest};
use api::uploads::UploadQuery;
use client::{ChunkSender, Client, UploadTarget};
use nix::unistd::{Uid, User};
use protocol::upload::ChunkHash;
use tempfile::TempDir;

use super::PoolOwner;
use crate::Error;
use crate::messages::TASK_ARGUMENT;
use crate::notes::note;
use crate::request::PoolSettings;

/// The name of the executable in a sandbox.
const PROGRAM_FILE: &str = "meseta-actors";
const ELF_MAGIC: &[u8] = b"\x7fELF";
/// Size from which the own executable is sent without its debug information, in bytes.
const LARGE_EXECUTABLE_BYTES: u64 = 32 << 20;
/// Interval at which a long upload prints its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

/// The remedy for an executable that the agents cannot run.
pub(crate) const BUILD_ADVICE: &str = "build the program for the agents, for example with `cargo build --target \
    x86_64-unknown-linux-musl`, and pass that file to `.executable(..)`";

impl PoolOwner {
    pub(super) fn submit(&self, mut file: JobFile, settings: &PoolSettings) -> Result<JobReceipt, Error> {
        let client = self.login.client();
        let command = match (&self.hosts, &settings.workers) {
            (Some(hosts), _) => hosts.placeholder(),
            (None, Some(workers)) => workers.command(),
            (None, None) => program_command(TASK_ARGUMENT),
        };
        file.command = Some(CommandLine::Shell(command));
        let require_fit = settings.workers.as_ref().is_none_or(|workers| workers.require_fit);
        let mut request =
            SubmitRequest { default_user: default_user(), require_fit, ..SubmitRequest::new(file) }
                .with_lease(settings.lease);
        if self.hosts.is_none() && settings.workers.is_none() {
            attach_executable(&client, &mut request, settings.executable.as_deref())?;
        }
        Ok(client.submit_job(request)?)
    }
}

/// Returns the shell command that starts the executable of [`attach_executable`].
pub(crate) fn program_command(argument: &str) -> String {
    format!("exec \"$MESOS_SANDBOX/{PROGRAM_FILE}\" {argument}")
}

/// Returns the account of this process.
pub(crate) fn default_user() -> Option<String> {
    let uid = Uid::effective();
    Some(User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name))
}

/// Uploads an executable, by default the running one, and lets the tasks of a job fetch it.
pub(crate) fn attach_executable(
    client: &Client,
    request: &mut SubmitRequest,
    executable: Option<&Path>,
) -> Result<ChunkHash, Error> {
    // A refusal should come before a long upload.
    client.plan_job(request.clone())?;
    let path = executable.map(Path::to_owned).map_or_else(own_executable, Ok)?;
    let stripped = executable.is_none().then(|| strip_if_large(&path)).flatten();
    let path = stripped.as_ref().map_or(path, |directory| directory.path().join(PROGRAM_FILE));
    let hash = upload(client, UploadQuery { team: request.job.named_team() }, &path)?;
    request.job.fetch.push(FetchSpec {
        uri: hash.to_uri(),
        executable: true,
        extract: Some(false),
        cache: true,
        output_file: Some(PROGRAM_FILE.to_owned()),
    });
    Ok(hash)
}

/// Returns the running executable. On Linux, the path stays valid after a new build has replaced its file.
fn own_executable() -> io::Result<PathBuf> {
    if cfg!(target_os = "linux") {
        Ok(format!("/proc/{}/exe", std::process::id()).into())
    } else {
        std::env::current_exe()
    }
}

/// Returns a directory with a copy that lacks the debug information, which is nine tenths of a debug build. Backtraces
/// then name functions but no lines. Without the program `strip` or room for the copy, the whole file is sent.
fn strip_if_large(path: &Path) -> Option<TempDir> {
    path.metadata().ok().filter(|file| file.len() >= LARGE_EXECUTABLE_BYTES)?;
    let directory = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir().ok()?;
    let copy = directory.path().join(PROGRAM_FILE);
    let strip = Command::new("strip").arg("--strip-debug").arg("-o").arg(copy).arg(path).output().ok()?;
    strip.status.success().then_some(directory)
}

fn upload(client: &Client, owner: UploadQuery, path: &Path) -> Result<ChunkHash, Error> {
    let unreadable = |error: io::Error| Error::Executable(path.to_owned(), error.to_string());
    let mut file = File::open(path).map_err(unreadable)?;
    let mut magic = Vec::new();
    (&file).take(ELF_MAGIC.len() as u64).read_to_end(&mut magic).map_err(unreadable)?;
    if magic != ELF_MAGIC {
        return Err(Error::Executable(
            path.to_owned(),
            format!("it is no executable for Linux; {BUILD_ADVICE}"),
        ));
    }
    file.rewind().map_err(unreadable)?;
    let total = file.metadata().map_err(unreadable)?.len();
    let mut shown_at = client.clock().now();
    let mut show = |bytes: u64| {
        if client.clock().now().since(shown_at) >= PROGRESS_INTERVAL {
            shown_at = client.clock().now();
            note(format_args!("uploading the program: {} of {} MB", bytes >> 20, total >> 20));
        }
    };
    let mut target = UploadTarget::new(client, owner, |text| note(text));
    let mut sender = ChunkSender::new(Some(&mut target), &mut show);
    let copied = io::copy(&mut file, &mut sender);
    if !sender.has_failed() {
        copied.map_err(unreadable)?;
    }
    Ok(sender.finish()?.hash)
}
