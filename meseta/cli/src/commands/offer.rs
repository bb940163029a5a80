//! `meseta offer`: lists the offers that frameworks have not answered.

use std::process::ExitCode;

use super::leader::{CLUSTER_FLAGS, client, get, load_flags};
use super::{Command, CommandError};
use crate::exit::usage;
use crate::output::units::{cell, items, resources};
use crate::output::{self, LIST_FLAGS, Listing};
use crate::runtime;
use crate::tasks::short_agent_id;

pub const COMMAND: Command = Command {
    name: "offer",
    synopsis: "[ACTION] [flags]",
    actions: &[("list", "List the offers; this is the default")],
    summary: "list the offers that frameworks hold",
    flags: &[LIST_FLAGS, CLUSTER_FLAGS],
    hidden: false,
    run,
};

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    if !matches!(flags.words()[..], [] | ["list"]) {
        return Err(usage(COMMAND.expected(&flags)));
    }
    let mut client = client(&flags)?;
    runtime::block_on(output::show(&flags, async || {
        let page = get(&mut client, "/frameworks", "cannot list the offers").await?;
        let mut listing = Listing::new(&["ID", "FRAMEWORK", "ROLE", "AGENT", "RESOURCES"], &[]);
        for framework in items(&page["frameworks"]) {
            for offer in items(&framework["offers"]) {
                let [id, name, role, agent] =
                    [&offer["id"], &framework["name"], &offer["allocation_info"]["role"], &offer["slave_id"]]
                        .map(cell);
                listing.push(
                    [id, name, role, short_agent_id(&agent), resources(&offer["resources"])],
                    offer.clone(),
                );
            }
        }
        Ok(listing)
    }))
}
