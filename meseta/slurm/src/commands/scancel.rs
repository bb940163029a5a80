//! `scancel` stops or signals jobs.

use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use api::ErrorCode;
use api::jobs::{ChangeRequest, JobAction, JobRow, JobSelector, RowState, SignalScope, TaskSignal};
use client::{Client, ClientError};

use super::outage;
use super::selection::{JobSelection, UNKNOWN_JOB, UnfinishedRows};
use crate::invocation::{Invocation, print};
use crate::options::{GivenOptions, OptionKey};

/// The filters that all tasks of an array meet alike.
const OF_WHOLE_JOBS: &[OptionKey] =
    &[OptionKey::Account, OptionKey::JobName, OptionKey::Me, OptionKey::Qos, OptionKey::Users];
/// The filters that can select some tasks of an array.
const OF_TASKS: &[OptionKey] = &[OptionKey::NodeList, OptionKey::Partition, OptionKey::States];

fn action(options: &GivenOptions) -> Result<JobAction> {
    let target = match options.last_of(&[OptionKey::Batch, OptionKey::Full]) {
        Some(OptionKey::Batch) => SignalScope::Script,
        Some(_) => SignalScope::All,
        None => SignalScope::Steps,
    };
    Ok(match options.parse(OptionKey::Signal)? {
        None | Some(TaskSignal::Kill) => JobAction::Stop,
        Some(signal) => JobAction::SignalTo { signal, target },
    })
}

fn selector(row: &JobRow) -> Result<JobSelector> {
    match row.indices().filter(|_| row.count() > 1) {
        Some(indices) => Ok(format!("{}_[{indices}]", row.job_number).parse()?),
        None => Ok(row.number.into()),
    }
}

fn targets(call: &Invocation<'_>, client: &Client, action: JobAction) -> Result<Vec<JobSelector>> {
    let mut selection = JobSelection::of(&call.options)?;
    let selects_tasks = call.options.last_of(OF_TASKS).is_some();
    if !selects_tasks && call.options.last_of(OF_WHOLE_JOBS).is_none() {
        ensure!(!selection.filter.jobs.is_empty(), "No job identification provided");
        return Ok(selection.filter.jobs);
    }
    // Members of a team may stop each other's jobs, which nobody expects of `scancel --state=PENDING`.
    selection.default_to_own();
    if selection.filter.states.is_empty() {
        selection.filter.states = RowState::UNFINISHED.into();
    }
    let mut rows = selection.rows(call, client)?;
    rows.retain(|row| {
        row.state == RowState::Running || (action == JobAction::Stop && !row.state.has_ended())
    });
    // The newest jobs stop first, so that they do not start in the place of the older ones.
    rows.reverse();
    if selects_tasks || !selection.filter.jobs.is_empty() {
        return rows.iter().map(selector).collect();
    }
    rows.dedup_by_key(|row| row.job_number);
    Ok(rows.iter().map(|row| row.job_number.into()).collect())
}

fn is_confirmed(job: &JobSelector) -> Result<bool> {
    print(&format!("Cancel job_id={job} [y/n]? "))?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(answer.starts_with(['y', 'Y']))
}

/// Reports whether the scheduler also gives this refusal for a job that has ended.
fn may_have_ended(refusal: &ClientError) -> bool {
    refusal.is_not_found() || refusal.code() == ErrorCode::Conflict
}

/// Returns Slurm's result for a refused action. As in Slurm, stopping a job that has ended is no error.
fn judge_refusal(
    job: &JobSelector,
    refusal: ClientError,
    unfinished: &Result<UnfinishedRows, ClientError>,
    ignores_ended: bool,
) -> Result<()> {
    if !may_have_ended(&refusal) {
        return Err(refusal.into());
    }
    if unfinished.as_ref().map_err(ClientError::clone)?.find(job).is_none() {
        ensure!(ignores_ended, UNKNOWN_JOB);
        Ok(())
    } else if refusal.is_not_found() {
        bail!("Access/permission denied")
    } else {
        Err(refusal.into())
    }
}

/// Applies the action to jobs in this order, and prints the errors. Returns whether there was none.
fn apply(call: &Invocation<'_>, client: &Client, jobs: &[JobSelector], action: JobAction) -> bool {
    let results =
        client.change_jobs(jobs.iter().map(|job| ChangeRequest::new(job.to_id(), action)).collect());
    let refused =
        Vec::from_iter(jobs.iter().zip(results).filter_map(|(job, result)| Some((job, result.err()?))));
    let doubtful = refused.iter().filter(|(_, refusal)| may_have_ended(refusal));
    let unfinished = UnfinishedRows::of(client, doubtful.map(|(job, _)| JobSelector::clone(job)).collect());
    let ignores_ended = action == JobAction::Stop || call.options.has(OptionKey::Quiet);
    let mut has_succeeded = true;
    for (job, refusal) in refused {
        if let Err(error) = judge_refusal(job, refusal, &unfinished, ignores_ended) {
            let error =
                if outage::cause_of(&error).is_some() { error.context(outage::UNREACHABLE) } else { error };
            call.command.report(format!("Kill job error on job id {job}: {error:#}"));
            has_succeeded = false;
        }
    }
    has_succeeded
}

pub(crate) fn run(call: &Invocation<'_>) -> Result<ExitCode> {
    let action = action(&call.options)?;
    let client = call.frontend.connect()?;
    let jobs = targets(call, &client, action)?;
    let mut has_succeeded = true;
    if call.options.has(OptionKey::Interactive) {
        // Each answer takes effect at once, because the user may interrupt the remaining questions.
        for job in jobs {
            if is_confirmed(&job)? {
                has_succeeded &= apply(call, &client, &[job], action);
            }
        }
    } else {
        has_succeeded = apply(call, &client, &jobs, action);
    }
    Ok(if has_succeeded { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
