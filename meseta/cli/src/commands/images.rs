//! `meseta image`: lists and removes the images that agents have stored.

use std::process::ExitCode;
use std::time::Duration;

use protocol::AgentId;
use protocol::wire::v1::agent::{Call, call};
use protocol::wire::{self, Format};
use serde_json::Value;

use super::leader::{CLUSTER_FLAGS, client, get, load_flags};
use super::{Command, CommandError, print_error};
use crate::exit::{not_found, usage};
use crate::master_client::{self, BlockingClient, HttpError, MasterClient};
use crate::output::units::{cell, items};
use crate::output::{self, LIST_FLAGS, Listing};
use crate::runtime;
use crate::tasks::check_agent_name;

pub const COMMAND: Command = Command {
    name: "image",
    synopsis: "[ACTION] [flags]",
    actions: &[
        ("list [AGENT...]", "List the images of these agents, or of all; this is the default"),
        ("prune [AGENT...]", "Remove the images that no container uses, and list the others"),
    ],
    summary: "list or remove the images that agents have stored",
    flags: &[LIST_FLAGS, CLUSTER_FLAGS],
    hidden: false,
    run,
};

/// Number of agents that are asked at once.
const PARALLEL_REQUESTS: usize = 32;
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
const PRUNE_TIMEOUT: Duration = Duration::from_secs(600);

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    let words = flags.words();
    let (action, names) = words.split_first().unwrap_or((&"list", &[]));
    if !["list", "prune"].contains(action) {
        return Err(usage(COMMAND.expected(&flags)));
    }
    let (mut masters, mut is_complete) = (client(&flags)?, true);
    let fetch = async || {
        let agents = agents(&mut masters, names).await?;
        let answers = ask_all(&masters, &agents, *action == "prune").await;
        Ok(listing(&agents, answers, &mut is_complete))
    };
    let status = runtime::block_on(output::show(&flags, fetch))?;
    Ok(if is_complete { status } else { ExitCode::FAILURE })
}

/// Returns the agents with these IDs or hosts, or all.
async fn agents(masters: &mut MasterClient, names: &[&str]) -> Result<Vec<Value>, CommandError> {
    let mut all = items(&get(masters, "/state-summary", "cannot list the agents").await?["slaves"]).to_vec();
    let is_named = |agent: &Value, name: &str| {
        AgentId::from(text(&agent["id"])).is_named(name) || agent["hostname"] == name
    };
    for name in names {
        check_agent_name(name, all.iter().map(|agent| text(&agent["id"])))?;
    }
    if let Some(name) = names.iter().find(|name| !all.iter().any(|agent| is_named(agent, name))) {
        return Err(not_found(format!("unknown agent '{name}'; 'meseta agent list' shows all agents")));
    }
    all.retain(|agent| names.is_empty() || names.iter().any(|name| is_named(agent, name)));
    Ok(all)
}

/// Reason why an agent has not listed its images.
#[derive(Debug, thiserror::Error)]
enum AskError {
    #[error("{}", HttpError::NoLogin)]
    NoLogin,
    #[error("it responds with {status} {text}")]
    Rejected { status: u16, text: String },
    #[error("{address}: {error}")]
    Unreachable { address: String, error: HttpError },
    #[error("its response cannot be read: {0}")]
    Invalid(#[from] serde_json::Error),
}

type AgentAnswer = Result<Vec<Value>, AskError>;

/// Returns the answers of the agents in their order.
async fn ask_all(masters: &MasterClient, agents: &[Value], prune: bool) -> Vec<AgentAnswer> {
    let mut all = Vec::new();
    for batch in agents.chunks(PARALLEL_REQUESTS) {
        let mut answers = ask_batch(batch, prune);
        // The master of this host serves root without a login, but the agents of other hosts do not.
        let closed =
            batch.iter().zip(&answers).filter(|(_, answer)| matches!(answer, Err(AskError::NoLogin)));
        let closed: Vec<String> = closed.map(|(agent, _)| address_of(agent).to_owned()).collect();
        if masters.log_in_at(&closed).await {
            answers = ask_batch(batch, prune);
        }
        all.extend(answers);
    }
    all
}

fn ask_batch(agents: &[Value], prune: bool) -> Vec<AgentAnswer> {
    std::thread::scope(|scope| {
        let requests: Vec<_> = agents.iter().map(|agent| scope.spawn(move || ask(agent, prune))).collect();
        requests.into_iter().map(|request| request.join().expect("a request must not panic")).collect()
    })
}

/// Lists the images of the agents that have responded, and prints an error for each other one.
fn listing(agents: &[Value], answers: Vec<AgentAnswer>, is_complete: &mut bool) -> Listing {
    let mut listing = Listing::new(&["IMAGE", "ID", "SIZE", "USED", "HOST"], &["LAYERS", "AGENT"]);
    for (agent, answer) in agents.iter().zip(answers) {
        if let Err(error) = &answer {
            print_error(COMMAND.name, &format!("agent {}: {error}", text(&agent["id"])));
            *is_complete = false;
        }
        answer.into_iter().flatten().for_each(|image| listing.push(cells(&image), image));
    }
    listing
}

fn address_of(agent: &Value) -> &str {
    text(&agent["pid"]).rsplit('@').next().unwrap_or_default()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the images of an agent, with its ID and host.
fn ask(agent: &Value, prune: bool) -> AgentAnswer {
    let address = address_of(agent);
    let client = BlockingClient::new(if prune { PRUNE_TIMEOUT } else { LIST_TIMEOUT });
    let body = |response: Result<(u16, Vec<u8>), _>| match response {
        Ok((200, body)) => Ok(body),
        Ok((401, _)) if matches!(master_client::token(), Ok(None)) => Err(AskError::NoLogin),
        Ok((status, body)) => {
            Err(AskError::Rejected { status, text: String::from_utf8_lossy(&body).trim().to_owned() })
        }
        Err(error) => Err(AskError::Unreachable { address: address.to_owned(), error }),
    };
    if prune {
        let call = Call { r#type: Some(call::Type::PruneImages.into()), ..Default::default() };
        body(client.post_protobuf(address, "/api/v1", &wire::encode(Format::Protobuf, &call)))?;
    }
    let page: Value = serde_json::from_slice(&body(client.get(address, "/images"))?)?;
    let images = page["images"].as_array().into_iter().flatten().filter_map(Value::as_object).cloned();
    let place =
        [("agent_id".to_owned(), agent["id"].clone()), ("host".to_owned(), agent["hostname"].clone())];
    Ok(images.map(|image| image.into_iter().chain(place.clone()).collect()).collect())
}

fn cells(image: &Value) -> [String; 7] {
    let id = format!("{:.12}", text(&image["id"]).trim_start_matches("sha256:"));
    let size = format!("{}MB", image["size_bytes"].as_u64().unwrap_or(0).div_ceil(1 << 20));
    let in_use = if image["in_use"] == true { "yes" } else { "no" };
    let [name, host, layers, agent] = ["name", "host", "layers", "agent_id"].map(|field| cell(&image[field]));
    [name, id, size, in_use.into(), host, layers, agent]
}
