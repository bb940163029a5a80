//! `meseta job results`: copies the results of a job from the sandboxes of its tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use api::job_file::{JobFile, JobSpec};
use api::jobs::{FetchedData, JobDetails, JobId, TaskReport};
use api::sandboxes::FileEntry;
use clap::{Args, ValueHint};
use client::{Client, FileStream, SandboxClient, TaskSandbox};
use libactor::http::{escape_invalid, unescape_invalid};
use protocol::TaskId;
use protocol::notation::counted;
use tokio::sync::oneshot;

use super::changes::find_changes;
use super::destination::{Destination, DirectoryModes, Placement};
use super::selection::{FoundResults, MAX_RESULTS, ResultPatterns};
use super::stamps::UploadStamps;
use super::{Notes, STAMPS_FILE};
use crate::connection::DEFAULT_MASTER_TIMEOUT;
use crate::exit::{self, usage};
use crate::output::{Progress, print_note, units};
use crate::tasks::cp::{across_failover, is_part_of, is_unreachable, obstacle, permission_bits};
use crate::tasks::fetched::report_fetched;
use crate::tasks::lookup::sandbox_path;
use crate::tasks::scheduler::SchedulerArgs;

/// Maximum size of the list of a project's files, in bytes.
const MAX_STAMPS_BYTES: u64 = 64 << 20;
/// Size of a write to a result, in bytes.
const BUFFER_BYTES: usize = 64 << 10;

/// The arguments of `meseta job results`.
#[derive(Debug, Args)]
pub struct ResultsArgs {
    /// The name or the number of a job, or a task of an array such as 42_3
    #[arg(value_name = "JOB")]
    name: JobId,
    /// Files, directories or patterns to copy (default: the job's --results)
    #[arg(value_name = "PATH|GLOB")]
    patterns: Vec<String>,
    /// Local directory to copy into
    #[arg(long, value_name = "DIR", default_value = ".", value_hint = ValueHint::DirPath)]
    into: PathBuf,
    #[command(flatten)]
    scheduler: SchedulerArgs,
}

impl ResultsArgs {
    pub(in crate::tasks) fn run(self) -> anyhow::Result<ExitCode> {
        let client = self.scheduler.connect()?;
        let mut job = client.job(&self.name)?;
        let name = &self.name;
        if let Some(run) = job.runs.iter().rfind(|run| run.state.has_ended()) {
            job = client.job(&run.name.exact())?;
        }
        if job.spec.task.is_shared() {
            let directory = job.spec.task.cwd.unwrap_or_default();
            return Err(usage(format!("the job '{name}' writes its results directly into {directory}")));
        }
        let has_own_patterns = self.patterns.is_empty();
        if !has_own_patterns {
            let file = JobFile { results: self.patterns, ..job.spec.into_file() };
            job.spec = file.convert().map_err(usage)?;
        }
        if job.spec.results().is_empty() {
            return Err(usage(format!(
                "the job '{name}' names no results; add their paths, or use 'meseta job results {name} .' for all new files"
            )));
        }
        let mut expected_tasks = job.spec.size() as usize;
        if is_part_of(name, &job) && job.spec.array().is_some() {
            job.tasks = client.job_tasks(name)?.jobs.remove(&job.spec.name).unwrap_or_default();
            let elements: BTreeSet<u32> = job.tasks.iter().map(|task| task.index).collect();
            expected_tasks = elements.len().max(1) * job.spec.members() as usize;
        }
        let mut transfer = ResultTransfer::new(&client, &job, &self.into)?;
        transfer.expected_tasks = expected_tasks;
        transfer.has_own_patterns = has_own_patterns;
        Ok(if transfer.run() { ExitCode::SUCCESS } else { exit::INCOMPLETE.into() })
    }
}

/// Copies the results of a job into the current directory, and prints the outcome. Returns whether all have arrived.
pub(in crate::tasks) fn fetch_results(client: &Client, name: &JobId) -> bool {
    let fetch = || anyhow::Ok(ResultTransfer::new(client, &client.job(name)?, Path::new("."))?.run());
    fetch().unwrap_or_else(|error| {
        print_note(&format!("cannot copy the results: {error:#}; try 'meseta job results {name}' later"));
        false
    })
}

/// Runs [`fetch_results`] on another thread, so that the caller can handle signals.
pub(in crate::tasks) async fn fetch_in_background(client: Client, name: JobId) -> anyhow::Result<bool> {
    let (sender, outcome) = oneshot::channel();
    thread::Builder::new()
        .name("results".into())
        .spawn(move || sender.send(fetch_results(&client, &name)))?;
    Ok(outcome.await?)
}

/// The place of a task in its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TaskPlace {
    /// The index in the array, or zero.
    element: u32,
    rank: u32,
}

impl TaskPlace {
    fn directory_name(self, spec: &JobSpec) -> String {
        let Self { element, rank } = self;
        match spec.array() {
            Some(_) if spec.members() > 1 => format!("{element}.{rank}"),
            Some(_) => element.to_string(),
            None => rank.to_string(),
        }
    }
}

/// The files that a task has created or changed, among those that the patterns name.
struct TaskResults {
    place: TaskPlace,
    has_failed: bool,
    sandbox: TaskSandbox,
    files: BTreeMap<String, FileEntry>,
    modes: DirectoryModes,
}

struct ResultTransfer<'a> {
    client: &'a Client,
    job: &'a JobDetails,
    expected_tasks: usize,
    /// Whether the patterns are those of the job, so that the copy replaces the originals.
    has_own_patterns: bool,
    patterns: ResultPatterns,
    destination: Destination,
    /// The stamps of the uploaded files, by the version of the job.
    stamps: BTreeMap<u64, UploadStamps>,
    progress: Progress,
    /// The comparisons that could not use the content. They must not displace the conflicts.
    doubts: Notes,
    conflicts: Notes,
    /// The results that no further attempt can copy.
    obstacles: Notes,
    problems: Notes,
}

impl<'a> ResultTransfer<'a> {
    fn new(client: &'a Client, job: &'a JobDetails, directory: &Path) -> anyhow::Result<Self> {
        Ok(Self {
            client,
            job,
            expected_tasks: job.spec.size() as usize,
            has_own_patterns: true,
            patterns: ResultPatterns::parse(job.spec.results())?,
            destination: Destination::new(directory, job.summary.number, job.summary.submitted_at),
            stamps: BTreeMap::new(),
            progress: Progress::transient(),
            doubts: Notes::default(),
            conflicts: Notes::default(),
            obstacles: Notes::default(),
            problems: Notes::default(),
        })
    }

    /// Returns whether all results have arrived.
    fn run(mut self) -> bool {
        let mut sandboxes = SandboxClient::new(self.client.clone());
        let mut tasks = Vec::new();
        let mut count = 0;
        let mut silent_agents = BTreeSet::new();
        for (place, task) in self.ended_tasks() {
            let failure = format!("cannot read the results of {} on {}", task.id, task.host);
            if silent_agents.contains(&task.agent_id) {
                self.problems.add(failure);
                continue;
            }
            match self.search(&mut sandboxes, place, task) {
                Ok(found) if count + found.files.len() <= MAX_RESULTS => {
                    count += found.files.len();
                    tasks.push(found);
                }
                Ok(_) => {
                    self.problems.add(format!("{failure}: the job has more than {MAX_RESULTS} result files"))
                }
                Err(error) => {
                    silent_agents.extend(is_unreachable(&error).then_some(&task.agent_id));
                    self.problems.add(format!("{failure}: {error:#}"));
                }
            }
        }
        let lacking = self.report_missing(&tasks);
        // A result must not look newer than a source file that its task has not seen, or `make` would skip its build.
        let first_edit = self
            .stamps
            .values()
            .filter_map(|stamps| stamps.first_edit(&self.destination.root, self.job.summary.submitted_at))
            .min();
        // A result with a date in the future would also look newer than the next edit.
        let first_edit = first_edit.filter(|time| time.elapsed().is_ok());
        self.destination.date = first_edit.and_then(|time| time.checked_sub(Duration::from_secs(1)));
        let mut fetched = self.copy_all(&mut sandboxes, &tasks);
        fetched.retain(|task| !lacking.contains(task));
        let is_complete = self.problems.shown.is_empty() && self.obstacles.shown.is_empty();
        if is_complete && self.job.summary.state.has_ended() {
            let superseded = self.job.tasks.iter().filter(|task| task.superseded && !task.earlier);
            fetched.extend(superseded.map(|task| task.id.clone()));
        }
        if self.has_own_patterns {
            report_fetched(self.client, &self.job.summary.name, FetchedData::Results, &fetched);
        }
        self.doubts.print();
        self.conflicts.print();
        self.obstacles.print();
        self.problems.print();
        if !self.problems.shown.is_empty() {
            let number = self.job.summary.number;
            print_note(&format!(
                "the results are incomplete; 'meseta job results {number} [PATH]...' tries again, and the path . selects all new files"
            ));
        }
        is_complete
    }

    /// Returns the attempt that counts for each place, if that has ended.
    fn ended_tasks(&mut self) -> BTreeMap<TaskPlace, &'a TaskReport> {
        let JobDetails { spec, summary, tasks, .. } = self.job;
        let mut newest = BTreeMap::new();
        for task in tasks.iter().filter(|task| !task.earlier && !task.superseded) {
            let element = if spec.array().is_some() { task.index } else { 0 };
            newest.entry(TaskPlace { element, rank: task.rank }).or_insert(task);
        }
        newest.retain(|_, task| task.ended_at.is_some());
        let absent = self.expected_tasks.saturating_sub(newest.len());
        if absent > 0 {
            let reason = if summary.state.has_ended() {
                "that never started, that waited to run again, or that the job no longer lists"
            } else {
                "still waiting or running; 'meseta task cp' copies from a running task"
            };
            self.problems.add(format!("no results from {} {reason}", counted(absent, "task")));
            if newest.is_empty()
                && let Some(last) = tasks.iter().find(|task| !task.earlier && task.superseded)
            {
                self.problems.add(format!(
                    "the attempt {} did not complete; 'meseta task cp' copies its files",
                    last.id
                ));
            }
        }
        newest
    }

    fn search(
        &mut self,
        sandboxes: &mut SandboxClient,
        place: TaskPlace,
        task: &TaskReport,
    ) -> anyhow::Result<TaskResults> {
        self.progress.update(&format!("listing the results of {}", task.id), 0, 0);
        let sandbox = TaskSandbox {
            framework_id: task.framework_id.clone(),
            task_id: task.id.clone(),
            agent_id: task.agent_id.clone(),
            agent: Some(task.agent_address.clone()),
            path: sandbox_path(&task.framework_id, &task.id, None),
        };
        if self.job.spec.task.project.is_some() && !self.stamps.contains_key(&task.version) {
            match across_failover(self.client, || {
                sandboxes.read_start(&sandbox, STAMPS_FILE, MAX_STAMPS_BYTES)
            }) {
                Ok(content) => {
                    let text = String::from_utf8(content)?;
                    self.stamps.insert(task.version, UploadStamps::parse(&text));
                }
                // The task has removed the list, so all its files count as new.
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error.into()),
            }
        }
        let no_upload = UploadStamps::default();
        let uploaded = self.stamps.get(&task.version).unwrap_or(&no_upload);
        let list = |paths: &[String]| {
            let listings = across_failover(self.client, || sandboxes.list(&sandbox, paths))?;
            Ok(listings.into_iter().collect::<Result<_, _>>()?)
        };
        let FoundResults { files: matching, modes } = self.patterns.search(uploaded, list)?;
        let changes = find_changes(&matching, uploaded, |request| {
            across_failover(self.client, || sandboxes.hashes(&sandbox, request))
        })?;
        for path in changes.unread {
            self.doubts.add(format!(
                "compared '{path}' of {} only by its size and time, because the agent cannot read it for you",
                task.id
            ));
        }
        if let Some(error) = changes.failure {
            self.doubts.add(format!(
                "compared the uploaded files of {} only by their size and time: {error}",
                task.id
            ));
        }
        Ok(TaskResults { place, has_failed: task.failed, sandbox, files: changes.files, modes })
    }

    /// Reports the patterns that match nothing in an element. In a gang, usually only one member writes results.
    /// Returns the tasks of such elements that have not failed, because their results may be at other paths.
    fn report_missing(&mut self, tasks: &[TaskResults]) -> BTreeSet<TaskId> {
        let mut lacking = BTreeSet::new();
        for members in tasks.chunk_by(|one, other| one.place.element == other.place.element) {
            for pattern in &self.patterns.0 {
                if !members.iter().flat_map(|task| task.files.keys()).any(|path| pattern.matches(path)) {
                    let task = &members[0].sandbox.task_id;
                    self.problems
                        .add(format!("the task {task} has written no file that matches '{}'", pattern.text));
                    let successful = members.iter().filter(|task| !task.has_failed);
                    lacking.extend(successful.map(|task| task.sandbox.task_id.clone()));
                }
            }
        }
        lacking
    }

    /// Returns the tasks whose files have all arrived.
    fn copy_all(&mut self, sandboxes: &mut SandboxClient, tasks: &[TaskResults]) -> Vec<TaskId> {
        let mut complete = Vec::new();
        let owners = owners(tasks);
        let total = tasks.iter().map(|task| task.files.len() as u64).sum();
        let mut copied = 0;
        let mut bytes = 0;
        let mut common = None;
        let mut renamed = Notes::default();
        for task in tasks {
            let copied_before = copied;
            self.destination.modes.clone_from(&task.modes);
            let regular = task.files.iter().filter(|(_, entry)| is_regular(entry));
            let paths = Vec::from_iter(regular.map(|(path, _)| path.clone()));
            let mut stream = sandboxes.files(&task.sandbox, &paths, DEFAULT_MASTER_TIMEOUT);
            for (path, entry) in &task.files {
                self.progress.update("copying the results", copied as u64, total);
                let is_owner = owners[path.as_str()] == Some(task.place);
                let failure = || format!("cannot copy '{path}' from {}", task.sandbox.task_id);
                if !is_regular(entry) {
                    self.obstacles.add(format!("{}: it is {}", failure(), obstacle(entry)));
                    continue;
                }
                match self.copy(&mut stream, task, path, is_owner) {
                    Ok(size) => bytes += size,
                    Err(error) => {
                        self.problems.add(format!("{}: {error:#}", failure()));
                        if stream.has_failed() {
                            break;
                        }
                        continue;
                    }
                }
                copied += 1;
                common = common.or((!is_owner).then_some(path));
                if may_be_escaped(path) {
                    renamed.add(format!(
                        "'{path}' may have another name in the sandbox: bytes that are not valid UTF-8 arrive as %XX"
                    ));
                }
            }
            if copied - copied_before == task.files.len() {
                complete.push(task.sandbox.task_id.clone());
            }
        }
        self.progress.erase();
        if copied > 0 {
            print_note(&format!("brought back {} ({})", counted(copied, "file"), units::size(bytes)));
        }
        renamed.print();
        if let Some(path) = common {
            let aside = self.destination.aside.display();
            print_note(&format!(
                "files that several tasks have written, such as '{path}', are in {aside}/INDEX/"
            ));
        }
        complete
    }

    /// Stores the next file of a stream, which has the regular files among the results of a task. Returns its size in bytes.
    fn copy(
        &mut self,
        stream: &mut FileStream<'_>,
        task: &TaskResults,
        path: &str,
        is_owner: bool,
    ) -> anyhow::Result<u64> {
        let mode = permission_bits(&task.files[path]) & task.modes.mask(Path::new(path));
        let size = stream.next_file()?;
        let content = BufReader::with_capacity(BUFFER_BYTES, stream);
        let file = self.destination.receive(content, size, mode)?;
        let directory = task.place.directory_name(&self.job.spec);
        if !is_owner {
            self.destination.set_aside(file, Path::new(path), &directory)?;
            return Ok(size);
        }
        match self.destination.place(file, Path::new(path), &directory)? {
            Placement::Own => {}
            Placement::Replacing(backup) => {
                self.conflicts
                    .add(format!("replaced '{path}'; the previous file is now {}", backup.display()));
            }
            Placement::Aside(other) => self.conflicts.add(format!(
                "'{path}' has changed here since the submission, or cannot be replaced; the job's file is {}",
                other.display()
            )),
        }
        Ok(size)
    }
}

fn is_regular(entry: &FileEntry) -> bool {
    entry.mode.starts_with('-')
}

/// Reports whether the agent may have escaped bytes of a path. A name that really contains `%FF` looks the same.
fn may_be_escaped(path: &str) -> bool {
    path.split('/').any(|name| {
        let bytes = unescape_invalid(name);
        bytes != name.as_bytes() && escape_invalid(&bytes) == name
    })
}

/// Returns for each path the task whose file gets that path: the lowest rank, unless several elements have the path.
fn owners(tasks: &[TaskResults]) -> BTreeMap<&str, Option<TaskPlace>> {
    let mut owners = BTreeMap::new();
    for task in tasks {
        for path in task.files.keys() {
            let owner = owners.entry(path.as_str()).or_insert(Some(task.place));
            *owner = owner.filter(|first| first.element == task.place.element);
        }
    }
    owners
}
