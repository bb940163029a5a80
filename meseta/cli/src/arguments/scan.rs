//! Classifies the words of a command line as flags, their values, and other arguments.

use std::any::TypeId;

use clap::{Arg, ArgAction, Command};

/// A part of a command line.
#[derive(Clone, Debug)]
pub struct Item<'a> {
    /// Index of its first word.
    pub position: usize,
    pub kind: ItemKind<'a>,
}

/// The meaning of a part of a command line.
#[derive(Clone, Debug)]
pub enum ItemKind<'a> {
    Flag(FlagUse<'a>),
    /// A word with a leading dash that names no flag of the command.
    UnknownFlag,
    Positional,
    /// This word and all later ones are no flags: it is `--`, or the name of a program to run.
    Rest,
}

/// An occurrence of a flag.
#[derive(Clone, Debug)]
pub struct FlagUse<'a> {
    pub flag: &'a Arg,
    /// Whether the name has the prefix `no-`.
    pub is_negated: bool,
    pub value: Option<String>,
}

/// Returns whether a flag is on or off, and has no other values.
pub fn is_switch(flag: &Arg) -> bool {
    let is_bool = flag.get_value_parser().type_id() == TypeId::of::<bool>();
    match flag.get_action() {
        ArgAction::SetTrue => true,
        ArgAction::Set => is_bool && !flag.is_positional(),
        _ => false,
    }
}

/// Returns whether a flag is incomplete without a value.
pub fn needs_value(flag: &Arg) -> bool {
    let is_optional = flag.get_num_args().is_some_and(|count| count.min_values() == 0);
    flag.get_action().takes_values() && !is_switch(flag) && !is_optional
}

/// Returns the name of a flag in the form that help and messages use: with underscores.
pub fn canonical(name: &str) -> String {
    name.replace('-', "_")
}

/// Returns the flags of a command and of its verbs, because flags may precede the verb.
fn flags(command: &Command) -> impl Iterator<Item = &Arg> {
    let of_verbs = command.get_subcommands().flat_map(Command::get_arguments);
    command.get_arguments().chain(of_verbs)
}

fn with_name<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    flags(command).find(|flag| {
        let aliases = flag.get_all_aliases().unwrap_or_default();
        flag.get_long().into_iter().chain(aliases).any(|long| canonical(long) == name)
    })
}

/// Finds a flag by any spelling of its name, which has no leading dashes. The result has no value.
pub fn find_flag<'a>(command: &'a Command, name: &str) -> Option<FlagUse<'a>> {
    let name = canonical(name);
    if let Some(flag) = with_name(command, &name) {
        return Some(FlagUse { flag, is_negated: false, value: None });
    }
    let flag = with_name(command, name.strip_prefix("no_")?).filter(|flag| is_switch(flag))?;
    Some(FlagUse { flag, is_negated: true, value: None })
}

/// Returns the flags in a word such as `--master=a:1`, `-it` or `-ojson`, or `None` if one is unknown.
fn flags_in<'a>(command: &'a Command, word: &str) -> Option<Vec<FlagUse<'a>>> {
    if let Some(long) = word.strip_prefix("--") {
        let Some((name, value)) = long.split_once('=') else { return Some(vec![find_flag(command, long)?]) };
        return Some(vec![FlagUse { value: Some(value.to_owned()), ..find_flag(command, name)? }]);
    }
    let mut found = Vec::new();
    let mut letters = word.strip_prefix('-').filter(|letters| !letters.is_empty())?.chars();
    while let Some(letter) = letters.next() {
        let flag = flags(command).find(|flag| flag.get_short() == Some(letter))?;
        let rest = letters.as_str();
        if needs_value(flag) && !rest.is_empty() {
            let value = rest.strip_prefix('=').unwrap_or(rest);
            found.push(FlagUse { flag, is_negated: false, value: Some(value.to_owned()) });
            break;
        }
        found.push(FlagUse { flag, is_negated: false, value: None });
    }
    Some(found)
}

/// Classifies the arguments of a command. The result ends with the first [`ItemKind::Rest`].
pub fn scan<'a>(command: &'a Command, words: &[String]) -> Vec<Item<'a>> {
    let program_index = command.get_positionals().position(Arg::is_trailing_var_arg_set);
    let mut positionals = 0;
    let mut items = Vec::new();
    let mut words = words.iter().enumerate();
    while let Some((position, word)) = words.next() {
        let is_positional = !word.starts_with('-') || word == "-";
        if word == "--" || (is_positional && program_index == Some(positionals)) {
            items.push(Item { position, kind: ItemKind::Rest });
            break;
        }
        if is_positional {
            positionals += 1;
            items.push(Item { position, kind: ItemKind::Positional });
            continue;
        }
        let Some(uses) = flags_in(command, word) else {
            items.push(Item { position, kind: ItemKind::UnknownFlag });
            continue;
        };
        for mut used in uses {
            if used.value.is_none() && needs_value(used.flag) {
                used.value = words.next().map(|(_, value)| value.clone());
            }
            items.push(Item { position, kind: ItemKind::Flag(used) });
        }
    }
    items
}
