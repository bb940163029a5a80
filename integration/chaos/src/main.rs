//! `cargo xtask chaos`: runs the [`comparison`] on clusters of real processes. See `docs/internals/testing.md`.
//!
//! | module | content |
//! |---|---|
//! | `campaign` | many seeds side by side, and their summary |
//! | `seed` | the two trials of one seed, in namespaces of their own |
//! | `testbed`, `faults`, `operations` | the interface for the comparison, the forms of its faults, and the runbooks |
//! | `bank` | a seed that tests an actor service instead of jobs |
//! | `counter` | clients that check the store |
//! | `cluster`, `daemon`, `host` | the processes and their surroundings |
//! | `requests`, `system` | HTTP, commands and waits |
#![allow(clippy::print_stdout, reason = "this program reports its progress")]
#![allow(
    clippy::disallowed_methods,
    reason = "faults last for a real time, and an outside observer must poll"
)]

mod bank;
mod campaign;
mod cluster;
mod counter;
mod daemon;
mod faults;
mod host;
mod operations;
mod requests;
mod seed;
mod system;
mod testbed;

use std::num::NonZeroUsize;
use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;

/// Run generated jobs on real clusters without and with faults, and check what their users have seen. Needs root.
#[derive(Debug, Parser)]
#[command(rename_all = "snake_case", args_override_self = true)]
struct ChaosFlags {
    /// The program to test (default: the meseta beside this program).
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// Run consecutive seeds until they have this number of faults.
    #[arg(long, value_name = "N", default_value_t = 100)]
    faults: usize,
    /// The first seed (default: a new one). The timing of processes differs in each run.
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Number of clusters that run side by side.
    #[arg(long, value_name = "N", default_value = "8")]
    clusters: NonZeroUsize,
    /// Number of short faults that three of four seeds get in addition to those of the simulation.
    #[arg(long, value_name = "N", default_value_t = 7)]
    extra_faults: u64,
    /// Test an actor service with this store, instead of generated jobs.
    #[arg(long, value_name = "STORE")]
    bank: Option<bank::BankStore>,
    /// The directory of one seed. It is set when this program starts itself in new namespaces.
    #[arg(long, hide = true, requires = "seed")]
    inside: Option<PathBuf>,
}

fn main() -> Result<()> {
    let flags = ChaosFlags::parse();
    if let Some((directory, seed)) = flags.inside.as_ref().zip(flags.seed) {
        return seed::run(&flags, seed, directory);
    }
    campaign::run(&flags)
}
