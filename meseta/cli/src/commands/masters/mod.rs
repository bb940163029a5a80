//! `meseta cluster master`: lists the masters of a cluster and changes its members.
//!
//! The verb `repair` needs the disk of a master, so the daemons add it to the tree of commands.

mod table;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use api::masters::MemberId;
use clap::{Args, Subcommand};
use client::Client;
use client::membership::{Change, Until};

use super::common::{ViewArgs, await_leader, time_limit};
use crate::connection::{ConnectionArgs, parse_address};
use crate::doctor::logs::DaemonLogArgs;
use crate::exit::{ExitError, UNREACHABLE};
use crate::output::{print, print_progress};

/// The verbs of `meseta cluster master`.
#[derive(Debug, Subcommand)]
pub enum MastersVerb {
    /// List the masters; this is the default
    List(ViewArgs),
    /// Add a master that was started with --join
    Add {
        /// The new master
        #[arg(value_name = "ID=HOST:PORT", value_parser = parse_new_master)]
        new: NewMaster,
        #[command(flatten)]
        request: MemberChangeArgs,
    },
    /// Remove a master
    #[command(name = "rm")]
    Remove {
        /// The master's ID
        id: MemberId,
        #[command(flatten)]
        request: MemberChangeArgs,
    },
    /// Add a master and remove another one in a single step
    Replace {
        /// ID of the master to remove
        old: MemberId,
        /// The master to add
        #[arg(value_name = "NEW=HOST:PORT", value_parser = parse_new_master)]
        new: NewMaster,
        #[command(flatten)]
        request: MemberChangeArgs,
    },
    /// Hand leadership to another master
    Transfer {
        /// ID of the next leader [default: chosen by the current leader]
        id: Option<MemberId>,
        #[command(flatten)]
        request: MemberChangeArgs,
    },
    /// Print or follow the log of a master
    Logs {
        /// The master's ID [default: the leader]
        id: Option<MemberId>,
        #[command(flatten)]
        log: DaemonLogArgs,
    },
}

/// The flags of the verbs that change the masters.
#[derive(Debug, Args)]
pub struct MemberChangeArgs {
    /// Time to wait for the change to complete
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = time_limit)]
    timeout: Duration,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// A master that is not a member yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewMaster {
    id: MemberId,
    /// Its address as `host:port`.
    address: String,
}

fn parse_new_master(text: &str) -> anyhow::Result<NewMaster> {
    let master = text.split_once('=').and_then(|(id, address)| {
        Some(NewMaster { id: id.trim().parse().ok()?, address: parse_address(address.trim())? })
    });
    master.with_context(|| format!("'{text}' is not ID=HOST:PORT"))
}

impl MastersVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List(view) => list(&view),
            Self::Logs { id, log } => log.of_master(id),
            Self::Add { new, request } => request.send(&Change::Add { id: new.id, address: new.address }),
            Self::Remove { id, request } => request.send(&Change::Remove { id }),
            Self::Replace { old, new, request } => {
                request.send(&Change::Replace { old, new: new.id, address: new.address })
            }
            Self::Transfer { id, request } => request.send(&Change::Transfer { to: id }),
        }
    }
}

/// Returns a client. These verbs also work without a leader, so they wait for one only on request.
fn connect(connection: &ConnectionArgs) -> anyhow::Result<Client> {
    let client = connection.connect()?;
    if let Some(timeout) = connection.master_timeout {
        await_leader(&client, timeout.0)?;
    }
    Ok(client)
}

fn list(view: &ViewArgs) -> anyhow::Result<ExitCode> {
    let client = connect(&view.connection)?;
    let mut leaderless = None;
    let code = view.list.show(|| {
        let status = client.status()?;
        leaderless = status.leaderless_reason();
        Ok(table::listing(&status))
    })?;
    match leaderless {
        Some(reason) => Err(ExitError::new(UNREACHABLE, reason).into()),
        None => Ok(code),
    }
}

impl MemberChangeArgs {
    fn send(&self, change: &Change) -> anyhow::Result<ExitCode> {
        let report = |progress: &str| print_progress("cluster master", progress);
        let client = connect(&self.connection)?;
        if let Change::Replace { old, new, .. } = change
            && old == new
            && !client.status()?.0.contains_key(new)
        {
            // The operator can start that master only after this command.
            client.change_members(change, self.timeout, Until::Started, report)?;
            print(&format!(
                "master {new} can now start with an empty work directory; it then copies the registry\n"
            ));
            return Ok(ExitCode::SUCCESS);
        }
        client.change_members(change, self.timeout, Until::Done, report)?;
        print(&format!("{change}\n"));
        Ok(ExitCode::SUCCESS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::UserCommand;
    use crate::arguments::tests::{parse, rejection};
    use crate::commands::nouns::ClusterCommand;

    fn verb(words: &str) -> MastersVerb {
        let UserCommand::Cluster(ClusterCommand::Master(verb)) =
            parse(&format!("cluster master {words}")).unwrap()
        else {
            panic!("{words}")
        };
        verb
    }

    #[test]
    fn actions_are_parsed() {
        let four = NewMaster { id: MemberId(4), address: "host:5050".into() };
        assert!(matches!(verb("add 4=HOST:5050"), MastersVerb::Add { new, .. } if new == four));
        assert!(matches!(verb("remove 1"), MastersVerb::Remove { id: MemberId(1), .. }));
        let replace = verb("replace 1 4=host:5050");
        assert!(matches!(replace, MastersVerb::Replace { old: MemberId(1), new, .. } if new == four));
        assert!(matches!(verb("transfer"), MastersVerb::Transfer { id: None, .. }));
        assert!(matches!(verb("transfer 4"), MastersVerb::Transfer { id: Some(MemberId(4)), .. }));
        assert!(matches!(verb(""), MastersVerb::List(_)));
        assert!(matches!(verb("list"), MastersVerb::List(_)));
    }

    #[test]
    fn invalid_arguments_are_rejected_with_the_expected_ones() {
        for (words, expected) in [
            ("count", "unknown action 'meseta cluster master count': expected list, add, rm"),
            ("add", "<ID=HOST:PORT> is missing"),
            ("add 4", "'4' is not ID=HOST:PORT"),
            ("add 4=host", "'4=host' is not ID=HOST:PORT"),
            ("add 0=host:5050", "'0=host:5050' is not ID=HOST:PORT"),
            ("add 4=host:5050 5=host:5051", "too many arguments"),
            ("remove", "<ID> is missing"),
            ("remove one", "expected the number of a master"),
            ("replace 1", "<NEW=HOST:PORT> is missing"),
            ("replace 4=host:5050 1", "expected the number of a master"),
            ("transfer 0", "expected the number of a master"),
            ("--timeout=0s transfer", "expected a duration above zero"),
        ] {
            let message = rejection(&format!("cluster master {words}"));
            assert!(message.contains(expected), "{words}: {message}");
        }
    }
}
