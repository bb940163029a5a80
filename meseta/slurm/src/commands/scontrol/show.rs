//! `scontrol show` describes jobs, nodes, partitions and lists of hosts.

use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use api::job_file::limits::MAX_ARRAY_TASKS;

use super::records;
use crate::commands::selection::{JobSelection, UNKNOWN_JOB, parse_job, recently};
use crate::invocation::{Invocation, print, print_diagnostic, variable};
use crate::limits::MIN_JOB_AGE_SECS;
use crate::options::OptionKey;
use crate::tables::jobs::{ShownJob, load_files};
use crate::tables::{natural_order, record};
use crate::values::hosts;
use crate::values::moment::LocalClock;
use crate::{CLUSTER_NAME, SLURM_VERSION};

const EXPECTED: &str = "expected: show job|node|partition|config|hostnames|hostlist [NAME]";

pub(super) fn run(call: &Invocation<'_>, words: &[String]) -> Result<ExitCode> {
    let words: Vec<&str> = words.iter().flat_map(|word| word.splitn(2, '=')).collect();
    let ([kind] | [kind, _]) = words[..] else { bail!(EXPECTED) };
    let name = words.get(1).copied();
    let kind = kind.to_ascii_lowercase();
    let is = |full: &str| !kind.is_empty() && full.starts_with(&kind);
    let text = if is("jobs") || is("jobid") {
        return show_jobs(call, name);
    } else if is("nodes") || is("nodename") {
        return show_nodes(call, name);
    } else if is("partitions") || is("partitionname") {
        return show_partitions(call, name);
    } else if is("hostnames") {
        let list = name.map(str::to_owned).or_else(|| variable("SLURM_JOB_NODELIST"));
        hosts::expand(&list.context("host list is empty")?)?.into_iter().map(|host| host + "\n").collect()
    } else if is("hostlistsorted") {
        let mut names = hosts::expand_or_read(name.context("host list is empty")?)?;
        if !is("hostlist") {
            names.sort_by_cached_key(|name| natural_order(name));
        }
        hosts::compress(&names) + "\n"
    } else if is("configuration") {
        configuration()
    } else if is("reservations") {
        "No reservations in the system\n".to_owned()
    } else {
        bail!(EXPECTED)
    };
    print(&text)?;
    Ok(ExitCode::SUCCESS)
}

fn print_record(call: &Invocation<'_>, lines: &[String]) -> Result<()> {
    print(&record(lines, call.options.has(OptionKey::OneLine)))
}

fn show_jobs(call: &Invocation<'_>, id: Option<&str>) -> Result<ExitCode> {
    let mut selection = JobSelection::of_jobs(id.map(parse_job).transpose()?.into_iter().collect());
    selection.filter.since = id.is_none().then(recently);
    let client = call.frontend.connect()?;
    let mut jobs = ShownJob::of_rows(selection.rows(call, &client)?, None);
    if jobs.is_empty() {
        if id.is_some() {
            print_diagnostic(&format!("slurm_load_jobs error: {UNKNOWN_JOB}"));
            return Ok(ExitCode::FAILURE);
        }
        print("No jobs in the system\n")?;
    }
    load_files(&client, &mut jobs)?;
    for job in &jobs {
        print_record(call, &records::job(job))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn show_nodes(call: &Invocation<'_>, list: Option<&str>) -> Result<ExitCode> {
    let nodes = call.frontend.connect()?.job_nodes()?.nodes;
    let all = || Ok(nodes.iter().map(|node| node.host.clone()).collect());
    for host in list.map_or_else(all, hosts::expand)? {
        let Some(node) = nodes.iter().find(|node| node.host == host) else {
            print(&format!("Node {host} not found\n"))?;
            return Ok(ExitCode::FAILURE);
        };
        print_record(call, &records::node(node))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn show_partitions(call: &Invocation<'_>, name: Option<&str>) -> Result<ExitCode> {
    let mut list = call.frontend.connect()?.job_nodes()?;
    list.nodes.sort_by_cached_key(|node| natural_order(&node.host));
    list.partitions.retain(|partition| name.is_none_or(|name| name == partition.name));
    if let Some(name) = name.filter(|_| list.partitions.is_empty()) {
        print(&format!("Partition {name} not found\n"))?;
        return Ok(ExitCode::FAILURE);
    }
    for partition in &list.partitions {
        print_record(call, &records::partition(partition, &list))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the settings with which Slurm would behave as Meseta does. Programs read them to learn what they can use.
fn configuration() -> String {
    let clock = LocalClock::read();
    let now = clock.format(Some(clock.now()), "Unknown");
    format!(
        "Configuration data as of {now}
AccountingStorageType   = accounting_storage/slurmdbd
ClusterName             = {CLUSTER_NAME}
DependencyParameters    = kill_invalid_depend
GresTypes               = gpu
JobRequeue              = 1
KillWait                = 30 sec
MaxArraySize            = {MAX_ARRAY_TASKS}
MinJobAge               = {MIN_JOB_AGE_SECS} sec
PreemptMode             = REQUEUE
PreemptType             = preempt/qos
SchedulerType           = sched/backfill
SelectType              = select/cons_tres
SelectTypeParameters    = CR_CPU_MEMORY
SLURM_VERSION           = {SLURM_VERSION}
"
    )
}
