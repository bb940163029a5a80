//! `meseta volume export` and `import`.

use std::fs::{self, File};
use std::io::{self, BufReader, IsTerminal, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use api::ErrorCode;
use api::volumes::{ExportOptions, VolumeState, VolumeSummary};
use clap::{Args, ValueHint};
use client::{Client, ClientError};

use super::{VolumeScope, amount, connect, report};
use crate::exit::usage;
use crate::output::{Progress, units};

/// Time for the container of an ended task to release its volume.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(30);
const BUFFER_BYTES: usize = 256 << 10;

/// The arguments of `meseta volume export`.
#[derive(Debug, Args)]
pub struct VolumeExportArgs {
    /// The ID of a volume, or a job with one volume
    volume: String,
    /// The archive to write; '-' is the standard output
    #[arg(value_name = "FILE|-", value_hint = ValueHint::FilePath)]
    file: PathBuf,
    /// Export even if tasks are using the volume; they may pause for a few seconds
    #[arg(long)]
    live: bool,
    #[command(flatten)]
    scope: VolumeScope,
}

/// The arguments of `meseta volume import`.
#[derive(Debug, Args)]
pub struct VolumeImportArgs {
    /// The ID of a volume, or a job with one volume
    volume: String,
    /// Archive to read, optionally compressed with gzip or zstd; use '-' for standard input
    #[arg(value_name = "FILE|-", value_hint = ValueHint::FilePath)]
    file: PathBuf,
    /// Delete the volume's existing files
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    scope: VolumeScope,
}

impl VolumeExportArgs {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let is_piped = self.file == Path::new("-");
        if is_piped && io::stdout().is_terminal() {
            return Err(usage("a terminal cannot show an archive; name a file, or redirect the output"));
        }
        if !is_piped && self.file.symlink_metadata().is_ok_and(|existing| !existing.is_file()) {
            return Err(usage(format!(
                "{} is not a regular file; '-' is the standard output",
                self.file.display()
            )));
        }
        let client = self.scope.scheduler.connect()?;
        let volume = self.scope.find(&client, &self.volume)?;
        if !self.live {
            require_unused(&volume, ", or add --live")?;
        }
        let files = connect(&client, &volume)?;
        let archive =
            when_unmounted(&client, || files.export(ExportOptions { live: self.live, prepared: false }))?;
        let advice = format!("the export was aborted (see the log of the agent on {})", volume.host);
        let archive = MeteredReader::new(archive, 0, advice);
        if is_piped {
            return Ok(copy(archive, &mut io::stdout().lock()).map(drop)?);
        }
        let bytes =
            save(archive, &self.file).with_context(|| format!("cannot write {}", self.file.display()))?;
        report(&volume, &format!("is exported to {}: {}", self.file.display(), units::size(bytes)));
        Ok(())
    }
}

impl VolumeImportArgs {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let unreadable = format!("cannot read {}", self.file.display());
        let mut size = 0;
        let input: Box<dyn Read> = if self.file == Path::new("-") {
            ensure!(!io::stdin().is_terminal(), "the standard input is a terminal; name a file");
            Box::new(io::stdin().lock())
        } else {
            let file = File::open(&self.file).context(unreadable.clone())?;
            size = file.metadata()?.len();
            Box::new(file)
        };
        let client = self.scope.scheduler.connect()?;
        let volume = self.scope.find(&client, &self.volume)?;
        // Anybody can add this user to a team with a job of the same name, and would then receive the files.
        let is_exact = self.volume.contains('@')
            || volume.address.volume_id == self.volume
            || client.selected_team().is_some();
        if let Some(job) = volume.job.as_ref().filter(|_| !is_exact && !volume.team.is_default()) {
            return Err(usage(format!(
                "to replace the files of this team, give the whole name: '{}'",
                job.exact()
            )));
        }
        require_unused(&volume, "")?;
        let files = connect(&client, &volume)?;
        when_unmounted(&client, || files.check_import(self.replace))?;
        let imported = files
            .import(&mut MeteredReader::new(input, size, unreadable), self.replace)
            .context("the import has failed")?;
        report(&volume, &format!("is imported: {}", amount(imported)));
        Ok(())
    }
}

fn require_unused(volume: &VolumeSummary, alternative: &str) -> anyhow::Result<()> {
    if volume.state != VolumeState::InUse {
        return Ok(());
    }
    let remedy = match volume.used_by.join(" ").as_str() {
        "" => "stop its task".to_owned(),
        jobs => format!("run 'meseta stop {jobs} --wait'"),
    };
    bail!("the volume '{}' is in use; {remedy} first{alternative}", volume.address.volume_id)
}

/// Repeats a call while the agent is busy: a container exists a little longer than its task.
pub(super) fn when_unmounted<T>(
    client: &Client,
    call: impl Fn() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let is_busy = |error: &ClientError| error.code() == ErrorCode::Unavailable;
    client.poll(UNMOUNT_TIMEOUT, call, |result| result.as_ref().is_err_and(is_busy))
}

fn copy(archive: impl Read, out: &mut impl Write) -> io::Result<u64> {
    let bytes = io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, archive), out)?;
    out.flush()?;
    Ok(bytes)
}

/// Writes a private file, which replaces an earlier one only when it is complete and durable. Returns its size.
fn save(archive: impl Read, path: &Path) -> io::Result<u64> {
    let mut partial = path.as_os_str().to_owned();
    partial.push(format!(".partial-{}", std::process::id()));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&partial)?;
    let saved = copy(archive, &mut file).and_then(|bytes| {
        file.sync_all()?;
        fs::rename(&partial, path)?;
        Ok(bytes)
    });
    if saved.is_err() {
        fs::remove_file(&partial)?;
    }
    saved
}

/// Shows the progress of a reader, and explains its failure.
pub(super) struct MeteredReader<R> {
    input: R,
    done: u64,
    /// Zero if the size is unknown.
    total: u64,
    failure: String,
    progress: Progress,
}

impl<R> MeteredReader<R> {
    pub(super) fn new(input: R, total: u64, failure: String) -> Self {
        Self { input, done: 0, total, failure, progress: Progress::transient() }
    }
}

impl<R: Read> Read for MeteredReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self
            .input
            .read(buffer)
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", self.failure)))?;
        self.done += count as u64;
        self.progress.update(&units::size(self.done), self.done, self.total);
        Ok(count)
    }
}
