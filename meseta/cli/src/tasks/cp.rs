//! `meseta cp`: copies files and directories from the sandbox of a task.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::ExitCode;

use super::leader::{CONNECTION_FLAGS, client, load_flags};
use super::{Command, CommandError, print_progress};
use crate::exit::{self, usage};
use crate::flags::FlagGroup;
use crate::master_client::{FileEntry, SandboxClient, TaskSandbox};
use crate::output::{Progress, units};
use crate::runtime;
use crate::tasks::{self, FRAMEWORK_FLAG, TaskEntry};

pub const COMMAND: Command = Command {
    name: "cp",
    synopsis: "TASK:PATH [FILE|DIR|-] [flags]",
    actions: &[],
    summary: "copy files from the sandbox of a task",
    flags: &[FlagGroup { title: "Tasks", flags: &[FRAMEWORK_FLAG] }, CONNECTION_FLAGS],
    hidden: false,
    run,
};

/// Maximum depth of directories. Links within a sandbox are followed, and may form a cycle.
const MAX_DEPTH: usize = 32;
const BUFFER_BYTES: usize = 64 << 10;

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    let (source, destination) = match flags.words()[..] {
        [source] => (source, "."),
        [source, destination] => (source, destination),
        _ => return Err(usage("expected TASK:PATH and a destination, such as 'meseta cp build:out.tar .'")),
    };
    // IDs of tasks may contain colons, but no slashes.
    let colon = source.split('/').next().and_then(|start| start.rfind(':'));
    let colon = colon.ok_or_else(|| {
        usage("expected TASK:PATH first; files get into a sandbox with 'meseta run --file'")
    })?;
    let (name, path) = (&source[..colon], source[colon + 1..].trim_end_matches('/'));
    if path.starts_with('/') {
        return Err(usage("the path must be relative to the sandbox of the task"));
    }
    let mut client = client(&flags)?;
    let found = runtime::block_on(tasks::find(&mut client, name, flags.text("framework"), true))?;
    let tasks = sources(name, found)?;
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
        return Err(usage(format!("{}, {advice}", tasks::ambiguity(name, &tasks))));
    } else {
        transfer.copy_from_all(&tasks, path, Path::new(destination));
    }
    Ok(transfer.status)
}

/// Returns the tasks to copy from: the newest one of each instance of a job, or else the only one with the name.
fn sources(name: &str, mut tasks: Vec<TaskEntry>) -> Result<Vec<TaskEntry>, CommandError> {
    let is_job = tasks.iter().any(TaskEntry::is_of_current_job);
    let has_active = tasks.iter().any(TaskEntry::is_active);
    if is_job {
        tasks.retain(TaskEntry::is_of_current_job);
    } else if has_active {
        tasks.retain(TaskEntry::is_active);
    }
    if is_job || !has_active {
        tasks = tasks::newest_of_each_instance(tasks);
    }
    if !is_job && tasks.len() > 1 {
        return Err(usage(tasks::ambiguity(name, &tasks)));
    }
    tasks.sort_by_key(|task| task.instance().index);
    Ok(tasks)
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
    fn copy_to(&mut self, path: &str, destination: &str) -> Result<(), CommandError> {
        let entry = self.describe(path)?;
        if destination == "-" {
            let is_closed_pipe = |error: &CommandError| {
                error
                    .downcast_ref::<io::Error>()
                    .is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
            };
            return match self.download(path, &entry, &mut io::stdout().lock()) {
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

    fn copy_into(&mut self, path: &str, entry: &FileEntry, directory: &Path) -> Result<(), CommandError> {
        fs::create_dir_all(directory).map_err(|error| cannot_write(directory, &error))?;
        self.copy(path, entry, &directory.join(plain_name(entry)?), 0)
    }

    /// Copies a path of each task into a subdirectory with the task's index. A failure does not affect the other tasks.
    fn copy_from_all(&mut self, tasks: &[TaskEntry], path: &str, directory: &Path) {
        let mut copied = 0;
        for task in tasks {
            self.sandbox = task.sandbox();
            let own = directory.join(task.instance().index.to_string());
            match self.describe(path).and_then(|entry| self.copy_into(path, &entry, &own)) {
                Ok(()) => copied += 1,
                Err(error) => {
                    self.status = exit::status_of(&error).into();
                    self.report_skipped(&format!("{}: {error}", task.id));
                }
            }
        }
        self.progress.erase();
        let pattern = directory.join("INDEX");
        print_progress(
            COMMAND.name,
            &format!("copied from {copied} of {} tasks to {}", tasks.len(), pattern.display()),
        );
    }

    /// Returns the entry of a path. The sandbox itself has the name of its task.
    fn describe(&mut self, path: &str) -> Result<FileEntry, CommandError> {
        if matches!(path, "" | ".") {
            return Ok(FileEntry {
                name: self.sandbox.task_id.clone(),
                mode: "d".to_owned(),
                ..FileEntry::default()
            });
        }
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        let entries = self.files.browse(&self.sandbox, directory)?;
        Ok(entries.into_iter().find(|entry| entry.name == name).ok_or_else(|| self.sandbox.missing(path))?)
    }

    fn copy(
        &mut self,
        path: &str,
        entry: &FileEntry,
        target: &Path,
        depth: usize,
    ) -> Result<(), CommandError> {
        let special = || format!("{path} is a special file, or a link that leaves the sandbox");
        match entry.mode.chars().next() {
            Some('-') => return self.copy_file(path, entry, target),
            Some('d') if depth == MAX_DEPTH => {
                return Err(format!("{path} is nested too deeply; do links form a cycle?").into());
            }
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
                            self.report_skipped(&error.to_string());
                        }
                        copied => copied?,
                    }
                }
            }
            _ if depth == 0 => return Err(special().into()),
            _ => self.report_skipped(&special()),
        }
        Ok(())
    }

    fn report_skipped(&mut self, reason: &str) {
        self.progress.erase();
        print_progress(COMMAND.name, &format!("skipped: {reason}"));
    }

    /// Replaces the target only by a complete file.
    fn copy_file(&mut self, path: &str, entry: &FileEntry, target: &Path) -> Result<(), CommandError> {
        if target.is_symlink() || (target.exists() && !target.is_file()) {
            return Err(cannot_write(
                target,
                &"it is not a regular file; the destination '-' is standard output",
            ));
        }
        let partial = target.with_file_name(format!(".meseta-cp-{}", std::process::id()));
        let mode = entry.mode.bytes().skip(1).take(9).fold(0, |mode, bit| mode << 1 | u32::from(bit != b'-'));
        let mut file = File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(&partial)
            .map_err(|error| cannot_write(target, &error))?;
        let copied = self.download(path, entry, &mut file).and_then(|()| Ok(fs::rename(&partial, target)?));
        if copied.is_err() {
            fs::remove_file(&partial)?;
        }
        copied
    }

    fn download(
        &mut self,
        path: &str,
        entry: &FileEntry,
        output: &mut impl Write,
    ) -> Result<(), CommandError> {
        let mut content = self.files.download(&self.sandbox, path, entry.size)?;
        let (mut buffer, mut done) = (vec![0; BUFFER_BYTES], 0);
        loop {
            let count = content
                .read(&mut buffer)
                .map_err(|error| format!("the transfer of {path} was interrupted: {error}"))?;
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

/// Returns the name of an entry, unless it could lead out of the destination: the agent may be compromised.
fn plain_name(entry: &FileEntry) -> Result<&str, String> {
    match entry.name.as_str() {
        name if matches!(name, "" | "." | "..") || name.contains('/') => {
            Err(format!("the agent lists the invalid name '{name}'"))
        }
        name => Ok(name),
    }
}

fn cannot_write(path: &Path, error: &dyn std::fmt::Display) -> CommandError {
    format!("cannot write {}: {error}", path.display()).into()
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
