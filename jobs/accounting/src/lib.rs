//! Accounting: each master archives the records of ended tasks in SQLite, and reports on them.
//!
//! | module | content |
//! |---|---|
//! | `database`, `job_rows`, `shared` | the tables; the only users of SQLite |
//! | `archivist` | moves records from the replicated outbox to the database, and fills gaps from other masters |
//! | `report`, `oversized` | the sums of records, and the jobs that ask for too much |
//! | `service`, `http` | runs the archivist on a node, and serves clients and other masters |
//!
//! ```text
//! agent ── usage in the last update ──► scheduler ──► outbox in the store ──► archivist of each master ──► accounting.db
//!                                                     (replicated by Raft)          ▲                          │
//!                                                                                   └──── other masters ◄──────┘
//! ```
//!
//! # The scheduler writes to the outbox
//! When a task ends, the scheduler adds an `EndedTask` to its next write, ahead of the removal of the task. The
//! acknowledgement waits for that write, so no failover loses a record. The records get keys below
//! `accounting/outbox/` in the administrators' part of the key-value store. The scheduler never reads them again.
//!
//! The ID of a task and the time of its launch identify its record. A later record replaces an earlier one, so a task
//! counts once even if a new leader sees its end again.
//!
//! # Every master archives
//! This crate runs an *archivist* in each master. Every five seconds, and before each report, the archivist reads the
//! outbox and inserts the new records into SQLite. The store's revisions order the records. The database remembers up
//! to which revision it is *complete*, in the same transaction.
//!
//! The leader asks all masters how far they are complete. It removes the records that a majority has, and writes the
//! last removed revision to the key `accounting/removed`. A master that is not complete up to that revision has a
//! *gap*: it was down, or it is new. It copies the missing records from another master, in pages. Until then, its
//! reports have a warning.
//!
//! The database is not a part of Raft's snapshots, because it can be a thousand times as large as the registry.
//!
//! # Faults
//! - A master cannot write its database. It logs the error, warns in its reports, and sets `accounting/healthy` to 0.
//!   It catches up later.
//! - A majority cannot write. The records stay in the outbox, and jobs continue. Above 48 MB, the leader drops the
//!   oldest records.
//! - All masters respond, and none can fill a gap. The records are lost. The database stores the time of this
//!   discovery, and reports about earlier times have a warning.
//! - The file is damaged. The master renames it to `accounting.db.damaged`, and copies the records from another
//!   master.
//! - The database reaches its maximum size. The oldest records are removed. Reports about their time have a warning.
//! - The clock is far ahead. At most one day of records expires in each hour.
//! - The registry is older than the database, as after a restore. The master retains its records, and continues at
//!   the registry's revision.
//!
//! A backup needs the registry, and a copy of a database that is complete up to that registry's `accounting/removed`.
//! So copy the registry first. SQLite's `VACUUM INTO` copies a database that is in use.

#![warn(missing_docs)]

mod archivist;
mod database;
mod formats;
mod http;
mod job_rows;
mod limits;
mod oversized;
mod report;
mod service;
mod shared;
#[cfg(test)]
mod tests;

pub use archivist::{PREFIX, RegistryView, ReplicatedStore};
pub use formats::formats;
pub use http::openapi;
pub use service::{Accounting, AccountingConfig, AccountingRetention};
