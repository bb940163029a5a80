//! The connection to the scheduler of jobs.

use std::time::Duration;

use api::job_file::JobSpec;
use api::jobs::{JobId, JobUpdate, SubmitRequest, WatchQuery};
use clap::Args;
use client::{Client, ClientError};
use nix::unistd::{Uid, User};

use crate::connection::ConnectionArgs;
use crate::exit::usage;

/// The flags that select a cluster and its scheduler.
#[derive(Clone, Debug, Args)]
pub struct SchedulerArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Address of 'meseta jobs', if the scheduler runs apart from the masters
    #[arg(long, value_name = "HOST:PORT", help_heading = "Cluster")]
    scheduler: Option<String>,
}

impl SchedulerArgs {
    pub(super) fn connect(&self) -> anyhow::Result<Client> {
        Ok(self.connection.connect()?.with_scheduler(self.scheduler.clone()))
    }
}

/// Returns the request for a job, whose tasks run as the user of this process unless it names another one.
///
/// # Errors
/// The job names no user, and that of this process has no name.
pub(super) fn submission(job: JobSpec) -> anyhow::Result<SubmitRequest> {
    let mut request = SubmitRequest::new(job);
    if request.job.user.is_empty() {
        let advice = "set --user to a user of the agents' hosts";
        let unnamed = || usage(format!("your user ID {} has no name; {advice}", Uid::effective()));
        request.default_user = Some(own_user().ok_or_else(unnamed)?);
    }
    Ok(request)
}

/// Returns the name of the user that runs this process, if it has one.
pub(super) fn own_user() -> Option<String> {
    Some(User::from_uid(Uid::effective()).ok()??.name)
}

/// Receives the changes of one job as they happen.
pub(super) struct JobWatch {
    client: Client,
    query: WatchQuery,
}

impl JobWatch {
    /// Creates a watch that reports the job at least once per `interval`, because the reason why a job waits
    /// also changes with the agents.
    pub(super) fn new(client: Client, name: JobId, interval: Duration) -> Self {
        let timeout_ms = interval.as_millis().try_into().unwrap_or(u64::MAX);
        Self { client, query: WatchQuery { name, after: None, timeout_ms, tasks: false } }
    }

    /// Makes each update list the tasks that have changed.
    pub(super) fn with_tasks(mut self) -> Self {
        self.query.tasks = true;
        self
    }

    /// Waits for the next update. The first one arrives at once.
    pub(super) fn next(&mut self) -> Result<JobUpdate, ClientError> {
        let update = self.client.watch_job(&self.query)?;
        self.query.after = Some(update.revision.clone());
        Ok(update)
    }
}
