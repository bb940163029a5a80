//! Reads the options of all commands, with the rules of GNU's `getopt_long`.
//!
//! clap is not used here, because scripts rely on forms that it lacks, such as `-K1` beside `-K PROGRAM`.

mod directives;
mod help;
mod key;
mod table;
#[cfg(test)]
mod tests;
mod variables;

use std::fmt::Display;
use std::num::NonZeroU32;
use std::str::FromStr;

pub use self::directives::has_directives;
pub(crate) use self::directives::split_words;
pub(crate) use self::help::help_text;
pub(crate) use self::key::OptionKey;
use self::table::{Argument, Definition, Treatment, definitions};
use crate::SlurmCommand;

/// The options for memory, which exclude each other.
pub(crate) const MEMORY_KEYS: [OptionKey; 3] =
    [OptionKey::Memory, OptionKey::MemoryPerCpu, OptionKey::MemoryPerGpu];

/// A mistake in the options of a command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OptionError {
    #[error("unrecognized option '{name}'; '{command} --help' lists the options")]
    Unknown { name: String, command: SlurmCommand },
    #[error("option '{name}' is ambiguous; possibilities: {candidates}")]
    Ambiguous { name: String, candidates: String },
    #[error("option '{0}' requires an argument")]
    MissingValue(&'static str),
    #[error("option '{0}' takes no argument")]
    UnexpectedValue(&'static str),
    #[error("{name} is not supported: {remedy}")]
    Refused { name: &'static str, remedy: &'static str },
    #[error("Invalid {name} specification '{value}': {problem}")]
    Invalid { name: &'static str, value: String, problem: String },
    #[error("Invalid directive found in batch script: {0}")]
    Directive(String),
    #[error("line {0} of the script has an unmatched quote")]
    Quote(usize),
    #[error("heterogeneous jobs are not supported: submit one job for each component")]
    Heterogeneous,
    #[error(
        "heterogeneous steps are not supported: use --multi-prog, or put -- before a program that takes ':'"
    )]
    SeveralPrograms,
    /// One source of options has several of [`MEMORY_KEYS`]. Source: Slurm, for the message.
    #[error("--mem, --mem-per-cpu, and --mem-per-gpu are mutually exclusive")]
    SeveralMemorySizes,
}

/// An occurrence of an option that works.
#[derive(Clone, Debug)]
struct Occurrence {
    key: OptionKey,
    name: &'static str,
    /// Empty if the option has no value.
    value: String,
    /// Whether the option takes no value.
    is_bare: bool,
}

impl Occurrence {
    fn invalid(&self, problem: impl Display) -> OptionError {
        OptionError::Invalid { name: self.name, value: self.value.clone(), problem: format!("{problem:#}") }
    }
}

/// The options of a command from all sources. A later occurrence overrides an earlier one.
#[derive(Clone, Debug, Default)]
pub(crate) struct GivenOptions {
    occurrences: Vec<Occurrence>,
    /// The words that are no options.
    pub(crate) operands: Vec<String>,
    /// A sentence for each option that has no effect.
    pub(crate) warnings: Vec<String>,
    /// Whether a script has removed the variables with its job's number of tasks.
    has_lost_task_count: bool,
}

fn find_long(command: SlurmCommand, name: &str) -> Result<Definition, OptionError> {
    if let Some(exact) = definitions(command).find(|one| one.names().any(|known| known == name)) {
        return Ok(exact);
    }
    let is_abbreviated = |one: &Definition| one.names().any(|known| known.starts_with(name));
    let found: Vec<Definition> = definitions(command).filter(is_abbreviated).collect();
    match found[..] {
        [] => Err(OptionError::Unknown { name: name.to_owned(), command }),
        [only] => Ok(only),
        _ => {
            let names: Vec<&str> = found.iter().map(|one| one.name()).collect();
            Err(OptionError::Ambiguous { name: name.to_owned(), candidates: names.join(" ") })
        }
    }
}

impl GivenOptions {
    /// Reads a command line. For the commands that start a program, the options end before its name.
    pub(crate) fn from_words(command: SlurmCommand, words: &[String]) -> Result<Self, OptionError> {
        let mut options = Self::default();
        let mut words = words.iter().map(String::as_str);
        while let Some(word) = words.next() {
            if word == "--" {
                break;
            } else if word == ":" {
                return Err(OptionError::Heterogeneous);
            } else if word.starts_with("--") {
                let assignment = word.split_once('=');
                let definition = find_long(command, assignment.map_or(word, |(name, _)| name))?;
                options.take(definition, assignment.map(|(_, value)| value), &mut words)?;
            } else if let Some(letters) = word.strip_prefix('-').filter(|letters| !letters.is_empty()) {
                options.take_letters(command, letters, &mut words)?;
            } else {
                options.operands.push(word.to_owned());
                // Each component of srun has its own program.
                if command == SlurmCommand::Srun && words.clone().rev().skip(1).any(|later| later == ":") {
                    return Err(OptionError::SeveralPrograms);
                }
                if command.creates_jobs() {
                    break;
                }
            }
        }
        if MEMORY_KEYS.into_iter().filter_map(|key| options.text(key)).count() > 1 {
            return Err(OptionError::SeveralMemorySizes);
        }
        options.operands.extend(words.map(str::to_owned));
        Ok(options)
    }

    fn take_letters<'a>(
        &mut self,
        command: SlurmCommand,
        letters: &'a str,
        words: &mut impl Iterator<Item = &'a str>,
    ) -> Result<(), OptionError> {
        let mut letters = letters.chars();
        while let Some(letter) = letters.next() {
            let name = format!("-{letter}");
            let found = definitions(command).find(|one| one.names().any(|known| known == name));
            let definition = found.ok_or(OptionError::Unknown { name, command })?;
            if definition.argument() != Argument::None {
                return self.take(definition, Some(letters.as_str()).filter(|rest| !rest.is_empty()), words);
            }
            self.add(definition, "")?;
        }
        Ok(())
    }

    fn take<'a>(
        &mut self,
        definition: Definition,
        attached: Option<&'a str>,
        words: &mut impl Iterator<Item = &'a str>,
    ) -> Result<(), OptionError> {
        let name = definition.name();
        let value = match definition.argument() {
            Argument::None if attached.is_some() => return Err(OptionError::UnexpectedValue(name)),
            Argument::None | Argument::Optional => attached.unwrap_or_default(),
            Argument::Required => attached.or_else(|| words.next()).ok_or(OptionError::MissingValue(name))?,
        };
        self.add(definition, value)
    }

    fn add(&mut self, definition: Definition, value: &str) -> Result<(), OptionError> {
        let name = definition.name();
        if definition.treatment == Treatment::Works(OptionKey::CpuBind)
            && let Some(word) = value.split(',').find(|word| !word.is_empty() && !definition.implies(word))
        {
            self.warnings.push(format!("{name}={word} has no effect: only cores, threads, rank and none do"));
        }
        match definition.treatment {
            Treatment::Works(OptionKey::GpuBind)
                if !definition.implies(value.trim_start_matches("verbose,")) =>
            {
                let remedy = "use --gpus-per-task to give each task its own GPUs";
                self.warnings.push(format!("{name}={value} has no effect: {remedy}"));
            }
            Treatment::Works(key) => self.occurrences.push(Occurrence {
                key,
                name,
                value: value.to_owned(),
                is_bare: definition.argument() == Argument::None,
            }),
            Treatment::Implied => {}
            Treatment::NoEffect | Treatment::Refused if definition.implies(value) => {}
            Treatment::NoEffect => self.warnings.push(format!("{name} has no effect: {}", definition.text)),
            Treatment::Refused => return Err(OptionError::Refused { name, remedy: definition.text }),
        }
        Ok(())
    }

    /// Adds the options of a source with a higher precedence.
    pub(crate) fn overridden_by(mut self, later: Self) -> Self {
        self.occurrences.retain(|earlier| !later.has(earlier.key));
        self.occurrences.extend(later.occurrences);
        self.operands = later.operands;
        self.warnings.extend(later.warnings);
        self
    }

    /// Requests one task on each node, if a script has removed its job's number of tasks and no option replaces that.
    pub(crate) fn settle_task_count(&mut self) -> Result<(), OptionError> {
        if self.has_lost_task_count && self.last_of(&[OptionKey::Tasks, OptionKey::TasksPerNode]).is_none() {
            self.add(find_long(SlurmCommand::Srun, "--ntasks-per-node")?, "1")?;
        }
        Ok(())
    }

    /// Returns a command line with the options of some keys.
    pub(crate) fn to_words(&self, is_included: impl Fn(OptionKey) -> bool) -> Vec<String> {
        let word = |one: &Occurrence| {
            if one.is_bare { one.name.to_owned() } else { format!("{}={}", one.name, one.value) }
        };
        self.occurrences.iter().filter(|one| is_included(one.key)).map(word).collect()
    }

    /// Reports whether an option was given.
    pub(crate) fn has(&self, key: OptionKey) -> bool {
        self.occurrences.iter().any(|one| one.key == key)
    }

    /// Returns the last given one of several options that replace each other.
    pub(crate) fn last_of(&self, keys: &[OptionKey]) -> Option<OptionKey> {
        self.occurrences.iter().map(|one| one.key).rfind(|key| keys.contains(key))
    }

    fn last_with_value(&self, key: OptionKey) -> Option<&Occurrence> {
        self.occurrences.iter().rfind(|one| one.key == key).filter(|one| !one.value.is_empty())
    }

    /// Returns the last value of an option. An empty value, as templates write it, resets the option.
    pub(crate) fn text(&self, key: OptionKey) -> Option<&str> {
        self.last_with_value(key).map(|one| one.value.as_str())
    }

    /// Parses the last value of an option with a function.
    pub(crate) fn read<T, E: Display>(
        &self,
        key: OptionKey,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, OptionError> {
        self.last_with_value(key).map(|one| parse(&one.value).map_err(|error| one.invalid(error))).transpose()
    }

    /// Parses the last value of an option.
    pub(crate) fn parse<T: FromStr<Err: Display>>(&self, key: OptionKey) -> Result<Option<T>, OptionError> {
        self.read(key, str::parse)
    }

    /// Parses the last value of an option as a positive number.
    pub(crate) fn count(&self, key: OptionKey) -> Result<Option<u32>, OptionError> {
        self.read(key, |text| text.parse().map(NonZeroU32::get).map_err(|_| "expected a positive number"))
    }

    /// Parses the items between the commas of all occurrences of an option. An empty list is an error, because
    /// `scancel --name=$UNSET` must not select every job.
    pub(crate) fn list<T, E: Display>(
        &self,
        key: OptionKey,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Vec<T>, OptionError> {
        let mut all = Vec::new();
        for one in self.occurrences.iter().filter(|one| one.key == key) {
            if split_list(&one.value).next().is_none() {
                return Err(one.invalid("the list is empty"));
            }
            for item in split_list(&one.value) {
                all.push(parse(item).map_err(|error| one.invalid(error))?);
            }
        }
        Ok(all)
    }

    /// Returns the items of a list of names.
    pub(crate) fn names(&self, key: OptionKey) -> Result<Vec<String>, OptionError> {
        self.list(key, String::from_str)
    }
}

/// Splits a list at the commas and line breaks that are outside of brackets.
pub(crate) fn split_list(text: &str) -> impl Iterator<Item = &str> {
    let mut is_inside = false;
    let is_separator = move |letter: char| {
        is_inside = letter == '[' || (is_inside && letter != ']');
        letter == '\n' || (letter == ',' && !is_inside)
    };
    text.split(is_separator).map(str::trim).filter(|item| !item.is_empty())
}
