//! `salloc` holds nodes while a command on this host starts steps on them.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result, ensure};
use api::host_list::format_counts;
use api::job_file::CommandLine;
use api::jobs::{JobSelector, SubmitRequest, WatchQuery};
use client::Client;
use steps::{GIVEN_SIZES_VARIABLE, GivenSizes};

use super::selection::JobSelection;
use crate::invocation::{Invocation, variable};
use crate::job::SlurmJob;
use crate::options::OptionKey;
use crate::tables::jobs::{ShownJob, load_files};
use crate::values::size::whole;
use crate::{CLUSTER_NAME, ForegroundJob, step};

/// The command of a job without a local command. Not every `sleep` knows `infinity`.
const HOLDER: [&str; 2] = ["sleep", "2000000000"];

pub(crate) fn run(call: &Invocation<'_>) -> Result<ExitCode> {
    let options = &call.options;
    let mut job = SlurmJob::of(options, "interactive")?;
    job.spec.task.command = Some(CommandLine::Words(HOLDER.map(str::to_owned).into()));
    job.spec.placement.queue.no_requeue = true;
    let client = call.frontend.connect()?;
    let request = job.into_request(call, &client)?;
    if options.has(OptionKey::NoShell) {
        return allocate_detached(call, &client, request);
    }
    let on_queued = |number: u64| {
        call.note(format!("Pending job allocation {number}"));
        call.note(format!("job {number} queued and waiting for resources"));
    };
    let granted = Cell::new(None);
    let job = ForegroundJob { request, patience: step::patience(options)?, on_queued: &on_queued };
    let status = call.frontend.run_beside(&client, job, &|number| {
        call.note(format!("Granted job allocation {number}"));
        granted.set(Some(number));
        local_command(call, &client, number)
    });
    if let Some(number) = granted.get() {
        call.note(format!("Relinquishing job allocation {number}"));
    }
    status
}

fn allocate_detached(call: &Invocation<'_>, client: &Client, request: SubmitRequest) -> Result<ExitCode> {
    call.expect_no_operands()?;
    ensure!(
        !call.options.has(OptionKey::Immediate),
        "--immediate does not work with --no-shell; remove one of them"
    );
    let receipt = client.submit_job(request).context("Job submit/allocate failed")?;
    call.warn_all(receipt.warning.as_slice());
    let number = receipt.number;
    call.note(format!("Pending job allocation {number}"));
    let timeout_ms = api::jobs::MAX_WATCH.as_millis() as u64;
    let mut query =
        WatchQuery { name: JobSelector::from(number).to_id(), after: None, timeout_ms, tasks: false };
    loop {
        let update = match client.watch_job(&query) {
            // The allocation would otherwise remain without its user's knowledge.
            Err(error) if error.is_unreachable() => {
                client.pause();
                continue;
            }
            update => update?,
        };
        let job = update.summary;
        ensure!(!job.state.has_ended(), "Job allocation {number} has been revoked. {}", job.message);
        if job.running >= job.desired {
            call.note(format!("Granted job allocation {number}"));
            return Ok(ExitCode::SUCCESS);
        }
        query.after = Some(update.revision);
    }
}

fn local_command(call: &Invocation<'_>, client: &Client, number: u64) -> Result<Command> {
    let mut jobs = ShownJob::of_rows(JobSelection::of_jobs(vec![number.into()]).rows(call, client)?, None);
    load_files(client, &mut jobs)?;
    let variables = jobs.first().and_then(variables).context("the job was removed")?;
    let words = &call.options.operands;
    let program = words.first().cloned().or_else(|| variable("SHELL"));
    let mut command = Command::new(program.as_deref().unwrap_or("/bin/sh"));
    command.args(words.iter().skip(1));
    if let Some(directory) = call.options.text(OptionKey::Directory) {
        command.current_dir(directory);
    }
    // Inside another job, srun would otherwise start its steps there.
    command.env_remove(api::allocation::ALLOCATION_VARIABLE);
    let given =
        GivenSizes::record(|name| match name.strip_prefix("SLURM_").and_then(|rest| variables.get(rest)) {
            Some(value) => Some(value.clone()).filter(|value| !value.is_empty()),
            None => variable(name),
        });
    command.env(GIVEN_SIZES_VARIABLE, given);
    for (name, value) in variables {
        let name = format!("SLURM_{name}");
        if value.is_empty() {
            command.env_remove(name);
        } else {
            command.env(name, value);
        }
    }
    Ok(command)
}

/// Returns the variables that describe an allocation, without `SLURM_`. Those that do not apply are empty.
fn variables(job: &ShownJob) -> Option<BTreeMap<&'static str, String>> {
    let spec = job.spec.as_ref()?;
    let steps = spec.steps()?;
    let nodes = job.row.nodes;
    let text = |count: Option<u32>| count.map(|count| count.to_string()).unwrap_or_default();
    let tasks = steps.tasks.or(steps.tasks_per_node).map(|_| steps.total_tasks(nodes));
    let cpus = whole(job.per_node(job.row.resources.cpus)) as u32;
    Some(BTreeMap::from([
        ("CLUSTER_NAME", CLUSTER_NAME.to_owned()),
        ("CPUS_PER_TASK", text(steps.cpus_per_task)),
        ("GPUS_PER_TASK", text(steps.gpus_per_task)),
        ("JOB_ACCOUNT", job.team()),
        ("JOB_CPUS_PER_NODE", format_counts((0..nodes).map(|_| cpus))),
        ("JOB_ID", job.number()),
        ("JOB_NAME", job.title()),
        ("JOB_NODELIST", job.hosts()),
        ("JOB_NUM_NODES", nodes.to_string()),
        ("JOB_PARTITION", job.row.partition.clone()),
        ("JOB_QOS", job.row.qos_or_class().to_string()),
        ("JOBID", job.number()),
        ("MEM_PER_NODE", whole(job.per_node(job.row.resources.mem)).to_string()),
        ("NNODES", nodes.to_string()),
        ("NODELIST", job.hosts()),
        ("NPROCS", text(tasks)),
        ("NTASKS", text(tasks)),
        ("NTASKS_PER_NODE", text(steps.tasks_per_node)),
        ("SUBMIT_DIR", spec.placement.queue.submit_dir.clone().unwrap_or_default()),
        ("SUBMIT_HOST", spec.placement.queue.submit_host.clone().unwrap_or_default()),
        ("TASKS_PER_NODE", format_counts((0..nodes).map(|node| steps.tasks_on(node, nodes)))),
    ]))
}
