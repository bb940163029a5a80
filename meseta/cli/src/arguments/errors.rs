//! Describes the errors of clap in one line that says how to fix them.

use std::collections::BTreeMap;
use std::error::Error as _;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::grammar::verbs;
use super::habits::{advice_for, flag_for};
use super::scan::find_flag;
use super::spelling::for_display;

/// Describes a mistake in the arguments of `command`. `variables` has the environment variables that have set
/// flags, by the names of these flags.
pub fn describe(
    error: &clap::Error,
    command: &Command,
    path: &[String],
    variables: &BTreeMap<String, String>,
) -> String {
    let topic = path.join(" ");
    let argument = context(error, ContextKind::InvalidArg).into_iter().next().unwrap_or_default();
    let flag = flag_name(&argument);
    match error.kind() {
        // The flags belong to the verbs, so every flag is unknown without one.
        ErrorKind::UnknownArgument if command.has_subcommands() => missing_action(command, &topic),
        ErrorKind::UnknownArgument if argument.starts_with('-') => {
            if let Some(advice) = advice_for(&topic, &argument) {
                return format!("unknown flag '{argument}'; {advice}");
            }
            let similar =
                flag_for(command, &argument).or_else(|| context(error, ContextKind::SuggestedArg).pop());
            let hint = similar.map(|name| format!(", did you mean '{name}'?")).unwrap_or_default();
            format!("unknown flag '{argument}' (command line){hint}; see 'meseta help {topic}'")
        }
        ErrorKind::UnknownArgument | ErrorKind::TooManyValues => {
            let takes_program = command.get_positionals().any(clap::Arg::is_last_set);
            let hint = if takes_program { "; put -- before a program" } else { "" };
            format!("too many arguments; expected '{}'{hint}", synopsis(command, &topic))
        }
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
            let value = context(error, ContextKind::InvalidValue).concat();
            let subject = match flag {
                Some(name) => format!("flag '--{name}' ({})", origin(name, variables)),
                None => argument.clone(),
            };
            // In sbatch, this flag names a file.
            let may_mean_file = flag == Some("output") && find_flag(command, "workplace").is_some();
            let hint = if may_mean_file { "; to write the job's output to a file, use --stdout" } else { "" };
            format!("invalid value '{value}' for {subject}: {}{hint}", expectation(error))
        }
        ErrorKind::MissingRequiredArgument => match flag.and_then(|name| find_flag(command, name)) {
            Some(used) => {
                let help = used.flag.get_help().map(ToString::to_string).unwrap_or_default();
                format!("flag '--{}' is required: {help}", flag.unwrap_or_default())
            }
            None => format!("{argument} is missing; expected '{}'", synopsis(command, &topic)),
        },
        ErrorKind::MissingSubcommand | ErrorKind::InvalidSubcommand => missing_action(command, &topic),
        _ => {
            let text = error.render().to_string();
            let problem = text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
            let words: Vec<&str> = problem.split_whitespace().collect();
            format!("{}; see 'meseta help {topic}'", words.join(" "))
        }
    }
}

fn missing_action(command: &Command, topic: &str) -> String {
    format!("'meseta {topic}' needs an action: {}", verbs(command))
}

fn context(error: &clap::Error, kind: ContextKind) -> Vec<String> {
    match error.get(kind) {
        Some(ContextValue::String(text)) => vec![text.clone()],
        Some(ContextValue::Strings(texts)) => texts.clone(),
        _ => Vec::new(),
    }
}

/// Returns `name` for `--name <VALUE>`.
fn flag_name(argument: &str) -> Option<&str> {
    argument.strip_prefix("--")?.split([' ', '=', '[']).next()
}

fn origin(flag: &str, variables: &BTreeMap<String, String>) -> String {
    variables.get(flag).map_or("command line".to_owned(), |name| format!("environment variable {name}"))
}

fn expectation(error: &clap::Error) -> String {
    let choices = context(error, ContextKind::ValidValue);
    match error.source() {
        Some(source) if source.is::<std::num::ParseIntError>() => {
            format!("expected a whole number ({source})")
        }
        Some(source) => source.to_string(),
        None if choices.is_empty() => "expected a value".to_owned(),
        None => format!("expected one of {}", choices.join(", ")),
    }
}

fn synopsis(command: &Command, topic: &str) -> String {
    let usage = for_display(command.clone()).bin_name(format!("meseta {topic}")).render_usage().to_string();
    usage.trim_start_matches("Usage: ").split_whitespace().collect::<Vec<_>>().join(" ")
}
