//! The commands of the program, one file or folder each.

mod agent;
pub mod agents;
mod auth;
mod bench;
mod completion;
mod config;
mod context;
mod cp;
pub mod daemon;
mod dns;
mod environment;
mod exec;
mod fetch;
pub mod framework;
pub mod grammar;
pub mod help;
mod images;
mod inspect_journal;
pub mod job;
mod kill;
mod launch;
mod lb;
pub mod leader;
mod local;
mod logs;
mod maintenance;
mod man;
pub mod master;
mod masters;
mod mesos_flags;
mod migrate;
mod node;
mod offer;
pub mod old_names;
mod ps;
mod quota;
pub mod role;
mod run;
mod run_container;
mod run_options;
mod scheduler;
mod secret;
mod security_flags;
mod shared_flags;
mod table;
mod task;
mod token;
mod top;
mod tui;
mod ui;
mod version;
mod why;
mod zookeeper;

use std::error::Error;
use std::io::{self, Write as _};
use std::process::ExitCode;

use crate::contexts::{self, Contexts};
use crate::flags::{FlagError, FlagGroup, Flags};

pub use self::agent::{PreparedContainerizer, start as start_agent};
pub use self::daemon::random_seed;
pub use self::table::printable;
pub use self::version::print as print_version;

/// Error that ends a command. It is printed as one line.
pub type CommandError = Box<dyn Error>;

pub struct Command {
    pub name: &'static str,
    /// Arguments as the help shows them.
    pub synopsis: &'static str,
    /// Values of the first argument, with their arguments and descriptions.
    pub actions: &'static [(&'static str, &'static str)],
    /// Description for the list of commands, in one line.
    pub summary: &'static str,
    pub flags: &'static [FlagGroup],
    /// Whether the command is missing in the list, because only Meseta's own processes start it.
    pub hidden: bool,
    pub run: fn(&[String]) -> Result<ExitCode, CommandError>,
}

/// All commands. Each one that is not hidden also has a page in `help/pages.rs`.
pub const COMMANDS: &[&Command] = &[
    &local::COMMAND,
    &run::COMMAND,
    &ps::COMMAND,
    &logs::COMMAND,
    &exec::COMMAND,
    &exec::ATTACH,
    &kill::COMMAND,
    &cp::COMMAND,
    &top::COMMAND,
    &tui::COMMAND,
    &task::COMMAND,
    &framework::COMMAND,
    &role::COMMAND,
    &offer::COMMAND,
    &maintenance::COMMAND,
    &job::submit::SUBMIT,
    &job::submit::PLAN,
    &job::COMMAND,
    &lb::COMMAND,
    &dns::COMMAND,
    &scheduler::COMMAND,
    &context::COMMAND,
    &config::COMMAND,
    &migrate::COMMAND,
    &old_names::RESOLVE,
    &completion::COMMAND,
    &man::COMMAND,
    &completion::CANDIDATES,
    &master::COMMAND,
    &agent::COMMAND,
    &masters::COMMAND,
    &agents::COMMAND,
    &images::COMMAND,
    &token::COMMAND,
    &node::COMMAND,
    &secret::COMMAND,
    &quota::COMMAND,
    &why::COMMAND,
    &ui::COMMAND,
    &auth::COMMAND,
    &bench::COMMAND,
    &version::COMMAND,
    &help::COMMAND,
    &fetch::COMMAND,
    &launch::COMMAND,
    &inspect_journal::COMMAND,
];

pub fn find(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().copied().find(|command| command.name == name)
}

/// Prints an error on standard error, in one line.
pub fn print_error(command: &str, error: &str) {
    let space = if command.is_empty() { "" } else { " " };
    let line = format!("meseta{space}{command}: {}\n", printable(&error.replace('\n', " ")));
    // The exit code tells the result even if the terminal is closed.
    let _ = io::stderr().lock().write_all(line.as_bytes());
}

/// Prints the output of a command. A closed pipe (`meseta help | head`) is not an error.
pub fn print(text: &str) {
    let mut output = io::stdout().lock();
    let _ = output.write_all(text.as_bytes()).and_then(|()| output.flush());
}

/// Prints the progress of a command on standard error. The command continues if nobody reads it.
pub fn print_progress(command: &str, progress: &str) {
    let _ = io::stderr().lock().write_all(format!("meseta {command}: {}\n", printable(progress)).as_bytes());
}

/// Returns the masters that a flag names. Without `--master`, they are those of a context, whose login is used from now on, or
/// those of this host.
///
/// # Errors
/// An address is invalid, or the context does not exist.
fn master_addresses(flags: &Flags, name: &'static str) -> Result<Vec<String>, CommandError> {
    let is_named = match flags.text("context") {
        Some(_) => flags.origin(name) == Some("command line"),
        None => flags.is_set(name),
    };
    let named = (is_named || name != "master").then(|| parse_masters(flags, name)).transpose()?;
    if let (Some(masters), None) = (&named, flags.text("context")) {
        return Ok(masters.clone());
    }
    let contexts = Contexts::load()?;
    let Some(selected) = flags.text("context").map(Into::into).or_else(|| contexts.selected()) else {
        return contexts::local::masters();
    };
    let context = contexts.get(&selected)?;
    if let Some(token) = &context.token
        && std::env::var_os("MESETA_TOKEN").is_none_or(|token| token.is_empty())
    {
        crate::master_client::use_token(token);
    }
    Ok(named.unwrap_or_else(|| context.masters.clone()))
}

/// Returns the masters in the configuration of this host's agent, if this user can read one.
pub fn configured_masters() -> Option<Vec<String>> {
    parse_masters(&agent::load_flags(&[]).ok()?, "master").ok()
}

/// Parses a flag that names masters, as `host:port` separated by commas.
///
/// # Errors
/// The flag is missing, or an address is invalid.
fn parse_masters(flags: &Flags, name: &'static str) -> Result<Vec<String>, FlagError> {
    let invalid = || flags.invalid(name, "expected HOST:PORT, or several separated by commas");
    if let Some(advice) = zookeeper::master_advice(flags.required(name)?) {
        return Err(flags.invalid(name, advice));
    }
    let parts = flags.required(name)?.split(',').map(str::trim).filter(|part| !part.is_empty());
    let parse = |part: &str| {
        let address = part.strip_prefix("master@").unwrap_or(part);
        master::membership::parse_address(address).ok_or_else(invalid)
    };
    let addresses: Vec<_> = parts.map(parse).collect::<Result<_, _>>()?;
    if addresses.is_empty() { Err(invalid()) } else { Ok(addresses) }
}
