//! `meseta cluster backup`, and the flags of a master for its scheduled backups.

mod commands;
mod schedule;
mod source;
mod summary;

pub use self::commands::{BackupKeyFlags, BackupStatusFlags, CreateBackupFlags, InspectBackupFlags};
pub use self::schedule::{BackupScheduleFlags, MasterBackups, local_backups};
pub use self::source::{BackupSource, read_keys};
pub use self::summary::RegistrySummary;
