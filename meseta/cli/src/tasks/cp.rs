//! `meseta task cp`: copies files and directories from the sandbox of a task.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io::{self, IsTerminal as _, Read, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{anyhow, bail};
use api::ErrorCode;
use api::jobs::{JobDetails, JobId};
use api::sandboxes::FileEntry;
use clap::{Args, ValueHint};
use client::{Client, ClientError, FileStream, MAX_LISTED_DIRECTORIES, SandboxClient, TaskSandbox};
use protocol::notation::counted;

use super::lookup::{FrameworkArg, NamedTasks, TaskEntry};
use super::partial_files::PartialFiles;
use super::scheduler::SchedulerArgs;
use crate::connection::DEFAULT_MASTER_TIMEOUT;
use crate::exit::{self, not_found, usage};
use crate::output::{LogFilter, Progress, print_progress, units};

/// Maximum depth of directories. Links within a sandbox are followed, and may form a cycle.
pub(super) const MAX_DEPTH: usize = 32;
/// Maximum length of a path, and of the target of a link, in bytes. Source: Linux.
pub(super) const MAX_PATH_BYTES: usize = 4096;
/// Number of listed files at which they are fetched before the walk continues.
const FILES_PER_STREAM: usize = 50_000;
/// Maximum memory for the directories that wait for their listing, in bytes.
const MAX_PENDING_BYTES: usize = 256 << 20;
const BUFFER_BYTES: u64 = 64 << 10;
/// Number of missing indices that a message names.
const NAMED_INDICES: usize = 5;

/// The arguments of `meseta task cp`.
#[derive(Debug, Args)]
pub struct CopyArgs {
    /// A task or a job, and a path within its sandbox
    #[arg(value_name = "TASK:PATH")]
    source: String,
    /// A local file or directory; '-' is the standard output
    #[arg(value_name = "FILE|DIR|-", default_value = ".", value_hint = ValueHint::AnyPath)]
    destination: String,
    #[command(flatten)]
    framework: FrameworkArg,
    #[command(flatten)]
    scheduler: SchedulerArgs,
}

impl CopyArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let Self { source, destination, .. } = &self;
        // IDs of tasks may contain colons, but no slashes.
        let colon = source.split('/').next().and_then(|start| start.rfind(':'));
        let colon = colon.ok_or_else(|| {
            usage("expected TASK:PATH first; files get into a sandbox with 'meseta run --file'")
        })?;
        let name = &source[..colon];
        let path = source[colon + 1..].trim_end_matches('/');
        if path.starts_with('/') {
            return Err(usage("the path must be relative to the sandbox of the task"));
        }

        let client = self.scheduler.connect()?;
        let named = NamedTasks::find(&client, name, self.framework.framework.as_deref())?;
        // Only the tasks of a job have indices, which name the directories of their copies.
        let mut tasks = if named.is_of_job() { named.instances()? } else { vec![named.only()?] };
        tasks.sort_by_key(|entry| entry.slot().index);
        let missing = missing_indices(&client, &named, &tasks)?;
        let mut transfer = SandboxCopy {
            files: SandboxClient::new(client.clone()),
            client,
            partial: PartialFiles::new(),
            sandbox: tasks[0].files(),
            report: CopyReport { progress: Progress::transient(), status: ExitCode::SUCCESS },
        };
        if tasks.len() == 1 {
            transfer.copy_to(path, destination)?;
        } else if destination == "-" || Path::new(destination).is_file() {
            let advice = "or a directory as the destination, to copy from all of them";
            return Err(usage(format!("{}, {advice}", named.ambiguity(&tasks))));
        } else {
            transfer.copy_from_all(&tasks, missing.len(), path, Path::new(destination));
        }
        if !missing.is_empty() {
            return Err(not_found(describe_missing(&missing)));
        }
        Ok(transfer.report.status)
    }
}

/// Returns the indices of an array that have no task in `tasks`, if the name stands for the whole array.
fn missing_indices(client: &Client, named: &NamedTasks, tasks: &[&TaskEntry]) -> anyhow::Result<Vec<u32>> {
    if !named.is_of_job() {
        return Ok(Vec::new());
    }
    let name = JobId::from(named.name.as_str());
    let job = match client.job(&name) {
        // The name is the start of the IDs of tasks.
        Err(error) if error.is_not_found() || error.code() == ErrorCode::InvalidRequest => {
            return Ok(Vec::new());
        }
        job => job?,
    };
    let Some(array) = job.spec.array().filter(|_| !is_part_of(&name, &job)) else { return Ok(Vec::new()) };
    let present: BTreeSet<u32> = tasks.iter().map(|task| task.slot().index).collect();
    let indices = (0..array.size()).map(|element| array.index(element));
    Ok(indices.filter(|index| !present.contains(index)).collect())
}

/// Reports whether a name, such as `42_3`, stands for only a part of the job that it has found.
pub(super) fn is_part_of(name: &JobId, job: &JobDetails) -> bool {
    name.base() != job.summary.name.base() && name.base() != job.summary.number.to_string()
}

fn describe_missing(indices: &[u32]) -> String {
    let named: Vec<String> = indices.iter().take(NAMED_INDICES).map(u32::to_string).collect();
    format!(
        "the copy is incomplete: it has nothing from {} (index {}{}) that did not start, or that the job no longer lists",
        counted(indices.len(), "task"),
        named.join(", "),
        if indices.len() > NAMED_INDICES { ", ..." } else { "" }
    )
}

/// Repeats a request until the masters have had the time to elect a leader, and the agent to register with it.
pub(super) fn across_failover<T>(
    client: &Client,
    request: impl FnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    client.retry_while_unreachable(DEFAULT_MASTER_TIMEOUT, request)
}

pub(super) fn is_unreachable(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(ClientError::is_unreachable)
}

/// The content of a file has not arrived completely.
#[derive(Debug, thiserror::Error)]
#[error("the transfer of {path} was interrupted: {problem}")]
struct InterruptedFile {
    path: String,
    problem: io::Error,
}

struct SandboxCopy {
    client: Client,
    partial: PartialFiles,
    files: SandboxClient,
    sandbox: TaskSandbox,
    report: CopyReport,
}

/// The messages and the outcome of a copy.
struct CopyReport {
    progress: Progress,
    /// A failure if a part of the files is missing.
    status: ExitCode,
}

/// A path in a sandbox that has been listed, but not copied.
struct PendingCopy {
    path: String,
    target: PathBuf,
    permissions: u32,
    /// The permissions that the directories above it allow.
    mask: u32,
    /// Number of directories between it and the source of the command.
    depth: usize,
}

impl PendingCopy {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.path.len() + self.target.as_os_str().len()
    }
}

/// The state of a walk through a directory of a sandbox.
#[derive(Default)]
struct PendingTree {
    files: Vec<PendingCopy>,
    directories: Vec<PendingCopy>,
    /// Links to directories. They are entered last and one at a time, so that a cycle cannot multiply the work.
    links: Vec<PendingCopy>,
    /// The memory of the directories and the links, in bytes.
    bytes: usize,
}

impl SandboxCopy {
    /// Copies a path of the sandbox to a file, into a directory, or to standard output.
    fn copy_to(&mut self, path: &str, destination: &str) -> anyhow::Result<()> {
        let entry = self.describe(path)?;
        if destination == "-" {
            let is_closed_pipe = |error: &anyhow::Error| {
                error
                    .downcast_ref::<io::Error>()
                    .is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
            };
            return match self.print(path) {
                Err(error) if is_closed_pipe(&error) => Ok(()),
                result => result,
            };
        }
        let target = Path::new(destination);
        if target.is_dir() || destination.ends_with('/') {
            return self.copy_into(path, &entry, target);
        }
        self.copy(path, &entry, target)
    }

    /// Writes a file to standard output. A terminal gets only its text and its colors.
    fn print(&mut self, path: &str) -> anyhow::Result<()> {
        let paths = [path.to_owned()];
        let mut content = self.files.files(&self.sandbox, &paths, DEFAULT_MASTER_TIMEOUT);
        let size = content.next_file()?;
        let mut output = io::stdout().lock();
        if !output.is_terminal() {
            return self.report.download(path, size, &mut content, &mut output);
        }
        let mut terminal = FilteredOutput { output, filter: LogFilter::default() };
        let downloaded = self.report.download(path, size, &mut content, &mut terminal);
        terminal.output.write_all(terminal.filter.reset_style().as_bytes())?;
        downloaded
    }

    fn copy_into(&mut self, path: &str, entry: &FileEntry, directory: &Path) -> anyhow::Result<()> {
        fs::create_dir_all(directory).map_err(|error| cannot_write(directory, &error))?;
        self.copy(path, entry, &directory.join(plain_name(entry)?))
    }

    /// Copies a path of each task into a subdirectory with the task's index. A failure does not affect the
    /// other tasks.
    fn copy_from_all(&mut self, tasks: &[&TaskEntry], missing: usize, path: &str, directory: &Path) {
        let mut copied = 0;
        let mut silent_agents = BTreeSet::new();
        for task in tasks {
            if silent_agents.contains(&task.task.agent_id) {
                self.report
                    .skipped(&format!("{}: another task of its host could not be reached", task.task.id));
                continue;
            }
            self.sandbox = task.files();
            let own = directory.join(task.slot().index.to_string());
            match self.describe(path).and_then(|entry| self.copy_into(path, &entry, &own)) {
                Ok(()) => copied += 1,
                Err(error) => {
                    silent_agents.extend(is_unreachable(&error).then_some(&task.task.agent_id));
                    self.report.status = exit::status_of(&error).into();
                    self.report.skipped(&format!("{}: {error:#}", task.task.id));
                }
            }
        }
        self.report.progress.erase();
        let pattern = directory.join("INDEX");
        print_progress(
            "task cp",
            &format!("copied from {copied} of {} tasks to {}", tasks.len() + missing, pattern.display()),
        );
    }

    /// Returns the entry of a path. The sandbox itself has the name of its task.
    fn describe(&mut self, path: &str) -> anyhow::Result<FileEntry> {
        if matches!(path, "" | ".") {
            return Ok(FileEntry {
                name: self.sandbox.task_id.to_string(),
                mode: "drwxrwxrwx".to_owned(),
                ..FileEntry::default()
            });
        }
        Ok(across_failover(&self.client, || self.files.describe(&self.sandbox, path))?)
    }

    /// Returns the permissions that the directories above a path allow.
    fn mask_above(&mut self, path: &str) -> anyhow::Result<u32> {
        let mut mask = 0o777;
        for (end, _) in path.match_indices('/') {
            let directory = path[..end].trim_end_matches('/');
            // Dots name directories that the path has passed, or will pass.
            if !matches!(directory.rsplit('/').next(), Some("." | "..")) {
                mask &= match self.describe(directory) {
                    Ok(entry) => mask_below(permission_bits(&entry)),
                    // The user may pass through its parent, but not list it.
                    Err(error) if exit::status_of(&error) == exit::DENIED => 0o700,
                    Err(error) => return Err(error),
                };
            }
        }
        Ok(mask)
    }

    /// Copies a file, or a directory with all its content.
    fn copy(&mut self, path: &str, entry: &FileEntry, target: &Path) -> anyhow::Result<()> {
        let mut tree = PendingTree::default();
        let permissions = permission_bits(entry);
        let top = PendingCopy {
            path: path.to_owned(),
            target: target.to_owned(),
            permissions,
            mask: self.mask_above(path)?,
            depth: 0,
        };
        self.add(&mut tree, top, entry)?;
        loop {
            while !tree.directories.is_empty() {
                self.list_next(&mut tree)?;
            }
            self.fetch(&mut tree)?;
            let Some(link) = tree.links.pop() else { return Ok(()) };
            tree.directories.push(link);
        }
    }

    fn add(&mut self, tree: &mut PendingTree, copy: PendingCopy, entry: &FileEntry) -> anyhow::Result<()> {
        let PendingCopy { ref path, ref target, depth, .. } = copy;
        let special = || format!("{path} is {}", obstacle(entry));
        match entry.mode.chars().next() {
            _ if path.len() > MAX_PATH_BYTES => {
                bail!("a path in the sandbox is longer than {MAX_PATH_BYTES} bytes")
            }
            Some('-') => tree.files.push(copy),
            Some('d') if depth == MAX_DEPTH => bail!("{path} is nested too deeply; do links form a cycle?"),
            Some('d') if depth > 0 && target.is_symlink() => {
                return Err(cannot_write(target, &"it is a link"));
            }
            Some('d') if tree.bytes > MAX_PENDING_BYTES => {
                bail!("the task has too many directories; copy fewer at once")
            }
            Some('d') => {
                tree.bytes += copy.memory_bytes();
                if entry.link.is_some() { tree.links.push(copy) } else { tree.directories.push(copy) }
            }
            _ if depth == 0 => bail!(special()),
            _ => self.report.skipped(&special()),
        }
        if tree.files.len() >= FILES_PER_STREAM { self.fetch(tree) } else { Ok(()) }
    }

    /// Lists and creates the directories that were found last.
    fn list_next(&mut self, tree: &mut PendingTree) -> anyhow::Result<()> {
        let next = tree.directories.iter().rev().take(MAX_LISTED_DIRECTORIES);
        let paths = Vec::from_iter(next.map(|copy| copy.path.clone()));
        let listings = across_failover(&self.client, || self.files.list(&self.sandbox, &paths))?;
        let listed = tree.directories.split_off(tree.directories.len() - listings.len());
        for (directory, listing) in listed.into_iter().rev().zip(listings) {
            tree.bytes -= directory.memory_bytes();
            let PendingCopy { path, target, permissions, mask, depth } = directory;
            let children = match listing {
                Ok(children) => children,
                Err(error) => {
                    self.report.skip_if_denied(error, depth)?;
                    continue;
                }
            };
            create_directory(&target, permissions & mask).map_err(|error| cannot_write(&target, &error))?;
            let mask = mask & mask_below(permissions);
            for child in children {
                let name = plain_name(&child)?;
                let path = format!("{path}/{name}").trim_start_matches('/').to_owned();
                let permissions = permission_bits(&child);
                let copy =
                    PendingCopy { path, target: target.join(name), permissions, mask, depth: depth + 1 };
                self.add(tree, copy, &child)?;
            }
        }
        Ok(())
    }

    /// Copies the files that have been listed.
    fn fetch(&mut self, tree: &mut PendingTree) -> anyhow::Result<()> {
        let paths = Vec::from_iter(tree.files.iter().map(|file| file.path.clone()));
        let mut stream = self.files.files(&self.sandbox, &paths, DEFAULT_MASTER_TIMEOUT);
        for file in tree.files.drain(..) {
            match stream.next_file() {
                Ok(size) => match self.report.store(&file, size, &mut stream, &mut self.partial) {
                    // The task has changed this file, which does not affect the others.
                    Err(error) if error.is::<InterruptedFile>() && file.depth > 0 && !stream.has_failed() => {
                        self.report.status = exit::status_of(&error).into();
                        self.report.skipped(&error.to_string());
                    }
                    stored => stored?,
                },
                Err(error) if stream.has_failed() => return Err(error.into()),
                Err(error) => self.report.skip_if_denied(error, file.depth)?,
            }
        }
        Ok(())
    }
}

impl CopyReport {
    fn skipped(&mut self, reason: &str) {
        self.progress.erase();
        print_progress("task cp", &format!("skipped: {reason}"));
    }

    /// Continues without a part of a directory that the user may not read. Returns all other errors.
    fn skip_if_denied(&mut self, error: ClientError, depth: usize) -> Result<(), ClientError> {
        if depth == 0 || !error.is_denied() {
            return Err(error);
        }
        self.status = exit::DENIED.into();
        self.skipped(&error.to_string());
        Ok(())
    }

    /// Replaces the target only by a complete file.
    fn store(
        &mut self,
        copy: &PendingCopy,
        size: u64,
        content: &mut FileStream<'_>,
        partial: &mut PartialFiles,
    ) -> anyhow::Result<()> {
        let PendingCopy { path, target, permissions, mask, .. } = copy;
        if target.symlink_metadata().is_ok_and(|existing| !existing.is_file()) {
            return Err(cannot_write(
                target,
                &"it is not a regular file; the destination '-' is standard output",
            ));
        }
        let directory = target.parent().unwrap_or(target);
        let mut file =
            partial.create(directory, permissions & mask).map_err(|error| cannot_write(target, &error))?;
        self.download(path, size, content, file.as_file_mut())?;
        file.into_temp_path().persist(target).map_err(|failed| cannot_write(target, &failed.error))
    }

    fn download(
        &mut self,
        path: &str,
        size: u64,
        content: &mut FileStream<'_>,
        output: &mut impl Write,
    ) -> anyhow::Result<()> {
        let mut buffer = vec![0; size.min(BUFFER_BYTES) as usize];
        let mut done = 0;
        loop {
            let count = content
                .read(&mut buffer)
                .map_err(|problem| InterruptedFile { path: path.to_owned(), problem })?;
            if count == 0 {
                return Ok(output.flush()?);
            }
            output.write_all(&buffer[..count])?;
            done += count as u64;
            self.progress.update(
                &format!("{} of {} {path}", units::size(done), units::size(size)),
                done,
                size,
            );
        }
    }
}

/// A terminal that shows the file of a task.
struct FilteredOutput<W> {
    output: W,
    filter: LogFilter,
}

impl<W: Write> Write for FilteredOutput<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.output.write_all(self.filter.pass(bytes).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

/// Returns the name of an entry, unless it could lead out of the destination: the agent may be compromised.
pub(super) fn plain_name(entry: &FileEntry) -> anyhow::Result<&str> {
    match entry.name.as_str() {
        name if matches!(name, "" | "." | "..") || name.contains('/') || name.len() > MAX_PATH_BYTES => {
            Err(anyhow!("the agent lists the invalid name '{name}'"))
        }
        name => Ok(name),
    }
}

/// Returns the permissions of an entry as a number.
pub(super) fn permission_bits(entry: &FileEntry) -> u32 {
    entry.mode.bytes().skip(1).take(9).fold(0, |mode, bit| mode << 1 | u32::from(bit != b'-'))
}

/// Returns the permissions that the content of a directory with this mode can have in a copy.
///
/// The local directory may exist already with another mode, so each file must keep out those who could not reach it.
pub(super) fn mask_below(mode: u32) -> u32 {
    // The lowest bit of each class permits the search of a directory.
    0o700 | ((mode & 0o011) * 0o7)
}

/// Creates a directory with its parents, unless it exists. The umask applies to the mode.
fn create_directory(path: &Path, mode: u32) -> io::Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    DirBuilder::new().recursive(true).mode(mode | 0o700).create(path)
}

/// Describes an entry that cannot be copied because it is no regular file.
pub(super) fn obstacle(entry: &FileEntry) -> String {
    let link = entry.link.as_ref().map_or("a link".to_owned(), |target| format!("a link to '{target}'"));
    match entry.mode.chars().next() {
        Some('d') => format!("{link}, which forms a cycle"),
        Some('l') => format!("{link}, whose target is missing or outside the sandbox"),
        _ => "a special file".to_owned(),
    }
}

fn cannot_write(path: &Path, error: &dyn std::fmt::Display) -> anyhow::Error {
    anyhow!("cannot write {}: {error}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listed_names_cannot_leave_the_destination() {
        for (name, is_plain) in [("..a", true), ("..", false), ("/etc/passwd", false), ("a/../../b", false)] {
            assert_eq!(
                plain_name(&FileEntry { name: name.into(), ..FileEntry::default() }).is_ok(),
                is_plain,
                "{name}"
            );
        }
    }
}
