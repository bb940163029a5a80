//! `meseta task`: describes a task and lists its files. Its other verbs have their own modules.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use client::{SandboxClient, TaskSandbox};

use super::lookup::{FrameworkArg, NamedTasks};
use super::scheduler::SchedulerArgs;
use super::{cp, exec, kill, ps};
use crate::output::{ListArgs, Listing, units};

/// The verbs of `meseta task`.
#[derive(Debug, Subcommand)]
pub enum TaskVerb {
    /// List tasks, newest first; this is the default
    List(ps::PsArgs),
    /// Describe a task, including why it ended
    Show(ShowTaskArgs),
    /// List a directory in a task's sandbox
    Files(FilesArgs),
    /// Copy files from the sandbox of a task
    Cp(cp::CopyArgs),
    /// Kill tasks, which their job may then replace
    Kill(kill::KillArgs),
    /// Connect to the output or the terminal of a task
    Attach(exec::AttachArgs),
}

/// The arguments of `meseta task show`.
#[derive(Debug, Args)]
pub struct ShowTaskArgs {
    /// A task ID, ID prefix, task name or job name
    #[arg(value_name = "TASK")]
    name: String,
    #[command(flatten)]
    framework: FrameworkArg,
    #[command(flatten)]
    list: ListArgs,
    #[command(flatten)]
    connection: SchedulerArgs,
}

/// The arguments of `meseta task files`.
#[derive(Debug, Args)]
pub struct FilesArgs {
    #[command(flatten)]
    task: ShowTaskArgs,
    /// Directory within the sandbox
    #[arg(value_name = "PATH")]
    directory: Option<String>,
}

impl TaskVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List(arguments) => arguments.run(),
            Self::Show(arguments) => arguments.run(),
            Self::Files(arguments) => arguments.run(),
            Self::Cp(arguments) => arguments.run(),
            Self::Kill(arguments) => arguments.run(),
            Self::Attach(arguments) => arguments.run(),
        }
    }
}

impl ShowTaskArgs {
    fn run(self) -> anyhow::Result<ExitCode> {
        let client = self.connection.connect()?;
        self.list.show(|| {
            let named = NamedTasks::find(&client, &self.name, self.framework.framework.as_deref())?;
            let task = &named.only()?.task;
            Ok(ps::task_listing(std::slice::from_ref(task)).only(task.id.as_str()))
        })
    }
}

impl FilesArgs {
    fn run(self) -> anyhow::Result<ExitCode> {
        let ShowTaskArgs { name, framework, list, connection } = self.task;
        let client = connection.connect()?;
        let mut sandboxes = SandboxClient::new(client.clone());
        list.show(|| {
            let sandbox = NamedTasks::find(&client, &name, framework.framework.as_deref())?.only()?.sandbox();
            // For one listing, a ticket and a further connection cost more than the relay.
            let sandbox = TaskSandbox { agent: None, ..sandbox };
            let mut listing = Listing::new(&["NAME", "SIZE", "AGE", "MODE"], &[]);
            for file in sandboxes.browse(&sandbox, self.directory.as_deref().unwrap_or_default())? {
                let age = units::age(Some(file.mtime as f64));
                listing.push([file.name.clone(), units::size(file.size), age, file.mode.clone()], &file);
            }
            Ok(listing)
        })
    }
}
