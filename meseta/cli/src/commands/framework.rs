//! `meseta framework`: lists and removes frameworks.

use std::process::ExitCode;

use serde_json::json;

use super::leader::{CLUSTER_FLAGS, client, get, load_flags, post};
use super::{Command, CommandError, print};
use crate::exit::{not_found, usage};
use crate::master_client::MasterClient;
use crate::output::units::{cell, items, resources};
use crate::output::{self, LIST_FLAGS, Listing};
use crate::runtime;

pub const COMMAND: Command = Command {
    name: "framework",
    synopsis: "[ACTION] [flags]",
    actions: &[
        ("list", "List the frameworks; this is the default"),
        ("show FRAMEWORK", "Describe a framework, given by its ID or name"),
        ("teardown FRAMEWORK", "Remove a framework for good, and kill all its tasks"),
    ],
    summary: "list, describe or remove frameworks",
    flags: &[LIST_FLAGS, CLUSTER_FLAGS],
    hidden: false,
    run,
};

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    let mut client = client(&flags)?;
    runtime::block_on(async {
        match flags.words()[..] {
            [] | ["list"] => output::show(&flags, async || listing(&mut client).await).await,
            ["show", name] => {
                let id = find(&mut client, name).await?;
                output::show(&flags, async || Ok(listing(&mut client).await?.only(&id))).await
            }
            ["teardown", name] => {
                output::reject_flags(&flags, LIST_FLAGS, "list")?;
                let id = find(&mut client, name).await?;
                let call = json!({ "type": "TEARDOWN", "teardown": { "framework_id": { "value": id } } });
                post(&mut client, "/api/v1", &call, "cannot remove the framework").await?;
                print(&format!("framework {id} is removed; its tasks are being killed\n"));
                Ok(ExitCode::SUCCESS)
            }
            _ => Err(usage(COMMAND.expected(&flags))),
        }
    })
}

pub async fn listing(client: &mut MasterClient) -> Result<Listing, CommandError> {
    let page = get(client, "/state-summary", "cannot list the frameworks").await?;
    let mut listing = Listing::new(
        &["ID", "NAME", "STATE", "RUNNING", "FAILED", "USED"],
        &["OFFERED", "HOST", "CAPABILITIES"],
    );
    for framework in items(&page["frameworks"]) {
        let (text, amounts) = (|name: &str| cell(&framework[name]), |name: &str| resources(&framework[name]));
        let state = if framework["connected"] == true { "active" } else { "disconnected" };
        let cells = [
            text("id"),
            text("name"),
            state.to_owned(),
            text("TASK_RUNNING"),
            text("TASK_FAILED"),
            amounts("used_resources"),
            amounts("offered_resources"),
            text("hostname"),
            text("capabilities"),
        ];
        listing.push(cells, framework.clone());
    }
    Ok(listing)
}

/// Returns the ID of the framework with this ID or name.
async fn find(client: &mut MasterClient, name: &str) -> Result<String, CommandError> {
    let rows = listing(client).await?.rows;
    let field = if rows.iter().any(|row| row.json["id"] == name) { "id" } else { "name" };
    match rows.iter().filter(|row| row.json[field] == name).collect::<Vec<_>>()[..] {
        [row] => Ok(row.cells[0].clone()),
        [] => Err(not_found(format!(
            "unknown framework '{name}'; 'meseta framework list' shows all frameworks"
        ))),
        _ => Err(usage(format!("several frameworks have the name '{name}'; give the ID of one"))),
    }
}
