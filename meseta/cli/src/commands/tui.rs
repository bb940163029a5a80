//! `meseta tui`: a full-screen view of a cluster.

use std::process::ExitCode;

use super::leader::{CONNECTION_FLAGS, client, get, load_flags};
use super::{Command, CommandError};
use crate::contexts::Contexts;
use crate::exit::usage;
use crate::{output, runtime, tui};

pub const COMMAND: Command = Command {
    name: "tui",
    synopsis: "[flags]",
    actions: &[],
    summary: "browse the cluster, read logs, open shells, drain and kill",
    flags: &[CONNECTION_FLAGS],
    hidden: false,
    run,
};

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    if !flags.arguments.is_empty() {
        return Err(usage("it takes flags only"));
    }
    if !output::is_terminal() {
        return Err(usage("it needs a terminal; scripts can use 'meseta ps --watch'"));
    }
    let mut client = client(&flags)?;
    runtime::block_on(get(&mut client, "/version", "cannot reach the cluster"))?;
    // Actions must reach this cluster even if another terminal changes the current context.
    let context = match flags.text("context") {
        None if !flags.is_set("master") => Contexts::load()?.selected(),
        named => named.map(Into::into),
    };
    let masters = super::master_addresses(&flags, "master")?.join(",");
    let cluster_flags = context
        .iter()
        .map(|name| format!("--context={name}"))
        .chain([format!("--master={masters}")])
        .collect();
    tui::run(client.without_retries(), context.unwrap_or(masters), cluster_flags)?;
    Ok(ExitCode::SUCCESS)
}
