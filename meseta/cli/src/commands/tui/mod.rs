//! `meseta cluster tui`: a full-screen view of a cluster.

mod browser;
mod pane;
mod source;

use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;
use client::contexts::Contexts;

use self::browser::browse;
use crate::connection::ConnectionArgs;
use crate::exit::usage;
use crate::output::is_terminal;

/// Arguments of `meseta cluster tui`.
#[derive(Debug, Args)]
pub struct TuiArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl TuiArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        if !is_terminal() {
            return Err(usage("it needs a terminal; scripts can use 'meseta task list --watch'"));
        }
        let client = self.connection.connect()?;
        let masters = client.masters().join(",");
        client.leading_master().context("cannot reach the cluster")?;
        // Another terminal may change the current context. Actions must still reach this cluster, so they name it.
        let mut context = self.connection.context;
        if context.is_none() && self.connection.master.is_none() {
            context = Contexts::load()?.selected();
        }
        let mut cluster_flags = vec![format!("--master={masters}")];
        cluster_flags.extend(context.iter().map(|name| format!("--context={name}")));
        browse(client.without_retries(), context.unwrap_or(masters), cluster_flags)?;
        Ok(ExitCode::SUCCESS)
    }
}
