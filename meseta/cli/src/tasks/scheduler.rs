//! The connection to the scheduler of jobs.

use std::time::Duration;

use api::job_file::JobFile;
use api::jobs::{JobId, JobUpdate, SubmitRequest, WatchQuery};
use clap::Args;
use client::{Client, ClientError};
use nix::unistd::{Uid, User};
use protocol::TeamName;

use crate::connection::ConnectionArgs;
use crate::exit::usage;
use crate::output::print_note;

/// The variable that selects a team if no flag does.
const TEAM_VARIABLE: &str = "MESETA_TEAM";

/// The flag that selects the team of jobs and tasks.
#[derive(Clone, Debug, Default, Args)]
pub struct JobTeamArg {
    /// Team that owns the jobs, equivalent to writing JOB@TEAM (default: MESETA_TEAM, or your personal team for new
    /// jobs)
    #[arg(long, value_name = "TEAM", help_heading = "Cluster")]
    team: Option<TeamName>,
}

impl JobTeamArg {
    pub(super) fn selected(&self) -> anyhow::Result<Option<TeamName>> {
        match std::env::var(TEAM_VARIABLE) {
            Ok(name) if self.team.is_none() && !name.is_empty() => {
                name.parse().map(Some).map_err(|error| usage(format!("{TEAM_VARIABLE}: {error}")))
            }
            Ok(_) | Err(_) => Ok(self.team.clone()),
        }
    }
}

/// The flags that select a cluster and a team for requests to the scheduler.
#[derive(Clone, Debug, Default, Args)]
pub struct SchedulerArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    team: JobTeamArg,
}

impl SchedulerArgs {
    pub(super) fn connect(&self) -> anyhow::Result<Client> {
        Ok(self.connection.connect()?.with_team(self.team.selected()?))
    }

    /// Returns the team of the flag `--team`, which replaces that of a file.
    pub(super) fn team_flag(&self) -> Option<&TeamName> {
        self.team.team.as_ref()
    }

    /// Returns the request for a job. The flag `--team` replaces the team of its file.
    pub(super) fn submission(&self, mut job: JobFile) -> SubmitRequest {
        job.team = self.team.team.clone().or(job.team);
        SubmitRequest { default_user: job.user.is_empty().then(default_user), ..SubmitRequest::new(job) }
    }
}

/// Returns the account for jobs that name none. Without any name, the job of an administrator would run as root.
pub(super) fn default_user() -> String {
    own_user().unwrap_or_else(|| Uid::effective().to_string())
}

/// Returns the name of the user that runs this process, if it has one.
pub(crate) fn own_user() -> Option<String> {
    Some(User::from_uid(Uid::effective()).ok()??.name)
}

/// Makes a request of `meseta run`, and waits for a master if none runs. Other commands give up at once, but scripts
/// start this one together with their cluster.
pub(super) fn with_patience<T>(
    client: &Client,
    request: impl Fn(&Client) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    client.patiently(print_note, request)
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
        self.query.name = update.summary.name.exact();
        Ok(update)
    }
}
