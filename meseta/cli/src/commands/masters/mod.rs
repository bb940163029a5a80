//! `meseta masters`: lists the masters of a cluster and changes its members.

mod arguments;
mod change;
mod repair;
mod table;

use std::process::ExitCode;
use std::time::Duration;

use self::arguments::Action;
use self::change::{Until, change};
use super::shared_flags::{CLIENT_LOGGING, CONTEXT_FLAG, JSON_FLAG, MASTER_FLAG};
use super::{Command, CommandError, daemon, master_addresses, print};
use crate::exit::{self, ExitError, usage};
use crate::flags::{Flag, FlagGroup, FlagKind, FlagSources, Flags, Positional};
use crate::master_client::MasterClient;
use crate::output::{self, LIST_FLAGS};
use crate::runtime;

pub const COMMAND: Command = Command {
    name: "masters",
    synopsis: "[ACTION] [flags]",
    actions: &[
        ("list", "List the masters; this is the default"),
        ("add ID=HOST:PORT", "Add a master that was started with --join"),
        ("remove ID", "Remove a master"),
        ("replace OLD NEW=HOST:PORT", "Add a master and remove another one in a single step"),
        ("transfer [ID]", "Let another master lead"),
        ("repair", "Replace the damaged work directory of a stopped master on this host"),
    ],
    summary: "list, add, replace or remove masters",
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
            Flag::new("timeout", FlagKind::Duration, "Time to wait for a change to complete")
                .default_value("5mins"),
        ],
    },
    FlagGroup {
        title: "Repair",
        flags: &[
            Flag::new("work_dir", FlagKind::Text("DIR"), "Work directory of the stopped master"),
            Flag::new("from_peer", FlagKind::Text("HOST:PORT"), "Another master of the same cluster"),
            Flag::new("id", FlagKind::Number, "ID of the master, if its work directory no longer records it"),
        ],
    },
    LIST_FLAGS,
    CLIENT_LOGGING,
];

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let sources = FlagSources::of_process();
    let flags = Flags::load("masters", FLAGS, Positional::Anywhere, arguments, &sources)?;
    let action = arguments::parse(&flags.arguments).map_err(usage)?;
    if action != Action::Status {
        output::reject_flags(&flags, LIST_FLAGS, "list")?;
    }
    let timeout = flags.duration("timeout").unwrap_or(Duration::MAX);
    if timeout.is_zero() {
        return Err(flags.invalid("timeout", "expected a duration above zero").into());
    }
    let addresses = master_addresses(&flags, if action == Action::Repair { "from_peer" } else { "master" })?;
    daemon::start_log(&flags, "masters", "ERROR")?;
    runtime::block_on(async {
        let mut client = MasterClient::new(addresses, timeout);
        match &action {
            Action::Status => return status(&mut client, &flags).await,
            Action::Change(wanted) => {
                change(&mut client, wanted, timeout, Until::Done, report).await?;
                print(&format!("{wanted}\n"));
            }
            Action::Repair => print(&repair::repair(&flags, &mut client, timeout, report).await?),
        }
        Ok(ExitCode::SUCCESS)
    })
}

async fn status(client: &mut MasterClient, flags: &Flags) -> Result<ExitCode, CommandError> {
    let mut leaderless = None;
    let fetch = async || {
        let status = client.status().await?;
        leaderless = status.leaderless_reason();
        Ok(table::listing(&status))
    };
    let code = output::show(flags, fetch).await?;
    leaderless.map_or(Ok(code), |reason| Err(ExitError::new(exit::UNREACHABLE, reason).into()))
}

fn report(progress: &str) {
    super::print_progress(COMMAND.name, progress);
}
