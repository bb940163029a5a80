//! `meseta task cp`: copies files and directories from the sandbox of a task.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{anyhow, bail};
use api::ErrorCode;
use api::jobs::{JobDetails, JobId};
use api::sandboxes::FileEntry;
use clap::{Args, ValueHint};
use client::{Client, SandboxClient, TaskSandbox};
use protocol::notation::counted;

use super::lookup::{FrameworkArg, NamedTasks, TaskEntry};
use super::scheduler::SchedulerArgs;
use crate::exit::{self, not_found, usage};
use crate::output::{LogFilter, Progress, print_progress, units};

/// Maximum depth of directories. Links within a sandbox are followed, and may form a cycle.
pub(super) const MAX_DEPTH: usize = 32;
const BUFFER_BYTES: usize = 64 << 10;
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
            files: SandboxClient::new(client),
            sandbox: tasks[0].sandbox(),
            progress: Progress::transient(),
            status: ExitCode::SUCCESS,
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
        Ok(transfer.status)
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

struct SandboxCopy {
    files: SandboxClient,
    sandbox: TaskSandbox,
    progress: Progress,
    /// A failure if a part of a directory may not be read.
    status: ExitCode,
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
            return match self.print(path, &entry) {
                Err(error) if is_closed_pipe(&error) => Ok(()),
                result => result,
            };
        }
        let target = Path::new(destination);
        if target.is_dir() || destination.ends_with('/') {
            return self.copy_into(path, &entry, target);
        }
        self.copy(path, &entry, target, 0)
    }

    /// Writes a file to standard output. A terminal gets only its text and its colors.
    fn print(&mut self, path: &str, entry: &FileEntry) -> anyhow::Result<()> {
        let mut output = io::stdout().lock();
        if !output.is_terminal() {
            return self.download(path, entry, &mut output);
        }
        let mut terminal = FilteredOutput { output, filter: LogFilter::default() };
        let downloaded = self.download(path, entry, &mut terminal);
        terminal.output.write_all(terminal.filter.reset_style().as_bytes())?;
        downloaded
    }

    fn copy_into(&mut self, path: &str, entry: &FileEntry, directory: &Path) -> anyhow::Result<()> {
        fs::create_dir_all(directory).map_err(|error| cannot_write(directory, &error))?;
        self.copy(path, entry, &directory.join(plain_name(entry)?), 0)
    }

    /// Copies a path of each task into a subdirectory with the task's index. A failure does not affect the
    /// other tasks.
    fn copy_from_all(&mut self, tasks: &[&TaskEntry], missing: usize, path: &str, directory: &Path) {
        let mut copied = 0;
        for task in tasks {
            self.sandbox = task.sandbox();
            let own = directory.join(task.slot().index.to_string());
            match self.describe(path).and_then(|entry| self.copy_into(path, &entry, &own)) {
                Ok(()) => copied += 1,
                Err(error) => {
                    self.status = exit::status_of(&error).into();
                    self.report_skipped(&format!("{}: {error:#}", task.task.id));
                }
            }
        }
        self.progress.erase();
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
                mode: "d".to_owned(),
                ..FileEntry::default()
            });
        }
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        let entries = self.files.browse(&self.sandbox, directory)?;
        Ok(entries.into_iter().find(|entry| entry.name == name).ok_or_else(|| self.sandbox.missing(path))?)
    }

    fn copy(&mut self, path: &str, entry: &FileEntry, target: &Path, depth: usize) -> anyhow::Result<()> {
        let special = || format!("{path} is a special file, or a link that leaves the sandbox");
        match entry.mode.chars().next() {
            Some('-') => return self.copy_file(path, entry, target),
            Some('d') if depth == MAX_DEPTH => bail!("{path} is nested too deeply; do links form a cycle?"),
            Some('d') if depth > 0 && target.is_symlink() => {
                return Err(cannot_write(target, &"it is a link"));
            }
            Some('d') => {
                let children = self.files.browse(&self.sandbox, path)?;
                fs::create_dir_all(target).map_err(|error| cannot_write(target, &error))?;
                for child in children {
                    let name = plain_name(&child)?;
                    let path = format!("{path}/{name}");
                    match self.copy(path.trim_start_matches('/'), &child, &target.join(name), depth + 1) {
                        Err(error) if exit::status_of(&error) == exit::DENIED => {
                            self.status = exit::DENIED.into();
                            self.report_skipped(&format!("{error:#}"));
                        }
                        copied => copied?,
                    }
                }
            }
            _ if depth == 0 => bail!(special()),
            _ => self.report_skipped(&special()),
        }
        Ok(())
    }

    fn report_skipped(&mut self, reason: &str) {
        self.progress.erase();
        print_progress("task cp", &format!("skipped: {reason}"));
    }

    /// Replaces the target only by a complete file.
    fn copy_file(&mut self, path: &str, entry: &FileEntry, target: &Path) -> anyhow::Result<()> {
        if target.is_symlink() || (target.exists() && !target.is_file()) {
            return Err(cannot_write(
                target,
                &"it is not a regular file; the destination '-' is standard output",
            ));
        }
        let partial = target.with_file_name(format!(".meseta-cp-{}", std::process::id()));
        let mut file = File::options()
            .write(true)
            .create_new(true)
            .mode(permission_bits(entry))
            .open(&partial)
            .map_err(|error| cannot_write(target, &error))?;
        let copied = self.download(path, entry, &mut file).and_then(|()| Ok(fs::rename(&partial, target)?));
        if copied.is_err() {
            fs::remove_file(&partial)?;
        }
        copied
    }

    fn download(&mut self, path: &str, entry: &FileEntry, output: &mut impl Write) -> anyhow::Result<()> {
        let mut content = self.files.download(&self.sandbox, path, entry.size)?;
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut done = 0;
        loop {
            let count = content
                .read(&mut buffer)
                .map_err(|error| anyhow!("the transfer of {path} was interrupted: {error}"))?;
            if count == 0 {
                return Ok(output.flush()?);
            }
            output.write_all(&buffer[..count])?;
            done += count as u64;
            self.progress.update(
                &format!("{} of {} {path}", units::size(done), units::size(entry.size)),
                done,
                entry.size,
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
        name if matches!(name, "" | "." | "..") || name.contains('/') => {
            Err(anyhow!("the agent lists the invalid name '{name}'"))
        }
        name => Ok(name),
    }
}

/// Returns the permissions of an entry as a number.
pub(super) fn permission_bits(entry: &FileEntry) -> u32 {
    entry.mode.bytes().skip(1).take(9).fold(0, |mode, bit| mode << 1 | u32::from(bit != b'-'))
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
