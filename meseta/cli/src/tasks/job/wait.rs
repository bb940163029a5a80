//! Waiting for the result of a job.

use std::collections::VecDeque;
use std::process::ExitCode;
use std::time::Duration;

use api::ingress::AddressState;
use api::job_file::JobKind;
use api::jobs::{JobId, JobSelector, JobState, JobSummary, RowFilter, TaskReport, VersionReport};
use client::{Client, if_found};

use super::failure::{
    culprit, has_recovered, last_output, network_advice, print_last_output, rerun_advice, rollback_advice,
};
use super::show::headline;
use crate::exit::{self, usage};
use crate::output::{Format, Progress, REFRESH_INTERVAL, print, print_note, print_progress, single_line};
use crate::tasks::ingress::{address_line, await_addresses};
use crate::tasks::scheduler::JobWatch;

/// Time without progress after which the reason is printed.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);

/// Minimum and maximum number of jobs that one search for ended jobs covers.
const MIN_LOOKAHEAD: usize = 8;
const MAX_LOOKAHEAD: usize = RowFilter::MAX_VALUES;

/// A job to wait for.
pub(in crate::tasks) struct AwaitedJob {
    pub(in crate::tasks) name: JobId,
    /// The version that this command has deployed; absent if any version may become ready.
    pub(in crate::tasks) version: Option<u64>,
}

/// A job that needs no further waiting.
struct JobOutcome {
    job: JobSummary,
    exit_status: u8,
    failures: FailureLog,
}

/// Finds the batch jobs in a list that have ended, so that they need no request of their own.
struct EndedJobs {
    /// The outcomes of the next jobs in the list. The last entry is `None` if its job needs a watch.
    known: VecDeque<Option<JobOutcome>>,
    /// Number of jobs to describe next. It follows the number that had ended, so that jobs which end one by one are
    /// not described over and over.
    lookahead: usize,
}

impl EndedJobs {
    /// Returns the outcome of the first remaining job, if it has ended. Errors count as no end, because the watch of
    /// the job reports them.
    fn next(&mut self, client: &Client, remaining: &[AwaitedJob]) -> Option<JobOutcome> {
        if self.known.is_empty() && remaining.len() > 1 {
            let names = Vec::from_iter(remaining.iter().take(self.lookahead).map(|job| job.name.clone()));
            let found = client.without_retries().describe_jobs(&names, |job| job.summary).ok()?;
            let outcomes = names.iter().zip(found).map_while(|(name, job)| Self::outcome(name, job.ok()?));
            self.known.extend(outcomes.map(Some));
            self.lookahead = (4 * self.known.len()).clamp(MIN_LOOKAHEAD, MAX_LOOKAHEAD);
            if self.known.len() < names.len() {
                self.known.push_back(None);
            }
        }
        self.known.pop_front()?
    }

    fn outcome(name: &JobId, job: JobSummary) -> Option<JobOutcome> {
        let is_whole = super::selected_tasks(name, &job.name, job.number).is_none();
        let exit_status = exit_status(&job).filter(|_| is_whole && job.kind == JobKind::Batch)?;
        Some(JobOutcome { job, exit_status, failures: FailureLog::default() })
    }
}

/// Reports the failures of a service's instances as they happen.
#[derive(Default)]
struct FailureLog {
    /// The end of the last reported task, in seconds since 1970.
    reported_until: Option<f64>,
    /// The task whose output was printed.
    shown: Option<TaskReport>,
}

impl FailureLog {
    /// Reports whether the output of this task was printed, or that of another one with the same failure.
    fn has_shown(&self, task: &TaskReport) -> bool {
        self.shown
            .as_ref()
            .is_some_and(|shown| shown.version == task.version && shown.message == task.message)
    }

    /// Prints the newest failure of the current version, unless it was reported before. Only the first one comes with
    /// its output.
    fn report(&mut self, client: &Client, job: &JobSummary, tasks: &[TaskReport], progress: &mut Progress) {
        let is_new = |task: &&TaskReport| {
            task.failed && task.version == job.version && task.ended_at > self.reported_until
        };
        let Some(task) = tasks.iter().rfind(is_new).filter(|task| !has_recovered(task, tasks)) else {
            return;
        };
        let TaskReport { id, host, message, .. } = task;
        progress.erase();
        print_progress("wait", &single_line(&format!("{id} failed on {host}: {}", message.trim_end())));
        if self.reported_until.is_none() && exit_status(job).is_none() {
            print_last_output("wait", client, task);
            self.shown = Some(task.clone());
            print_progress(
                "wait",
                "waiting for a restart; to correct the job, press Ctrl-C and submit it again",
            );
            // `tasks` has only those that have changed.
            if let Ok(details) = client.without_retries().job(&job.name.exact())
                && let Some(advice) = rollback_advice(&details, job.version)
            {
                print_progress("wait", &advice);
            }
        }
        self.reported_until = task.ended_at;
    }
}

/// Returns the exit status for a job that needs no further waiting.
pub(in crate::tasks) fn exit_status(job: &JobSummary) -> Option<u8> {
    match job.state {
        JobState::Succeeded => Some(0),
        JobState::Failed | JobState::Stopped => Some(job.exit_status.clamp(1, 255) as u8),
        JobState::Pending | JobState::Paused | JobState::Running if job.update_failure.is_some() => {
            Some(exit::FAILED)
        }
        JobState::Updating | JobState::Failing if job.overdue => Some(exit::FAILED),
        JobState::Running if job.kind == JobKind::Service && job.healthy >= job.desired => Some(0),
        JobState::Paused => Some(0),
        JobState::Pending
        | JobState::Running
        | JobState::Updating
        | JobState::Failing
        | JobState::Scheduled
        | JobState::Stopping => None,
    }
}

/// Describes the rollback or the submission that has replaced a version of a service, if there is one.
pub(in crate::tasks) fn replacement_of(
    client: &Client,
    job: &JobSummary,
    version: u64,
) -> anyhow::Result<Option<String>> {
    if job.kind != JobKind::Service || job.version <= version {
        return Ok(None);
    }
    let replaces = |later: &VersionReport| {
        later.replaces_previous && (version + 1..=job.version).contains(&later.version)
    };
    let name = &job.name;
    Ok(client.job(&name.exact())?.versions.into_iter().find(replaces).map(|later| {
        format!(
            "version {version} of {name} was replaced by version {} ({}); see 'meseta job history {name}'",
            later.version, later.note
        )
    }))
}

/// Waits for jobs, prints a line for each, and returns the highest exit status.
pub(in crate::tasks) fn wait_for_all(
    client: &Client,
    jobs: &[AwaitedJob],
    format: Format,
) -> anyhow::Result<ExitCode> {
    let mut highest = 0;
    let mut ended = EndedJobs { known: VecDeque::new(), lookahead: MAX_LOOKAHEAD };
    for (position, AwaitedJob { name, version }) in jobs.iter().enumerate() {
        let JobOutcome { job, exit_status, failures } =
            ended.next(client, &jobs[position..]).map_or_else(|| wait_for(client, name), Ok)?;
        print(&format.structured(&job).unwrap_or_else(|| headline(&job) + "\n"));
        // The result stands even if the job has been removed since.
        if exit_status != 0
            && format.is_table()
            && let Ok(details) = client.without_retries().job(&job.name.exact())
            && let Some(task) = culprit(client, &details)
        {
            if !failures.has_shown(&task) {
                print_last_output("wait", client, &task);
            }
            let of_network = network_advice(&details, || last_output(client, &task));
            for advice in of_network.into_iter().chain(rerun_advice(&details)) {
                print_progress("wait", &advice);
            }
        }
        if exit_status == 0
            && let Some(version) = version
            && let Some(problem) = replacement_of(client, &job, *version)?
        {
            print_progress("wait", &problem);
            highest = highest.max(exit::FAILED);
        } else if job.kind == JobKind::Service && exit_status == 0 {
            let addresses = await_addresses(client, &[job.name])?;
            if addresses.iter().any(|address| address.state != AddressState::Works) {
                highest = highest.max(exit::FAILED);
            }
            for line in addresses.iter().map(address_line) {
                if format.is_table() {
                    print(&(line + "\n"));
                } else {
                    print_progress("wait", &line);
                }
            }
        }
        highest = highest.max(exit_status);
    }
    Ok(highest.into())
}

/// Waits for a job, and returns its exit status without printing a result.
pub(in crate::tasks) fn wait_for_status(client: &Client, name: &JobId) -> anyhow::Result<ExitCode> {
    let JobOutcome { job, exit_status, .. } = wait_for(client, name)?;
    // Such a job has no output file that could explain its failure.
    if job.exit_status == api::jobs::exit_status::NOT_STARTED {
        print_note(&headline(&job));
    }
    Ok(exit_status.into())
}

fn wait_for(client: &Client, name: &JobId) -> anyhow::Result<JobOutcome> {
    let mut watch = JobWatch::new(client.clone(), name.clone(), REFRESH_INTERVAL);
    let mut progress = Progress::transient();
    let mut explain_at = Some(client.clock().now() + EXPLAIN_AFTER);
    let mut first_number = None;
    let mut failures = FailureLog::default();
    loop {
        let update = match watch.next() {
            Ok(update) => update,
            // The job continues without a master, so the command waits for the next one.
            Err(error) if first_number.is_some() && error.is_unreachable() => {
                progress.update(&error.to_string(), 0, 0);
                client.pause();
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let mut job = update.summary;
        if let Some(number) = first_number.filter(|number| ![0, job.number].contains(number)) {
            // The job has ended between two requests, and a later one has taken its name.
            job = client.job_summary(&JobSelector::from(number).to_id())?;
        }
        if let Some(tasks) = super::selected_tasks(name, &job.name, job.number) {
            return Err(usage(format!(
                "cannot wait for the {tasks} alone; wait for the whole job {}, or use --after={name}",
                job.number
            )));
        }
        if first_number.is_none() && job.kind == JobKind::Service && exit_status(&job).is_none() {
            // An array may have millions of tasks, so only those of services are followed.
            watch = JobWatch::new(client.clone(), job.name.exact(), REFRESH_INTERVAL).with_tasks();
        }
        first_number = Some(job.number);
        failures.report(client, &job, &update.tasks, &mut progress);
        if job.kind == JobKind::Scheduled {
            return Err(usage(format!(
                "a scheduled job does not end; wait for one of its runs, such as {}",
                job.name.run(1)
            )));
        }
        if let Some(exit_status) = exit_status(&job) {
            return Ok(JobOutcome { job, exit_status, failures });
        }
        let done = if job.kind == JobKind::Service { job.healthy } else { job.succeeded + job.failed };
        let is_stuck = job.state == JobState::Pending && done == 0;
        if is_stuck && explain_at.take_if(|at| *at <= client.clock().now()).is_some() {
            progress.erase();
            print_progress("wait", &headline(&job));
        }
        progress.update(&headline(&job), done.min(job.desired), job.desired);
    }
}

/// Waits until a stopped or removed job has no task left.
pub(in crate::tasks) fn wait_until_stopped(client: &Client, name: &JobId) -> anyhow::Result<()> {
    let mut watch = JobWatch::new(client.clone(), name.clone(), REFRESH_INTERVAL);
    let mut progress = Progress::transient();
    loop {
        match watch.next() {
            Ok(update) if update.summary.state == JobState::Stopping => {
                progress.update(&headline(&update.summary), 0, 0);
            }
            Err(error) if !error.is_not_found() => return Err(error.into()),
            Ok(_) | Err(_) => return Ok(()),
        }
    }
}

/// Waits until stopped or removed jobs have no task left. They end at about the same time, so few need a watch.
pub(super) fn wait_until_all_stopped(client: &Client, mut names: Vec<JobId>) -> anyhow::Result<()> {
    while let Some(name) = names.pop() {
        wait_until_stopped(client, &name)?;
        let states = client.describe_jobs(&names, |job| job.summary.state)?;
        let mut stopping = Vec::new();
        for (name, state) in names.into_iter().zip(states) {
            if if_found(state)? == Some(JobState::Stopping) {
                stopping.push(name);
            }
        }
        names = stopping;
    }
    Ok(())
}

/// Waits until the stopped array tasks with a number have ended.
pub(super) fn wait_until_tasks_end(client: &Client, number: &JobId) -> anyhow::Result<()> {
    let mut watch = JobWatch::new(client.clone(), number.clone(), REFRESH_INTERVAL);
    while client.job_tasks(number)?.jobs.values().flatten().any(|task| task.ended_at.is_none()) {
        watch.next()?;
    }
    Ok(())
}
