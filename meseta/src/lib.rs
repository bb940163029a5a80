//! Meseta, a cluster manager: master, agent, local cluster and command line in one binary.
//!
//! The first argument selects a command. The command loads and checks its flags, runs, and returns the exit
//! code of the process. If it can't start, it prints one line that says why, and changes nothing.

#![allow(unreachable_pub, reason = "in a program, `pub` marks what a module offers to the others")]

mod bench;
mod commands;
mod console;
mod contexts;
mod exit;
mod flags;
mod heap;
mod logging;
mod master_client;
mod memory;
mod output;
mod run;
mod runtime;
mod security;
mod tasks;
mod tui;
mod version;
mod web;
mod work_dir;

use std::process::ExitCode;
use std::sync::OnceLock;

use allocator::{AllocatorFactory, SortOrder};

pub use heap::Heap;

/// Code that is compiled into the program, and that the flags of a master select by name.
#[derive(Clone, Copy, Debug, Default)]
pub struct Plugins {
    /// Further values of `--allocator`.
    pub allocators: &'static [&'static dyn AllocatorFactory],
    /// Further values of `--role_sorter` and `--framework_sorter`.
    pub sorters: &'static [&'static dyn SortOrder],
}

static PLUGINS: OnceLock<Plugins> = OnceLock::new();

/// Runs the command in the arguments of the process. Call it once, before any thread is started.
pub fn main(plugins: Plugins) -> ExitCode {
    PLUGINS.get_or_init(|| plugins);
    let arguments: Vec<String> =
        std::env::args_os().skip(1).map(|argument| argument.to_string_lossy().into_owned()).collect();
    let (command, arguments) = match commands::grammar::resolve(commands::old_names::expand(arguments)) {
        Ok(resolved) => resolved,
        Err(problem) => {
            commands::print_error("", &problem);
            return ExitCode::from(exit::USAGE);
        }
    };
    let (name, arguments) = (command.name, &arguments[..]);
    let own = commands::grammar::own_arguments(command, arguments);
    if own.iter().any(|argument| argument == "--help" || argument == "-h") {
        commands::print(&commands::help::page(command));
        return ExitCode::SUCCESS;
    }
    if own.iter().any(|argument| argument == "--version")
        && commands::grammar::flag_named(command, "version").is_none()
    {
        return commands::print_version();
    }
    if matches!(name, "agent" | "master")
        && let Err(error) = security::command_line::hide_join_token(name, arguments)
    {
        commands::print_error(
            command.name,
            &format!("other users can read --join_token in the process list: {error}"),
        );
    }
    match (command.run)(arguments) {
        Ok(code) => code,
        Err(error) => {
            commands::print_error(command.name, &error.to_string());
            // Source: Mesos, whose daemons exit with 1 if they cannot start.
            let is_daemon = matches!(name, "agent" | "master" | "local");
            ExitCode::from(if is_daemon { exit::FAILED } else { exit::status_of(&error) })
        }
    }
}
