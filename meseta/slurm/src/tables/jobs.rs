//! The values of jobs that `squeue`, `sacct` and `scontrol` show.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;

use anyhow::{Result, ensure};
use api::job_file::{CommandLine, FilePattern, JobSpec, PatternValues, Written};
use api::jobs::{JobRow, JobSelector, RowState, WaitReason};
use client::Client;
use nix::unistd::{Group, User};

use super::steps::ShownStep;
use super::{NULL, or_null};
use crate::limits::MAX_EXPANDED_ROWS;
use crate::values::moment::LocalClock;
use crate::values::size::{self, SizeUnit};
use crate::values::{duration, hosts, state};

/// The priority from which a job's position in the queue is subtracted.
pub(crate) const TOP_PRIORITY: usize = 1_000_000;
/// The text for the name and the user of a job that the client may not see.
const HIDDEN: &str = "(hidden)";
const NO_LIMIT: &str = "UNLIMITED";

/// A job or some of its array tasks, with all that is needed to format it.
pub(crate) struct ShownJob {
    pub(crate) row: JobRow,
    /// Present if `row` describes a step of the job.
    pub(crate) step: Option<ShownStep>,
    /// The job file, if [`load_files`] has found it.
    pub(crate) spec: Option<Rc<JobSpec>>,
    pub(crate) clock: LocalClock,
    /// The unit of sizes that the user has chosen.
    pub(crate) unit: Option<SizeUnit>,
}

/// Gives each task of an array a row of its own.
pub(crate) fn expand_arrays(rows: &[JobRow]) -> Result<Vec<JobRow>> {
    let count: u64 = rows.iter().map(JobRow::count).sum();
    ensure!(
        count <= MAX_EXPANDED_ROWS,
        "--array lists at most {MAX_EXPANDED_ROWS} tasks; select some with --jobs"
    );
    Ok(rows.iter().flat_map(JobRow::each_task).collect())
}

/// Adds the files that the client may read.
pub(crate) fn load_files(client: &Client, jobs: &mut [ShownJob]) -> Result<()> {
    let visible = jobs.iter().filter(|job| job.row.name.is_some());
    let numbers = BTreeSet::from_iter(visible.map(|job| job.row.job_number));
    let names = Vec::from_iter(numbers.iter().map(|number| JobSelector::from(*number).to_id()));
    let mut files = BTreeMap::new();
    for (number, result) in numbers.into_iter().zip(client.describe_jobs(&names, |job| Rc::new(job.spec))?) {
        match result {
            Ok(spec) => drop(files.insert(number, spec)),
            Err(error) if error.is_not_found() || error.is_denied() => {}
            Err(error) => return Err(error.into()),
        }
    }
    for job in jobs {
        job.spec = files.get(&job.row.job_number).cloned();
    }
    Ok(())
}

impl ShownJob {
    pub(crate) fn of_rows(rows: Vec<JobRow>, unit: Option<SizeUnit>) -> Vec<Self> {
        let clock = LocalClock::read();
        rows.into_iter().map(|row| Self { row, step: None, spec: None, clock: clock.clone(), unit }).collect()
    }

    fn is_range(&self) -> bool {
        self.row.count() > 1
    }

    /// Returns `42`, `42_3` or `42_[5-31%4]`.
    pub(crate) fn id(&self) -> String {
        match self.indices() {
            Some(indices) if self.is_range() => format!("{}_[{indices}]", self.row.job_number),
            Some(index) => format!("{}_{index}", self.row.job_number),
            None => self.number(),
        }
    }

    pub(crate) fn number(&self) -> String {
        let number = if self.is_range() { self.row.job_number } else { self.row.number };
        number.to_string()
    }

    pub(crate) fn indices(&self) -> Option<String> {
        let limit = self.row.array_limit.filter(|_| self.is_range()).map(|limit| format!("%{limit}"));
        Some(self.row.indices()? + &limit.unwrap_or_default())
    }

    pub(crate) fn title(&self) -> String {
        self.row.title.as_deref().unwrap_or(HIDDEN).to_owned()
    }

    pub(crate) fn user(&self) -> String {
        let account = self.row.user.as_deref().filter(|name| !name.is_empty());
        account.or(self.row.submitter.as_deref()).unwrap_or(HIDDEN).to_owned()
    }

    fn local_account(&self) -> Option<User> {
        User::from_name(self.row.user.as_ref()?).ok()?
    }

    pub(crate) fn uid(&self) -> String {
        self.local_account().map_or_else(|| "N/A".to_owned(), |user| user.uid.to_string())
    }

    pub(crate) fn gid(&self) -> String {
        self.local_account().map_or_else(|| "N/A".to_owned(), |user| user.gid.to_string())
    }

    pub(crate) fn group(&self) -> String {
        let group = self.local_account().and_then(|user| Group::from_gid(user.gid).ok()?);
        group.map_or_else(|| "N/A".to_owned(), |group| group.name)
    }

    pub(crate) fn team(&self) -> String {
        self.row.charged_team().map_or(NULL, |team| team.as_str()).to_owned()
    }

    pub(crate) fn state(&self) -> String {
        state::names(self.row.state).long.to_owned()
    }

    pub(crate) fn reason(&self) -> String {
        state::reason(&self.row).to_owned()
    }

    /// Returns a number that is higher for the jobs that start earlier, and 0 for held jobs.
    pub(crate) fn priority(&self) -> usize {
        match self.row.queue {
            _ if self.row.waiting == Some(WaitReason::Held) => 0,
            Some(place) if place.position > 0 => TOP_PRIORITY.saturating_sub(place.position),
            _ => 1,
        }
    }

    pub(crate) fn nice(&self) -> String {
        self.row.priority.saturating_neg().to_string()
    }

    pub(crate) fn dependencies(&self) -> String {
        let all: Vec<String> =
            self.row.dependencies.iter().map(|one| format!("{one}(unfulfilled)")).collect();
        or_null(all.join(","))
    }

    pub(crate) fn hosts(&self) -> String {
        self.step.as_ref().map_or_else(|| hosts::compress(&self.row.hosts), |step| step.hosts.clone())
    }

    pub(crate) fn cpus(&self) -> String {
        size::whole(self.row.resources.cpus).to_string()
    }

    pub(crate) fn tasks(&self) -> String {
        let steps = self.spec.as_deref().and_then(JobSpec::steps);
        steps.map_or(self.row.nodes, |steps| steps.total_tasks(self.row.nodes)).to_string()
    }

    pub(crate) fn cpus_per_task(&self) -> String {
        self.spec.as_ref().and_then(|spec| spec.steps()?.cpus_per_task).unwrap_or(1).to_string()
    }

    /// Returns the part of an amount that each node has.
    pub(crate) fn per_node(&self, total: f64) -> f64 {
        total / f64::from(self.row.nodes.max(1))
    }

    pub(crate) fn memory_per_node(&self) -> String {
        size::format_megabytes(self.per_node(self.row.resources.mem), self.unit)
    }

    pub(crate) fn gpus_per_node(&self) -> String {
        match size::whole(self.per_node(self.row.resources.gpus)) {
            0 => "N/A".to_owned(),
            gpus => format!("gres:gpu:{gpus}"),
        }
    }

    pub(crate) fn trackable(&self) -> String {
        size::trackable(&self.row.resources, Some(self.row.nodes), self.unit)
    }

    pub(crate) fn sharing(&self) -> String {
        String::from(if self.row.exclusive { "NO" } else { "OK" })
    }

    pub(crate) fn elapsed_secs(&self) -> u64 {
        let end = self.row.ended_at.unwrap_or(self.clock.now());
        self.row.started_at.map_or(0, |start| (end as u64).saturating_sub(start as u64))
    }

    pub(crate) fn limit(&self, format: fn(u64) -> String) -> String {
        self.row.time_limit_secs.map_or_else(|| NO_LIMIT.to_owned(), format)
    }

    pub(crate) fn time_left(&self) -> String {
        let left = self.row.time_limit_secs.map(|limit| limit.saturating_sub(self.elapsed_secs()));
        left.map_or_else(|| NO_LIMIT.to_owned(), duration::short)
    }

    pub(crate) fn submitted(&self) -> String {
        self.clock.format(Some(self.row.submitted_at), "Unknown")
    }

    pub(crate) fn eligible(&self) -> String {
        self.clock.format(self.row.begin_at.or(Some(self.row.submitted_at)), "Unknown")
    }

    /// Returns the actual or else the estimated start.
    pub(crate) fn expected_start(&self) -> Option<f64> {
        self.row.started_at.or(self.row.queue.and_then(|place| place.estimated_start)).or(self.row.begin_at)
    }

    /// Returns the actual or else the latest end.
    pub(crate) fn expected_end(&self) -> Option<f64> {
        self.row.ended_at.or_else(|| Some(self.expected_start()? + self.row.time_limit_secs? as f64))
    }

    /// Returns the exit status and the signal, as in `3:0`.
    pub(crate) fn exit_code(&self) -> String {
        match (self.row.state, self.row.signal()) {
            // Source: Slurm, which has a number of its own for this case.
            (RowState::OutOfMemory, _) => "0:125".to_owned(),
            (RowState::Failed, Some(signal)) => format!("0:{signal}"),
            (RowState::Cancelled, Some(signal)) if self.step.is_some() => format!("0:{signal}"),
            (RowState::Failed, None) => format!("{}:0", self.row.exit_status),
            _ => "0:0".to_owned(),
        }
    }

    /// Returns the path of the submitted script, with which many scripts find their own directory.
    pub(crate) fn command(&self) -> String {
        let Some(spec) = &self.spec else { return NULL.to_owned() };
        match (spec.task.labels.get(crate::job::SCRIPT_LABEL), &spec.task.command) {
            (Some(text), _) | (None, Some(CommandLine::Shell(text))) => text.clone(),
            (None, Some(CommandLine::Words(words))) if spec.task.scripts.is_empty() => words.join(" "),
            (None, _) => NULL.to_owned(),
        }
    }

    pub(crate) fn features(&self) -> String {
        let constraints =
            self.spec.iter().flat_map(|spec| &spec.placement.constraints).map(ToString::to_string);
        let conditions = constraints.filter_map(|text| text.strip_prefix("features HAS ").map(str::to_owned));
        or_null(conditions.collect::<Vec<_>>().join("&"))
    }

    pub(crate) fn stdin(&self) -> String {
        self.path_of(self.spec.as_ref().and_then(|spec| spec.streams()?.stdin.as_ref()))
    }

    pub(crate) fn stdout(&self) -> String {
        self.path_of(self.spec.as_ref().and_then(|spec| spec.streams()?.stdout.as_ref()))
    }

    pub(crate) fn stderr(&self) -> String {
        let own = self.spec.as_ref().and_then(|spec| spec.streams()?.stderr.as_ref());
        if own.is_some() { self.path_of(own) } else { self.stdout() }
    }

    fn path_of(&self, pattern: Option<&Written<FilePattern>>) -> String {
        let Some(pattern) = pattern else { return "/dev/null".to_owned() };
        let name = pattern.expand(&PatternValues {
            job: self.row.number,
            array_job: self.row.job_number,
            index: self.row.array.first().map(|part| part.first),
            title: &self.title(),
            user: &self.user(),
            host: self.row.hosts.first().map_or("%N", String::as_str),
            ..PatternValues::default()
        });
        Path::new(self.row.directory.as_deref().unwrap_or_default()).join(name).display().to_string()
    }
}
