//! Writes the configuration files of a task, and rewrites them while it runs.
//!
//! The task chooses all paths. That is safe only because this process has exactly the rights of the task. Outside of an
//! OCI runtime, it has other rights, and writes only to the paths that the agent has named.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{PermissionsExt, fchown, symlink};
use std::path::{Path, PathBuf};

use protocol::TaskInfo;
use protocol::container::TaskRuntime;
use protocol::task_files::{ConfiguredFile, FileBody, FilesOrder, FilesReceipt, RenderError, TaskFiles};

use super::launch::LaunchContext;
use super::setup::{has_rights_of, sandbox_of};
use crate::error::LaunchFailure;
use crate::process;

/// The reason why a task lacks its configuration files.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TaskFilesError {
    #[error(
        "this agent runs the task in Docker or another runtime, where it cannot have 'files'; use volumes"
    )]
    OtherRights,
    #[error(
        "a task in an OCI runtime such as gVisor cannot get a signal for new files; use on_change = \"update\""
    )]
    SignalInRuntime,
    #[error("files with secrets need the isolator 'filesystem/linux' on an agent that runs as root")]
    NoMounts,
    #[error(transparent)]
    Render(#[from] RenderError),
    #[error("cannot write the file '{path}': {source}")]
    Write { path: String, source: io::Error },
}

/// The content of a file.
#[derive(PartialEq)]
struct RenderedFile {
    content: Vec<u8>,
    /// Whether it depends on a private text or a private variable.
    is_private: bool,
}

/// The files that a task has now. It has no `Debug`, because the contents are secret.
#[derive(Default)]
pub(super) struct WrittenFiles {
    description: TaskFiles,
    /// The last contents that were written completely.
    contents: Vec<RenderedFile>,
    sandbox: PathBuf,
    env: Vec<(String, String)>,
    /// The same variables without the private ones.
    public_env: Vec<(String, String)>,
    /// The files that were launched with private texts.
    private_paths: BTreeSet<String>,
    /// The places of the files by their paths in the container, if this process is outside of it.
    outer_paths: Option<BTreeMap<PathBuf, PathBuf>>,
    /// The files in memory to which links in the sandbox lead.
    anonymous: Vec<File>,
}

impl WrittenFiles {
    /// Writes the files of a task that is about to start.
    pub(super) fn prepare(
        &mut self,
        task: &mut TaskInfo,
        context: &LaunchContext,
    ) -> Result<(), LaunchFailure> {
        let Some(mut files) = task.files.take() else { return Ok(()) };
        let command = task.command.as_ref().ok_or(LaunchFailure::NoCommand)?;
        if let TaskRuntime::Docker { files: paths, .. } = &context.runtime
            && files.are_mounted
        {
            self.outer_paths = Some(paths.clone());
        } else if !has_rights_of(command, context)? {
            return Err(TaskFilesError::OtherRights.into());
        }
        self.sandbox = sandbox_of(context);
        self.public_env.clone_from(&command.environment.0);
        let sandbox = ("MESOS_SANDBOX".to_owned(), self.sandbox.to_string_lossy().into_owned());
        self.public_env.push(sandbox.clone());
        self.env.clone_from(&command.environment.0);
        // A template names the cluster's secrets in another way, and never gets credentials.
        let private =
            command.secrets.iter().filter(|one| one.reference.is_none() && !one.name.starts_with("MESETA_"));
        self.env.extend(
            private.filter_map(|one| Some((one.name.clone(), one.value.as_ref()?.reveal().to_owned()))),
        );
        self.env.push(sandbox);
        for file in &mut files.files {
            if file.reveal_private_texts(|reference| command.private_text(reference)) {
                self.private_paths.insert(file.path.clone());
            }
        }
        self.write_all(*files)?;
        Ok(())
    }

    /// Carries out an order for the task whose command has this process ID.
    pub(super) fn rewrite(&mut self, order: FilesOrder, pid: i32) -> FilesReceipt {
        let mut files = TaskFiles { are_mounted: self.description.are_mounted, ..order.files };
        for (name, value) in files.secrets.iter_mut().filter(|(_, value)| value.is_none()) {
            *value = self.description.secrets.get(name).cloned().flatten();
        }
        // Only the paths of the launch have passed its checks, and have mounts.
        files.files.retain(|file| self.description.files.iter().any(|old| old.path == file.path));
        let result = if order.signal.is_some() && self.outer_paths.is_some() {
            Err(TaskFilesError::SignalInRuntime)
        } else {
            self.write_all(files)
        };
        if let Some(signal) = order.signal.filter(|_| matches!(result, Ok(true))) {
            process::signal_process(pid, &signal);
        }
        FilesReceipt { files_digest: order.digest, failure: result.err().map(|error| error.to_string()) }
    }

    fn render(&self, files: &TaskFiles, file: &ConfiguredFile) -> Result<RenderedFile, RenderError> {
        let result = files.render(file, &self.env);
        let is_private = self.private_paths.contains(&file.path)
            || (self.env != self.public_env && result != files.render(file, &self.public_env));
        let content = result.map_err(|error| if is_private { error.without_details() } else { error })?;
        Ok(RenderedFile { content, is_private })
    }

    /// Renders all files before it writes the first one. Returns whether any has changed.
    fn write_all(&mut self, files: TaskFiles) -> Result<bool, TaskFilesError> {
        let contents =
            files.files.iter().map(|file| self.render(&files, file)).collect::<Result<Vec<_>, _>>()?;
        let old = std::mem::take(&mut self.contents);
        for (index, file) in
            files.files.iter().enumerate().filter(|(index, _)| old.get(*index) != contents.get(*index))
        {
            let mut path = self.sandbox.join(&file.path);
            if let Some(paths) = &self.outer_paths {
                path = paths.get(&path).ok_or(TaskFilesError::OtherRights)?.clone();
            }
            let failed = |source| TaskFilesError::Write { path: file.path.clone(), source };
            let is_secret = !files.secrets.is_empty() && !matches!(file.body, FileBody::Literal(_));
            if !files.are_mounted {
                if is_secret && !process::shares_descriptors() {
                    return Err(TaskFilesError::NoMounts);
                }
                self.create(&path, is_secret).map_err(failed)?;
            }
            let RenderedFile { content, is_private } = &contents[index];
            // The whole team can read the other files of a sandbox.
            let mode = if *is_private && !files.are_mounted { file.mode & 0o700 } else { file.mode };
            write(&path, file, mode, content).map_err(failed)?;
        }
        self.description = files;
        self.contents = contents;
        Ok(self.contents != old)
    }

    /// Creates a file on an agent that cannot mount. Secrets must stay out of the sandbox, whose files outlast the task.
    fn create(&mut self, path: &Path, is_secret: bool) -> io::Result<()> {
        fs::create_dir_all(path.parent().unwrap_or(path))?;
        let target = fs::read_link(path).ok();
        if self.anonymous.iter().any(|file| target == Some(descriptor_path(file))) {
            return Ok(());
        }
        if path.symlink_metadata().is_ok() {
            fs::remove_file(path)?;
        }
        if !is_secret {
            return File::create_new(path).map(drop);
        }
        // A descriptor for writing would keep the task from executing the file.
        let writable = process::anonymous_file()?;
        let file = File::open(descriptor_path(&writable))?;
        symlink(descriptor_path(&file), path)?;
        self.anonymous.push(file);
        Ok(())
    }
}

fn descriptor_path(file: &File) -> PathBuf {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()).into()
}

/// Replaces the content in place, because the file may be a mount point.
fn write(path: &Path, description: &ConfiguredFile, mode: u32, content: &[u8]) -> io::Result<()> {
    // The task may have replaced the path by a link to this program, which opening the file detects.
    process::open_at_once(OpenOptions::new().read(true), path)?
        .set_permissions(Permissions::from_mode(mode | 0o200))?;
    let mut file = process::open_at_once(OpenOptions::new().write(true), path)?;
    file.write_all(content)?;
    file.set_len(content.len() as u64)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    fchown(&file, description.uid, description.gid).map_err(|error| {
        io::Error::new(
            error.kind(),
            format!("{error}; only root in an image on an agent with root can choose 'uid' and 'gid'"),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Renders a template in a task with the private variable `KEY`.
    fn render(template: &str) -> Result<RenderedFile, RenderError> {
        let written = WrittenFiles { env: vec![("KEY".into(), "hunter2".into())], ..WrittenFiles::default() };
        let file = ConfiguredFile {
            path: "conf".to_owned(),
            body: FileBody::Template(template.to_owned()),
            variables: BTreeMap::new(),
            mode: 0o444,
            uid: None,
            gid: None,
        };
        written.render(&TaskFiles::default(), &file)
    }

    #[test]
    fn private_variable_makes_its_file_private_and_stays_out_of_errors() {
        assert!(render("{{ env.KEY | default('') }}").unwrap().is_private);
        assert!(!render("{{ 1 }}").unwrap().is_private);
        let error = |template| render(template).err().unwrap().to_string();
        assert!(!error("{{ service(env.KEY) }}").contains("hunter2"));
        assert!(error("{{ service('db') }}").contains("db"));
    }
}
