//! Finds the command that the words of a command line select.
//!
//! Daily actions are `meseta VERB`, and all others are `meseta NOUN VERB`. Each action has one place in the tree, and
//! other places lead to advice. Nouns may be plural, and the verbs for listing, showing, adding and removing have synonyms.

use clap::Command;
use clap::error::{ContextKind, ContextValue};

use super::habits::command_for;
use super::scan::{ItemKind, scan};
use crate::exit::usage;

/// Flags that stand for a command.
const COMMAND_FLAGS: &[(&str, &str)] =
    &[("--help", "help"), ("-h", "help"), ("--version", "version"), ("-V", "version")];

/// Verbs with the same meaning. Each stands for the one that a command has.
const SYNONYMS: &[&[&str]] = &[
    &["list", "ls"],
    &["show", "status", "inspect", "describe", "get"],
    &["rm", "remove", "delete"],
    &["add", "create"],
];

/// Verb of a noun that is given without one.
const DEFAULT_VERB: &str = "list";

/// A command and its arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// Names of the command and of its verb. Never empty.
    pub path: Vec<String>,
    /// The other words in their order.
    pub arguments: Vec<String>,
}

impl Selection {
    fn new(name: &str, arguments: Vec<String>) -> Self {
        Self { path: vec![name.to_owned()], arguments }
    }

    fn short_help(mut topic: Vec<String>) -> Self {
        topic.push("--short".to_owned());
        Self::new("help", topic)
    }
}

/// Returns the command to run. That is `help` or `version` if a flag requests it.
///
/// # Errors
/// No such command or verb exists.
pub fn select(root: &Command, words: Vec<String>) -> anyhow::Result<Selection> {
    if words == ["-h"] {
        return Ok(Selection::short_help(Vec::new()));
    }
    let Some(mut selection) = locate(root, words)? else { return Ok(Selection::short_help(Vec::new())) };
    let command = descend(root, &selection.path);
    for item in scan(command, &selection.arguments) {
        if matches!(item.kind, ItemKind::UnknownFlag) {
            match selection.arguments[item.position].as_str() {
                "-h" => return Ok(Selection::short_help(selection.path)),
                "--help" => return Ok(Selection::new("help", selection.path)),
                "--version" => return Ok(Selection::new("version", Vec::new())),
                _ => {}
            }
        }
    }
    if command.find_subcommand(DEFAULT_VERB).is_some() {
        selection.path.push(DEFAULT_VERB.to_owned());
    } else if command.is_subcommand_required_set() && selection.arguments.is_empty() {
        return Ok(Selection::new("help", selection.path));
    }
    Ok(selection)
}

/// Returns the command and the verb that the words name, or `None` if they name none. Adds no default verb.
///
/// # Errors
/// No such command or verb exists.
pub fn locate(root: &Command, mut words: Vec<String>) -> anyhow::Result<Option<Selection>> {
    let Some(position) = position_of_command(&words) else { return Ok(None) };
    let typed = words.remove(position);
    let command = find_command(root, long_form_of(&typed));
    let mut command = command.ok_or_else(|| unknown_command(root, &typed, &words[position..]))?;
    if let Some(manager) = manager_of(command.get_name())
        && first_positional(command, &words).is_some()
    {
        return Err(usage(format!(
            "'meseta {typed}' starts a daemon, and takes only flags; to manage a cluster, use 'meseta {manager}'"
        )));
    }

    let mut path = vec![command.get_name().to_owned()];
    while command.has_subcommands()
        && let Some(position) = first_positional(command, &words)
    {
        let word = words.remove(position);
        command = find_verb(command, &word).ok_or_else(|| {
            let advice = match command_for(root, &[command.get_name(), &word]) {
                Some(own) => format!("use 'meseta {own}'"),
                None => format!("expected {}", verbs(command)),
            };
            usage(format!("unknown action 'meseta {} {word}': {advice}", path.join(" ")))
        })?;
        path.push(command.get_name().to_owned());
    }
    Ok(Some(Selection { path, arguments: words }))
}

/// Returns the name of the command in a command line. The command may not exist.
pub fn noun(words: &[String]) -> Option<&str> {
    Some(long_form_of(&words[position_of_command(words)?]))
}

/// Returns the index of the first word after the flags that select a cluster.
fn position_of_command(words: &[String]) -> Option<usize> {
    let mut position = 0;
    while let Some(word) = words.get(position)
        && matches!(word.split('=').next(), Some("--master" | "--context"))
    {
        position += if word.contains('=') { 1 } else { 2 };
    }
    (position < words.len()).then_some(position)
}

fn long_form_of(typed: &str) -> &str {
    let flag = COMMAND_FLAGS.iter().find(|(flag, _)| *flag == typed);
    flag.map_or(typed, |(_, command)| command)
}

/// Returns the paths of all visible commands below a command. Each noun precedes its verbs.
pub fn paths(parent: &Command) -> Vec<Vec<String>> {
    let mut all = Vec::new();
    for command in parent.get_subcommands().filter(|command| !command.is_hide_set()) {
        let own = vec![command.get_name().to_owned()];
        all.push(own.clone());
        all.extend(paths(command).into_iter().map(|below| [own.clone(), below].concat()));
    }
    all
}

/// Returns the last command of a path.
///
/// # Panics
/// The path was not selected from this tree.
pub fn descend<'a>(root: &'a Command, path: &[String]) -> &'a Command {
    path.iter()
        .fold(root, |command, name| command.find_subcommand(name).expect("the path must be in the tree"))
}

/// Lists the verbs of a command for a message.
pub fn verbs(command: &Command) -> String {
    let visible = command.get_subcommands().filter(|verb| !verb.is_hide_set());
    visible.map(Command::get_name).collect::<Vec<_>>().join(", ")
}

/// Returns the noun that manages the running daemons of a kind.
pub fn manager_of(daemon: &str) -> Option<&'static str> {
    match daemon {
        "agent" => Some("host"),
        "master" => Some("cluster master"),
        _ => None,
    }
}

/// Finds a command by its name, or a noun by its plural.
fn find_command<'a>(parent: &'a Command, word: &str) -> Option<&'a Command> {
    let by_plural = || parent.find_subcommand(word.strip_suffix('s')?).filter(|noun| noun.has_subcommands());
    parent.find_subcommand(word).or_else(by_plural)
}

fn find_verb<'a>(command: &'a Command, word: &str) -> Option<&'a Command> {
    find_command(command, word).or_else(|| {
        let synonyms = SYNONYMS.iter().find(|synonyms| synonyms.contains(&word))?;
        synonyms.iter().find_map(|verb| command.find_subcommand(verb))
    })
}

/// Returns the index of the first word that is certainly neither a flag nor the value of one.
fn first_positional(command: &Command, words: &[String]) -> Option<usize> {
    for item in scan(command, words) {
        let word = words[item.position].as_str();
        match item.kind {
            ItemKind::Positional => return Some(item.position),
            ItemKind::Flag(_) => {}
            ItemKind::UnknownFlag if word.contains('=') || matches!(word, "--help" | "-h") => {}
            // The next word may be the value of a mistyped flag.
            ItemKind::UnknownFlag | ItemKind::Rest => return None,
        }
    }
    None
}

fn unknown_command(root: &Command, typed: &str, rest: &[String]) -> anyhow::Error {
    let words: Vec<&str> = [typed].into_iter().chain(rest.iter().map(String::as_str)).collect();
    if let Some(own) = command_for(root, &words) {
        return usage(format!("unknown command '{typed}': use 'meseta {own}'"));
    }
    let nouns = root.get_subcommands().filter(|noun| noun.find_subcommand(typed).is_some());
    let places = Vec::from_iter(nouns.map(|noun| format!("'meseta {} {typed}'", noun.get_name())));
    if !places.is_empty() {
        return usage(format!("unknown command '{typed}': use {}", places.join(" or ")));
    }
    let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
    let names = visible.map(|command| Command::new(command.get_name().to_owned()));
    // clap offers its search for similar names only as a part of its errors.
    let all = Command::new("").no_binary_name(true).disable_help_subcommand(true).subcommands(names);
    let error = all.try_get_matches_from([typed]).err();
    let similar = match error.as_ref().and_then(|error| error.get(ContextKind::SuggestedSubcommand)) {
        Some(ContextValue::Strings(names)) => names.last(),
        _ => None,
    };
    let hint = similar.map_or(";".to_owned(), |name| format!(", did you mean '{name}'?"));
    usage(format!("unknown command '{typed}'{hint} 'meseta help' lists all commands"))
}
