//! `squeue` lists the jobs that wait or run.

use std::process::ExitCode;

use anyhow::Result;
use api::jobs::RowState;

use super::selection::{JobSelection, UNKNOWN_JOB, recently};
use crate::CLUSTER_NAME;
use crate::invocation::{Invocation, print, print_diagnostic};
use crate::job::WCKEY_LABEL;
use crate::options::OptionKey;
use crate::tables::format::{FormatField, RowFormat, field, sort};
use crate::tables::jobs::{ShownJob, TOP_PRIORITY, expand_arrays, load_files};
use crate::tables::{NULL, or_null};
use crate::values::moment::LocalClock;
use crate::values::size::{SizeUnit, whole};
use crate::values::{duration, hosts, state};

const DEFAULT_FORMAT: &str = "%.18i %.9P %.8j %.8u %.2t %.10M %.6D %R";
const LONG_FORMAT: &str = "%.18i %.9P %.8j %.8u %.8T %.10M %.9l %.6D %R";
const START_FORMAT: &str = "%.18i %.9P %.8j %.8u %.2t %.19S %.6D %20Y %R";

/// The fields that only the job's file has.
const OF_FILE: &[&str] =
    &["command", "feature", "stdin", "stdout", "stderr", "numtasks", "cpus-per-task", "d", "n", "w", "x"];
const FIELDS: &[FormatField<ShownJob>] = &[
    field("a account", "ACCOUNT", ShownJob::team),
    field("b tres-per-node gres", "TRES_PER_NODE", ShownJob::gpus_per_node),
    field("c mincpus", "MIN_CPUS", |job| whole(job.per_node(job.row.resources.cpus)).to_string()),
    field("d mintmpdisk", "MIN_TMP_DISK", |job| {
        job.spec.as_ref().map_or(0, |spec| spec.task.resources.disk.bytes() >> 20).to_string()
    }),
    field("e endtime", "END_TIME", |job| job.clock.format(job.expected_end(), "N/A")),
    field("f feature", "FEATURES", ShownJob::features),
    field("g groupname", "GROUP", ShownJob::group),
    field("h oversubscribe", "OVER_SUBSCRIBE", ShownJob::sharing),
    field("i jobarrayid", "JOBID", ShownJob::id),
    field("j name", "NAME", ShownJob::title),
    field("k comment", "COMMENT", |job| or_null(job.row.comment.as_deref().unwrap_or_default())),
    field("l timelimit", "TIME_LIMIT", |job| job.limit(duration::short)),
    field("m minmemory", "MIN_MEMORY", ShownJob::memory_per_node),
    field("n reqnodes", "REQ_NODES", |job| named_hosts(job, |list| (!list.starts_with('!')).then_some(list))),
    field("o command", "COMMAND", ShownJob::command),
    field("p priority", "PRIORITY", |job| format!("{:.14}", job.priority() as f64 / TOP_PRIORITY as f64)),
    field("q qos", "QOS", |job| job.row.qos_or_class().to_string()),
    field("r reason", "REASON", ShownJob::reason),
    field("t statecompact", "ST", |job| state::names(job.row.state).short.into()),
    field("u username", "USER", ShownJob::user),
    field("v reservation", "RESERVATION", |_| NULL.into()),
    field("w wckey", "WCKEY", |job| {
        or_null(
            job.spec.as_ref().and_then(|spec| spec.task.labels.get(WCKEY_LABEL)).map_or("", String::as_str),
        )
    }),
    field("x excnodes", "EXC_NODES", |job| {
        named_hosts(job, |list| list.strip_prefix("!(")?.strip_suffix(')'))
    }),
    field("y nice", "NICE", ShownJob::nice),
    field("z sct", "S:C:T", |_| "*:*:*".into()),
    field("A jobid", "JOBID", ShownJob::number),
    field("B batchhost", "EXEC_HOST", |job| job.row.hosts.first().map_or("n/a", String::as_str).into()),
    field("C numcpus", "CPUS", ShownJob::cpus),
    field("D numnodes", "NODES", |job| job.row.nodes.to_string()),
    field("E dependency", "DEPENDENCY", ShownJob::dependencies),
    field("F arrayjobid", "ARRAY_JOB_ID", |job| job.row.job_number.to_string()),
    field("G groupid", "GROUP", ShownJob::gid),
    field("K arraytaskid", "ARRAY_TASK_ID", |job| job.indices().unwrap_or_else(|| "N/A".into())),
    field("L timeleft", "TIME_LEFT", ShownJob::time_left),
    field("M timeused", "TIME", |job| duration::short(job.elapsed_secs())),
    field("N nodelist", "NODELIST", ShownJob::hosts),
    field("P partition", "PARTITION", |job| job.row.partition.clone()),
    field("Q prioritylong", "PRIORITY", |job| job.priority().to_string()),
    field("R reasonlist", "NODELIST(REASON)", hosts_or_reason),
    field("S starttime", "START_TIME", |job| job.clock.format(job.expected_start(), "N/A")),
    field("T state", "STATE", ShownJob::state),
    field("U userid", "UID", ShownJob::uid),
    field("V submittime", "SUBMIT_TIME", ShownJob::submitted),
    field("W licenses", "LICENSES", |_| NULL.into()),
    field("X corespec", "CORE_SPEC", |_| "N/A".into()),
    field("Y schednodes", "SCHEDNODES", |_| NULL.into()),
    field("Z workdir", "WORK_DIR", |job| or_null(job.row.directory.as_deref().unwrap_or_default())),
    field("cluster", "CLUSTER", |_| CLUSTER_NAME.into()),
    field("cpus-per-task", "CPUS_PER_TASK", ShownJob::cpus_per_task),
    field("eligibletime", "ELIGIBLE_TIME", ShownJob::eligible),
    field("exit_code", "EXIT_CODE", |job| job.row.signal().unwrap_or(job.row.exit_status << 8).to_string()),
    field("numtasks", "TASKS", ShownJob::tasks),
    field("restartcnt", "RESTART_COUNT", |job| job.row.restarts.to_string()),
    field("stderr", "STDERR", ShownJob::stderr),
    field("stdin", "STDIN", ShownJob::stdin),
    field("stdout", "STDOUT", ShownJob::stdout),
    field("tres-alloc tres", "TRES_ALLOC", ShownJob::trackable),
    // Meseta counts all GPUs per node.
    field("tres-per-job", "TRES_PER_JOB", |_| "N/A".into()),
    field("tres-per-task", "TRES_PER_TASK", |_| "N/A".into()),
];

/// Returns the hosts of `--nodelist` or `--exclude`. `select` finds their alternatives in a constraint on the host name.
fn named_hosts(job: &ShownJob, select: fn(&str) -> Option<&str>) -> String {
    let mut names = Vec::new();
    for constraint in job.spec.iter().flat_map(|spec| &spec.placement.constraints) {
        if let Some(list) = constraint.to_string().strip_prefix("hostname HAS ").and_then(select) {
            names.extend(list.split('|').map(str::to_owned));
        }
    }
    hosts::compress(&names)
}

fn hosts_or_reason(job: &ShownJob) -> String {
    match job.row.state {
        RowState::Pending | RowState::Failed | RowState::Timeout | RowState::OutOfMemory => {
            format!("({})", job.reason())
        }
        RowState::Running if job.row.waiting.is_some() => format!("({})", job.reason()),
        _ => job.hosts(),
    }
}

pub(crate) fn run(call: &Invocation<'_>) -> Result<ExitCode> {
    let options = &call.options;
    let shows_start = options.has(OptionKey::Start);
    let default = match options.last_of(&[OptionKey::Start, OptionKey::Long]) {
        Some(OptionKey::Start) => START_FORMAT,
        Some(_) => LONG_FORMAT,
        None => DEFAULT_FORMAT,
    };
    let format = RowFormat::of(options, FIELDS, default)?;
    let mut selection = JobSelection::of(options)?;
    selection.filter.since = Some(recently());
    if selection.filter.states.is_empty() {
        selection.filter.states =
            if shows_start { vec![RowState::Pending] } else { RowState::UNFINISHED.into() };
    }
    let client = call.frontend.connect()?;
    let mut rows = selection.rows(call, &client)?;
    if rows.is_empty() && selection.filter.jobs.len() == 1 {
        let mut known = JobSelection::of_jobs(selection.filter.jobs);
        known.filter.since = Some(recently());
        if known.rows(call, &client)?.is_empty() {
            print_diagnostic(&format!("slurm_load_jobs error: {UNKNOWN_JOB}"));
            return Ok(ExitCode::FAILURE);
        }
    }
    if options.has(OptionKey::Array) {
        rows = expand_arrays(&rows)?;
    }
    let mut jobs = ShownJob::of_rows(rows, options.has(OptionKey::NoConvert).then_some(SizeUnit::MEGABYTES));
    if format.fields().any(|field| field.is_among(OF_FILE)) {
        load_files(&client, &mut jobs)?;
    }
    sort(
        &mut jobs,
        FIELDS,
        options.text(OptionKey::Sort).unwrap_or(if shows_start { "S" } else { "P,t,-Q" }),
    )?;
    let with_header = !options.has(OptionKey::NoHeader);
    if with_header && (options.has(OptionKey::Long) || options.has(OptionKey::Iterate)) {
        print(&LocalClock::read().headline())?;
    }
    print(&format.render(&jobs, with_header))?;
    Ok(ExitCode::SUCCESS)
}
