//! The flags of a master for its scheduled backups.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use backup::{BackupConfig, BackupRetention, BackupSchedule, BucketUrl};
use clap::Args;
use registry::MemberId;
use tokio::sync::watch;

use crate::flags::parsers::{duration, positive_number};
use crate::node::security_directory;

/// Default number of days whose last backup is kept.
const DEFAULT_DAYS: usize = 7;

/// The backups of one master.
#[derive(Debug)]
pub struct MasterBackups {
    pub config: BackupConfig,
    /// Whether it also serves backups of the cluster's state, besides those of volumes.
    pub covers_cluster: bool,
}

/// Returns the settings for the master of a local cluster, which schedules no backups of its own state.
///
/// # Errors
/// The directory for keys cannot be created.
pub fn local_backups(work_dir: &Path) -> io::Result<MasterBackups> {
    let flags = BackupScheduleFlags {
        backup_interval: Duration::ZERO,
        backup_count: 1,
        backup_days: DEFAULT_DAYS,
        backup_dir: None,
        backup_url: None,
    };
    let (_, schedule) = watch::channel(flags.schedule());
    Ok(MasterBackups { covers_cluster: false, ..flags.config(MemberId(1), work_dir, schedule)? })
}

/// Flags for scheduled backups.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Backups")]
pub struct BackupScheduleFlags {
    /// Time between backups; 0secs turns them off.
    #[arg(long, value_name = "DURATION", default_value = "1hrs", value_parser = interval)]
    backup_interval: Duration,
    /// Number of recent backups to keep.
    #[arg(long, value_name = "N", default_value = "24", value_parser = positive_number::<usize>)]
    backup_count: usize,
    /// Also keep each day's last backup for this many days.
    #[arg(long, value_name = "N", default_value_t = DEFAULT_DAYS)]
    backup_days: usize,
    /// Directory for the backups (default: 'backups' in the work directory).
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<PathBuf>,
    /// Upload backups to s3://BUCKET/FOLDER, using the server and credentials in the AWS_* variables.
    #[arg(long, value_name = "URL")]
    backup_url: Option<BucketUrl>,
}

impl BackupScheduleFlags {
    /// Returns the settings for a master.
    ///
    /// # Errors
    /// The directory for keys cannot be created.
    pub fn config(
        &self,
        id: MemberId,
        work_dir: &Path,
        schedule: watch::Receiver<BackupSchedule>,
    ) -> io::Result<MasterBackups> {
        let config = BackupConfig {
            id,
            directory: self.directory(work_dir),
            security: security_directory(work_dir)?,
            schedule,
        };
        Ok(MasterBackups { config, covers_cluster: true })
    }

    /// Returns the directory for the backups of a master.
    pub fn directory(&self, work_dir: &Path) -> PathBuf {
        self.backup_dir.clone().unwrap_or_else(|| work_dir.join("backups"))
    }

    /// Returns the part that all masters share.
    pub fn schedule(&self) -> BackupSchedule {
        BackupSchedule {
            interval: self.backup_interval,
            retention: BackupRetention { count: self.backup_count, days: self.backup_days },
            url: self.backup_url.clone(),
        }
    }
}

fn interval(text: &str) -> Result<Duration> {
    let interval = duration(text)?;
    ensure!(
        interval.is_zero() || interval.as_secs() >= 1,
        "expected at least 1secs, or 0secs for no backups"
    );
    Ok(interval)
}
