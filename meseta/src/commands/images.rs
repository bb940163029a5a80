//! `meseta images`: lists and removes the images that agents have stored.

use std::process::ExitCode;
use std::time::Duration;

use protocol::wire::v1::agent::{Call, call};
use protocol::wire::{self, Format};
use serde_json::{Value, json};

use super::leader::{CLUSTER_FLAGS, client, get};
use super::shared_flags::CLIENT_LOGGING;
use super::table::format_table;
use super::{Command, CommandError, daemon, print, print_error};
use crate::flags::{FlagGroup, FlagSources, Flags, Positional};
use crate::master_client::BlockingClient;
use crate::runtime;

pub const COMMAND: Command = Command {
    name: "images",
    synopsis: "[ACTION] [flags]",
    actions: &[
        ("list [AGENT...]", "List the images of these agents, or of all; this is the default"),
        ("prune [AGENT...]", "Remove the images that no container uses, and list the others"),
    ],
    summary: "list or remove the images that agents have stored",
    flags: FLAGS,
    hidden: false,
    run,
};

const FLAGS: &[FlagGroup] = &[CLUSTER_FLAGS, CLIENT_LOGGING];
/// Number of agents that are asked at once.
const PARALLEL_REQUESTS: usize = 32;
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
const PRUNE_TIMEOUT: Duration = Duration::from_secs(600);

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = Flags::load("images", FLAGS, Positional::Anywhere, arguments, &FlagSources::of_process())?;
    let (action, names) =
        flags.arguments.split_first().map_or(("list", &[][..]), |(action, rest)| (action.as_str(), rest));
    if !["list", "prune"].contains(&action) {
        return Err(format!("unknown action 'meseta images {action}': expected list or prune").into());
    }
    let mut masters = client(&flags)?;
    daemon::start_log(&flags, "images", "ERROR")?;
    let summary = runtime::block_on(get(&mut masters, "/state-summary", "cannot list the agents"))?;
    let is_named = |agent: &Value, name: &String| agent["id"] == *name || agent["hostname"] == *name;
    let all = summary["slaves"].as_array().into_iter().flatten();
    let agents: Vec<_> =
        all.filter(|agent| names.is_empty() || names.iter().any(|name| is_named(agent, name))).collect();
    if let Some(name) = names.iter().find(|name| !agents.iter().any(|agent| is_named(agent, name))) {
        return Err(format!("there is no agent '{name}'; 'meseta agents' lists their IDs and hosts").into());
    }
    let (mut images, mut status) = (Vec::new(), ExitCode::SUCCESS);
    for batch in agents.chunks(PARALLEL_REQUESTS) {
        std::thread::scope(|scope| {
            let requests: Vec<_> =
                batch.iter().map(|agent| (agent, scope.spawn(|| ask(agent, action == "prune")))).collect();
            for (agent, request) in requests {
                match request.join().expect("a request must not panic") {
                    Ok(found) => images.extend(found),
                    Err(error) => {
                        print_error("images", &format!("agent {}: {error}", text(&agent["id"])));
                        status = ExitCode::FAILURE;
                    }
                }
            }
        });
    }
    print(&if flags.switch("json") { format!("{:#}\n", json!(images)) } else { table(&images) });
    Ok(status)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the images of an agent, with its ID and host.
fn ask(agent: &Value, prune: bool) -> Result<Vec<Value>, String> {
    let address = text(&agent["pid"]).rsplit('@').next().unwrap_or_default();
    let client = BlockingClient::new(if prune { PRUNE_TIMEOUT } else { LIST_TIMEOUT });
    let body = |response: Result<(u16, Vec<u8>), _>| match response {
        Ok((200, body)) => Ok(body),
        Ok((status, body)) => {
            Err(format!("it responds with {status} {}", String::from_utf8_lossy(&body).trim()))
        }
        Err(error) => Err(format!("{address}: {error}")),
    };
    if prune {
        let call = Call { r#type: Some(call::Type::PruneImages.into()), ..Default::default() };
        body(client.post_protobuf(address, "/api/v1", &wire::encode(Format::Protobuf, &call)))?;
    }
    let page: Value =
        serde_json::from_slice(&body(client.get(address, "/images"))?).map_err(|error| error.to_string())?;
    let images = page["images"].as_array().into_iter().flatten().filter_map(Value::as_object).cloned();
    let place =
        [("agent_id".to_owned(), agent["id"].clone()), ("host".to_owned(), agent["hostname"].clone())];
    Ok(images.map(|image| image.into_iter().chain(place.clone()).collect()).collect())
}

fn table(images: &[Value]) -> String {
    let mut rows = vec![["IMAGE", "ID", "SIZE", "IN USE", "HOST"].map(String::from).to_vec()];
    rows.extend(images.iter().map(|image| {
        let id = format!("{:.12}", text(&image["id"]).trim_start_matches("sha256:"));
        let size = format!("{} MB", image["size_bytes"].as_u64().unwrap_or(0).div_ceil(1 << 20));
        let in_use = if image["in_use"] == true { "yes" } else { "no" };
        vec![text(&image["name"]).into(), id, size, in_use.into(), text(&image["host"]).into()]
    }));
    format_table(&rows)
}
