//! Meseta, a cluster manager: master, agent, local cluster and command line in one program.
//!
//! This crate joins the commands for users (`cli`) and the commands of the daemons (`daemon`), and adds what
//! the build provides: the version, the manual and the files of the web interface. A program with allocators or sorters
//! of its own passes them to [`main`].
#![cfg(target_os = "linux")]

mod topics;
mod version;
mod web;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Command, Subcommand as _};
use cli::{CommandLine, Installation, UserCommand};
use daemon::Program;

pub use daemon::{CrashSafeAllocator, Plugins};

/// Runs the command in the arguments of the process. Call it once, before any thread is started.
pub fn main(plugins: Plugins) -> ExitCode {
    daemon::report_panics();
    let arguments: Vec<OsString> = std::env::args_os().collect();
    if let Some(status) = cli::tasks::run_slurm_command(&arguments, daemon::configured_masters) {
        return status;
    }
    if let Some(status) = daemon::run_helper(arguments.get(1..).unwrap_or_default()) {
        return status;
    }
    // Not for helpers: the signals that tasks send to them, or that they pass on, are no faults of theirs.
    daemon::report_faults();
    let line = match CommandLine::read(commands, arguments) {
        Ok(line) => line,
        Err(error) => return cli::exit::report("", &error),
    };
    let program = Program { version: version::info(), web_files: web::FILES, plugins };
    if let Some(status) = daemon::run(&line, &program) {
        return status;
    }
    let installation = Installation {
        root: commands,
        configured_masters: daemon::configured_masters,
        topics: topics::TOPICS,
    };
    let result = line.parse::<UserCommand>().and_then(|command| command.run(&installation));
    result.unwrap_or_else(|error| cli::exit::report(line.typed_name(), &error))
}

/// Returns the tree of all commands.
fn commands() -> Command {
    daemon::add_commands(UserCommand::augment_subcommands(Command::new("meseta")))
}
