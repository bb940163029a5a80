//! `meseta context`: stores the addresses and logins of clusters.

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;
use std::time::Duration;

use libactor::login::Token;
use serde_json::json;
use termion::input::TermRead as _;

use super::leader::load_flags;
use super::master::membership::parse_address;
use super::{Command, CommandError, print};
use crate::contexts::{Contexts, SavedCluster, local::DEFAULT_PORT};
use crate::exit::{self, ExitError, usage};
use crate::flags::{Flag, FlagGroup, FlagKind, Flags};
use crate::master_client::{MasterClient, use_token};
use crate::output::{self, LIST_FLAGS, Listing};
use crate::runtime;

pub const COMMAND: Command = Command {
    name: "context",
    synopsis: "[ACTION] [flags]",
    actions: &[
        ("list", "List the contexts; this is the default"),
        (
            "add NAME HOST[:PORT],...",
            "Store a cluster, or replace it; the first one becomes the current context",
        ),
        ("use CONTEXT", "Select the cluster of all further commands"),
        ("unset", "Use the master of this host again"),
        ("rm CONTEXT...", "Remove contexts"),
    ],
    summary: "store clusters with their logins, and switch between them",
    flags: &[ADD, LIST_FLAGS],
    hidden: false,
    run,
};

const ADD: FlagGroup = FlagGroup {
    title: "Add",
    flags: &[
        Flag::new(
            "token",
            FlagKind::Secret("TOKEN|-"),
            "Login; - reads it from standard input (default: MESETA_TOKEN)",
        ),
        Flag::new("check", FlagKind::Switch, "Try the login, and store all masters of the cluster")
            .default_value("true"),
    ],
};

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    let words = flags.words();
    if words.first() != Some(&"add") {
        output::reject_flags(&flags, ADD, "add")?;
    }
    match &words[..] {
        [] | ["list"] => {
            return runtime::block_on(output::show(&flags, async || Ok(listing(&Contexts::load()?))));
        }
        _ => output::reject_flags(&flags, LIST_FLAGS, "list")?,
    }
    let added = if let ["add", _, hosts] = words[..] { Some(cluster(&flags, hosts)?) } else { None };
    Contexts::update(|all| {
        match (&words[..], added) {
            (["add", name, _], Some(cluster)) => {
                if all.contexts.is_empty() {
                    all.current = Some(name.to_string());
                }
                all.contexts.insert(name.to_string(), cluster);
            }
            (["use", name], _) => all.current = Some(all.get(name).map(|_| name.to_string())?),
            (["unset"], _) => all.current = None,
            (["rm", names @ ..], _) if !names.is_empty() => {
                for name in names {
                    all.get(name)?;
                    all.contexts.remove(*name);
                    all.current.take_if(|current| current == name);
                }
            }
            _ => return Err(usage(COMMAND.expected(&flags))),
        }
        Ok(())
    })?;
    let done = match &words[..] {
        ["add", name, _] => format!("context {name} is stored; "),
        ["rm", names @ ..] => format!("removed {}; ", names.join(", ")),
        _ => String::new(),
    };
    let used = Contexts::load()?
        .selected()
        .map_or("master of this host".to_owned(), |name| format!("context {name}"));
    print(&format!("{done}commands use the {used}\n"));
    Ok(ExitCode::SUCCESS)
}

fn cluster(flags: &Flags, hosts: &str) -> Result<SavedCluster, CommandError> {
    let address = |host: &str| {
        let host = host.trim_start_matches("https://").trim_start_matches("http://").trim_end_matches('/');
        let address = parse_address(host).or_else(|| parse_address(&format!("{host}:{DEFAULT_PORT}")));
        address.ok_or_else(|| usage(format!("'{host}' is not HOST or HOST:PORT")))
    };
    let mut masters = hosts.split(',').map(address).collect::<Result<Vec<_>, _>>()?;
    let token = match flags.text("token") {
        Some("-") => Some(read_token()?),
        Some(token) => Some(token.to_owned()),
        None => std::env::var("MESETA_TOKEN").ok().filter(|token| !token.is_empty()),
    };
    if let Some(token) = &token {
        token.parse::<Token>().map_err(usage)?;
        use_token(token);
    }
    if flags.switch("check") {
        let mut client = MasterClient::new(masters.clone(), Duration::ZERO);
        let status = runtime::block_on(client.status()).map_err(|error| {
            let status = exit::status_of(&error);
            let advice = if status == exit::DENIED {
                "--token=- asks for a token"
            } else {
                "--no-check stores it anyway"
            };
            ExitError::new(status, format!("the context is not stored ({advice}): {error}"))
        })?;
        // Behind a tunnel, the members' own addresses may be of no use, and a loopback address may be another cluster.
        for master in status.0.into_values() {
            if !masters.contains(&master.answered_at) && !master.answered_at.starts_with("127.") {
                masters.push(master.answered_at);
            }
        }
    }
    Ok(SavedCluster { masters, token })
}

fn read_token() -> io::Result<String> {
    let mut input = io::stdin().lock();
    let line = if input.is_terminal() {
        print("Token: ");
        input.read_passwd(&mut io::stdout()).inspect(|_| print("\n"))?
    } else {
        input.read_line()?
    };
    Ok(line.unwrap_or_default().trim().to_owned())
}

fn listing(all: &Contexts) -> Listing {
    let mut listing = Listing::new(&["NAME", "CURRENT", "MASTERS", "TOKEN"], &[]);
    for (name, cluster) in &all.contexts {
        let token_id =
            cluster.token.as_ref().and_then(|token| Some(token.parse::<Token>().ok()?.id().to_owned()));
        let is_current = all.selected().as_ref() == Some(name);
        let json =
            json!({ "name": name, "current": is_current, "masters": cluster.masters, "token_id": token_id });
        listing.push(
            ["name", "current", "masters", "token_id"].map(|field| output::units::cell(&json[field])),
            json,
        );
    }
    listing
}
