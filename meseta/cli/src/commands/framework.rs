//! `meseta cluster framework`: lists and removes frameworks.

use std::process::ExitCode;

use anyhow::Context as _;
use api::mesos::FrameworkSummary;
use clap::Subcommand;
use client::Client;
use protocol::{FrameworkId, TaskState};

use super::common::{ViewArgs, resources};
use crate::connection::ConnectionArgs;
use crate::exit::{not_found, usage};
use crate::output::{Listing, print, single_line};

/// The verbs of `meseta cluster framework`.
#[derive(Debug, Subcommand)]
pub enum FrameworkVerb {
    /// List the frameworks; this is the default
    List(ViewArgs),
    /// Describe a framework
    Show {
        /// The framework's ID or name
        framework: String,
        #[command(flatten)]
        view: ViewArgs,
    },
    /// Remove a framework for good, and kill all its tasks
    Teardown {
        /// The framework's ID or name
        framework: String,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
}

impl FrameworkVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List(view) => view.show(listing),
            Self::Show { framework, view } => {
                let client = view.connection.connect()?;
                let id = find(&client, &framework)?;
                view.list.show(|| Ok(listing(&client)?.only(id.as_str())))
            }
            Self::Teardown { framework, connection } => {
                let client = connection.connect()?;
                let id = find(&client, &framework)?;
                client.teardown(&id).context("cannot remove the framework")?;
                print(&format!(
                    "framework {} is removed; its tasks are being killed\n",
                    single_line(id.as_str())
                ));
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}

fn frameworks(client: &Client) -> anyhow::Result<Vec<FrameworkSummary>> {
    Ok(client.summary().context("cannot list the frameworks")?.frameworks)
}

/// Lists the frameworks that have not been removed.
pub fn listing(client: &Client) -> anyhow::Result<Listing> {
    let columns = ["ID", "NAME", "STATE", "RUNNING", "FAILED", "USED"];
    let mut listing = Listing::new(&columns, &["OFFERED", "HOST", "CAPABILITIES"]);
    for framework in frameworks(client)? {
        let cells = [
            framework.id.to_string(),
            framework.name.clone(),
            if framework.connected { "active" } else { "disconnected" }.to_owned(),
            framework.other.tasks(TaskState::Running).to_string(),
            framework.other.tasks(TaskState::Failed).to_string(),
            resources(&framework.used_resources),
            resources(&framework.offered_resources),
            framework.hostname.clone(),
            framework.capabilities.join(","),
        ];
        listing.push(cells, &framework);
    }
    Ok(listing)
}

/// Returns the ID of the framework with this ID or name.
fn find(client: &Client, name: &str) -> anyhow::Result<FrameworkId> {
    let mut found = frameworks(client)?;
    if found.iter().any(|framework| framework.id.as_str() == name) {
        return Ok(name.into());
    }
    found.retain(|framework| framework.name == name);
    match &found[..] {
        [framework] => Ok(framework.id.clone()),
        [] => Err(not_found(format!(
            "unknown framework '{name}'; 'meseta cluster framework list' shows all frameworks"
        ))),
        _ => Err(usage(format!("several frameworks have the name '{name}'; give the ID of one"))),
    }
}
