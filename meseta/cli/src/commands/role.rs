//! `meseta role`: lists roles and sets their weights.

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
    name: "role",
    synopsis: "[ACTION] [flags]",
    actions: &[
        ("list", "List the roles with their quotas and resources; this is the default"),
        ("show ROLE", "Describe a role"),
        ("weight ROLE WEIGHT", "Set the weight of a role; 'meseta quota' sets its guarantee and limit"),
    ],
    summary: "list roles, or set their weights",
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
                let fetch = async || match listing(&mut client).await?.only(name) {
                    role if role.rows.is_empty() => {
                        Err(not_found(format!("unknown role '{name}'; 'meseta role list' shows all roles")))
                    }
                    role => Ok(role),
                };
                output::show(&flags, fetch).await
            }
            ["weight", role, weight] => {
                output::reject_flags(&flags, LIST_FLAGS, "list")?;
                let weight = weight.parse::<f64>().ok().filter(|weight| weight.is_finite() && *weight > 0.0);
                let weight = weight.ok_or_else(|| usage("expected a weight above zero, such as 2 or 0.5"))?;
                let weights = json!({ "weight_infos": [{ "role": role, "weight": weight }] });
                let call = json!({ "type": "UPDATE_WEIGHTS", "update_weights": weights });
                post(&mut client, "/api/v1", &call, "cannot set the weight").await?;
                print(&format!("role {role} has the weight {weight}\n"));
                Ok(ExitCode::SUCCESS)
            }
            _ => Err(usage(COMMAND.expected(&flags))),
        }
    })
}

pub async fn listing(client: &mut MasterClient) -> Result<Listing, CommandError> {
    let page = get(client, "/roles", "cannot list the roles").await?;
    let mut listing = Listing::new(
        &["ROLE", "WEIGHT", "FRAMEWORKS", "USED", "GUARANTEE", "LIMIT"],
        &["OFFERED", "RESERVED"],
    );
    for role in items(&page["roles"]) {
        let [used, offered, reserved] =
            ["allocated", "offered", "reserved"].map(|name| resources(&role[name]));
        let [guarantee, limit] = ["guarantee", "limit"].map(|name| cell(&role["quota"][name]));
        let frameworks = items(&role["frameworks"]).len().to_string();
        listing.push(
            [
                cell(&role["name"]),
                cell(&role["weight"]),
                frameworks,
                used,
                guarantee,
                limit,
                offered,
                reserved,
            ],
            role.clone(),
        );
    }
    Ok(listing)
}
