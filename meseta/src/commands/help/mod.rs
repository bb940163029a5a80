//! `meseta help`: lists the commands and their flags.

use std::process::ExitCode;

use super::{COMMANDS, Command, CommandError, find, print, print_error};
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

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    match arguments.first() {
        None => print(&overview()),
        Some(name) => match find(name) {
            Some(command) => print(&page(command)),
            None => {
                print_error("help", &format!("unknown command '{name}'; 'meseta help' lists all commands"));
                return Ok(ExitCode::FAILURE);
            }
        },
    }
    Ok(ExitCode::SUCCESS)
}

fn overview() -> String {
    let mut text = String::from("Meseta, a cluster manager.\n\nUsage: meseta COMMAND [flags]\n\nCommands:\n");
    for command in COMMANDS.iter().filter(|command| !command.hidden) {
        text.push_str(&format!("  {:10} {}\n", command.name, command.summary));
    }
    text.push_str("\n'meseta help COMMAND' lists the flags of a command.\n\nTo try it on this machine:\n");
    text.push_str("  meseta local --run 'echo hello from $MESOS_TASK_ID'\n");
    text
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
    if ["run", "local"].contains(name) {
        text.push_str("\nExit status, if a task is run:\n");
        text.extend(exit_status::MEANINGS.iter().map(|(status, meaning)| format_entry(status, meaning)));
    }
    if !flags.is_empty() {
        text.push_str(&usage(flags));
        let sources = "Flags can also be set as environment variables (MESOS_WORK_DIR for --work_dir). The value \
                       file:///PATH is read from that file.";
        text.push_str(&format!("\n{}\n", wrap(sources, 0)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::WIDTH;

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
    fn descriptions_start_with_a_capital_and_have_no_final_period() {
        for flag in COMMANDS.iter().flat_map(|command| command.flags).flat_map(|group| group.flags) {
            let help = flag.help;
            assert!(help.starts_with(|c: char| c.is_uppercase()) && !help.ends_with('.'), "{help}");
        }
    }
}
