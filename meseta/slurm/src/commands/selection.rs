//! The options that select jobs.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use api::jobs::{JobRow, JobSelector, RowFilter, RowState};
use client::{Client, ClientError};
use nix::unistd::{Uid, User};
use protocol::QosName;

use crate::invocation::Invocation;
use crate::limits::MIN_JOB_AGE_SECS;
use crate::options::{GivenOptions, OptionKey, split_list};
use crate::values::moment::LocalClock;
use crate::values::{account, hosts, state};

/// The message for a job that does not exist, which programs search for. Source: Slurm.
pub(super) const UNKNOWN_JOB: &str = "Invalid job id specified";

/// Conditions that a job must all meet. The cluster checks those of `filter`.
#[derive(Debug, Default)]
pub(super) struct JobSelection {
    pub(super) filter: RowFilter,
    partitions: Vec<String>,
    qos: Vec<QosName>,
    hosts: Vec<String>,
    /// Whether only states were requested that no job can have.
    is_impossible: bool,
}

/// Returns the name of an account, or else its number.
pub(super) fn user_name(uid: Uid) -> String {
    User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name)
}

/// Reads the ID of a job. The script of a job, `42.batch`, stands for the job.
pub(super) fn parse_job(text: &str) -> Result<JobSelector> {
    let job = text.strip_suffix(".batch").unwrap_or(text);
    ensure!(
        !job.contains('.'),
        "Invalid job id {text}: only 'sacct --jobs' accepts steps; name the job, or signal its srun"
    );
    job.parse().ok().with_context(|| format!("Invalid job id {text}"))
}

/// Reads words that are lists of jobs.
pub(super) fn parse_jobs(words: &[String]) -> Result<Vec<JobSelector>> {
    let jobs: Vec<_> =
        words.iter().flat_map(|word| split_list(word)).map(parse_job).collect::<Result<_>>()?;
    ensure!(words.is_empty() || !jobs.is_empty(), "Invalid job id: the ID is empty");
    Ok(jobs)
}

/// Returns the time before which `squeue` and `scontrol` have forgotten ended jobs.
pub(super) fn recently() -> f64 {
    LocalClock::read().now() - MIN_JOB_AGE_SECS
}

impl JobSelection {
    /// Selects these jobs in any state.
    pub(super) fn of_jobs(jobs: Vec<JobSelector>) -> Self {
        Self { filter: RowFilter { jobs, ..RowFilter::default() }, ..Self::default() }
    }

    /// Reads the options, and takes the operands as jobs.
    pub(super) fn of(options: &GivenOptions) -> Result<Self> {
        Self::with_jobs(
            options,
            [options.list(OptionKey::Jobs, parse_job)?, parse_jobs(&options.operands)?].concat(),
        )
    }

    /// Reads the options apart from those that name jobs.
    pub(super) fn with_jobs(options: &GivenOptions, jobs: Vec<JobSelector>) -> Result<Self> {
        let named = |user: String| user.parse().map(Uid::from_raw).map_or(user, user_name);
        let filter = RowFilter {
            jobs,
            titles: options.names(OptionKey::JobName)?,
            users: options.names(OptionKey::Users)?.into_iter().map(named).collect(),
            teams: [
                options.list(OptionKey::Account, account::parse)?,
                options.list(OptionKey::Account, str::parse)?,
            ]
            .concat(),
            states: options.list(OptionKey::States, state::parse)?.concat(),
            ..RowFilter::default()
        };
        let mut selection = Self {
            is_impossible: options.has(OptionKey::States) && filter.states.is_empty(),
            filter,
            partitions: options.names(OptionKey::Partition)?,
            qos: options.list(OptionKey::Qos, str::parse)?,
            hosts: options.list(OptionKey::NodeList, hosts::expand)?.concat(),
        };
        if options.has(OptionKey::Me) {
            selection.keep_own();
        }
        Ok(selection)
    }

    fn keep_own(&mut self) {
        self.filter.mine = true;
        self.filter.users = vec![user_name(Uid::effective())];
    }

    /// Selects only the client's own jobs, unless users or jobs are named. As in Slurm, root means all jobs.
    pub(super) fn default_to_own(&mut self) {
        if self.filter.users.is_empty() && self.filter.jobs.is_empty() {
            self.keep_own();
            if Uid::effective().is_root() {
                self.filter.users.clear();
            }
        }
    }

    fn admits(&self, row: &JobRow) -> bool {
        let is_in = |partition: &String| row.partition.split(',').any(|own| own == partition);
        !self.is_impossible
            && (self.partitions.is_empty() || self.partitions.iter().any(is_in))
            && (self.qos.is_empty() || self.qos.contains(&row.qos_or_class()))
            && (self.hosts.is_empty() || row.hosts.iter().any(|host| self.hosts.contains(host)))
    }

    /// Returns the selected rows, and prints why some may be missing.
    pub(super) fn rows(&self, call: &Invocation<'_>, client: &Client) -> Result<Vec<JobRow>> {
        let page = client.job_rows(&self.filter)?;
        call.warn_all(&page.warnings);
        Ok(page.rows.into_iter().filter(|row| self.admits(row)).collect())
    }
}

/// The unfinished rows of some jobs, by the numbers of the jobs.
#[derive(Default)]
pub(super) struct UnfinishedRows(BTreeMap<u64, Vec<JobRow>>);

impl UnfinishedRows {
    pub(super) fn of(client: &Client, jobs: Vec<JobSelector>) -> Result<Self, ClientError> {
        let mut found = Self::default();
        // An empty filter would select all jobs.
        if jobs.is_empty() {
            return Ok(found);
        }
        let filter = RowFilter { jobs, states: RowState::UNFINISHED.into(), ..RowFilter::default() };
        for row in client.job_rows(&filter)?.rows {
            found.0.entry(row.job_number).or_default().push(row);
        }
        Ok(found)
    }

    /// Returns the first row with a task that a selector names.
    pub(super) fn find(&self, job: &JobSelector) -> Option<&JobRow> {
        // The numbers of array tasks follow that of their job.
        let (_, rows) = self.0.range(..=job.number).next_back()?;
        rows.iter().find(|row| JobRow::clone(row).select(std::slice::from_ref(job)).is_some())
    }
}
