//! Flags that select the model of permissions.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use access::{Acls, JobLimits, PermissionModel, Qos, Rules};
use anyhow::{Context as _, bail, ensure};
use api::job_file::ALL_AGENTS;
use clap::Args;
use protocol::{JobClass, QosName};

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
    /// Accept tokens, passwords and sessions from other hosts without TLS, even though anyone on the network can read them.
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
    partitions: Option<BTreeMap<String, JobLimits>>,
    /// Your own names for classes, with their limits, such as 'debug priority=10 max_time=30m user_running_jobs=2; low
    /// class=scavenger' (default: none).
    #[arg(long, value_name = "LIMITS", value_parser = qos_table)]
    qos: Option<BTreeMap<QosName, Qos>>,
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
            qos: self.qos.clone().unwrap_or_default(),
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
fn entries<K: Ord, V>(
    text: &str,
    start: fn(&str) -> anyhow::Result<(K, V)>,
    set: fn(&mut V, &str, &str) -> anyhow::Result<()>,
) -> anyhow::Result<BTreeMap<K, V>> {
    let mut all = BTreeMap::new();
    for line in text.split([';', '\n']) {
        let mut words = line.split_whitespace();
        let Some(name) = words.next() else { continue };
        ensure!(!name.contains(['=', ',', ':']), "expected one name instead of '{name}'");
        let (id, mut entry) = start(name)?;
        for word in words {
            let (key, value) =
                word.split_once('=').with_context(|| format!("'{word}' of '{name}': expected KEY=VALUE"))?;
            set(&mut entry, key, value).map_err(|error| anyhow::anyhow!("'{word}' of '{name}': {error}"))?;
        }
        ensure!(all.insert(id, entry).is_none(), "'{name}' appears twice");
    }
    Ok(all)
}

fn partitions(text: &str) -> anyhow::Result<BTreeMap<String, JobLimits>> {
    let all = entries(text, |name| Ok((name.to_owned(), JobLimits::default())), set_limit)?;
    ensure!(
        !all.contains_key(ALL_AGENTS),
        "the partition '{ALL_AGENTS}' has no limits of its own; use --jobs_max_time"
    );
    Ok(all)
}

fn qos_table(text: &str) -> anyhow::Result<BTreeMap<QosName, Qos>> {
    let all = entries(text, new_qos, set_qos)?;
    for (name, qos) in &all {
        ensure!(qos.class != JobClass::Service, "'{name}': a QOS cannot have the class 'service'");
        ensure!(
            name.built_in().is_none_or(|class| class == qos.class),
            "'{name}' is a class, and cannot stand for another one"
        );
    }
    Ok(all)
}

fn new_qos(name: &str) -> anyhow::Result<(QosName, Qos)> {
    let name: QosName = name.parse()?;
    Ok((name, Qos { class: name.built_in().unwrap_or_default(), ..Qos::default() }))
}

fn set_qos(qos: &mut Qos, key: &str, value: &str) -> anyhow::Result<()> {
    match key {
        "class" => qos.class = value.parse()?,
        "priority" => qos.priority = value.parse()?,
        "max_cpus" => qos.max_cpus = Some(value.parse()?),
        "max_gpus" => qos.max_gpus = Some(value.parse()?),
        "user_cpus" => qos.user_cpus = Some(value.parse()?),
        "user_gpus" => qos.user_gpus = Some(value.parse()?),
        "user_running_jobs" => qos.user_running_jobs = Some(value.parse()?),
        "user_submitted_jobs" => qos.user_submitted_jobs = Some(value.parse()?),
        _ => set_limit(&mut qos.limits, key, value)?,
    }
    Ok(())
}

fn set_limit(limits: &mut JobLimits, key: &str, value: &str) -> anyhow::Result<()> {
    match key {
        "default_time" => limits.default_time_secs = Some(limit_secs(value)?),
        "max_time" => limits.max_time_secs = Some(limit_secs(value)?),
        "max_nodes" => limits.max_nodes = Some(value.parse::<NonZeroU32>()?.get()),
        "teams" => limits.teams = value.split(',').map(str::parse).collect::<Result<_, _>>()?,
        _ => bail!(
            "expected default_time, max_time, max_nodes or teams; a QOS also has class, priority, max_cpus, max_gpus, \
             user_cpus, user_gpus, user_running_jobs and user_submitted_jobs"
        ),
    }
    let is_too_long = limits.max_time_secs.is_some() && limits.default_time_secs > limits.max_time_secs;
    ensure!(!is_too_long, "the default_time exceeds the max_time");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn qos_cannot_redefine_a_class_or_stand_for_services() {
        let all = qos_table("Long max_time=1h user_gpus=2; scavenger").unwrap();
        assert_eq!(
            Vec::from_iter(all.values().map(|qos| qos.class)),
            [JobClass::Normal, JobClass::Scavenger]
        );
        for text in ["normal class=urgent", "service", "a class=service", "a; A", "a user_gpus=-1", "a/b"] {
            assert!(qos_table(text).is_err(), "{text}");
        }
    }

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
