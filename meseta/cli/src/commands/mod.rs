//! The root of the commands for users, and the commands for operators: one file or folder for each noun.

mod agents;
mod auth;
pub(crate) mod common;
mod context;
mod framework;
mod images;
mod keys;
mod login;
mod maintenance;
mod masters;
mod node;
mod nouns;
mod offer;
mod queue_limits;
mod quota;
mod recovery;
mod resolve;
mod role;
pub(crate) mod secret;
mod team;
mod token;
mod top;
mod tui;
mod ui;
mod user;
mod workers;

use std::process::ExitCode;

use clap::Subcommand;

pub(crate) use self::agents::{
    AgentChange, AgentConnection, Inventory, InventoryScope, KnownAgent, change_agent,
};
pub(crate) use self::common::{await_leader, in_parallel};
use crate::connection::{self, ConfiguredMasters};
use crate::manual::{CandidatesArgs, CompletionArgs, HelpArgs, ManArgs, ManualTopic};
use crate::output::print;
use crate::tasks::TaskCommand;

/// The facts about the whole program that some commands need.
#[derive(Clone, Debug)]
pub struct Installation {
    /// Builds the tree of all commands, including those of the daemons.
    pub root: fn() -> clap::Command,
    pub configured_masters: ConfiguredMasters,
    /// The pages of the manual.
    pub topics: &'static [ManualTopic],
}

/// All commands that start no daemon.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    #[command(flatten)]
    Tasks(TaskCommand),
    /// Print a one-time login link for the web interface
    Ui(ui::UiArgs),
    /// Add, list, drain or remove the hosts that run tasks
    #[command(subcommand, after_help = nouns::HOST_HELP)]
    Host(nouns::HostCommand),
    /// Create, watch, configure or back up a cluster
    #[command(subcommand)]
    Cluster(nouns::ClusterCommand),
    /// Manage teams, their limits, usage and notifications
    #[command(subcommand)]
    Team(nouns::TeamCommand),
    /// List, set or remove the secrets of tasks
    #[command(subcommand)]
    Secret(secret::SecretVerb),
    /// Log in, switch between clusters, and manage users and tokens
    #[command(subcommand)]
    Auth(nouns::AuthCommand),
    /// Print a script that completes commands, flags and IDs
    Completion(CompletionArgs),
    /// Print or install the manual pages
    Man(ManArgs),
    /// Print the version
    Version,
    /// List the commands, describe one, or show a page of the manual
    Help(HelpArgs),
    /// Print the address of the leading master
    #[command(hide = true)]
    Resolve(resolve::ResolveArgs),
    /// List the completions of a command line
    #[command(name = "__complete", hide = true)]
    Candidates(CandidatesArgs),
    /// Run a process for the Python package
    #[command(subcommand, name = meseta_actors::workers::COMMAND, hide = true)]
    Workers(workers::WorkersVerb),
}

impl UserCommand {
    /// Executes the command, and returns the exit code of the process.
    ///
    /// # Errors
    /// The command has failed. [`crate::exit::report`] prints the error, and chooses the exit code.
    pub fn run(self, installation: &Installation) -> anyhow::Result<ExitCode> {
        connection::use_configured_masters(installation.configured_masters);
        match self {
            Self::Tasks(command) => command.run(),
            Self::Ui(arguments) => arguments.run(),
            Self::Host(verb) => verb.run(),
            Self::Cluster(verb) => verb.run(),
            Self::Team(verb) => verb.run(),
            Self::Secret(verb) => verb.run(),
            Self::Auth(verb) => verb.run(),
            Self::Completion(arguments) => Ok(arguments.run()),
            Self::Man(arguments) => arguments.run(&(installation.root)()),
            Self::Version => {
                print(concat!("meseta ", env!("CARGO_PKG_VERSION"), "\n"));
                Ok(ExitCode::SUCCESS)
            }
            Self::Help(arguments) => arguments.run(&(installation.root)(), installation.topics),
            Self::Workers(verb) => verb.run(),
            Self::Resolve(arguments) => arguments.run(),
            Self::Candidates(arguments) => Ok(arguments.run(&(installation.root)())),
        }
    }
}
