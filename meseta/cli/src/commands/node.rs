//! `meseta host revoke`: revokes the certificates of nodes.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::Subcommand;

use crate::connection::ConnectionArgs;
use crate::output::{print, print_note};

/// The verb of `meseta host` for certificates.
#[derive(Debug, Subcommand)]
pub enum NodeVerb {
    /// Revoke the certificates of masters or agents, for example after a host is stolen
    Revoke {
        /// Node names, from the lines 'certificate issued' in the logs of the masters
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
}

impl NodeVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let Self::Revoke { names, connection } = self;
        let client = connection.connect()?;
        for name in names {
            let node = client.revoke_node(&name).with_context(|| format!("cannot revoke node {name}"))?;
            if node.unknown {
                print_note(&format!(
                    "no agent has the node name {name}; check its spelling, unless it belongs to a master, a scheduler \
                     or a removed host"
                ));
            }
            print(&format!(
                "node {name} is revoked; if others know its join token, also run 'meseta auth token rotate'\n"
            ));
        }
        Ok(ExitCode::SUCCESS)
    }
}
