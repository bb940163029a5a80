//! `meseta resolve`: prints the address of the leading master, in place of `mesos-resolve`.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;
use client::{Client, Cluster};
use protocol::notation::Span;

use super::common::await_leader;
use crate::connection::MasterList;
use crate::output::print;

/// Arguments of `meseta resolve`.
#[derive(Debug, Args)]
pub struct ResolveArgs {
    /// The masters, as HOST:PORT,... or zk://...
    masters: MasterList,
    /// Time to wait for a leader
    #[arg(long, value_name = "DURATION", default_value = "5s")]
    master_timeout: Span,
}

impl ResolveArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let client = Client::new(Cluster::with_own_token(self.masters.0)?);
        let status = await_leader(&client, self.master_timeout.0)?;
        let leader = status.leader().context("no master leads; 'meseta cluster master list' shows why")?;
        print(&format!("{}\n", leader.answered_at));
        Ok(ExitCode::SUCCESS)
    }
}
