//! `meseta cluster role`: lists roles and sets their weights.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::Subcommand;
use client::Client;

use super::common::{ViewArgs, resources};
use crate::connection::ConnectionArgs;
use crate::exit::not_found;
use crate::output::units::pairs;
use crate::output::{Listing, print};

/// The verbs of `meseta cluster role`.
#[derive(Debug, Subcommand)]
pub enum RoleVerb {
    /// List the roles with their quotas and resources; this is the default
    List(ViewArgs),
    /// Describe a role
    Show {
        /// Full name of the role, such as eng/web
        role: String,
        #[command(flatten)]
        view: ViewArgs,
    },
    /// Set the weight of a role; 'meseta cluster quota' sets its guarantee and limit
    Weight {
        /// Full name of the role, such as eng/web
        role: String,
        /// Its share relative to other roles, such as 2 or 0.5
        #[arg(value_parser = parse_weight)]
        weight: f64,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
}

pub(super) fn parse_weight(text: &str) -> anyhow::Result<f64> {
    let weight = text.parse::<f64>().ok().filter(|weight| weight.is_finite() && *weight > 0.0);
    weight.context("expected a weight above zero, such as 2 or 0.5")
}

impl RoleVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List(view) => view.show(listing),
            Self::Show { role, view } => view.show(|client| {
                let found = listing(client)?.only(&role);
                if found.rows.is_empty() {
                    return Err(not_found(format!(
                        "unknown role '{role}'; 'meseta cluster role list' shows all roles"
                    )));
                }
                Ok(found)
            }),
            Self::Weight { role, weight, connection } => {
                connection.connect()?.set_weight(&role, weight).context("cannot set the weight")?;
                print(&format!("role {role} has the weight {weight}\n"));
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}

/// Lists the roles that this user may see.
pub fn listing(client: &Client) -> anyhow::Result<Listing> {
    let columns = ["ROLE", "WEIGHT", "FRAMEWORKS", "USED", "GUARANTEE", "LIMIT"];
    let mut listing = Listing::new(&columns, &["OFFERED", "RESERVED"]);
    for role in client.roles().context("cannot list the roles")? {
        let cells = [
            role.name.clone(),
            role.weight.to_string(),
            role.frameworks.len().to_string(),
            resources(&role.allocated),
            pairs(&role.quota.guarantee.0),
            pairs(&role.quota.limit.0),
            resources(&role.offered),
            resources(&role.reserved),
        ];
        listing.push(cells, &role);
    }
    Ok(listing)
}
