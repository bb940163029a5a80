//! `meseta host config`: checks and shows the configuration of a daemon without starting it.

use std::fmt;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Result, anyhow};
use clap::{Parser, ValueEnum};
use cli::exit::usage;
use cli::output::{Listing, print, print_progress};

use crate::flags::FlagValues;
use crate::program::Program;
use crate::{agent, master};

const EXPECTED: &str = "expected 'meseta host config check|show master|agent [FILE]'";

/// Check or show the configuration of a master or an agent.
#[derive(Debug, Parser)]
#[command(override_usage = "meseta host config check|show [master|agent] [FILE] [flags of the daemon]")]
pub struct ConfigArgs {
    /// Use 'check' to validate files, variables and flags, or 'show' to list each setting and its source.
    action: ConfigAction,
    /// The daemon, its TOML file, and its flags (default: each daemon with a file in /etc/meseta).
    #[arg(value_name = "ARGUMENT", trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ConfigAction {
    Check,
    Show,
}

/// A daemon that has a configuration file, and a predecessor in Mesos.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DaemonKind {
    Master,
    Agent,
}

impl DaemonKind {
    pub const ALL: [Self; 2] = [Self::Master, Self::Agent];

    /// Returns whether this host has a file for the daemon in `/etc/meseta`.
    pub fn has_configuration(self) -> bool {
        Path::new(&format!("/etc/meseta/{self}.toml")).exists()
    }

    /// Returns the daemon that a command runs.
    pub fn of_command(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|daemon| daemon.to_string() == name)
    }
}

impl fmt::Display for DaemonKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Master => "master",
            Self::Agent => "agent",
        })
    }
}

impl ConfigArgs {
    /// Parses the arguments, and leaves the flags of the daemon as they are.
    ///
    /// # Errors
    /// The first argument is no action.
    pub fn read(arguments: &[String]) -> Result<Self> {
        let words = ["config"].into_iter().chain(arguments.iter().map(String::as_str));
        Self::try_parse_from(words).map_err(|_| usage(EXPECTED))
    }

    /// Checks the configuration of each selected daemon, and prints the result.
    ///
    /// # Errors
    /// No daemon is selected, or a configuration is not valid.
    pub fn run(self, program: &Program) -> Result<ExitCode> {
        let first_flag = self.arguments.iter().take_while(|word| !word.starts_with('-')).count();
        let (words, flags) = self.arguments.split_at(first_flag);
        let daemons = selected_daemons(words);
        if daemons.is_empty() {
            return Err(usage(EXPECTED));
        }
        let mut flags = flags.to_vec();
        if let Some(file) = words.last().filter(|word| DaemonKind::of_command(word).is_none()) {
            flags.push(format!("--config={file}"));
        }
        for daemon in daemons {
            let values = check(daemon, &flags, program).map_err(|error| anyhow!("{daemon}: {error}"))?;
            for warning in &values.warnings {
                print_progress("host config", &format!("{daemon}: {warning}"));
            }
            match self.action {
                ConfigAction::Check => print(&format!("the configuration of the {daemon} is valid\n")),
                ConfigAction::Show => print(&table(&values)),
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn selected_daemons(words: &[String]) -> Vec<DaemonKind> {
    match words {
        [] => DaemonKind::ALL.into_iter().filter(|daemon| daemon.has_configuration()).collect(),
        // The name of a file such as `agent.toml` selects the daemon too.
        [first] | [first, _] => {
            let name = Path::new(first).file_stem().and_then(|name| name.to_str());
            name.and_then(DaemonKind::of_command).into_iter().collect()
        }
        _ => Vec::new(),
    }
}

/// Reads and checks the configuration of a daemon.
///
/// # Errors
/// The configuration is not valid.
pub fn check(daemon: DaemonKind, arguments: &[String], program: &Program) -> Result<FlagValues> {
    let values = match daemon {
        DaemonKind::Master => master::load_flags(arguments)?,
        DaemonKind::Agent => agent::load_flags(arguments)?,
    };
    let checked = match daemon {
        DaemonKind::Master => master::check_flags(&values, program),
        DaemonKind::Agent => agent::check_flags(&values),
    };
    checked.map_err(|error| values.explain(error))?;
    Ok(values)
}

fn table(values: &FlagValues) -> String {
    let mut listing = Listing::new(&["FLAG", "SOURCE", "VALUE"], &[]);
    for value in values.public().filter(|value| value.is_set()) {
        listing.push([value.name().to_owned(), value.origin.to_string(), value.text.clone()], &());
    }
    listing.text()
}
