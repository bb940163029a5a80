//! The options that decide when and where a job starts.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use api::job_file::{Constraint, Dependency, FEATURES_ATTRIBUTE, Written, format_time};
use api::jobs::JobSelector;
use protocol::{QosName, UnixTime};

use super::SlurmJob;
use crate::options::{GivenOptions, OptionKey, split_list};
use crate::values::moment::{DefaultDay, LocalClock};
use crate::values::{account, hosts};

/// The value of a bare `--nice`. Source: Slurm.
const DEFAULT_NICE: i32 = 100;
/// Number of bytes of host names that fit into one constraint.
const HOSTS_BYTES: usize = 1000;
const SINGLETON: &str = "singleton";

pub(super) fn apply(job: &mut SlurmJob, options: &GivenOptions, has_one_node: bool) -> Result<()> {
    let items = |key| split_list(options.text(key).unwrap_or_default());
    job.spec.team = options.read(OptionKey::Account, account::parse)?;
    job.spec.placement.queue.account.clone_from(&job.spec.team);
    let qos: Option<QosName> = options.parse(OptionKey::Qos)?;
    job.spec.placement.class = qos.and_then(QosName::built_in);
    job.spec.placement.queue.qos = qos.filter(|name| name.built_in().is_none());
    job.spec.placement.role = options.parse(OptionKey::Reservation)?;
    job.spec.placement.priority = match options.last_of(&[OptionKey::Nice, OptionKey::Priority]) {
        Some(key @ OptionKey::Nice) => options.parse(key)?.unwrap_or(DEFAULT_NICE).saturating_neg(),
        _ if options.text(OptionKey::Priority) == Some("TOP") => i32::MAX,
        _ => options.parse(OptionKey::Priority)?.unwrap_or(0),
    };
    job.spec.lifecycle.after = options.read(OptionKey::Dependency, parse_dependencies)?.unwrap_or_default();
    job.spec.placement.queue.singleton = items(OptionKey::Dependency).any(|item| item == SINGLETON);
    job.spec.placement.queue.partitions = items(OptionKey::Partition).map(str::to_owned).collect();
    job.spec.placement.queue.begin = options.read(OptionKey::Start, parse_begin)?;
    job.spec.placement.queue.no_requeue =
        options.last_of(&[OptionKey::Requeue, OptionKey::NoRequeue]) == Some(OptionKey::NoRequeue);
    job.spec
        .placement
        .constraints
        .extend(options.read(OptionKey::Constraint, |text| parse_features(text, has_one_node))?);
    job.spec
        .placement
        .prefer
        .extend(options.read(OptionKey::Prefer, |text| parse_features(text, has_one_node))?);
    let wanted = requested_hosts(options)?.join("|");
    if !wanted.is_empty() {
        ensure!(
            wanted.len() <= HOSTS_BYTES,
            "--nodelist names too many nodes; use --partition or --constraint"
        );
        job.spec.placement.constraints.push(format!("hostname HAS {wanted}").parse()?);
    }
    let excluded = options.read(OptionKey::Exclude, hosts::expand_or_read)?.unwrap_or_default();
    let longest = excluded.iter().map(String::len).max().unwrap_or_default();
    for some in excluded.chunks((HOSTS_BYTES / (longest + 1)).max(1)) {
        job.spec.placement.constraints.push(format!("hostname HAS !({})", some.join("|")).parse()?);
    }
    Ok(())
}

/// Returns the hosts of `--nodelist` or `--nodefile`, each of them once.
pub(crate) fn requested_hosts(options: &GivenOptions) -> Result<Vec<String>> {
    let listed = options.read(OptionKey::NodeList, hosts::expand_or_read)?;
    let mut hosts = listed.or(options.read(OptionKey::NodeFile, hosts::read)?).unwrap_or_default();
    let mut seen = BTreeSet::new();
    hosts.retain(|host| seen.insert(host.clone()));
    Ok(hosts)
}

fn parse_begin(text: &str) -> Result<Written<UnixTime>> {
    let seconds = LocalClock::read().parse(text, DefaultDay::Upcoming)?;
    Ok(format_time(UnixTime((seconds * 1e9) as u64)).parse()?)
}

/// Brackets request the same alternative on all nodes, which is always true of one node.
fn parse_features(text: &str, has_one_node: bool) -> Result<Written<Constraint>> {
    ensure!(!text.contains('*'), "counts are not supported; request the features for all nodes");
    ensure!(has_one_node || !text.contains('['), "brackets need --nodes=1; choose one of the alternatives");
    Ok(format!("{FEATURES_ATTRIBUTE} HAS {}", text.replace('[', "(").replace(']', ")")).parse()?)
}

fn parse_dependencies(text: &str) -> Result<Vec<Written<Dependency>>> {
    ensure!(!text.contains('?'), "alternatives are not supported; wait for all jobs with ','");
    ensure!(!text.contains('+'), "delays are not supported; use --begin");
    let mut all = Vec::new();
    // An ID without a type continues the previous type.
    let mut condition = "afterany";
    for mut jobs in split_list(text).filter(|item| *item != SINGLETON) {
        if let Some(parts) = jobs.split_once(':').filter(|_| jobs.starts_with(char::is_alphabetic)) {
            (condition, jobs) = parts;
        }
        for job in jobs.trim_end_matches(':').split(':') {
            all.push(
                format!("{}:{}", condition.to_ascii_lowercase(), job.parse::<JobSelector>()?.to_id())
                    .parse()?,
            );
        }
    }
    Ok(all)
}
