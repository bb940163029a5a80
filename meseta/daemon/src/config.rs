//! `meseta config`: checks and shows the configuration of a daemon without starting it.

use std::path::Path;
use std::process::ExitCode;

use serde_json::Value;

use super::{Command, CommandError, agent, master, print, print_progress};
use crate::exit::usage;
use crate::flags::Flags;
use crate::logging;
use crate::output::Listing;

pub const COMMAND: Command = Command {
    name: "config",
    synopsis: "ACTION [master|agent] [FILE] [flags of the daemon]",
    actions: &[
        (
            "check [master|agent] [FILE]",
            "Check files, variables and flags (default: of each daemon with a file in /etc/meseta)",
        ),
        ("show [master|agent] [FILE]", "List the flags that are set, each with its source"),
    ],
    summary: "check or show the configuration of a master or an agent",
    flags: &[],
    hidden: false,
    run,
};

const DAEMONS: [&str; 2] = ["master", "agent"];

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let (words, rest) =
        arguments.split_at(arguments.iter().take_while(|word| !word.starts_with('-')).count());
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let expected = || usage("expected 'meseta config check|show master|agent [FILE]'");
    let [action @ ("check" | "show"), words @ ..] = &words[..] else { return Err(expected()) };
    let (mut daemons, mut arguments) = (DAEMONS.to_vec(), rest.to_vec());
    match words {
        [] => daemons.retain(|daemon| Path::new(&format!("/etc/meseta/{daemon}.toml")).exists()),
        // The name of a file such as `agent.toml` selects the daemon too.
        [first] | [first, _] => {
            daemons.retain(|daemon| Path::new(first).file_stem().is_some_and(|name| name == *daemon))
        }
        _ => daemons.clear(),
    }
    if daemons.is_empty() {
        return Err(expected());
    }
    arguments
        .extend(words.last().filter(|file| !DAEMONS.contains(file)).map(|file| format!("--config={file}")));
    for daemon in daemons {
        let flags = check(daemon, &arguments).map_err(|error| format!("{daemon}: {error}"))?;
        flags
            .warnings
            .iter()
            .for_each(|warning| print_progress(COMMAND.name, &format!("{daemon}: {warning}")));
        print(&if *action == "show" {
            table(&flags)
        } else {
            format!("the configuration of the {daemon} is valid\n")
        });
    }
    Ok(ExitCode::SUCCESS)
}

fn check(daemon: &str, arguments: &[String]) -> Result<Flags, CommandError> {
    let flags =
        if daemon == "master" { master::check_flags(arguments)? } else { agent::check_flags(arguments)? };
    logging::check_level(flags.text("logging_level").unwrap_or_default())?;
    Ok(flags)
}

fn table(flags: &Flags) -> String {
    let mut listing = Listing::new(&["FLAG", "SOURCE", "VALUE"], &[]);
    for (name, value) in flags.all().filter(|(name, _)| flags.is_set(name)) {
        listing.push([name, flags.origin(name).unwrap_or_default(), value].map(Into::into), Value::Null);
    }
    listing.text()
}
