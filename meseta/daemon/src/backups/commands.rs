//! `meseta cluster backup` and its verbs.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::backups::{self, BackupKeyFile, BackupKeyRequest, BackupPart, BackupStatus, CreatedBackup};
use clap::Args;
use cli::connection::ConnectionArgs;
use cli::output::{JsonArgs, Listing, print, print_error, print_json, units};
use client::{Client, Request};
use tempfile::NamedTempFile;

use super::source::{BackupSource, read_keys};

/// Time for a master to write a backup, whose history can have gigabytes.
const CREATE_TIMEOUT: Duration = Duration::from_secs(1800);
/// Time to download one part of a backup.
const PART_TIMEOUT: Duration = Duration::from_secs(300);

/// Write an encrypted backup of the cluster to a file.
#[derive(Debug, Args)]
#[command(
    override_usage = "meseta cluster backup [--file=FILE] [flags]\n       meseta cluster backup key|status|inspect [flags]"
)]
pub struct CreateBackupFlags {
    /// File to write (default: a new file in the current directory).
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl CreateBackupFlags {
    /// Lets the leader write a backup, and downloads it.
    ///
    /// # Errors
    /// The user is no administrator, no master leads, or a disk fails. An existing file stays as it is then.
    pub fn run(self) -> Result<ExitCode> {
        let client = self.connection.connect()?;
        let mut file = temporary_beside(self.file.as_deref().unwrap_or(Path::new("")))?;
        let request = Request::post(backups::CREATE, &api::Empty {}).with_timeout(CREATE_TIMEOUT);
        let CreatedBackup { backup, warnings } = client.send(&request)?.json()?;
        let path = self.file.unwrap_or_else(|| backup.name.replace('/', "_").into());
        let mut part = BackupPart { name: backup.name, offset: 0 };
        while part.offset < backup.bytes {
            let request = Request::get(backups::READ).with_query(&part).with_timeout(PART_TIMEOUT);
            let bytes = client.send(&request).context("cannot download the backup; try again")?.into_bytes();
            ensure!(
                !bytes.is_empty(),
                "the backup on the master is incomplete; check the disk of that master"
            );
            file.write_all(&bytes).with_context(|| format!("cannot write {}", path.display()))?;
            part.offset += bytes.len() as u64;
        }
        persist(file, &path)?;
        print(&format!("wrote {} ({})\n", path.display(), units::size(backup.bytes)));
        warn(&warnings);
        Ok(ExitCode::SUCCESS)
    }
}

/// Save the key that decrypts the backups; store it outside the cluster.
#[derive(Debug, Args)]
pub struct BackupKeyFlags {
    /// File to write, or - for standard output.
    #[arg(value_name = "FILE")]
    path: PathBuf,
    /// Encrypt future backups with a new key; the file also includes the keys for older backups.
    #[arg(long)]
    rotate: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl BackupKeyFlags {
    /// Writes the key file, and then records in the cluster that the key is saved.
    ///
    /// # Errors
    /// The user is no administrator, no master leads, or the file has other keys or cannot be written.
    pub fn run(self) -> Result<ExitCode> {
        let client = self.connection.connect()?;
        let mut keys = current_keys(&client)?;
        let path = &self.path;
        let file = (path != Path::new("-")).then(|| temporary_beside(path)).transpose()?;
        if file.is_some() && path.metadata().is_ok_and(|metadata| metadata.len() > 0) {
            let is_contained = read_keys(path).is_ok_and(|old| keys.text.starts_with(&old.file().text));
            ensure!(
                is_contained,
                "{} exists, and may be the only key of other backups; choose another file",
                path.display()
            );
        }
        if self.rotate {
            keys =
                client.post(backups::KEY, &BackupKeyRequest { rotate: Some(keys.version), saved: None })?;
        }
        if let Some(mut file) = file {
            file.write_all(keys.text.as_bytes())
                .with_context(|| format!("cannot write {}", path.display()))?;
            persist(file, path)?;
            print(&format!(
                "wrote {}; store it outside the cluster, and apart from the backups\n",
                path.display()
            ));
        } else {
            ensure!(cli::output::write(&keys.text)?, "cannot write the key: standard output is closed");
        }
        client.post::<BackupKeyFile>(
            backups::KEY,
            &BackupKeyRequest { rotate: None, saved: Some(keys.version) },
        )?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Show the leader's backups, their schedule, and any problems.
#[derive(Debug, Args)]
pub struct BackupStatusFlags {
    #[command(flatten)]
    output: JsonArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl BackupStatusFlags {
    /// Prints the status of the leader's backups.
    ///
    /// # Errors
    /// The user is no administrator, or no master leads.
    pub fn run(self) -> Result<ExitCode> {
        let status: BackupStatus = self.connection.connect()?.get(backups::STATUS)?;
        if self.output.json {
            print_json(&status);
            return Ok(ExitCode::SUCCESS);
        }
        let mut listing = Listing::new(&["NAME", "AGE", "SIZE"], &[]);
        for backup in &status.backups {
            listing.push(
                [backup.name.clone(), units::age(Some(backup.created_at as f64)), units::size(backup.bytes)],
                backup,
            );
        }
        print(&format!(
            "Interval:  {}\nDirectory: {}\nUpload:    {}\n\n{}",
            units::exact_duration(status.interval_secs),
            status.directory,
            status.url.as_deref().unwrap_or("none; --backup_url sends the backups to another place"),
            listing.text()
        ));
        warn(&status.warnings(units::now() as u64));
        Ok(ExitCode::SUCCESS)
    }
}

/// Verify a backup and list its contents.
#[derive(Debug, Args)]
pub struct InspectBackupFlags {
    /// A backup file, or a directory or s3:// folder to take the newest backup from.
    #[arg(value_name = "BACKUP")]
    source: BackupSource,
    /// Key file written by 'meseta cluster backup key' (default: request the key from the cluster).
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    output: JsonArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl InspectBackupFlags {
    /// Reads the whole backup, and prints its content.
    ///
    /// # Errors
    /// There is no such backup, it is damaged, or no key fits.
    pub fn run(self) -> Result<ExitCode> {
        let keys = match &self.key {
            Some(path) => read_keys(path)?,
            None => {
                let keys = self.connection.connect().and_then(|client| current_keys(&client));
                keys.context("--key is missing, and the cluster has not provided the key")?.text.parse()?
            }
        };
        let summary = self.source.open(&keys, &std::env::temp_dir(), None)?.summary();
        self.output.print(&summary, &summary.to_string());
        Ok(ExitCode::SUCCESS)
    }
}

fn current_keys(client: &Client) -> Result<BackupKeyFile> {
    Ok(client.post(backups::KEY, &BackupKeyRequest::default())?)
}

fn warn(warnings: &[String]) {
    for warning in warnings {
        print_error("cluster backup", &format!("warning: {warning}"));
    }
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Creates a private file that [`persist`] can move to a path.
fn temporary_beside(path: &Path) -> Result<NamedTempFile> {
    // The move would replace a device such as /dev/null, or a link such as /dev/stdout.
    let is_special = path.symlink_metadata().is_ok_and(|metadata| !metadata.is_file());
    ensure!(!is_special, "{} is not a regular file", path.display());
    NamedTempFile::new_in(directory_of(path))
        .with_context(|| format!("cannot write to {}", directory_of(path).display()))
}

fn persist(file: NamedTempFile, path: &Path) -> Result<()> {
    let failed = || format!("cannot write {}", path.display());
    file.as_file().sync_all().with_context(failed)?;
    file.persist(path).with_context(failed)?;
    journal::sync_directory(directory_of(path)).with_context(failed)
}
