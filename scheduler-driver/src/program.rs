//! Delivers the scheduler's own program to the agents, as an upload that the masters store and the agents cache.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use driver::program::{EXECUTOR_ARGUMENT, is_for_linux, open_stripped, own_program};
use libactor::RequestOf;
use protocol::upload::{
    ACTOR, ChunkHash, MAX_CHUNK_BYTES, ProgramProgress, ProgramReply, ProgramRequest, ProgramStep,
    UploadError, write_index,
};
use protocol::{CommandInfo, ExecutorInfo, FrameworkInfo, Owner, Role, TeamName, Uri};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::leader::LeaderLink;
use crate::limits::{REQUEST_RETRY_DELAY, UPLOAD_PATIENCE, UPLOAD_RENEWAL_INTERVAL};

/// The name of the program in a sandbox.
const PROGRAM_FILE: &str = "executor";
/// The resources of the executor besides those of its tasks.
const EXECUTOR_RESOURCES: &str = "cpus:0.1;mem:64";
/// Number of digits of the program's hash in the ID of its executor.
const ID_DIGITS: usize = 8;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ProgramError {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error("it is no program for Linux")]
    NotForLinux,
    #[error("the masters do not accept it ({0}); they must not have the flag --no-jobs")]
    Unanswered(String),
    #[error(transparent)]
    Refused(#[from] UploadError),
}

/// Describes the executor that runs an upload. Each build has its own ID, because a running executor cannot change.
pub(crate) fn executor_info(name: &str, upload: ChunkHash) -> ExecutorInfo {
    let mut command =
        CommandInfo::shell(format!("exec \"$MESOS_SANDBOX/{PROGRAM_FILE}\" {EXECUTOR_ARGUMENT}"));
    let output_file = Some(PROGRAM_FILE.to_owned());
    command.uris.push(Uri {
        value: upload.to_uri(),
        executable: true,
        extract: false,
        cache: true,
        output_file,
    });
    let mut executor = ExecutorInfo::new(format!("{name}-{}", &upload.to_string()[..ID_DIGITS]), command);
    executor.resources = EXECUTOR_RESOURCES.parse().expect("the constant must be valid");
    executor
}

/// The open program, which a new build does not change.
struct ProgramFile {
    file: File,
    length: u64,
    chunks: Vec<ChunkHash>,
}

impl ProgramFile {
    /// Blocks while it reads the whole program.
    fn open() -> Result<Self, ProgramError> {
        let file = open_stripped(&own_program()?)?;
        if !is_for_linux(&file) {
            return Err(ProgramError::NotForLinux);
        }
        let mut program = Self { length: file.metadata()?.len(), file, chunks: Vec::new() };
        for position in 0..program.length.div_ceil(MAX_CHUNK_BYTES as u64) {
            program.chunks.push(ChunkHash::of(&program.read(position)?));
        }
        Ok(program)
    }

    fn read(&self, position: u64) -> io::Result<Vec<u8>> {
        let start = position * MAX_CHUNK_BYTES as u64;
        let mut content = vec![0; (self.length - start).min(MAX_CHUNK_BYTES as u64) as usize];
        self.file.read_exact_at(&mut content, start)?;
        Ok(content)
    }
}

/// Runs work that blocks on another thread.
async fn unblocked<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)
}

/// The masters, as the place for the uploads of one framework.
pub(crate) struct ProgramStore {
    link: LeaderLink,
    team: TeamName,
    role: Role,
}

/// A program that the masters have, for as long as it is renewed.
pub(crate) struct UploadedProgram {
    masters: ProgramStore,
    /// Absent in a test cluster.
    program: Option<Arc<ProgramFile>>,
}

impl ProgramStore {
    /// `framework` must have the principal that the master gives it.
    pub(crate) fn new(link: LeaderLink, framework: &FrameworkInfo) -> Self {
        let role = framework.roles.first().cloned().unwrap_or_default();
        Self { link, team: Owner::of_framework(framework).team, role }
    }

    pub(crate) async fn upload(self) -> Result<UploadedProgram, ProgramError> {
        // A refusal should come before the program is read.
        if self.ask(ProgramStep::Renew(Vec::new())).await? == ProgramProgress::Unneeded {
            return Ok(UploadedProgram { masters: self, program: None });
        }
        let program = Arc::new(unblocked(ProgramFile::open).await??);
        self.complete(&program).await?;
        Ok(UploadedProgram { masters: self, program: Some(program) })
    }

    /// Renews the chunks of the program, and sends those that the masters lack.
    async fn complete(&self, program: &Arc<ProgramFile>) -> Result<(), ProgramError> {
        let index = Bytes::from(write_index(&program.chunks));
        let all = [&program.chunks[..], &[ChunkHash::of(&index)]].concat();
        let ProgramProgress::Missing(missing) = self.ask(ProgramStep::Renew(all)).await? else {
            return Ok(());
        };
        for (position, _) in (0..).zip(&program.chunks).filter(|(_, chunk)| missing.contains(chunk)) {
            let program = program.clone();
            let content = unblocked(move || program.read(position)).await??;
            self.ask(ProgramStep::Store(content.into())).await?;
        }
        if missing.contains(&ChunkHash::of(&index)) {
            self.ask(ProgramStep::Store(index)).await?;
        }
        Ok(())
    }

    /// Repeats a step while the masters are unavailable, for a limited time.
    async fn ask(&self, step: ProgramStep) -> Result<ProgramProgress, ProgramError> {
        let request = ProgramRequest { team: self.team.clone(), role: self.role.clone(), step };
        let mut obstacle = "no response".to_owned();
        let attempts = async {
            loop {
                let request = RequestOf::<_, ProgramReply>::from(request.clone());
                obstacle = match self.link.ask(ACTOR, request, UPLOAD_PATIENCE).await {
                    Ok(Err(error @ UploadError::Unavailable)) => error.to_string(),
                    Err(error) => error.to_string(),
                    Ok(reply) => return reply,
                };
                sleep(REQUEST_RETRY_DELAY).await;
            }
        };
        let reply = timeout(UPLOAD_PATIENCE, attempts).await;
        Ok(reply.map_err(|_| ProgramError::Unanswered(obstacle))??)
    }
}

impl UploadedProgram {
    pub(crate) fn hash(&self) -> ChunkHash {
        ChunkHash::of(&write_index(self.program.as_ref().map_or(&[], |program| &program.chunks)))
    }

    /// Keeps the upload on the masters, which remove what nobody renews. Does not return.
    pub(crate) async fn keep(self) {
        loop {
            sleep(UPLOAD_RENEWAL_INTERVAL).await;
            if let Some(program) = &self.program
                && let Err(error) = self.masters.complete(program).await
            {
                tracing::warn!("cannot renew the upload of the executor: {error}; retrying");
            }
        }
    }
}
