//! `meseta agents`: lists the agents of a cluster; drains, deactivates, reactivates or removes them.

mod arguments;
mod change;
mod inventory;
mod table;

use std::process::ExitCode;
use std::time::Duration;

use self::arguments::{Action, AgentChange};
use self::inventory::Inventory;
use super::shared_flags::{CLIENT_LOGGING, CONTEXT_FLAG, JSON_FLAG, MASTER_FLAG};
use super::{Command, CommandError, daemon, master_addresses, print, print_error};
use crate::exit::{self, ExitError, usage};
use crate::flags::{Flag, FlagGroup, FlagKind, FlagSources, Flags, Positional};
use crate::master_client::{MasterClient, Request, Response};
use crate::output::{self, LIST_FLAGS, Listing};
use crate::runtime;

pub const COMMAND: Command = Command {
    name: "agents",
    synopsis: "[ACTION] [flags]",
    actions: &[
        ("list", "List the agents; this is the default"),
        ("show AGENT", "Describe an agent"),
        ("drain AGENT...", "End the tasks of agents and stop offering them"),
        ("deactivate AGENT...", "Stop offering agents; their tasks continue"),
        ("reactivate AGENT...", "Offer drained or deactivated agents again"),
        ("gone AGENT...", "Give up agents whose hosts are lost; their tasks are lost too"),
    ],
    summary: "list, drain, deactivate or remove agents",
    flags: FLAGS,
    hidden: false,
    run,
};

const FLAGS: &[FlagGroup] = &[
    FlagGroup {
        title: "Cluster",
        flags: &[
            MASTER_FLAG,
            CONTEXT_FLAG,
            JSON_FLAG,
            Flag::new(
                "timeout",
                FlagKind::Duration,
                "Time to look for a leading master (default: 30secs); with --wait, time until the agents are drained \
                 (default: unlimited)",
            ),
        ],
    },
    FlagGroup {
        title: "Drain",
        flags: &[
            Flag::new(
                "max_grace_period",
                FlagKind::Duration,
                "Longest time that a task may take to end (default: the grace period of each task)",
            ),
            Flag::new("mark_gone", FlagKind::Switch, "Mark the agents gone once they are drained")
                .default_value("false"),
            Flag::new("wait", FlagKind::Switch, "Wait until the agents are drained").default_value("false"),
        ],
    },
    LIST_FLAGS,
    CLIENT_LOGGING,
];

/// Time to look for a leading master, which is longer than an election takes.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let sources = FlagSources::of_process();
    let flags = Flags::load("agents", FLAGS, Positional::Anywhere, arguments, &sources)?;
    let action = arguments::parse(&flags).map_err(usage)?;
    let timeout = flags.duration("timeout");
    if timeout.is_some_and(|timeout| timeout.is_zero()) {
        return Err(flags.invalid("timeout", "expected a duration above zero").into());
    }
    let leader_timeout = timeout.unwrap_or(LEADER_TIMEOUT).min(LEADER_TIMEOUT);
    let mut client = MasterClient::new(master_addresses(&flags, "master")?, leader_timeout);
    client.fails_fast = timeout.is_none();
    daemon::start_log(&flags, "agents", "ERROR")?;
    runtime::block_on(async {
        match action {
            Action::List => output::show(&flags, async || listing(&mut client).await).await,
            Action::Show(name) => {
                let fetch = async || {
                    let agents = read_inventory(&mut client, InventoryScope::Visible).await?;
                    Ok(table::listing(&agents).only(agents.find(&name)?))
                };
                output::show(&flags, fetch).await
            }
            Action::Change(change, names) => {
                output::reject_flags(&flags, LIST_FLAGS, "list")?;
                change_agents(&mut client, &change, &names, timeout.unwrap_or(Duration::MAX)).await
            }
        }
    })
}

/// Lists the agents that this user may see.
pub async fn listing(client: &mut MasterClient) -> Result<Listing, CommandError> {
    Ok(table::listing(&read_inventory(client, InventoryScope::Visible).await?))
}

/// Changes one agent after the other. All names are resolved before the first change, and a rejected change does not stop
/// the others.
async fn change_agents(
    client: &mut MasterClient,
    change: &AgentChange,
    names: &[String],
    timeout: Duration,
) -> Result<ExitCode, CommandError> {
    let inventory = read_inventory(client, InventoryScope::Visible).await?;
    let mut ids = Vec::new();
    for name in names {
        if inventory.gone.contains(name) {
            if *change != AgentChange::Gone {
                return Err(
                    format!("agent {name} is marked gone; its host can only join as a new agent").into()
                );
            }
            print(&format!("agent {name} is already marked gone\n"));
            continue;
        }
        let id = inventory.find(name)?;
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    let (mut code, mut changed) = (ExitCode::SUCCESS, Vec::new());
    for id in ids {
        match change::change(client, id, &inventory.agents[id], change).await {
            Ok(effect) => {
                print(&format!("{effect}\n"));
                changed.push(id);
            }
            Err(error) => {
                print_error(COMMAND.name, &error.to_string());
                code = ExitCode::from(exit::status_of(&error));
            }
        }
    }
    if matches!(change, AgentChange::Drain { wait: true, .. }) {
        for id in changed {
            let name = inventory.agents[id].describe(id);
            let drained = change::wait_until_drained(client, id, &name, timeout).await?;
            print(&format!("{drained}\n"));
        }
    }
    Ok(code)
}

/// Agents that a command needs to know.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InventoryScope {
    All,
    /// Only the registered agents if ACLs hide the registry from this user.
    Visible,
}

/// Reads the agents from the leading master.
async fn read_inventory(client: &mut MasterClient, scope: InventoryScope) -> Result<Inventory, CommandError> {
    const SUMMARY: &str = "/state-summary";
    const REGISTRY: &str = "/registrar(1)/registry";
    let summary = body_of(SUMMARY, client.ask_leader(&Request::Get(SUMMARY)).await?)?;
    let registry = match client.ask_leader(&Request::Get(REGISTRY)).await? {
        Response { status: 403, .. } if scope == InventoryScope::Visible => "{}".to_owned(),
        response => body_of(REGISTRY, response)?,
    };
    Ok(Inventory::parse(&summary, &registry)?)
}

fn body_of(path: &str, response: Response) -> Result<String, CommandError> {
    match response.status {
        200 => Ok(response.body),
        // The text starts with the status.
        403 => Err(ExitError::new(exit::DENIED, format!("{path}: {}", response.body.trim())).into()),
        status => Err(format!("the master responds to {path} with {status} {}", response.body.trim()).into()),
    }
}
