//! Uploads the executable, and submits the job of a pool. All functions block.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::job_file::{CommandLine, FetchSpec, JobFile};
use api::jobs::{JobReceipt, SubmitRequest};
use api::uploads::UploadQuery;
use client::{ChunkSender, Client, UploadTarget};
use driver::program::{is_for_linux, open_stripped, own_program};
use nix::unistd::{Uid, User};
use protocol::upload::ChunkHash;

use super::PoolOwner;
use crate::Error;
use crate::messages::TASK_ARGUMENT;
use crate::notes::note;
use crate::request::PoolSettings;

/// The name of the executable in a sandbox.
const PROGRAM_FILE: &str = "meseta-actors";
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
    let hash = upload(client, UploadQuery { team: request.job.named_team() }, executable)?;
    request.job.fetch.push(FetchSpec {
        uri: hash.to_uri(),
        executable: true,
        extract: Some(false),
        cache: true,
        output_file: Some(PROGRAM_FILE.to_owned()),
    });
    Ok(hash)
}

/// Opens an executable for Linux, by default the running one.
fn open_executable(executable: Option<&Path>) -> Result<(PathBuf, File), Error> {
    let path = executable.map(Path::to_owned).map_or_else(own_program, Ok)?;
    let opened = if executable.is_some() { File::open(&path) } else { open_stripped(&path) };
    match opened {
        Ok(file) if is_for_linux(&file) => Ok((path, file)),
        Ok(_) => Err(Error::Executable(path, format!("it is no executable for Linux; {BUILD_ADVICE}"))),
        Err(error) => Err(Error::Executable(path, error.to_string())),
    }
}

fn upload(client: &Client, owner: UploadQuery, executable: Option<&Path>) -> Result<ChunkHash, Error> {
    let (path, mut file) = open_executable(executable)?;
    let unreadable = |error: io::Error| Error::Executable(path.clone(), error.to_string());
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
