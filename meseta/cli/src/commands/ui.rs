//! `meseta ui`: prints a link to the web interface that logs a browser in, with the login of the command.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;

use crate::connection::ConnectionArgs;
use crate::output::{JsonArgs, printable};

/// Arguments of `meseta ui`.
#[derive(Debug, Args)]
pub struct UiArgs {
    #[command(flatten)]
    output: JsonArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl UiArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let link = self.connection.connect()?.login_link().context("cannot create a link")?;
        self.output.print(&link, &format!("{}\n", printable(&link.url)));
        Ok(ExitCode::SUCCESS)
    }
}
