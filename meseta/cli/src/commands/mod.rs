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

use std::process::ExitCode;

use clap::Subcommand;

pub(crate) use self::agents::{AgentChange, AgentConnection, Inventory, InventoryScope, change_agent};
pub(crate) use self::common::{await_leader, in_parallel};
use crate::connection::{self, ConfiguredMasters};
use crate::manual::{CandidatesArgs, CompletionArgs, HelpArgs, ManArgs};
use crate::output::print;
use crate::tasks::TaskCommand;

/// The facts about the whole program that some commands need.
#[derive(Clone, Debug)]
pub struct Installation {
    /// Builds the tree of all commands, including those of the daemons.
    pub root: fn() -> clap::Command,
    pub configured_masters: ConfiguredMasters,
}

/// All commands that start no daemon.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    #[command(flatten)]
    Tasks(TaskCommand),
    /// Show live CPU and memory usage for agents and tasks
    Top(top::TopArgs),
    /// Browse and manage the cluster in an interactive terminal view
    Tui(tui::TuiArgs),
    /// Print a one-time login link for the web interface
    Ui(ui::UiArgs),
    /// List, drain, deactivate or remove agents
    #[command(subcommand)]
    Agents(agents::AgentsVerb),
    /// List, add, replace or remove masters
    #[command(subcommand)]
    Masters(masters::MastersVerb),
    /// List, describe or remove frameworks
    #[command(subcommand)]
    Framework(framework::FrameworkVerb),
    /// List roles, or set their weights
    #[command(subcommand)]
    Role(role::RoleVerb),
    /// List, set or remove guarantees and limits of roles
    #[command(subcommand)]
    Quota(quota::QuotaVerb),
    /// List or remove the images that agents have stored
    #[command(subcommand)]
    Image(images::ImageVerb),
    /// List the offers that frameworks hold
    #[command(subcommand)]
    Offer(offer::OfferVerb),
    /// Schedule, start or stop the maintenance of hosts
    #[command(subcommand)]
    Maintenance(maintenance::MaintenanceVerb),
    /// Review and confirm the state of a restored cluster
    #[command(subcommand)]
    Recovery(recovery::RecoveryVerb),
    /// Log in through a cluster's identity provider
    Login(login::LoginArgs),
    /// Log out of a cluster
    Logout(login::LogoutArgs),
    /// Store clusters with their logins, and switch between them
    #[command(subcommand)]
    Context(context::ContextVerb),
    /// Create teams, and set their members, grants and limits
    #[command(subcommand)]
    Team(team::TeamVerb),
    /// List, add or remove the people and programs that use the cluster
    #[command(subcommand)]
    User(user::UserVerb),
    /// List, create or revoke the tokens of people, frameworks and nodes
    #[command(subcommand)]
    Token(token::TokenVerb),
    /// List, set or remove the secrets of tasks
    #[command(subcommand)]
    Secret(secret::SecretVerb),
    /// Revoke the certificates of nodes
    #[command(subcommand)]
    Node(node::NodeVerb),
    /// Show or replace the certificate authority and the other keys
    #[command(subcommand)]
    Keys(keys::KeysVerb),
    /// Check permissions, or export your login for other programs
    #[command(subcommand)]
    Auth(auth::AuthVerb),
    /// Print a script that completes commands, flags and IDs
    Completion(CompletionArgs),
    /// Print or install the manual pages
    Man(ManArgs),
    /// Print the version
    Version,
    /// List the commands, or the flags of one command
    Help(HelpArgs),
    /// Print the address of the leading master
    #[command(hide = true)]
    Resolve(resolve::ResolveArgs),
    /// List the completions of a command line
    #[command(name = "__complete", hide = true)]
    Candidates(CandidatesArgs),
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
            Self::Top(arguments) => arguments.run(),
            Self::Tui(arguments) => arguments.run(),
            Self::Ui(arguments) => arguments.run(),
            Self::Agents(verb) => verb.run(),
            Self::Masters(verb) => verb.run(),
            Self::Framework(verb) => verb.run(),
            Self::Role(verb) => verb.run(),
            Self::Quota(verb) => verb.run(),
            Self::Image(verb) => verb.run(),
            Self::Offer(verb) => verb.run(),
            Self::Maintenance(verb) => verb.run(),
            Self::Recovery(verb) => verb.run(),
            Self::Login(arguments) => arguments.run(),
            Self::Logout(arguments) => arguments.run(),
            Self::Context(verb) => verb.run(),
            Self::Team(verb) => verb.run(),
            Self::User(verb) => verb.run(),
            Self::Token(verb) => verb.run(),
            Self::Secret(verb) => verb.run(),
            Self::Node(verb) => verb.run(),
            Self::Keys(verb) => verb.run(),
            Self::Auth(verb) => verb.run(),
            Self::Completion(arguments) => Ok(arguments.run()),
            Self::Man(arguments) => arguments.run(&(installation.root)()),
            Self::Version => {
                print(concat!("meseta ", env!("CARGO_PKG_VERSION"), "\n"));
                Ok(ExitCode::SUCCESS)
            }
            Self::Help(arguments) => arguments.run(&(installation.root)()),
            Self::Resolve(arguments) => arguments.run(),
            Self::Candidates(arguments) => Ok(arguments.run(&(installation.root)())),
        }
    }
}
