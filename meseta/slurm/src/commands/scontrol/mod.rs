//! `scontrol` shows and changes jobs and nodes.

mod records;
mod show;
mod update;

use std::process::ExitCode;

use anyhow::{Context as _, Result, bail, ensure};
use api::ErrorCode;
use api::jobs::{ChangeRequest, JobAction, JobSelector, JobState, JobSummary};
use client::{Client, ClientError};

use super::selection::{UNKNOWN_JOB, parse_job, parse_jobs};
use crate::invocation::{Invocation, print, print_diagnostic};

/// The message for a job that can no longer change. Source: Slurm.
const FINISHED_JOB: &str = "Job has already finished";

pub(crate) fn run(call: &Invocation<'_>) -> Result<ExitCode> {
    let Some((verb, words)) = call.options.operands.split_first() else {
        bail!("there is no interactive mode; 'scontrol --help' lists the commands");
    };
    match verb.to_ascii_lowercase().as_str() {
        "show" | "sho" => show::run(call, words),
        "update" => update::run(call, words),
        "hold" | "uhold" => change_listed(call, words, &[JobAction::Hold]),
        "release" => change_listed(call, words, &[JobAction::Release]),
        "requeue" => change_listed(call, words, &[JobAction::Requeue]),
        "requeuehold" => change_listed(call, words, &[JobAction::Hold, JobAction::Requeue]),
        "write" => write_script(call, words),
        "ping" => {
            let client = call.frontend.connect()?;
            // The request for the status waits for slow masters.
            let leader = client.leader().or_else(|_| client.status().and_then(|_| client.leader()));
            let leader = leader.context("Slurmctld(primary) is DOWN")?;
            print(&format!("Slurmctld(primary) at {leader} is UP\n")).map(|()| ExitCode::SUCCESS)
        }
        "version" => print(&crate::version_line()).map(|()| ExitCode::SUCCESS),
        "suspend" | "resume" => {
            bail!("{verb} is not supported: use 'scancel --full --signal=STOP', and later CONT")
        }
        "top" => bail!("top is not supported: use 'scontrol update JobId=JOB Nice=-1'"),
        _ => bail!("{verb} is not supported; 'scontrol --help' lists the commands"),
    }
}

fn change_listed(call: &Invocation<'_>, words: &[String], actions: &[JobAction]) -> Result<ExitCode> {
    let without_key = |word: &String| word.to_ascii_lowercase().replace("jobid=", "").replace("job=", "");
    let jobs = parse_jobs(&words.iter().map(without_key).collect::<Vec<_>>())?;
    ensure!(!jobs.is_empty(), "expected the IDs of jobs");
    let client = call.frontend.connect()?;
    Ok(change_jobs(&client, jobs.into_iter().map(|job| JobChange::new(job, actions.to_vec())).collect()))
}

/// The actions for one job, of which each needs the success of the earlier ones.
struct JobChange {
    job: JobSelector,
    actions: Vec<JobAction>,
    /// The line that reports a refused action.
    refusal: Option<String>,
}

impl JobChange {
    fn new(job: JobSelector, actions: Vec<JobAction>) -> Self {
        Self { job, actions, refusal: None }
    }
}

/// Reports whether a refusal may depend on the state of its job, or name the job.
fn concerns_job(refusal: &ClientError) -> bool {
    matches!(refusal.code(), ErrorCode::Conflict | ErrorCode::Forbidden | ErrorCode::InvalidRequest)
}

/// Returns the line for a refused action, unless Slurm would accept the action. `state` is that of the job.
fn refusal_line(
    job: &JobSelector,
    action: JobAction,
    refusal: &ClientError,
    state: Option<&JobSummary>,
) -> Option<String> {
    if refusal.is_not_found() {
        return Some(format!("{UNKNOWN_JOB} for job {job}"));
    }
    let mut message = refusal.to_string();
    if let Some(state) = state {
        let is_conflict = refusal.code() == ErrorCode::Conflict;
        let has_finished = matches!(
            state.state,
            JobState::Stopping | JobState::Succeeded | JobState::Failed | JobState::Stopped
        );
        // The refusal of a requeue explains how to run the job again.
        if is_conflict && has_finished && action != JobAction::Requeue {
            return Some(format!("{FINISHED_JOB} for job {job}"));
        }
        if is_conflict && action == JobAction::Release && !state.held {
            return None;
        }
        // The user knows the job by its number, and not by its generated name.
        message = message.replace(&format!("job '{}'", state.name), &format!("job {}", state.number));
        message = message.replace(&format!("array '{}'", state.name), &format!("array {}", state.number));
    }
    Some(format!("job {job}: {message}"))
}

/// Applies the action at the position `round` of each of these jobs.
fn apply_round(client: &Client, due: Vec<&mut JobChange>, round: usize) {
    let requests = due.iter().map(|change| ChangeRequest::new(change.job.to_id(), change.actions[round]));
    let results = client.change_jobs(requests.collect());
    let refused = Vec::from_iter(
        due.into_iter().zip(results).filter_map(|(change, result)| Some((change, result.err()?))),
    );
    let doubtful = refused.iter().filter(|(_, refusal)| concerns_job(refusal));
    let names = Vec::from_iter(doubtful.map(|(change, _)| change.job.to_id()));
    // Without the states, the scheduler's own words remain.
    let mut states = client.describe_jobs(&names, |job| job.summary).unwrap_or_default().into_iter();
    for (change, refusal) in refused {
        let state = if concerns_job(&refusal) { states.next().and_then(Result::ok) } else { None };
        change.refusal = refusal_line(&change.job, change.actions[round], &refusal, state.as_ref());
    }
}

/// Applies the first actions of all jobs together, then their second ones, and reports the jobs that reject one.
fn change_jobs(client: &Client, mut changes: Vec<JobChange>) -> ExitCode {
    let rounds = changes.iter().map(|change| change.actions.len()).max().unwrap_or(0);
    for round in 0..rounds {
        let is_due = |change: &&mut JobChange| change.refusal.is_none() && round < change.actions.len();
        apply_round(client, changes.iter_mut().filter(is_due).collect(), round);
    }
    let mut status = ExitCode::SUCCESS;
    for line in changes.into_iter().filter_map(|change| change.refusal) {
        print_diagnostic(&line);
        status = ExitCode::FAILURE;
    }
    status
}

/// Returns the script that was submitted with a job.
pub(super) fn batch_script(client: &Client, job: &JobSelector) -> Result<String> {
    let scripts = client.job(&job.to_id())?.spec.task.scripts;
    let script = scripts.into_values().next().with_context(|| format!("job {job} has no script"))?;
    if script == api::job_file::PRIVATE_SCRIPT {
        bail!("job script retrieval failed: Access/permission denied");
    }
    if protocol::private_text::digest_of(&script).is_some() {
        bail!(
            "job script retrieval failed: the script is sealed, because other users could not read its file"
        );
    }
    Ok(script)
}

fn write_script(call: &Invocation<'_>, words: &[String]) -> Result<ExitCode> {
    let (job, path) = match words {
        [kind, job] if kind == "batch_script" => (job, format!("slurm-{job}.sh")),
        [kind, job, path] if kind == "batch_script" => (job, path.clone()),
        _ => bail!("expected: write batch_script JOB [FILE|-]"),
    };
    let script = batch_script(&call.frontend.connect()?, &parse_job(job)?)?;
    if path == "-" {
        print(&script)?;
    } else {
        std::fs::write(&path, script).with_context(|| format!("cannot write {path}"))?;
        print(&format!("batch script for job {job} written to {path}\n"))?;
    }
    Ok(ExitCode::SUCCESS)
}
