//! Finds the command that the words of a command line select.
//!
//! The grammar is `meseta NOUN VERB`. Nouns may be plural, verbs have synonyms, and frequent verbs need no noun.

use clap::Command;
use clap::error::{ContextKind, ContextValue};

use super::habits::command_for;
use super::scan::{ItemKind, flags_in, scan};
use crate::exit::usage;

/// Words that stand for a command, or for a command and its verb.
pub const SHORT_FORMS: &[(&str, &str)] = &[
    ("drain", "agents drain"),
    ("status", "job status"),
    ("wait", "job wait"),
    ("scale", "job scale"),
    ("restart", "job restart"),
    ("rollback", "job rollback"),
    ("history", "job history"),
    ("stop", "job stop"),
    ("slave", "agent"),
    ("ls", "ps"),
    ("log", "logs"),
    ("--help", "help"),
    ("-h", "help"),
    ("--version", "version"),
    ("-V", "version"),
];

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
}

/// Returns the command to run. That is `help` or `version` if a flag requests it.
///
/// # Errors
/// No such command or verb exists.
pub fn select(root: &Command, words: Vec<String>) -> anyhow::Result<Selection> {
    let Some(mut selection) = locate(root, words)? else { return Ok(Selection::new("help", Vec::new())) };
    let command = descend(root, &selection.path);
    for item in scan(command, &selection.arguments) {
        if matches!(item.kind, ItemKind::UnknownFlag) {
            match selection.arguments[item.position].as_str() {
                "--help" | "-h" => return Ok(Selection::new("help", selection.path)),
                "--version" => return Ok(Selection::new("version", Vec::new())),
                _ => {}
            }
        }
    }
    if command.find_subcommand(DEFAULT_VERB).is_some() {
        selection.path.push(DEFAULT_VERB.to_owned());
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
    let mut long_form = long_form_of(&typed);
    let noun = long_form.next().unwrap_or_default();
    let command = root.find_subcommand(noun).or_else(|| root.find_subcommand(noun.strip_suffix('s')?));
    let mut command = command.ok_or_else(|| unknown_command(root, &typed, &words[position..]))?;
    words.splice(..0, long_form.map(str::to_owned));
    if let Some(manager) = manager_of(root, command)
        && !is_for_daemon(command, manager, &words)
    {
        command = manager;
    }

    let mut path = vec![command.get_name().to_owned()];
    while command.has_subcommands()
        && let Some(position) = first_positional(command, &words)
    {
        let word = words.remove(position);
        command = find_verb(command, &word).ok_or_else(|| {
            let advice = match command_for(root, &[&path[0], &word]) {
                Some(own) => format!("use 'meseta {own}'"),
                None => format!("expected {}", verbs(command)),
            };
            usage(format!("unknown action 'meseta {} {word}': {advice}", path.join(" ")))
        })?;
        path.push(command.get_name().to_owned());
    }
    Ok(Some(Selection { path, arguments: words }))
}

/// Returns the name of the command in a command line, with a short form expanded. The command may not exist.
pub fn noun(words: &[String]) -> Option<&str> {
    long_form_of(&words[position_of_command(words)?]).next()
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

fn long_form_of(typed: &str) -> impl Iterator<Item = &str> {
    let short_form = SHORT_FORMS.iter().find(|(short, _)| *short == typed);
    short_form.map_or(typed, |(_, long)| long).split(' ')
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

/// Returns the command that has the verbs of a daemon's noun: `meseta agent list` is `meseta agents list`.
pub fn manager_of<'a>(root: &'a Command, daemon: &Command) -> Option<&'a Command> {
    match daemon.get_name() {
        "agent" => root.find_subcommand("agents"),
        "master" => root.find_subcommand("masters"),
        "jobs" => root.find_subcommand("job"),
        _ => None,
    }
}

fn find_verb<'a>(command: &'a Command, word: &str) -> Option<&'a Command> {
    command.find_subcommand(word).or_else(|| {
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

/// Returns whether arguments are those of a daemon: they have no verb, and no flag that only its manager has.
fn is_for_daemon(daemon: &Command, manager: &Command, words: &[String]) -> bool {
    let is_only_of_manager =
        |word: &String| flags_in(manager, word).is_some() && flags_in(daemon, word).is_none();
    first_positional(daemon, words).is_none() && !words.iter().any(is_only_of_manager)
}

fn unknown_command(root: &Command, typed: &str, rest: &[String]) -> anyhow::Error {
    let words: Vec<&str> = [typed].into_iter().chain(rest.iter().map(String::as_str)).collect();
    if let Some(own) = command_for(root, &words) {
        return usage(format!("unknown command '{typed}': use 'meseta {own}'"));
    }
    let visible = root.get_subcommands().filter(|command| !command.is_hide_set()).map(Command::get_name);
    let short_forms = SHORT_FORMS.iter().map(|(short, _)| *short).filter(|short| !short.starts_with('-'));
    let names = visible.chain(short_forms).map(|name| Command::new(name.to_owned()));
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
