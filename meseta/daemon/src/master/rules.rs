//! Flags that select the model of permissions.

use std::sync::Arc;

use access::{Acls, PermissionModel, Rules};
use anyhow::{bail, ensure};
use clap::Args;

use crate::flags::parsers::{Names, positive_duration};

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
    /// Time limit of batch jobs that set none, unless their team or user has a default. Default: the longest allowed limit.
    #[arg(long, value_name = "DURATION", value_parser = limit_secs)]
    jobs_default_time: Option<u64>,
    /// Longest time limit of batch jobs, unless their team or user has a maximum.
    #[arg(long, value_name = "DURATION", value_parser = limit_secs)]
    jobs_max_time: Option<u64>,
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
            default_time_secs: self.jobs_default_time,
            max_time_secs: self.jobs_max_time,
        })
    }
}

fn limit_secs(text: &str) -> anyhow::Result<u64> {
    let time = positive_duration(text)?;
    ensure!(time.subsec_nanos() == 0, "expected whole seconds");
    Ok(time.as_secs())
}

fn permission_model(text: &str) -> anyhow::Result<PermissionModel> {
    match text {
        "teams" => Ok(PermissionModel::Teams),
        "mesos" => Ok(PermissionModel::Mesos),
        _ => bail!("expected teams or mesos"),
    }
}
