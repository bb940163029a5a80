//! `meseta auth`: explains who may do what, and exports a login.

use std::process::ExitCode;

use api::permissions::PermissionQuestion;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::Subcommand;
use client::contexts::Contexts;
use serde::Serialize;

use crate::connection::ConnectionArgs;
use crate::output::{print, printable, printable_json};

/// The verbs of `meseta auth`.
#[derive(Debug, Subcommand)]
pub enum AuthVerb {
    /// Check whether an action is allowed, and explain why; exit with status 1 if it is not
    CanI {
        /// An ACL action, such as run_tasks
        action: String,
        /// The object of the action, such as the user root [default: all objects]
        object: Option<String>,
        /// Team that owns the object [default: the personal team]
        #[arg(long, env = "MESETA_TEAM")]
        team: Option<String>,
        /// Principal to ask about [default: your own login]
        #[arg(long = "as", value_name = "PRINCIPAL")]
        principal: Option<String>,
        /// Role of the principal [default with --as: framework]
        #[arg(long, value_parser = ["admin", "operator", "framework", "viewer"])]
        role: Option<String>,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
    /// Print the masters' addresses and your credentials as JSON for other programs
    Export(ConnectionArgs),
}

/// The output of `meseta auth export`. The Python package reads it, so fields can only be added.
#[derive(Serialize)]
struct ExportedLogin {
    /// The context that has selected the cluster.
    context: Option<String>,
    leader: String,
    masters: Vec<String>,
    token: Option<String>,
    /// Absent if the masters serve this user over plain HTTP.
    tls: Option<ExportedTls>,
}

#[derive(Serialize)]
struct ExportedTls {
    /// The only certificate to trust, as DER in base64.
    authority: String,
    server_name: &'static str,
    /// The client's certificate and its private key, in PEM format.
    certificate: Option<String>,
}

impl AuthVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::CanI { action, object, team, principal, role, connection } => {
                can_i(&connection, &PermissionQuestion { action, object, team, principal, role })
            }
            Self::Export(connection) => export(connection),
        }
    }
}

fn can_i(connection: &ConnectionArgs, question: &PermissionQuestion) -> anyhow::Result<ExitCode> {
    let answer = connection.connect()?.can_i(question)?;
    print(&format!("{}: {}\n", if answer.allowed { "yes" } else { "no" }, printable(&answer.explanation)));
    Ok(if answer.allowed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn export(mut connection: ConnectionArgs) -> anyhow::Result<ExitCode> {
    if connection.context.is_none() && connection.master.is_none() {
        connection.context = Contexts::load()?.selected();
    }
    let client = connection.connect()?;
    // A request makes the client find the leader, verify the authority, and log in.
    client.has_scheduler()?;
    let login = ExportedLogin {
        context: connection.context,
        leader: client.leader()?,
        masters: client.masters(),
        token: client.token().map(ToString::to_string),
        tls: client.exported_trust().map(|trust| ExportedTls {
            authority: BASE64_STANDARD.encode(trust.authority),
            server_name: trust.server_name,
            certificate: trust.certificate,
        }),
    };
    print(&format!("{}\n", printable_json(&serde_json::to_string_pretty(&login)?)));
    Ok(ExitCode::SUCCESS)
}
