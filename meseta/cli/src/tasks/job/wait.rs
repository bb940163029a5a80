//! Waiting for the result of a job.

use std::process::ExitCode;
use std::time::Duration;

use jobs::report::{JobState, JobSummary};
use jobs::spec::JobKind;

use super::JobsClient;
use super::show::headline;
use crate::commands::{CommandError, print, print_progress};
use crate::exit::{self, usage};
use crate::flags::Flags;
use crate::output::{self, Progress};

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time without progress after which the reason is printed.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);

/// Returns the pause before the next request: a small part of the wait so far, so that the end of a short job is noticed soon.
fn poll_interval(waited: Duration) -> Duration {
    (waited / 32).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
}

/// Returns the exit status for a job that needs no further waiting.
fn exit_status(job: &JobSummary) -> Option<u8> {
    match (job.state, job.kind) {
        (JobState::Succeeded, _) => Some(0),
        (JobState::Failed | JobState::Stopped, _) => Some(job.exit_status.clamp(1, 255) as u8),
        (JobState::Pending | JobState::Paused | JobState::Running, _) if job.update_failure.is_some() => {
            Some(exit::FAILED)
        }
        (JobState::Updating, _) if job.overdue => Some(exit::FAILED),
        (JobState::Running, JobKind::Service) if job.healthy >= job.desired => Some(0),
        (JobState::Paused, _) => Some(0),
        _ => None,
    }
}

/// Waits for jobs, prints a line for each, and returns the highest exit status.
pub(super) async fn for_jobs(
    flags: &Flags,
    client: &mut JobsClient,
    names: &[&str],
) -> Result<ExitCode, CommandError> {
    let mut highest = 0;
    for name in names {
        let (job, status) = for_job(client, name).await?;
        print(&output::structured(flags, &serde_json::json!(job)).unwrap_or_else(|| headline(&job) + "\n"));
        highest = highest.max(status);
    }
    Ok(highest.into())
}

async fn for_job(client: &mut JobsClient, name: &str) -> Result<(JobSummary, u8), CommandError> {
    let (clock, mut progress) = (client.masters.clock.clone(), Progress::transient());
    let (mut has_answered, mut explain_at) = (false, Some(clock.now() + EXPLAIN_AFTER));
    let start = clock.now();
    loop {
        match client.get::<JobSummary>("/jobs/summary", name).await {
            Ok(job) if job.kind == JobKind::Scheduled => {
                return Err(usage(format!(
                    "a scheduled job does not end; wait for one of its runs, such as {name}:1"
                )));
            }
            Ok(job) => {
                if let Some(status) = exit_status(&job) {
                    return Ok((job, status));
                }
                let done =
                    if job.kind == JobKind::Service { job.healthy } else { job.succeeded + job.failed };
                if job.state == JobState::Pending
                    && done == 0
                    && explain_at.take_if(|at| *at <= clock.now()).is_some()
                {
                    progress.erase();
                    print_progress("wait", &headline(&job));
                }
                progress.update(&headline(&job), done.min(job.desired), job.desired);
                has_answered = true;
            }
            // The job continues without a master.
            Err(error) if has_answered && exit::status_of(&error) == exit::UNREACHABLE => {
                progress.update(&error.to_string(), 0, 0)
            }
            Err(error) => return Err(error),
        }
        clock.sleep(poll_interval(clock.now().since(start))).await;
    }
}

/// Waits until a stopped job has no task left.
pub(super) async fn until_ended(client: &mut JobsClient, name: &str) -> Result<(), CommandError> {
    let mut progress = Progress::transient();
    let clock = client.masters.clock.clone();
    let start = clock.now();
    while let Some(job) = client.find(name).await?.filter(|job| job.state == JobState::Stopping) {
        progress.update(&headline(&job), 0, 0);
        clock.sleep(poll_interval(clock.now().since(start))).await;
    }
    Ok(())
}
