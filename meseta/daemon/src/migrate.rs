//! `meseta migrate`: translates the configuration of Mesos to command lines. It changes nothing.

use std::path::Path;
use std::process::ExitCode;

use super::zookeeper::{self, quoted};
use super::{Command, CommandError, agent, master, old_names, print, printable};
use crate::exit::usage;
use crate::flags::{FlagSources, Flags, Positional, shell_words};

pub const COMMAND: Command = Command {
    name: "migrate",
    synopsis: "[DIRECTORY | OLD COMMAND LINE]",
    actions: &[],
    summary: "translate the configuration of Apache Mesos",
    flags: &[],
    hidden: false,
    run,
};

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let is_complete = match arguments {
        [] => of_directory(Path::new("/etc"))?,
        [directory] if Path::new(directory).is_dir() => of_directory(Path::new(directory))?,
        [line] => of_command_line(
            &shell_words(line)
                .ok_or_else(|| usage("the line needs a shell; pass it without the outer quotes"))?,
        )?,
        [dashes, words @ ..] if dashes == "--" => of_command_line(words)?,
        words => of_command_line(words)?,
    };
    Ok(if is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn sources() -> FlagSources {
    FlagSources { is_daemon: true, lists_refusals: true, ..FlagSources::default() }
}

fn of_command_line(words: &[String]) -> Result<bool, CommandError> {
    let (variables, command) = words.split_at(words.iter().take_while(|word| word.contains('=')).count());
    let Some(daemon @ ("master" | "agent")) = command.first().and_then(old_names::command_of) else {
        return Err(usage(
            "expected a directory such as /etc, or a command line of mesos-master or mesos-agent",
        ));
    };
    let environment = variables
        .iter()
        .filter_map(|word| word.split_once('='))
        .map(|(name, value)| (name.into(), value.into()));
    report(daemon, &command[1..], &FlagSources { environment: environment.collect(), ..sources() })
}

/// Translates a copy of `/`, of `/etc`, or of the directory of one daemon.
fn of_directory(directory: &Path) -> Result<bool, CommandError> {
    let only = old_names::command_of(directory);
    let etc = match only {
        Some(_) => directory.parent().unwrap_or(directory).to_owned(),
        None if directory.join("etc").is_dir() => directory.join("etc"),
        None => directory.to_owned(),
    };
    let mut results = Vec::new();
    for (daemon, names) in [("master", &["mesos-master"][..]), ("agent", &["mesos-agent", "mesos-slave"])] {
        let exists = |name: &&str| etc.join(name).exists() || etc.join("default").join(name).exists();
        if only.is_none_or(|only| only == daemon) && names.iter().any(exists) {
            let directories = names.iter().map(|name| etc.join(name)).collect();
            results.push(report(
                daemon,
                &[],
                &FlagSources { directories, etc: Some(etc.clone()), ..sources() },
            )?);
        }
    }
    if results.is_empty() {
        return Err(format!("{} has no mesos-master, mesos-agent or mesos-slave", etc.display()).into());
    }
    Ok(!results.contains(&false))
}

/// Prints the command of a daemon with comments. Returns whether it replaces the whole configuration.
fn report(daemon: &'static str, arguments: &[String], sources: &FlagSources) -> Result<bool, CommandError> {
    let declared = if daemon == "master" { master::COMMAND.flags } else { agent::COMMAND.flags };
    let mut flags = Flags::load(daemon, declared, Positional::None, arguments, sources)?;
    let mut problems: Vec<String> = flags.refusals.iter().flatten().map(ToString::to_string).collect();
    old_names::translate(daemon, &mut flags);
    if let Some((id, peers)) = flags.text("zk").map(|url| zookeeper::members(&flags, url)) {
        problems.extend((id == "N").then(|| "replace N by the number of this master in --peers".to_owned()));
        flags.translate("zk", None, "the masters elect their leader themselves");
        flags.translate("peers", Some(peers), "check that the masters run on these hosts of ZooKeeper");
        flags.translate("id", Some(id), "the number of this master");
    }
    if flags.is_set("quorum") {
        flags.translate("quorum", None, "it is always the majority of the masters");
    }
    for name in ["hooks", "http_authenticators"] {
        let modules = flags
            .list(name)
            .into_iter()
            .filter(|module| !module.starts_with('/') && !["basic", "jwt"].contains(module));
        problems.extend(
            modules.map(|module| format!("replace '{module}' in --{name} by a program: see docs/plugins.md")),
        );
    }
    flags.warnings.iter().for_each(|note| print(&format!("# {}\n", printable(note))));
    problems.iter().for_each(|problem| print(&format!("# ACTION NEEDED: {}\n", printable(problem))));
    let words: Vec<String> = flags.as_arguments().iter().map(|word| quoted(word)).collect();
    print(&format!("meseta {daemon} {}\n", words.join(" ")));
    Ok(problems.is_empty())
}
