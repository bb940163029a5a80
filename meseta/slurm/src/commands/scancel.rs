//! `scancel` stops or signals jobs.

use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use api::ErrorCode;
use api::jobs::{JobAction, JobRow, JobSelector, RowState, SignalScope, TaskSignal};
use client::Client;

use super::outage;
use super::selection::{JobSelection, UNKNOWN_JOB};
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

/// Applies the action. As in Slurm, stopping a job that has ended is no error.
fn apply(call: &Invocation<'_>, client: &Client, job: &JobSelector, action: JobAction) -> Result<()> {
    let Err(error) = client.change_job(&job.to_id(), action) else { return Ok(()) };
    if !error.is_not_found() && error.code() != ErrorCode::Conflict {
        return Err(error.into());
    }
    let mut active = JobSelection::of_jobs(vec![job.clone()]);
    active.filter.states = RowState::UNFINISHED.into();
    if active.rows(call, client)?.is_empty() {
        ensure!(action == JobAction::Stop || call.options.has(OptionKey::Quiet), UNKNOWN_JOB);
        Ok(())
    } else if error.is_not_found() {
        bail!("Access/permission denied")
    } else {
        Err(error.into())
    }
}

pub(crate) fn run(call: &Invocation<'_>) -> Result<ExitCode> {
    let action = action(&call.options)?;
    let client = call.frontend.connect()?;
    let mut status = ExitCode::SUCCESS;
    for job in targets(call, &client, action)? {
        if call.options.has(OptionKey::Interactive) && !is_confirmed(&job)? {
            continue;
        }
        if let Err(error) = apply(call, &client, &job, action) {
            let error =
                if outage::cause_of(&error).is_some() { error.context(outage::UNREACHABLE) } else { error };
            call.command.report(format!("Kill job error on job id {job}: {error:#}"));
            status = ExitCode::FAILURE;
        }
    }
    Ok(status)
}
