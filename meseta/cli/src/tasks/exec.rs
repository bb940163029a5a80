//! `meseta exec` and `meseta task attach`: run a command in the container of a task, or connect to the task
//! itself.

use std::process::ExitCode;

use anyhow::bail;
use api::jobs::exit_status::SIGNALED;
use api::tasks::FoundTask;
use clap::Args;
use client::Client;
use client::session::OpenConsole;
use protocol::wire::v1::TtyInfo;
use protocol::{CommandInfo, TaskState};

use super::console::{self, ConsoleEnd, terminal_type, window_size};
use super::container::{ContainerFlags, ReachedContainer};
use super::flags::{Assignments, parse_variables};
use super::lookup::{NamedTasks, is_active};
use crate::exit::{self, usage};
use crate::output::print_progress;

/// The arguments of `meseta exec`.
#[derive(Debug, Args)]
pub struct ExecArgs {
    #[command(flatten)]
    target: ContainerArgs,
    /// Program to run, and its arguments
    #[arg(value_name = "PROGRAM", trailing_var_arg = true)]
    program: Vec<String>,
    /// Pass the standard input to the command
    #[arg(short, long)]
    interactive: bool,
    /// Give the command a terminal
    #[arg(short, long)]
    tty: bool,
    /// Set an extra environment variable; may be repeated
    #[arg(short, long, value_name = "NAME[=VALUE]", value_parser = parse_variables)]
    env: Vec<Assignments>,
    /// User to run the command as (default: the task's user)
    #[arg(short, long)]
    user: Option<String>,
}

/// The arguments of `meseta task attach`.
#[derive(Debug, Args)]
pub struct AttachArgs {
    #[command(flatten)]
    target: ContainerArgs,
    /// Pass the standard input to the task's terminal; Ctrl-P Ctrl-Q detaches
    #[arg(long, default_value_t = true)]
    stdin: bool,
}

/// The arguments that select a running task and the way to it.
#[derive(Debug, Args)]
struct ContainerArgs {
    /// A task ID, ID prefix, task name or job name
    #[arg(value_name = "TASK")]
    name: String,
    #[command(flatten)]
    flags: ContainerFlags,
}

/// The parts of this process that a command in a container gets, besides the output.
#[derive(Clone, Copy, Debug)]
pub(super) struct LocalStreams {
    pub(super) has_input: bool,
    pub(super) has_terminal: bool,
}

/// Runs a command in a container with the streams and the signals of this process, and returns its exit status.
pub(super) fn run_in(
    container: &ReachedContainer,
    mut command: CommandInfo,
    streams: LocalStreams,
) -> anyhow::Result<u8> {
    if streams.has_terminal {
        command.environment.0.insert(0, ("TERM".to_owned(), terminal_type()));
    }
    let terminal = streams.has_terminal.then(|| TtyInfo { window_size: window_size() });
    let OpenConsole { mut console, output } = container.launch(&command, terminal)?;
    console.has_input = streams.has_input;
    finish(crate::block_on(console::run(&console, output))?, || console::session_status(&console))
}

impl ExecArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let command = self.command()?;
        let container = self.target.flags.reach(&self.target.name)?;
        let streams = LocalStreams { has_input: self.interactive, has_terminal: self.tty };
        run_in(&container, command, streams).map(ExitCode::from)
    }

    fn command(&self) -> anyhow::Result<CommandInfo> {
        let Some(program) = self.program.first() else {
            return Err(usage("expected a task and a program, such as 'meseta exec -it web -- sh'"));
        };
        let mut command = CommandInfo::argv(program, &self.program);
        command.environment.0.extend(Assignments::merge(&self.env));
        command.user.clone_from(&self.user);
        Ok(command)
    }
}

impl AttachArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let container = self.target.flags.reach(&self.target.name)?;
        let OpenConsole { mut console, output } = container.attach()?;
        if self.stdin {
            match console.check_input() {
                Ok(()) => {
                    console.has_input = true;
                    print_progress("task attach", "Ctrl-P Ctrl-Q detaches");
                }
                Err(error) => print_progress("task attach", &format!("showing only the output. {error}")),
            }
        }
        finish(crate::block_on(console::run(&console, output))?, || {
            task_status(&container.client, &container.task)
        })
        .map(ExitCode::from)
    }
}

fn finish(end: ConsoleEnd, status: impl FnOnce() -> anyhow::Result<i32>) -> anyhow::Result<u8> {
    let status = match end {
        ConsoleEnd::Exited => status()?,
        ConsoleEnd::Detached => 0,
        ConsoleEnd::Interrupted(signal) => SIGNALED + signal as i32,
        ConsoleEnd::Failed(error) => return Err(error),
    };
    Ok(u8::try_from(status).unwrap_or(exit::FAILED))
}

/// Waits until the master reports the end of a task whose container has ended.
fn task_status(client: &Client, task: &FoundTask) -> anyhow::Result<i32> {
    loop {
        let named = NamedTasks::find(client, task.id.as_str(), Some(task.framework_id.as_str()))?;
        let now = &named.only()?.task;
        if !is_active(now.state) {
            return Ok(now.exit_status.unwrap_or(i32::from(now.state != TaskState::Finished)));
        }
        if now.container_id != task.container_id {
            bail!("the task has ended, and its framework has started it again");
        }
        client.pause();
    }
}
