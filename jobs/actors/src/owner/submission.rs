//! Uploads the executable, and submits the job of a pool. All functions block.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::job_file::{CommandLine, FetchSpec, JobFile};
use api::jobs::{JobReceipt, SubmitRequest};
use api::uploads::UploadQuery;
use client::{ChunkSender, Client, UploadTarget};
use nix::unistd::{Uid, User};
use protocol::upload::ChunkHash;

use super::PoolOwner;
use crate::messages::TASK_ARGUMENT;
use crate::notes::note;
use crate::request::PoolSettings;
use crate::{Error, in_process};

/// The name of the executable in a sandbox.
const PROGRAM_FILE: &str = "meseta-actors";
const ELF_MAGIC: &[u8] = b"\x7fELF";
/// The running executable on Linux, also after a new build has replaced its file.
const OWN_EXECUTABLE: &str = "/proc/self/exe";
/// Interval at which a long upload prints its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

/// The remedy for an executable that the agents cannot run.
pub(super) const BUILD_ADVICE: &str = "build the program for the agents, for example with `cargo build --target \
    x86_64-unknown-linux-musl`, and pass that file to `pool(..).executable(..)`";

impl PoolOwner {
    pub(super) fn submit(&self, mut file: JobFile, settings: &PoolSettings) -> Result<JobReceipt, Error> {
        let client = self.login.client();
        let command = match self.hosts {
            Some(_) => in_process::placeholder(),
            None => format!("exec \"$MESOS_SANDBOX/{PROGRAM_FILE}\" {TASK_ARGUMENT}"),
        };
        file.command = Some(CommandLine::Shell(command));
        let uid = Uid::effective();
        let default_user =
            Some(User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name));
        let mut request = SubmitRequest { default_user, require_fit: true, ..SubmitRequest::new(file) }
            .with_lease(settings.lease);
        if self.hosts.is_none() {
            // A refusal should come before a long upload.
            client.plan_job(request.clone())?;
            let path = settings.executable.clone().map_or_else(own_executable, Ok)?;
            let hash = upload(&client, UploadQuery { team: request.job.team.clone() }, &path)?;
            request.job.fetch.push(FetchSpec {
                uri: hash.to_uri(),
                executable: true,
                extract: Some(false),
                cache: true,
                output_file: Some(PROGRAM_FILE.to_owned()),
            });
        }
        Ok(client.submit_job(request)?)
    }
}

fn own_executable() -> io::Result<PathBuf> {
    if cfg!(target_os = "linux") { Ok(OWN_EXECUTABLE.into()) } else { std::env::current_exe() }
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
