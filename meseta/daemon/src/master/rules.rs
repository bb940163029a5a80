//! Flags that select the model of permissions.

use std::sync::Arc;

use access::{Acls, PermissionModel, Rules};
use anyhow::bail;
use clap::Args;

use crate::flags::parsers::Names;

/// Flags of a master that hold for the whole cluster while it leads.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Permissions")]
pub struct ModelFlags {
    /// With 'teams', everyone reaches only what their teams own. With 'mesos', everything is permitted that --acls does not
    /// prohibit, including tasks as root.
    #[arg(long, value_name = "MODEL", default_value = "teams", value_parser = permission_model)]
    pub permissions: PermissionModel,
    /// Whether anyone may run tasks as root; with --no-root_submissions, not even administrators may.
    #[arg(long, default_value_t = true)]
    root_submissions: bool,
    /// Accept tokens and sessions from other hosts without TLS, although the network can read them.
    #[arg(long)]
    allow_plain_http_tokens: bool,
    /// Agents on whose hosts users need no token, by their node names. Root there can act as every user.
    #[arg(long, value_name = "NODE,...")]
    login_hosts: Option<Names>,
}

impl ModelFlags {
    /// Returns the rules of the cluster.
    pub fn rules(&self, acls: &Acls) -> Arc<Rules> {
        Arc::new(Rules {
            model: self.permissions,
            acls: acls.clone(),
            forbids_root: !self.root_submissions,
            allows_plain_tokens: self.allow_plain_http_tokens,
            login_hosts: Names::of(&self.login_hosts).iter().cloned().collect(),
        })
    }
}

fn permission_model(text: &str) -> anyhow::Result<PermissionModel> {
    match text {
        "teams" => Ok(PermissionModel::Teams),
        "mesos" => Ok(PermissionModel::Mesos),
        _ => bail!("expected teams or mesos"),
    }
}
