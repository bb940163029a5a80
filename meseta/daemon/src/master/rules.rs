//! Flags that select the model of permissions.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use access::{Acls, PartitionLimits, PermissionModel, Rules};
use anyhow::{Context as _, bail, ensure};
use api::job_file::ALL_AGENTS;
use clap::Args;

use crate::flags::parsers::{Names, positive_duration};

/// Flags of a master that hold for the whole cluster while it leads.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Permissions")]
pub struct ModelFlags {
    /// With 'teams', users can access only what their teams own. With 'mesos', users can do anything that --acls
    /// does not forbid, including running tasks as root.
    #[arg(long, value_name = "MODEL", default_value = "teams", value_parser = permission_model)]
    pub permissions: PermissionModel,
    /// Whether anyone may run tasks as root; with --no-root_submissions, not even administrators may.
    #[arg(long, default_value_t = true)]
    root_submissions: bool,
    /// Accept tokens and sessions from other hosts without TLS, even though anyone on the network can read them.
    #[arg(long)]
    allow_plain_http_tokens: bool,
    /// Node names of the agents on which users are logged in automatically. Root on these hosts can act as any
    /// user.
    #[arg(long, value_name = "NODE,...")]
    login_hosts: Option<Names>,
    /// Time limit for batch jobs that do not set one, unless their team or user has its own default (default: the
    /// longest allowed limit).
    #[arg(long, value_name = "DURATION", value_parser = limit_secs)]
    jobs_default_time: Option<u64>,
    /// Maximum time limit for batch jobs, unless their team or user has its own maximum.
    #[arg(long, value_name = "DURATION", value_parser = limit_secs)]
    jobs_max_time: Option<u64>,
    /// Limits of partitions, such as 'short max_time=1h; gpu default_time=2h max_nodes=4 teams=ml,bio' (default: none).
    #[arg(long, value_name = "LIMITS", value_parser = partitions)]
    partitions: Option<BTreeMap<String, PartitionLimits>>,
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
            partitions: self.partitions.clone().unwrap_or_default(),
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

/// Reads entries of the form `NAME KEY=VALUE...`, which semicolons or line breaks separate.
fn partitions(text: &str) -> anyhow::Result<BTreeMap<String, PartitionLimits>> {
    let mut all = BTreeMap::new();
    for entry in text.split([';', '\n']) {
        let mut words = entry.split_whitespace();
        let Some(name) = words.next() else { continue };
        ensure!(!name.contains(['=', ',', ':']), "expected the name of one partition instead of '{name}'");
        ensure!(
            name != ALL_AGENTS,
            "the partition '{ALL_AGENTS}' has no limits of its own; use --jobs_max_time"
        );
        let mut limits = PartitionLimits::default();
        for word in words {
            set_limit(&mut limits, word).map_err(|error| anyhow::anyhow!("'{word}' of '{name}': {error}"))?;
        }
        let is_too_long = limits.max_time_secs.is_some() && limits.default_time_secs > limits.max_time_secs;
        ensure!(!is_too_long, "the default_time of '{name}' exceeds its max_time");
        ensure!(all.insert(name.to_owned(), limits).is_none(), "the partition '{name}' appears twice");
    }
    Ok(all)
}

fn set_limit(limits: &mut PartitionLimits, word: &str) -> anyhow::Result<()> {
    let (key, value) = word.split_once('=').context("expected KEY=VALUE")?;
    match key {
        "default_time" => limits.default_time_secs = Some(limit_secs(value)?),
        "max_time" => limits.max_time_secs = Some(limit_secs(value)?),
        "max_nodes" => limits.max_nodes = Some(value.parse::<NonZeroU32>()?.get()),
        "teams" => limits.teams = value.split(',').map(str::parse).collect::<Result<_, _>>()?,
        _ => bail!("expected default_time, max_time, max_nodes or teams"),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_in_the_limits_of_partitions_are_refused() {
        let all = partitions("short max_time=1h;\n gpu max_nodes=4 teams=ml,bio").unwrap();
        assert_eq!(all["short"].max_time_secs, Some(3600));
        assert_eq!(all["gpu"].teams.len(), 2);
        for text in [
            "max_time=1h",
            "a time=1h",
            "a teams=",
            "a max_nodes=0",
            "a; a",
            "all",
            "a default_time=2h max_time=1h",
        ] {
            assert!(partitions(text).is_err(), "{text}");
        }
    }
}
