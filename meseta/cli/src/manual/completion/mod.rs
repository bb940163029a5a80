//! `meseta completion`: scripts for shells, which ask the program itself for candidates.

use std::process::ExitCode;

use super::{COMMANDS, Command, CommandError, find, grammar, print};
use crate::exit::usage;
use crate::flags::{Flag, FlagKind};

pub const COMMAND: Command = Command {
    name: "completion",
    synopsis: "bash|zsh|fish",
    actions: &[
        ("bash", "For ~/.bashrc: source <(meseta completion bash)"),
        ("zsh", "For ~/.zshrc, after compinit: source <(meseta completion zsh)"),
        ("fish", "For config.fish: meseta completion fish | source"),
    ],
    summary: "print a script that completes commands, flags and IDs",
    flags: &[],
    hidden: false,
    run,
};

/// Prints the candidates for the last argument, each with a tab and its description.
pub const CANDIDATES: Command = Command {
    name: "__complete",
    synopsis: "-- WORD...",
    actions: &[],
    summary: "list the completions of a command line",
    flags: &[],
    hidden: true,
    run: print_candidates,
};

/// Placeholders of the help, with the commands that list their values.
const LISTS: &[(&str, &str)] = &[
    ("FRAMEWORK", "framework"),
    ("ROLE", "role"),
    ("JOB", "job"),
    ("IMAGE", "image"),
    ("HOST", "maintenance"),
    ("SECRET", "secret"),
    ("TOKEN", "token"),
    ("CONTEXT", "context"),
];

/// A word, and its description.
type Completion = (String, &'static str);

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    print(match arguments.join(" ").as_str() {
        "bash" => include_str!("meseta.bash"),
        "zsh" => include_str!("meseta.zsh"),
        "fish" => include_str!("meseta.fish"),
        _ => return Err(usage("expected the name of a shell: bash, zsh or fish")),
    });
    Ok(ExitCode::SUCCESS)
}

fn print_candidates(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let [_, before @ .., word] = arguments else {
        return Err(usage("expected '--' and the words of a command line"));
    };
    let mut found = candidates(before, word).unwrap_or_default();
    found.retain(|(candidate, _)| candidate.starts_with(word));
    found.sort();
    found.dedup();
    print(&found.iter().map(|(candidate, help)| format!("{candidate}\t{help}\n")).collect::<String>());
    Ok(ExitCode::SUCCESS)
}

fn candidates(before: &[String], word: &str) -> Option<Vec<Completion>> {
    if before.last().is_some_and(|last| last == "--context") {
        return Some(values("CONTEXT", before, word));
    }
    let (command, words) = grammar::resolve(before.to_vec()).ok()?;
    if grammar::own_arguments(command, &words).len() < words.len() {
        return None;
    }
    if let Some(flag) = words.last().and_then(|last| grammar::awaits_value(command, last)) {
        return Some(flag_values(flag, before, word));
    }
    if let Some((name, start)) = word.strip_prefix("--").and_then(|flag| flag.split_once('=')) {
        let values = flag_values(grammar::flag_named(command, name)?, before, start);
        return Some(values.into_iter().map(|(value, help)| (format!("--{name}={value}"), help)).collect());
    }
    if word.starts_with('-') {
        let flags = grammar::flags(command).filter(|flag| !matches!(flag.kind, FlagKind::Mesos(_)));
        return Some(flags.map(|flag| (flag_spelling(flag, word), flag.help)).collect());
    }
    // A noun alone resolves to its default, but is followed by a verb.
    let noun =
        before.last().and_then(|noun| find(noun)).filter(|noun| noun.name == "task" && command.name == "ps");
    let command = noun.or(command.manager()).unwrap_or(command);
    let given = grammar::positionals(command, &words);
    let synopsis = match given.first() {
        _ if command.actions.is_empty() => command.synopsis,
        None => {
            return Some(
                command
                    .verbs()
                    .zip(command.actions)
                    .map(|(verb, (_, help))| (verb.to_owned(), *help))
                    .collect(),
            );
        }
        Some(verb) => command.action(&words[*verb])?,
    };
    let placeholders: Vec<&str> =
        synopsis.split(' ').filter(|part| *part != "[flags]" && !part.starts_with("[-")).collect();
    let placeholder =
        placeholders.get(given.len()).or(placeholders.last().filter(|last| last.contains("...")))?;
    Some(
        placeholder
            .trim_matches(['[', ']', '.'])
            .split('|')
            .flat_map(|name| values(name, before, word))
            .collect(),
    )
}

/// Returns the form of a flag that changes its default, with the separator that the user has begun with.
fn flag_spelling(flag: &Flag, word: &str) -> String {
    let negation = if flag.is_switch() && flag.default == Some("true") { "no-" } else { "" };
    let name = format!("--{negation}{}{}", flag.name, if flag.is_switch() { "" } else { "=" });
    if name.starts_with(word) { name } else { name.replace('_', "-") }
}

fn flag_values(flag: &Flag, line: &[String], start: &str) -> Vec<Completion> {
    match flag.kind {
        FlagKind::OneOf(choices) => choices.iter().map(|choice| (choice.to_string(), "")).collect(),
        FlagKind::Text(placeholder) => {
            placeholder.split('|').flat_map(|name| values(name, line, start)).collect()
        }
        _ => Vec::new(),
    }
}

fn values(placeholder: &str, line: &[String], start: &str) -> Vec<Completion> {
    match placeholder {
        "COMMAND" => {
            let commands = COMMANDS
                .iter()
                .filter(|command| !command.hidden)
                .map(|command| (command.name, command.summary));
            let verbs = grammar::SHORT_FORMS.iter().copied().filter(|(_, long)| long.contains(' '));
            commands.chain(verbs).map(|(name, help)| (name.to_owned(), help)).collect()
        }
        "TASK:PATH" => match start.rsplit_once(':') {
            None => {
                values("TASK", line, start).into_iter().map(|(id, help)| (format!("{id}:"), help)).collect()
            }
            Some((task, path)) => {
                let directory = &path[..path.rfind('/').map_or(0, |slash| slash + 1)];
                let files = names(&["task", "files", task, directory], line);
                files.into_iter().map(|(name, help)| (format!("{task}:{directory}{name}"), help)).collect()
            }
        },
        "TASK" => {
            let needs_active = line.iter().any(|word| ["kill", "exec", "attach"].contains(&word.as_str()));
            names(
                &["ps", "--last=1000", if needs_active { "--no-all" } else { "--all" }, &format!("{start}*")],
                line,
            )
        }
        "AGENT" => {
            let table = run_listing(&["agents", "list", "--output=wide", "--no-headers"], line);
            let words =
                table.lines().flat_map(|row| row.split_whitespace().take(2)).filter(|word| *word != "-");
            words.map(|word| (word.rsplit_once(':').map_or(word, |(host, _)| host).to_owned(), "")).collect()
        }
        literal if literal.starts_with(char::is_lowercase) => vec![(literal.to_owned(), "")],
        _ => LISTS
            .iter()
            .find(|(name, _)| *name == placeholder)
            .map(|(_, command)| names(&[command, "list"], line))
            .unwrap_or_default(),
    }
}

/// Runs a command that lists objects, on the cluster that the command line selects. A failure leaves the shell without candidates.
fn run_listing(arguments: &[&str], line: &[String]) -> String {
    let mut command = std::process::Command::new("/proc/self/exe");
    command.args(arguments).env("MESOS_TIMEOUT", "1ms");
    for (position, word) in line.iter().enumerate() {
        let next = line.get(position + 1).map_or("", String::as_str);
        match word.split_once('=').unwrap_or((word, next)) {
            ("--master", value) => command.env("MESOS_MASTER", value),
            ("--context", value) => command.env("MESOS_CONTEXT", value),
            _ => continue,
        };
    }
    let output = command.output().map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&output).into_owned()
}

fn names(arguments: &[&str], line: &[String]) -> Vec<Completion> {
    run_listing(&[arguments, &["--output=name"]].concat(), line)
        .lines()
        .map(|name| (name.to_owned(), ""))
        .collect()
}
