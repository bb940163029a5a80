//! Translates the ways in which people write a command to the one that implements it.
//!
//! The grammar is `meseta NOUN VERB`. Nouns may be plural, verbs have synonyms, and frequent verbs need no noun.

use super::{COMMANDS, Command, find, help};
use crate::flags::{Flag, Flags, most_similar};

/// Words that stand for a command and its first arguments.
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

impl Command {
    /// Returns the first words of the actions.
    pub fn verbs(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.actions.iter().filter_map(|(action, _)| action.split(' ').next())
    }

    /// Returns the action with this verb, with its arguments.
    pub fn action(&self, verb: &str) -> Option<&'static str> {
        self.actions.iter().map(|(action, _)| *action).find(|action| action.split(' ').next() == Some(verb))
    }

    /// Explains why the arguments are none of the actions.
    pub fn expected(&self, flags: &Flags) -> String {
        let (name, verb) = (self.name, flags.arguments.first().map_or("", String::as_str));
        match self.action(verb) {
            Some(action) => format!("expected 'meseta {name} {action}'"),
            None => format!(
                "unknown action 'meseta {name} {verb}': expected {}",
                self.verbs().collect::<Vec<_>>().join(", ")
            ),
        }
    }

    /// Returns the command with the verbs of a daemon's noun: `meseta agent list` is `meseta agents list`.
    pub fn manager(&self) -> Option<&'static Command> {
        match self.name {
            "agent" | "master" => find(&format!("{}s", self.name)),
            "jobs" => find("job"),
            _ => None,
        }
    }
}

/// Returns the command that the arguments of the program select, and its arguments.
///
/// # Errors
/// No such command exists.
pub fn resolve(mut words: Vec<String>) -> Result<(&'static Command, Vec<String>), String> {
    let mut position = 0;
    while let Some(word) = words.get(position)
        && matches!(word.split('=').next(), Some("--master" | "--context"))
    {
        position += if word.contains('=') { 1 } else { 2 };
    }
    if position >= words.len() {
        return Ok((&help::COMMAND, Vec::new()));
    }
    let name = words.remove(position);
    let mut long = SHORT_FORMS
        .iter()
        .find(|(short, _)| *short == name)
        .map_or(name.as_str(), |(_, long)| long)
        .split(' ');
    let noun = long.next().unwrap_or_default();
    let mut command = find(noun).or_else(|| find(noun.strip_suffix('s')?)).ok_or_else(|| unknown(&name))?;
    words.splice(..0, long.map(str::to_owned));
    if let Some(manager) = command.manager()
        && !is_for_daemon(command, manager, &words)
    {
        command = manager;
    }
    let Some(&position) = positionals(command, &words).first() else {
        let lists_tasks =
            command.name == "task" && !words.iter().any(|word| word == "--help" || word == "-h");
        return Ok((if lists_tasks { &super::ps::COMMAND } else { command }, words));
    };
    let synonyms = SYNONYMS.iter().find(|verbs| verbs.contains(&words[position].as_str()));
    if command.action(&words[position]).is_none()
        && let Some(verb) = synonyms.and_then(|all| command.verbs().find(|verb| all.contains(verb)))
    {
        words[position] = verb.to_owned();
    }
    let verb = words[position].as_str();
    if (command.name == "task" || (command.name == "job" && verb != "list"))
        && command.action(verb).is_some()
        && let Some(short) = find(if verb == "list" { "ps" } else { verb })
    {
        words.remove(position);
        command = short;
    }
    Ok((command, words))
}

/// Returns whether arguments are those of a daemon: they have no verb, and no flag that only its manager has.
fn is_for_daemon(daemon: &Command, manager: &Command, words: &[String]) -> bool {
    let has = |command, word: &str| match word.strip_prefix("--") {
        Some(flag) => {
            flag_named(command, flag.split('=').next().unwrap_or(flag).trim_start_matches("no-")).is_some()
        }
        None => word.strip_prefix('-').is_some_and(|letters| {
            flags(command).any(|flag| flag.short.is_some_and(|short| letters.starts_with(short)))
        }),
    };
    positionals(daemon, words).is_empty()
        && !words.iter().any(|word| has(manager, word) && !has(daemon, word))
}

fn unknown(name: &str) -> String {
    let names = COMMANDS.iter().filter(|command| !command.hidden).map(|command| command.name);
    let similar = most_similar(name, names.chain(SHORT_FORMS.iter().map(|(short, _)| *short)));
    let hint = similar.map_or(";".to_owned(), |similar| format!(", did you mean '{similar}'?"));
    format!("unknown command '{name}'{hint} 'meseta help' lists all commands")
}

/// Returns the flag with a name or an alias.
pub fn flag_named(command: &Command, name: &str) -> Option<&'static Flag> {
    let name = name.replace('-', "_");
    flags(command).find(|flag| flag.name == name || flag.aliases.contains(&name.as_str()))
}

pub fn flags(command: &Command) -> impl Iterator<Item = &'static Flag> + use<> {
    command.flags.iter().flat_map(|group| group.flags)
}

/// Returns the flag in an argument if its value is the next argument.
pub fn awaits_value(command: &Command, word: &str) -> Option<&'static Flag> {
    if let Some(name) = word.strip_prefix("--") {
        return flag_named(command, name).filter(|flag| !flag.is_switch());
    }
    let mut letters = word.strip_prefix('-')?.chars();
    let flag = letters
        .find_map(|letter| flags(command).find(|flag| flag.short == Some(letter) && !flag.is_switch()))?;
    letters.next().is_none().then_some(flag)
}

/// Returns the positions of the arguments that are neither flags nor their values. The search ends at `--`, and at an unknown
/// flag that may have a value.
pub fn positionals(command: &Command, words: &[String]) -> Vec<usize> {
    let is_known = |name: &str| {
        name.contains('=')
            || name.starts_with("no-")
            || flag_named(command, name).is_some()
            || matches!(name, "context" | "master")
    };
    let (mut found, mut words) = (Vec::new(), words.iter().enumerate());
    while let Some((position, word)) = words.next() {
        if word.strip_prefix("--").is_some_and(|name| !is_known(name)) {
            break;
        } else if awaits_value(command, word).is_some() || matches!(word.as_str(), "--context" | "--master") {
            words.next();
        } else if !word.starts_with('-') {
            found.push(position);
        }
    }
    found
}

/// Returns the arguments of a command without those of the program that it runs: `meseta run python --version`.
pub fn own_arguments<'a>(command: &Command, words: &'a [String]) -> &'a [String] {
    let program = match command.name {
        "run" => positionals(command, words).first().copied(),
        "exec" => positionals(command, words).get(1).copied(),
        _ => None,
    };
    &words[..program.or_else(|| words.iter().position(|word| word == "--")).unwrap_or(words.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split_whitespace().map(Into::into).collect()
    }

    #[test]
    fn spellings_lead_to_their_commands() {
        for (typed, expected) in [
            ("", "help"),
            ("tasks -a", "ps -a"),
            ("task --agent S1", "ps --agent S1"),
            ("task ls -o json", "ps -o json"),
            ("task logs -f list", "logs -f list"),
            ("task describe a", "task show a"),
            ("task master", "task master"),
            ("drain S7 --wait", "agents drain S7 --wait"),
            ("agent --work_dir list", "agent --work_dir list"),
            ("agent --wrk_dir /a", "agent --wrk_dir /a"),
            ("--context prod agent ls", "agents --context prod list"),
            ("--master=a:1 master rm 2", "masters --master=a:1 remove 2"),
            ("secrets delete rm", "secret rm rm"),
            ("jobs -w", "job -w"),
            ("jobs --port=1", "jobs --port=1"),
            ("jobs logs web", "logs web"),
            ("run ls", "run ls"),
        ] {
            let (command, arguments) = resolve(words(typed)).unwrap();
            assert_eq!(format!("{} {}", command.name, arguments.join(" ")).trim(), expected);
        }
        assert!(resolve(words("lgos")).err().unwrap().contains("did you mean 'log"));
    }

    #[test]
    fn flags_of_a_program_are_not_those_of_the_command() {
        let own = |line| own_arguments(find("run").unwrap(), &words(line)).join(" ");
        assert_eq!(own("--name a df -h"), "--name a");
        assert_eq!(own("-h -- df"), "-h");
    }
}
