//! `meseta host image`: lists and removes the images that agents have stored.

use std::process::ExitCode;

use anyhow::Context as _;
use api::images::ImageDescription;
use api::mesos::AgentSummary;
use clap::{Args, Subcommand};
use client::{Client, ClientError};
use protocol::AgentId;
use serde::Serialize;

use super::common::{ViewArgs, in_parallel};
use crate::exit::not_found;
use crate::output::units::yes_no;
use crate::output::{Listing, print_error};
use crate::tasks::check_agent_name;

/// Number of agents that are asked at once.
const PARALLEL_REQUESTS: usize = 32;

/// The verbs of `meseta host image`.
#[derive(Debug, Subcommand)]
pub enum ImageVerb {
    /// List the images stored on hosts; this is the default
    List(ImageArgs),
    /// Remove unused images, and list the images that remain
    Prune(ImageArgs),
}

/// Arguments of the verbs of `meseta host image`.
#[derive(Debug, Args)]
pub struct ImageArgs {
    /// IDs or host names [default: all hosts]
    #[arg(value_name = "HOST")]
    agents: Vec<String>,
    #[command(flatten)]
    view: ViewArgs,
}

/// The result of asking one agent for its images.
type AgentAnswer = Result<Vec<ImageDescription>, ClientError>;
/// A request for the images of an agent.
type ImageRequest = fn(&Client, &AgentSummary) -> AgentAnswer;

impl ImageVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List(arguments) => arguments.show(Client::images),
            Self::Prune(arguments) => arguments.show(|client, agent| {
                client.prune_images(agent)?;
                client.images(agent)
            }),
        }
    }
}

/// An image as scripts get it.
#[derive(Serialize)]
struct ListedImage<'a> {
    #[serde(flatten)]
    image: &'a ImageDescription,
    agent_id: &'a AgentId,
    host: &'a str,
}

impl ImageArgs {
    /// Lists the images of the agents that respond, and prints an error for each other one.
    fn show(&self, request: ImageRequest) -> anyhow::Result<ExitCode> {
        let mut is_complete = true;
        let code = self.view.show(|client| {
            let agents = select_agents(client, &self.agents)?;
            let mut listing = Listing::new(&["IMAGE", "ID", "SIZE", "USED", "HOST"], &["LAYERS", "HOST_ID"]);
            for (agent, answer) in agents.iter().zip(ask_all(client, &agents, request)) {
                match answer {
                    Ok(images) => push_images(&mut listing, agent, &images),
                    Err(error) => {
                        print_error("host image", &format!("agent {}: {error}", agent.id));
                        is_complete = false;
                    }
                }
            }
            Ok(listing)
        })?;
        Ok(if is_complete { code } else { ExitCode::FAILURE })
    }
}

/// Returns the agents with these IDs or hosts, or all.
fn select_agents(client: &Client, names: &[String]) -> anyhow::Result<Vec<AgentSummary>> {
    let mut agents = client.summary().context("cannot list the agents")?.agents;
    let is_named = |agent: &AgentSummary, name: &str| agent.id.is_named(name) || agent.hostname == name;
    for name in names {
        check_agent_name(name, agents.iter().map(|agent| agent.id.as_str()))?;
        if !agents.iter().any(|agent| is_named(agent, name)) {
            return Err(not_found(format!("unknown host '{name}'; 'meseta host list' lists all hosts")));
        }
    }
    agents.retain(|agent| names.is_empty() || names.iter().any(|name| is_named(agent, name)));
    Ok(agents)
}

/// Returns the answers of the agents in their order.
fn ask_all(client: &Client, agents: &[AgentSummary], request: ImageRequest) -> Vec<AgentAnswer> {
    let mut all = Vec::new();
    for batch in agents.chunks(PARALLEL_REQUESTS) {
        let ask = || in_parallel(batch, |agent| request(client, agent));
        let mut answers = ask();
        // The master of this host serves root without a login, but the agents of other hosts do not.
        let closed =
            batch.iter().zip(&answers).filter(|(_, answer)| matches!(answer, Err(ClientError::NoLogin)));
        let closed: Vec<String> = closed.map(|(agent, _)| agent.address().to_owned()).collect();
        if !closed.is_empty() && client.log_in_at(&closed) {
            answers = ask();
        }
        all.extend(answers);
    }
    all
}

fn push_images(listing: &mut Listing, agent: &AgentSummary, images: &[ImageDescription]) {
    for image in images {
        let cells = [
            image.name.clone(),
            format!("{:.12}", image.id.trim_start_matches("sha256:")),
            format!("{}MB", image.size_bytes.div_ceil(1 << 20)),
            yes_no(image.in_use),
            agent.hostname.clone(),
            image.layers.to_string(),
            agent.id.to_string(),
        ];
        listing.push(cells, &ListedImage { image, agent_id: &agent.id, host: &agent.hostname });
    }
}
