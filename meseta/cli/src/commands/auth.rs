//! `meseta auth`: explains who may do what.

use std::process::ExitCode;

use api::permissions::PermissionQuestion;
use clap::Subcommand;

use crate::connection::ConnectionArgs;
use crate::output::{print, printable};

/// The verbs of `meseta auth`.
#[derive(Debug, Subcommand)]
pub enum AuthVerb {
    /// Report whether the leading master permits an action, and why; exit status 1 if it does not
    CanI {
        /// An action of the ACLs, such as run_tasks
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
}

impl AuthVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let Self::CanI { action, object, team, principal, role, connection } = self;
        let answer =
            connection.connect()?.can_i(&PermissionQuestion { action, object, team, principal, role })?;
        print(&format!(
            "{}: {}\n",
            if answer.allowed { "yes" } else { "no" },
            printable(&answer.explanation)
        ));
        Ok(if answer.allowed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}
