//! Simulation of replicas with disks, a network, proposals in each term, and a ledger that checks the invariants.
//!
//! | file | content |
//! |---|---|
//! | `disk.rs` | a disk with pending writes |
//! | `ledger.rs` | invariants |
//! | `host.rs` | host of a replica |
//! | `group.rs` | several replicas, and operations on them |
//! | `random.rs` | random faults, one run per seed |
//! | `access.rs`, `scenarios.rs`, `changes.rs`, `idle.rs`, `rejections.rs`, `snapshots.rs` | directed scenarios |

mod access;
mod changes;
mod disk;
mod forged;
mod group;
mod host;
mod idle;
mod ledger;
mod random;
mod recovery;
mod rejections;
mod scenarios;
mod snapshots;
mod stalls;
mod upgrades;
