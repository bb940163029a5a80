//! Runs the command of a job with steps under a step server.
//!
//! Only the server knows which processes belong to the script and which to steps, so it delivers all signals except the
//! final SIGKILL. It gets its orders through a pipe, which holds them until the server has started.

use std::fs::File;
use std::io::Write;
use std::os::fd::{AsRawFd, OwnedFd};

use protocol::container::TaskRuntime;
use protocol::job_access::PROGRAM_VARIABLE;
use protocol::steps::{ORDERS_VARIABLE, SERVER_COMMAND, ServerOrder};
use protocol::{Command, CommandInfo, TaskInfo};

use super::launch::{LaunchContext, SHELL};
use crate::error::LaunchFailure;
use crate::process;

#[derive(Debug)]
pub(super) struct StepServer {
    program: String,
    reader: OwnedFd,
    writer: File,
}

impl StepServer {
    /// Returns `None` for a task without steps.
    pub(super) fn of(task: &TaskInfo, context: &LaunchContext) -> Result<Option<Self>, LaunchFailure> {
        if !task.execution.has_steps {
            return Ok(None);
        }
        let variable = context.environment.iter().rfind(|(name, _)| name == PROGRAM_VARIABLE);
        let is_direct = !matches!(context.runtime, TaskRuntime::Docker { .. });
        let (_, program) = variable.filter(|_| is_direct).ok_or(LaunchFailure::NoStepServer)?;
        let (writer, reader) = tokio::net::unix::pipe::pipe().map_err(LaunchFailure::OrderPipe)?;
        Ok(Some(Self {
            program: program.to_string_lossy().into_owned(),
            reader: reader.into_nonblocking_fd().map_err(LaunchFailure::OrderPipe)?,
            writer: writer.into_nonblocking_fd().map_err(LaunchFailure::OrderPipe)?.into(),
        }))
    }

    /// Returns the command line of a server that runs a command.
    pub(super) fn wrap(&self, info: &CommandInfo) -> CommandInfo {
        let mut words = vec![self.program.clone(), SERVER_COMMAND.to_owned()];
        match &info.command {
            Command::Shell(text) => words.extend([SHELL.to_owned(), "-c".to_owned(), text.clone()]),
            Command::Argv { path, arguments } => {
                words.push(path.clone());
                words.extend(arguments.iter().skip(1).cloned());
            }
        }
        CommandInfo {
            command: Command::Argv { path: self.program.clone(), arguments: words },
            ..info.clone()
        }
    }

    /// Gives the pipe to the process of the server.
    pub(super) fn connect(&self, command: &mut std::process::Command) -> Result<(), LaunchFailure> {
        let reader = self.reader.try_clone().map_err(LaunchFailure::OrderPipe)?;
        command.env(ORDERS_VARIABLE, reader.as_raw_fd().to_string());
        process::pass_descriptor(command, reader);
        Ok(())
    }

    pub(super) fn send(&self, order: &ServerOrder) {
        let order = serde_json::to_string(order).expect("an order must be valid JSON");
        if let Err(error) = (&self.writer).write_all(format!("{order}\n").as_bytes()) {
            tracing::warn!(%order, %error, "cannot send an order to the step server");
        }
    }
}
