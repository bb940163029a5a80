//! `meseta cluster migrate`: translates the configuration of Mesos to command lines. It changes nothing.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Result, ensure};
use clap::Args;
use cli::arguments::old_names;
use cli::exit::usage;
use cli::output::{print, printable};

use crate::agent::{self, AgentFlags, PluginFlags};
use crate::config::DaemonKind;
use crate::flags::parsers::Names;
use crate::flags::{FlagError, FlagSources, FlagValues, shell_words};
use crate::master::MasterFlags;
use crate::master::zookeeper::{self, GuessedPeers};
use crate::node::logins::LoginFlags;
use crate::node::mesos_flags::quoted;

/// Convert an Apache Mesos configuration for use with Meseta.
#[derive(Debug, Args)]
pub struct MigrateArgs {
    /// A directory with the configuration, or a command line of mesos-master or mesos-agent (default: /etc).
    #[arg(value_name = "DIRECTORY | OLD COMMAND LINE", trailing_var_arg = true)]
    words: Vec<String>,
}

impl MigrateArgs {
    /// Takes the arguments as they are, because they may be a command line of Mesos.
    pub fn read(arguments: &[String]) -> Self {
        Self { words: arguments.to_vec() }
    }

    /// Prints the commands. The exit status is 1 if the operator has to complete one.
    ///
    /// # Errors
    /// The configuration cannot be found or read.
    pub fn run(self) -> Result<ExitCode> {
        let is_complete = match &self.words[..] {
            [] => of_directory(Path::new("/etc"))?,
            [directory] if Path::new(directory).is_dir() => of_directory(Path::new(directory))?,
            [line] => {
                let words = shell_words(line);
                of_command_line(
                    &words
                        .ok_or_else(|| usage("the line needs a shell; pass it without the outer quotes"))?,
                )?
            }
            [dashes, words @ ..] if dashes == "--" => of_command_line(words)?,
            words => of_command_line(words)?,
        };
        Ok(if is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

fn sources() -> FlagSources {
    FlagSources { is_daemon: true, lists_refusals: true, ..FlagSources::default() }
}

fn of_command_line(words: &[String]) -> Result<bool> {
    let (variables, command) = words.split_at(words.iter().take_while(|word| word.contains('=')).count());
    let Some(daemon) = command.first().and_then(old_names::command_of).and_then(DaemonKind::of_command)
    else {
        return Err(usage(
            "expected a directory such as /etc, or a command line of mesos-master or mesos-agent",
        ));
    };
    let assignments = variables.iter().filter_map(|word| word.split_once('='));
    let environment = assignments.map(|(name, value)| (name.into(), value.into())).collect();
    Ok(report(daemon, &command[1..], &FlagSources { environment, ..sources() })?)
}

/// Translates a copy of `/`, of `/etc`, or of the directory of one daemon.
fn of_directory(directory: &Path) -> Result<bool> {
    let only = old_names::command_of(directory);
    let etc = match only {
        Some(_) => directory.parent().unwrap_or(directory).to_owned(),
        None if directory.join("etc").is_dir() => directory.join("etc"),
        None => directory.to_owned(),
    };
    let mut results = Vec::new();
    for daemon in DaemonKind::ALL {
        let names: &[&str] = match daemon {
            DaemonKind::Master => &["mesos-master"],
            DaemonKind::Agent => &["mesos-agent", "mesos-slave"],
        };
        let exists = |name: &&str| etc.join(name).exists() || etc.join("default").join(name).exists();
        if only.is_none_or(|only| DaemonKind::of_command(only) == Some(daemon)) && names.iter().any(exists) {
            let directories = names.iter().map(|name| etc.join(name)).collect();
            let sources = FlagSources { directories, etc: Some(etc.clone()), ..sources() };
            results.push(report(daemon, &[], &sources)?);
        }
    }
    ensure!(!results.is_empty(), "{} has no mesos-master, mesos-agent or mesos-slave", etc.display());
    Ok(!results.contains(&false))
}

/// Prints the command of a daemon with comments. Returns whether it replaces the whole configuration.
fn report(daemon: DaemonKind, arguments: &[String], sources: &FlagSources) -> Result<bool, FlagError> {
    let mut values = match daemon {
        DaemonKind::Master => FlagValues::load::<MasterFlags>(arguments, sources)?,
        DaemonKind::Agent => FlagValues::load::<AgentFlags>(arguments, sources)?,
    };
    let mut problems: Vec<String> = values.refusals.iter().flatten().map(ToString::to_string).collect();
    let hooks = match daemon {
        DaemonKind::Master => {
            zookeeper::translate(&mut values)?;
            let flags: MasterFlags = values.parse()?;
            replace_zookeeper(&flags, &mut values, &mut problems);
            problems.extend(modules("authorizers", flags.authorizer_program().into_iter()));
            flags.hooks
        }
        DaemonKind::Agent => {
            agent::translate(&mut values)?;
            values.parse::<PluginFlags>()?.hooks
        }
    };
    problems.extend(modules("hooks", Names::of(&hooks).iter().map(String::as_str)));
    problems.extend(modules("http_authenticators", values.parse::<LoginFlags>()?.authenticator_programs()));
    for note in &values.warnings {
        print(&format!("# {}\n", printable(note)));
    }
    for problem in &problems {
        print(&format!("# ACTION NEEDED: {}\n", printable(problem)));
    }
    let words: Vec<String> = values.as_arguments().iter().map(|word| quoted(word)).collect();
    print(&format!("meseta {daemon} {}\n", words.join(" ")));
    Ok(problems.is_empty())
}

/// Replaces `--zk` and `--quorum` by a guess that the operator has to check.
fn replace_zookeeper(flags: &MasterFlags, values: &mut FlagValues, problems: &mut Vec<String>) {
    if let Some(url) = &flags.replication.zk {
        let guessed = GuessedPeers::new(flags, url);
        if guessed.id.is_none() {
            problems.push("replace N by the number of this master in --peers".to_owned());
        }
        values.leave_out(
            "zk",
            "the masters elect their leader themselves; add --zk_port=2181 for clients of ZooKeeper",
        );
        values.replace(
            "peers",
            guessed.peers.clone(),
            "check that the masters run on these hosts of ZooKeeper",
        );
        values.replace("id", guessed.id_or_placeholder(), "the number of this master");
    }
    if flags.replication.quorum.is_some() {
        values.leave_out("quorum", "it is always the majority of the masters");
    }
}

/// Returns advice for each name in a flag that is a module of Mesos, and not the path of a program.
fn modules<'a>(flag: &str, names: impl Iterator<Item = &'a str>) -> Vec<String> {
    let modules = names.filter(|name| !name.starts_with('/'));
    modules
        .map(|module| {
            format!("replace '{module}' in --{flag} by a program: see 'meseta help operations/plugins'")
        })
        .collect()
}
