//! `meseta completion`: scripts for shells, which ask the program itself for candidates.
//!
//! clap_complete finds the candidates. The scripts are our own, because they must quote the IDs of tasks, which
//! other users choose, and must not end the word after `TASK:`.

mod objects;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Arg, Args, Command, ValueEnum, ValueHint};
use clap_complete::{ArgValueCompleter, CompletionCandidate};

use self::objects::ObjectCompleter;
use crate::arguments::PROGRAM;
use crate::arguments::grammar::{descend, locate};
use crate::arguments::scan::{ItemKind, canonical, needs_value, scan};
use crate::arguments::spelling::for_display;
use crate::output::{print, single_line};

/// Arguments of `meseta completion`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
For ~/.bashrc:                 source <(meseta completion bash)
For ~/.zshrc, after compinit:  source <(meseta completion zsh)
For config.fish:               meseta completion fish | source")]
pub struct CompletionArgs {
    /// The shell that runs the script
    shell: CompletedShell,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum CompletedShell {
    Bash,
    Zsh,
    Fish,
}

impl CompletionArgs {
    /// Prints the script for the shell.
    pub fn run(self) -> ExitCode {
        print(match self.shell {
            CompletedShell::Bash => include_str!("meseta.bash"),
            CompletedShell::Zsh => include_str!("meseta.zsh"),
            CompletedShell::Fish => include_str!("meseta.fish"),
        });
        ExitCode::SUCCESS
    }
}

/// Arguments of the hidden command that the scripts call.
#[derive(Clone, Debug, Args)]
pub struct CandidatesArgs {
    /// The words after the name of the program; the last one is completed
    #[arg(required = true, value_name = "WORD")]
    words: Vec<String>,
}

impl CandidatesArgs {
    /// Prints the candidates for the last word, each with a tab and its description.
    pub fn run(mut self, root: &Command) -> ExitCode {
        let word = self.words.pop().unwrap_or_default();
        let mut lines = String::new();
        for candidate in candidates(root, &self.words, &word) {
            let help = candidate.get_help().map(ToString::to_string).unwrap_or_default();
            let help = single_line(help.lines().next().unwrap_or_default());
            lines.push_str(&format!("{}\t{help}\n", candidate.get_value().to_string_lossy()));
        }
        print(&lines);
        ExitCode::SUCCESS
    }
}

/// Returns the completions of `word`. An invalid command line has none.
fn candidates(root: &Command, before: &[String], word: &str) -> Vec<CompletionCandidate> {
    let objects = ObjectCompleter::new(before);
    if before.last().is_some_and(|last| last == "--context") {
        return objects.complete("CONTEXT", word);
    }
    let selection = match locate(root, before.to_vec()) {
        Ok(Some(selection)) => selection,
        Ok(None) => return command_names(root, word),
        Err(_) => return Vec::new(),
    };
    let mut command = descend(root, &selection.path);
    let items = scan(command, &selection.arguments);
    if items.iter().any(|item| matches!(item.kind, ItemKind::Rest)) {
        return Vec::new();
    }
    let awaits_value = items.last().is_some_and(
        |item| matches!(&item.kind, ItemKind::Flag(used) if needs_value(used.flag) && used.value.is_none()),
    );
    let is_flag = word.starts_with('-');
    if is_flag || awaits_value {
        command = command.find_subcommand("list").unwrap_or(command);
    } else if matches!(command.get_name(), "help" | "man") && selection.arguments.is_empty() {
        return command_names(root, word);
    }

    let mut shown = for_display(command.clone()).mut_args(|flag| with_completer(flag, &objects));
    let words = [PROGRAM].into_iter().chain(selection.arguments.iter().map(String::as_str)).chain([word]);
    let words: Vec<OsString> = words.map(|word| with_underscores(word).into()).collect();
    let position = words.len() - 1;
    let found = clap_complete::engine::complete(&mut shown, words, position, None).unwrap_or_default();
    // clap also proposes flags for an empty word, and would hide the IDs among them.
    let is_wanted = |candidate: &CompletionCandidate| {
        !candidate.is_hide_set() && (is_flag || !candidate.get_value().to_string_lossy().starts_with('-'))
    };
    found.into_iter().filter(is_wanted).map(|candidate| as_typed(command, &candidate, word)).collect()
}

fn command_names(root: &Command, start: &str) -> Vec<CompletionCandidate> {
    let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
    let commands = visible
        .map(|command| CompletionCandidate::new(command.get_name()).help(command.get_about().cloned()));
    commands.filter(|candidate| candidate.get_value().to_string_lossy().starts_with(start)).collect()
}

/// Prepares an argument for clap's search: its values are the objects that its placeholder names.
fn with_completer(mut flag: Arg, objects: &ObjectCompleter) -> Arg {
    if let Some(name) = flag.get_long().and_then(|long| long.strip_prefix("[no-]")).map(str::to_owned) {
        flag = flag.long(format!("no_{name}")).alias(name);
    }
    let placeholder = flag.get_value_names().and_then(<[_]>::first).map(ToString::to_string);
    if !flag.get_action().takes_values() || !flag.get_possible_values().is_empty() {
        return flag;
    }
    // Without candidates, the scripts let the shell complete the names of files.
    let objects = objects.clone();
    let placeholder = placeholder.unwrap_or_default();
    let complete = move |start: &std::ffi::OsStr| objects.complete(&placeholder, &start.to_string_lossy());
    flag.value_hint(ValueHint::Other).add(ArgValueCompleter::new(complete))
}

/// Returns a word in which the name of a flag, if it has one, is written with underscores.
fn with_underscores(word: &str) -> String {
    let Some(flag) = word.strip_prefix("--") else { return word.to_owned() };
    let (name, value) = flag.split_at(flag.find('=').unwrap_or(flag.len()));
    format!("--{}{value}", canonical(name))
}

/// Returns a candidate that starts as the user has typed it. A flag that needs a value ends with `=`.
fn as_typed(command: &Command, candidate: &CompletionCandidate, word: &str) -> CompletionCandidate {
    let found = candidate.get_value().to_string_lossy().replacen("--no_", "--no-", 1);
    let mut value = format!("{word}{}", found.get(word.len()..).unwrap_or_default());
    let items = scan(command, std::slice::from_ref(&value));
    let lacks_value = items.iter().any(
        |item| matches!(&item.kind, ItemKind::Flag(used) if needs_value(used.flag) && used.value.is_none()),
    );
    if lacks_value && value.starts_with("--") {
        value.push('=');
    }
    CompletionCandidate::new(value).help(candidate.get_help().cloned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tests::root;

    #[test]
    fn commands_verbs_flags_and_choices_are_completed() {
        for (line, expected) in [
            ("tas", "task"),
            ("rol", "rollback"),
            ("help clu", "cluster"),
            ("host dr", "drain"),
            ("--context=a cluster role w", "weight"),
            ("cluster roles --sort-", "--sort-by="),
            ("cluster roles --no", "--no-headers"),
            ("cluster roles --output=ya", "--output=yaml"),
            ("cluster role list -o w", "wide"),
            ("completion ", "bash zsh fish"),
            ("run -- ls --", ""),
            ("nonsense ", ""),
        ] {
            let mut words: Vec<String> = line.split(' ').map(Into::into).collect();
            let word = words.pop().unwrap();
            let found = candidates(&root(), &words, &word);
            let found: Vec<_> =
                found.iter().map(|candidate| candidate.get_value().to_string_lossy()).collect();
            assert_eq!(found.join(" "), expected, "{line}");
        }
    }
}
