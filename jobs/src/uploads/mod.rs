//! The files that users upload for their jobs.
//!
//! | module | content |
//! |---|---|
//! | `store` | the chunks on the disk of one master, and their limits |
//! | `messages` | the requests between masters |
//! | `quorum` | the operations that involve a majority of the masters |
//! | `programs` | the requests of schedulers that upload their executors |
//! | `upkeep` | removes unused chunks, and copies those that a master has missed |
//! | `service` | connects these to a node |
//!
//! # A majority stores each chunk
//! Chunks never change, so they need no order and stay outside the Raft log. The leader sends each chunk to all
//! masters, and responds when a majority has synced it. Before it accepts a job, it checks all chunks again, and
//! copies those that have lost their majority. A master verifies a chunk at each read, and asks the others if its own
//! copy is missing or damaged.
//!
//! Every two minutes, each master asks the leader's scheduler which uploads the jobs refer to. It copies the needed
//! chunks that it lacks, and removes the unused ones. The check of a submission *renews* its chunks, and a master
//! removes only chunks that were last renewed a whole grace period before it asked. A job that is too new to be in
//! the response therefore loses no chunks.

mod messages;
mod programs;
mod quorum;
mod service;
mod store;
#[cfg(test)]
mod tests;
mod upkeep;

pub(crate) use messages::{ChunkResponse, TeamUploads};
pub(crate) use quorum::Quorum;
pub(crate) use service::Uploads;
pub use service::{PeerList, UploadConfig};
pub use store::UploadLimits;
