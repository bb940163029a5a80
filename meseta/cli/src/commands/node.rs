//! `meseta node`: revokes the certificates of nodes.

use std::process::ExitCode;

use serde_json::json;

use super::leader::{CONNECTION_FLAGS, client, post};
use super::shared_flags::CLIENT_LOGGING;
use super::{Command, CommandError, daemon, print};
use crate::exit::usage;
use crate::flags::{FlagGroup, FlagSources, Flags, Positional};
use crate::runtime;

pub const COMMAND: Command = Command {
    name: "node",
    synopsis: "revoke NAME... [flags]",
    actions: &[("revoke NAME...", "Reject the certificates of nodes, for example after a theft")],
    summary: "revoke the certificates of nodes",
    flags: FLAGS,
    hidden: false,
    run,
};

const FLAGS: &[FlagGroup] = &[CONNECTION_FLAGS, CLIENT_LOGGING];

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = Flags::load("node", FLAGS, Positional::Anywhere, arguments, &FlagSources::of_process())?;
    let names = match flags.arguments.split_first() {
        Some((action, names)) if action == "revoke" && !names.is_empty() => names,
        _ => return Err(usage("expected 'meseta node revoke NAME...'")),
    };
    let mut client = client(&flags)?;
    daemon::start_log(&flags, "node", "ERROR")?;
    runtime::block_on(async {
        for name in names {
            let failure = format!("cannot revoke node {name}");
            post(&mut client, "/nodes/revoke", &json!({ "name": name }), &failure).await?;
            print(&format!(
                "node {name} is revoked; if others know its join token, also run 'meseta token rotate'\n"
            ));
        }
        Ok(ExitCode::SUCCESS)
    })
}
