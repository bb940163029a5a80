//! `meseta logs`: prints and follows the output of tasks.

mod requests;
mod selection;

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use api::job_file::{JobKind, parse_time};
use api::jobs::{FetchedData, JobId, JobSelector, JobSummary};
use clap::Args;
use client::Client;
use libactor::Clock;
use protocol::notation::{Span, counted};
use protocol::output::Stream;
use protocol::{AgentId, FrameworkId, TaskId, TaskState, UnixTime};

use self::selection::Wanted;
use super::application::{ApplicationFlags, application_in_file, default_files};
use super::fetched::report_fetched;
use super::follower::{CopyOptions, OutputFollower, Reader, TaskEnd};
use super::job::headline;
use super::lookup::{FrameworkArg, NamedTasks, TaskEntry};
use super::scheduler::SchedulerArgs;
use crate::exit::{self, not_found, usage};
use crate::output::{Progress, REFRESH_INTERVAL, print_note, print_progress};

/// Number of requests for which a followed task may be unknown, as it is after a failover.
const MAX_MISSES: u32 = 60;
/// The value of `--tail=all`.
const ALL_LINES: u64 = u64::MAX;

/// The arguments of `meseta logs`.
#[derive(Debug, Args)]
pub struct LogsArgs {
    /// Tasks, jobs, or the names or files of applications; 'meseta task list --all' lists the tasks (default: the application
    /// in the current directory)
    #[arg(value_name = "TASK|JOB")]
    names: Vec<String>,
    /// The applications that the arguments stand for.
    #[arg(skip)]
    applications: Vec<JobId>,
    /// Keep printing until all tasks have ended, including matching tasks that start later
    #[arg(short, long)]
    follow: bool,
    /// Number of recent lines to show from each stream, or 'all'
    #[arg(short = 'n', long, value_name = "N", value_parser = parse_tail)]
    tail: Option<u64>,
    /// Show output since a duration ago, such as 10m, or since a time such as 2030-01-31T08:00:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    since: Option<UnixTime>,
    /// Prefix each line with the time it was received, in UTC
    #[arg(short, long)]
    timestamps: bool,
    /// Show the output of each instance's previous task
    #[arg(short, long)]
    previous: bool,
    /// Show only standard output
    #[arg(long)]
    stdout: bool,
    /// Show only standard error
    #[arg(long)]
    stderr: bool,
    /// Prefix each line with its task ID (default: on if there are several tasks)
    #[arg(long)]
    prefix: Option<bool>,
    /// Include every task with this name, even replaced tasks and those from earlier jobs
    #[arg(short, long)]
    all: bool,
    /// Show the recent requests for the routes of services at the ingress, instead of their output
    #[arg(long)]
    access: bool,
    #[command(flatten)]
    framework: FrameworkArg,
    #[command(flatten)]
    scheduler: SchedulerArgs,
}

fn parse_tail(text: &str) -> Result<u64, std::num::ParseIntError> {
    if text == "all" { Ok(ALL_LINES) } else { text.parse() }
}

fn parse_since(text: &str) -> anyhow::Result<UnixTime> {
    if let Some(time) = parse_time(text) {
        return Ok(time);
    }
    let Ok(Span(age)) = Span::parse_or_seconds(text) else {
        anyhow::bail!(
            "expected a duration such as 10m, or a time with its zone such as 2030-01-31T08:00:00Z"
        );
    };
    Ok(UnixTime((Clock::real().now() - age).as_nanos()))
}

/// Groups tasks by their job, and omits those of other frameworks.
fn tasks_by_job<'a>(names: &'a [Named], tasks: &[TaskId]) -> BTreeMap<&'a String, Vec<TaskId>> {
    let tasks = BTreeSet::from_iter(tasks);
    let mut by_job: BTreeMap<&String, Vec<TaskId>> = BTreeMap::new();
    for TaskEntry { task, .. } in names.iter().flat_map(|named| &named.tasks.all) {
        if let Some(job) = task.job.as_ref().filter(|_| tasks.contains(&task.id)) {
            by_job.entry(job).or_default().push(task.id.clone());
        }
    }
    by_job
}

/// Reports the tasks of jobs whose whole output was shown.
fn report_read_output(client: &Client, names: &[Named], copied: &[TaskId]) {
    for (job, tasks) in tasks_by_job(names, copied) {
        report_fetched(client, &job.as_str().into(), FetchedData::Output, &tasks);
    }
}

/// Reports whether one of these tasks belongs to a job whose output is a result.
fn has_batch_task_among(client: &Client, names: &[Named], tasks: &[TaskId]) -> anyhow::Result<bool> {
    for name in tasks_by_job(names, tasks).into_keys() {
        let job = client.find_job(&JobId::from(name.as_str()).exact())?;
        if job.is_some_and(|job| job.kind != JobKind::Service) {
            return Ok(true);
        }
    }
    Ok(false)
}

impl LogsArgs {
    /// Moves the arguments that stand for applications out of the names. A job has precedence.
    fn find_applications(&mut self, client: &Client) -> anyhow::Result<()> {
        if self.names.is_empty() {
            self.applications.push(ApplicationFlags::default().identify(self.scheduler.team_flag())?);
        }
        for name in std::mem::take(&mut self.names) {
            let id = JobId::from(name.as_str());
            if let Some(application) = application_in_file(&name, self.scheduler.team_flag())? {
                self.applications.push(application);
            } else if client.find_job(&id)?.is_none() && client.find_application(&id)?.is_some() {
                self.applications.push(id);
            } else {
                self.names.push(super::application::member_or(client, &id).to_string());
            }
        }
        Ok(())
    }

    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let wanted = self.wanted()?;
        self.tail = self.tail.filter(|lines| *lines != ALL_LINES);
        if self.names.is_empty() && default_files().is_empty() {
            return Err(usage("<TASK|JOB>... is missing, and this directory has no application"));
        }
        let client = self.scheduler.connect()?;
        self.find_applications(&client)?;
        if self.access {
            return self.print_requests(&client);
        }
        let mut names = self.first_names(&client, wanted)?;
        let mut followed = Followed::new(&names);
        let tasks = followed.add(names.iter().flat_map(|named| named.select(wanted)));
        let are_several = tasks.len() > 1 || (self.follow && names.iter().any(Named::expects_further_tasks));
        let options = CopyOptions {
            streams: self.streams(),
            since: self.since,
            whole_lines: are_several,
            has_prefix: self.prefix.unwrap_or(are_several),
            has_timestamps: self.timestamps,
            reader: Reader::Observer,
        };
        let mut output = OutputFollower::start(client.clone(), options)?;
        for entry in &tasks {
            output.follow(entry.sandbox(), self.tail);
        }
        followed.report_ended(&names, &mut output);
        crate::block_on(async {
            if self.follow {
                match self.follow(&client.without_retries(), &mut output, &mut followed).await? {
                    FollowEnd::TasksEnded(last) => names = last,
                    FollowEnd::OutputEnded(status) => return Ok(status.into()),
                }
            }
            let mut status = output.finish().await;
            if self.tail.is_none() && self.since.is_none() && self.streams() == Stream::ALL {
                report_read_output(&client, &names, &output.outcome().copied);
            }
            if has_batch_task_among(&client, &names, &output.outcome().with_gaps)? {
                print_note(
                    "the output is incomplete; if the job has an output file, such as NAME-NUMBER.out, that has all of it",
                );
                status = exit::INCOMPLETE;
            }
            if wanted != Wanted::Previous {
                for named in &names {
                    followed.report_hidden_failures(named);
                    if followed.report_forgotten(named) {
                        status = exit::INCOMPLETE;
                    }
                }
            }
            Ok(status.into())
        })
    }

    fn wanted(&self) -> anyhow::Result<Wanted> {
        if !self.previous {
            return Ok(if self.all { Wanted::All } else { Wanted::Current });
        }
        if self.all || self.follow {
            return Err(usage("--previous cannot be combined with --all or --follow"));
        }
        Ok(Wanted::Previous)
    }

    fn streams(&self) -> &'static [Stream] {
        if self.stdout == self.stderr {
            &Stream::ALL
        } else if self.stdout {
            &[Stream::Stdout]
        } else {
            &[Stream::Stderr]
        }
    }

    fn find_all(&self, client: &Client) -> anyhow::Result<Vec<Named>> {
        let framework = self.framework.framework.as_deref();
        let mut all = Vec::new();
        for name in &self.names {
            all.push(Named::find(client, name, framework)?);
        }
        for name in &self.applications {
            for job in client.find_application(name)?.into_iter().flat_map(|status| status.jobs) {
                let tasks = NamedTasks::find(client, &job.name.exact(), framework)?;
                all.push(Named { job: Some(job), tasks });
            }
        }
        Ok(all)
    }

    /// Looks up all arguments. With `--follow`, it waits for the first task of a job.
    fn first_names(&self, client: &Client, wanted: Wanted) -> anyhow::Result<Vec<Named>> {
        let mut progress = Progress::transient();
        loop {
            let names = self.find_all(client)?;
            let without_tasks: Vec<&Named> =
                names.iter().filter(|named| named.select(wanted).is_empty()).collect();
            if names.is_empty() {
                return Err(not_found(
                    "the application has no jobs; start it with 'meseta up', or name its --team",
                ));
            }
            // The jobs of an application need not all have tasks.
            let required = if without_tasks.len() < names.len() { self.names.len() } else { names.len() };
            let is_hopeless = |named: &&Named| {
                named.select(wanted).is_empty() && (named.unfinished_job().is_none() || !self.follow)
            };
            if let Some(named) = names[..required].iter().find(is_hopeless) {
                return Err(named.missing(wanted));
            }
            if without_tasks.len() < names.len() {
                return Ok(names);
            }
            if let Some(job) = without_tasks.iter().find_map(|named| named.unfinished_job()) {
                progress.update(&headline(job), 0, 0);
            }
            client.pause();
        }
    }

    /// Reports new and ended tasks to `output` until none is active. The requests block the runtime, on which
    /// nothing else runs.
    async fn follow(
        &self,
        client: &Client,
        output: &mut OutputFollower,
        followed: &mut Followed,
    ) -> anyhow::Result<FollowEnd> {
        let mut misses = 0;
        loop {
            match self.find_all(client) {
                Ok(names) => {
                    let new = followed.take_new(&names);
                    for entry in followed.add(new) {
                        output.follow(entry.sandbox(), None);
                    }
                    followed.report_ended(&names, output);
                    if !names.iter().any(Named::is_active) {
                        return Ok(FollowEnd::TasksEnded(names));
                    }
                    misses = 0;
                }
                Err(error) => {
                    misses += 1;
                    match exit::status_of(&error) {
                        exit::UNREACHABLE if misses == 1 => {
                            print_progress("logs", "lost connection to the master; reconnecting");
                        }
                        exit::UNREACHABLE => misses = 1,
                        exit::NOT_FOUND if misses < MAX_MISSES => {}
                        _ => return Err(error),
                    }
                }
            }
            tokio::select! {
                status = output.ended() => return Ok(FollowEnd::OutputEnded(status)),
                () = client.clock().sleep(REFRESH_INTERVAL) => {}
            }
        }
    }
}

/// Everything that one argument stands for.
struct Named {
    /// The job with this name.
    job: Option<JobSummary>,
    tasks: NamedTasks,
}

impl Named {
    /// Looks up a name. A job need not have any task.
    fn find(client: &Client, name: &str, framework: Option<&str>) -> anyhow::Result<Self> {
        // A job may launch and end its last task between the two requests, so its state is read first.
        let job = client.find_job(&name.into())?;
        let tasks = NamedTasks::find(client, name, framework)?;
        if job.is_none() && tasks.all.is_empty() {
            return Err(tasks.missing());
        }
        Ok(Self { job: job.filter(|_| !tasks.is_id()), tasks })
    }

    fn select(&self, wanted: Wanted) -> Vec<TaskEntry> {
        let kind = self.job.as_ref().map(|job| job.kind);
        selection::select(&self.tasks, wanted, kind).into_iter().cloned().collect()
    }

    /// Returns the error for a name without a wanted task.
    fn missing(&self, wanted: Wanted) -> anyhow::Error {
        if wanted == Wanted::Previous {
            return not_found(format!("'{}' has no previous task", self.tasks.name));
        }
        match &self.job {
            Some(job) => not_found(format!("no task has started yet ({})", headline(job))),
            None => self.tasks.missing(),
        }
    }

    /// Returns the job, if it may launch further tasks.
    fn unfinished_job(&self) -> Option<&JobSummary> {
        self.job.as_ref().filter(|job| job.ended_at.is_none())
    }

    /// Returns whether this is a job with more than one task to run, or one that replaces its tasks.
    fn expects_further_tasks(&self) -> bool {
        self.unfinished_job().is_some_and(|job| job.kind != JobKind::Batch || job.desired > 1)
    }

    fn is_active(&self) -> bool {
        self.unfinished_job().is_some() || self.tasks.all.iter().any(TaskEntry::is_active)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TaskKey {
    agent_id: AgentId,
    framework_id: FrameworkId,
    task_id: TaskId,
}

impl TaskKey {
    fn of(TaskEntry { task, .. }: &TaskEntry) -> Self {
        Self {
            agent_id: task.agent_id.clone(),
            framework_id: task.framework_id.clone(),
            task_id: task.id.clone(),
        }
    }
}

/// The sandbox into which a task writes. The tasks of a custom executor share one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct OutputPlace<'a> {
    agent_id: &'a AgentId,
    sandbox: &'a str,
}

impl<'a> OutputPlace<'a> {
    fn of(entry: &'a TaskEntry) -> Self {
        Self { agent_id: &entry.task.agent_id, sandbox: &entry.task.sandbox }
    }
}

/// Returns the name of a job without the number of a run.
fn scheduled_name(job: &str) -> &str {
    job.split_once(':').map_or(job, |(parent, _)| parent)
}

/// A part of a batch job that succeeds at most once.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TaskPlace {
    index: u32,
    rank: u32,
}

/// Tracks which tasks are shown.
struct Followed {
    /// Tasks of the last list. Any other one is new, even if it has ended already.
    listed: BTreeSet<TaskKey>,
    shown: BTreeSet<TaskKey>,
    /// Shown tasks whose end has not been reported to the copier.
    open: Vec<TaskEntry>,
    /// The places of the shown tasks that have not failed, by their job.
    places: BTreeMap<String, BTreeSet<TaskPlace>>,
}

impl Followed {
    fn new(names: &[Named]) -> Self {
        let listed = names.iter().flat_map(|named| &named.tasks.all).map(TaskKey::of).collect();
        Self { listed, shown: BTreeSet::new(), open: Vec::new(), places: BTreeMap::new() }
    }

    /// Adds tasks, and returns those whose output must be copied. Tasks of a custom executor share its
    /// output.
    fn add(&mut self, tasks: impl IntoIterator<Item = TaskEntry>) -> Vec<TaskEntry> {
        let first_added = self.open.len();
        for entry in tasks {
            let shares_output = |other: &TaskEntry| OutputPlace::of(other) == OutputPlace::of(&entry);
            if self.shown.insert(TaskKey::of(&entry)) && !self.open.iter().any(shares_output) {
                if let Some(job) = &entry.task.job
                    && let Some(history) = entry.history.filter(|history| !history.failed)
                {
                    let place = TaskPlace { index: history.index, rank: history.rank };
                    self.places.entry(scheduled_name(job).to_owned()).or_default().insert(place);
                }
                self.open.push(entry);
            }
        }
        self.open[first_added..].to_vec()
    }

    /// Returns the tasks that have appeared since the last list, the oldest first.
    fn take_new(&mut self, names: &[Named]) -> Vec<TaskEntry> {
        let tasks = || names.iter().flat_map(|named| named.tasks.all.iter().rev());
        let new = tasks().filter(|task| !self.listed.contains(&TaskKey::of(task))).cloned().collect();
        // Never reduced to the present list: a new leader lists a task again only when its agent has
        // reregistered.
        self.listed.extend(tasks().map(TaskKey::of));
        new
    }

    /// Reports the shown tasks that have ended. A task that is not listed has not ended: see
    /// [`take_new`](Self::take_new).
    fn report_ended(&mut self, names: &[Named], output: &mut OutputFollower) {
        let tasks = || names.iter().flat_map(|named| &named.tasks.all);
        let in_use: BTreeSet<_> = tasks().filter(|task| task.is_active()).map(OutputPlace::of).collect();
        let ended: BTreeSet<TaskKey> = tasks().filter(|task| !task.is_active()).map(TaskKey::of).collect();
        let has_ended = |task: &mut TaskEntry| {
            ended.contains(&TaskKey::of(task)) && !in_use.contains(&OutputPlace::of(task))
        };
        for entry in self.open.extract_if(.., has_ended) {
            let never_started = entry.task.started_at.is_none() || entry.task.state == TaskState::Dropped;
            let end = if never_started { TaskEnd::MaybeBeforeStart } else { TaskEnd::AfterStart };
            output.terminated(entry.sandbox(), end);
        }
    }

    /// Notes the failed tasks of a job whose output was not shown, although the user might expect it.
    fn report_hidden_failures(&self, named: &Named) {
        let Some(job) = &named.job else { return };
        let is_hidden_failure = |task: &&TaskEntry| {
            let has_failed = task.history.is_some_and(|history| history.failed && history.is_current);
            has_failed && !self.shown.contains(&TaskKey::of(task))
        };
        let hidden = named.tasks.all.iter().filter(is_hidden_failure).count();
        if hidden > 0 {
            print_progress(
                "logs",
                &format!("{hidden} older tasks of {} have failed too; --all shows them", job.name),
            );
        }
    }

    /// Notes the successful tasks of a whole batch job whose output cannot be found. Its history drops those first. Returns whether there are any.
    fn report_forgotten(&self, named: &Named) -> bool {
        let Some(job) = named.job.as_ref().filter(|job| job.kind == JobKind::Batch) else { return false };
        if JobSelector::of_id(&named.tasks.name.as_str().into())
            .is_some_and(|selector| selector.indices.is_some() || selector.number > job.number)
        {
            return false;
        }
        // Only the tasks have the name of a job that is known by its number.
        let of_tasks = named.tasks.all.iter().find_map(|entry| entry.task.job.as_deref());
        let name = of_tasks.filter(|_| JobSelector::is_marked(&job.name)).unwrap_or(&job.name);
        let shown = self.places.get(scheduled_name(name)).map_or(0, BTreeSet::len);
        let forgotten = job.succeeded.saturating_sub(shown as u64);
        if forgotten > 0 {
            let message = format!(
                "the output of {} of {} is not shown: the job no longer lists them",
                counted(forgotten as usize, "task"),
                job.name
            );
            print_progress("logs", &message);
        }
        forgotten > 0
    }
}

enum FollowEnd {
    /// No task is active, and no job will launch another one. Holds the last list.
    TasksEnded(Vec<Named>),
    /// The copier has ended before, with this exit status.
    OutputEnded(u8),
}
