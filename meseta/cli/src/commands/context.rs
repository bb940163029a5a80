//! `meseta auth context`: stores the addresses and logins of clusters.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use client::contexts::{Contexts, DEFAULT_PORT, SavedCluster};
use client::{Client, Cluster};
use libactor::login::Token;
use ratatui::crossterm::terminal;
use serde::Serialize;

use crate::connection::{MasterList, parse_address};
use crate::exit::usage;
use crate::output::units::{optional, yes_no};
use crate::output::{ListArgs, Listing, print};

/// Maximum length of a line with a token, in bytes. Tokens are far shorter.
const MAX_TOKEN_BYTES: u64 = 4096;

/// The verbs of `meseta auth context`.
#[derive(Debug, Subcommand)]
pub enum ContextVerb {
    /// List the contexts; this is the default
    List(ListArgs),
    /// Add or replace a context; the first one you add becomes current
    Add(AddContextArgs),
    /// Select the cluster that later commands use
    Use {
        /// The name of the context
        #[arg(value_name = "CONTEXT")]
        name: String,
    },
    /// Go back to using the master on this host
    Unset,
    /// Remove saved contexts
    Rm {
        /// The names of the contexts
        #[arg(required = true, value_name = "CONTEXT")]
        names: Vec<String>,
    },
}

/// Arguments of `meseta auth context add`.
#[derive(Debug, Args)]
pub struct AddContextArgs {
    /// Name of the context, for use with --context
    name: String,
    /// The masters; one is enough
    #[arg(value_name = "HOST[:PORT],...", value_parser = parse_hosts)]
    masters: MasterList,
    /// Login token; use - to read it from standard input [default: MESETA_TOKEN]
    #[arg(long, value_name = "LOGIN|-")]
    token: Option<String>,
    /// Verify the login, and save the addresses of all masters
    #[arg(long, default_value_t = true)]
    check: bool,
}

/// Parses masters as people copy them: the port is optional, and a URL is accepted.
pub(super) fn parse_hosts(hosts: &str) -> anyhow::Result<MasterList> {
    if hosts.starts_with("zk://") {
        return Ok(hosts.parse()?);
    }
    let address = |host: &str| {
        let host = host.trim_start_matches("https://").trim_start_matches("http://").trim_end_matches('/');
        let address = parse_address(host).or_else(|| parse_address(&format!("{host}:{DEFAULT_PORT}")));
        address.with_context(|| format!("'{host}' is not HOST or HOST:PORT"))
    };
    hosts.split(',').map(address).collect::<Result<_, _>>().map(MasterList)
}

impl ContextVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let mut done = String::new();
        match self {
            Self::List(list) => return list.show(|| Ok(listing(&Contexts::load()?))),
            Self::Add(arguments) => {
                let cluster = arguments.cluster()?;
                done = format!("context {} is stored; ", arguments.name);
                Contexts::update(|all| {
                    if all.contexts.is_empty() {
                        all.current = Some(arguments.name.clone());
                    }
                    all.contexts.insert(arguments.name, cluster);
                    Ok(())
                })?;
            }
            Self::Use { name } => Contexts::update(|all| {
                all.get(&name)?;
                all.current = Some(name);
                Ok(())
            })?,
            Self::Unset => Contexts::update(|all| {
                all.current = None;
                Ok(())
            })?,
            Self::Rm { names } => {
                done = format!("removed {}; ", names.join(", "));
                Contexts::update(|all| {
                    for name in &names {
                        all.get(name)?;
                        all.contexts.remove(name);
                        all.current.take_if(|current| current == name);
                    }
                    Ok(())
                })?;
            }
        }
        match Contexts::load()?.selected() {
            Some(name) => print(&format!("{done}commands use the context {name}\n")),
            None => print(&format!("{done}commands use the master of this host\n")),
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl AddContextArgs {
    fn cluster(&self) -> anyhow::Result<SavedCluster> {
        let mut masters = self.masters.0.clone();
        let token = match self.token.as_deref() {
            Some("-") => Some(read_token().context("cannot read the token")?),
            Some(token) => Some(token.to_owned()),
            None => std::env::var("MESETA_TOKEN").ok().filter(|token| !token.is_empty()),
        };
        let login = token.as_deref().map(str::parse::<Token>).transpose().map_err(usage)?;
        if !self.check {
            return Ok(SavedCluster { masters, token });
        }
        let cluster = match login {
            Some(login) => Cluster { masters: masters.clone(), token: Some(login) },
            None => Cluster::with_own_token(masters.clone())?,
        };
        let status = Client::new(cluster).status().map_err(|error| {
            let advice =
                if error.is_denied() { "--token=- asks for a token" } else { "--no-check stores it anyway" };
            anyhow::Error::from(error).context(format!("the context is not stored ({advice})"))
        })?;
        add_members(&mut masters, status);
        Ok(SavedCluster { masters, token })
    }
}

/// Adds the other masters of a cluster to those that a context stores.
pub(super) fn add_members(masters: &mut Vec<String>, status: client::ClusterStatus) {
    // Behind a tunnel, the members' own addresses may be of no use, and a loopback address may be another
    // cluster. Only addresses that have answered are stored, and no further loopback address.
    for master in status.0.into_values() {
        if !masters.contains(&master.answered_at) && !master.answered_at.starts_with("127.") {
            masters.push(master.answered_at);
        }
    }
}

/// Reads a line from standard input. A terminal does not show it.
fn read_token() -> io::Result<String> {
    let mut line = String::new();
    if io::stdin().is_terminal() {
        terminal::enable_raw_mode()?;
        print("Token: ");
        let typed = read_keys();
        terminal::disable_raw_mode()?;
        print("\n");
        line = typed?;
    } else {
        io::stdin().lock().take(MAX_TOKEN_BYTES).read_line(&mut line)?;
    }
    Ok(line.trim().to_owned())
}

/// Reads a line from a terminal in raw mode.
fn read_keys() -> io::Result<String> {
    const CTRL_C: u8 = 0x03;
    const CTRL_D: u8 = 0x04;
    const BACKSPACE: u8 = 0x08;
    const DELETE: u8 = 0x7f;
    let mut line = String::new();
    for byte in io::stdin().lock().take(MAX_TOKEN_BYTES).bytes() {
        match byte? {
            b'\r' | b'\n' => break,
            CTRL_C | CTRL_D => return Err(io::ErrorKind::Interrupted.into()),
            BACKSPACE | DELETE => drop(line.pop()),
            letter => line.push(letter.into()),
        }
    }
    Ok(line)
}

/// A context as scripts get it, without the secret of its token.
#[derive(Serialize)]
struct ListedContext<'a> {
    name: &'a str,
    current: bool,
    masters: &'a [String],
    token_id: Option<&'a str>,
}

fn listing(all: &Contexts) -> Listing {
    let selected = all.selected();
    let mut listing = Listing::new(&["NAME", "CURRENT", "MASTERS", "TOKEN"], &[]);
    for (name, cluster) in &all.contexts {
        let token = cluster.token.as_ref().and_then(|token| token.parse::<Token>().ok());
        let context = ListedContext {
            name,
            current: selected.as_ref() == Some(name),
            masters: &cluster.masters,
            token_id: token.as_ref().map(Token::id),
        };
        let cells =
            [name.clone(), yes_no(context.current), context.masters.join(","), optional(context.token_id)];
        listing.push(cells, &context);
    }
    listing
}
