//! The nouns whose verbs are defined in several modules. The daemons add further verbs to `host` and `cluster`.

use std::process::ExitCode;

use clap::Subcommand;

use super::{
    agents, auth, context, framework, images, keys, login, maintenance, masters, node, offer, quota,
    recovery, role, team, token, top, tui, user,
};
use crate::tasks::{ingress, notify, usage};

/// The verbs of `meseta auth`.
#[derive(Debug, Subcommand)]
pub enum AuthCommand {
    /// Log in through a cluster's identity provider
    Login(login::LoginArgs),
    /// Log out of a cluster
    Logout(login::LogoutArgs),
    /// Store clusters with their logins, and switch between them
    #[command(subcommand)]
    Context(context::ContextVerb),
    /// List, add or remove the people and programs that use the cluster
    #[command(subcommand)]
    User(user::UserVerb),
    /// List, create or revoke the tokens of people, frameworks and nodes
    #[command(subcommand)]
    Token(token::TokenVerb),
    #[command(flatten)]
    Own(auth::AuthVerb),
}

impl AuthCommand {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Own(verb) => verb.run(),
            Self::Login(arguments) => arguments.run(),
            Self::Logout(arguments) => arguments.run(),
            Self::Context(verb) => verb.run(),
            Self::User(verb) => verb.run(),
            Self::Token(verb) => verb.run(),
        }
    }
}

/// The verbs of `meseta team`.
#[derive(Debug, Subcommand)]
pub enum TeamCommand {
    #[command(flatten)]
    Own(team::TeamVerb),
    /// Report the resources that teams, users and jobs have used
    Usage(usage::UsageArgs),
    /// Send a team's events to webhooks and email addresses
    #[command(subcommand)]
    Notify(notify::NotifyVerb),
}

impl TeamCommand {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Own(verb) => verb.run(),
            Self::Usage(arguments) => arguments.run(),
            Self::Notify(verb) => verb.run(),
        }
    }
}

pub(super) const HOST_HELP: &str = "To remove a host for good, run 'meseta host drain HOST --mark_gone --wait', and then \
                                    'meseta host leave' on that host. If the host is lost, run 'meseta host gone HOST'.";

/// The verbs of `meseta host`.
#[derive(Debug, Subcommand)]
pub enum HostCommand {
    #[command(flatten)]
    Own(agents::AgentsVerb),
    #[command(flatten)]
    Node(node::NodeVerb),
    /// Schedule, start or stop the maintenance of hosts
    #[command(subcommand)]
    Maintenance(maintenance::MaintenanceVerb),
    /// List or remove the images that hosts have stored
    #[command(subcommand)]
    Image(images::ImageVerb),
}

impl HostCommand {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Own(verb) => verb.run(),
            Self::Node(verb) => verb.run(),
            Self::Maintenance(verb) => verb.run(),
            Self::Image(verb) => verb.run(),
        }
    }
}

/// The verbs of `meseta cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show live CPU and memory usage for hosts and tasks
    Top(top::TopArgs),
    /// Browse and manage the cluster in an interactive terminal view
    Tui(tui::TuiArgs),
    /// List, add, replace or remove masters
    #[command(subcommand)]
    Master(masters::MastersVerb),
    /// Serve the routes of services over HTTPS
    #[command(subcommand)]
    Ingress(ingress::IngressVerb),
    /// Review and confirm the state of a restored cluster
    #[command(subcommand)]
    Recovery(recovery::RecoveryVerb),
    /// Show or replace the certificate authority and the other keys
    #[command(subcommand)]
    Keys(keys::KeysVerb),
    /// List, set or remove guarantees and limits of roles
    #[command(subcommand)]
    Quota(quota::QuotaVerb),
    /// List roles, or set their weights
    #[command(subcommand)]
    Role(role::RoleVerb),
    /// List, describe or remove frameworks
    #[command(subcommand)]
    Framework(framework::FrameworkVerb),
    /// List the offers that frameworks hold
    #[command(subcommand)]
    Offer(offer::OfferVerb),
}

impl ClusterCommand {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Top(arguments) => arguments.run(),
            Self::Tui(arguments) => arguments.run(),
            Self::Master(verb) => verb.run(),
            Self::Ingress(verb) => verb.run(),
            Self::Recovery(verb) => verb.run(),
            Self::Keys(verb) => verb.run(),
            Self::Quota(verb) => verb.run(),
            Self::Role(verb) => verb.run(),
            Self::Framework(verb) => verb.run(),
            Self::Offer(verb) => verb.run(),
        }
    }
}
