//! `meseta help`: lists the commands and their flags.

pub mod pages;

use std::process::ExitCode;

use super::{Command, CommandError, find, grammar, print};
use crate::exit;
use crate::flags::{format_entry, usage, wrap};
use crate::run::exit_status;

pub const COMMAND: Command = Command {
    name: "help",
    synopsis: "[COMMAND]",
    actions: &[],
    summary: "list the commands, or the flags of one command",
    flags: &[],
    hidden: false,
    run,
};

/// Rules that hold for all commands.
pub const GRAMMAR: &str = "Commands have the form NOUN VERB, such as 'meseta agent list' or 'meseta task logs'. Frequent verbs \
                           need no noun: 'meseta drain AGENT', 'meseta scale JOB 3'. A TASK is an ID, its start, a name, or a job.";

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    print(&if arguments.is_empty() { overview() } else { page(topic(arguments)?) });
    Ok(ExitCode::SUCCESS)
}

/// Returns the command whose help these words request.
pub fn topic(words: &[String]) -> Result<&'static Command, CommandError> {
    Ok(grammar::resolve([words, &["--help".to_owned()]].concat()).map_err(exit::usage)?.0)
}

fn overview() -> String {
    let mut text = String::from("Meseta, a cluster manager.\n\nUsage: meseta COMMAND [flags]\n");
    for (title, pages) in pages::SECTIONS {
        text.push_str(&format!("\n{title}:\n"));
        for command in pages.iter().filter_map(|(name, _)| find(name)) {
            text.push_str(&format!("  {:11} {}\n", command.name, command.summary));
        }
    }
    text.push_str(&format!("\n{}\n", wrap(GRAMMAR, 0)));
    text.push_str("\n'meseta help COMMAND' shows examples and flags.\n\nTo try it on this machine:\n");
    text.push_str("  meseta local --run 'echo hello from $MESOS_TASK_ID'\n");
    text
}

/// Returns the exit statuses of a command that has more than success and failure.
pub fn exit_statuses(command: &Command) -> &'static [(&'static str, &'static str)] {
    match command.name {
        "run" | "local" => exit_status::MEANINGS,
        _ if grammar::flag_named(command, "context").is_some() => exit::MEANINGS,
        _ => &[],
    }
}

/// Returns a sentence about the verbs that follow the name of a daemon.
pub fn manager_hint(command: &Command) -> Option<String> {
    let manager = command.manager()?;
    let (name, verbs) = (manager.name, manager.verbs().collect::<Vec<_>>().join(", "));
    Some(format!("With a verb ({verbs}), it is a client of the cluster: see 'meseta help {name}'."))
}

/// Returns the help page of a command.
pub fn page(command: &Command) -> String {
    let Command { name, summary, synopsis, actions, flags, .. } = command;
    let synopsis = wrap(&format!("meseta {name} {synopsis}"), 7);
    let mut text = format!("meseta {name}: {summary}\n\nUsage: {}\n", synopsis.trim());
    if !actions.is_empty() {
        text.push('\n');
        text.extend(actions.iter().map(|(action, help)| format_entry(action, help)));
    }
    text.extend(manager_hint(command).map(|hint| format!("\n{}\n", wrap(&hint, 0))));
    if !command.hidden {
        text.push_str(&format!("\nExamples:\n  {}\n", pages::examples(name).join("\n  ")));
    }
    if ["run", "local"].contains(name) {
        text.push_str("\nExit status, if a task is run:\n");
        text.extend(exit_status::MEANINGS.iter().map(|(status, meaning)| format_entry(status, meaning)));
    }
    text.push_str(&usage(flags));
    if grammar::flag_named(command, "config").is_some() {
        let sources = "Flags can also be set as environment variables (MESOS_WORK_DIR for --work_dir), and in a TOML file. The value \
                       file:///PATH is read from that file.";
        text.push_str(&format!("\n{}\n", wrap(sources, 0)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::COMMANDS;
    use crate::flags::{FlagSources, Flags, Positional, WIDTH};

    #[test]
    fn help_fits_a_standard_terminal() {
        let pages = COMMANDS.iter().map(|command| page(command)).chain([overview()]);
        for page in pages {
            for line in page.lines() {
                assert!(line.chars().count() <= WIDTH, "{line}");
            }
        }
    }

    #[test]
    fn every_command_has_two_examples_that_it_accepts() {
        for command in COMMANDS.iter().filter(|command| !command.hidden) {
            let examples = pages::examples(command.name);
            assert_eq!(examples.len(), 2, "add '{}' to help/pages.rs", command.name);
            for example in examples {
                let words = example.split(' ').skip(1).take_while(|word| !["<", ">", "|"].contains(word));
                let (found, words) =
                    grammar::resolve(words.map(|word| word.replace('\'', "")).collect()).unwrap();
                assert_eq!(found.name, command.name, "{example}");
                let words = grammar::own_arguments(found, &words);
                let flags = Flags::load(
                    found.name,
                    found.flags,
                    Positional::Anywhere,
                    words,
                    &FlagSources::default(),
                );
                let flags = flags.unwrap_or_else(|error| panic!("{example}: {error}"));
                let verb = flags.arguments.first().filter(|_| !found.actions.is_empty());
                assert!(verb.is_none_or(|verb| found.action(verb).is_some()), "{example}");
            }
        }
    }

    #[test]
    fn descriptions_start_with_a_capital_and_have_no_final_period() {
        for flag in COMMANDS.iter().flat_map(|command| command.flags).flat_map(|group| group.flags) {
            let help = flag.help;
            assert!(help.starts_with(|c: char| c.is_uppercase()) && !help.ends_with('.'), "{help}");
        }
    }
}
