//! Sends the changes of all jobs that a command names together.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use api::job_file::JobKind;
use api::jobs::{ChangeRequest, JobAction, JobDetails, JobId, JobReceipt, JobSelector};
use client::{Client, ClientError};

use crate::exit::{self, ExitError, not_found, usage};
use crate::tasks::changes::DetachFlag;
use crate::tasks::lookup::split_index;

/// A change that the scheduler has saved.
pub(super) struct AcceptedChange {
    /// The name that the scheduler has accepted.
    pub(super) target: JobId,
    pub(super) receipt: JobReceipt,
}

impl AcceptedChange {
    /// Describes the changed array tasks, unless the whole job was changed.
    pub(super) fn tasks(&self) -> Option<String> {
        super::selected_tasks(&self.target, &self.receipt.name, self.receipt.number)
    }

    /// Describes the changed job or array tasks.
    pub(super) fn subject(&self) -> String {
        self.tasks().unwrap_or_else(|| format!("job {}", self.receipt.name))
    }
}

/// A name such as `sweep.3` that no job has.
struct IndexedName<'a> {
    /// The place of the name among all names of the command.
    position: usize,
    job: &'a str,
    index: u32,
}

impl IndexedName<'_> {
    /// Returns the number of the array task that the name stands for.
    fn target_in(&self, details: &JobDetails) -> anyhow::Result<JobId> {
        let Self { job, index, .. } = self;
        if details.summary.kind == JobKind::Service {
            let task = format!("{}.{index}", details.summary.name.without_slashes());
            return Err(usage(format!(
                "'{job}.{index}' is an instance; name the whole service, or replace the instance with 'meseta task kill {task}'"
            )));
        }
        if details.summary.kind != JobKind::Batch || details.spec.array().is_none() {
            return Err(usage(format!(
                "'{job}.{index}' cannot be changed alone; name the whole job, '{job}'"
            )));
        }
        Ok(format!("{}_{index}", details.summary.number).parse::<JobSelector>()?.to_id())
    }
}

/// Changes jobs, or else the array tasks that names such as `sweep.3` stand for. Returns a result for each name.
pub(super) fn request_changes(
    client: &Client,
    names: &[JobId],
    action: JobAction,
    detach: &DetachFlag,
) -> Vec<anyhow::Result<AcceptedChange>> {
    let request = |name: &JobId| ChangeRequest {
        detach_volumes: detach.detach_volume.clone(),
        ..ChangeRequest::new(name.clone(), action)
    };
    let mut results = Vec::new();
    let mut indexed = Vec::new();
    for (name, result) in names.iter().zip(client.change_jobs(names.iter().map(request).collect())) {
        if result.as_ref().is_err_and(ClientError::is_not_found)
            && let Some((job, index)) = split_index(name.as_str())
        {
            indexed.push(IndexedName { position: results.len(), job, index });
        }
        results
            .push(result.map(|receipt| AcceptedChange { target: name.clone(), receipt }).map_err(Into::into));
    }
    change_array_tasks(client, &indexed, action, &mut results);
    results
}

/// Replaces the result of each of these names whose job exists.
fn change_array_tasks(
    client: &Client,
    names: &[IndexedName<'_>],
    action: JobAction,
    results: &mut [anyhow::Result<AcceptedChange>],
) {
    let distinct = BTreeSet::from_iter(names.iter().map(|name| name.job));
    let jobs = Vec::from_iter(distinct.iter().map(|job| JobId::from(*job)));
    let found =
        client.describe_jobs(&jobs, |details| details).unwrap_or_else(|error| vec![Err(error); jobs.len()]);
    let found = BTreeMap::from_iter(distinct.into_iter().zip(found));
    let mut tasks = Vec::new();
    for name in names {
        let target = match &found[name.job] {
            Ok(details) => name.target_in(details),
            Err(error) if error.is_not_found() => continue,
            Err(error) => Err(error.clone().into()),
        };
        match target {
            Ok(target) => tasks.push((name, target)),
            Err(error) => results[name.position] = Err(error),
        }
    }
    let changes = tasks.iter().map(|(_, target)| ChangeRequest::new(target.clone(), action)).collect();
    let receipts = client.change_jobs(changes);
    for ((name, target), result) in tasks.into_iter().zip(receipts) {
        results[name.position] = match result {
            Ok(receipt) => Ok(AcceptedChange { target, receipt }),
            Err(error) if error.is_not_found() => {
                Err(not_found(format!("the array '{}' has no index {}", name.job, name.index)))
            }
            Err(error) => Err(error.into()),
        };
    }
}

/// Returns the verb for the error of an action.
fn verb_of(action: JobAction) -> &'static str {
    match action {
        JobAction::Scale { .. }
        | JobAction::Stop
        | JobAction::Restart
        | JobAction::Promote
        | JobAction::Remove { .. }
        | JobAction::Trigger
        | JobAction::Signal(_)
        | JobAction::Hold
        | JobAction::Release => action.name(),
        JobAction::ReplaceLostVolumes => "restart",
        JobAction::SignalTo { .. } => "signal",
        JobAction::Rollback { .. } => "roll back",
        // The reasons against a requeue start with that verb.
        JobAction::Set(_) | JobAction::Requeue => "change",
    }
}

/// Prints the errors for the names at some positions, and returns the exit status of the first one. Adjacent names
/// with the same error share a line, as when a whole request has failed.
pub(super) fn report_failures(
    names: &[JobId],
    action: JobAction,
    failures: &[(usize, anyhow::Error)],
) -> Option<ExitCode> {
    let mut first_status = None;
    for group in failures.chunk_by(|(position, error), (next_position, next_error)| {
        position + 1 == *next_position && format!("{error:#}") == format!("{next_error:#}")
    }) {
        let (position, error) = &group[0];
        let first = &names[*position];
        let last = &names[position + group.len() - 1];
        let subject = match group.len() {
            1 => format!("'{first}'"),
            2 => format!("'{first}' and '{last}'"),
            count => format!("the {count} jobs from '{first}' to '{last}'"),
        };
        let message = format!("cannot {} {subject}: {error:#}", verb_of(action));
        first_status.get_or_insert(exit::report("", &ExitError::new(exit::status_of(error), message).into()));
    }
    first_status
}
