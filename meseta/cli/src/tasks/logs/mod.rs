//! `meseta logs`: prints and follows the output of tasks.

mod selection;

use std::collections::BTreeSet;
use std::process::ExitCode;

use jobs::report::JobSummary;
use jobs::spec::{JobKind, Period, parse_time};
use protocol::UnixTime;
use protocol::output::Stream;

use super::job::{self, JobsClient};
use super::leader::{CONNECTION_FLAGS, client, load_flags};
use super::{Command, CommandError, print_progress};
use crate::exit::{self, usage};
use crate::flags::{Flag, FlagGroup, FlagKind, Flags};
use crate::master_client::MasterClient;
use crate::output::{Progress, REFRESH_INTERVAL};
use crate::run::output::{CopyOptions, OutputFollower, Reader, TaskEnd};
use crate::runtime;
use crate::tasks::{self, FRAMEWORK_FLAG, TaskEntry};
use selection::Wanted;

pub const COMMAND: Command = Command {
    name: "logs",
    synopsis: "TASK|JOB... [flags]",
    actions: &[],
    summary: "print or follow the output of tasks or jobs",
    flags: &[OUTPUT, CONNECTION_FLAGS],
    hidden: false,
    run,
};

const OUTPUT: FlagGroup = FlagGroup {
    title: "Output",
    flags: &[
        Flag::new(
            "follow",
            FlagKind::Switch,
            "Continue until all tasks have ended, also with new tasks of these names",
        )
        .short('f'),
        Flag::new("tail", FlagKind::Number, "Start with this number of last lines of each stream").short('n'),
        Flag::new(
            "since",
            FlagKind::Text("TIME"),
            "Only output that is newer than a duration such as 10m, or a time such as 2030-01-31T08:00:00Z",
        ),
        Flag::new("timestamps", FlagKind::Switch, "Start lines with the time of their arrival, in UTC")
            .short('t'),
        Flag::new("previous", FlagKind::Switch, "The task that each instance has had before its newest one")
            .short('p'),
        Flag::new("stdout", FlagKind::Switch, "Only the standard output of the tasks"),
        Flag::new("stderr", FlagKind::Switch, "Only the standard error of the tasks"),
        Flag::new(
            "prefix",
            FlagKind::Switch,
            "Start lines with the ID of their task (default: if there are several)",
        ),
        Flag::new(
            "all",
            FlagKind::Switch,
            "All tasks with this name, also those that were replaced, and those of earlier jobs",
        )
        .short('a'),
        FRAMEWORK_FLAG,
    ],
};

/// Number of requests for which a followed task may be unknown, as it is after a failover.
const MAX_MISSES: u32 = 60;

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    if flags.arguments.is_empty() {
        return Err(usage("expected one or more tasks or jobs; 'meseta ps --all' lists the tasks"));
    }
    runtime::block_on(copy(&flags, client(&flags)?)).map(ExitCode::from)
}

async fn copy(flags: &Flags, mut client: MasterClient) -> Result<u8, CommandError> {
    let wanted = wanted(flags)?;
    let since = since(flags, &client)?;
    let follows = flags.switch("follow");
    let names = first_names(flags, &mut client, wanted).await?;
    let mut followed = Followed::new(&names);
    let tasks = followed.add(names.iter().flat_map(|named| named.select(wanted)));
    let are_several = tasks.len() > 1 || (follows && tasks.iter().any(|task| task.job.is_some()));
    let options = CopyOptions {
        streams: match (flags.switch("stdout"), flags.switch("stderr")) {
            (true, false) => &[Stream::Stdout],
            (false, true) => &[Stream::Stderr],
            _ => &Stream::ALL,
        },
        since,
        whole_lines: are_several,
        has_prefix: if flags.is_set("prefix") { flags.switch("prefix") } else { are_several },
        has_timestamps: flags.switch("timestamps"),
        reader: Reader::Observer,
    };
    let mut output = OutputFollower::start(client.clone(), options)?;
    for task in &tasks {
        output.follow(task.sandbox(), flags.parsed("tail"));
    }
    followed.report_ended(&names, &mut output);
    let mut last = names;
    if follows {
        match follow(flags, client.without_retries(), &mut output, &mut followed).await? {
            FollowEnd::TasksEnded(names) => last = names,
            FollowEnd::OutputEnded(status) => return Ok(status),
        }
    }
    let status = output.finish(&client.clock).await;
    if wanted != Wanted::Previous {
        last.iter().for_each(|named| followed.report_omitted(named));
    }
    Ok(status)
}

fn wanted(flags: &Flags) -> Result<Wanted, CommandError> {
    if !flags.switch("previous") {
        return Ok(if flags.switch("all") { Wanted::All } else { Wanted::Current });
    }
    match ["all", "follow"].into_iter().find(|other| flags.switch(other)) {
        Some(other) => Err(flags.invalid("previous", format!("it cannot be combined with --{other}")).into()),
        None => Ok(Wanted::Previous),
    }
}

fn since(flags: &Flags, client: &MasterClient) -> Result<Option<UnixTime>, CommandError> {
    let Some(text) = flags.text("since") else { return Ok(None) };
    let ago = || text.parse().ok().map(|Period(duration)| client.clock.now() - duration);
    let expected = "expected a duration such as 10m, or a time with its zone such as 2030-01-31T08:00:00Z";
    let time = parse_time(text).or_else(ago).ok_or_else(|| flags.invalid("since", expected))?;
    Ok(Some(UnixTime(time.as_nanos())))
}

/// Everything that one argument stands for.
struct Named {
    name: String,
    /// The job with this name.
    job: Option<JobSummary>,
    /// The newest first.
    tasks: Vec<TaskEntry>,
}

impl Named {
    /// Looks up a name. A job need not have any task.
    async fn find(flags: &Flags, client: &mut MasterClient, name: &str) -> Result<Self, CommandError> {
        // Asked first: a job may launch and end its last task between the two requests.
        let mut job = JobsClient::from(client.clone()).find(name).await?;
        let tasks = match tasks::find(client, name, flags.text("framework"), true).await {
            Err(error) if job.is_some() && exit::status_of(&error) == exit::NOT_FOUND => Vec::new(),
            tasks => tasks?,
        };
        // The ID of a task has precedence.
        if tasks.iter().any(|task| task.id == name) {
            job = None;
        }
        Ok(Self { name: name.to_owned(), job, tasks })
    }

    fn select(&self, wanted: Wanted) -> Vec<TaskEntry> {
        if wanted == Wanted::Current && self.tasks.iter().any(|task| task.id == self.name) {
            // Of tasks with the same ID, the newest one counts.
            return self.tasks[..1].to_vec();
        }
        selection::select(&self.tasks, wanted, self.job.as_ref().map(|job| job.kind))
    }

    /// Returns the job, if it may launch further tasks.
    fn unfinished_job(&self) -> Option<&JobSummary> {
        self.job.as_ref().filter(|job| job.ended_at.is_none())
    }

    fn is_active(&self) -> bool {
        self.unfinished_job().is_some() || self.tasks.iter().any(TaskEntry::is_active)
    }
}

async fn find_all(flags: &Flags, client: &mut MasterClient) -> Result<Vec<Named>, CommandError> {
    let mut names = Vec::new();
    for name in &flags.arguments {
        names.push(Named::find(flags, client, name).await?);
    }
    Ok(names)
}

/// Looks up all arguments. With `--follow`, it waits for the first task of a job.
async fn first_names(
    flags: &Flags,
    client: &mut MasterClient,
    wanted: Wanted,
) -> Result<Vec<Named>, CommandError> {
    let mut progress = Progress::transient();
    loop {
        let names = find_all(flags, client).await?;
        let without_tasks: Vec<&Named> =
            names.iter().filter(|named| named.select(wanted).is_empty()).collect();
        let is_hopeless = |named: &&&Named| named.unfinished_job().is_none() || !flags.switch("follow");
        if let Some(named) = without_tasks.iter().find(is_hopeless) {
            return Err(exit::not_found(match (&named.job, wanted) {
                (_, Wanted::Previous) => format!("'{}' has no previous task", named.name),
                (Some(job), _) => format!("no task has started yet ({})", job::headline(job)),
                (None, _) => format!("'{}' has only tasks of an earlier job; --all shows them", named.name),
            }));
        }
        if without_tasks.len() < names.len() {
            return Ok(names);
        }
        if let Some(job) = without_tasks.iter().find_map(|named| named.unfinished_job()) {
            progress.update(&job::headline(job), 0, 0);
        }
        client.pause().await;
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TaskKey {
    agent_id: String,
    framework_id: String,
    task_id: String,
}

impl TaskKey {
    fn of(task: &TaskEntry) -> Self {
        Self {
            agent_id: task.agent_id.clone(),
            framework_id: task.framework_id.clone(),
            task_id: task.id.clone(),
        }
    }
}

/// Tracks which tasks are shown.
struct Followed {
    /// Tasks of the last list. Any other one is new, even if it has ended already.
    listed: BTreeSet<TaskKey>,
    shown: BTreeSet<TaskKey>,
    /// Shown tasks whose end has not been reported to the copier.
    open: Vec<TaskEntry>,
    /// Jobs and indices of the shown tasks.
    indices: BTreeSet<(String, u32)>,
}

impl Followed {
    fn new(names: &[Named]) -> Self {
        let listed = names.iter().flat_map(|named| &named.tasks).map(TaskKey::of).collect();
        Self { listed, shown: BTreeSet::new(), open: Vec::new(), indices: BTreeSet::new() }
    }

    /// Adds tasks, and returns those whose output must be copied. Tasks of a custom executor share its output.
    fn add(&mut self, tasks: impl IntoIterator<Item = TaskEntry>) -> Vec<TaskEntry> {
        let first_added = self.open.len();
        for task in tasks {
            let path = task.sandbox().path;
            let shares_output = |other: &TaskEntry| {
                other.executor_id == task.executor_id
                    && other.agent_id == task.agent_id
                    && other.sandbox().path == path
            };
            if self.shown.insert(TaskKey::of(&task)) && !self.open.iter().any(shares_output) {
                if let (Some(job), Some(history)) = (&task.job, task.history) {
                    self.indices.insert((job.clone(), history.index));
                }
                self.open.push(task);
            }
        }
        self.open[first_added..].to_vec()
    }

    /// Returns the tasks that have appeared since the last list, the oldest first.
    fn take_new(&mut self, names: &[Named]) -> Vec<TaskEntry> {
        let tasks = || names.iter().flat_map(|named| named.tasks.iter().rev());
        let new = tasks().filter(|task| !self.listed.contains(&TaskKey::of(task))).cloned().collect();
        // Never reduced to the present list: a new leader lists a task again only when its agent has reregistered.
        self.listed.extend(tasks().map(TaskKey::of));
        new
    }

    /// Reports the shown tasks that have ended. A task that is not listed has not ended: see [`take_new`](Self::take_new).
    fn report_ended(&mut self, names: &[Named], output: &mut OutputFollower) {
        let tasks = || names.iter().flat_map(|named| &named.tasks);
        let place = |task: &TaskEntry| (task.agent_id.clone(), task.sandbox().path);
        let in_use: BTreeSet<_> = tasks().filter(|task| task.is_active()).map(place).collect();
        let ended: BTreeSet<TaskKey> = tasks().filter(|task| !task.is_active()).map(TaskKey::of).collect();
        let has_ended =
            |task: &mut TaskEntry| ended.contains(&TaskKey::of(task)) && !in_use.contains(&place(task));
        for task in self.open.extract_if(.., has_ended) {
            let never_started = task.details["started_at"].is_null() || task.state == "TASK_DROPPED";
            let end = if never_started { TaskEnd::MaybeBeforeStart } else { TaskEnd::AfterStart };
            output.terminated(task.sandbox(), end);
        }
    }

    /// Tells the user about the tasks of a job whose output was not shown, although they might expect it.
    fn report_omitted(&self, named: &Named) {
        let Some(job) = &named.job else { return };
        let is_hidden_failure = |task: &&TaskEntry| {
            let has_failed = task.history.is_some_and(|history| history.failed && history.is_current);
            has_failed && !self.shown.contains(&TaskKey::of(task))
        };
        let hidden = named.tasks.iter().filter(is_hidden_failure).count();
        if hidden > 0 {
            print_progress(
                COMMAND.name,
                &format!("{hidden} older tasks of {} have failed too; --all shows them", job.name),
            );
        }
        let shown =
            self.indices.iter().filter(|(name, _)| job.name.split(':').next() == name.split(':').next());
        let forgotten = (job.succeeded + job.failed).saturating_sub(shown.count() as u64);
        if job.kind == JobKind::Batch && forgotten > 0 {
            let message = format!(
                "the output of {forgotten} tasks of {} is not shown: the job no longer lists them",
                job.name
            );
            print_progress(COMMAND.name, &message);
        }
    }
}

enum FollowEnd {
    /// No task is active, and no job will launch another one. Holds the last list.
    TasksEnded(Vec<Named>),
    /// The copier has ended before, with this exit status.
    OutputEnded(u8),
}

/// Reports new and ended tasks to `output` until none is active.
async fn follow(
    flags: &Flags,
    mut client: MasterClient,
    output: &mut OutputFollower,
    followed: &mut Followed,
) -> Result<FollowEnd, CommandError> {
    let mut misses = 0;
    loop {
        match find_all(flags, &mut client).await {
            Ok(names) => {
                let new = followed.take_new(&names);
                for task in followed.add(new) {
                    output.follow(task.sandbox(), None);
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
                        print_progress(COMMAND.name, "lost connection to the master; reconnecting")
                    }
                    exit::UNREACHABLE => misses = 1,
                    exit::NOT_FOUND if misses < MAX_MISSES => {}
                    _ => return Err(error),
                }
            }
        }
        tokio::select! {
            status = output.ended(&client.clock) => return Ok(FollowEnd::OutputEnded(status)),
            () = client.clock.sleep(REFRESH_INTERVAL) => {}
        }
    }
}
