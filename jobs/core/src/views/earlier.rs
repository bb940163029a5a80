//! The responses about a job whose name a later job has taken.

use api::job_file::{Array, JobKind};
use api::jobs::{EventReport, JobDetails, JobSelector, JobState, JobSummary, TaskReport};

use super::{runs_actors, task, versions};
use crate::time::seconds;
use crate::{EarlierJob, JobResult, Jobs};

/// Returns the job with a number, if a later job has taken its name.
pub fn find<'j>(jobs: &'j Jobs, selector: &JobSelector) -> Option<EarlierJob<'j>> {
    jobs.indexes.history.earlier_job(jobs.tables(), selector)
}

/// Returns the result of the job.
pub fn summary(job: &EarlierJob<'_>) -> JobSummary {
    let EarlierJob { version, ending, .. } = job;
    let spec = &version.spec;
    let mut message = format!("a later job has taken its name '{}'", spec.name);
    if !ending.outcome.reason.is_empty() {
        message = format!("{}; {message}", ending.outcome.reason);
    }
    JobSummary {
        name: job.id(),
        number: version.job_number,
        title: spec.title.clone(),
        application: spec.application.clone(),
        pool: runs_actors(version),
        actor_summary: None,
        team: spec.name.team(),
        submitter: version.principal.clone(),
        kind: spec.kind(),
        state: match ending.outcome.result {
            JobResult::Succeeded => JobState::Succeeded,
            JobResult::Failed => JobState::Failed,
            JobResult::Stopped => JobState::Stopped,
        },
        user: spec.task.user.clone(),
        version: version.number,
        desired: if spec.kind() == JobKind::Batch { spec.size().into() } else { 0 },
        running: 0,
        healthy: 0,
        pending: 0,
        unreachable: 0,
        succeeded: ending.tally.succeeded,
        failed: ending.tally.failed,
        failed_indices: Array::format(&ending.tally.failed_indices),
        exit_status: ending.tally.exit_status,
        update_failure: None,
        overdue: false,
        attached: version.lease.is_some(),
        submitted_at: seconds(ending.submitted_at),
        ended_at: Some(seconds(ending.ended_at)),
        waiting: None,
        queue: None,
        held: false,
        message,
    }
}

/// Returns the tasks of the job, with the newest first.
pub fn tasks(jobs: &Jobs, job: &EarlierJob<'_>) -> Vec<TaskReport> {
    let report = |own| TaskReport { earlier: false, ..task(jobs, &job.version.spec.name, own) };
    job.tasks(jobs.tables()).map(report).collect()
}

/// Returns the whole status of the job.
pub fn details(jobs: &Jobs, job: &EarlierJob<'_>) -> JobDetails {
    let name = &job.version.spec.name;
    let mut versions = versions(jobs, name);
    versions.retain(|report| job.versions().contains(&report.version));
    if let Some(first) = versions.first_mut() {
        // Its predecessor may be the job of somebody else.
        first.changes.clear();
    }
    let events = jobs.tables().jobs[name].events.iter().filter(|event| job.lifetime().contains(&event.at));
    JobDetails {
        summary: summary(job),
        spec: job.version.spec.clone(),
        service_ports: Vec::new(),
        exposures: Vec::new(),
        network: None,
        addresses: Vec::new(),
        images: job.version.digests.pinned_names(),
        tasks: tasks(jobs, job),
        runs: Vec::new(),
        scaling: None,
        actors: None,
        versions,
        events: events
            .map(|event| EventReport { at: seconds(event.at), message: event.message.clone() })
            .collect(),
    }
}
