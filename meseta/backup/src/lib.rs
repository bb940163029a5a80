//! Backups of a cluster.
//!
//! | module | content |
//! |---|---|
//! | `keys` | the keys that encrypt backups |
//! | `archive` | the format of a file |
//! | `catalog` | the names of the files, and which of them are retained |
//! | `bucket` | copies in S3-compatible storage; the only user of `object_store` |
//! | `service`, `http` | writes backups on a master, and serves them to administrators |
//! | `upgrade` | the backup that precedes an upgrade |
//! | `volumes` | the backups of the volumes of jobs |

#![warn(missing_docs)]

mod archive;
mod bucket;
mod bucket_client;
mod catalog;
mod error;
mod http;
mod keys;
mod limits;
mod service;
#[cfg(test)]
mod tests;
mod upgrade;
mod volumes;

pub use archive::{Archive, BackupManifest, formats};
pub use bucket::BucketUrl;
pub use catalog::{BackupRetention, newest_in};
pub use error::BackupError;
pub use http::openapi;
pub use keys::{BackupKeys, KEY_FILE};
pub use service::{BackupConfig, BackupSchedule, Backups};
pub use upgrade::{StoppedMaster, UpgradeBackup};
pub use volumes::VolumeBackups;
