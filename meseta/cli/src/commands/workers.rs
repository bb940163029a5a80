//! The hidden commands with which the Python package runs its workers in pools.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Subcommand;
use meseta_actors::workers::{serve_script, serve_workers};

use crate::connection::ConnectionArgs;

/// The two ends of a pool of workers.
#[derive(Debug, Subcommand)]
pub enum WorkersVerb {
    /// Own the pools of the script whose socket is the standard input
    Owner {
        /// The version of the messages that the script uses
        #[arg(long, value_name = "NUMBER")]
        protocol: u32,
        /// The directory with the large values of the script
        #[arg(long, value_name = "DIRECTORY")]
        values: PathBuf,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
    /// Serve as a task of such a pool
    Task {
        /// The version of the messages that the owner uses
        #[arg(long, value_name = "NUMBER")]
        protocol: u32,
        /// The number of workers in this task
        #[arg(long, value_name = "NUMBER")]
        processes: u32,
    },
}

impl WorkersVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Owner { protocol, values, connection } => {
                serve_script(protocol, connection.cluster()?, values)?
            }
            Self::Task { protocol, processes } => serve_workers(protocol, processes),
        }
        Ok(ExitCode::SUCCESS)
    }
}
